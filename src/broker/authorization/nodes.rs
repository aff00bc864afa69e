//! Authorization of the APIs that nodes send to each other, and of those that add or remove nodes.

use super::{AccessContext, AccessDecision, Authorize, cluster_rules, denial_message};
use crate::handlers::Call;
use crate::handlers::fetch_metadata::MetadataFetchRequest;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{
    AddRaftVoterRequest, AllocateProducerIdsRequest, AlterPartitionRequest,
    AssignReplicasToDirsRequest, BrokerHeartbeatRequest, BrokerRegistrationRequest,
    ControllerRegistrationRequest, EnvelopeRequest, FetchSnapshotRequest, OttlaQueryRequest,
    OttlaQuorumRequest, OttlaRegistryRequest, RemoveRaftVoterRequest, UnregisterBrokerRequest,
    UnregisterControllerRequest, UpdateRaftVoterRequest,
};
use ottla_security::AclOperation::{Alter, ClusterAction};
use ottla_security::Authorizer;
use ottla_security::Resource::Cluster;

cluster_rules! {
    AllocateProducerIdsRequest: ClusterAction;
    AlterPartitionRequest: ClusterAction;
    AssignReplicasToDirsRequest: ClusterAction;
    BrokerHeartbeatRequest: ClusterAction;
    BrokerRegistrationRequest: ClusterAction;
    ControllerRegistrationRequest: ClusterAction, with_error_message;
    EnvelopeRequest: ClusterAction;
    FetchSnapshotRequest: ClusterAction;
    MetadataFetchRequest: ClusterAction;
    OttlaQueryRequest: ClusterAction;
    OttlaRegistryRequest: ClusterAction;
    UpdateRaftVoterRequest: ClusterAction;
    AddRaftVoterRequest: Alter, with_error_message;
    RemoveRaftVoterRequest: Alter, with_error_message;
    UnregisterBrokerRequest: Alter, with_error_message;
    UnregisterControllerRequest: Alter, with_error_message;
}

/// The rule for the quorum's private API, which is that of Kafka's Vote. It applies before the
/// controller runs, so it has no [`AccessContext`].
pub fn authorize_quorum_message(
    authorizer: Option<&dyn Authorizer>,
    call: &Call<OttlaQuorumRequest>,
) -> Result<(), ErrorCode> {
    let is_allowed = authorizer.is_none_or(|authorizer| {
        let client = call.session.identity(call.peer);
        authorizer.authorize(&client, ClusterAction, Cluster, call.header.key)
    });
    if is_allowed { Ok(()) } else { Err(ErrorCode::ClusterAuthorizationFailed) }
}

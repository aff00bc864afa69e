//! One handler per API key, each in the file named after its API.
//!
//! To add an API, implement [`Handler`] for its request in a new file, once for each role that
//! serves it, list the request in `handlers!` below, and implement [`Authorize`] for it. The crate
//! does not compile until every served key has all three. Produce, a broker's Fetch, ShareFetch,
//! ShareAcknowledge and Envelope run in several stages, so the dispatchers have a method for each instead.

mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
mod add_raft_voter;
mod allocate_producer_ids;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition;
pub mod alter_partition_reassignments;
mod alter_replica_log_dirs;
pub mod alter_share_group_offsets;
pub mod alter_user_scram_credentials;
pub mod api_versions;
mod assign_replicas_to_dirs;
mod broker_heartbeat;
mod broker_registration;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod controller_registration;
pub mod create_acls;
pub mod create_delegation_token;
mod create_partitions;
pub mod create_topics;
pub mod delete_acls;
mod delete_groups;
mod delete_records;
mod delete_share_group_offsets;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
pub mod describe_delegation_token;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_share_group_offsets;
pub mod describe_topic_partitions;
mod describe_transactions;
mod describe_user_scram_credentials;
pub mod elect_leaders;
mod end_txn;
mod expire_delegation_token;
pub mod fetch;
pub mod fetch_metadata;
mod fetch_snapshot;
pub mod find_coordinator;
mod get_telemetry_subscriptions;
mod heartbeat;
pub mod incremental_alter_configs;
mod init_producer_id;
mod join_group;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod list_transactions;
pub mod metadata;
mod offset_commit;
mod offset_delete;
pub mod offset_fetch;
mod offset_for_leader_epoch;
mod ottla_mirror;
pub mod ottla_query;
mod ottla_registry;
pub mod produce;
mod push_telemetry;
mod remove_raft_voter;
mod renew_delegation_token;
mod sasl_authenticate;
mod sasl_handshake;
mod security_requests;
mod share_group_describe;
pub mod share_group_heartbeat;
mod share_group_state;
mod streams_group_describe;
pub mod streams_group_heartbeat;
mod streams_group_topology_description_update;
mod sync_group;
mod txn_offset_commit;
mod unregister_broker;
mod unregister_controller;
mod update_features;
mod update_raft_voter;
pub mod write_txn_markers;

use std::any::Any;
use std::future::{Future, ready};
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;

use super::authorization::Authorize;
use super::dispatch::refuse;
use super::{Broker, ControllerApis, Dispatcher};
use describe_delegation_token::TokenQuery;
use fetch_metadata::MetadataFetchRequest;
use ottla_controller::Recipient;
use ottla_net::{AdvertisedHost, IncomingRequest, ListenerInfo, RequestProgress};
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::header::RequestHeader;
use ottla_protocol::messages::describe_configs::StreamedDescribeConfigsRequest;
use ottla_protocol::messages::*;
use ottla_protocol::wire::WireRequest;
use ottla_security::Session;
use streams_group_heartbeat::StreamsHeartbeat;

/// Builds the response that fails a whole request with a code.
pub type ErrorResponder<R> = fn(&Call<R>, ErrorCode) -> <R as WireRequest>::Response;

/// A request in progress. It is boxed, so that a connection's task is not as large as the largest
/// handler's future.
pub type Serving<'a, T = RequestProgress> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A decoded request with its header and the connection it arrived on.
pub struct Call<R: ?Sized> {
    pub header: RequestHeader,
    pub peer: SocketAddr,
    pub listener: Arc<ListenerInfo>,
    pub session: Session,
    pub request: R,
}

/// A reference to any [`Call`] coerces to this. A function that does not look at the request takes
/// it, so that it is compiled once and not for each API.
pub type AnyCall = Call<dyn Any>;

impl<R> Call<R> {
    /// A request that this broker makes in its own name.
    pub fn internal(request: R, version: i16) -> Self
    where
        R: WireRequest,
    {
        let header = RequestHeader { key: R::KEY, version, correlation_id: 0, client_id: None };
        let host = AdvertisedHost::Registered;
        let listener = Arc::new(ListenerInfo { name: "".into(), is_controller: false, host });
        let peer = (Ipv4Addr::LOCALHOST, 0).into();
        Self { header, request, peer, listener, session: Session::internal() }
    }

    /// Moves the request into an owned call, for a response that outlives its handler.
    pub fn detach(&mut self) -> Self
    where
        R: Default,
    {
        let request = std::mem::take(&mut self.request);
        self.with_request(request)
    }

    /// The same client's call with another request.
    pub fn with_request(&self, request: R) -> Self {
        Self {
            header: self.header.clone(),
            request,
            peer: self.peer,
            listener: self.listener.clone(),
            session: self.session.clone(),
        }
    }

    /// The node that the client addressed, for a call that has reached `controller`.
    pub fn recipient(&self, controller: &ControllerApis) -> Recipient {
        match self.listener.is_controller {
            true if self.session.is_forwarded() => Recipient::Forwarded,
            true => Recipient::Controller(controller.id),
            false => Recipient::Broker(controller.id),
        }
    }
}

/// Serves one API key in the role `S`: converts the request, calls one lower crate and builds the
/// response.
pub trait Handler<S = Broker>: Authorize + Send + Sync + 'static {
    /// The APIs of delegation tokens set this. With it, the dispatcher refuses a session that may
    /// not use them. As in Kafka, that comes before authorization.
    const TOKEN_REFUSAL: Option<ErrorResponder<Self>> = None;

    /// `call.request` holds only the items that the client is authorized for, possibly none.
    fn handle(role: &S, call: &Call<Self>) -> impl Future<Output = Self::Response> + Send;
}

macro_rules! handlers {
    (broker { $($broker:ident)* } controller { $($controller:ident)* } forwarded { $($forwarded:ident)* }) => {
        /// Serves a request that arrived on a broker listener.
        pub fn route_on_broker(dispatcher: &Dispatcher, incoming: IncomingRequest) -> Serving<'_> {
            match incoming.header.key {
                ApiKey::Produce => Box::pin(dispatcher.serve_produce(incoming)),
                ApiKey::Fetch => Box::pin(dispatcher.serve_fetch(incoming)),
                ApiKey::ShareFetch => Box::pin(dispatcher.serve_share_fetch(incoming)),
                ApiKey::ShareAcknowledge => Box::pin(dispatcher.serve_share_acknowledge(incoming)),
                $($broker::KEY => Box::pin(dispatcher.serve::<$broker>(incoming)),)*
                $($forwarded::KEY => Box::pin(dispatcher.serve::<$forwarded>(incoming)),)*
                key => Box::pin(ready(refuse(format!("{key} is not served on a broker listener")))),
            }
        }

        /// Serves a request other than Envelope that arrived on a controller listener.
        pub fn route_on_controller(
            dispatcher: &Dispatcher<ControllerApis>,
            incoming: IncomingRequest,
        ) -> Serving<'_> {
            match incoming.header.key {
                $($controller::KEY => Box::pin(dispatcher.serve::<$controller>(incoming)),)*
                $($forwarded::KEY => Box::pin(dispatcher.serve::<$forwarded>(incoming)),)*
                key => Box::pin(ready(refuse(format!("{key} has no handler")))),
            }
        }

        /// Serves the content of an Envelope. Returns `None` for an API that may not be forwarded.
        pub fn route_forwarded(
            dispatcher: &Dispatcher<ControllerApis>,
            incoming: IncomingRequest,
        ) -> Option<Serving<'_, EnvelopeResponse>> {
            match incoming.header.key {
                $($forwarded::KEY => {
                    Some(Box::pin(dispatcher.serve_forwarded::<$forwarded>(incoming)))
                })*
                _ => None,
            }
        }

        const BROKER_KEYS: &[ApiKey] =
            &[ApiKey::Produce, ApiKey::Fetch, ApiKey::ShareFetch, ApiKey::ShareAcknowledge, $($broker::KEY),*];
        const CONTROLLER_KEYS: &[ApiKey] =
            &[ApiKey::Envelope, $($controller::KEY),*];
        const FORWARDED_KEYS: &[ApiKey] = &[$($forwarded::KEY),*];
    };
}

handlers! {
    broker {
        AddOffsetsToTxnRequest
        AddPartitionsToTxnRequest
        AlterReplicaLogDirsRequest
        ApiVersionsRequest
        ConsumerGroupDescribeRequest
        ConsumerGroupHeartbeatRequest
        DeleteGroupsRequest
        DeleteRecordsRequest
        DescribeAclsRequest
        DescribeClientQuotasRequest
        DescribeClusterRequest
        StreamedDescribeConfigsRequest
        TokenQuery
        DescribeGroupsRequest
        DescribeLogDirsRequest
        DescribeProducersRequest
        DescribeTopicPartitionsRequest
        DescribeTransactionsRequest
        DescribeUserScramCredentialsRequest
        EndTxnRequest
        FindCoordinatorRequest
        GetTelemetrySubscriptionsRequest
        HeartbeatRequest
        InitProducerIdRequest
        JoinGroupRequest
        LeaveGroupRequest
        ListConfigResourcesRequest
        ListGroupsRequest
        ListOffsetsRequest
        ListTransactionsRequest
        MetadataRequest
        OffsetCommitRequest
        OffsetDeleteRequest
        OffsetFetchRequest
        OffsetForLeaderEpochRequest
        OttlaQueryRequest
        OttlaRegistryRequest
        PushTelemetryRequest
        SaslAuthenticateRequest
        SaslHandshakeRequest
        ShareGroupHeartbeatRequest
        ShareGroupDescribeRequest
        InitializeShareGroupStateRequest
        ReadShareGroupStateRequest
        WriteShareGroupStateRequest
        DeleteShareGroupStateRequest
        ReadShareGroupStateSummaryRequest
        DescribeShareGroupOffsetsRequest
        AlterShareGroupOffsetsRequest
        DeleteShareGroupOffsetsRequest
        StreamsGroupDescribeRequest
        StreamsGroupTopologyDescriptionUpdateRequest
        StreamsHeartbeat
        SyncGroupRequest
        TxnOffsetCommitRequest
        WriteTxnMarkersRequest
    }
    controller {
        AllocateProducerIdsRequest
        AlterPartitionRequest
        ApiVersionsRequest
        AssignReplicasToDirsRequest
        BrokerHeartbeatRequest
        BrokerRegistrationRequest
        ControllerRegistrationRequest
        DescribeAclsRequest
        DescribeClusterRequest
        StreamedDescribeConfigsRequest
        TokenQuery
        DescribeUserScramCredentialsRequest
        MetadataFetchRequest
        FetchSnapshotRequest
        SaslAuthenticateRequest
        SaslHandshakeRequest
        UpdateRaftVoterRequest
    }
    forwarded {
        AddRaftVoterRequest
        AlterClientQuotasRequest
        AlterConfigsRequest
        AlterPartitionReassignmentsRequest
        AlterUserScramCredentialsRequest
        CreateAclsRequest
        CreateDelegationTokenRequest
        CreatePartitionsRequest
        CreateTopicsRequest
        DeleteAclsRequest
        DeleteTopicsRequest
        DescribeQuorumRequest
        ElectLeadersRequest
        ExpireDelegationTokenRequest
        IncrementalAlterConfigsRequest
        ListPartitionReassignmentsRequest
        OttlaMirrorRequest
        RemoveRaftVoterRequest
        RenewDelegationTokenRequest
        UnregisterBrokerRequest
        UnregisterControllerRequest
        UpdateFeaturesRequest
    }
}

/// Checks at compile time that the handlers and the API table agree on every key.
const _: () = {
    let mut index = 0;
    while index < ApiKey::ALL.len() {
        let key = ApiKey::ALL[index];
        let is_forwarded = contains(FORWARDED_KEYS, key);
        let is_on_broker = is_forwarded || contains(BROKER_KEYS, key);
        let is_on_controller = is_forwarded || contains(CONTROLLER_KEYS, key);
        let agrees = match key.spec() {
            Some(spec) => {
                spec.is_forwarded == is_forwarded
                    && spec.scope.has_broker() == is_on_broker
                    && spec.scope.has_controller() == is_on_controller
            }
            None => !is_on_broker && !is_on_controller,
        };
        assert!(agrees, "the handlers of a key do not match its row in the API table");
        index += 1;
    }
};

const fn contains(keys: &[ApiKey], key: ApiKey) -> bool {
    let mut index = 0;
    while index < keys.len() {
        if keys[index] as i16 == key as i16 {
            return true;
        }
        index += 1;
    }
    false
}

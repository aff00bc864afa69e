//! UpdateRaftVoter (key 82): changes a voter's address (KIP-853).

use std::cmp::Ordering;

use super::{Call, Handler};
use crate::ControllerApis;
use crate::convert::wire_str;
use crate::error_mapping::Outcome;
use crate::voters::{check_voter, leader_hint, quorum_address};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::raft_voters::CurrentLeader;
use ottla_protocol::messages::{UpdateRaftVoterRequest, UpdateRaftVoterResponse};
use ottla_quorum::ReplicaKey;

impl Handler<ControllerApis> for UpdateRaftVoterRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let failure = update_voter(controller, &call.request).await.err();
        let leader = leader_hint(controller);
        let current_leader = CurrentLeader::default()
            .with_leader_id(leader.id)
            .with_leader_epoch(leader.epoch)
            .with_host(leader.endpoint.as_ref().map(|it| wire_str(&it.host)).unwrap_or_default())
            .with_port(leader.endpoint.map_or(0, |it| it.port.into()));
        UpdateRaftVoterResponse::default()
            .with_error_code(failure.map_or(0, |it| it.code))
            .with_current_leader(current_leader)
    }
}

async fn update_voter(
    controller: &ControllerApis,
    request: &UpdateRaftVoterRequest,
) -> Result<(), Outcome> {
    let cluster_id = request.cluster_id.as_deref();
    if controller.accepts_cluster_id(cluster_id) {
        match request.current_leader_epoch.cmp(&leader_hint(controller).epoch) {
            Ordering::Less => return Err(Outcome::bare(ErrorCode::FencedLeaderEpoch)),
            Ordering::Greater => return Err(Outcome::bare(ErrorCode::UnknownLeaderEpoch)),
            Ordering::Equal => {}
        }
    }
    let key = ReplicaKey { node_id: request.voter_id, directory_id: request.voter_directory_id };
    let key = check_voter(controller, "Update", cluster_id, key)?;
    let address = quorum_address(controller, &request.listeners)?;
    let versions = &request.kraft_version_feature;
    if !(0..=versions.max_supported_version).contains(&versions.min_supported_version) {
        return Err(Outcome::bare(ErrorCode::InvalidRequest));
    }
    Ok(controller.quorum.update_voter(key, address).await?)
}

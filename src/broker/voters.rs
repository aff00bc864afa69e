//! The quorum's members on the wire, and the checks that the APIs for changing voters share. The
//! quorum knows one address per member: that of its first controller listener.

use uuid::Uuid;

use super::ControllerApis;
use super::error_mapping::Outcome;
use ottla_base::common::format_address;
use ottla_metadata::Endpoint;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::raft_voters::Listener;
use ottla_quorum::{ReplicaDescription, ReplicaKey, VoterChangeError};

/// The longest host name that DNS allows.
const HOST_BYTES_MAX: usize = 255;

/// The quorum's leader, as a response names it to a node that asked another controller.
pub struct LeaderHint {
    /// -1 if the leader is unknown.
    pub id: i32,
    pub epoch: i32,
    pub endpoint: Option<Endpoint>,
}

pub fn leader_hint(controller: &ControllerApis) -> LeaderHint {
    let leader = controller.quorum.leader().borrow().clone();
    let endpoint = leader.address.and_then(|address| to_endpoint(controller, &address));
    LeaderHint { id: leader.node_id.unwrap_or(-1), epoch: leader.epoch, endpoint }
}

/// The endpoints of a voter, of which this node knows all only for itself.
pub fn endpoints(controller: &ControllerApis, voter: &ReplicaDescription) -> Vec<Endpoint> {
    if voter.key.node_id == controller.id.0 {
        return controller.endpoints.clone();
    }
    voter.address.iter().filter_map(|address| to_endpoint(controller, address)).collect()
}

/// All controllers have the same name and protocol for the quorum's listener.
fn to_endpoint(controller: &ControllerApis, address: &str) -> Option<Endpoint> {
    let (host, port) = address.rsplit_once(':')?;
    let host = host.trim_matches(['[', ']']).into();
    Some(Endpoint { host, port: port.parse().ok()?, ..controller.endpoints.first()?.clone() })
}

/// Runs Kafka's first checks of a request to `verb` a voter, and returns the voter's key.
///
/// # Errors
/// The request is for another cluster, this node does not lead, or the key is incomplete.
pub fn check_voter(
    controller: &ControllerApis,
    verb: &str,
    cluster_id: Option<&str>,
    key: ReplicaKey,
) -> Result<ReplicaKey, Outcome> {
    if !controller.accepts_cluster_id(cluster_id) {
        let given = cluster_id.unwrap_or_default();
        let own = &controller.cluster_id;
        let message = format!("The given id \"{given}\" doesn't match the cluster id \"{own}\"");
        return Err(Outcome::new(ErrorCode::InconsistentClusterId, &message));
    }
    if !controller.quorum.describe().is_leader {
        return Err(VoterChangeError::NotLeader.into());
    }
    if key.node_id < 0 || key.directory_id == Uuid::nil() {
        let message = format!("{verb} voter request didn't include a valid voter");
        return Err(Outcome::new(ErrorCode::InvalidRequest, &message));
    }
    Ok(key)
}

/// Picks the address of the quorum's listener from a voter's `listeners`.
///
/// # Errors
/// There is no usable one.
pub fn quorum_address(
    controller: &ControllerApis,
    listeners: &[Listener],
) -> Result<String, Outcome> {
    let name = controller.endpoints.first().map_or("CONTROLLER", |endpoint| &endpoint.name);
    let is_usable = |listener: &&Listener| {
        listener.name.eq_ignore_ascii_case(name)
            && (1..=HOST_BYTES_MAX).contains(&listener.host.len())
            && listener.port != 0
    };
    let Some(listener) = listeners.iter().find(is_usable) else {
        let message = format!(
            "Add voter request didn't include the endpoint for the default listener {name}"
        );
        return Err(Outcome::new(ErrorCode::InvalidRequest, &message));
    };
    Ok(format_address(&listener.host, listener.port))
}

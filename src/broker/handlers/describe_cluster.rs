//! DescribeCluster (key 60): returns the cluster id and the brokers. v1 can list the controllers,
//! on a controller listener only (KIP-919); v2 can include fenced brokers (KIP-1073).

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Call, Handler};
use crate::convert::{CLUSTER_OPERATIONS, authorized_operations, optional_wire_str, wire_str};
use crate::error_mapping::Outcome;
use crate::{Broker, ControllerApis, Role, voters};
use ottla_base::common;
use ottla_controller::supports_controller_registration;
use ottla_metadata::Endpoint;
use ottla_net::ListenerInfo;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use ottla_protocol::messages::endpoint_type::{BROKERS, CONTROLLERS};
use ottla_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};

/// Longer than an election takes.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(2);

impl Handler for DescribeClusterRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let response = match response_without_nodes(broker, call, BROKERS) {
            Ok(response) => response,
            Err(failure) => return error_response(failure),
        };
        let Call { request, listener, .. } = call;
        let image = broker.image();
        let nodes =
            image.brokers().filter(|node| request.include_fenced_brokers || !node.is_fenced);
        let brokers = nodes.filter_map(|node| {
            let entry =
                described_node(node.id, &broker.endpoint_for(listener, node.id, &node.endpoints)?);
            Some(
                entry
                    .with_rack(optional_wire_str(node.rack.as_ref()))
                    .with_is_fenced(node.is_fenced),
            )
        });
        response
            .with_controller_id(BrokerId(broker.random_alive_broker_id(&image)))
            .with_brokers(brokers.collect())
    }
}

impl Handler<ControllerApis> for DescribeClusterRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        if !supports_controller_registration(&controller.image()) {
            let message = "Direct-to-controller communication is not supported with the current \
                           MetadataVersion.";
            // Kafka leaves the id out, but an unformatted broker has no other way to learn it.
            return error_response(Outcome::new(ErrorCode::UnsupportedVersion, message))
                .with_cluster_id(wire_str(controller.cluster_id()));
        }
        let response = match response_without_nodes(controller, call, CONTROLLERS) {
            Ok(response) => response,
            Err(failure) => return error_response(failure),
        };
        let leader = wait_for_leader(controller).await;
        let nodes = controller_endpoints(controller, &call.listener);
        let leader = leader.filter(|id| nodes.contains_key(&common::BrokerId(*id)));
        let nodes = nodes.iter().map(|(id, endpoint)| described_node(*id, endpoint));
        response.with_controller_id(BrokerId(leader.unwrap_or(-1))).with_brokers(nodes.collect())
    }
}

/// Waits out an election. Java's admin client does not ask again for minutes after a response
/// without an active controller, so every tool with `--bootstrap-controller` would time out.
async fn wait_for_leader(controller: &ControllerApis) -> Option<i32> {
    let clock = &controller.env.clock;
    let mut leader = controller.quorum.leader();
    let elected = async { leader.wait_for(|it| it.node_id.is_some()).await.ok()?.node_id };
    clock.timeout_at(clock.deadline_in(LEADER_WAIT_MAX), elected).await.flatten()
}

/// Where a client of `listener` reaches each controller. A voter that has not registered yet is
/// listed with its address in the quorum.
fn controller_endpoints(
    controller: &ControllerApis,
    listener: &ListenerInfo,
) -> BTreeMap<common::BrokerId, Endpoint> {
    let mut nodes = BTreeMap::new();
    let mut add = |id, endpoints: &[Endpoint]| {
        nodes.extend(controller.endpoint_for(listener, id, endpoints).map(|it| (id, it)));
    };
    for voter in controller.quorum.describe().voters {
        add(common::BrokerId(voter.key.node_id), &voters::endpoints(controller, &voter));
    }
    controller.image().controllers().for_each(|node| add(node.id, &node.endpoints));
    add(controller.id, &controller.endpoints);
    nodes
}

/// The fields that both roles fill in alike.
fn response_without_nodes(
    role: &impl Role,
    call: &Call<DescribeClusterRequest>,
    listener_type: i8,
) -> Result<DescribeClusterResponse, Outcome> {
    let Call { request, header, .. } = call;
    if let Some(error) = endpoint_type_error(listener_type, request.endpoint_type, header.version) {
        return Err(error);
    }
    let operations =
        authorized_operations(request.include_cluster_authorized_operations, CLUSTER_OPERATIONS);
    Ok(DescribeClusterResponse::default()
        .with_endpoint_type(listener_type)
        .with_cluster_id(wire_str(role.cluster_id()))
        .with_cluster_authorized_operations(operations))
}

/// The error for a request that expects another endpoint type than this listener's. v0 has neither
/// the field nor the specific error codes.
fn endpoint_type_error(listener_type: i8, requested: i8, version: i16) -> Option<Outcome> {
    let name = |endpoint_type| {
        if endpoint_type == BROKERS { "BROKER" } else { "CONTROLLER" }
    };
    let (code, message) = match requested {
        requested if requested == listener_type => return None,
        BROKERS | CONTROLLERS => {
            let listener_type = name(listener_type);
            let requested = name(requested);
            let message = format!(
                "The request was sent to an endpoint of type {listener_type}, but we wanted an \
                 endpoint of type {requested}"
            );
            (ErrorCode::MismatchedEndpointType, message)
        }
        other => (ErrorCode::UnsupportedEndpointType, format!("Unsupported endpoint type {other}")),
    };
    Some(Outcome::new(if version == 0 { ErrorCode::InvalidRequest } else { code }, &message))
}

fn described_node(id: common::BrokerId, endpoint: &Endpoint) -> DescribeClusterBroker {
    DescribeClusterBroker::default()
        .with_broker_id(BrokerId(id.0))
        .with_host(wire_str(&endpoint.host))
        .with_port(i32::from(endpoint.port))
}

fn error_response(failure: Outcome) -> DescribeClusterResponse {
    DescribeClusterResponse::default()
        .with_error_code(failure.code)
        .with_error_message(failure.message)
        .with_endpoint_type(BROKERS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_for_another_endpoint_type_is_rejected() {
        #[rustfmt::skip] // columns
        let table = [
            // listener   requested    version  code
            (BROKERS,     BROKERS,     0,       None),
            (BROKERS,     CONTROLLERS, 1,       Some(ErrorCode::MismatchedEndpointType)),
            (CONTROLLERS, CONTROLLERS, 1,       None),
            (CONTROLLERS, BROKERS,     1,       Some(ErrorCode::MismatchedEndpointType)),
            (CONTROLLERS, BROKERS,     0,       Some(ErrorCode::InvalidRequest)),
            (BROKERS,     3,           2,       Some(ErrorCode::UnsupportedEndpointType)),
        ];
        for (listener_type, requested, version, code) in table {
            let actual = endpoint_type_error(listener_type, requested, version).map(|it| it.code);
            assert_eq!(
                actual,
                code.map(|code| code as i16),
                "{requested} of {listener_type}, v{version}"
            );
        }
    }
}

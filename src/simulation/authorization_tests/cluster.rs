//! The permissions that differ between a broker listener and a controller listener.

use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::{DescribeClusterRequest, IncrementalAlterConfigsRequest};

use super::*;
use ottla_protocol::messages::OttlaMirrorRequest;

#[test]
fn describing_the_cluster_on_a_controller_listener_needs_alter_permission() {
    with_node(async |node| {
        let request = DescribeClusterRequest::default().with_endpoint_type(2);
        let table = [(AclOperation::Describe, (CLUSTER_DENIED, 0)), (AclOperation::Alter, (0, 1))];
        for (granted, expected) in table {
            let client = DispatchClient::with_rule(node, move |operation, _| operation == granted);
            let response = client.on_controller_listener().call(&request, 1).await;
            assert_eq!((response.error_code, response.brokers.len()), expected, "{granted:?}");
        }
    });
}

#[test]
fn log_levels_need_alter_configs_on_a_broker_and_cluster_action_on_a_controller() {
    with_node(async |node| {
        let logger = AlterConfigsResource::default()
            .with_resource_type(8)
            .with_resource_name(node.broker().id.0.to_string().into());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![logger]);
        let table = [
            (AclOperation::AlterConfigs, [0, CLUSTER_DENIED]),
            (AclOperation::ClusterAction, [CLUSTER_DENIED, 0]),
        ];
        for (granted, expected) in table {
            let client = DispatchClient::with_rule(node, move |operation, _| operation == granted);
            let broker = client.call(&request, 1).await;
            let controller = client.on_controller_listener().call(&request, 1).await;
            let codes = [broker, controller].map(|response| response.responses[0].error_code);
            assert_eq!(codes, expected, "{granted:?}");
        }
    });
}

#[test]
fn operators_need_alter_permission_to_remove_nodes_and_nodes_need_cluster_action() {
    use ApiKey::*;
    let by_operators = [UnregisterBroker, UnregisterController, AddRaftVoter, RemoveRaftVoter];
    let by_nodes = [
        Envelope,
        FetchSnapshot,
        BrokerRegistration,
        BrokerHeartbeat,
        AllocateProducerIds,
        ControllerRegistration,
        AssignReplicasToDirs,
        UpdateRaftVoter,
    ];
    let table =
        [(AclOperation::Alter, &by_operators[..]), (AclOperation::ClusterAction, &by_nodes)];
    with_node(async |node| {
        for (needed, keys) in table {
            let client = DispatchClient::with_rule(node, move |operation, _| operation != needed);
            let client = client.on_controller_listener();
            for key in keys.iter().copied() {
                response_frame(client.send_body(key, 0, request_body(node, key, 0)).await);
                assert_eq!(
                    error_count(node, key, ErrorCode::ClusterAuthorizationFailed),
                    1,
                    "{key}"
                );
            }
        }
    });
}

#[test]
fn mirrors_are_listed_with_describe_permission_and_changed_with_alter_permission() {
    with_node(async |node| {
        for number in 0..=8 {
            let request = OttlaMirrorRequest::default().with_operation(number);
            let needed = if number == 0 { AclOperation::Describe } else { AclOperation::Alter };
            for is_granted in [true, false] {
                let client = DispatchClient::with_rule(node, move |operation, resource| {
                    (operation == needed && matches!(resource, Resource::Cluster)) == is_granted
                });
                let broker = client.call_as_node(&request).await;
                let controller = client.on_controller_listener().call_as_node(&request).await;
                let allowed = [broker, controller].map(|it| it.error_code != CLUSTER_DENIED);
                assert_eq!(allowed, [is_granted; 2], "operation {number}");
            }
        }
    });
}

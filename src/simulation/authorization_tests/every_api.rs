//! Sends every version of every served API, with requests generated from the schema table.

use super::*;
use ottla_protocol::api::{ApiSpec, supported_apis};
use ottla_protocol::messages::{OttlaQueryRequest, OttlaQuorumRequest, OttlaRegistryRequest};

fn versions_of(is_included: fn(&ApiSpec) -> bool) -> impl Iterator<Item = (ApiKey, i16)> {
    let apis = supported_apis().filter(move |api| is_included(api));
    apis.flat_map(|api| (api.min_version..=api.max_version).map(|version| (api.key, version)))
}

fn served_versions() -> impl Iterator<Item = (ApiKey, i16)> {
    versions_of(|api| api.scope.has_broker())
}

/// The code that Kafka sends to a client without any permission.
#[rustfmt::skip] // One line per key would hide the grouping.
fn expected_denial(key: ApiKey, version: i16) -> Option<ErrorCode> {
    use ApiKey::*;
    Some(match key {
        ApiVersions | DescribeCluster | ListGroups | ListTransactions | SaslHandshake
        | SaslAuthenticate | GetTelemetrySubscriptions | PushTelemetry => return None,
        // An anonymous client may have no tokens, whatever its permissions.
        CreateDelegationToken | RenewDelegationToken | ExpireDelegationToken
        | DescribeDelegationToken
            => ErrorCode::DelegationTokenRequestNotAllowed,
        // These versions have no top-level error code, so the response is just empty.
        DescribeLogDirs if version < 3 => return None,
        AddPartitionsToTxn if version >= 4 => ErrorCode::ClusterAuthorizationFailed,
        Produce | Fetch | ListOffsets | Metadata | CreateTopics | DeleteTopics | DeleteRecords
        | OffsetForLeaderEpoch | CreatePartitions | DescribeProducers | DescribeTopicPartitions
            => ErrorCode::TopicAuthorizationFailed,
        OffsetCommit | OffsetFetch | OffsetDelete | FindCoordinator | JoinGroup | Heartbeat
        | LeaveGroup | SyncGroup | DescribeGroups | DeleteGroups | ConsumerGroupHeartbeat
        | ShareFetch | ShareAcknowledge | ConsumerGroupDescribe
        | StreamsGroupHeartbeat | StreamsGroupDescribe | StreamsGroupTopologyDescriptionUpdate
        | ShareGroupHeartbeat | ShareGroupDescribe | DescribeShareGroupOffsets
        | AlterShareGroupOffsets | DeleteShareGroupOffsets
            => ErrorCode::GroupAuthorizationFailed,
        InitProducerId | AddPartitionsToTxn | AddOffsetsToTxn | EndTxn | TxnOffsetCommit
        | DescribeTransactions
            => ErrorCode::TransactionalIdAuthorizationFailed,
        WriteTxnMarkers | DescribeConfigs | AlterConfigs | IncrementalAlterConfigs
        | ElectLeaders | AlterPartitionReassignments | ListPartitionReassignments | AlterPartition
        | AlterReplicaLogDirs | DescribeLogDirs | DescribeQuorum | UpdateFeatures
        | ListConfigResources | UnregisterBroker | UnregisterController | AddRaftVoter
        | RemoveRaftVoter | UpdateRaftVoter | Envelope | FetchSnapshot | BrokerRegistration
        | BrokerHeartbeat | AllocateProducerIds | ControllerRegistration | AssignReplicasToDirs
        | DescribeAcls | CreateAcls | DeleteAcls | DescribeClientQuotas | AlterClientQuotas
        | DescribeUserScramCredentials | AlterUserScramCredentials | InitializeShareGroupState
        | ReadShareGroupState | WriteShareGroupState | DeleteShareGroupState
        | ReadShareGroupStateSummary
            => ErrorCode::ClusterAuthorizationFailed,
        _ => panic!("add the code with which {key} is denied"),
    })
}

/// As in Kafka, some responses carry the error for the request and again for its one partition.
fn denial_count(key: ApiKey, version: i16) -> u64 {
    match (key, version) {
        (ApiKey::ElectLeaders, 1..)
        | (ApiKey::AlterPartitionReassignments | ApiKey::DescribeUserScramCredentials, _) => 2,
        _ => 1,
    }
}

#[test]
fn a_client_without_permissions_gets_kafkas_error_from_every_api() {
    with_node(async |node| {
        let client = DispatchClient::with_rule(node, |_, _| false);
        let metadata_offset = node.broker().image().end_offset;
        for (key, version) in served_versions() {
            let count = || expected_denial(key, version).map(|code| error_count(node, key, code));
            let expected = count().map(|before| before + denial_count(key, version));
            response_frame(client.send_body(key, version, request_body(node, key, version)).await);
            assert_eq!(count(), expected, "{key} v{version}");
        }
        let response = client.call_as_node(&OttlaQueryRequest::default()).await;
        assert_eq!(response.error_code, CLUSTER_DENIED);
        let response = client.call_as_node(&OttlaRegistryRequest::default()).await;
        assert_eq!(response.error_code, CLUSTER_DENIED);
        assert_eq!(node.broker().image().end_offset, metadata_offset, "the metadata changed");
    });
}

#[test]
fn a_client_without_permissions_gets_kafkas_error_from_every_api_of_a_controller() {
    with_node(async |node| {
        let client = DispatchClient::with_rule(node, |_, _| false).on_controller_listener();
        let metadata_offset = node.broker().image().end_offset;
        for (key, version) in versions_of(|api| api.scope.has_controller()) {
            let denial = match key {
                // These versions have no top-level error code, so the response is just empty.
                ApiKey::Fetch if version < 7 => None,
                ApiKey::Fetch | ApiKey::DescribeCluster => {
                    Some(ErrorCode::ClusterAuthorizationFailed)
                }
                _ => expected_denial(key, version),
            };
            let count = || denial.map(|code| error_count(node, key, code));
            let expected = count().map(|before| before + denial_count(key, version));
            response_frame(client.send_body(key, version, request_body(node, key, version)).await);
            assert_eq!(count(), expected, "{key} v{version}");
        }
        let response = client.call_as_node(&OttlaQuorumRequest::default()).await;
        assert_eq!(response.error_code, CLUSTER_DENIED);
        assert_eq!(node.broker().image().end_offset, metadata_offset, "the metadata changed");
    });
}

#[test]
fn a_client_with_all_permissions_gets_the_same_responses_as_without_an_authorizer() {
    let responses = |connect: fn(&Node) -> DispatchClient| {
        with_node(async |node| {
            let client = connect(node);
            let mut responses = Vec::new();
            for (key, version) in served_versions() {
                let reply = client.send_body(key, version, request_body(node, key, version)).await;
                responses.push((key, version, response_frame(reply)));
            }
            responses
        })
    };
    let authorized = responses(|node| DispatchClient::with_rule(node, |_, _| true));
    for (actual, expected) in authorized.into_iter().zip(responses(DispatchClient::unrestricted)) {
        assert_eq!(actual, expected);
    }
}

#[test]
fn group_and_transaction_apis_also_need_a_permission_on_their_topics() {
    use ApiKey::*;
    let keys = [
        OffsetCommit,
        OffsetFetch,
        TxnOffsetCommit,
        ConsumerGroupHeartbeat,
        ShareGroupHeartbeat,
        DescribeShareGroupOffsets,
    ];
    with_node(async |node| {
        let client =
            DispatchClient::with_rule(node, |_, resource| resource != Resource::Topic("t"));
        groups::start_group_coordinator(node).await;
        let versions = served_versions().filter(|(key, _)| keys.contains(key));
        for (key, version) in versions.chain([(AddPartitionsToTxn, 3)]) {
            let count = || error_count(node, key, ErrorCode::TopicAuthorizationFailed);
            let before = count();
            response_frame(client.send_body(key, version, request_body(node, key, version)).await);
            assert_eq!(count(), before + 1, "{key} v{version}");
        }
    });
}

//! Requests that name one item many times (D10). The suite `differential` compares such responses
//! with Kafka's.

use std::time::Duration;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic,
};
use kafka_protocol::messages::*;

use super::second_broker::start_second_broker;
use super::{DispatchClient, ErrorCode, Node, text, with_node};

/// Asserts that the first `count_min` items are described, and that the last one is refused.
#[track_caller]
fn assert_refused_after(count_min: usize, codes: impl Iterator<Item = i16>) {
    let codes: Vec<i16> = codes.collect();
    let count = codes.iter().take_while(|code| **code == 0).count();
    assert!((count_min..codes.len()).contains(&count), "{count} of {} described", codes.len());
    assert!(codes[count..].iter().all(|code| *code == ErrorCode::InvalidRequest as i16));
}

fn group_id() -> GroupId {
    GroupId(text("g"))
}

/// A client of a node whose coordinator for `g` is ready.
async fn group_client(node: &Node) -> DispatchClient {
    let client = DispatchClient::unrestricted(node);
    let fetch = OffsetFetchRequest::default().with_group_id(group_id());
    while client.call(&fetch, 7).await.error_code != 0 {
        client.call(&FindCoordinatorRequest::default().with_key(text("g")), 3).await;
        node.broker().env.clock.sleep(Duration::from_millis(10)).await;
    }
    client
}

#[test]
fn a_partition_may_be_named_thousands_of_times() {
    with_node(async |node| {
        let client = DispatchClient::unrestricted(node);
        let topic = ListPartitionReassignmentsTopics::default().with_name(TopicName(text("t")));
        let topics = vec![topic.with_partition_indexes(vec![0; 10_000])];
        let request = ListPartitionReassignmentsRequest::default().with_topics(Some(topics));
        assert_eq!(client.call(&request, 0).await.error_code, 0);

        let topic = TopicRequest::default().with_name(TopicName(text("t")));
        let topics = vec![topic.with_partition_indexes(vec![0; 150_000])];
        let response =
            client.call(&DescribeProducersRequest::default().with_topics(topics), 0).await;
        assert_refused_after(10_000, response.topics[0].partitions.iter().map(|it| it.error_code));
    });
}

#[test]
fn a_reassignment_is_repeated_up_to_a_size() {
    with_node(async |node| {
        // A move to a broker that has stopped stays in progress.
        start_second_broker(node).await.shut_down(Duration::from_secs(30)).await.unwrap();
        let client = DispatchClient::unrestricted(node);
        client.call(&super::create_request("moving", 1), 7).await;
        let replicas = Some(vec![BrokerId(1), BrokerId(2)]);
        let topic = ReassignableTopic::default()
            .with_name(TopicName(text("moving")))
            .with_partitions(vec![ReassignablePartition::default().with_replicas(replicas)]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        assert_eq!(client.call(&request, 0).await.responses[0].partitions[0].error_code, 0);

        for (count, expected) in [(31, (0, 31)), (50_000, (0, 50_000)), (150_000, (42, 0))] {
            let topic =
                ListPartitionReassignmentsTopics::default().with_name(TopicName(text("moving")));
            let topics = Some(vec![topic.with_partition_indexes(vec![0; count])]);
            let request = ListPartitionReassignmentsRequest::default().with_topics(topics);
            let response = client.call(&request, 0).await;
            let listed = response.topics.iter().flat_map(|it| &it.partitions).count();
            assert_eq!((response.error_code, listed), expected);
        }
    });
}

#[test]
fn a_transaction_is_repeated_up_to_a_size() {
    with_node(async |node| {
        let client = DispatchClient::unrestricted(node);
        let id = TransactionalId(text("x"));
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_transaction_timeout_ms(60_000);
        while client.call(&request, 4).await.error_code != 0 {
            node.broker().env.clock.sleep(Duration::from_millis(10)).await;
        }
        let request =
            DescribeTransactionsRequest::default().with_transactional_ids(vec![id; 100_000]);
        let states = client.call(&request, 0).await.transaction_states;
        assert_refused_after(10_000, states.iter().map(|it| it.error_code));
    });
}

#[test]
fn configs_are_repeated_up_to_a_size_however_the_resource_is_spelled() {
    type NameOf = fn(usize) -> String;
    let names: [(i8, NameOf); 4] = [
        (2, |_| "t".to_owned()),
        (4, |_| "1".to_owned()),
        (4, |number| format!("{}1", "0".repeat(number % 500))),
        (32, |number| format!("invented-{number}")),
    ];
    with_node(async |node| {
        for (resource_type, name) in names {
            let resource = DescribeConfigsResource::default()
                .with_resource_type(resource_type)
                .with_configuration_keys(None);
            let resources =
                (0..8_000).map(|it| resource.clone().with_resource_name(text(&name(it))));
            let request = DescribeConfigsRequest::default().with_resources(resources.collect());
            let request = request.with_include_documentation(true);
            let results = DispatchClient::unrestricted(node).call(&request, 4).await.results;
            assert_refused_after(100, results.iter().map(|it| it.error_code));
            let names = results.iter().flat_map(|it| &it.configs).map(|it| it.name.len());
            assert!(names.sum::<usize>() < 8 << 20);
        }
    });
}

#[test]
fn offsets_are_repeated_up_to_a_size() {
    with_node(async |node| {
        let client = group_client(node).await;
        let metadata = Some(text(&"m".repeat(4_000)));
        let partition = OffsetCommitRequestPartition::default().with_committed_metadata(metadata);
        let topic = OffsetCommitRequestTopic::default().with_name(TopicName(text("t")));
        let commit = OffsetCommitRequest::default().with_group_id(group_id());
        client.call(&commit.with_topics(vec![topic.with_partitions(vec![partition])]), 8).await;

        for (count, code) in [(1_000, ErrorCode::None), (3_000, ErrorCode::InvalidRequest)] {
            let topic = OffsetFetchRequestTopic::default().with_name(TopicName(text("t")));
            let topics = Some(vec![topic.with_partition_indexes(vec![0; count])]);
            let request = OffsetFetchRequest::default().with_group_id(group_id());
            assert_eq!(client.call(&request.with_topics(topics), 7).await.error_code, code as i16);
        }
        let group = OffsetFetchRequestGroup::default().with_group_id(group_id()).with_topics(None);
        let response =
            client.call(&OffsetFetchRequest::default().with_groups(vec![group; 3_000]), 8).await;
        assert_refused_after(1_000, response.groups.iter().map(|it| it.error_code));
    });
}

#[test]
fn groups_are_repeated_up_to_a_size() {
    with_node(async |node| {
        let client = group_client(node).await;
        let long = text(&"x".repeat(20_000));
        let protocol = JoinGroupRequestProtocol::default();
        let join = JoinGroupRequest::default()
            .with_group_id(group_id())
            .with_session_timeout_ms(30_000)
            .with_rebalance_timeout_ms(30_000)
            .with_protocol_type(long.clone())
            .with_protocols(vec![protocol.with_name(text("p"))]);
        assert_eq!(client.call(&join, 3).await.error_code, 0);
        let request = DescribeGroupsRequest::default().with_groups(vec![group_id(); 1_000]);
        let groups = client.call(&request, 5).await.groups;
        assert_refused_after(300, groups.iter().map(|it| it.error_code));

        let other_id = GroupId(text("h"));
        let heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(other_id.clone())
            .with_member_id(long)
            .with_rebalance_timeout_ms(30_000)
            .with_subscribed_topic_names(Some(vec![TopicName(text("t"))]))
            .with_topic_partitions(Some(Vec::new()));
        assert_eq!(client.call(&heartbeat, 1).await.error_code, 0);
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![other_id; 1_000]);
        let groups = client.call(&request, 1).await.groups;
        assert_refused_after(300, groups.iter().map(|it| it.error_code));
    });
}

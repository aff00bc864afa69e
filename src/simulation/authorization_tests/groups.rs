//! Committed offsets, group descriptions, and the listings of groups and transactions, with partial
//! permissions.

use std::time::Duration;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, GroupId,
    InitProducerIdRequest, ListGroupsRequest, ListTransactionsRequest, OffsetCommitRequest,
    OffsetDeleteRequest, OffsetFetchRequest, TransactionalId,
};

use super::*;

pub async fn start_group_coordinator(node: &Node) {
    let request = FindCoordinatorRequest::default().with_key("g".into());
    assert_eq!(DispatchClient::unrestricted(node).call(&request, 3).await.error_code, 0);
    // Simulated time advances only once the coordinator has finished loading.
    node.broker().env.clock.sleep(Duration::from_secs(1)).await;
}

/// Commits an offset for both topics.
async fn commit(client: &DispatchClient, group: &'static str) {
    let topic = OffsetCommitRequestTopic::default()
        .with_partitions(vec![OffsetCommitRequestPartition::default()]);
    let topics = ["secret", "t"].map(|name| topic.clone().with_name(topic_name(name)));
    let request = OffsetCommitRequest::default().with_group_id(GroupId(group.into()));
    client.call(&request.with_topics(topics.to_vec()), 8).await;
}

/// The topics for which group `g` has offsets. Both layouts of OffsetFetch must agree.
async fn committed_topics(client: &DispatchClient) -> Vec<String> {
    let id = GroupId("g".into());
    let single = OffsetFetchRequest::default().with_group_id(id.clone()).with_topics(None);
    let topics = client.call(&single, 7).await.topics;
    let group = OffsetFetchRequestGroup::default().with_group_id(id).with_topics(None);
    let batched = client.call(&OffsetFetchRequest::default().with_groups(vec![group]), 8).await;
    assert_eq!(batched.groups[0].topics.len(), topics.len());
    topics.iter().map(|topic| topic.name.to_string()).collect()
}

#[test]
fn offsets_of_a_hidden_topic_are_neither_committed_nor_listed() {
    with_node(async |node| {
        start_group_coordinator(node).await;
        let admin = DispatchClient::unrestricted(node);
        let client = DispatchClient::restricted(node);
        commit(&client, "g").await;
        assert_eq!(committed_topics(&admin).await, ["t"]);
        commit(&admin, "g").await;
        assert_eq!(committed_topics(&admin).await.len(), 2);
        assert_eq!(committed_topics(&client).await, ["t"]);
    });
}

#[test]
fn a_commit_lists_a_denied_topic_once_and_omits_a_permitted_one_without_partitions() {
    with_node(async |node| {
        start_group_coordinator(node).await;
        let empty = OffsetCommitRequestTopic::default().with_name(topic_name("t"));
        let secret = OffsetCommitRequestTopic::default()
            .with_name(topic_name("secret"))
            .with_partitions(vec![OffsetCommitRequestPartition::default()]);
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId("g".into()))
            .with_topics(vec![secret.clone(), empty, secret]);
        let topics = DispatchClient::restricted(node).call(&request, 8).await.topics;
        let counts: Vec<_> =
            topics.iter().map(|it| (it.name.as_str(), it.partitions.len())).collect();
        assert_eq!(counts, [("secret", 2)]);
    });
}

#[test]
fn listings_omit_hidden_groups_and_transactions() {
    with_node(async |node| {
        start_group_coordinator(node).await;
        let admin = DispatchClient::unrestricted(node);
        for name in ["public", "secret"] {
            commit(&admin, name).await;
            let request = InitProducerIdRequest::default()
                .with_transactional_id(Some(TransactionalId(name.into())))
                .with_transaction_timeout_ms(5_000);
            assert_eq!(admin.call(&request, 4).await.error_code, 0);
        }
        assert_eq!(admin.call(&ListGroupsRequest::default(), 4).await.groups.len(), 2);
        let client = DispatchClient::restricted(node);
        let groups = client.call(&ListGroupsRequest::default(), 4).await.groups;
        assert!(groups.iter().map(|group| group.group_id.as_str()).eq(["public"]), "{groups:?}");
        let txns = client.call(&ListTransactionsRequest::default(), 0).await.transaction_states;
        assert!(txns.iter().map(|txn| txn.transactional_id.as_str()).eq(["public"]), "{txns:?}");
    });
}

#[test]
fn offsets_of_a_hidden_topic_are_not_deleted() {
    with_node(async |node| {
        start_group_coordinator(node).await;
        let admin = DispatchClient::unrestricted(node);
        commit(&admin, "g").await;
        let topic = OffsetDeleteRequestTopic::default()
            .with_partitions(vec![OffsetDeleteRequestPartition::default()]);
        let topics = ["secret", "t"].map(|name| topic.clone().with_name(topic_name(name)));
        let request = OffsetDeleteRequest::default()
            .with_group_id(GroupId("g".into()))
            .with_topics(topics.to_vec());
        let topics = DispatchClient::restricted(node).call(&request, 0).await.topics;
        let codes =
            topics.iter().map(|topic| (topic.name.as_str(), topic.partitions[0].error_code));
        assert_eq!(codes.collect::<Vec<_>>(), [("t", 0), ("secret", TOPIC_DENIED)]);
        assert_eq!(committed_topics(&admin).await, ["secret"]);

        let unknown = OffsetDeleteRequestTopic::default().with_name(topic_name("missing"));
        assert_eq!(admin.call(&request.with_topics(vec![unknown]), 0).await.topics.len(), 1);
    });
}

#[test]
fn a_consumer_group_that_is_assigned_a_hidden_topic_is_not_described() {
    with_node(async |node| {
        start_group_coordinator(node).await;
        for (group, topic, expected) in [("a", "t", (0, 1)), ("b", "secret", (TOPIC_DENIED, 0))] {
            let id = GroupId(group.into());
            let join = ConsumerGroupHeartbeatRequest::default()
                .with_group_id(id.clone())
                .with_rebalance_timeout_ms(5_000)
                .with_subscribed_topic_names(Some(vec![topic_name(topic)]))
                .with_topic_partitions(Some(Vec::new()));
            assert_eq!(DispatchClient::unrestricted(node).call(&join, 0).await.error_code, 0);
            let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![id]);
            let groups = DispatchClient::restricted(node).call(&request, 0).await.groups;
            assert_eq!((groups[0].error_code, groups[0].members.len()), expected, "{topic}");
        }
    });
}

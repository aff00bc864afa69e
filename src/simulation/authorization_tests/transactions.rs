//! Producer ids and transaction descriptions with partial permissions.

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, DescribeTransactionsRequest, InitProducerIdRequest, TransactionalId,
};

use super::*;

#[test]
fn an_idempotent_producer_needs_idempotent_write_or_a_writable_topic() {
    with_node(async |node| {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let table = [
            (AclOperation::IdempotentWrite, Resource::Cluster, 0),
            (AclOperation::Write, Resource::Topic("t"), 0),
            (AclOperation::Read, Resource::Topic("t"), CLUSTER_DENIED),
        ];
        for (granted, target, code) in table {
            let client = DispatchClient::with_rule(node, move |operation, resource| {
                operation == granted && resource == target
            });
            let response = client.call(&request, 4).await;
            assert_eq!(response.error_code, code, "{granted:?}");
            assert_eq!(response.producer_id.0 >= 0, code == 0, "{granted:?}");
        }
    });
}

#[test]
fn a_transactions_description_omits_hidden_topics() {
    with_node(async |node| {
        let admin = DispatchClient::unrestricted(node);
        let id = TransactionalId("public".into());
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_transaction_timeout_ms(5_000);
        let producer = admin.call(&init, 4).await;
        let topic = AddPartitionsToTxnTopic::default().with_partitions(vec![0]);
        let topics = ["secret", "t"].map(|name| topic.clone().with_name(topic_name(name)));
        let add = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(id.clone())
            .with_v3_and_below_producer_id(producer.producer_id)
            .with_v3_and_below_producer_epoch(producer.producer_epoch)
            .with_v3_and_below_topics(topics.to_vec());
        admin.call(&add, 3).await;

        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![id]);
        assert_eq!(admin.call(&request, 0).await.transaction_states[0].topics.len(), 2);
        let response = DispatchClient::restricted(node).call(&request, 0).await;
        let topics = &response.transaction_states[0].topics;
        assert!(topics.iter().map(|topic| topic.topic.as_str()).eq(["t"]), "{topics:?}");
    });
}

#[test]
fn a_refused_addition_lists_each_partition_once() {
    with_node(async |node| {
        let topic = |name, partitions| {
            AddPartitionsToTxnTopic::default()
                .with_name(topic_name(name))
                .with_partitions(partitions)
        };
        let topics =
            vec![topic("secret", vec![0, 0]), topic("t", vec![]), topic("secret", vec![0])];
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(TransactionalId("public".into()))
            .with_v3_and_below_topics(topics);
        let response = DispatchClient::restricted(node).call(&request, 3).await;
        let topics = response.results_by_topic_v3_and_below;
        assert!(topics.iter().map(|topic| topic.results_by_partition.len()).eq([1]), "{topics:?}");
    });
}

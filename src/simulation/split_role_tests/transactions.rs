//! Transactions whose coordinator and partitions are on different brokers.

use super::*;
use ottla_base::env::LinkState;
use ottla_coordinator::txn::{ProducerIdAndEpoch, TxnState};
use ottla_metadata::{GROUP_TOPIC, TXN_TOPIC};
use ottla_protocol::StrBytes;
use ottla_protocol::batch::{BatchBuilder, BatchProducer};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use ottla_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::produce::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::transactions::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ListOffsetsRequest,
    ProduceRequest, TxnOffsetCommitRequest,
};

const COORDINATOR: i32 = 2;
const GROUP_COORDINATOR: i32 = 3;
const MOMENT: Duration = Duration::from_millis(100);
/// The version of Produce in which the broker adds the partition, and the last in which it verifies.
const ADDING: i16 = 12;
const VERIFYING: i16 = 11;

/// The topic `on-N` has its only partition on broker N.
async fn start_cluster() -> TestCluster {
    let cluster = TestCluster::start().await;
    cluster.create_topic(TXN_TOPIC, &[COORDINATOR]).await;
    cluster.create_topic(GROUP_TOPIC, &[GROUP_COORDINATOR]).await;
    for broker in 2..=4 {
        cluster.create_topic(&format!("on-{broker}"), &[broker]).await;
    }
    cluster
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn code(number: i16) -> ErrorCode {
    ErrorCode::try_from(number).unwrap()
}

/// A producer that writes at most one record to each topic.
struct Producer<'a> {
    cluster: &'a TestCluster,
    id: &'static str,
    producer: ProducerIdAndEpoch,
}

impl<'a> Producer<'a> {
    async fn init(cluster: &'a TestCluster, id: &'static str) -> Self {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(id).into()))
            .with_transaction_timeout_ms(600_000);
        let response = cluster.call(COORDINATOR, &request, 4).await;
        assert_eq!(response.error_code, 0);
        let producer = ProducerIdAndEpoch::new(*response.producer_id, response.producer_epoch);
        Self { cluster, id, producer }
    }

    async fn add_partition(&self, topic: &str) {
        let topic = AddPartitionsToTxnTopic::default().with_name(text(topic).into());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(self.id).into())
            .with_v3_and_below_producer_id(self.producer.id.0.into())
            .with_v3_and_below_producer_epoch(self.producer.epoch.0)
            .with_v3_and_below_topics(vec![topic.with_partitions(vec![0])]);
        let results =
            self.cluster.call(COORDINATOR, &request, 3).await.results_by_topic_v3_and_below;
        assert_eq!(results[0].results_by_partition[0].partition_error_code, 0);
    }

    async fn produce(&self, broker: i32, topic: &str, version: i16) -> ErrorCode {
        let ProducerIdAndEpoch { id, epoch } = self.producer;
        let producer = BatchProducer { id, epoch, base_sequence: 0, transactional: true };
        let mut batch = BatchBuilder::new(0).producer(producer);
        batch.push(NOW_MS, None, Some(b"value"), &[]);
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.build()) }];
        let request = ProduceRequest {
            transactional_id: Some(text(self.id)),
            acks: -1,
            timeout_ms: 1_000,
            topic_data: vec![TopicProduceData {
                name: text(topic),
                partition_data,
                ..Default::default()
            }],
        };
        let response = self.cluster.call(broker, &request, version).await;
        code(response.responses[0].partition_responses[0].error_code)
    }

    async fn commit_offset(&self) -> ErrorCode {
        let partitions = vec![TxnOffsetCommitRequestPartition::default()];
        let request = TxnOffsetCommitRequest {
            transactional_id: text(self.id),
            group_id: text("g"),
            producer_id: self.producer.id.0,
            producer_epoch: self.producer.epoch.0,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: text("on-2"),
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        code(
            self.cluster.call(GROUP_COORDINATOR, &request, 5).await.topics[0].partitions[0]
                .error_code,
        )
    }

    /// Commits, and gives the markers a moment.
    async fn commit(&self) {
        let request = EndTxnRequest::default()
            .with_transactional_id(text(self.id).into())
            .with_producer_id(self.producer.id.0.into())
            .with_producer_epoch(self.producer.epoch.0)
            .with_committed(true);
        assert_eq!(self.cluster.call(COORDINATOR, &request, 5).await.error_code, 0);
        self.cluster.clock.sleep(MOMENT).await;
    }

    async fn state(&self) -> TxnState {
        let coordinator = &self.cluster.nodes[&COORDINATOR].broker().txns;
        coordinator.describe(&self.id.into()).await.unwrap().state
    }
}

async fn last_stable_offset(cluster: &TestCluster, broker: i32, topic: &str) -> i64 {
    let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: text(topic), partitions }];
    let request = ListOffsetsRequest { replica_id: -1, isolation_level: 1, topics, timeout_ms: 0 };
    cluster.call(broker, &request, 7).await.topics[0].partitions[0].offset
}

#[tokio::test(start_paused = true)]
async fn a_transaction_commits_records_and_offsets_on_all_brokers() {
    let cluster = start_cluster().await;
    let producer = Producer::init(&cluster, "a").await;
    assert_eq!(producer.produce(2, "on-2", ADDING).await, ErrorCode::None);
    assert_eq!(producer.produce(3, "on-3", ADDING).await, ErrorCode::None);
    assert_eq!(producer.produce(4, "on-4", VERIFYING).await, ErrorCode::TransactionAbortable);
    producer.add_partition("on-4").await;
    assert_eq!(producer.produce(4, "on-4", VERIFYING).await, ErrorCode::None);
    assert_eq!(producer.commit_offset().await, ErrorCode::None);
    let partitions = [(2, "on-2"), (3, "on-3"), (4, "on-4"), (GROUP_COORDINATOR, GROUP_TOPIC)];
    assert_eq!(last_stable_offset(&cluster, 4, "on-4").await, 0);
    producer.commit().await;
    assert_eq!(producer.state().await, TxnState::CompleteCommit);
    for (broker, topic) in partitions {
        assert!(last_stable_offset(&cluster, broker, topic).await >= 2, "{topic}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_marker_waits_for_a_dead_broker_and_other_transactions_do_not() {
    let cluster = start_cluster().await;
    let (waiting, other) =
        (Producer::init(&cluster, "a").await, Producer::init(&cluster, "b").await);
    assert_eq!(waiting.produce(3, "on-3", ADDING).await, ErrorCode::None);
    assert_eq!(waiting.produce(4, "on-4", ADDING).await, ErrorCode::None);
    assert_eq!(other.produce(3, "on-3", ADDING).await, ErrorCode::None);
    cluster.set_unplugged(4, true);
    tokio::join!(waiting.commit(), other.commit());
    assert_eq!(other.state().await, TxnState::CompleteCommit);
    assert_eq!(last_stable_offset(&cluster, 3, "on-3").await, 4);
    cluster.clock.sleep(SESSION_END).await;
    assert_eq!(waiting.state().await, TxnState::PrepareCommit, "its partition has no leader");
    cluster.set_unplugged(4, false);
    cluster.clock.sleep(SESSION_END).await;
    assert_eq!(waiting.state().await, TxnState::CompleteCommit);
    assert!(last_stable_offset(&cluster, 4, "on-4").await >= 2);
    assert_eq!(last_stable_offset(&cluster, 3, "on-3").await, 4, "no marker was repeated here");
}

#[tokio::test(start_paused = true)]
async fn writes_are_retriable_while_the_coordinator_is_dead_and_its_state_returns_with_it() {
    let cluster = start_cluster().await;
    let producer = Producer::init(&cluster, "a").await;
    assert_eq!(producer.produce(3, "on-3", ADDING).await, ErrorCode::None);
    cluster.set_unplugged(COORDINATOR, true);
    // These wait until the coordinator is fenced, which is well before `request.timeout.ms`.
    let codes = tokio::join!(producer.produce(4, "on-4", ADDING), producer.commit_offset());
    assert_eq!(codes, (ErrorCode::NotEnoughReplicas, ErrorCode::CoordinatorLoadInProgress));
    assert_eq!(producer.commit_offset().await, ErrorCode::CoordinatorNotAvailable);
    cluster.set_unplugged(COORDINATOR, false);
    cluster.clock.sleep(SESSION_END).await;
    assert_eq!(producer.produce(4, "on-4", ADDING).await, ErrorCode::None);
    producer.commit().await;
    assert_eq!(last_stable_offset(&cluster, 3, "on-3").await, 2);
    assert_eq!(last_stable_offset(&cluster, 4, "on-4").await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_does_not_know_a_topic_yet_loses_no_write_and_no_marker() {
    let cluster = start_cluster().await;
    let producer = Producer::init(&cluster, "a").await;
    let create_unknown_to = async |broker, topic| {
        cluster.network.set_link(ip(CONTROLLER), ip(broker), LinkState::Held);
        cluster.create_topic(topic, &[4]).await;
    };
    create_unknown_to(COORDINATOR, "first").await;
    assert_eq!(producer.produce(4, "first", ADDING).await, ErrorCode::NotEnoughReplicas);
    cluster.network.open_all_links();
    cluster.clock.sleep(MOMENT).await;
    assert_eq!(producer.produce(4, "first", ADDING).await, ErrorCode::None);

    create_unknown_to(4, "second").await;
    producer.add_partition("second").await;
    producer.commit().await;
    assert_eq!(producer.state().await, TxnState::PrepareCommit);
    cluster.network.open_all_links();
    cluster.clock.sleep(SESSION_END).await;
    assert_eq!(producer.state().await, TxnState::CompleteCommit);
    assert_eq!(last_stable_offset(&cluster, 4, "second").await, 1);
}

//! Tests of faults, the journal and `--as-kafka` on a simulated node with the topic `t`, which has
//! four partitions. Their effect on real clients is the subject of the compat suite `test-faults`.

mod after_reset;
mod every_api;
mod fetch;
mod journal;
mod old_codes;
mod older_kafka;
mod produce;
mod rules;
mod share_fetch;
mod share_groups;

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    FindCoordinatorRequest, GroupId, OffsetCommitRequest, ProduceRequest, TopicName,
};

use super::test_client::{DispatchClient, request_body, topic_id};
use super::testing::{Ending, NOW_MS, TestHost};
use ottla_base::env::Clock;
use ottla_net::Reply;
use ottla_node::{ClearFaultsParams, Fault, JournalEntry, JournalQuery, Node, RequestMatch};
use ottla_node::{JournalItem, TestControl};
use ottla_protocol::api::ApiKey;
use ottla_protocol::batch::BatchBuilder;
use ottla_protocol::error::ErrorCode;

const NOT_LEADER: i16 = ErrorCode::NotLeaderOrFollower as i16;
const SECOND: Duration = Duration::from_secs(1);

struct Bench<'a> {
    node: &'a Node,
    control: &'a TestControl,
    client: DispatchClient,
    clock: &'a Clock,
}

fn with_bench(test: impl AsyncFnOnce(Bench<'_>)) {
    with_settings(&[], test);
}

fn with_settings(settings: &[(&str, &str)], test: impl AsyncFnOnce(Bench<'_>)) {
    let common = [
        ("ottla.test", "true"),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
    ];
    let scenario = async |node: &Node| {
        let (control, clock) = (node.test_control().unwrap(), &node.broker().env.clock);
        test(Bench { node, control, client: DispatchClient::unrestricted(node), clock }).await;
    };
    TestHost::new().start(&[&common, settings].concat(), scenario, Ending::Shutdown).unwrap();
}

impl Bench<'_> {
    fn inject(&self, fault: Fault) -> u64 {
        self.control.inject(&fault).unwrap().id
    }

    fn clear(&self, id: Option<u64>) {
        self.control.clear_faults(ClearFaultsParams { id }).unwrap();
    }

    async fn entries(&self, query: JournalQuery) -> Vec<JournalEntry> {
        self.control.requests(&query).await.unwrap().requests
    }

    /// Sends a request in which every name is `t`.
    async fn send_any(&self, key: ApiKey, version: i16) -> Reply {
        self.client.send_body(key, version, request_body(self.node, key, version)).await
    }

    async fn start_group_coordinator(&self) {
        self.client.call(&FindCoordinatorRequest::default().with_key("g".into()), 3).await;
        self.clock.sleep(SECOND).await;
    }

    /// Commits the offset 5 for the partitions 0 and 1, and returns their error codes.
    async fn commit(&self, group: &'static str) -> Vec<i16> {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(5);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(TopicName("t".into()))
            .with_partitions([0, 1].map(|it| partition.clone().with_partition_index(it)).to_vec());
        let request = OffsetCommitRequest::default().with_group_id(GroupId(group.into()));
        let response = self.client.call(&request.with_topics(vec![topic]), 8).await;
        response.topics[0].partitions.iter().map(|it| it.error_code).collect()
    }

    fn produce_request(&self, partitions: &[i32], batch: Bytes) -> ProduceRequest {
        let data = PartitionProduceData::default().with_records(Some(batch));
        let topic = TopicProduceData::default()
            .with_name(TopicName("t".into()))
            .with_topic_id(topic_id(self.node, "t"))
            .with_partition_data(
                partitions.iter().map(|it| data.clone().with_index(*it)).collect(),
            );
        ProduceRequest::default().with_acks(-1).with_timeout_ms(5_000).with_topic_data(vec![topic])
    }

    /// Writes two records to partition 0, and returns the error code.
    async fn produce(&self) -> i16 {
        let request = self.produce_request(&[0], two_records(BatchBuilder::new(0)));
        self.client.call(&request, 13).await.responses[0].partition_responses[0].error_code
    }

    fn end_offset(&self, partition: i32) -> i64 {
        let topic = self.node.broker().replicas.topics.by_name("t").unwrap();
        topic.partition(partition).unwrap().with_log(|log| log.end_offset()).unwrap()
    }
}

fn two_records(mut batch: BatchBuilder) -> Bytes {
    (0..2).for_each(|_| batch.push(NOW_MS, Some(b"secret key"), Some(b"secret value"), &[]));
    batch.build()
}

fn produces() -> RequestMatch {
    RequestMatch::api("Produce")
}

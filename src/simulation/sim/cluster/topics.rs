//! Creating and deleting topics, and writing and reading their records.
//!
//! All requests but CreateTopics name a topic by its id, so a request that arrives late cannot
//! affect a later topic of the same name.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, FetchRequest, InitProducerIdRequest, ProduceRequest,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::super::client::{topic_name, visit_records};
use super::super::model::RecordValue;
use super::client::{ClusterClient, Destination};
use super::model::PartitionKey;
use super::{LEDGER_PARTITION_COUNT, LEDGER_TOPIC};
use ottla_base::common::Offset;
use ottla_protocol::batch::BatchBuilder;

const TOPIC_ALREADY_EXISTS: i16 = 36;
/// The response to CreateTopics while all brokers are fenced, or too few have registered.
const INVALID_REPLICATION_FACTOR: i16 = 38;
const UNKNOWN_TOPIC_ID: i16 = 100;
const LEADER_NOT_AVAILABLE: i16 = 5;
pub const OFFSET_NOT_AVAILABLE: i16 = 78;
pub const READ_UNCOMMITTED: i8 = 0;

/// The topics that clients have seen.
#[derive(Default)]
pub struct TopicsModel {
    /// The topics that nobody has tried to delete, with the known records of each partition.
    pub existing: BTreeMap<Uuid, Vec<BTreeMap<Offset, RecordValue>>>,
    /// The topics whose deletion was acknowledged.
    deleted: BTreeSet<Uuid>,
}

impl TopicsModel {
    fn records(
        &mut self,
        topic_id: Uuid,
        index: i32,
    ) -> Option<&mut BTreeMap<Offset, RecordValue>> {
        Some(&mut self.existing.get_mut(&topic_id)?[index as usize])
    }

    fn known_end(&mut self, topic_id: Uuid, index: i32) -> Option<Offset> {
        Some(self.records(topic_id, index)?.keys().next_back().map_or(0, |last| last + 1))
    }

    fn observe_record(&mut self, topic_id: Uuid, index: i32, offset: Offset, value: RecordValue) {
        if let Some(records) = self.records(topic_id, index) {
            let first = *records.entry(offset).or_insert(value);
            assert_eq!(first, value, "{topic_id}-{index} has lost its record at offset {offset}");
        }
    }
}

pub fn create_request(
    name: &'static str,
    partition_count: i32,
    factor: i16,
) -> CreateTopicsRequest {
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partition_count)
        .with_replication_factor(factor);
    CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000)
}

/// Creates the topic unless it exists, and returns its id.
pub async fn create(
    client: &mut ClusterClient,
    via: Destination,
    name: &'static str,
    partition_count: i32,
) -> Option<Uuid> {
    let request = create_request(name, partition_count, client.factor);
    let response =
        client.request(via, &request, 7, |response| match response.topics[0].error_code {
            INVALID_REPLICATION_FACTOR => LEADER_NOT_AVAILABLE,
            code => code,
        });
    let result = response.await?.topics.remove(0);
    assert!([0, TOPIC_ALREADY_EXISTS].contains(&result.error_code), "create {name}: {result:?}");
    let metadata = client.metadata(client.last_broker).await?;
    let topic = metadata.topics.iter().find(|topic| topic.name == Some(topic_name(name)));
    // Decision D2. It holds for "exists already" too, which a repeated request is told.
    let topic = topic.unwrap_or_else(|| panic!("the broker does not know its own {result:?}"));
    assert!(result.error_code != 0 || result.topic_id == topic.topic_id, "{result:?} is {topic:?}");
    let topics = &mut client.model().topics;
    assert!(!topics.deleted.contains(&topic.topic_id), "the deleted {topic:?} is back");
    if name != LEDGER_TOPIC {
        let partitions = vec![BTreeMap::new(); topic.partitions.len()];
        topics.existing.entry(topic.topic_id).or_insert(partitions);
    }
    Some(topic.topic_id)
}

/// Creates a topic whose records the caller checks, for a client that insists.
pub async fn create_unmodelled(
    client: &mut ClusterClient,
    name: &'static str,
    partition_count: i32,
    configs: &[(&'static str, &'static str)],
) -> Uuid {
    let mut request = create_request(name, partition_count, client.factor);
    request.topics[0].configs.extend(configs.iter().map(|(key, value)| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str(key))
            .with_value(Some(StrBytes::from_static_str(value)))
    }));
    let response =
        client.request(Destination::AnyBroker, &request, 7, |it| it.topics[0].error_code);
    let result = response.await.expect("served").topics.remove(0);
    let image = client.observer.lock().newest_image();
    image.topics().id(name).unwrap_or_else(|| panic!("create {name}: {result:?}")).0
}

pub async fn create_ledger(client: &mut ClusterClient) -> Option<Uuid> {
    create(client, Destination::AnyBroker, LEDGER_TOPIC, LEDGER_PARTITION_COUNT).await
}

pub async fn delete(client: &mut ClusterClient, via: Destination, topic_id: Uuid) -> Option<()> {
    client.model().topics.existing.remove(&topic_id);
    let topic = DeleteTopicState::default().with_name(None).with_topic_id(topic_id);
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let error_code = |response: &kafka_protocol::messages::DeleteTopicsResponse| {
        match response.responses[0].error_code {
            // An earlier attempt has deleted it.
            UNKNOWN_TOPIC_ID => 0,
            code => code,
        }
    };
    let response = client.request(via, &request, 6, error_code).await?;
    assert_eq!(error_code(&response), 0, "delete {topic_id}");
    client.model().topics.deleted.insert(topic_id);
    if let Some(metadata) = client.metadata(client.last_broker).await {
        let topic = metadata.topics.iter().find(|topic| topic.topic_id == topic_id);
        assert!(topic.is_none(), "the broker still has the topic that it deleted: {topic:?}");
    }
    Some(())
}

/// Asserts that each broker has a topic created or deleted, for a client that insists.
pub async fn change_metadata_through_each_broker(client: &mut ClusterClient) {
    let mut existing = None;
    for broker in client.brokers.clone() {
        let via = Destination::Broker(broker);
        existing = match existing {
            Some(topic_id) => delete(client, via, topic_id).await.and(None),
            None => create(client, via, "probe", 1).await,
        };
    }
}

pub fn produce_request(topic: TopicProduceData, index: i32, batch: Bytes) -> ProduceRequest {
    let partition = PartitionProduceData::default().with_index(index).with_records(Some(batch));
    let topic = topic.with_partition_data(vec![partition]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic])
}

pub async fn produce(client: &mut ClusterClient, topic_id: Uuid, index: i32) -> Option<()> {
    let written = write_values(client, topic_id, index).await?;
    let topics = &mut client.model().topics;
    for (offset, value) in written {
        topics.observe_record(topic_id, index, offset, value);
    }
    Some(())
}

/// Returns the acknowledged records.
pub async fn write_values(
    client: &mut ClusterClient,
    topic_id: Uuid,
    index: i32,
) -> Option<Vec<(Offset, RecordValue)>> {
    let values: Vec<_> = (0..=client.below(3)).map(|_| client.model().next_value()).collect();
    let mut batch = BatchBuilder::new(0);
    for value in &values {
        batch.push(client.env.clock.wall_ms(), Some(b"key"), Some(&value.to_be_bytes()), &[]);
    }
    let topic = TopicProduceData::default().with_topic_id(topic_id);
    let request = produce_request(topic, index, batch.build());
    let leader = Destination::Leader { topic_id, index };
    let response = client.request(leader, &request, 13, |response| {
        response.responses[0].partition_responses[0].error_code
    });
    let result = response.await?.responses.remove(0).partition_responses.remove(0);
    assert_eq!(result.error_code, 0, "produce to {topic_id}-{index}");
    if let Some(partition) =
        client.observer.lock().records.get_mut(PartitionKey { topic_id, index })
    {
        partition.check_acknowledgement(result.base_offset, values[0]);
    }
    Some((result.base_offset..).zip(values).collect())
}

pub fn fetch_request(
    topic_id: Uuid,
    index: i32,
    from: Offset,
    isolation_level: i8,
) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_partition(index)
        .with_fetch_offset(from)
        .with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic_id(topic_id).with_partitions(vec![partition]);
    FetchRequest::default()
        .with_replica_id((-1).into())
        .with_max_bytes(1 << 20)
        .with_isolation_level(isolation_level)
        .with_session_epoch(-1)
        .with_topics(vec![topic])
}

/// Fetches all of a partition's records. A follower, a deposed leader and a new one may each know
/// of fewer than are committed, and are asked again as a consumer would.
pub async fn fetch(
    client: &mut ClusterClient,
    topic_id: Uuid,
    index: i32,
    isolation_level: i8,
) -> Option<PartitionData> {
    let request = fetch_request(topic_id, index, 0, isolation_level);
    let leader = Destination::Leader { topic_id, index };
    let committed_end =
        client.observer.lock().records.committed_end(PartitionKey { topic_id, index });
    let response = client.request(leader, &request, 13, |response| {
        let partition = &response.responses[0].partitions[0];
        match partition.error_code {
            0 if partition.high_watermark < committed_end => OFFSET_NOT_AVAILABLE,
            code => code,
        }
    });
    let partition = response.await?.responses.remove(0).partitions.remove(0);
    assert_eq!(partition.error_code, 0, "fetch of {topic_id}-{index}");
    Some(partition)
}

/// Asserts that the partition has all records that were acknowledged or read before.
async fn verify_records(client: &mut ClusterClient, topic_id: Uuid, index: i32) -> Option<()> {
    let known_end = client.model().topics.known_end(topic_id, index)?;
    let partition = fetch(client, topic_id, index, READ_UNCOMMITTED).await?;
    let topics = &mut client.model().topics;
    let end = visit_records(partition.records.as_ref(), |offset, value| {
        topics.observe_record(topic_id, index, offset, value)
    });
    let end = end.unwrap_or(0);
    let is_kept = end >= known_end || !topics.existing.contains_key(&topic_id);
    assert!(is_kept, "{topic_id}-{index} has lost its records from {end} to {known_end}");
    Some(())
}

/// Asserts that a cluster without faults has the model's topics and records.
pub async fn verify_all(client: &mut ClusterClient) {
    client.insist();
    for (topic_id, index) in existing_partitions(client) {
        verify_records(client, topic_id, index).await;
    }
    verify_topics(client).await;
}

/// Asserts that a cluster without faults has the topics that were created, and none that was deleted.
pub async fn verify_topics(client: &mut ClusterClient) {
    // Another broker may have deleted a topic only a moment ago.
    client.env.clock.sleep(std::time::Duration::from_millis(500)).await;
    let metadata = client.metadata(client.last_broker).await.expect("a response");
    for topic_id in client.model().topics.existing.keys() {
        assert!(
            metadata.topics.iter().any(|it| it.topic_id == *topic_id),
            "a topic is gone\n  {topic_id}"
        );
    }
    for topic in metadata.topics {
        assert!(!client.model().topics.deleted.contains(&topic.topic_id), "{topic:?} is back");
    }
}

fn existing_partitions(client: &ClusterClient) -> Vec<(Uuid, i32)> {
    let model = client.model();
    let topics = model.topics.existing.iter();
    topics.flat_map(|(id, all)| (0..all.len() as i32).map(|index| (*id, index))).collect()
}

/// Asserts that no two brokers, and no two lives of one, hand out the same producer id.
pub async fn allocate_producer_id(client: &mut ClusterClient) -> Option<()> {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let response = client.request(Destination::AnyBroker, &request, 4, |it| it.error_code).await?;
    assert_eq!(response.error_code, 0, "InitProducerId");
    let id = response.producer_id.0;
    assert!(client.model().producer_ids.insert(id), "producer id {id} was allocated twice");
    Some(())
}

/// A client that creates and deletes the topic of one name, and uses all topics.
pub struct TopicOwner {
    client: ClusterClient,
    name: &'static str,
    topic_id: Option<Uuid>,
    is_deleting: bool,
}

impl TopicOwner {
    pub fn new(client: ClusterClient, name: &'static str) -> Self {
        Self { client, name, topic_id: None, is_deleting: false }
    }

    pub async fn run(mut self) {
        while self.client.think().await {
            self.run_random_action().await;
        }
    }

    async fn run_random_action(&mut self) -> Option<()> {
        let client = &mut self.client;
        let Some(own_id) = self.topic_id else {
            let count = 1 + client.below(3) as i32;
            self.topic_id = create(client, Destination::AnyBroker, self.name, count).await;
            return Some(());
        };
        if self.is_deleting || client.below(6) == 0 {
            self.is_deleting = delete(client, Destination::AnyBroker, own_id).await.is_none();
            self.topic_id.take_if(|_| !self.is_deleting);
            return Some(());
        }
        let partitions = existing_partitions(client);
        let (topic_id, index) = partitions[client.below(partitions.len())];
        match client.below(8) {
            0 => allocate_producer_id(client).await,
            _ => write_values(client, topic_id, index).await.map(drop),
        }
    }
}

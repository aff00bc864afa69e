//! A client that performs random actions and reports its requests and their responses to the model.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    FetchRequest, InitProducerIdRequest, ListOffsetsRequest, ProduceRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::connection::SimConnection;
use super::model::RecordValue;
use super::{SimContext, groups, topics};
use ottla_base::common::{Offset, ProducerEpoch, ProducerId};
use ottla_base::env::Random;
use ottla_protocol::batch::{BatchBuilder, BatchProducer, Codec, Compression, batches, records};

/// A partition of one incarnation of a topic. Recreating a topic starts a new incarnation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionIncarnation {
    pub name: &'static str,
    pub index: i32,
    pub incarnation: u64,
}

/// The state of a client, which persists across broker restarts.
pub struct SimClient {
    pub id: usize,
    pub random: Random,
    producer: Option<(i64, i16)>,
    /// The incarnations of all topics when the producer id was obtained. If one changes, the client
    /// needs a new id, or its sequence numbers would no longer match the broker's.
    producer_incarnations: Vec<u64>,
    /// The next sequence number of each partition.
    sequences: BTreeMap<PartitionIncarnation, i32>,
    /// Idempotent batches that have not been acknowledged and must be resent unchanged.
    pending: BTreeMap<PartitionIncarnation, (Bytes, Vec<RecordValue>)>,
    /// This only increases, so that a committed offset that moves backwards is detected.
    pub next_commit_offset: Offset,
}

/// A batch in flight.
struct SentBatch {
    target: PartitionIncarnation,
    batch: Bytes,
    values: Vec<RecordValue>,
    /// Whether the topic flushed every record when the batch was sent.
    is_durable: bool,
    /// The topic's `flushes_version` at that time, to detect a concurrent config change.
    flushes_version: u64,
}

impl SimClient {
    pub fn new(id: usize, seed: u64) -> Self {
        Self {
            id,
            random: Random::seeded(seed),
            producer: None,
            producer_incarnations: Vec::new(),
            sequences: BTreeMap::new(),
            pending: BTreeMap::new(),
            next_commit_offset: 1,
        }
    }

    pub fn one_in(&self, odds: u64) -> bool {
        self.random.below(odds) == 0
    }

    /// Performs `steps` random actions, or fewer if the node goes down.
    pub async fn run(&mut self, context: &SimContext, steps: u64) -> Option<()> {
        let mut connection = SimConnection::open(context).await?;
        for _ in 0..steps {
            let result = self.run_random_action(context, &mut connection).await;
            if context.is_down() {
                return None;
            }
            if result.is_none() || self.one_in(20) {
                connection = SimConnection::open(context).await?;
            }
        }
        Some(())
    }

    async fn run_random_action(
        &mut self,
        context: &SimContext,
        connection: &mut SimConnection,
    ) -> Option<()> {
        match self.random.below(19) {
            0..7 => self.produce(context, connection).await,
            7..11 => self.fetch(context, connection).await,
            11 => self.list_offsets(context, connection).await,
            12 => topics::delete_records(self, context, connection).await,
            13 | 14 => topics::change_own_topic(self, context, connection).await,
            15 | 16 => groups::commit_or_verify_offset(self, context, connection).await,
            17 => groups::join_shared_group(self, context, connection).await,
            _ => {
                self.pause(context).await;
                Some(())
            }
        }
    }

    async fn pause(&self, context: &SimContext) {
        let pause_ms_max = if self.one_in(6) { 20_000 } else { 200 };
        context.env.clock.sleep(Duration::from_millis(self.random.below(pause_ms_max))).await;
    }

    pub fn pick_partition(&self, context: &SimContext) -> Option<PartitionIncarnation> {
        let mut model = context.model();
        let partitions = model.existing_partitions();
        let count = partitions.len() as u64;
        let (name, index) = *partitions.get(self.random.below(count.max(1)) as usize)?;
        Some(PartitionIncarnation { name, index, incarnation: model.topic(name).incarnation })
    }

    async fn produce(
        &mut self,
        context: &SimContext,
        connection: &mut SimConnection,
    ) -> Option<()> {
        let acks = [-1, -1, -1, 1, 0][self.random.below(5) as usize];
        let idempotent = acks == -1 && self.one_in(2);
        if idempotent {
            self.ensure_producer_id(context, connection).await?;
        }
        let idempotent = idempotent && self.producer.is_some();
        let mut sent: Vec<SentBatch> = Vec::new();
        for _ in 0..=self.random.below(3) {
            let Some(target) = self.pick_partition(context) else { continue };
            if sent.iter().all(|other| other.target != target) {
                sent.push(self.next_batch(context, target, idempotent));
            }
        }
        if sent.is_empty() {
            return Some(());
        }
        let request = produce_request(acks, &sent);
        if acks == 0 {
            return connection.send_without_response(&request, 9).await;
        }
        let response = connection.call(&request, 9).await?;
        for topic in &response.responses {
            for partition in &topic.partition_responses {
                let is_match = |sent: &&SentBatch| {
                    sent.target.name == &**topic.name && sent.target.index == partition.index
                };
                let sent = sent.iter().find(is_match).expect("a requested partition");
                self.handle_produce_response(
                    context,
                    sent,
                    partition.error_code,
                    partition.base_offset,
                    idempotent,
                );
            }
        }
        Some(())
    }

    async fn ensure_producer_id(
        &mut self,
        context: &SimContext,
        connection: &mut SimConnection,
    ) -> Option<()> {
        let incarnations: Vec<u64> =
            context.model().topics.values().map(|t| t.incarnation).collect();
        if self.producer.is_none() || self.producer_incarnations != incarnations {
            self.pending.clear();
            self.sequences.clear();
            self.producer = init_producer_id(context, connection).await?;
            self.producer_incarnations = incarnations;
        }
        Some(())
    }

    fn next_batch(
        &mut self,
        context: &SimContext,
        target: PartitionIncarnation,
        idempotent: bool,
    ) -> SentBatch {
        let mut model = context.model();
        let by_default = model.flushes_by_default;
        let topic = model.topic(target.name);
        let is_durable = topic.is_durable(by_default);
        let flushes_version = topic.flushes_version;
        if idempotent && let Some((batch, values)) = self.pending.get(&target) {
            return SentBatch {
                target,
                batch: batch.clone(),
                values: values.clone(),
                is_durable,
                flushes_version,
            };
        }
        let mut builder = BatchBuilder::new(0).codec(self.pick_codec());
        let count = 1 + self.random.below(4) as i32;
        if let Some((id, epoch)) = self.producer.filter(|_| idempotent) {
            let next = self.sequences.entry(target).or_default();
            let id = ProducerId(id);
            let epoch = ProducerEpoch(epoch);
            let base_sequence = *next;
            let transactional = false;
            builder = builder.producer(BatchProducer { id, epoch, base_sequence, transactional });
            *next += count;
        }
        let now_ms = context.env.clock.wall_ms();
        let mut values = Vec::new();
        for _ in 0..count {
            let value = model.next_value();
            let mut bytes = value.to_be_bytes().to_vec();
            bytes.resize(8 + self.random.below(200) as usize, b'.');
            builder.push(now_ms, None, Some(&bytes), &[]);
            values.push(value);
        }
        model.topic(target.name).partitions[target.index as usize].sent_values.extend(&values);
        let batch = builder.build();
        if idempotent {
            self.pending.insert(target, (batch.clone(), values.clone()));
        }
        SentBatch { target, batch, values, is_durable, flushes_version }
    }

    fn pick_codec(&self) -> Codec {
        Codec::with_default_level(match self.random.below(12) {
            0 => Compression::Gzip,
            1 => Compression::Snappy,
            2 => Compression::Lz4,
            3 => Compression::Zstd,
            _ => Compression::None,
        })
    }

    fn handle_produce_response(
        &mut self,
        context: &SimContext,
        sent: &SentBatch,
        code: i16,
        base_offset: Offset,
        idempotent: bool,
    ) {
        let PartitionIncarnation { name, index, incarnation } = sent.target;
        let mut model = context.model();
        model.acknowledged_batches += u64::from(code == 0);
        let topic = model.topic(name);
        let is_same_incarnation = topic.incarnation == incarnation;
        match code {
            // A resent batch gets its original offsets, since the broker remembers the last five.
            0 if is_same_incarnation => {
                let is_durable = sent.is_durable && sent.flushes_version == topic.flushes_version;
                let partition = &mut topic.partitions[index as usize];
                for (offset, value) in (base_offset..).zip(&sent.values) {
                    partition.observe_record(offset, *value);
                }
                if is_durable {
                    partition.durable_end =
                        partition.durable_end.max(base_offset + sent.values.len() as Offset);
                }
            }
            // The topic was deleted or recreated, so there is nothing to record.
            0 | 3 => {}
            // OUT_OF_ORDER_SEQUENCE_NUMBER or UNKNOWN_PRODUCER_ID: earlier batches were lost.
            45 | 59 if idempotent && context.had_power_loss => self.producer = None,
            code => context.assert_error_allowed(&format!("produce to {name}-{index}"), code),
        }
        if !idempotent {
            return;
        }
        if code == 0 || code == 3 {
            self.pending.remove(&sent.target);
        }
    }

    async fn fetch(&mut self, context: &SimContext, connection: &mut SimConnection) -> Option<()> {
        let Some(target) = self.pick_partition(context) else { return Some(()) };
        let PartitionIncarnation { name, index, incarnation } = target;
        let end = context.model().topic(name).partitions[index as usize].known_end();
        let from = self.random.below(end as u64 + 1) as Offset;
        let max_wait_ms = self.random.below(100) as i32;
        let bytes_max = 100 + self.random.below(2_000) as i32;
        let request = fetch_request(name, index, from, max_wait_ms, bytes_max);
        let response = connection.call(&request, 12).await?;
        let partition = &response.responses[0].partitions[0];
        let mut model = context.model();
        let topic = model.topic(name);
        if topic.incarnation != incarnation {
            return Some(());
        }
        match partition.error_code {
            0 => {
                let expected = &mut topic.partitions[index as usize];
                expected.check_start_offset(partition.log_start_offset);
                visit_records(partition.records.as_ref(), |offset, value| {
                    expected.observe_record(offset, value)
                });
            }
            1 => {
                let expected = &topic.partitions[index as usize];
                assert!(from < expected.requested_start, "{name}-{index}: {from} is out of range");
            }
            code => context.assert_error_allowed(&format!("fetch of {name}-{index}"), code),
        }
        Some(())
    }

    async fn list_offsets(
        &mut self,
        context: &SimContext,
        connection: &mut SimConnection,
    ) -> Option<()> {
        let Some(PartitionIncarnation { name, index, incarnation }) = self.pick_partition(context)
        else {
            return Some(());
        };
        let min_end = context.model().min_end_offset(name, index);
        let Some((start, end)) = list_offset_range(context, connection, name, index).await? else {
            return Some(());
        };
        let mut model = context.model();
        if model.topic(name).incarnation == incarnation {
            model.observe_offset_range(name, index, min_end, start, end);
        }
        Some(())
    }
}

/// Requests a producer id and epoch. Returns `Some(None)` if the broker responds with an error.
async fn init_producer_id(
    context: &SimContext,
    connection: &mut SimConnection,
) -> Option<Option<(i64, i16)>> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(60_000)
        .with_producer_id((-1).into())
        .with_producer_epoch(-1);
    let response = connection.call(&request, 4).await?;
    if response.error_code != 0 {
        context.assert_error_allowed("InitProducerId", response.error_code);
        return Some(None);
    }
    let id = response.producer_id.0;
    let epoch = response.producer_epoch;
    assert!(context.model().producer_ids.insert(id), "producer id {id} was allocated twice");
    Some(Some((id, epoch)))
}

fn produce_request(acks: i16, sent: &[SentBatch]) -> ProduceRequest {
    let mut request = ProduceRequest::default().with_acks(acks).with_timeout_ms(30_000);
    for SentBatch { target, batch, .. } in sent {
        let partition = PartitionProduceData::default()
            .with_index(target.index)
            .with_records(Some(batch.clone()));
        match request.topic_data.iter_mut().find(|topic| &**topic.name == target.name) {
            Some(topic) => topic.partition_data.push(partition),
            None => request.topic_data.push(
                TopicProduceData::default()
                    .with_name(topic_name(target.name))
                    .with_partition_data(vec![partition]),
            ),
        }
    }
    request
}

pub fn topic_name(name: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(name))
}

pub fn fetch_request(
    name: &'static str,
    index: i32,
    from: Offset,
    max_wait_ms: i32,
    bytes_max: i32,
) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_partition(index)
        .with_fetch_offset(from)
        .with_partition_max_bytes(bytes_max);
    let topic = FetchTopic::default().with_topic(topic_name(name)).with_partitions(vec![partition]);
    FetchRequest::default()
        .with_replica_id((-1).into())
        .with_max_wait_ms(max_wait_ms)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic])
}

/// Visits the records of all complete batches and asserts that their offsets are consecutive.
/// Returns the offset after the last record.
pub fn visit_records(
    bytes: Option<&Bytes>,
    mut visit: impl FnMut(Offset, RecordValue),
) -> Option<Offset> {
    let mut next = None;
    for batch in batches(bytes?) {
        let (header, batch) = batch.expect("a valid batch header");
        for record in records(&batch) {
            let record = record.expect("a record");
            assert_eq!(*next.get_or_insert(record.offset), record.offset, "a gap in the offsets");
            let value = record.value.expect("a value");
            visit(
                record.offset,
                RecordValue::from_be_bytes(value[..8].try_into().expect("8 bytes")),
            );
            next = Some(record.offset + 1);
        }
        assert_eq!(next, Some(header.next_offset()));
    }
    next
}

/// Requests the earliest and latest offsets. Returns `Some(None)` if the partition is unavailable.
pub async fn list_offset_range(
    context: &SimContext,
    connection: &mut SimConnection,
    name: &'static str,
    index: i32,
) -> Option<Option<(Offset, Offset)>> {
    use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    let mut offsets = [0; 2];
    for (timestamp, offset) in [-2, -1].into_iter().zip(&mut offsets) {
        let partition =
            ListOffsetsPartition::default().with_partition_index(index).with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(name))
            .with_partitions(vec![partition]);
        let request =
            ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
        let response = connection.call(&request, 7).await?;
        let partition = &response.topics[0].partitions[0];
        if partition.error_code != 0 {
            if partition.error_code != 3 {
                context.assert_error_allowed(
                    &format!("offsets of {name}-{index}"),
                    partition.error_code,
                );
            }
            return Some(None);
        }
        *offset = partition.offset;
    }
    Some(Some((offsets[0], offsets[1])))
}

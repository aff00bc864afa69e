//! A producer that behaves like Kafka's: it puts the batches for one broker into one request, and
//! sends several requests before it reads a response.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest, TransactionalId};

use super::super::client::{ClusterClient, Destination, RETRY_BACKOFF};
use super::super::model::PartitionKey;
use super::super::topology::NodeId;
use super::Target;
use crate::sim::client::topic_name;
use crate::sim::model::RecordValue;
use crate::sim::txns::TXN_ENDED_ERRORS;
use ottla_base::common::{ProducerEpoch, ProducerId};
use ottla_metadata::TXN_TOPIC;
use ottla_protocol::batch::{BatchBuilder, BatchProducer};

/// `max.in.flight.requests.per.connection`
pub const IN_FLIGHT_MAX: usize = 5;
/// `delivery.timeout.ms`
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(6);
const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Delivery {
    /// No batch is sent twice.
    AtMostOnce {
        acks: i16,
    },
    Idempotent,
    Transactional(&'static str),
}

struct PendingBatch {
    number: RecordValue,
    bytes: Bytes,
}

/// Methods that return `None` have met an error after which the producer must be initialised anew.
pub struct Producer {
    pub client: ClusterClient,
    delivery: Delivery,
    pub id: i64,
    pub epoch: i16,
    /// Whether the producer uses transaction version 2 (KIP-890).
    pub uses_txn_v2: bool,
    sequences: BTreeMap<PartitionKey, i32>,
    queues: BTreeMap<Target, VecDeque<PendingBatch>>,
}

impl Producer {
    pub fn new(client: ClusterClient, delivery: Delivery) -> Self {
        Self {
            client,
            delivery,
            id: -1,
            epoch: -1,
            uses_txn_v2: true,
            sequences: BTreeMap::new(),
            queues: BTreeMap::new(),
        }
    }

    /// Writes a little now and then, and a burst whenever a fault is about to strike.
    pub async fn run(mut self, targets: Vec<Target>) {
        let mut is_ready = false;
        while let Some(is_burst) = self.client.think_until_burst().await {
            if !is_ready && self.init().await.is_none() {
                continue;
            }
            for target in &targets {
                let count = if is_burst {
                    1 + self.client.below(IN_FLIGHT_MAX)
                } else {
                    self.client.below(3)
                };
                (0..count).for_each(|_| _ = self.enqueue(*target));
            }
            is_ready = self.flush().await.is_some();
        }
    }

    pub fn transactional_id(&self) -> Option<TransactionalId> {
        let Delivery::Transactional(id) = self.delivery else { return None };
        Some(TransactionalId(id.into()))
    }

    pub async fn init(&mut self) -> Option<()> {
        self.queues.clear();
        let destination = match self.delivery {
            Delivery::AtMostOnce { .. } => return Some(()),
            Delivery::Idempotent => Destination::AnyBroker,
            Delivery::Transactional(id) => Destination::TxnCoordinator(id),
        };
        let request = InitProducerIdRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_transaction_timeout_ms(60_000);
        let response = self.client.request(destination, &request, 4, |it| it.error_code).await?;
        self.check(response.error_code)?;
        self.begin_epoch(response.producer_id.0, response.producer_epoch);
        Some(())
    }

    pub fn begin_epoch(&mut self, id: i64, epoch: i16) {
        self.id = id;
        self.epoch = epoch;
        self.sequences.clear();
        if let Delivery::Transactional(name) = self.delivery {
            self.client
                .observer
                .lock()
                .records
                .writes
                .transactional_ids
                .insert(ProducerId(id), name);
        }
    }

    pub fn check(&self, code: i16) -> Option<()> {
        let has_ended = self.transactional_id().is_some() && TXN_ENDED_ERRORS.contains(&code);
        assert!(code == 0 || has_ended, "a producer gets error {code}\n  {:?}", self.delivery);
        (code == 0).then_some(())
    }

    /// Queues a batch, and returns its number.
    pub fn enqueue(&mut self, target: Target) -> RecordValue {
        let count = 1 + self.client.below(3);
        let mut batch = BatchBuilder::new(0);
        if self.id >= 0 {
            let sequence = self.sequences.entry(target.key).or_default();
            let base_sequence = std::mem::replace(sequence, *sequence + count as i32);
            batch = batch.producer(BatchProducer {
                id: ProducerId(self.id),
                epoch: ProducerEpoch(self.epoch),
                base_sequence,
                transactional: self.transactional_id().is_some(),
            });
        }
        let number = self.client.model().next_value();
        let mut observer = self.client.observer.lock();
        // The keys that a loss has touched must not soon be written again.
        let skipped_count = observer.records[target.key].losses.len() * 20;
        let end = observer.records.committed_end(target.key) as usize;
        observer.records.writes.unique.entry(target.key).or_default().push(number);
        for index in 0..count {
            // The keys in use move on, so that no later write hides a wrong value.
            let age = self.client.below([4, 4, 30][self.client.below(3)]);
            let key = ((end / 4 + skipped_count + 30 - age) as u16).to_be_bytes();
            let value = number.to_be_bytes();
            let is_tombstone = index > 0 && self.client.below(2) == 0;
            batch.push(
                self.client.env.clock.wall_ms(),
                Some(&key),
                (!is_tombstone).then_some(&value),
                &[],
            );
        }
        self.queues
            .entry(target)
            .or_default()
            .push_back(PendingBatch { number, bytes: batch.build() });
        number
    }

    /// Sends the queued batches until all are acknowledged.
    pub async fn flush(&mut self) -> Option<()> {
        let clock = self.client.env.clock.clone();
        let deadline = clock.deadline_in(DELIVERY_TIMEOUT);
        loop {
            let mut by_broker = BTreeMap::<_, Vec<Target>>::new();
            let targets = Vec::from_iter(self.queues.keys().copied());
            self.client.refresh_leaders(targets.iter().map(|it| it.key.leader()).collect()).await;
            for target in targets {
                if let Some(broker) = self.client.known_route(target.key.leader()) {
                    by_broker.entry(broker).or_default().push(target);
                }
            }
            self.exchange(by_broker).await?;
            self.queues.retain(|_, queue| !queue.is_empty());
            if self.queues.is_empty() {
                return Some(());
            }
            self.queues.keys().for_each(|it| self.client.forget_route(it.key.leader()));
            if matches!(self.delivery, Delivery::AtMostOnce { .. }) || clock.now() > deadline {
                return None;
            }
            clock.sleep(RETRY_BACKOFF).await;
        }
    }

    fn acks(&self) -> i16 {
        if let Delivery::AtMostOnce { acks } = self.delivery { acks } else { -1 }
    }

    /// The request with the batch at `position` of each target's queue.
    fn request(&self, targets: &[Target], position: usize) -> Option<ProduceRequest> {
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for target in targets {
            let Some(batch) = self.queues[target].get(position) else { continue };
            let data = PartitionProduceData::default().with_index(target.key.index);
            topics
                .entry(target.topic)
                .or_default()
                .push(data.with_records(Some(batch.bytes.clone())));
        }
        let topics = topics.into_iter().map(|(name, partitions)| {
            TopicProduceData::default().with_name(topic_name(name)).with_partition_data(partitions)
        });
        let request = ProduceRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_acks(self.acks())
            .with_timeout_ms(30_000)
            .with_topic_data(topics.collect());
        (!request.topic_data.is_empty()).then_some(request)
    }

    async fn exchange(&mut self, by_broker: BTreeMap<NodeId, Vec<Target>>) -> Option<()> {
        let version = if self.uses_txn_v2 { 12 } else { 11 };
        let mut pipelines = Vec::new();
        for (broker, targets) in by_broker {
            let requests =
                Vec::from_iter((0..IN_FLIGHT_MAX).map_while(|it| self.request(&targets, it)));
            if let Some(pipeline) = self.client.send_to_broker(broker, &requests, version).await {
                pipelines.push((pipeline, targets));
            }
        }
        if self.acks() == 0 {
            return None;
        }
        for (pipeline, targets) in pipelines {
            // The batches behind one that has failed are sent again, whatever their answers are.
            let mut failed = BTreeSet::new();
            let responses = self.client.receive::<ProduceRequest>(pipeline).await;
            for topic in responses.iter().flat_map(|it| &it.responses) {
                for result in &topic.partition_responses {
                    let is_meant =
                        |it: &&Target| *it.topic == **topic.name && it.key.index == result.index;
                    let target =
                        *targets.iter().find(is_meant).expect("a partition of the request");
                    if failed.contains(&target) || self.client.is_retriable(result.error_code) {
                        failed.insert(target);
                    } else {
                        self.complete(target, result)?;
                    }
                }
            }
        }
        Some(())
    }

    fn complete(&mut self, target: Target, result: &PartitionProduceResponse) -> Option<()> {
        let batch = self.queues.get_mut(&target)?.pop_front().expect("a batch for each answer");
        let observer = self.client.observer.lock();
        let partition = &observer.records[target.key];
        // A coordinator that has lost records may give an epoch out again, with its sequence numbers.
        if let Delivery::Transactional(id) = self.delivery
            && observer.records.has_coordinator_lost(TXN_TOPIC, id)
        {
            return (result.error_code == 0).then_some(());
        }
        if result.error_code == OUT_OF_ORDER_SEQUENCE_NUMBER {
            // Without a loss, only this batch or a later one can have taken its place in the sequence.
            let is_overtaken = !self.queues[&target].is_empty();
            let is_excused = is_overtaken || partition.may_have_forgotten(ProducerId(self.id));
            assert!(
                is_excused,
                "a leader has forgotten the last batch of producer {}\n{partition}",
                self.id
            );
            return None;
        }
        self.check(result.error_code)?;
        if self.acks() == -1 {
            partition.check_acknowledgement(result.base_offset, batch.number);
        }
        Some(())
    }
}

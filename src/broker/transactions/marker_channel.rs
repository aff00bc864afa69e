//! Takes the coordinator's markers to the leaders of their partitions (Kafka:
//! `TransactionMarkerChannelManager`). Each other broker has one request in flight, and the markers
//! that arrive meanwhile share the next.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use imbl::OrdSet;
use tokio::sync::oneshot;

use super::markers::LocalMarkerWriter;
use crate::convert::wire_str;
use ottla_base::common::{BrokerId, IntoBTree, Offset, TopicPartition, TxnEnd, lock};
use ottla_cluster::BrokerPeers;
use ottla_coordinator::txn::{
    MarkerResult, MarkerWriter, StateFlush, TxnMarkers, partitions_by_topic,
};
use ottla_metadata::{Image, PartitionRegistration, TXN_TOPIC};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::WriteTxnMarkersRequest;
use ottla_protocol::messages::transactions::{
    WritableTxnMarker, WritableTxnMarkerResult, WritableTxnMarkerTopic,
};
use ottla_protocol::records::txn::MarkerEnd;

/// The first version with the transaction version, which lets the leader reject a late marker.
const VERSION: i16 = 2;
/// No further transaction is added to a request that has this many partitions.
const REQUEST_PARTITIONS_MAX: usize = 2_000;

/// The [`MarkerWriter`] of a broker. Clones share the same queues.
#[derive(Clone)]
pub struct MarkerChannel(Arc<ChannelState>);

struct ChannelState {
    id: BrokerId,
    local: LocalMarkerWriter,
    peers: BrokerPeers,
    /// A broker has an entry exactly while a task sends to it.
    queues: Mutex<BTreeMap<BrokerId, VecDeque<QueuedMarker>>>,
}

/// One transaction's markers for one other broker.
struct QueuedMarker {
    marker: TxnEnd,
    partitions: OrdSet<TopicPartition>,
    /// Receives the partitions that need no retry.
    finished: oneshot::Sender<Vec<FinishedPartition>>,
}

/// A partition that needs no retry.
struct FinishedPartition {
    partition: TopicPartition,
    marker_end: Option<Offset>,
}

impl FinishedPartition {
    fn add_to(self, result: &mut MarkerResult) {
        result.to_retry.remove(&self.partition);
        let TopicPartition { topic, partition } = self.partition;
        let end = self.marker_end.map(|end_offset| MarkerEnd { topic, partition, end_offset });
        result.marker_ends.extend(end);
    }
}

impl MarkerWriter for MarkerChannel {
    fn is_local(&self, markers: &TxnMarkers, image: &Image) -> bool {
        let is_led_here = |partition| leader(image, partition) == Some(self.0.id);
        image.brokers().nth(1).is_none() || markers.partitions.iter().all(is_led_here)
    }

    fn flush_state(&self, shard: i32, partitions: &OrdSet<TopicPartition>) -> Option<StateFlush> {
        let replicas = &self.0.local.replicas;
        partitions.iter().find(|it| replicas.writer.flushes_every_append(&it.topic))?;
        let (writer, partition) =
            (replicas.writer.clone(), replicas.topics.partition(TXN_TOPIC, shard));
        Some(Box::pin(async move {
            let Some(partition) = partition else { return false };
            writer.flush(&partition).await
        }))
    }

    fn write(
        &self,
        markers: Arc<[TxnMarkers]>,
        image: Arc<Image>,
    ) -> Pin<Box<dyn Future<Output = Vec<MarkerResult>> + Send>> {
        let channel = self.clone();
        Box::pin(async move { channel.write_markers(&markers, &image).await })
    }
}

impl MarkerChannel {
    pub fn new(id: BrokerId, local: LocalMarkerWriter, peers: BrokerPeers) -> Self {
        Self(Arc::new(ChannelState { id, local, peers, queues: Mutex::default() }))
    }

    async fn write_markers(&self, markers: &[TxnMarkers], image: &Image) -> Vec<MarkerResult> {
        let mut results = vec![MarkerResult::default(); markers.len()];
        let mut local = Vec::new();
        let mut remote = Vec::new();
        let is_alone = image.brokers().nth(1).is_none();
        for (index, txn) in markers.iter().enumerate() {
            let mut by_leader: BTreeMap<BrokerId, OrdSet<TopicPartition>> = BTreeMap::new();
            for partition in &txn.partitions {
                let leader = if is_alone { None } else { leader(image, partition) };
                match leader.filter(|leader| *leader != self.0.id) {
                    Some(leader) => {
                        _ = by_leader.entry(leader).or_default().insert(partition.clone())
                    }
                    // The local replicas may be ahead of the image, and otherwise they say no.
                    None => local.push((index, partition)),
                }
            }
            for (leader, partitions) in by_leader {
                results[index].to_retry.extend(partitions.iter().cloned());
                remote.push((index, self.enqueue(leader, to_marker(txn), partitions)));
            }
        }
        let writes = local
            .iter()
            .map(|(index, partition)| ((*partition).clone(), to_marker(&markers[*index])));
        let codes = self.0.local.write(writes.collect()).await;
        for ((index, partition), code) in local.into_iter().zip(codes) {
            let is_deleted =
                code == ErrorCode::UnknownTopicOrPartition && find(image, partition).is_none();
            if !is_finished(code) && !is_deleted {
                results[index].to_retry.insert(partition.clone());
            } else if code == ErrorCode::None {
                let marker_end = self.0.local.marker_end(&partition.topic, partition.partition);
                FinishedPartition { partition: partition.clone(), marker_end }
                    .add_to(&mut results[index]);
            }
        }
        for (index, finished) in remote {
            for partition in finished.await.unwrap_or_default() {
                partition.add_to(&mut results[index]);
            }
        }
        results
    }

    fn enqueue(
        &self,
        leader: BrokerId,
        marker: TxnEnd,
        partitions: OrdSet<TopicPartition>,
    ) -> oneshot::Receiver<Vec<FinishedPartition>> {
        let (finished, receiver) = oneshot::channel();
        let mut queues = lock(&self.0.queues);
        let has_sender = queues.contains_key(&leader);
        queues.entry(leader).or_default().push_back(QueuedMarker { marker, partitions, finished });
        drop(queues);
        if !has_sender {
            self.0.local.env.tasks.spawn_data(self.clone().send_queued(leader));
        }
        receiver
    }

    async fn send_queued(self, leader: BrokerId) {
        while let Some(batch) = self.take_batch(leader) {
            let request = WriteTxnMarkersRequest { markers: batch.iter().map(to_wire).collect() };
            // Without a response the senders are dropped, and all partitions are retried.
            let Some(response) = self.0.peers.call(leader, &request, VERSION).await else {
                continue;
            };
            let results =
                response.markers.iter().map(|result| (result.producer_id, result)).into_btree_map();
            for queued in batch {
                let Some(result) = results.get(&queued.marker.producer_id.0) else { continue };
                let finished = self.finished_partitions(leader, &queued.partitions, result);
                // The transaction's task has ended if the node is shutting down.
                let _ = queued.finished.send(finished);
            }
        }
    }

    /// Returns the markers for the next request, or removes the queue if it is empty.
    fn take_batch(&self, leader: BrokerId) -> Option<Vec<QueuedMarker>> {
        let mut queues = lock(&self.0.queues);
        let queue = queues.get_mut(&leader)?;
        let mut producers = BTreeSet::new();
        let mut partition_count = 0;
        // The response has one result per producer, so no producer may occur twice.
        let fits = |queued: &&QueuedMarker| {
            let has_space = partition_count < REQUEST_PARTITIONS_MAX;
            partition_count += queued.partitions.len();
            has_space && producers.insert(queued.marker.producer_id)
        };
        match queue.iter().take_while(fits).count() {
            0 => queues.remove(&leader).and(None),
            count => Some(queue.drain(..count).collect()),
        }
    }

    fn finished_partitions(
        &self,
        leader: BrokerId,
        sent: &OrdSet<TopicPartition>,
        result: &WritableTxnMarkerResult,
    ) -> Vec<FinishedPartition> {
        let mut finished = Vec::with_capacity(sent.len());
        for topic in &result.topics {
            let name: Arc<str> = topic.name.as_str().into();
            for entry in &topic.partitions {
                let partition = TopicPartition::new(name.clone(), entry.partition_index);
                match ErrorCode::try_from(entry.error_code).unwrap_or(ErrorCode::UnknownServerError)
                {
                    code if is_finished(code) => {
                        let marker_end = Some(entry.end_offset).filter(|it| *it >= 0);
                        finished.push(FinishedPartition { partition, marker_end });
                    }
                    // One of the two images lags. If it is this broker's, the retry will see that.
                    ErrorCode::UnknownTopicOrPartition | ErrorCode::NotLeaderOrFollower => {
                        self.0.peers.disconnect(leader)
                    }
                    code => {
                        self.0.peers.warn(leader, &format_args!("marker for {partition}: {code}"))
                    }
                }
            }
        }
        finished.retain(|it| sent.contains(&it.partition));
        finished
    }
}

/// Whether the marker was written or is not needed: the partition has a newer epoch of the
/// producer, or cannot have its records. TRANSACTION_COORDINATOR_FENCED is not among these, because
/// only the newer coordinator may complete the transaction; the retries end when this broker learns
/// of it.
fn is_finished(code: ErrorCode) -> bool {
    use ErrorCode::{InvalidProducerEpoch, UnsupportedForMessageFormat, UnsupportedVersion};
    matches!(
        code,
        ErrorCode::None | InvalidProducerEpoch | UnsupportedForMessageFormat | UnsupportedVersion
    )
}

fn find<'a>(
    image: &'a Image,
    partition: &TopicPartition,
) -> Option<&'a Arc<PartitionRegistration>> {
    image.topic(&partition.topic)?.partition(partition.partition)
}

fn leader(image: &Image, partition: &TopicPartition) -> Option<BrokerId> {
    find(image, partition)?.leader
}

fn to_marker(markers: &TxnMarkers) -> TxnEnd {
    TxnEnd {
        producer_id: markers.producer.id,
        producer_epoch: markers.producer.epoch,
        commit: markers.commit,
        coordinator_epoch: markers.coordinator_epoch,
        transaction_version: markers.client_version.0,
        expected_last_offset: None,
    }
}

fn to_wire(queued: &QueuedMarker) -> WritableTxnMarker {
    let topics = partitions_by_topic(&queued.partitions).into_iter();
    let topics = topics.map(|(name, partition_indexes)| WritableTxnMarkerTopic {
        name: wire_str(name),
        partition_indexes,
    });
    WritableTxnMarker {
        producer_id: queued.marker.producer_id.0,
        producer_epoch: queued.marker.producer_epoch.0,
        transaction_result: queued.marker.commit,
        topics: topics.collect(),
        coordinator_epoch: queued.marker.coordinator_epoch,
        transaction_version: queued.marker.transaction_version as i8,
    }
}

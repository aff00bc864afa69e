//! Consumers, whose every response is compared with the history.

use std::ops::Range;

use super::super::client::{ClusterClient, RETRY_BACKOFF};
use super::super::model::{Batch, PartitionKey};
use super::super::topology::NodeId;
use super::super::{RECOVERY_TIME, topics};
use super::Target;
use crate::sim::txns::READ_COMMITTED;
use ottla_base::common::Offset;

const OFFSET_OUT_OF_RANGE: i16 = 1;
const CORRUPT_MESSAGE: i16 = 2;

pub struct Consumer<'a> {
    pub client: &'a mut ClusterClient,
    pub key: PartitionKey,
    /// A follower serves too. Without this, the consumer asks the leader.
    pub broker: Option<NodeId>,
    pub isolation_level: i8,
    /// All that it has been sent.
    batches: Vec<Batch>,
}

impl<'a> Consumer<'a> {
    pub fn new(client: &'a mut ClusterClient, key: PartitionKey, broker: Option<NodeId>) -> Self {
        Self { client, key, broker, isolation_level: READ_COMMITTED, batches: Vec::new() }
    }

    /// Fetches once, and returns the next position if that has moved.
    pub async fn fetch(&mut self, from: Offset) -> Option<Offset> {
        let Self { key, isolation_level, .. } = *self;
        let observer = self.client.observer.clone();
        let broker = self.broker.or(observer.lock().records[key].leader())?;
        let loss_count = observer.lock().records[key].losses.len();
        let replica = observer.lock().records[key].replicas.get(&broker).cloned()?;
        let mut request = topics::fetch_request(key.topic_id, key.index, from, isolation_level);
        request.min_bytes = 1;
        request.max_wait_ms = 100;
        request.topics[0].partitions[0].partition_max_bytes =
            [200, 1 << 20, 1 << 20][self.client.below(3)];
        let response = self.client.call_broker(broker, &request, 13).await?;
        let data = &response.responses[0].partitions[0];
        let observer = observer.lock();
        let partition = &observer.records[key];
        // The answer may be right for a history that is lost.
        if replica.stale_from.is_some() || partition.losses.len() > loss_count {
            return None;
        }
        let is_damaged = replica.damage.is_some() || partition.damages().any(|it| it.0 == broker);
        let is_in_log =
            replica.snapshot().is_some_and(|it| it.is_leader && from <= it.high_watermark);
        match data.error_code {
            0 => partition.check_fetch(broker, data, from, isolation_level),
            OFFSET_OUT_OF_RANGE if from < partition.start_max => return Some(partition.start_max),
            OFFSET_OUT_OF_RANGE if !is_in_log => {}
            OFFSET_OUT_OF_RANGE | CORRUPT_MESSAGE if is_damaged => {}
            code if self.client.is_retriable(code) => {}
            code => panic!("a fetch at {from} gets error {code} from broker {broker}\n{partition}"),
        }
        let batches = Batch::split(data.records.as_ref()?);
        let next = batches.last()?.offsets().end;
        self.batches.extend(batches);
        Some(next)
    }

    /// Asserts that a log that nobody writes to is served whole.
    pub async fn verify_log(mut self) {
        let end = self.client.observer.lock().records.committed_end(self.key);
        self.read_all(0..end).await;
        self.client.observer.lock().records[self.key].check_consumed_keys(&self.batches);
    }

    /// Asserts that a cluster without faults serves `offsets`.
    pub async fn read_all(&mut self, mut offsets: Range<Offset>) {
        let clock = self.client.env.clock.clone();
        let mut deadline = clock.deadline_in(2 * RECOVERY_TIME);
        while !offsets.is_empty() {
            if let Some(next) = self.fetch(offsets.start).await {
                offsets.start = next;
                deadline = clock.deadline_in(2 * RECOVERY_TIME);
                continue;
            }
            let describe = || self.client.observer.lock().records[self.key].to_string();
            assert!(
                clock.now() < deadline,
                "the offsets {offsets:?} are not served\n{}",
                describe()
            );
            clock.sleep(RETRY_BACKOFF).await;
        }
    }
}

/// Reads short runs from any replica, near the end or anywhere in the history.
pub async fn browse(mut client: ClusterClient, targets: Vec<Target>) {
    while client.think().await {
        let key = targets[client.below(targets.len())].key;
        let end = client.observer.lock().records.committed_end(key) as usize;
        let mut offset = (end - client.below([end, end.min(10)][client.below(2)] + 1)) as Offset;
        let broker = client.brokers.get(client.below(2 * client.brokers.len())).copied();
        let isolation_level = client.below(4).min(1) as i8;
        let mut consumer = Consumer { isolation_level, ..Consumer::new(&mut client, key, broker) };
        for _ in 0..3 {
            let Some(next) = consumer.fetch(offset).await else { break };
            offset = next;
        }
    }
}

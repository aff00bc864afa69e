//! The share partitions of a broker, with the one timer that serves them all, and their gauges.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::context::{ShareContext, ShareHost};
use super::error::ShareError;
use super::partition::{PartitionLease, SharePartition};
use super::persister::PersisterError;
use crate::error::{ReplicaError, RetriableReplicaError};
use crate::partition::Partition;
use ottla_base::common::TopicId;
use ottla_base::env::lock_isolated;
use ottla_base::telemetry::{MetricsPage, ScrapedMetric};
use ottla_protocol::records::share_state::SharePartitionKey;

/// No lock is shorter, so a sweep sees each before it expires, and acquiring needs no timer.
const SWEEP_INTERVAL_MAX: Duration = Duration::from_secs(1);
const SWEEP_INTERVAL_MIN: Duration = Duration::from_millis(50);

const METRICS: [ScrapedMetric; 5] = [
    ScrapedMetric::ShareLag,
    ScrapedMetric::ShareInFlightRecords,
    ScrapedMetric::ShareInFlightRanges,
    ScrapedMetric::ShareWaitingDeadLetters,
    ScrapedMetric::ShareExpiredLocks,
];
/// The lines of a share partition take more memory than its state, and no ceiling counts them.
const METRIC_BYTES_MAX: usize = 2 << 20;
/// About what a line takes beside the names of its group and topic.
const METRIC_LINE_BYTES: usize = 90;

/// The values of [`METRICS`] by group, topic and partition.
type MetricSums<'a> = BTreeMap<(&'a str, &'a str, Option<i32>), [i64; METRICS.len()]>;

pub(super) struct SharePartitionTable {
    context: Arc<ShareContext>,
    inner: Mutex<TableInner>,
}

#[derive(Default)]
struct TableInner {
    partitions: BTreeMap<SharePartitionKey, Arc<SharePartition>>,
    has_sweeper: bool,
}

impl SharePartitionTable {
    pub fn new(context: Arc<ShareContext>) -> Self {
        Self { context, inner: Mutex::default() }
    }

    pub fn get(&self, key: &SharePartitionKey) -> Option<Arc<SharePartition>> {
        lock_isolated(&self.inner).partitions.get(key).cloned()
    }

    pub fn of_group(&self, group_id: &Arc<str>) -> Vec<Arc<SharePartition>> {
        let first =
            SharePartitionKey { group_id: group_id.clone(), topic_id: TopicId::NONE, partition: 0 };
        let inner = lock_isolated(&self.inner);
        let own = inner.partitions.range(first..).take_while(|(key, _)| key.group_id == *group_id);
        own.map(|(_, share)| share.clone()).collect()
    }

    pub fn all(&self) -> Vec<Arc<SharePartition>> {
        lock_isolated(&self.inner).partitions.values().cloned().collect()
    }

    /// Finds or creates the share partition of the current leader epoch.
    pub fn lease(
        self: &Arc<Self>,
        key: SharePartitionKey,
        replica: Arc<Partition>,
        host: &Arc<dyn ShareHost>,
    ) -> Result<PartitionLease, ShareError> {
        let epoch = replica.leader_offsets()?.epoch;
        // These wait for the partition's disk, so they do without the table's lock.
        if let Some(share) = self.get(&key).filter(|share| share.is_current()) {
            return Ok(PartitionLease::new(share));
        }
        let is_full = host.headroom().is_critical();
        let mut inner = lock_isolated(&self.inner);
        match inner.partitions.get(&key) {
            Some(share) if !share.is_closed() => return Ok(PartitionLease::new(share.clone())),
            None if is_full => {
                return Err(ReplicaError::from(RetriableReplicaError::ResourceExhausted).into());
            }
            _ if *self.context.is_stopped.borrow() => {
                return Err(PersisterError::FencedLeaderEpoch.into());
            }
            _ => {}
        }
        let share = Arc::new(SharePartition::new(key.clone(), replica, epoch, &self.context, host));
        inner.partitions.insert(key, share.clone());
        if !std::mem::replace(&mut inner.has_sweeper, true) {
            self.context.spawn(self.clone().run_sweeps());
        }
        drop(inner);
        Ok(PartitionLease::new(share))
    }

    /// Also called after a failed load, so that requests for groups that
    /// do not exist leave nothing behind.
    pub fn remove_if_closed(&self, key: &SharePartitionKey) {
        let partitions = &mut lock_isolated(&self.inner).partitions;
        if partitions.get(key).is_some_and(|share| share.is_closed()) {
            partitions.remove(key);
        }
    }

    pub fn clear(&self) {
        let mut inner = lock_isolated(&self.inner);
        for share in std::mem::take(&mut inner.partitions).into_values() {
            share.close(PersisterError::FencedStateEpoch.into());
        }
    }

    async fn run_sweeps(self: Arc<Self>) {
        let clock = &self.context.env.clock;
        loop {
            let now = clock.now();
            let mut next = now + SWEEP_INTERVAL_MAX;
            for share in self.all().into_iter().filter(|it| it.replica.is_responsive()) {
                tokio::task::coop::consume_budget().await;
                next = share.sweep(now).map_or(next, |deadline| deadline.min(next));
                if share.is_closed() {
                    self.remove_if_closed(&share.key);
                }
            }
            clock.sleep_until(next.max(now + SWEEP_INTERVAL_MIN)).await;
            let mut inner = lock_isolated(&self.inner);
            inner.has_sweeper = !inner.partitions.is_empty();
            if !inner.has_sweeper {
                return;
            }
        }
    }

    /// Sums over partitions, then over topics and then over groups, until the lines fit.
    pub fn report(&self, page: &mut MetricsPage) {
        let shares = self.all();
        if shares.is_empty() {
            // An alert's query has a value on every broker.
            page.put(ScrapedMetric::ShareWaitingDeadLetters, 0);
        }
        let readings =
            Vec::from_iter(shares.iter().filter_map(|it| Some((&**it, metric_values(it)?))));
        let sums = (0..=3).rev().find_map(|label_count| sum_metrics(&readings, label_count));
        for ((group, topic, index), values) in sums.unwrap_or_default() {
            let index = index.map(|index| index.to_string()).unwrap_or_default();
            for (metric, value) in METRICS.into_iter().zip(values) {
                page.put_labelled(metric, &[group, &index, topic], value);
            }
        }
    }
}

type MetricReading<'a> = (&'a SharePartition, [i64; METRICS.len()]);

/// Keeps the first `label_count` labels. Returns `None` if the lines would be too many.
fn sum_metrics<'a>(readings: &[MetricReading<'a>], label_count: usize) -> Option<MetricSums<'a>> {
    let (mut sums, mut size_bytes) = (MetricSums::new(), 0);
    for &(share, values) in readings {
        let group = if label_count > 0 { &*share.key.group_id } else { "" };
        let topic = if label_count > 1 { &*share.replica.topic } else { "" };
        let index = (label_count > 2).then_some(share.key.partition);
        let sum = sums.entry((group, topic, index)).or_insert_with(|| {
            size_bytes += METRICS.len() * (METRIC_LINE_BYTES + group.len() + topic.len());
            Default::default()
        });
        sum.iter_mut().zip(values).for_each(|(sum, value)| *sum = value.saturating_add(*sum));
        if size_bytes > METRIC_BYTES_MAX {
            return None;
        }
    }
    Some(sums)
}

fn metric_values(share: &SharePartition) -> Option<[i64; METRICS.len()]> {
    if !share.replica.is_responsive() {
        return None;
    }
    let (log, expired_count) = (share.log_offsets().ok()?, share.expired_count());
    share.inspect(|states| {
        let unfinished = log.high_watermark - states.start() - states.finished_count();
        let lag = unfinished.min(log.high_watermark - log.log_start).max(0);
        let in_flight = states.end() - states.start();
        [lag, in_flight, states.range_count() as i64, states.dead_letter_count(), expired_count]
    })
}

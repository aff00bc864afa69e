//! Keeps new partitions within the memory ceiling. Partitions are counted, not measured: most of
//! their memory is allocated on the first write, which must not be rejected.
//!
//! A broker checks the requests that it receives, and counts only its own share of them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::Broker;
use crate::common::BrokerId;
use crate::controller::{NewPartitions, NewTopic, PARTITIONS_MAX, check_topic_name};
use crate::protocol::error::ErrorCode;
use crate::telemetry::RateLimit;

/// The memory of a partition that has records and a producer, including its metadata.
const PARTITION_BYTES: u64 = 8 << 10;
/// The memory that a new topic's configs take until the CreateTopics response is sent.
const RESPONSE_BYTES_PER_TOPIC: u64 = 12 << 10;

#[derive(Debug, thiserror::Error)]
#[error(
    "The broker has no memory for {0} more partitions. Delete topics, or raise \
     ottla.memory.max.bytes or the memory limit of its container."
)]
pub struct PartitionMemoryError(u64);

impl PartitionMemoryError {
    /// Kafka's code for a request with too many partitions.
    pub const CODE: ErrorCode = ErrorCode::PolicyViolation;
}

/// Limits the number of partitions on this node.
pub struct PartitionMemoryLimit {
    count_max: Option<u64>,
    /// The number of partitions that are being created.
    pending: AtomicU64,
    warnings: RateLimit,
}

impl PartitionMemoryLimit {
    pub fn new(bytes_max: Option<u64>) -> Self {
        Self {
            count_max: bytes_max.map(|bytes| bytes / PARTITION_BYTES),
            pending: AtomicU64::new(0),
            warnings: RateLimit::once_per(Duration::from_secs(60)),
        }
    }
}

/// Keeps concurrent requests from claiming the same limit. Hold it until the partitions exist.
#[must_use]
pub struct PartitionReservation<'a> {
    memory_limit: &'a PartitionMemoryLimit,
    count: u64,
}

impl Drop for PartitionReservation<'_> {
    fn drop(&mut self) {
        self.memory_limit.pending.fetch_sub(self.count, Ordering::SeqCst);
    }
}

impl Broker {
    /// Reserves limit for the partitions of new topics.
    ///
    /// # Errors
    /// The topics that have a [`Broker::new_partition_count`] do not fit together.
    pub fn reserve_topics(
        &self,
        topics: &[NewTopic],
    ) -> Result<PartitionReservation<'_>, PartitionMemoryError> {
        let counts: Vec<_> =
            topics.iter().filter_map(|topic| self.new_partition_count(topic)).collect();
        self.reserve(counts.iter().sum(), counts.len() as u64 * RESPONSE_BYTES_PER_TOPIC)
    }

    /// Reserves limit for additional partitions of existing topics.
    ///
    /// # Errors
    /// The topics that have a [`Broker::added_partition_count`] do not fit together.
    pub fn reserve_partitions(
        &self,
        topics: &[NewPartitions],
    ) -> Result<PartitionReservation<'_>, PartitionMemoryError> {
        self.reserve(topics.iter().filter_map(|topic| self.added_partition_count(topic)).sum(), 0)
    }

    /// The number of a new topic's partitions that this broker will host. Returns `None` if there
    /// are none, or if the controller will reject the topic with Kafka's own error, such as one
    /// that already exists.
    pub(super) fn new_partition_count(&self, topic: &NewTopic) -> Option<u64> {
        if self.image().topic(&topic.name).is_some() || check_topic_name(&topic.name).is_err() {
            return None;
        }
        if !topic.assignments.is_empty() {
            return self.assigned_share(topic.assignments.iter().map(|(_, ids)| ids));
        }
        let defaults = &self.config.load().topics;
        let or_default = |value: i32, default: i32| if value == -1 { default } else { value };
        let count = or_default(topic.partitions, defaults.num_partitions);
        let factor =
            or_default(topic.replication_factor.into(), defaults.default_replication_factor);
        self.placed_share(count.into(), usize::try_from(factor).unwrap_or(1))
    }

    /// Like [`Broker::new_partition_count`], for a topic that gains partitions.
    pub(super) fn added_partition_count(&self, topic: &NewPartitions) -> Option<u64> {
        let image = self.image();
        let present = image.topic(&topic.name)?;
        let count = i64::from(topic.count) - i64::from(present.partition_count());
        let share = self.placed_share(count, present.partition(0)?.replicas.len())?;
        topic.assignments.as_ref().map_or(Some(share), |ids| self.assigned_share(ids.iter()))
    }

    /// This broker's share of `count` partitions with `factor` replicas, which the controller spreads
    /// evenly.
    fn placed_share(&self, count: i64, factor: usize) -> Option<u64> {
        Some(even_share(valid_count(count)?, factor, self.image().alive_brokers().count()))
    }

    /// This broker's share of the partitions whose replicas the client has chosen.
    fn assigned_share<'a>(&self, replicas: impl Iterator<Item = &'a Vec<BrokerId>>) -> Option<u64> {
        valid_count(replicas.filter(|ids| ids.contains(&self.id)).count() as i64)
    }

    fn reserve(
        &self,
        count: u64,
        response_bytes: u64,
    ) -> Result<PartitionReservation<'_>, PartitionMemoryError> {
        let memory_limit = &self.partition_memory;
        let pending = memory_limit.pending.fetch_add(count, Ordering::SeqCst) + count;
        let reservation = PartitionReservation { memory_limit, count };
        let Some(count_max) = memory_limit.count_max.filter(|_| count > 0) else {
            return Ok(reservation);
        };
        let image = self.image();
        let partitions = image.topics().iter().flat_map(|topic| topic.partitions.values());
        let present = partitions.filter(|it| it.replicas.contains(&self.id)).count() as u64;
        if present + pending > count_max {
            if memory_limit.warnings.try_acquire(self.env.clock.now().0).is_some() {
                tracing::warn!(
                    present,
                    count_max,
                    "the memory ceiling leaves no room for new partitions: delete topics, or raise \
                     ottla.memory.max.bytes or the container's limit"
                );
            }
            return Err(PartitionMemoryError(count));
        }
        match self.headroom.is_critical_with(pending * PARTITION_BYTES + response_bytes) {
            true => Err(PartitionMemoryError(count)),
            false => Ok(reservation),
        }
    }
}

fn valid_count(count: i64) -> Option<u64> {
    (1..=PARTITIONS_MAX).contains(&count).then_some(count as u64)
}

fn even_share(partition_count: u64, factor: usize, broker_count: usize) -> u64 {
    let broker_count = broker_count.max(1);
    (partition_count * factor.clamp(1, broker_count) as u64).div_ceil(broker_count as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_charged_for_every_replica_that_it_may_get() {
        for (factor, broker_count, expected) in [(1, 3, 34), (3, 3, 100), (3, 5, 60), (3, 0, 100)] {
            assert_eq!(even_share(100, factor, broker_count), expected);
        }
    }
}

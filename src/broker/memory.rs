//! Keeps new partitions within the memory ceiling.

use super::Broker;
use crate::controller::{MorePartitions, NewTopic, PARTITIONS_MAX};
use crate::protocol::error::ErrorCode;

/// What a partition takes with its metadata once it has records and a producer.
const PARTITION_BYTES: u64 = 8 << 10;

#[derive(Debug, thiserror::Error)]
#[error(
    "The broker has no memory for {0} more partitions. Delete topics, or raise \
     ottla.memory.max.bytes or the memory limit of its container."
)]
pub struct MemoryShortage(i64);

impl MemoryShortage {
    /// Kafka's code for a request with too many partitions.
    pub const CODE: ErrorCode = ErrorCode::PolicyViolation;
}

impl Broker {
    /// # Errors
    /// Those of `topics` that do not exist yet would not fit.
    pub fn reserve_topics(&self, topics: &[NewTopic]) -> Result<(), MemoryShortage> {
        let (image, default) = (self.image(), self.config.load().topics.num_partitions);
        let new = topics.iter().filter(|topic| image.topic(&topic.name).is_none());
        self.reserve(new.map(|topic| match (topic.assignments.len(), topic.partitions) {
            (0, -1) => i64::from(default),
            (0, count) => i64::from(count),
            (count, _) => count as i64,
        }))
    }

    /// # Errors
    /// The partitions that `topics` add would not fit.
    pub fn reserve_partitions(&self, topics: &[MorePartitions]) -> Result<(), MemoryShortage> {
        let image = self.image();
        self.reserve(topics.iter().filter_map(|topic| {
            Some(i64::from(topic.count) - i64::from(image.topic(&topic.name)?.partition_count()))
        }))
    }

    fn reserve(&self, counts: impl Iterator<Item = i64>) -> Result<(), MemoryShortage> {
        // The controller refuses every other count, in Kafka's words.
        let total: i64 = counts.filter(|count| (1..=PARTITIONS_MAX).contains(count)).sum();
        match total == 0 || self.headroom.reserve(total as u64 * PARTITION_BYTES) {
            true => Ok(()),
            false => Err(MemoryShortage(total)),
        }
    }
}

//! Keeps new partitions within the memory ceiling. Partitions are counted, not measured: most of
//! their memory is allocated on the first write, which must not be rejected.
//!
//! A broker checks the requests that it receives, and counts only its own share of them. A
//! reassignment names its brokers, so each of those is held to the ceiling of the broker that is asked.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use super::Broker;
use ottla_base::common::BrokerId;
use ottla_controller::{NewPartitions, NewTopic, PARTITIONS_MAX, check_topic_name};
use ottla_metadata::Image;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::reassignments::ReassignableTopic;

/// The memory of a partition that has records and a producer, including its metadata.
pub(crate) const PARTITION_BYTES: u64 = 8 << 10;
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

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "Broker {broker} has no memory for {count} more replicas. Move fewer partitions to it, or raise \
     ottla.memory.max.bytes or the memory limit of the brokers' containers."
)]
pub struct ReplicaMemoryError {
    broker: i32,
    count: u64,
}

/// Limits the number of partitions on this node.
pub struct PartitionMemoryLimit {
    count_max: Option<u64>,
    /// The number of partitions that are being created.
    pending: AtomicU64,
}

impl PartitionMemoryLimit {
    pub fn new(bytes_max: Option<u64>) -> Self {
        Self {
            count_max: bytes_max.map(|bytes| bytes / PARTITION_BYTES),
            pending: AtomicU64::new(0),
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

    /// # Errors
    /// The reassignments would give some broker more replicas than this one could hold.
    pub(super) fn check_reassignments(
        &self,
        topics: &[ReassignableTopic],
    ) -> Result<(), ReplicaMemoryError> {
        let Some(count_max) = self.partition_memory.count_max else { return Ok(()) };
        check_added_replicas(&self.image(), topics, count_max)
            .inspect_err(|_| self.headroom.note_refusal("replicas"))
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
        let factor = or_default(topic.replication_factor.into(), self.default_replication_factor());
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
        let present = replica_count(&self.image(), self.id);
        if present + pending > count_max {
            self.headroom.note_refusal("partitions");
            return Err(PartitionMemoryError(count));
        }
        match self.headroom.is_critical_with(pending * PARTITION_BYTES + response_bytes) {
            true => Err(PartitionMemoryError(count)),
            false => Ok(reservation),
        }
    }
}

fn replica_count(image: &Image, broker: BrokerId) -> u64 {
    image.topics().partitions().filter(|(_, _, it)| it.replicas.contains(&broker)).count() as u64
}

/// The replicas that a broker gives up make no room, because they stay until their moves complete.
fn check_added_replicas(
    image: &Image,
    topics: &[ReassignableTopic],
    count_max: u64,
) -> Result<(), ReplicaMemoryError> {
    let mut added: BTreeMap<i32, u64> = BTreeMap::new();
    for topic in topics {
        let Some(present) = image.topic(&topic.name) else { continue };
        for partition in &topic.partitions {
            let Some(current) = present.partition(partition.partition_index) else { continue };
            for id in partition.replicas.iter().flatten().copied().map(BrokerId) {
                // The controller rejects an unknown broker with Kafka's own error.
                if image.broker(id).is_some() && !current.replicas.contains(&id) {
                    *added.entry(id.0).or_default() += 1;
                }
            }
        }
    }
    for (broker, count) in added {
        if replica_count(image, BrokerId(broker)) + count > count_max {
            return Err(ReplicaMemoryError { broker, count });
        }
    }
    Ok(())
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
    use uuid::Uuid;

    use super::*;
    use ottla_protocol::messages::reassignments::ReassignablePartition;
    use ottla_protocol::records::metadata::{
        MetadataRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
    };

    #[test]
    fn a_reassignment_may_not_add_replicas_to_a_broker_beyond_the_ceiling() {
        let mut image = Image::default();
        let topic_id = Uuid::from_u128(1);
        image.apply_record(&MetadataRecord::Topic(TopicRecord {
            name: "t".into(),
            topic_id,
            ..Default::default()
        }));
        for broker_id in [1, 2] {
            let record = RegisterBrokerRecord { broker_id, ..Default::default() };
            image.apply_record(&MetadataRecord::RegisterBroker(record));
        }
        for (partition_id, leader) in (0..).zip([1, 1, 1, 2]) {
            image.apply_record(&MetadataRecord::Partition(PartitionRecord {
                partition_id,
                topic_id,
                replicas: vec![leader],
                isr: vec![leader],
                leader,
                directories: vec![Uuid::nil()],
                ..Default::default()
            }));
        }
        let check = |indexes: &[i32]| {
            let partitions = indexes.iter().map(|index| ReassignablePartition {
                partition_index: *index,
                replicas: Some(vec![1, 2]),
            });
            let topic = ReassignableTopic { name: "t".into(), partitions: partitions.collect() };
            check_added_replicas(&image, &[topic], 2)
        };
        assert_eq!(check(&[0]), Ok(()), "broker 1 is over the limit, but gains nothing");
        assert_eq!(check(&[0, 1]), Err(ReplicaMemoryError { broker: 2, count: 2 }));
        assert_eq!(check(&[3]), Err(ReplicaMemoryError { broker: 1, count: 1 }));
    }

    #[test]
    fn a_broker_is_charged_for_every_replica_that_it_may_get() {
        for (factor, broker_count, expected) in [(1, 3, 34), (3, 3, 100), (3, 5, 60), (3, 0, 100)] {
            assert_eq!(even_share(100, factor, broker_count), expected);
        }
    }
}

//! The model of the broker. It records requests and responses, and asserts that later observations
//! are consistent with the guarantees that those responses gave.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use uuid::Uuid;

use super::txns::TxnModel;
use ottla_base::common::Offset;

/// A record's value, unique in the whole run.
pub type RecordValue = u64;

/// The data that must survive a restart, which depends on how the previous boot ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SurvivingData {
    /// Everything that was written, after a shutdown or a kill.
    Written,
    /// Only what was synced, after a power loss.
    Synced,
}

/// A fact about the broker, which is `Unknown` after a change request without a clear result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Knowledge<T> {
    Known(T),
    Unknown,
}

#[derive(Debug)]
pub struct TopicModel {
    pub exists: Knowledge<bool>,
    pub id: Option<Uuid>,
    /// Incremented by every request to create or delete the topic.
    pub incarnation: u64,
    /// Whether the topic has the override `flush.messages=1`.
    pub flushes: Knowledge<bool>,
    /// Incremented by every request to change `flushes`.
    pub flushes_version: u64,
    /// The minimum and maximum number of partitions that the topic can have.
    pub partition_count_bounds: (usize, usize),
    pub partitions: Vec<PartitionModel>,
}

#[derive(Debug, Default)]
pub struct PartitionModel {
    /// Every value ever sent to this partition, in any incarnation of the topic.
    pub sent_values: BTreeSet<RecordValue>,
    /// The records that were acknowledged or fetched.
    pub values_by_offset: BTreeMap<Offset, RecordValue>,
    offsets_by_value: BTreeMap<RecordValue, Offset>,
    /// All records below this offset are on disk.
    pub durable_end: Offset,
    /// The highest offset in any DeleteRecords request.
    pub requested_start: Offset,
    /// The highest end offset observed during this boot.
    pub observed_end: Offset,
}

impl PartitionModel {
    /// The offset after the last acknowledged or fetched record.
    pub fn known_end(&self) -> Offset {
        self.values_by_offset.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }

    /// Asserts that `value` was sent, that `offset` never held another value, and that the value
    /// has no other offset.
    pub fn observe_record(&mut self, offset: Offset, value: RecordValue) {
        assert!(self.sent_values.contains(&value), "offset {offset}: {value} was never sent here");
        let first_value = *self.values_by_offset.entry(offset).or_insert(value);
        assert_eq!(first_value, value, "offset {offset} has changed its record");
        let first_offset = *self.offsets_by_value.entry(value).or_insert(offset);
        assert_eq!(first_offset, offset, "record {value} is duplicated");
    }

    /// Checks the offset range after a restart and forgets the records that were legitimately lost.
    fn observe_recovery(&mut self, start: Offset, end: Offset, surviving: SurvivingData) {
        let min_end = match surviving {
            SurvivingData::Written => self.known_end().max(self.observed_end),
            SurvivingData::Synced => self.durable_end,
        };
        assert!(
            end >= min_end,
            "the log ends at {end} instead of at least {min_end} ({surviving:?})"
        );
        self.check_start_offset(start);
        self.values_by_offset.split_off(&end);
        self.offsets_by_value.retain(|_, offset| *offset < end);
        self.observed_end = end;
    }

    pub fn check_start_offset(&self, start: Offset) {
        let requested = self.requested_start;
        assert!(
            start <= requested,
            "the log starts at {start}, but DeleteRecords only went up to {requested}"
        );
    }

    /// Resets the partition for a new incarnation of its topic.
    fn reset(&mut self) {
        *self = Self { sent_values: std::mem::take(&mut self.sent_values), ..Self::default() };
    }
}

/// The offsets that one group has committed for one partition.
#[derive(Debug, Default)]
pub struct OffsetCommitModel {
    /// The last acknowledged offset.
    pub acknowledged: Option<Offset>,
    /// All offsets sent in commit requests, in ascending order.
    pub requested: Vec<Offset>,
    pub durable: Option<Offset>,
}

impl OffsetCommitModel {
    /// Checks a committed offset fetched from the broker, during a boot or after a restart.
    pub fn observe(&mut self, actual: Option<Offset>, surviving: SurvivingData) {
        let guaranteed = match surviving {
            SurvivingData::Written => self.acknowledged,
            SurvivingData::Synced => self.durable,
        };
        assert!(
            actual >= guaranteed,
            "committed {actual:?}, {guaranteed:?} was guaranteed ({surviving:?})"
        );
        assert!(
            actual.is_none_or(|offset| self.requested.contains(&offset)),
            "{actual:?} was never committed"
        );
        self.acknowledged = actual;
        self.requested.retain(|requested| Some(*requested) <= actual);
    }
}

/// The expected state of the whole broker.
#[derive(Debug, Default)]
pub struct BrokerModel {
    pub topics: BTreeMap<&'static str, TopicModel>,
    pub commits: BTreeMap<(String, i32), OffsetCommitModel>,
    pub producer_ids: BTreeSet<i64>,
    pub txns: TxnModel,
    last_value: RecordValue,
    pub acknowledged_batches: u64,
    /// Set when a boot ends, and cleared once a later boot has been fully verified.
    pub unverified_restart: Option<SurvivingData>,
    /// Whether the broker's default is to flush after every record.
    pub flushes_by_default: bool,
}

impl BrokerModel {
    pub fn new(names: &[&'static str], flushes_by_default: bool) -> Self {
        let topic = |name: &&'static str| {
            let topic = TopicModel {
                exists: Knowledge::Known(false),
                id: None,
                incarnation: 0,
                flushes: Knowledge::Known(false),
                flushes_version: 0,
                partition_count_bounds: (0, 0),
                partitions: Vec::new(),
            };
            (*name, topic)
        };
        let topics = names.iter().map(topic).collect();
        Self { topics, flushes_by_default, ..Self::default() }
    }

    pub fn next_value(&mut self) -> RecordValue {
        self.last_value += 1;
        self.last_value
    }

    pub fn topic(&mut self, name: &str) -> &mut TopicModel {
        self.topics.get_mut(name).expect("one of TOPIC_NAMES")
    }

    /// The partitions that are certain to exist.
    pub fn existing_partitions(&self) -> Vec<(&'static str, i32)> {
        let existing =
            self.topics.iter().filter(|(_, topic)| topic.exists == Knowledge::Known(true));
        let partitions = existing.flat_map(|(name, topic)| {
            (0..topic.partition_count_bounds.0).map(|index| (*name, index as i32))
        });
        partitions.collect()
    }

    /// Records that a boot has ended.
    pub fn record_termination(&mut self, surviving: SurvivingData) {
        // After two crashes without a verification in between, the weaker guarantee applies.
        let lost_power = self.unverified_restart == Some(SurvivingData::Synced)
            || surviving == SurvivingData::Synced;
        self.unverified_restart =
            Some(if lost_power { SurvivingData::Synced } else { SurvivingData::Written });
        if surviving == SurvivingData::Synced && !self.flushes_by_default {
            self.txns.start_generation();
        }
    }

    /// Records that everything written so far is durable.
    pub fn record_clean_shutdown(&mut self) {
        for partition in self.topics.values_mut().flat_map(|topic| &mut topic.partitions) {
            partition.durable_end = partition.known_end().max(partition.observed_end);
        }
        self.commits.values_mut().for_each(|commits| commits.durable = commits.acknowledged);
    }

    /// Checks a topic from a Metadata response. `actual` is `None` if the response omits the topic.
    pub fn observe_topic(&mut self, name: &str, actual: Option<&MetadataResponseTopic>) {
        let topic = self.topic(name);
        match (topic.exists, actual) {
            (Knowledge::Known(true), None) => panic!("topic {name} is lost"),
            (Knowledge::Known(false), Some(_)) => panic!("deleted topic {name} reappeared"),
            (_, actual) => topic.exists = Knowledge::Known(actual.is_some()),
        }
        let Some(actual) = actual else { return };
        let count = actual.partitions.len();
        let (min, max) = topic.partition_count_bounds;
        assert!((min..=max).contains(&count), "{name}: {count} partitions, expected {min}–{max}");
        topic.record_existence(actual.topic_id, count);
    }

    /// The highest end offset that the partition is known to have reached.
    pub fn min_end_offset(&mut self, name: &str, index: i32) -> Offset {
        let partition = &self.topic(name).partitions[index as usize];
        partition.observed_end.max(partition.known_end())
    }

    /// Checks the offset range from ListOffsets. Unless the node has just restarted, the log must
    /// reach `min_end`, the value of [`BrokerModel::min_end_offset`] before the request.
    pub fn observe_offset_range(
        &mut self,
        name: &str,
        index: i32,
        min_end: Offset,
        start: Offset,
        end: Offset,
    ) {
        let restart = self.unverified_restart;
        let partition = &mut self.topic(name).partitions[index as usize];
        match restart {
            Some(surviving) => partition.observe_recovery(start, end, surviving),
            None => {
                partition.check_start_offset(start);
                assert!(end >= min_end, "{name}-{index} ends at {end}, it was {min_end}");
                partition.observed_end = partition.observed_end.max(end);
            }
        }
    }
}

impl TopicModel {
    /// Records that the topic exists with `count` partitions. A new id means a new incarnation.
    pub fn record_existence(&mut self, id: Uuid, count: usize) {
        if self.id != Some(id) {
            self.partitions.iter_mut().for_each(PartitionModel::reset);
            self.id = Some(id);
        }
        self.partition_count_bounds = (count, count);
        self.grow(count);
    }

    pub fn grow(&mut self, count: usize) {
        if self.partitions.len() < count {
            self.partitions.resize_with(count, PartitionModel::default);
        }
    }

    /// Whether an acknowledgement currently implies that the records are on disk.
    pub fn is_durable(&self, by_default: bool) -> bool {
        self.flushes == Knowledge::Known(true)
            || (by_default && self.flushes == Knowledge::Known(false))
    }
}

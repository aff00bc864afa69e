//! What must be readable: a simple account of what was asked, what was answered, and what each
//! answer promises.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::txns::TxnModel;
use crate::common::Offset;

/// A record's value, unique in the whole run.
pub type RecordValue = u64;

/// How the last life ended, and so what of it must still be there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SurvivingData {
    /// All that was written.
    Written,
    /// All that was synced.
    Synced,
}

/// Whether something is so; `Unknown` after a change that nobody answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Knowledge<T> {
    Known(T),
    Unknown,
}

#[derive(Debug)]
pub struct TopicModel {
    pub exists: Knowledge<bool>,
    pub id: Option<Uuid>,
    /// Moves with each creation and deletion that is asked for.
    pub incarnation: u64,
    /// `flush.messages=1` of its own.
    pub flushes: Knowledge<bool>,
    /// Moves with each change of `flushes` that is asked for.
    pub flushes_version: u64,
    /// Least and most partitions that it may have.
    pub partition_count_bounds: (usize, usize),
    pub partitions: Vec<PartitionModel>,
}

/// One partition.
#[derive(Debug, Default)]
pub struct PartitionModel {
    /// All that was ever sent to a partition of this name.
    pub sent_values: BTreeSet<RecordValue>,
    /// What was acknowledged or read.
    pub values_by_offset: BTreeMap<Offset, RecordValue>,
    offsets_by_value: BTreeMap<RecordValue, Offset>,
    /// All below is on the disk.
    pub durable_end: Offset,
    /// The highest start that DeleteRecords was asked for.
    pub requested_start: Offset,
    /// The highest end that this life has shown.
    pub observed_end: Offset,
}

impl PartitionModel {
    /// The first offset that nobody knows of.
    pub fn known_end(&self) -> Offset {
        self.values_by_offset.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }

    /// A record stands at an offset: always the same one, sent once, found once.
    pub fn observe_record(&mut self, offset: Offset, value: RecordValue) {
        assert!(self.sent_values.contains(&value), "offset {offset}: {value} was never sent here");
        let before = *self.values_by_offset.entry(offset).or_insert(value);
        assert_eq!(before, value, "offset {offset} has changed its record");
        let at = *self.offsets_by_value.entry(value).or_insert(offset);
        assert_eq!(at, offset, "record {value} is there twice");
    }

    /// After a restart: the log is `start..end` now.
    fn observe_recovery(&mut self, start: Offset, end: Offset, kept: SurvivingData) {
        let least = match kept {
            SurvivingData::Written => self.known_end().max(self.observed_end),
            SurvivingData::Synced => self.durable_end,
        };
        assert!(end >= least, "the log ends at {end}, {least} were promised ({kept:?})");
        self.check_start_offset(start);
        self.values_by_offset.split_off(&end);
        self.offsets_by_value.retain(|_, at| *at < end);
        self.observed_end = end;
    }

    pub fn check_start_offset(&self, start: Offset) {
        let most = self.requested_start;
        assert!(start <= most, "the log starts at {start}, nobody asked for more than {most}");
    }

    /// The partition of a new topic of the same name.
    fn reset(&mut self) {
        *self = Self { sent_values: std::mem::take(&mut self.sent_values), ..Self::default() };
    }
}

/// What one group has committed for one partition.
#[derive(Debug, Default)]
pub struct OffsetCommitModel {
    /// The last that was acknowledged, and all that were asked for, ascending.
    pub acknowledged: Option<Offset>,
    pub requested: Vec<Offset>,
    pub durable: Option<Offset>,
}

impl OffsetCommitModel {
    /// What is found, while running or after a restart.
    pub fn observe(&mut self, found: Option<Offset>, kept: SurvivingData) {
        let least = match kept {
            SurvivingData::Written => self.acknowledged,
            SurvivingData::Synced => self.durable,
        };
        assert!(found >= least, "committed {found:?}, {least:?} was promised ({kept:?})");
        assert!(
            found.is_none_or(|at| self.requested.contains(&at)),
            "{found:?} was never committed"
        );
        self.acknowledged = found;
        self.requested.retain(|asked| Some(*asked) <= found);
    }
}

/// All of it.
#[derive(Debug, Default)]
pub struct BrokerModel {
    pub topics: BTreeMap<&'static str, TopicModel>,
    pub commits: BTreeMap<(String, i32), OffsetCommitModel>,
    pub producer_ids: BTreeSet<i64>,
    pub txns: TxnModel,
    last_value: RecordValue,
    pub acknowledged_batches: u64,
    /// How the life before this one ended, until a look at everything.
    pub unverified_restart: Option<SurvivingData>,
    /// Each topic of the broker's defaults is flushed with every record.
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
        self.topics.get_mut(name).expect("a name of the pool")
    }

    /// Partitions that are certainly there.
    pub fn existing_partitions(&self) -> Vec<(&'static str, i32)> {
        let there = self.topics.iter().filter(|(_, topic)| topic.exists == Knowledge::Known(true));
        let places = there.flat_map(|(name, topic)| {
            (0..topic.partition_count_bounds.0).map(|index| (*name, index as i32))
        });
        places.collect()
    }

    /// The node is gone.
    pub fn record_termination(&mut self, kept: SurvivingData) {
        // A second crash before anybody looked takes no more away than the worse of both.
        let worse =
            self.unverified_restart == Some(SurvivingData::Synced) || kept == SurvivingData::Synced;
        self.unverified_restart =
            Some(if worse { SurvivingData::Synced } else { SurvivingData::Written });
        if kept == SurvivingData::Synced && !self.flushes_by_default {
            self.txns.start_generation();
        }
    }

    /// After a clean stop, all that was written is durable.
    pub fn record_clean_shutdown(&mut self) {
        for part in self.topics.values_mut().flat_map(|topic| &mut topic.partitions) {
            part.durable_end = part.known_end().max(part.observed_end);
        }
        self.commits.values_mut().for_each(|commits| commits.durable = commits.acknowledged);
    }

    /// What the metadata says of a topic: (id, partitions), or that it is not there.
    pub fn observe_topic(&mut self, name: &str, found: Option<(Uuid, usize)>) {
        let topic = self.topic(name);
        match (topic.exists, found) {
            (Knowledge::Known(true), None) => panic!("topic {name} is lost"),
            (Knowledge::Known(false), Some(_)) => panic!("topic {name} is back"),
            (_, found) => topic.exists = Knowledge::Known(found.is_some()),
        }
        let Some((id, count)) = found else { return };
        let (least, most) = topic.partition_count_bounds;
        assert!((least..=most).contains(&count), "{name}: {count} partitions of {least}–{most}");
        topic.record_existence(id, count);
    }

    /// Up to where a partition has been seen.
    pub fn min_end_offset(&mut self, (name, index): (&str, i32)) -> Offset {
        let part = &self.topic(name).partitions[index as usize];
        part.observed_end.max(part.known_end())
    }

    /// A partition after a restart, or while running: then it had come to `least` before.
    pub fn observe_offset_range(
        &mut self,
        (name, index): (&str, i32),
        least: Offset,
        (start, end): (Offset, Offset),
    ) {
        let restarted = self.unverified_restart;
        let part = &mut self.topic(name).partitions[index as usize];
        match restarted {
            Some(kept) => part.observe_recovery(start, end, kept),
            None => {
                part.check_start_offset(start);
                assert!(end >= least, "{name}-{index} ends at {end}, it was {least}");
                part.observed_end = part.observed_end.max(end);
            }
        }
    }
}

impl TopicModel {
    /// It is there with `count` partitions; with another id it is another topic.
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

    /// Whether what is acknowledged now is on the disk.
    pub fn is_durable(&self, by_default: bool) -> bool {
        self.flushes == Knowledge::Known(true)
            || (by_default && self.flushes == Knowledge::Known(false))
    }
}

//! A restored partition may end before the position of a group, which would then skip new records.
//! This reads a shard's journal, and gives the records that lower such positions.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::expect_encoded;
use crate::share::{ShareMachine, ShareRecord};
use ottla_base::common::Offset;
use ottla_base::machine::{EntryKind, JournalRecord, Machine, Position, Record, ReplayEntry};
use ottla_metadata::{GROUP_TOPIC, Image, SHARE_TOPIC, TopicImage};
use ottla_protocol::records::group::{GroupRecord, OffsetCommitValue};

pub struct PositionRewind<'a> {
    /// Its partitions have their restore points.
    image: &'a Image,
    shard: Shard,
}

enum Shard {
    /// The lowered offsets, by their keys.
    Groups(BTreeMap<Option<Bytes>, JournalRecord>),
    Shares(ShareMachine),
}

/// A partition that is not restored begins at 0 when somebody creates it again.
fn restored_end(topic: Option<&TopicImage>, index: i32) -> Offset {
    topic.and_then(|it| it.partition(index)?.restore_point.as_ref()).map_or(0, |it| it.end_offset)
}

impl<'a> PositionRewind<'a> {
    /// Returns `None` if `topic` holds no positions.
    pub fn new(topic: &str, image: &'a Image) -> Option<Self> {
        let shard = match topic {
            GROUP_TOPIC => Shard::Groups(BTreeMap::new()),
            SHARE_TOPIC => Shard::Shares(ShareMachine::default()),
            _ => return None,
        };
        Some(Self { image, shard })
    }

    /// Takes the records that were not aborted, in order. An unreadable one is left to the coordinator.
    pub fn replay(&mut self, record: &JournalRecord) {
        match &mut self.shard {
            Shard::Groups(lowered) => {
                let key = record.key.as_deref().unwrap_or_default();
                let decoded = GroupRecord::decode(key, record.value.as_deref());
                let Ok(GroupRecord::OffsetCommit(key, value)) = decoded else { return };
                let offset =
                    restored_end(self.image.topic(&key.topic).map(AsRef::as_ref), key.partition);
                let value = value.filter(|it| it.offset > offset);
                let value = value.map(|it| OffsetCommitValue { offset, leader_epoch: -1, ..it });
                let record = expect_encoded(GroupRecord::OffsetCommit(key, value).encode());
                match record.value {
                    Some(_) => lowered.insert(record.key.clone(), record),
                    None => lowered.remove(&record.key),
                };
            }
            Shard::Shares(machine) => {
                let record = ShareRecord::decode(record).ok().flatten();
                let entry = ReplayEntry { kind: EntryKind::Plain, record: record.as_ref() };
                machine.replay(entry, Position::default());
            }
        }
    }

    pub fn into_records(self, now_ms: i64) -> Vec<JournalRecord> {
        let machine = match self.shard {
            Shard::Groups(lowered) => return lowered.into_values().collect(),
            Shard::Shares(machine) => machine,
        };
        let mut records = Vec::new();
        for (key, stored) in machine.partitions {
            let topic = self.image.topics().by_id(key.topic_id);
            let end = restored_end(topic.map(AsRef::as_ref), key.partition);
            let mut value = stored.next_snapshot(now_ms);
            if value.start_offset > end
                || value.state_batches.iter().any(|it| it.last_offset >= end)
            {
                value.start_offset = value.start_offset.min(end);
                value.state_batches.retain(|it| it.first_offset < end);
                value
                    .state_batches
                    .iter_mut()
                    .for_each(|it| it.last_offset = it.last_offset.min(end - 1));
                // The partition's leader counts again at its next write.
                value.delivery_complete_count = 0;
                records.push(ShareRecord::Snapshot(key, Some(value)).encode());
            }
        }
        records
    }
}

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
pub fn restored_end(topic: Option<&TopicImage>, index: i32) -> Offset {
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

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::common::TopicId;
    use ottla_protocol::records::group::OffsetCommitKey;
    use ottla_protocol::records::metadata::{PartitionRecord, RestorePoint, TopicRecord};
    use ottla_protocol::records::share_state::{SharePartitionKey, ShareSnapshotValue, StateBatch};

    /// Only `t-0` is restored, and it ends at 10.
    fn rewind(topic: &str, journal: &[JournalRecord]) -> Vec<JournalRecord> {
        let restore_point = vec![RestorePoint { end_offset: 10, ..Default::default() }];
        let partition = PartitionRecord { partition_id: 0, restore_point, ..Default::default() };
        let mut image = Image::default();
        image.apply_record(&TopicRecord { name: "t".into(), ..Default::default() }.into());
        image.apply_record(&partition.into());
        let mut rewind = PositionRewind::new(topic, &image).unwrap();
        journal.iter().for_each(|record| rewind.replay(record));
        rewind.into_records(0)
    }

    #[test]
    fn only_a_last_commit_beyond_the_end_is_lowered() {
        let commit = |partition, offset: Option<Offset>| {
            let key = OffsetCommitKey { group: "g".into(), topic: "t".into(), partition };
            let value = offset.map(|offset| OffsetCommitValue { offset, ..Default::default() });
            expect_encoded(GroupRecord::OffsetCommit(key, value).encode())
        };
        let lowered = rewind(GROUP_TOPIC, &[commit(0, Some(11)), commit(1, Some(1))]);
        assert_eq!(lowered, [commit(0, Some(10)), commit(1, Some(0))]);
        for last in [Some(10), None] {
            assert_eq!(rewind(GROUP_TOPIC, &[commit(0, Some(11)), commit(0, last)]), []);
        }
    }

    #[test]
    fn a_share_group_forgets_the_records_beyond_the_end() {
        let state = |snapshot_epoch, start_offset, batches: &[[Offset; 2]]| {
            let key =
                SharePartitionKey { group_id: "g".into(), topic_id: TopicId::NONE, partition: 0 };
            let mut value =
                ShareSnapshotValue { snapshot_epoch, start_offset, ..Default::default() };
            value.delivery_complete_count = 0;
            value.state_batches.extend(batches.iter().map(|&[first_offset, last_offset]| {
                StateBatch { first_offset, last_offset, delivery_state: 2, delivery_count: 1 }
            }));
            [ShareRecord::Snapshot(key, Some(value)).encode()]
        };
        assert_eq!(rewind(SHARE_TOPIC, &state(0, 5, &[[7, 9]])), []);
        assert_eq!(rewind(SHARE_TOPIC, &state(0, 5, &[[7, 10]])), state(1, 5, &[[7, 9]]));
        assert_eq!(rewind(SHARE_TOPIC, &state(0, 11, &[[12, 13]])), state(1, 10, &[]));
    }
}

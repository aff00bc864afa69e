//! The conditions under which Kafka replays the tombstones of consumer, share and streams groups.
//! If one fails, Kafka serves no group of that partition of `__consumer_offsets`.

use std::collections::{HashMap, HashSet};

use bytes::Buf;

/// The types of the records on whose tombstones Kafka insists, in the order in which it needs them.
struct RecordTypes {
    /// A member's current assignment, target assignment and metadata.
    member: [i16; 3],
    /// The epoch of the target assignment.
    target: i16,
    /// The group's epoch, whose tombstone deletes the group.
    epoch: i16,
}

const CONSUMER_TYPES: RecordTypes = RecordTypes { member: [8, 7, 5], target: 6, epoch: 3 };
const SHARE_TYPES: RecordTypes = RecordTypes { member: [14, 13, 10], target: 12, epoch: 11 };
const STREAMS_TYPES: RecordTypes = RecordTypes { member: [22, 21, 19], target: 20, epoch: 17 };

/// What Kafka knows of the groups of one partition, as far as its conditions depend on it.
#[derive(Default)]
pub struct KafkaReplay {
    groups: HashMap<Vec<u8>, ReplayedGroup>,
}

/// Members are identified by the end of their keys.
#[derive(Default)]
struct ReplayedGroup {
    /// Each member, and whether its current assignment has been deleted.
    members: HashMap<Vec<u8>, bool>,
    targets: HashSet<Vec<u8>>,
    is_target_epoch_deleted: bool,
}

impl KafkaReplay {
    /// Takes the partition's next record. Returns whether Kafka accepts it.
    pub fn accepts(&mut self, key: &[u8], has_value: bool) -> bool {
        let Some((kind, group_id, member)) = split_key(key) else { return true };
        let types = match kind {
            // A classic group's record replaces any group.
            2 => {
                self.groups.remove(group_id);
                return true;
            }
            10..=15 => SHARE_TYPES,
            17..=23 => STREAMS_TYPES,
            _ => CONSUMER_TYPES,
        };
        // A committed offset creates a group too, which then takes the type of the next record.
        if has_value && !self.groups.contains_key(group_id) {
            self.groups.insert(group_id.to_vec(), ReplayedGroup::default());
        }
        let Some(group) = self.groups.get_mut(group_id) else { return true };
        if kind == types.epoch && !has_value {
            let is_accepted = group.members.is_empty() && group.is_target_epoch_deleted;
            self.groups.remove(group_id);
            return is_accepted;
        }
        if kind == types.target {
            group.is_target_epoch_deleted = !has_value;
            return has_value || group.targets.is_empty();
        }
        let [current, target, metadata] = types.member.map(|it| it == kind);
        match has_value {
            true if current => _ = group.members.insert(member.to_vec(), false),
            true if target => _ = group.targets.insert(member.to_vec()),
            true if metadata => _ = group.members.entry(member.to_vec()).or_default(),
            false if current => group.members.get_mut(member).into_iter().for_each(|it| *it = true),
            false if target => _ = group.targets.remove(member),
            false if metadata => {
                let has_left = group.members.remove(member);
                return has_left.is_none_or(|has_left| has_left && !group.targets.contains(member));
            }
            _ => {}
        }
        true
    }
}

/// The type of a record, its group id, and the rest of its key.
fn split_key(mut key: &[u8]) -> Option<(i16, &[u8], &[u8])> {
    let kind = key.try_get_i16().ok()?;
    let length = key.try_get_u16().ok()?;
    let (group_id, rest) = key.split_at_checked(length.into())?;
    Some((kind, group_id, rest))
}

//! Share and streams groups. Ottla does not serve them yet, but it retains the records and offsets
//! that Kafka wrote for them until the group is deleted.

use bytes::Bytes;
use imbl::OrdSet;

use super::record::GroupRecord;
use super::types::GroupId;
use ottla_protocol::records::group::{UnsupportedGroupRecord, UnsupportedGroupType};

/// A share or streams group, tracked only by the keys of its records.
#[derive(Debug, Clone)]
pub struct UnsupportedGroup {
    kind: UnsupportedGroupType,
    keys: OrdSet<Bytes>,
}

impl UnsupportedGroup {
    pub fn new(kind: UnsupportedGroupType) -> Self {
        Self { kind, keys: OrdSet::new() }
    }

    /// Applies one of the group's records. Returns whether the group still exists.
    pub fn apply(&mut self, record: &UnsupportedGroupRecord) -> bool {
        match record.value {
            Some(_) => self.keys.insert(record.key.clone()),
            None => self.keys.remove(&record.key),
        };
        !self.keys.is_empty()
    }

    /// Kafka's name for the group type.
    pub fn type_name(&self) -> &'static str {
        match self.kind {
            UnsupportedGroupType::Share => "share",
            UnsupportedGroupType::Streams => "streams",
        }
    }

    /// Whether a classic group may replace this group and inherit its offsets. Kafka allows that
    /// for an empty streams group.
    pub fn is_replaceable_by_classic(&self) -> bool {
        self.kind == UnsupportedGroupType::Streams
    }

    /// The tombstones that delete the group.
    pub fn tombstones(&self, group_id: &GroupId) -> impl Iterator<Item = GroupRecord> {
        let kind = self.kind;
        let group_id = group_id.clone();
        let tombstone = move |key: Bytes| {
            let group_id = group_id.clone();
            GroupRecord::Unsupported(UnsupportedGroupRecord { kind, group_id, key, value: None })
        };
        self.keys.clone().into_iter().map(tombstone)
    }
}

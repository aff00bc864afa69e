//! Share and streams groups: nothing here works with them yet, but what Kafka wrote of them stays,
//! their offsets too, until somebody deletes them.

use bytes::Bytes;
use imbl::OrdSet;

use super::record::GroupRecord;
use super::types::GroupId;
use crate::protocol::records::group::{UnsupportedGroupRecord, UnsupportedGroupType};

/// A group by the keys of its records.
#[derive(Debug, Clone)]
pub struct UnsupportedGroup {
    kind: UnsupportedGroupType,
    keys: OrdSet<Bytes>,
}

impl UnsupportedGroup {
    pub fn new(kind: UnsupportedGroupType) -> Self {
        Self { kind, keys: OrdSet::new() }
    }

    /// Takes in one of its records; says whether the group is still there.
    pub fn apply(&mut self, record: &UnsupportedGroupRecord) -> bool {
        match record.value {
            Some(_) => self.keys.insert(record.key.clone()),
            None => self.keys.remove(&record.key),
        };
        !self.keys.is_empty()
    }

    /// Kafka's name of the kind.
    pub fn type_name(&self) -> &'static str {
        match self.kind {
            UnsupportedGroupType::Share => "share",
            UnsupportedGroupType::Streams => "streams",
        }
    }

    /// Whether a classic member may take the group over, with its offsets: as in Kafka, where a
    /// streams group has no members.
    pub fn is_replaceable_by_classic(&self) -> bool {
        self.kind == UnsupportedGroupType::Streams
    }

    /// What ends the group.
    pub fn tombstones(&self, group_id: &GroupId) -> impl Iterator<Item = GroupRecord> {
        let (kind, group_id) = (self.kind, group_id.clone());
        let tombstone = move |key: Bytes| {
            let group_id = group_id.clone();
            GroupRecord::Unsupported(UnsupportedGroupRecord { kind, group_id, key, value: None })
        };
        self.keys.clone().into_iter().map(tombstone)
    }
}

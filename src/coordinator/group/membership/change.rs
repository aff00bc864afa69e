//! [`GroupChange`], one record of a group. Each kind converts it to and from Kafka's format.

use std::sync::Arc;

use super::{Assignment, CurrentAssignment, Group, GroupEpoch, GroupKind, TargetEpoch};
use crate::group::types::MemberId;

/// A `None` value is a tombstone; `Epoch(None)` deletes the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupChange<K: GroupKind> {
    Epoch(Option<GroupEpoch<K::EpochDetails>>),
    Member(MemberId, Option<Arc<K::Metadata>>),
    TargetEpoch(Option<TargetEpoch>),
    Target(MemberId, Option<Arc<Assignment<K::Key>>>),
    Current(MemberId, Option<Arc<CurrentAssignment<K::Key>>>),
    Detail(K::Change),
}

impl<K: GroupKind> GroupChange<K> {
    pub fn is_tombstone(&self) -> bool {
        match self {
            Self::Epoch(value) => value.is_none(),
            Self::Member(_, value) => value.is_none(),
            Self::TargetEpoch(value) => value.is_none(),
            Self::Target(_, value) => value.is_none(),
            Self::Current(_, value) => value.is_none(),
            Self::Detail(change) => K::is_tombstone(change),
        }
    }

    /// The tombstones that delete `group`, in the order in which Kafka can replay them.
    pub fn tombstones(group: &Group<K>) -> Vec<Self> {
        let ids = || group.members.keys().cloned();
        let mut changes = Vec::from_iter(ids().map(|id| Self::Current(id, None)));
        changes.extend(ids().map(|id| Self::Target(id, None)));
        changes.push(Self::TargetEpoch(None));
        changes.extend(ids().map(|id| Self::Member(id, None)));
        changes.extend(group.details.tombstones().into_iter().map(Self::Detail));
        changes.push(Self::Epoch(None));
        changes
    }
}

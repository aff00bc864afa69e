//! The replicated state of a group: its epochs, its members and their assignments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;

use super::{GroupChange, GroupKind, LEAVE_EPOCH, MemberMetadata};
use crate::group::types::{InstanceId, MemberId};
use ottla_base::common::{IntoBTree, TopicId};

/// A set of partitions, grouped by [`GroupKind::Key`].
pub type Assignment<Key = TopicId> = BTreeMap<Key, BTreeSet<i32>>;
/// A member's partitions. Each maps to the epoch at which it was assigned.
pub type OwnedPartitions<Key = TopicId> = BTreeMap<Key, BTreeMap<i32, i32>>;

pub fn without_epochs<Key: Ord + Clone>(owned: &OwnedPartitions<Key>) -> Assignment<Key> {
    owned.iter().map(|(key, it)| (key.clone(), it.keys().copied().collect())).into_btree_map()
}

/// A member's reconciliation state. The discriminants are the values in the records of consumer groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum MemberState {
    #[default]
    Stable = 0,
    /// The member must revoke partitions before it can advance.
    Unrevoked = 1,
    /// The member is waiting for partitions that other members still own.
    Unreleased = 2,
    /// The record holds a state that was introduced by a later version.
    Unknown = 127,
}

/// A member's epoch and the partitions that it currently owns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CurrentAssignment<Key = TopicId> {
    /// The member epoch; -1 after it has left, -2 while a static member is temporarily away.
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: OwnedPartitions<Key>,
    /// The partitions pending revocation.
    pub revoking: OwnedPartitions<Key>,
}

impl<Key> Default for CurrentAssignment<Key> {
    fn default() -> Self {
        let assigned = OwnedPartitions::new();
        let revoking = OwnedPartitions::new();
        Self { epoch: 0, previous_epoch: -1, state: MemberState::Stable, assigned, revoking }
    }
}

impl<Key> CurrentAssignment<Key> {
    /// The partitions that are assigned or not yet revoked.
    pub fn held(&self) -> impl Iterator<Item = (&Key, i32)> {
        let all = self.assigned.iter().chain(&self.revoking);
        all.flat_map(|(key, partitions)| partitions.keys().map(move |partition| (key, *partition)))
    }

    pub fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }
}

/// Each field is the latest value of one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member<K: GroupKind> {
    pub metadata: Arc<K::Metadata>,
    pub current: Arc<CurrentAssignment<K::Key>>,
}

impl<K: GroupKind> Default for Member<K> {
    fn default() -> Self {
        Self { metadata: Arc::default(), current: Arc::default() }
    }
}

/// The epoch of a new group. Epoch 0 is reserved for joining members.
pub const FIRST_EPOCH: i32 = 1;

/// The group epoch and the [hash](super::metadata_hash) of the subscribed topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupEpoch<Details = ()> {
    pub epoch: i32,
    pub metadata_hash: i64,
    pub details: Details,
}

/// The group epoch for which the target assignment was computed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TargetEpoch {
    pub epoch: i32,
    /// When it was computed; 0 lets the next assignment skip the assignment interval.
    pub timestamp_ms: i64,
}

/// Cloning is cheap.
#[derive(Debug, Clone)]
pub struct Group<K: GroupKind> {
    pub epoch: GroupEpoch<K::EpochDetails>,
    pub target_epoch: TargetEpoch,
    pub members: OrdMap<MemberId, Member<K>>,
    /// The target assignment of each member, computed for `target_epoch`.
    pub targets: OrdMap<MemberId, Arc<Assignment<K::Key>>>,
    /// The member id of each static member. Derived from `members`.
    static_members: OrdMap<InstanceId, MemberId>,
    pub details: K,
}

impl<K: GroupKind> Default for Group<K> {
    fn default() -> Self {
        Self {
            epoch: GroupEpoch { epoch: FIRST_EPOCH, metadata_hash: 0, details: Default::default() },
            // The initial target assignment is empty and needs no record.
            target_epoch: TargetEpoch { epoch: FIRST_EPOCH, timestamp_ms: 0 },
            members: OrdMap::new(),
            targets: OrdMap::new(),
            static_members: OrdMap::new(),
            details: K::default(),
        }
    }
}

impl<K: GroupKind> Group<K> {
    /// Whether the group has changed since its target assignment was computed.
    pub fn has_stale_target(&self) -> bool {
        self.target_epoch.epoch < self.epoch.epoch
    }

    /// Applies one record. The caller handles `Epoch(None)`, which deletes the whole group.
    pub fn apply(&mut self, change: &GroupChange<K>) {
        match change {
            GroupChange::Epoch(Some(epoch)) => self.epoch = epoch.clone(),
            GroupChange::Member(id, Some(metadata)) => {
                self.update_member(id, |member| member.metadata = metadata.clone());
            }
            GroupChange::Member(id, None) => {
                self.update_member(id, |member| *member = Member::default());
                self.members.remove(id);
            }
            GroupChange::TargetEpoch(epoch) => self.target_epoch = epoch.unwrap_or_default(),
            GroupChange::Target(id, Some(target)) => {
                self.targets.insert(id.clone(), target.clone());
            }
            GroupChange::Target(id, None) => drop(self.targets.remove(id)),
            GroupChange::Current(id, Some(current)) => {
                self.update_member(id, |member| member.current = current.clone());
            }
            GroupChange::Current(id, None) if self.members.contains_key(id) => {
                let departed = CurrentAssignment { epoch: LEAVE_EPOCH, ..Default::default() };
                self.update_member(id, |member| member.current = Arc::new(departed));
            }
            GroupChange::Detail(change) => self.details.apply(change),
            GroupChange::Epoch(None) | GroupChange::Current(_, None) => {}
        }
    }

    fn update_member(&mut self, id: &MemberId, update: impl FnOnce(&mut Member<K>)) {
        let member = self.members.entry(id.clone()).or_default();
        let before = member.clone();
        update(member);
        self.details.index_member(id, &before, member);
        let (old, new) = (before.metadata.instance_id(), member.metadata.instance_id());
        if old == new {
            return;
        }
        // The instance id may already belong to the member's replacement.
        if let Some(old) = old.filter(|old| self.static_members.get(*old) == Some(id)) {
            self.static_members.remove(old);
        }
        self.static_members.extend(new.map(|new| (new.clone(), id.clone())));
    }

    pub fn static_member(&self, instance: &str) -> Option<(&MemberId, &Member<K>)> {
        self.members.get_key_value(self.static_members.get(instance)?)
    }

    /// The member's target assignment; empty if none has been computed for it.
    pub fn target_assignment(&self, id: &MemberId) -> Arc<Assignment<K::Key>> {
        self.targets.get(id).cloned().unwrap_or_default()
    }

    /// Kafka's name for how far the members are from the group epoch.
    pub fn reconciliation_state(&self) -> &'static str {
        let target = self.target_epoch.epoch;
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch.epoch > target {
            "Assigning"
        } else if self.members.values().all(|member| member.current.is_reconciled_to(target)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }
}

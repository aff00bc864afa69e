//! Moves a member from its current assignment towards its target, one step per heartbeat (KIP-848,
//! "Member reconciliation"). The member first revokes the partitions that it loses, then advances
//! to the target epoch, and receives new partitions as their owners release them.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Assignment, CurrentAssignment, GroupKind, MemberState, MembershipError, OwnedPartitions,
};

/// The inputs of one reconciliation step, which is a pure function.
pub struct Reconciler<'a, K: GroupKind> {
    pub target_epoch: i32,
    pub target: &'a Assignment<K::Key>,
    /// Whether the member subscribes to this now; the target may predate this subscription.
    pub is_subscribed: &'a dyn Fn(&K::Key) -> bool,
    pub subscription_changed: bool,
    /// The partitions that the member reports as owned; `None` if the heartbeat omits them.
    pub owned: Option<&'a Assignment<K::Key>>,
    /// Whether any member is assigned the partition or has yet to revoke it.
    pub has_owner: &'a dyn Fn(&K::Key, i32) -> bool,
}

impl<K: GroupKind> Reconciler<'_, K> {
    /// Returns the member's next assignment, which equals `member` if it cannot advance.
    ///
    /// # Errors
    /// [`MembershipError::UnknownState`] if the member is in an unknown state and must rejoin.
    pub fn reconcile(
        &self,
        member: &CurrentAssignment<K::Key>,
    ) -> Result<CurrentAssignment<K::Key>, MembershipError> {
        Ok(match member.state {
            MemberState::Stable if member.epoch != self.target_epoch => {
                self.move_towards_target(member, member.epoch)
            }
            MemberState::Stable if self.subscription_changed => {
                self.revoke_unsubscribed_topics(member)
            }
            MemberState::Stable => member.clone(),
            MemberState::Unrevoked if self.still_owns(&member.revoking) => {
                match self.subscription_changed {
                    true => self.revoke_unsubscribed_topics(member),
                    false => member.clone(),
                }
            }
            MemberState::Unrevoked | MemberState::Unreleased => {
                self.move_towards_target(member, member.epoch)
            }
            MemberState::Unknown if self.owned.is_none_or(|owned| !owned.is_empty()) => {
                return Err(MembershipError::UnknownState { kind: K::TYPE });
            }
            MemberState::Unknown => self.move_towards_target(member, self.target_epoch),
        })
    }

    /// Whether the member has yet to confirm that it revoked all of `revoking`.
    fn still_owns(&self, revoking: &OwnedPartitions<K::Key>) -> bool {
        let Some(owned) = self.owned else { return true };
        owned.iter().any(|(topic, partitions)| {
            let revoking = revoking.get(topic);
            revoking.is_some_and(|r| partitions.iter().any(|partition| r.contains_key(partition)))
        })
    }

    /// Revokes the partitions of topics that the member has unsubscribed from, without waiting for
    /// the next target assignment.
    fn revoke_unsubscribed_topics(
        &self,
        member: &CurrentAssignment<K::Key>,
    ) -> CurrentAssignment<K::Key> {
        let is_subscribed = self.is_subscribed;
        if member.assigned.keys().all(is_subscribed) {
            return member.clone();
        }
        let mut assigned = OwnedPartitions::new();
        let mut revoking = member.revoking.clone();
        for (topic, partitions) in &member.assigned {
            if is_subscribed(topic) {
                assigned.insert(topic.clone(), partitions.clone());
            } else {
                revoking.entry(topic.clone()).or_default().extend(partitions);
            }
        }
        let (state, revoking) = match self.still_owns(&revoking) {
            true => (MemberState::Unrevoked, revoking),
            false => (member.state, member.revoking.clone()),
        };
        let (epoch, previous_epoch) = (member.epoch, member.epoch);
        CurrentAssignment { epoch, previous_epoch, state, assigned, revoking }
    }

    /// The member stays at `epoch` while it owns partitions outside its target. After that it
    /// advances to the target epoch and receives the target partitions that are free.
    fn move_towards_target(
        &self,
        member: &CurrentAssignment<K::Key>,
        epoch: i32,
    ) -> CurrentAssignment<K::Key> {
        let empty = BTreeSet::new();
        let mut assigned = OwnedPartitions::new();
        let mut revoking = OwnedPartitions::new();
        for (topic, current) in &member.assigned {
            let target = self.target.get(topic).filter(|_| (self.is_subscribed)(topic));
            let target = target.unwrap_or(&empty);
            let (retained, revoked): (BTreeMap<i32, i32>, BTreeMap<i32, i32>) =
                current.iter().partition(|(partition, _)| target.contains(partition));
            assigned.extend((!retained.is_empty()).then_some((topic.clone(), retained)));
            revoking.extend((!revoked.is_empty()).then_some((topic.clone(), revoked)));
        }
        let previous_epoch = member.epoch;
        if !revoking.is_empty() && self.still_owns(&revoking) {
            let state = MemberState::Unrevoked;
            return CurrentAssignment { epoch, previous_epoch, state, assigned, revoking };
        }

        let mut has_unreleased = false;
        for (topic, target) in self.target.iter().filter(|(t, _)| (self.is_subscribed)(t)) {
            let current = assigned.get(topic).cloned().unwrap_or_default();
            let own_revoking = member.revoking.get(topic);
            let missing = target.iter().filter(|partition| !current.contains_key(partition));
            let is_free = |partition: &&i32| {
                // A partition that this member was revoking itself can go straight back to it.
                own_revoking.is_some_and(|own_revoking| own_revoking.contains_key(partition))
                    || !(self.has_owner)(topic, **partition)
            };
            let (free, unreleased): (Vec<&i32>, Vec<&i32>) = missing.partition(is_free);
            has_unreleased |= !unreleased.is_empty();
            if !free.is_empty() {
                let added = free.into_iter().map(|partition| (*partition, self.target_epoch));
                assigned.entry(topic.clone()).or_default().extend(added);
            }
        }
        let state = if has_unreleased { MemberState::Unreleased } else { MemberState::Stable };
        let revoking = OwnedPartitions::new();
        CurrentAssignment { epoch: self.target_epoch, previous_epoch, state, assigned, revoking }
    }
}

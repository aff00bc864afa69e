//! Finds or admits the sender of a heartbeat, and checks its epoch.

use std::sync::Arc;

use super::{
    Assignment, CurrentAssignment, Group, GroupChange, GroupDraft, GroupKind, Member,
    MemberMetadata, MembershipError, not_found_error, unknown_member_error,
};
use crate::group::decider::GroupDecider;
use crate::group::error::GroupError;
use crate::group::state::GroupMachine;
use crate::group::types::{GroupId, InstanceId, MemberId};
use ottla_config::GroupType;

/// The member epoch that a member sends to join or rejoin.
pub const JOIN_EPOCH: i32 = 0;
/// The member epoch that a member sends to leave the group.
pub const LEAVE_EPOCH: i32 = -1;
/// The member epoch that a static member sends to leave temporarily, keeping its assignment.
pub const STATIC_LEAVE_EPOCH: i32 = -2;

/// Who a heartbeat claims to be from.
#[derive(Debug, Clone, Copy)]
pub struct Sender<'a> {
    pub member_id: &'a MemberId,
    pub instance_id: Option<&'a InstanceId>,
    pub epoch: i32,
}

impl GroupMachine {
    /// # Errors
    /// [`MembershipError::GroupNotFound`] if the group does not exist or has another type.
    pub fn find_group<K: GroupKind>(&self, id: &GroupId) -> Result<&Group<K>, GroupError> {
        self.group(id).ok_or_else(|| match self.has_group(id) {
            true => not_found_error(format!("Group {id} is not a {} group.", K::TYPE)),
            false => not_found_error(format!("Group {id} not found.")),
        })
    }
}

impl GroupDecider<'_> {
    /// Starts a draft of the group, which a joining member creates if its id is free.
    pub fn open_draft<K: GroupKind>(
        &self,
        id: &GroupId,
        is_joining: bool,
    ) -> Result<GroupDraft<K>, GroupError> {
        if self.state.has_group(id) {
            return Ok(GroupDraft::new(id, self.state.find_group(id)?));
        }
        match is_joining {
            true => Ok(GroupDraft::new(id, &Group::default())),
            false => Err(not_found_error(format!("{:?} group {id} not found.", K::TYPE))),
        }
    }

    /// Enforces the group's largest size. Existing members are always admitted.
    pub fn check_capacity<K: GroupKind>(
        &self,
        draft: &GroupDraft<K>,
        member_id: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), MembershipError> {
        let group = &draft.group;
        if group.members.contains_key(member_id)
            || instance.is_some_and(|it| group.static_member(it).is_some())
        {
            return Ok(());
        }
        let size_max = self.group_settings(K::TYPE, &draft.id).size_max;
        match group.members.len() < usize::try_from(size_max).unwrap_or(0) {
            true => Ok(()),
            false => Err(MembershipError::GroupFull { kind: K::TYPE, size_max }),
        }
    }
}

impl<K: GroupKind> GroupDraft<K> {
    /// The existing member that has sent a heartbeat, whatever its epoch.
    pub fn find_member(&self, sender: Sender<'_>) -> Result<&Member<K>, MembershipError> {
        let Some(instance) = sender.instance_id else {
            let member = self.group.members.get(sender.member_id);
            return member.ok_or_else(|| unknown_member_error(sender.member_id, &self.id));
        };
        let unknown = || MembershipError::UnknownInstance(instance.clone());
        let (owner, member) = self.group.static_member(instance).ok_or_else(unknown)?;
        validate_instance_owner(sender.member_id, instance, owner)?;
        Ok(member)
    }

    /// Validates the sender and returns its state before this heartbeat, or the default for a new
    /// member. A joining static member replaces the departed member with the same instance id.
    pub fn get_or_create_member(
        &mut self,
        sender: Sender<'_>,
        owned: Option<&Assignment<K::Key>>,
    ) -> Result<Member<K>, MembershipError> {
        if sender.epoch != JOIN_EPOCH {
            let member = self.find_member(sender)?;
            validate_member_epoch(member, sender.epoch, owned)?;
            return Ok(member.clone());
        }
        let predecessor =
            sender.instance_id.and_then(|it| Some((it, self.group.static_member(it)?)));
        let Some((instance, (owner, member))) = predecessor else {
            return Ok(self.group.members.get(sender.member_id).cloned().unwrap_or_default());
        };
        let owner = owner.clone();
        if !member.metadata.is_classic() && member.current.epoch != STATIC_LEAVE_EPOCH {
            let (member, instance) = (sender.member_id.clone(), instance.clone());
            return Err(MembershipError::InstanceUnreleased { member, instance, owner });
        }
        Ok(self.replace_static_member(&owner, &member.clone(), sender.member_id))
    }

    /// Moves a static member's metadata and assignments to a new member id.
    pub fn replace_static_member(
        &mut self,
        old: &MemberId,
        member: &Member<K>,
        new: &MemberId,
    ) -> Member<K> {
        let target = self.group.target_assignment(old);
        self.remove_member(old);
        let current = CurrentAssignment::clone(&member.current);
        let current = Arc::new(CurrentAssignment { epoch: 0, previous_epoch: 0, ..current });
        self.push(GroupChange::Member(new.clone(), Some(member.metadata.clone())));
        self.push(GroupChange::Target(new.clone(), Some(target)));
        self.push(GroupChange::Current(new.clone(), Some(current.clone())));
        Member { metadata: member.metadata.clone(), current }
    }
}

/// Accepts the current epoch. The previous epoch is also accepted if the member owns only
/// partitions that are assigned to it, because it may have missed the last response.
fn validate_member_epoch<K: GroupKind>(
    member: &Member<K>,
    sent: i32,
    owned: Option<&Assignment<K::Key>>,
) -> Result<(), MembershipError> {
    let current = &member.current;
    let is_subset = |owned: &Assignment<K::Key>| {
        owned.iter().all(|(key, partitions)| {
            let assigned = current.assigned.get(key);
            assigned.is_some_and(|a| partitions.iter().all(|p| a.contains_key(p)))
        })
    };
    let is_retry = || sent == current.previous_epoch && owned.is_some_and(is_subset);
    if sent == current.epoch || sent < current.epoch && is_retry() {
        return Ok(());
    }
    let names_previous = K::TYPE == GroupType::Share && sent < current.epoch;
    let previous = names_previous.then_some(current.previous_epoch);
    Err(MembershipError::Fenced { kind: K::TYPE, sent, current: current.epoch, previous })
}

/// Checks that `member` is the `owner` of the instance id.
///
/// # Errors
/// [`MembershipError::InstanceFenced`] if it is not.
pub fn validate_instance_owner(
    member: &MemberId,
    instance: &InstanceId,
    owner: &MemberId,
) -> Result<(), MembershipError> {
    if owner == member {
        return Ok(());
    }
    let member = member.clone();
    let instance = instance.clone();
    let owner = owner.clone();
    Err(MembershipError::InstanceFenced { member, instance, owner })
}

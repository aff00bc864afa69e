//! How members of consumer groups go: by themselves, or because they were not heard of in time.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::change::ConsumerChange;
use super::hash;
use super::heartbeat::{find_consumer_group, unknown_member_error};
use super::state::{ConsumerGroup, ConsumerMember, CurrentAssignment, MemberState, TargetEpoch};
use super::step::GroupDraft;
use super::types::{
    ConsumerGroupError, ConsumerHeartbeatParams, ConsumerHeartbeatResult, STATIC_LEAVE_EPOCH,
};
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::events::{RebalanceCause, RebalanceReason};
use crate::coordinator::group::machine::{ClassicGroups, GroupDecider};
use crate::coordinator::group::timers::{GroupTimer, timeout_from_ms};
use crate::coordinator::group::types::{GroupId, InstanceId, MemberId};

impl GroupDecider<'_> {
    /// A member says that it leaves; a static one may say that it will be back.
    pub fn handle_leave_heartbeat(
        &mut self,
        groups: &mut ClassicGroups,
        ask: &ConsumerHeartbeatParams,
    ) -> Result<ConsumerHeartbeatResult, GroupError> {
        let id = &ask.group_id;
        let group = find_consumer_group(self.state, id)?;
        let member = find_leaving_member(group, ask)?;
        let mut work = GroupDraft::new(id, group);
        if ask.member_epoch == STATIC_LEAVE_EPOCH {
            let mut current = CurrentAssignment {
                epoch: STATIC_LEAVE_EPOCH,
                ..CurrentAssignment::clone(&member.current)
            };
            current.revoking.clear();
            current.assigned.values_mut().flat_map(|p| p.values_mut()).for_each(|epoch| *epoch = 0);
            let member_id = ask.member_id.clone();
            work.push(ConsumerChange::Current(member_id, Some(Arc::new(current))));
            self.write_draft(groups, &mut work)?;
        } else {
            let cause = RebalanceReason::Leave.caused_by(&ask.member_id);
            self.fence_members(groups, work, &BTreeSet::from([ask.member_id.clone()]), cause)?;
        }
        Ok(ConsumerHeartbeatResult {
            member_id: ask.member_id.clone(),
            member_epoch: ask.member_epoch,
            heartbeat_interval_ms: 0,
            assignment: None,
        })
    }

    /// Removes members; where only classic ones are left, the group becomes classic.
    pub fn fence_members(
        &mut self,
        groups: &mut ClassicGroups,
        mut work: GroupDraft,
        members: &BTreeSet<MemberId>,
        cause: RebalanceCause,
    ) -> Result<(), GroupError> {
        if self.can_downgrade_without(&work.group, members) {
            self.downgrade_to_classic_group(groups, work, members, Some(cause))?;
        } else {
            members.iter().for_each(|id| work.remove_member(id));
            let mut unused: Vec<Arc<str>> = work.group.regexes.keys().cloned().collect();
            unused.retain(|regex| work.group.regex_subscriber_count(regex) == 0);
            for regex in unused {
                work.push(ConsumerChange::Regex(regex, None));
            }
            let metadata_hash = hash::hash_topics(&work.group.subscribed_topics(), &self.image);
            work.bump_epoch(metadata_hash, cause);
            if work.group.members.is_empty() {
                // Whoever comes next is assigned to at once.
                let target = TargetEpoch { epoch: work.group.epoch.epoch, timestamp_ms: 0 };
                work.push(ConsumerChange::TargetEpoch(Some(target)));
            }
            let id = work.id.clone();
            self.write_draft(groups, &mut work)?;
            members.iter().for_each(|member| self.cancel_member_timers(&id, member));
        }
        Ok(())
    }

    /// Starts a deadline of a member, or starts it anew.
    pub fn arm_member_timer(
        &mut self,
        timer: fn(GroupId, MemberId) -> GroupTimer,
        group: &GroupId,
        member: &MemberId,
        timeout_ms: i32,
    ) {
        self.timers
            .arm(timer(group.clone(), member.clone()), self.cx.now + timeout_from_ms(timeout_ms));
    }

    pub fn cancel_member_timers(&mut self, group: &GroupId, member: &MemberId) {
        for timer in [
            GroupTimer::Session,
            GroupTimer::Revocation,
            GroupTimer::ClassicJoin,
            GroupTimer::ClassicSync,
        ] {
            self.timers.cancel(&timer(group.clone(), member.clone()));
        }
    }

    /// A deadline of a member of a consumer group passed.
    pub fn handle_member_timeout(&mut self, groups: &mut ClassicGroups, timer: &GroupTimer) {
        let (id, member, reason) = match timer {
            GroupTimer::Session(id, member) => (id, member, RebalanceReason::SessionTimeout),
            GroupTimer::Revocation(id, member) => (id, member, RebalanceReason::RevocationTimeout),
            GroupTimer::ClassicJoin(id, member) => (id, member, RebalanceReason::JoinTimeout),
            GroupTimer::ClassicSync(id, member) => (id, member, RebalanceReason::SyncTimeout),
            GroupTimer::Join(_) | GroupTimer::Sync(_) | GroupTimer::OffsetExpiry => return,
        };
        let Some(group) = self.state.consumer_group(id) else { return };
        let Some(found) = group.members.get(member) else { return };
        let has_revoked = found.current.state != MemberState::Unrevoked;
        if matches!(timer, GroupTimer::Revocation(..)) && has_revoked {
            return;
        }
        let gone = BTreeSet::from([member.clone()]);
        let fenced =
            self.fence_members(groups, GroupDraft::new(id, group), &gone, reason.caused_by(member));
        if fenced.is_err() {
            // No batch can take it: looked at again later, like a member that is still heard of.
            let session_ms = self.group_settings(id).session_timeout_ms;
            self.timers.arm(timer.clone(), self.cx.now + timeout_from_ms(session_ms));
        }
    }

    /// A new coordinator gives every member a whole session to be heard of.
    pub fn arm_consumer_group_timers(&mut self, id: &GroupId, group: &ConsumerGroup) {
        let session_ms = self.group_settings(id).session_timeout_ms;
        for (member_id, member) in &group.members {
            self.arm_member_timer(GroupTimer::Session, id, member_id, session_ms);
            self.update_revocation_timer(id, member_id, &CurrentAssignment::default(), member);
        }
    }
}

fn find_leaving_member<'g>(
    group: &'g ConsumerGroup,
    ask: &ConsumerHeartbeatParams,
) -> Result<&'g ConsumerMember, ConsumerGroupError> {
    let Some(instance) = &ask.instance_id else {
        let member = group.members.get(&ask.member_id);
        return member.ok_or_else(|| unknown_member_error(&ask.member_id, &ask.group_id));
    };
    let (owner, member) = group
        .static_member(instance)
        .ok_or_else(|| ConsumerGroupError::UnknownInstance(instance.clone()))?;
    validate_instance_owner(&ask.member_id, instance, owner)?;
    Ok(member)
}

/// # Errors
/// [`ConsumerFault::InstanceFenced`]: another member carries the instance id.
pub fn validate_instance_owner(
    member: &MemberId,
    instance: &InstanceId,
    owner: &MemberId,
) -> Result<(), ConsumerGroupError> {
    if owner == member {
        return Ok(());
    }
    let (member, instance, owner) = (member.clone(), instance.clone(), owner.clone());
    Err(ConsumerGroupError::InstanceFenced { member, instance, owner })
}

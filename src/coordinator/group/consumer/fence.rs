//! Removes ("fences") members of a consumer group when they leave or miss a deadline, and manages
//! their timers.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::draft::GroupDraft;
use super::error::{ConsumerGroupError, unknown_member_error};
use super::heartbeat::find_consumer_group;
use super::metadata_hash::hash_topics;
use super::record::ConsumerChange;
use super::state::{ConsumerGroup, ConsumerMember, CurrentAssignment, MemberState, TargetEpoch};
use super::types::{ConsumerHeartbeatParams, ConsumerHeartbeatResult, STATIC_LEAVE_EPOCH};
use crate::group::classic::ClassicGroups;
use crate::group::decider::GroupDecider;
use crate::group::error::GroupError;
use crate::group::events::{RebalanceCause, RebalanceReason};
use crate::group::timers::GroupTimer;
use crate::group::types::{GroupId, InstanceId, MemberId};

impl GroupDecider<'_> {
    /// Handles a heartbeat with a leave epoch. A static member that leaves temporarily keeps its
    /// assignment.
    pub fn handle_leave_heartbeat(
        &mut self,
        groups: &mut ClassicGroups,
        params: &ConsumerHeartbeatParams,
    ) -> Result<ConsumerHeartbeatResult, GroupError> {
        let id = &params.group_id;
        let group = find_consumer_group(self.state, id)?;
        let member = find_leaving_member(group, params)?;
        let mut draft = GroupDraft::new(id, group);
        if params.member_epoch == STATIC_LEAVE_EPOCH {
            let mut current = CurrentAssignment {
                epoch: STATIC_LEAVE_EPOCH,
                ..CurrentAssignment::clone(&member.current)
            };
            current.revoking.clear();
            current.assigned.values_mut().flat_map(|p| p.values_mut()).for_each(|epoch| *epoch = 0);
            let member_id = params.member_id.clone();
            draft.push(ConsumerChange::Current(member_id, Some(Arc::new(current))));
            self.write_draft(groups, &mut draft)?;
        } else {
            let cause = RebalanceReason::Leave.caused_by(&params.member_id);
            self.fence_members(groups, draft, &BTreeSet::from([params.member_id.clone()]), cause)?;
        }
        Ok(ConsumerHeartbeatResult {
            member_id: params.member_id.clone(),
            member_epoch: params.member_epoch,
            heartbeat_interval_ms: 0,
            assignment: None,
        })
    }

    /// Removes `members` and bumps the group epoch, or downgrades the group if only classic members
    /// remain.
    pub fn fence_members(
        &mut self,
        groups: &mut ClassicGroups,
        mut draft: GroupDraft,
        members: &BTreeSet<MemberId>,
        cause: RebalanceCause,
    ) -> Result<(), GroupError> {
        if self.can_downgrade_without(&draft.group, members) {
            self.downgrade_to_classic_group(groups, draft, members, Some(cause))?;
        } else {
            members.iter().for_each(|id| draft.remove_member(id));
            let mut unused: Vec<Arc<str>> = draft.group.regexes.keys().cloned().collect();
            unused.retain(|regex| draft.group.regex_subscriber_count(regex) == 0);
            for regex in unused {
                draft.push(ConsumerChange::Regex(regex, None));
            }
            let metadata_hash = hash_topics(&draft.group.subscribed_topics(), &self.image);
            draft.bump_epoch(metadata_hash, cause);
            if draft.group.members.is_empty() {
                // Timestamp 0 exempts the next member from the assignment interval.
                let target = TargetEpoch { epoch: draft.group.epoch.epoch, timestamp_ms: 0 };
                draft.push(ConsumerChange::TargetEpoch(Some(target)));
            }
            let id = draft.id.clone();
            self.write_draft(groups, &mut draft)?;
            members.iter().for_each(|member| self.cancel_member_timers(&id, member));
        }
        Ok(())
    }

    /// Starts or restarts one of a member's timers.
    pub fn arm_member_timer(
        &mut self,
        timer: fn(GroupId, MemberId) -> GroupTimer,
        group_id: &GroupId,
        member_id: &MemberId,
        timeout_ms: i32,
    ) {
        self.arm_timer(timer(group_id.clone(), member_id.clone()), timeout_ms);
    }

    pub fn cancel_member_timers(&mut self, group_id: &GroupId, member_id: &MemberId) {
        for timer in [
            GroupTimer::Session,
            GroupTimer::Revocation,
            GroupTimer::ClassicJoin,
            GroupTimer::ClassicSync,
        ] {
            self.timers.cancel(&timer(group_id.clone(), member_id.clone()));
        }
    }

    /// Fences the member of a consumer group whose timer has expired.
    pub fn handle_member_timeout(&mut self, groups: &mut ClassicGroups, timer: &GroupTimer) {
        let (id, member_id, reason) = match timer {
            GroupTimer::Session(id, member_id) => (id, member_id, RebalanceReason::SessionTimeout),
            GroupTimer::Revocation(id, member_id) => {
                (id, member_id, RebalanceReason::RevocationTimeout)
            }
            GroupTimer::ClassicJoin(id, member_id) => (id, member_id, RebalanceReason::JoinTimeout),
            GroupTimer::ClassicSync(id, member_id) => (id, member_id, RebalanceReason::SyncTimeout),
            GroupTimer::Join(_) | GroupTimer::Sync(_) | GroupTimer::OffsetExpiry => return,
        };
        let Some(group) = self.state.consumer_group(id) else { return };
        let Some(member) = group.members.get(member_id) else { return };
        let has_revoked = member.current.state != MemberState::Unrevoked;
        if matches!(timer, GroupTimer::Revocation(..)) && has_revoked {
            return;
        }
        let member_ids = BTreeSet::from([member_id.clone()]);
        let result = self.fence_members(
            groups,
            GroupDraft::new(id, group),
            &member_ids,
            reason.caused_by(member_id),
        );
        if result.is_err() {
            // The member could not be removed. Retry after another session timeout.
            self.arm_timer(timer.clone(), self.group_settings(id).session_timeout_ms);
        }
    }

    /// Arms the timers of a group after a failover. Every member gets a full session timeout.
    pub fn arm_consumer_group_timers(&mut self, id: &GroupId, group: &ConsumerGroup) {
        let session_timeout_ms = self.group_settings(id).session_timeout_ms;
        for (member_id, member) in &group.members {
            self.arm_session_timer(id, member_id, session_timeout_ms);
            self.update_revocation_timer(id, member_id, &CurrentAssignment::default(), member);
        }
    }

    /// Arms the revocation timer if the member now has partitions to revoke, and cancels it
    /// otherwise. An unchanged assignment leaves the timer alone.
    pub fn update_revocation_timer(
        &mut self,
        group_id: &GroupId,
        member_id: &MemberId,
        previous: &CurrentAssignment,
        member: &ConsumerMember,
    ) {
        if *previous == *member.current || member.subscription.classic.is_some() {
            return;
        }
        if member.current.state == MemberState::Unrevoked {
            let timeout_ms = member.subscription.rebalance_timeout_ms;
            self.arm_member_timer(GroupTimer::Revocation, group_id, member_id, timeout_ms);
        } else {
            self.timers.cancel(&GroupTimer::Revocation(group_id.clone(), member_id.clone()));
        }
    }
}

fn find_leaving_member<'g>(
    group: &'g ConsumerGroup,
    params: &ConsumerHeartbeatParams,
) -> Result<&'g ConsumerMember, ConsumerGroupError> {
    let Some(instance) = &params.instance_id else {
        let member = group.members.get(&params.member_id);
        return member.ok_or_else(|| unknown_member_error(&params.member_id, &params.group_id));
    };
    let (owner, member) = group
        .static_member(instance)
        .ok_or_else(|| ConsumerGroupError::UnknownInstance(instance.clone()))?;
    validate_instance_owner(&params.member_id, instance, owner)?;
    Ok(member)
}

/// Checks that `member` is the `owner` of the instance id.
///
/// # Errors
/// [`ConsumerGroupError::InstanceFenced`] if it is not.
pub fn validate_instance_owner(
    member: &MemberId,
    instance: &InstanceId,
    owner: &MemberId,
) -> Result<(), ConsumerGroupError> {
    if owner == member {
        return Ok(());
    }
    let member = member.clone();
    let instance = instance.clone();
    let owner = owner.clone();
    Err(ConsumerGroupError::InstanceFenced { member, instance, owner })
}

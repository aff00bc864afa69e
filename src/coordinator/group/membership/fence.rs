//! Removes ("fences") members when they leave or miss a deadline, and manages their timers.

use std::collections::BTreeSet;

use super::{
    CurrentAssignment, Group, GroupDraft, GroupKind, Member, MemberMetadata, MemberState,
    STATIC_LEAVE_EPOCH, Sender, hash_topics,
};
use crate::group::classic::ClassicGroups;
use crate::group::decider::GroupDecider;
use crate::group::error::GroupError;
use crate::group::events::{RebalanceCause, RebalanceReason};
use crate::group::timers::GroupTimer;
use crate::group::types::{GroupId, MemberId};

impl GroupDecider<'_> {
    /// Handles a heartbeat with a leave epoch. A static member that leaves temporarily keeps its
    /// assignment.
    pub fn handle_leave_heartbeat<K: GroupKind>(
        &mut self,
        groups: &mut ClassicGroups,
        id: &GroupId,
        sender: Sender<'_>,
    ) -> Result<(), GroupError> {
        let mut draft = GroupDraft::<K>::new(id, self.state.find_group(id)?);
        let member = draft.find_member(sender)?;
        if sender.epoch != STATIC_LEAVE_EPOCH {
            let cause = RebalanceReason::Leave.caused_by(sender.member_id);
            return K::fence(self, groups, draft, &[sender.member_id.clone()].into(), cause);
        }
        let mut current = CurrentAssignment::clone(&member.current);
        current.epoch = STATIC_LEAVE_EPOCH;
        current.revoking.clear();
        current.assigned.values_mut().flat_map(|p| p.values_mut()).for_each(|epoch| *epoch = 0);
        draft.set_current(sender.member_id, current);
        self.write_draft(groups, &mut draft)
    }

    /// Bumps the epoch of a draft from which `members` have been removed, and writes it.
    pub fn write_removal<K: GroupKind>(
        &mut self,
        groups: &mut ClassicGroups,
        mut draft: GroupDraft<K>,
        members: &BTreeSet<MemberId>,
        cause: RebalanceCause,
    ) -> Result<(), GroupError> {
        let cause = self.with_former_member(&draft.id, cause);
        draft.bump_epoch(hash_topics(&K::topics(&draft.group), &self.image), cause);
        if draft.group.members.is_empty() {
            // Timestamp 0 exempts the next member from the assignment interval.
            draft.set_targets(Vec::new(), 0);
        }
        self.write_draft(groups, &mut draft)?;
        members.iter().for_each(|member| self.cancel_member_timers(&draft.id, member));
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

    /// Fences the member whose timer has expired.
    pub fn handle_member_timeout<K: GroupKind>(
        &mut self,
        groups: &mut ClassicGroups,
        group: &Group<K>,
        timer: &GroupTimer,
    ) {
        let (id, member_id, reason) = match timer {
            GroupTimer::Session(id, member_id) => (id, member_id, RebalanceReason::SessionTimeout),
            GroupTimer::Revocation(id, member_id) => {
                (id, member_id, RebalanceReason::RevocationTimeout)
            }
            GroupTimer::ClassicJoin(id, member_id) => (id, member_id, RebalanceReason::JoinTimeout),
            GroupTimer::ClassicSync(id, member_id) => (id, member_id, RebalanceReason::SyncTimeout),
            GroupTimer::InitialDelay(id) => return self.end_initial_delay(groups, id),
            GroupTimer::Join(_)
            | GroupTimer::Sync(_)
            | GroupTimer::OffsetExpiry
            | GroupTimer::OffsetRewind => return,
        };
        let Some(member) = group.members.get(member_id) else { return };
        let has_revoked = member.current.state != MemberState::Unrevoked;
        if matches!(timer, GroupTimer::Revocation(..)) && has_revoked {
            return;
        }
        let (draft, cause) = (GroupDraft::new(id, group), reason.caused_by(member_id));
        if K::fence(self, groups, draft, &[member_id.clone()].into(), cause).is_err() {
            // The member could not be removed. Retry after another session timeout.
            self.arm_timer(timer.clone(), self.group_settings(K::TYPE, id).session_timeout_ms);
        }
    }

    /// Restarts the member's session. Arms the revocation timer if it now has partitions to revoke,
    /// and cancels it otherwise; an unchanged assignment leaves that timer alone.
    pub fn renew_member_timers<K: GroupKind>(
        &mut self,
        group_id: &GroupId,
        member_id: &MemberId,
        previous: &CurrentAssignment<K::Key>,
        member: &Member<K>,
    ) {
        let timeout_ms = self.group_settings(K::TYPE, group_id).session_timeout_ms;
        self.arm_session_timer(group_id, member_id, timeout_ms);
        if *previous == *member.current || member.metadata.is_classic() {
            return;
        }
        if member.current.state == MemberState::Unrevoked {
            let timeout_ms = member.metadata.rebalance_timeout_ms();
            self.arm_member_timer(GroupTimer::Revocation, group_id, member_id, timeout_ms);
        } else {
            self.timers.cancel(&GroupTimer::Revocation(group_id.clone(), member_id.clone()));
        }
    }
}

//! The state transitions of a classic rebalance, and the join, sync and session timeouts.

use super::group::{ClassicGroup, ClassicGroups, ClassicMember, InitialRebalanceDelay};
use super::join::JoinTicket;
use crate::group::decider::GroupDecider;
use crate::group::error::{GroupClientError, GroupError, RetriableGroupError};
use crate::group::events::{RebalanceCause, RebalanceReason, RebalanceStart};
use crate::group::machine::GroupEffect;
use crate::group::record::GroupRecord;
use crate::group::timers::GroupTimer;
use crate::group::types::{
    CLASSIC_TYPE, ClassicGroupState, JoinGroupError, JoinResult, MemberId, SyncResult,
};

impl GroupDecider<'_> {
    /// Starts a rebalance or, if one is being prepared, checks whether its join phase is complete.
    pub fn prepare_or_complete_rebalance(
        &mut self,
        group: &mut ClassicGroup,
        cause: RebalanceCause,
    ) {
        if group.state == ClassicGroupState::PreparingRebalance {
            if cause.reason == RebalanceReason::Leave {
                self.report(GroupEffect::MemberLost, group, cause);
            }
            self.complete_if_all_joined(group);
        } else {
            self.prepare_rebalance(group, cause);
        }
    }

    /// Ends the join phase if all members have joined. The first rebalance of an empty group
    /// waits for its initial delay instead.
    pub fn complete_if_all_joined(&mut self, group: &mut ClassicGroup) {
        let is_preparing = group.state == ClassicGroupState::PreparingRebalance;
        if is_preparing && group.initial_delay.is_none() && group.have_all_members_joined() {
            self.complete_join(group);
        }
    }

    fn report(
        &mut self,
        effect: fn(RebalanceStart) -> GroupEffect,
        group: &ClassicGroup,
        cause: RebalanceCause,
    ) {
        let (group_id, epoch) = (group.id.clone(), group.generation_id.wrapping_add(1));
        let cause = self.with_former_member(&group_id, cause);
        let rebalance = RebalanceStart { group_id, protocol: CLASSIC_TYPE, epoch, cause };
        self.decision.effects.push(effect(rebalance));
    }

    /// Moves to `PreparingRebalance`, in which all members must rejoin. Parked syncs are rejected.
    pub fn prepare_rebalance(&mut self, group: &mut ClassicGroup, cause: RebalanceCause) {
        self.report(GroupEffect::RebalanceStarted, group, cause);
        if group.state == ClassicGroupState::CompletingRebalance {
            self.reset_assignments(group, &RetriableGroupError::RebalanceInProgress.into());
        }
        group.pending_sync.clear();
        self.timers.cancel(&GroupTimer::Sync(group.id.clone()));

        let was_empty = group.state == ClassicGroupState::Empty;
        group.transition_to(ClassicGroupState::PreparingRebalance, self.cx.now_ms);
        if was_empty {
            let delay_ms = self.config.initial_rebalance_delay_ms;
            let remaining_ms = group.rebalance_timeout_ms().saturating_sub(delay_ms).max(0);
            group.initial_delay =
                Some(InitialRebalanceDelay { delay_ms, remaining_ms, is_extended: false });
            self.arm_join_timer(group, delay_ms);
        } else if group.have_all_members_joined() {
            self.complete_join(group);
        } else {
            self.arm_join_timer(group, group.rebalance_timeout_ms());
        }
    }

    /// Extends the initial delay if a member joined during it; otherwise ends the join phase.
    fn handle_join_timeout(&mut self, group: &mut ClassicGroup) {
        match &mut group.initial_delay {
            Some(initial) if initial.is_extended && initial.remaining_ms != 0 => {
                initial.is_extended = false;
                let delay_max_ms = self.config.initial_rebalance_delay_ms;
                let next_ms = delay_max_ms.min(initial.remaining_ms);
                initial.remaining_ms = (initial.remaining_ms - initial.delay_ms).max(0);
                initial.delay_ms = next_ms;
                self.arm_join_timer(group, next_ms);
            }
            _ => self.complete_join(group),
        }
    }

    /// Ends the join phase: removes dynamic members that have not rejoined, starts the next
    /// generation and responds to all parked joins.
    pub fn complete_join(&mut self, group: &mut ClassicGroup) {
        self.timers.cancel(&GroupTimer::Join(group.id.clone()));
        let is_absent = |member: &&ClassicMember| {
            member.awaiting_join.is_none() && member.group_instance_id.is_none()
        };
        let absent: Vec<MemberId> =
            group.members.values().filter(is_absent).map(|member| member.id.clone()).collect();
        if let Some(first) = absent.first() {
            self.report(
                GroupEffect::MemberLost,
                group,
                RebalanceReason::JoinTimeout.caused_by(first),
            );
        }
        for member_id in &absent {
            group.remove_member(member_id);
            self.cancel_session_timer(group, member_id);
        }
        if !group.elect_leader() && !group.members.is_empty() {
            // Only static members remain and none has rejoined. Wait until one does or their
            // sessions expire.
            self.arm_join_timer(group, group.rebalance_timeout_ms());
            return;
        }

        group.start_next_generation(self.cx.now_ms);
        if group.state == ClassicGroupState::Empty {
            let record = GroupRecord::group(group.id.clone(), group.to_metadata());
            self.add_record(record);
            return;
        }
        for member_id in group.members.keys().cloned().collect::<Vec<_>>() {
            if let Some(ticket) = group.take_join_ticket(&member_id) {
                let joined = Self::join_result(group, &member_id);
                self.decision.respond(ticket, Ok(joined));
            }
            if let Some(member) = group.members.get_mut(&member_id) {
                member.is_new = false;
            }
            self.renew_session(group, &member_id);
            group.pending_sync.insert(member_id);
        }
        self.arm_timer(GroupTimer::Sync(group.id.clone()), group.rebalance_timeout_ms());
    }

    /// The JoinGroup response for the current generation. Only the leader gets the member list.
    pub fn join_result(group: &ClassicGroup, member_id: &MemberId) -> JoinResult {
        JoinResult {
            member_id: member_id.clone(),
            generation_id: group.generation_id,
            protocol_type: group.protocol_type.clone(),
            protocol_name: group.protocol_name.clone(),
            leader: group.leader.clone().unwrap_or_default(),
            skip_assignment: false,
            members: if group.is_leader(member_id) { group.joined_members() } else { Vec::new() },
        }
    }

    /// Removes the members that did not send SyncGroup in time and starts another rebalance.
    fn handle_sync_timeout(&mut self, group: &mut ClassicGroup) {
        let Some(late_member) = group.pending_sync.first() else { return };
        let cause = RebalanceReason::SyncTimeout.caused_by(late_member);
        for member_id in std::mem::take(&mut group.pending_sync) {
            group.remove_member(&member_id);
            self.cancel_session_timer(group, &member_id);
        }
        self.prepare_rebalance(group, cause);
    }

    /// Clears all assignments and rejects the parked syncs with `error`.
    pub fn reset_assignments(&mut self, group: &mut ClassicGroup, error: &GroupError) {
        for member in group.members.values_mut() {
            member.assignment = bytes::Bytes::new();
        }
        self.respond_to_parked_syncs(group, Some(error));
    }

    /// Responds to every parked sync, with `error` or else the member's assignment, and renews the
    /// sessions of those members.
    pub fn respond_to_parked_syncs(
        &mut self,
        group: &mut ClassicGroup,
        error: Option<&GroupError>,
    ) {
        let mut responded = Vec::new();
        for member in group.members.values_mut() {
            let Some(ticket) = member.awaiting_sync.take() else { continue };
            let result = match error {
                Some(error) => Err(error.clone()),
                None => Ok(SyncResult {
                    protocol_type: group.protocol_type.clone(),
                    protocol_name: group.protocol_name.clone(),
                    assignment: member.assignment.clone(),
                }),
            };
            self.decision.respond(ticket, result);
            responded.push(member.id.clone());
        }
        for member_id in responded {
            self.renew_session(group, &member_id);
        }
    }

    /// Dispatches an expired timer to its classic group or consumer group.
    pub fn handle_group_timer(&mut self, groups: &mut ClassicGroups, timer: GroupTimer) {
        let Some(id) = timer.group_id() else { return };
        if let Some(group) = self.state.modern_group(id) {
            return group.on_timer(self, groups, &timer);
        }
        // A group that is not loaded has neither members nor timers.
        let Some(group) = groups.get_mut(id) else { return };
        match &timer {
            GroupTimer::Join(_) => self.handle_join_timeout(group),
            GroupTimer::Sync(_) => self.handle_sync_timeout(group),
            GroupTimer::Session(_, member_id) => self.handle_session_timeout(group, member_id),
            _ => {}
        }
        self.unload_if_idle(groups, id);
    }

    /// Removes a member whose session has expired, or a pending member that never rejoined.
    fn handle_session_timeout(&mut self, group: &mut ClassicGroup, member_id: &MemberId) {
        if group.pending_join.contains(member_id) {
            group.remove_member(member_id);
        } else {
            if group.members.get(member_id).is_none_or(ClassicMember::is_exempt_from_heartbeats) {
                return;
            }
            self.remove_member(group, member_id);
            let cause = RebalanceReason::SessionTimeout.caused_by(member_id);
            if group.state != ClassicGroupState::PreparingRebalance {
                return self.prepare_rebalance(group, cause);
            }
            self.report(GroupEffect::MemberLost, group, cause);
        }
        if group.state == ClassicGroupState::PreparingRebalance && group.have_all_members_joined() {
            self.complete_join(group);
        }
    }

    /// Removes a member and rejects its parked join or sync with `UnknownMember`.
    pub fn remove_member(&mut self, group: &mut ClassicGroup, member_id: &MemberId) {
        let Some(member) = group.remove_member(member_id) else { return };
        self.cancel_session_timer(group, member_id);
        if let Some(ticket) = member.awaiting_join {
            let rejection =
                JoinGroupError::new(MemberId::default(), GroupClientError::UnknownMember);
            self.decision.respond(ticket, Err(rejection));
        }
        if let Some(ticket) = member.awaiting_sync {
            let error = Err(GroupClientError::UnknownMember.into());
            self.decision.respond(ticket, error);
        }
    }

    /// Rejects a parked join that is obsolete, typically because the member abandoned that
    /// connection and joined again.
    pub fn reject_superseded_join(&mut self, ticket: Option<JoinTicket>, member_id: &MemberId) {
        if let Some(ticket) = ticket {
            let error = RetriableGroupError::RebalanceInProgress.into();
            let rejection = JoinGroupError { member_id: member_id.clone(), error };
            self.decision.respond(ticket, Err(rejection));
        }
    }

    fn arm_join_timer(&mut self, group: &ClassicGroup, timeout_ms: i32) {
        self.arm_timer(GroupTimer::Join(group.id.clone()), timeout_ms);
    }
}

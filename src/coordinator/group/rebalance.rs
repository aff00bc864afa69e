//! The rebalance itself: from "members are to join again" to "everybody knows the generation".

use super::error::{GroupClientError, GroupError, RetriableGroupError};
use super::events::{RebalanceCause, RebalanceReason, RebalanceStart};
use super::live::{ClassicGroup, ClassicMember, InitialRebalanceDelay};
use super::machine::{ClassicGroups, GroupAnswer, GroupDecider, GroupEffect};
use super::record::GroupRecord;
use super::timers::{GroupTimer, timeout_from_ms};
use super::types::{
    CLASSIC_TYPE, ClassicGroupState, JoinGroupError, JoinResult, MemberId, SyncResult,
};
use crate::machine::Ticket;

impl GroupDecider<'_> {
    /// Starts a rebalance where one can start, else looks whether the running one is complete.
    pub fn prepare_or_complete_rebalance(
        &mut self,
        group: &mut ClassicGroup,
        cause: RebalanceCause,
    ) {
        if group.state == ClassicGroupState::PreparingRebalance {
            self.complete_if_all_joined(group);
        } else {
            self.prepare_rebalance(group, cause);
        }
    }

    /// The first rebalance of an empty group only ends by its delay.
    pub fn complete_if_all_joined(&mut self, group: &mut ClassicGroup) {
        let is_preparing = group.state == ClassicGroupState::PreparingRebalance;
        if is_preparing && group.initial_delay.is_none() && group.have_all_members_joined() {
            self.complete_join(group);
        }
    }

    /// Everybody is to join again. Who waits for an assignment is told so.
    pub fn prepare_rebalance(&mut self, group: &mut ClassicGroup, cause: RebalanceCause) {
        let (group_id, epoch) = (group.id.clone(), group.generation_id.wrapping_add(1));
        let rebalance = RebalanceStart { group_id, protocol: CLASSIC_TYPE, epoch, cause };
        self.decision.effects.push(GroupEffect::RebalanceStarted(rebalance));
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

    /// Time to join is over.
    fn handle_join_timeout(&mut self, group: &mut ClassicGroup) {
        match &mut group.initial_delay {
            Some(initial) if initial.is_extended && initial.remaining_ms != 0 => {
                initial.is_extended = false;
                let longest = self.config.initial_rebalance_delay_ms;
                let next_ms = longest.min(initial.remaining_ms);
                initial.remaining_ms = (initial.remaining_ms - initial.delay_ms).max(0);
                initial.delay_ms = next_ms;
                self.arm_join_timer(group, next_ms);
            }
            _ => self.complete_join(group),
        }
    }

    /// The next generation: dynamic members that have not joined are gone, the others hear of it.
    pub fn complete_join(&mut self, group: &mut ClassicGroup) {
        self.timers.cancel(&GroupTimer::Join(group.id.clone()));
        let is_gone = |member: &&ClassicMember| {
            member.awaiting_join.is_none() && member.group_instance_id.is_none()
        };
        let gone: Vec<MemberId> =
            group.members.values().filter(is_gone).map(|member| member.id.clone()).collect();
        for member_id in &gone {
            group.remove_member(member_id);
            self.cancel_session_timer(group, member_id);
        }
        if !group.elect_leader() && !group.members.is_empty() {
            // Static members only, and none is back: their sessions decide.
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
                self.decision.responses.push((ticket, GroupAnswer::Join(Ok(joined))));
            }
            if let Some(member) = group.members.get_mut(&member_id) {
                member.is_new = false;
            }
            self.renew_session(group, &member_id);
            group.pending_sync.insert(member_id);
        }
        let timeout = timeout_from_ms(group.rebalance_timeout_ms());
        self.timers.arm(GroupTimer::Sync(group.id.clone()), self.cx.now + timeout);
    }

    /// What a member is told of the current generation; the leader gets everybody's metadata.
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

    /// Members that have not fetched their assignment in time are gone.
    fn handle_sync_timeout(&mut self, group: &mut ClassicGroup) {
        let Some(late) = group.pending_sync.first() else { return };
        let cause = RebalanceReason::SyncTimeout.caused_by(late);
        for member_id in std::mem::take(&mut group.pending_sync) {
            group.remove_member(&member_id);
            self.cancel_session_timer(group, &member_id);
        }
        self.prepare_rebalance(group, cause);
    }

    /// Takes all assignments back and tells those who wait for one why.
    pub fn reset_assignments(&mut self, group: &mut ClassicGroup, error: &GroupError) {
        for member in group.members.values_mut() {
            member.assignment = bytes::Bytes::new();
        }
        self.respond_to_parked_syncs(group, Some(error));
    }

    /// Answers everybody who waits for an assignment; their sessions start anew.
    pub fn respond_to_parked_syncs(
        &mut self,
        group: &mut ClassicGroup,
        error: Option<&GroupError>,
    ) {
        let mut answered = Vec::new();
        for member in group.members.values_mut() {
            let Some(ticket) = member.awaiting_sync.take() else { continue };
            let outcome = match error {
                Some(error) => Err(error.clone()),
                None => Ok(SyncResult {
                    protocol_type: group.protocol_type.clone(),
                    protocol_name: group.protocol_name.clone(),
                    assignment: member.assignment.clone(),
                }),
            };
            self.decision.responses.push((ticket, GroupAnswer::Sync(outcome)));
            answered.push(member.id.clone());
        }
        for member_id in answered {
            self.renew_session(group, &member_id);
        }
    }

    /// A deadline of a group passed.
    pub fn handle_group_timer(&mut self, groups: &mut ClassicGroups, timer: GroupTimer) {
        let id = match &timer {
            GroupTimer::Join(id) | GroupTimer::Sync(id) => id,
            GroupTimer::Session(id, _) if self.state.consumer_group(id).is_none() => id,
            _ => return self.handle_member_timeout(groups, &timer),
        };
        // A group that is only in the log has no members and no deadlines.
        let Some(group) = groups.get_mut(id) else { return };
        match &timer {
            GroupTimer::Join(_) => self.handle_join_timeout(group),
            GroupTimer::Sync(_) => self.handle_sync_timeout(group),
            GroupTimer::Session(_, member_id) => self.handle_session_timeout(group, member_id),
            _ => {}
        }
        self.unload_if_idle(groups, id);
    }

    /// A member has not been heard of for its session timeout, or never came back with its id.
    fn handle_session_timeout(&mut self, group: &mut ClassicGroup, member_id: &MemberId) {
        if group.pending_join.contains(member_id) {
            group.remove_member(member_id);
        } else if group
            .members
            .get(member_id)
            .is_some_and(|member| !member.is_exempt_from_heartbeats())
        {
            self.remove_member(group, member_id);
            if group.state != ClassicGroupState::PreparingRebalance {
                return self.prepare_rebalance(
                    group,
                    RebalanceReason::SessionTimeout.caused_by(member_id),
                );
            }
        } else {
            return;
        }
        if group.state == ClassicGroupState::PreparingRebalance && group.have_all_members_joined() {
            self.complete_join(group);
        }
    }

    /// Removes a member; who waits with its id learns that it is no longer known.
    pub fn remove_member(&mut self, group: &mut ClassicGroup, member_id: &MemberId) {
        let Some(member) = group.remove_member(member_id) else { return };
        self.cancel_session_timer(group, member_id);
        if let Some(ticket) = member.awaiting_join {
            let error = GroupClientError::UnknownMember.into();
            let refused = JoinGroupError { member_id: MemberId::default(), error };
            self.decision.responses.push((ticket, GroupAnswer::Join(Err(refused))));
        }
        if let Some(ticket) = member.awaiting_sync {
            let error = Err(GroupClientError::UnknownMember.into());
            self.decision.responses.push((ticket, GroupAnswer::Sync(error)));
        }
    }

    /// An earlier join of the same member, from a connection that it has given up.
    pub fn reject_superseded_join(&mut self, ticket: Option<Ticket>, member_id: &MemberId) {
        if let Some(ticket) = ticket {
            let error = RetriableGroupError::RebalanceInProgress.into();
            let refused = JoinGroupError { member_id: member_id.clone(), error };
            self.decision.responses.push((ticket, GroupAnswer::Join(Err(refused))));
        }
    }

    fn arm_join_timer(&mut self, group: &ClassicGroup, timeout_ms: i32) {
        self.timers
            .arm(GroupTimer::Join(group.id.clone()), self.cx.now + timeout_from_ms(timeout_ms));
    }

    /// The member was heard of.
    pub fn renew_session(&mut self, group: &ClassicGroup, member_id: &MemberId) {
        if let Some(member) = group.members.get(member_id) {
            self.arm_session_timer(group, member_id, member.session_timeout_ms);
        }
    }

    pub fn arm_session_timer(
        &mut self,
        group: &ClassicGroup,
        member_id: &MemberId,
        timeout_ms: i32,
    ) {
        let timer = GroupTimer::Session(group.id.clone(), member_id.clone());
        self.timers.arm(timer, self.cx.now + timeout_from_ms(timeout_ms));
    }

    pub fn renew_all_sessions(&mut self, group: &ClassicGroup) {
        for member_id in group.members.keys() {
            self.renew_session(group, member_id);
        }
    }

    pub fn cancel_session_timer(&mut self, group: &ClassicGroup, member_id: &MemberId) {
        self.timers.cancel(&GroupTimer::Session(group.id.clone(), member_id.clone()));
    }
}

//! Decides JoinGroup: admits new, rejoining and static members, and triggers rebalances.

use uuid::Uuid;

use super::group::{ClassicGroup, ClassicGroups, ClassicMember};
use crate::group::decider::GroupDecider;
use crate::group::error::{GroupClientError, GroupError, RetriableGroupError};
use crate::group::events::RebalanceReason;
use crate::group::machine::{GroupContext, GroupSoftState};
use crate::group::record::{GroupRecord, NAME_BYTES_MAX};
use crate::group::state::GroupMachine;
use crate::group::types::{
    ClassicGroupState, InstanceId, JoinGroupError, JoinParams, JoinResult, MemberId,
};
use ottla_base::env::Random;
use ottla_base::machine::{Decision, RequestHandler, Ticket};
use ottla_config::GroupType;

/// How long a new member may wait in its first rebalance (fixed at 5 minutes, as in Kafka). It
/// cannot heartbeat yet, so without this limit a client that gave up would stay forever.
const NEW_MEMBER_TIMEOUT_MS: i32 = 5 * 60 * 1000;

/// Identifies a JoinGroup that is waiting for its response.
pub type JoinTicket = Ticket<Result<JoinResult, JoinGroupError>>;

impl RequestHandler<JoinParams> for GroupMachine {
    type Response = Result<JoinResult, JoinGroupError>;

    fn decide(
        &self,
        request: JoinParams,
        soft: &mut GroupSoftState,
        ticket: JoinTicket,
        cx: &GroupContext<'_>,
    ) -> Decision<Self> {
        let mut decider = GroupDecider::new(self, &mut soft.timers, &mut soft.watches, cx);
        if let Err(error) = decider.join_group(&mut soft.classic_groups, request, ticket) {
            decider.decision.respond(ticket, Err(error));
        }
        decider.decision
    }
}

impl GroupDecider<'_> {
    /// Routes the join by group type, and creates the classic group if necessary. On `Ok`, here and
    /// in the methods below, `ticket` has been responded to or parked; on `Err` the caller
    /// responds.
    fn join_group(
        &mut self,
        groups: &mut ClassicGroups,
        params: JoinParams,
        ticket: JoinTicket,
    ) -> Result<(), JoinGroupError> {
        let id = params.group_id.clone();
        if !names_fit_in_record(&params) {
            return Err(JoinGroupError::new(params.member_id, GroupClientError::NameTooLong));
        }
        if let Some(group) = self.state.consumer_group(&id).filter(|it| !it.members.is_empty()) {
            let joined = self.join_in_consumer_group(groups, group, params)?;
            self.decision.respond(ticket, Ok(joined));
            return Ok(());
        }
        if let Some(group) = self.state.modern_group(&id) {
            if group.has_members() || group.group_type() == GroupType::Share {
                let error = GroupClientError::InconsistentProtocol;
                return Err(JoinGroupError::new(MemberId::default(), error));
            }
            if params.member_id.is_empty() {
                self.watches.remove(&id);
                let deletion = self.try_add_records(group.tombstones(&id));
                deletion.map_err(|error| JoinGroupError::new(MemberId::default(), error))?;
            }
        }

        let is_new_group = self.state.classic_metadata(&id).is_none();
        let records_before = self.decision.records.len();
        if is_new_group {
            if !params.member_id.is_empty() {
                return Err(JoinGroupError::new(params.member_id, GroupClientError::UnknownMember));
            }
            let group = ClassicGroup::new(id.clone(), self.cx.now_ms);
            groups.insert(id.clone(), Box::new(group));
        }
        let Some(group) = self.load_classic_group(groups, &id) else { return Ok(()) };
        let result = if !self.has_capacity_for(group, &params.member_id) {
            group.remove_member(&params.member_id);
            self.cancel_session_timer(group, &params.member_id);
            let size_max = self.classic_size_max();
            Err(JoinGroupError::new(MemberId::default(), GroupClientError::GroupFull { size_max }))
        } else if params.member_id.is_empty() {
            self.join_new_member(group, params, ticket)
        } else {
            self.join_existing_member(group, params, ticket)
        };
        if is_new_group && self.decision.records.len() == records_before {
            // As in Kafka, the first join writes the group's record even if it is rejected.
            let group = ClassicGroup::new(id.clone(), self.cx.now_ms);
            self.add_record(GroupRecord::group(id.clone(), group.to_metadata()));
        }
        self.unload_if_idle(groups, &id);
        result
    }

    /// Checks `group.max.size`. While a rebalance is being prepared, only members that have
    /// rejoined count, so a group above a lowered limit drops the last ones to rejoin.
    fn has_capacity_for(&self, group: &ClassicGroup, member_id: &MemberId) -> bool {
        let size_max = self.classic_size_max();
        let member = group.members.get(member_id);
        match group.state {
            ClassicGroupState::Empty => true,
            ClassicGroupState::PreparingRebalance => {
                let has_rejoined = member.is_some_and(|member| member.awaiting_join.is_some());
                has_rejoined || group.awaiting_join_count() < size_max
            }
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                member.is_some() || group.members.len() < size_max
            }
        }
    }

    fn join_new_member(
        &mut self,
        group: &mut ClassicGroup,
        params: JoinParams,
        ticket: JoinTicket,
    ) -> Result<(), JoinGroupError> {
        if !group.supports_protocols(&params.protocol_type, &params.protocols) {
            let error = GroupClientError::InconsistentProtocol;
            return Err(JoinGroupError::new(MemberId::default(), error));
        }
        let prefix = params.group_instance_id.as_ref().unwrap_or(&params.client_id);
        let uuid: Uuid = Random::seeded(self.cx.seed).uuid();
        let member_id = MemberId::from(format!("{prefix}-{uuid}"));
        if let Some(instance) = &params.group_instance_id {
            if let Some(replaced) = group.static_members.get(instance).cloned() {
                return self.replace_static_member(group, params, &replaced, member_id, ticket);
            }
        } else if params.requires_member_id {
            group.pending_join.insert(member_id.clone());
            self.arm_session_timer(&group.id, &member_id, params.session_timeout_ms);
            return Err(JoinGroupError::new(member_id, RetriableGroupError::MemberIdRequired));
        }
        self.add_member(group, params, member_id, ticket);
        Ok(())
    }

    fn add_member(
        &mut self,
        group: &mut ClassicGroup,
        params: JoinParams,
        member_id: MemberId,
        ticket: JoinTicket,
    ) {
        if let Some(initial) = &mut group.initial_delay {
            initial.is_extended = true;
        }
        if group.members.is_empty() {
            group.protocol_type = Some(params.protocol_type.clone());
        }
        group.add_member(ClassicMember {
            id: member_id.clone(),
            rebalance_timeout_ms: params.rebalance_timeout_ms,
            session_timeout_ms: params.session_timeout_ms,
            group_instance_id: params.group_instance_id,
            client_id: params.client_id,
            client_host: params.client_host,
            protocols: params.protocols,
            assignment: bytes::Bytes::new(),
            awaiting_join: Some(ticket),
            awaiting_sync: None,
            is_new: true,
        });
        self.arm_session_timer(&group.id, &member_id, NEW_MEMBER_TIMEOUT_MS);
        let cause =
            RebalanceReason::Join.caused_by(&member_id).with_client_reason(params.reason.as_ref());
        self.prepare_or_complete_rebalance(group, cause);
    }

    fn join_existing_member(
        &mut self,
        group: &mut ClassicGroup,
        params: JoinParams,
        ticket: JoinTicket,
    ) -> Result<(), JoinGroupError> {
        let member_id = params.member_id.clone();
        if !group.supports_protocols(&params.protocol_type, &params.protocols) {
            return Err(JoinGroupError::new(member_id, GroupClientError::InconsistentProtocol));
        }
        if group.pending_join.contains(&member_id) {
            if params.group_instance_id.is_some() {
                let error = GroupClientError::PendingMemberWithInstance;
                return Err(JoinGroupError::new(member_id, error));
            }
            self.add_member(group, params, member_id, ticket);
            return Ok(());
        }
        if let Err(error) = group.validate_member(&member_id, params.group_instance_id.as_ref()) {
            return Err(JoinGroupError::new(member_id, error));
        }
        let protocols_changed =
            group.members.get(&member_id).is_none_or(|member| member.protocols != params.protocols);
        let needs_rebalance = match group.state {
            ClassicGroupState::PreparingRebalance => true,
            ClassicGroupState::CompletingRebalance => protocols_changed,
            // The leader rejoins when it detects a change that the coordinator does not track, such
            // as new partitions.
            ClassicGroupState::Stable => protocols_changed || group.is_leader(&member_id),
            ClassicGroupState::Empty => {
                return Err(JoinGroupError::new(member_id, GroupClientError::UnknownMember));
            }
        };
        if needs_rebalance {
            let reason = if protocols_changed {
                RebalanceReason::Subscription
            } else {
                RebalanceReason::LeaderRejoin
            };
            let cause = reason.caused_by(&member_id).with_client_reason(params.reason.as_ref());

            self.rejoin_member(group, params, &member_id, ticket);
            self.prepare_or_complete_rebalance(group, cause);
        } else {
            // The member missed the previous response. If the group is stable, it is a follower.
            let joined = Self::join_result(group, &member_id);
            self.decision.respond(ticket, Ok(joined));
        }
        Ok(())
    }

    /// Updates the member from `params` and parks its join.
    fn rejoin_member(
        &mut self,
        group: &mut ClassicGroup,
        params: JoinParams,
        member_id: &MemberId,
        ticket: JoinTicket,
    ) {
        let superseded = group.rejoin(member_id, params, ticket);
        self.reject_superseded_join(superseded, member_id);
    }

    /// Handles a restarted static member, which joins without a member id. It gets a new id and
    /// inherits the old member's assignment and, if it was the leader, its leadership.
    fn replace_static_member(
        &mut self,
        group: &mut ClassicGroup,
        params: JoinParams,
        replaced: &MemberId,
        member_id: MemberId,
        ticket: JoinTicket,
    ) -> Result<(), JoinGroupError> {
        let old_group = group.clone();
        let Some(instance) = params.group_instance_id.clone() else { return Ok(()) };
        let can_skip_assignment = params.can_skip_assignment;
        let cause = RebalanceReason::StaticRejoin
            .caused_by(&member_id)
            .with_client_reason(params.reason.as_ref());
        self.change_member_id(group, &instance, replaced, member_id.clone());
        self.renew_session(group, &member_id);
        self.rejoin_member(group, params, &member_id, ticket);
        match group.state {
            ClassicGroupState::PreparingRebalance => self.complete_if_all_joined(group),
            // The leader may already be computing an assignment for the old member id.
            ClassicGroupState::CompletingRebalance => self.prepare_rebalance(group, cause),
            ClassicGroupState::Empty => {}
            ClassicGroupState::Stable if group.select_protocol() != group.protocol_name => {
                self.prepare_rebalance(group, cause);
            }
            ClassicGroupState::Stable => {
                let record = GroupRecord::group(group.id.clone(), group.to_metadata());
                if let Err(error) = self.try_add_records(vec![record]) {
                    *group = old_group;
                    self.renew_session(group, replaced);
                    return Err(JoinGroupError::new(MemberId::default(), error));
                }
                group.take_join_ticket(&member_id);
                let joined =
                    Self::static_rejoin_result(group, &member_id, &old_group, can_skip_assignment);
                self.decision.respond(ticket, Ok(joined));
            }
        }
        Ok(())
    }

    /// The response to a static member that returns without a rebalance. A returning leader must
    /// not compute an assignment: from v9 on it gets `skip_assignment`, and older versions get its
    /// previous id as the leader, so that it acts as a follower.
    fn static_rejoin_result(
        group: &ClassicGroup,
        member_id: &MemberId,
        old_group: &ClassicGroup,
        can_skip: bool,
    ) -> JoinResult {
        let joined = Self::join_result(group, member_id);
        if can_skip {
            JoinResult { skip_assignment: group.is_leader(member_id), ..joined }
        } else {
            let leader = old_group.leader.clone().unwrap_or_default();
            JoinResult { leader, members: Vec::new(), ..joined }
        }
    }

    /// Gives a static member a new id, and fences any join or sync parked under the old one.
    fn change_member_id(
        &mut self,
        group: &mut ClassicGroup,
        instance: &InstanceId,
        old: &MemberId,
        new: MemberId,
    ) {
        let fenced = || GroupError::from(GroupClientError::FencedInstance);
        if let Some(ticket) = group.take_join_ticket(old) {
            let rejection = JoinGroupError { member_id: old.clone(), error: fenced() };
            self.decision.respond(ticket, Err(rejection));
        }
        let was_leader = group.is_leader(old);
        let Some(mut member) = group.remove_member(old) else { return };
        self.cancel_session_timer(group, old);
        if let Some(ticket) = member.awaiting_sync.take() {
            self.decision.respond(ticket, Err(fenced()));
        }
        member.id = new.clone();
        member.is_new = false;
        group.add_member(member);
        if was_leader {
            group.leader = Some(new.clone());
        }
        group.static_members.insert(instance.clone(), new);
    }
}

/// Whether every string that ends up in the group's record is short enough. A generated member id
/// is the client id or instance id followed by a dash and a UUID.
fn names_fit_in_record(params: &JoinParams) -> bool {
    const MEMBER_ID_SUFFIX_BYTES: usize = 37;
    let instance = params.group_instance_id.as_deref().unwrap_or_default();
    let protocols = params.protocols.iter().map(|protocol| protocol.name.len());
    [
        params.group_id.len(),
        params.client_id.len() + MEMBER_ID_SUFFIX_BYTES,
        instance.len() + MEMBER_ID_SUFFIX_BYTES,
        params.client_host.len(),
        params.protocol_type.len(),
    ]
    .into_iter()
    .chain(protocols)
    .all(|bytes| bytes <= NAME_BYTES_MAX)
}

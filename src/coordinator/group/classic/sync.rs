//! Decides SyncGroup: stores the leader's assignment and distributes it to the members.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::group::{ClassicGroup, ClassicGroups};
use crate::group::decider::GroupDecider;
use crate::group::error::{GroupClientError, GroupError, RetriableGroupError};
use crate::group::events::RebalanceReason;
use crate::group::machine::{GroupContext, GroupEffect, GroupSoftState};
use crate::group::record::GroupRecord;
use crate::group::state::GroupMachine;
use crate::group::timers::GroupTimer;
use crate::group::types::{ClassicGroupState, MemberId, SyncParams, SyncResult};
use ottla_base::common::IntoBTree;
use ottla_base::machine::{Decision, RequestHandler, Ticket};

/// Identifies a SyncGroup that is waiting for its response.
pub type SyncTicket = Ticket<Result<SyncResult, GroupError>>;

impl RequestHandler<SyncParams> for GroupMachine {
    type Response = Result<SyncResult, GroupError>;

    fn decide(
        &self,
        request: SyncParams,
        soft: &mut GroupSoftState,
        ticket: SyncTicket,
        cx: &GroupContext<'_>,
    ) -> Decision<Self> {
        let mut decider = GroupDecider::new(self, &mut soft.timers, &mut soft.watches, cx);
        if let Err(error) = decider.sync_group(&mut soft.classic_groups, request, ticket) {
            decider.decision.respond(ticket, Err(error));
        }
        decider.decision
    }
}

impl GroupDecider<'_> {
    /// On `Ok`, `ticket` has been responded to or parked; on `Err` the caller responds.
    fn sync_group(
        &mut self,
        groups: &mut ClassicGroups,
        params: SyncParams,
        ticket: SyncTicket,
    ) -> Result<(), GroupError> {
        if let Some(group) = self.state.consumer_group(&params.group_id) {
            let synced = self.sync_in_consumer_group(group, params)?;
            self.decision.respond(ticket, Ok(synced));
            return Ok(());
        }
        // A group that is not loaded has no members.
        let group = groups.get_mut(&params.group_id).ok_or(GroupClientError::UnknownMember)?;
        validate_sync(group, &params)?;
        match group.state {
            ClassicGroupState::Empty => return Err(GroupClientError::UnknownMember.into()),
            ClassicGroupState::PreparingRebalance => {
                return Err(RetriableGroupError::RebalanceInProgress.into());
            }
            ClassicGroupState::CompletingRebalance => {
                self.sync_while_completing(group, params, ticket);
            }
            ClassicGroupState::Stable => {
                self.mark_synced(group, &params.member_id);
                // This may be the member's first request since the rebalance ended.
                self.renew_session(group, &params.member_id);
                let member = group.members.get(&params.member_id);
                let synced = SyncResult {
                    protocol_type: group.protocol_type.clone(),
                    protocol_name: group.protocol_name.clone(),
                    assignment: member.map(|member| member.assignment.clone()).unwrap_or_default(),
                };
                self.decision.respond(ticket, Ok(synced));
            }
        }
        Ok(())
    }

    /// Parks the sync. The leader's sync carries the assignment, which makes the group stable and
    /// releases all parked syncs.
    fn sync_while_completing(
        &mut self,
        group: &mut ClassicGroup,
        params: SyncParams,
        ticket: SyncTicket,
    ) {
        if let Some(member) = group.members.get_mut(&params.member_id)
            && let Some(superseded) = member.awaiting_sync.replace(ticket)
        {
            // The earlier sync came from a connection that the member has abandoned.
            self.decision.respond(superseded, Err(RetriableGroupError::RebalanceInProgress.into()));
        }
        self.mark_synced(group, &params.member_id);
        if !group.is_leader(&params.member_id) {
            return;
        }
        let mut assignments: BTreeMap<MemberId, Bytes> = params.assignments.into_btree_map();
        for member in group.members.values_mut() {
            member.assignment = assignments.remove(&member.id).unwrap_or_default();
        }
        let record = GroupRecord::group(group.id.clone(), group.to_metadata());
        match self.try_add_records(vec![record]) {
            Ok(()) => {
                group.transition_to(ClassicGroupState::Stable, self.cx.now_ms);
                self.respond_to_parked_syncs(group, None);
                self.decision.effects.push(GroupEffect::RebalanceCompleted);
            }
            Err(error) => {
                self.reset_assignments(group, &error);
                self.prepare_rebalance(
                    group,
                    RebalanceReason::AssignmentTooLarge.caused_by(&params.member_id),
                );
            }
        }
    }

    /// Records that the member has sent SyncGroup, and cancels the sync timer once all have.
    fn mark_synced(&mut self, group: &mut ClassicGroup, member_id: &MemberId) {
        group.pending_sync.remove(member_id);
        if group.pending_sync.is_empty() {
            self.timers.cancel(&GroupTimer::Sync(group.id.clone()));
        }
    }
}

fn validate_sync(group: &ClassicGroup, params: &SyncParams) -> Result<(), GroupClientError> {
    group.validate_member(&params.member_id, params.group_instance_id.as_ref())?;
    group.validate_generation(params.generation_id)?;
    let differs = |sent: &Option<Arc<str>>, current: &Option<Arc<str>>| {
        sent.is_some() && current.is_some() && sent != current
    };
    if differs(&params.protocol_type, &group.protocol_type)
        || differs(&params.protocol_name, &group.protocol_name)
    {
        return Err(GroupClientError::InconsistentProtocol);
    }
    Ok(())
}

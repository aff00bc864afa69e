//! Decides SyncGroup: stores the leader's assignment and distributes it to the members.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::error::{GroupClientError, GroupError, RetriableGroupError};
use super::events::RebalanceReason;
use super::live::ClassicGroup;
use super::machine::{ClassicGroups, GroupAnswer, GroupDecider, GroupEffect};
use super::record::GroupRecord;
use super::timers::GroupTimer;
use super::types::{ClassicGroupState, HeartbeatParams, MemberId, SyncParams, SyncResult};

impl GroupDecider<'_> {
    pub fn decide_sync(&mut self, groups: &mut ClassicGroups, params: SyncParams) {
        if let Some(group) = self.state.consumer_group(&params.group_id).cloned() {
            let result = self.sync_in_consumer_group(&group, params);
            return self.respond(GroupAnswer::Sync(result));
        }
        // A group that is not loaded has no members.
        let Some(group) = groups.get_mut(&params.group_id) else {
            return self.respond(GroupAnswer::Sync(Err(GroupClientError::UnknownMember.into())));
        };
        if let Err(error) = validate_sync(group, &params) {
            return self.respond(GroupAnswer::Sync(Err(error.into())));
        }
        match group.state {
            ClassicGroupState::Empty => {
                self.respond(GroupAnswer::Sync(Err(GroupClientError::UnknownMember.into())));
            }
            ClassicGroupState::PreparingRebalance => {
                self.respond(GroupAnswer::Sync(Err(
                    RetriableGroupError::RebalanceInProgress.into()
                )));
            }
            ClassicGroupState::CompletingRebalance => self.sync_while_completing(group, params),
            ClassicGroupState::Stable => {
                self.mark_synced(group, &params.member_id);
                // This may be the member's first request since the rebalance ended.
                self.renew_session(group, &params.member_id);
                let member = group.members.get(&params.member_id);
                let assignment = member.map(|member| member.assignment.clone());
                self.respond(GroupAnswer::Sync(Ok(SyncResult {
                    protocol_type: group.protocol_type.clone(),
                    protocol_name: group.protocol_name.clone(),
                    assignment: assignment.unwrap_or_default(),
                })));
            }
        }
    }

    /// Parks the sync. The leader's sync carries the assignment, which makes the group stable and
    /// releases all parked syncs.
    fn sync_while_completing(&mut self, group: &mut ClassicGroup, params: SyncParams) {
        if let Some(member) = group.members.get_mut(&params.member_id) {
            let superseded = member.awaiting_sync.replace(self.ticket());
            if let Some(ticket) = superseded {
                // The earlier sync came from a connection that the member has abandoned.
                let error = Err(RetriableGroupError::RebalanceInProgress.into());
                self.decision.respond(ticket, GroupAnswer::Sync(error));
            }
        }
        self.mark_synced(group, &params.member_id);
        if !group.is_leader(&params.member_id) {
            return;
        }
        let mut assignments: BTreeMap<MemberId, Bytes> = params.assignments.into_iter().collect();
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

    pub fn decide_heartbeat(&mut self, groups: &mut ClassicGroups, params: &HeartbeatParams) {
        let result = match (
            self.state.consumer_group(&params.group_id).cloned(),
            groups.get(&params.group_id),
        ) {
            (Some(group), _) => self.heartbeat_in_consumer_group(&group, params),
            (None, Some(group)) => self.heartbeat_in_classic_group(group, params),
            (None, None) => Err(GroupClientError::UnknownMember.into()),
        };
        self.respond(GroupAnswer::Heartbeat(result));
    }

    fn heartbeat_in_classic_group(
        &mut self,
        group: &ClassicGroup,
        params: &HeartbeatParams,
    ) -> Result<(), GroupError> {
        group.validate_member(&params.member_id, params.group_instance_id.as_ref())?;
        group.validate_generation(params.generation_id)?;
        self.renew_session(group, &params.member_id);
        match group.state {
            ClassicGroupState::PreparingRebalance => {
                Err(RetriableGroupError::RebalanceInProgress.into())
            }
            ClassicGroupState::Empty
            | ClassicGroupState::CompletingRebalance
            | ClassicGroupState::Stable => Ok(()),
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

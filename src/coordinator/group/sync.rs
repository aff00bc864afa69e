//! SyncGroup and Heartbeat: a generation's assignment, and staying in it.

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
    pub fn decide_sync(&mut self, groups: &mut ClassicGroups, ask: SyncParams) {
        if let Some(group) = self.state.consumer_group(&ask.group_id).cloned() {
            let outcome = self.sync_in_consumer_group(&group, ask);
            return self.respond(GroupAnswer::Sync(outcome));
        }
        // Who is not in memory has no members.
        let Some(group) = groups.get_mut(&ask.group_id) else {
            return self.respond(GroupAnswer::Sync(Err(GroupClientError::UnknownMember.into())));
        };
        if let Err(fault) = validate_sync(group, &ask) {
            return self.respond(GroupAnswer::Sync(Err(fault.into())));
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
            ClassicGroupState::CompletingRebalance => self.sync_while_completing(group, ask),
            ClassicGroupState::Stable => {
                self.mark_synced(group, &ask.member_id);
                // It has been heard of, perhaps for the first time since the rebalance ended.
                self.renew_session(group, &ask.member_id);
                let member = group.members.get(&ask.member_id);
                let assignment = member.map(|member| member.assignment.clone());
                self.respond(GroupAnswer::Sync(Ok(SyncResult {
                    protocol_type: group.protocol_type.clone(),
                    protocol_name: group.protocol_name.clone(),
                    assignment: assignment.unwrap_or_default(),
                })));
            }
        }
    }

    /// A follower waits for the leader; the leader's assignment makes the group stable.
    fn sync_while_completing(&mut self, group: &mut ClassicGroup, ask: SyncParams) {
        if let Some(member) = group.members.get_mut(&ask.member_id) {
            let before = member.awaiting_sync.replace(self.cx.ticket);
            if let Some(ticket) = before {
                // From a connection that the member has given up.
                let error = Err(RetriableGroupError::RebalanceInProgress.into());
                self.decision.responses.push((ticket, GroupAnswer::Sync(error)));
            }
        }
        self.mark_synced(group, &ask.member_id);
        if !group.is_leader(&ask.member_id) {
            return;
        }
        let mut assignments: BTreeMap<MemberId, Bytes> = ask.assignments.into_iter().collect();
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
                    RebalanceReason::AssignmentTooLarge.caused_by(&ask.member_id),
                );
            }
        }
    }

    /// The member has asked for its assignment.
    fn mark_synced(&mut self, group: &mut ClassicGroup, member_id: &MemberId) {
        group.pending_sync.remove(member_id);
        if group.pending_sync.is_empty() {
            self.timers.cancel(&GroupTimer::Sync(group.id.clone()));
        }
    }

    pub fn decide_heartbeat(&mut self, groups: &mut ClassicGroups, ask: &HeartbeatParams) {
        let outcome =
            match (self.state.consumer_group(&ask.group_id).cloned(), groups.get(&ask.group_id)) {
                (Some(group), _) => self.heartbeat_in_consumer_group(&group, ask),
                (None, Some(group)) => self.heartbeat_in_classic_group(group, ask),
                (None, None) => Err(GroupClientError::UnknownMember.into()),
            };
        self.respond(GroupAnswer::Heartbeat(outcome));
    }

    fn heartbeat_in_classic_group(
        &mut self,
        group: &ClassicGroup,
        ask: &HeartbeatParams,
    ) -> Result<(), GroupError> {
        group.validate_member(&ask.member_id, ask.group_instance_id.as_ref())?;
        group.validate_generation(ask.generation_id)?;
        self.renew_session(group, &ask.member_id);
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

fn validate_sync(group: &ClassicGroup, ask: &SyncParams) -> Result<(), GroupClientError> {
    group.validate_member(&ask.member_id, ask.group_instance_id.as_ref())?;
    group.validate_generation(ask.generation_id)?;
    let differs = |sent: &Option<Arc<str>>, current: &Option<Arc<str>>| {
        sent.is_some() && current.is_some() && sent != current
    };
    if differs(&ask.protocol_type, &group.protocol_type)
        || differs(&ask.protocol_name, &group.protocol_name)
    {
        return Err(GroupClientError::InconsistentProtocol);
    }
    Ok(())
}

//! LeaveGroup: members go by themselves, or an administrator removes static ones.

use super::error::{GroupClientError, GroupError};
use super::events::RebalanceReason;
use super::live::ClassicGroup;
use super::machine::{ClassicGroups, GroupAnswer, GroupDecider};
use super::types::{ClassicGroupState, LeaveParams, LeavingMember, MemberId, MemberLeaveResult};

impl GroupDecider<'_> {
    pub fn decide_leave(&mut self, groups: &mut ClassicGroups, ask: LeaveParams) {
        if let Some(group) = self.state.consumer_group(&ask.group_id).cloned() {
            return self.leave_in_consumer_group(groups, &group, ask);
        }
        let Some(group) = groups.get_mut(&ask.group_id) else {
            let left = ask.members.into_iter().map(|member| MemberLeaveResult {
                member,
                result: Err(GroupClientError::UnknownMember.into()),
            });
            return self.respond(GroupAnswer::Leave(left.collect()));
        };
        let mut left = Vec::with_capacity(ask.members.len());
        let mut cause = None;
        for member in ask.members {
            let outcome = self.remove_leaving_member(group, &member).map(|id| {
                cause.get_or_insert_with(|| {
                    RebalanceReason::Leave.caused_by(&id).with_client_reason(member.reason.as_ref())
                });
            });
            left.push(MemberLeaveResult { member, result: outcome });
        }
        if let Some(cause) = cause
            && group.state != ClassicGroupState::Empty
        {
            self.prepare_or_complete_rebalance(group, cause);
        }
        self.respond(GroupAnswer::Leave(left));
        self.unload_if_idle(groups, &ask.group_id);
    }

    fn remove_leaving_member(
        &mut self,
        group: &mut ClassicGroup,
        leaving: &LeavingMember,
    ) -> Result<MemberId, GroupError> {
        let member_id = if leaving.member_id.is_empty() {
            let instance = leaving.group_instance_id.as_ref();
            let found = instance.and_then(|instance| group.static_members.get(instance));
            found.cloned().ok_or(GroupClientError::UnknownMember)?
        } else {
            leaving.member_id.clone()
        };
        if group.pending_join.contains(&member_id) {
            group.remove_member(&member_id);
            self.cancel_session_timer(group, &member_id);
            return Ok(member_id);
        }
        if !leaving.member_id.is_empty() {
            group.validate_member(&member_id, leaving.group_instance_id.as_ref())?;
        }
        self.remove_member(group, &member_id);
        Ok(member_id)
    }
}

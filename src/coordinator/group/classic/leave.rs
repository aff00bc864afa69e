//! Decides LeaveGroup, sent by a departing member or by an administrator removing static members.

use super::group::{ClassicGroup, ClassicGroups};
use crate::group::decider::{GroupDecider, GroupRequest};
use crate::group::error::{GroupClientError, GroupError};
use crate::group::events::RebalanceReason;
use crate::group::types::{
    ClassicGroupState, LeaveParams, LeavingMember, MemberId, MemberLeaveResult,
};

impl GroupRequest for LeaveParams {
    type Response = Vec<MemberLeaveResult>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        match decider.state.consumer_group(&self.group_id) {
            Some(group) => decider.leave_in_consumer_group(groups, group, self),
            None => decider.leave_in_classic_group(groups, self),
        }
    }
}

impl GroupDecider<'_> {
    fn leave_in_classic_group(
        &mut self,
        groups: &mut ClassicGroups,
        params: LeaveParams,
    ) -> Vec<MemberLeaveResult> {
        let Some(group) = groups.get_mut(&params.group_id) else {
            let results = params.members.into_iter().map(|member| MemberLeaveResult {
                member,
                result: Err(GroupClientError::UnknownMember.into()),
            });
            return results.collect();
        };
        let mut results = Vec::with_capacity(params.members.len());
        let mut cause = None;
        for member in params.members {
            let result = self.remove_leaving_member(group, &member).map(|id| {
                cause.get_or_insert_with(|| {
                    RebalanceReason::Leave.caused_by(&id).with_client_reason(member.reason.as_ref())
                });
            });
            results.push(MemberLeaveResult { member, result });
        }
        if let Some(cause) = cause
            && group.state != ClassicGroupState::Empty
        {
            self.prepare_or_complete_rebalance(group, cause);
        }
        self.unload_if_idle(groups, &params.group_id);
        results
    }

    fn remove_leaving_member(
        &mut self,
        group: &mut ClassicGroup,
        leaving: &LeavingMember,
    ) -> Result<MemberId, GroupError> {
        let member_id = if leaving.member_id.is_empty() {
            let instance = leaving.group_instance_id.as_ref();
            let owner = instance.and_then(|instance| group.static_members.get(instance));
            owner.cloned().ok_or(GroupClientError::UnknownMember)?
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

//! LeaveGroup: members go by themselves, or an administrator removes static ones.

use super::error::{GroupClientError, GroupError};
use super::events::Reason;
use super::live::Live;
use super::machine::{GroupAnswer, LiveGroups, Turn};
use super::types::{ClassicGroupState, LeaveParams, LeavingMember, MemberLeaveResult, MemberId};

impl Turn<'_> {
    pub fn decide_leave(&mut self, groups: &mut LiveGroups, ask: LeaveParams) {
        if let Some(group) = self.state.consumer(&ask.group_id).cloned() {
            return self.leave_as_classic(groups, &group, ask);
        }
        let Some(group) = groups.get_mut(&ask.group_id) else {
            let left = ask.members.into_iter().map(|member| MemberLeaveResult {
                member,
                result: Err(GroupClientError::UnknownMember.into()),
            });
            return self.answer(GroupAnswer::Leave(left.collect()));
        };
        let mut left = Vec::with_capacity(ask.members.len());
        let mut cause = None;
        for member in ask.members {
            let outcome = self.remove_leaving(group, &member).map(|id| {
                cause.get_or_insert_with(|| {
                    Reason::Leave.of(&id).with_client_reason(member.reason.as_ref())
                });
            });
            left.push(MemberLeaveResult { member, result: outcome });
        }
        if let Some(cause) = cause
            && group.state != ClassicGroupState::Empty
        {
            self.rebalance_or_complete(group, cause);
        }
        self.answer(GroupAnswer::Leave(left));
        self.settle(groups, &ask.group_id);
    }

    fn remove_leaving(
        &mut self,
        group: &mut Live,
        leaving: &LeavingMember,
    ) -> Result<MemberId, GroupError> {
        let member_id = if leaving.member_id.is_empty() {
            let instance = leaving.group_instance_id.as_ref();
            let found = instance.and_then(|instance| group.instances.get(instance));
            found.cloned().ok_or(GroupClientError::UnknownMember)?
        } else {
            leaving.member_id.clone()
        };
        if group.pending_join.contains(&member_id) {
            group.remove(&member_id);
            self.cancel_session(group, &member_id);
            return Ok(member_id);
        }
        if !leaving.member_id.is_empty() {
            group.check_member(&member_id, leaving.group_instance_id.as_ref())?;
        }
        self.remove_member(group, &member_id);
        Ok(member_id)
    }
}

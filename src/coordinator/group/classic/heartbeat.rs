//! Decides Heartbeat. A classic heartbeat writes no records: it renews the member's session timer,
//! and its response notifies the member of a rebalance. If the heartbeats stop, the timer fires and
//! `handle_session_timeout` in `rebalance.rs` removes the member.

use super::group::{ClassicGroup, ClassicGroups};
use crate::group::decider::{GroupDecider, GroupRequest};
use crate::group::error::{GroupClientError, GroupError, RetriableGroupError};
use crate::group::timers::GroupTimer;
use crate::group::types::{ClassicGroupState, GroupId, HeartbeatParams, MemberId};

impl GroupRequest for HeartbeatParams {
    type Response = Result<(), GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        if let Some(group) = decider.state.consumer_group(&self.group_id) {
            // This is a classic member of a group that was upgraded to KIP-848.
            return decider.heartbeat_in_consumer_group(group, &self);
        }
        // A group without soft state has no members.
        let group = groups.get(&self.group_id).ok_or(GroupClientError::UnknownMember)?;
        group.validate_member(&self.member_id, self.group_instance_id.as_ref())?;
        group.validate_generation(self.generation_id)?;
        decider.renew_session(group, &self.member_id);
        if group.state == ClassicGroupState::PreparingRebalance {
            return Err(RetriableGroupError::RebalanceInProgress.into());
        }
        Ok(())
    }
}

impl GroupDecider<'_> {
    /// Restarts the member's session timeout.
    pub fn renew_session(&mut self, group: &ClassicGroup, member_id: &MemberId) {
        if let Some(member) = group.members.get(member_id) {
            self.arm_session_timer(&group.id, member_id, member.session_timeout_ms);
        }
    }

    pub fn arm_session_timer(&mut self, group_id: &GroupId, member_id: &MemberId, timeout_ms: i32) {
        self.arm_member_timer(GroupTimer::Session, group_id, member_id, timeout_ms);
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

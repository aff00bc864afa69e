//! Expires offsets and members at once, as the timers would after some time (D34).

use super::classic::ClassicGroups;
use super::coordinator::GroupCoordinator;
use super::decider::{GroupDecider, GroupRequest};
use super::error::GroupError;
use super::state::StoredGroup;
use super::timers::GroupTimer;
use super::types::{GroupId, MemberId};
use crate::shards::submit_if_leading;
use ottla_base::machine::SubmitError;

impl GroupCoordinator {
    /// Deletes the offsets that will have expired in `ahead_ms`, and returns their number.
    ///
    /// # Errors
    /// A shard that this broker leads cannot write.
    pub async fn expire_offsets_ahead(&self, ahead_ms: i64) -> Result<usize, SubmitError> {
        let mut total = 0;
        for shard in self.shards().values() {
            let mut cursor = Some(GroupId::default());
            while cursor.is_some() {
                let step = submit_if_leading(shard, ExpireOffsets { cursor, ahead_ms }).await?;
                let (count, next) = step.unwrap_or_default();
                (total, cursor) = (total + count, next);
            }
        }
        Ok(total)
    }

    /// Removes the members whose session timeout is below `ahead_ms`.
    ///
    /// # Errors
    /// A shard that this broker leads cannot write.
    pub async fn expire_sessions_ahead(&self, ahead_ms: i64) -> Result<(), SubmitError> {
        for shard in self.shards().values() {
            let sessions = submit_if_leading(shard, ListSessions { ahead_ms }).await?;
            // Each removal must see the group as the one before has left it. None waits for its
            // commit, so that the members have no time to rebalance in between.
            let removals =
                Vec::from_iter(sessions.into_iter().flatten().map(|it| shard.submit(it)));
            for removal in removals {
                removal.await?;
            }
        }
        Ok(())
    }

    /// Removes one member of a group, or all, as the end of its session would.
    ///
    /// # Errors
    /// The group's shard is not here, or cannot write.
    pub async fn expire_members(
        &self,
        group_id: &str,
        only: Option<&str>,
    ) -> Result<(), GroupError> {
        let sessions = self.list_sessions(group_id, only).await?;
        for removal in Vec::from_iter(sessions.into_iter().map(|it| self.submit(group_id, it))) {
            removal.await?;
        }
        Ok(())
    }

    pub(super) async fn list_sessions(
        &self,
        group_id: &str,
        only: Option<&str>,
    ) -> Result<Vec<ExpireSession>, GroupError> {
        let mut sessions = self.submit(group_id, ListSessions { ahead_ms: i64::MAX }).await?;
        sessions.retain(|ExpireSession(timer)| {
            matches!(timer, GroupTimer::Session(group, member)
                if **group == *group_id && only.is_none_or(|id| **member == *id))
        });
        Ok(sessions)
    }
}

/// One step of the expiry scan, beside its schedule.
#[derive(Clone)]
struct ExpireOffsets {
    cursor: Option<GroupId>,
    ahead_ms: i64,
}

impl GroupRequest for ExpireOffsets {
    /// How many offsets were deleted, and the group at which to continue.
    type Response = (usize, Option<GroupId>);

    fn handle(
        mut self,
        decider: &mut GroupDecider<'_>,
        groups: &mut ClassicGroups,
    ) -> Self::Response {
        let time_ms = decider.cx.now_ms + self.ahead_ms;
        (decider.expire_offsets_at(groups, &mut self.cursor, time_ms), self.cursor)
    }
}

/// Finds the members whose session timeout is below `ahead_ms`.
#[derive(Clone)]
struct ListSessions {
    ahead_ms: i64,
}

impl GroupRequest for ListSessions {
    type Response = Vec<ExpireSession>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        let mut sessions = Vec::new();
        let mut add = |group_id: &GroupId, member_id: &MemberId, timeout_ms: i32| {
            if i64::from(timeout_ms) < self.ahead_ms {
                sessions
                    .push(ExpireSession(GroupTimer::Session(group_id.clone(), member_id.clone())));
            }
        };
        for (id, group) in groups.iter() {
            group.members.iter().for_each(|(member, it)| add(id, member, it.session_timeout_ms));
        }
        for (id, stored) in decider.state.groups_from(GroupId::default()) {
            let StoredGroup::Modern(group) = stored else { continue };
            let timeout_ms = decider.group_settings(group.group_type(), id).session_timeout_ms;
            for (member_id, timeout_ms) in group.sessions(timeout_ms) {
                add(id, member_id, timeout_ms);
            }
        }
        sessions
    }
}

/// Fires a member's session timer early.
pub(super) struct ExpireSession(GroupTimer);

impl GroupRequest for ExpireSession {
    type Response = ();

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) {
        decider.timers.cancel(&self.0);
        decider.handle_group_timer(groups, self.0);
    }
}

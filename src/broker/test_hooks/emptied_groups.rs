//! The groups that a test's call has found without members, and so deleted or replaced (D32). A
//! member that had expired may not have noticed yet.

use std::sync::Mutex;

use super::recent_ids::RecentIds;
use crate::Broker;
use crate::error_mapping::group_code;
use ottla_base::common::lock;
use ottla_coordinator::group::{GroupError, GroupId};
use ottla_protocol::error::ErrorCode;

#[derive(Default)]
pub struct EmptiedGroups(Mutex<RecentIds>);

impl EmptiedGroups {
    pub fn extend(&self, ids: impl Iterator<Item = GroupId>) {
        lock(&self.0).extend(ids);
    }
}

impl Broker {
    /// Clients take GROUP_ID_NOT_FOUND as fatal, and join again after UNKNOWN_MEMBER_ID. A member
    /// of a group that is missing may also have come over from the source of a mirror.
    pub(crate) fn heartbeat_code(
        &self,
        error: &GroupError,
        group_id: &str,
        epoch: i32,
    ) -> ErrorCode {
        let code = group_code(error);
        if code != ErrorCode::GroupIdNotFound || epoch <= 0 {
            return code;
        }
        let hooks = self.test_hooks.as_ref();
        let is_emptied = hooks.is_some_and(|it| lock(&it.emptied_groups.0).contains(group_id));
        let has_mirrored = self.image().skipped_producer_ids().end > 0;
        if is_emptied || has_mirrored { ErrorCode::UnknownMemberId } else { code }
    }
}

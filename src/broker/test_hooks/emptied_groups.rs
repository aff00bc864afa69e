//! The groups that a test's call has found without members, and so deleted or replaced (D32). A
//! member that had expired may not have noticed yet.

use std::sync::Mutex;

use super::recent_ids::RecentIds;
use ottla_base::common::lock;
use ottla_coordinator::group::GroupId;

#[derive(Default)]
pub struct EmptiedGroups(Mutex<RecentIds>);

impl EmptiedGroups {
    pub fn extend(&self, ids: impl Iterator<Item = GroupId>) {
        lock(&self.0).extend(ids);
    }

    pub fn contains(&self, id: &str) -> bool {
        lock(&self.0).contains(id)
    }
}

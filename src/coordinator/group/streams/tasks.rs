//! Tasks by role, and their conversion to and from the three lists of messages and records.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::group::membership::Assignment;
use ottla_protocol::messages::streams_group_heartbeat::TaskIds;

pub type SubtopologyId = Arc<str>;
pub type Tasks = Assignment<TaskKey>;
/// The sum of the changelog offsets of each task, by subtopology and partition.
pub type TaskOffsets = BTreeMap<(SubtopologyId, i32), i64>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TaskRole {
    Active,
    Standby,
    Warmup,
}

/// The tasks of one subtopology in one role.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskKey {
    pub role: TaskRole,
    pub subtopology: SubtopologyId,
}

impl TaskRole {
    pub const ALL: [Self; 3] = [Self::Active, Self::Standby, Self::Warmup];

    pub fn key(self, subtopology: &SubtopologyId) -> TaskKey {
        TaskKey { role: self, subtopology: subtopology.clone() }
    }
}

/// `lists` are in the order of [`TaskRole::ALL`].
pub fn from_lists<'a>(lists: impl IntoIterator<Item = &'a Vec<TaskIds>>) -> Tasks {
    let mut tasks = Tasks::new();
    for (role, list) in TaskRole::ALL.into_iter().zip(lists) {
        for ids in list {
            tasks.entry(role.key(&ids.subtopology_id)).or_default().extend(&ids.partitions);
        }
    }
    tasks
}

pub fn to_lists(tasks: &Tasks) -> [Vec<TaskIds>; 3] {
    TaskRole::ALL.map(|role| {
        Vec::from_iter(tasks.iter().filter(|(key, _)| key.role == role).map(|(key, partitions)| {
            let partitions = partitions.iter().copied().collect();
            TaskIds { subtopology_id: key.subtopology.clone(), partitions }
        }))
    })
}

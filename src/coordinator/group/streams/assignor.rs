//! The assignor `sticky`. Members get equal shares, first of the active tasks and then of all.
//! Within those shares a task goes where its state is, and otherwise to the least loaded process.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::tasks::{SubtopologyId, TaskOffsets, TaskRole, Tasks};
use ottla_base::common::CompactSort;

pub const ASSIGNOR_NAME: &str = "sticky";

pub struct MemberSpec {
    pub process_id: Arc<str>,
    /// The previous target.
    pub target: Arc<Tasks>,
    pub offsets: Arc<TaskOffsets>,
}

pub struct SubtopologySpec {
    pub id: SubtopologyId,
    pub task_count: i32,
    pub is_stateful: bool,
}

/// Why a member should get a task, the best reason first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Affinity {
    Role(TaskRole),
    StateOnDisk(Reverse<i64>),
}

/// Members and processes are known by their indexes.
struct Task<'a> {
    subtopology: &'a SubtopologySpec,
    partition: i32,
    candidates: Vec<(Affinity, usize)>,
    /// The processes that have been given the task.
    processes: Vec<usize>,
}

#[derive(Default)]
struct Process {
    task_count: usize,
    /// Each member after its number of tasks.
    members: BTreeSet<(usize, usize)>,
}

/// Orders the processes by their claim to the next task, which would go to `member`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Load {
    member_task_count: usize,
    tasks_per_million_members: usize,
    member: usize,
}

#[derive(Default)]
struct Placement {
    targets: Vec<Tasks>,
    task_counts: Vec<usize>,
    member_processes: Vec<usize>,
    processes: Vec<Process>,
    loads: BTreeSet<Load>,
    /// How many tasks each member gets, and how many members may still get one more.
    quota: usize,
    remainder: usize,
}

/// Returns the targets in the order of `members`.
pub fn assign(
    members: &[MemberSpec],
    subtopologies: &[SubtopologySpec],
    standby_replicas: usize,
) -> Vec<Tasks> {
    if members.is_empty() {
        return Vec::new();
    }
    let mut placement = Placement::new(members);
    let mut tasks = list_tasks(members, subtopologies);
    let active_count = tasks.len();
    placement.set_quota(active_count);
    placement.place(&mut tasks, TaskRole::Active, 1);

    let standby_replicas = standby_replicas.min(placement.processes.len() - 1);
    tasks.retain(|task| task.subtopology.is_stateful);
    placement.set_quota(active_count + tasks.len() * standby_replicas);
    placement.place(&mut tasks, TaskRole::Standby, 1 + standby_replicas);
    placement.targets
}

fn list_tasks<'a>(members: &[MemberSpec], subtopologies: &'a [SubtopologySpec]) -> Vec<Task<'a>> {
    let mut candidates: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        let roles = member.target.iter().flat_map(|(key, partitions)| {
            partitions.iter().map(|it| ((&key.subtopology, *it), Affinity::Role(key.role)))
        });
        let states = member.offsets.iter().map(|((id, partition), offset)| {
            ((id, *partition), Affinity::StateOnDisk(Reverse(*offset)))
        });
        for (task, affinity) in roles.chain(states) {
            candidates.entry(task).or_default().push((affinity, index));
        }
    }
    let mut tasks = Vec::new();
    for subtopology in subtopologies {
        for partition in 0..subtopology.task_count {
            let candidates = candidates.remove(&(&subtopology.id, partition)).unwrap_or_default();
            tasks.push(Task { subtopology, partition, candidates, processes: Vec::new() });
        }
    }
    tasks
}

impl Process {
    fn load(&self) -> Load {
        let (member_task_count, member) = self.members.first().copied().unwrap_or_default();
        let tasks_per_million_members = self.task_count * 1_000_000 / self.members.len();
        Load { member_task_count, tasks_per_million_members, member }
    }
}

impl Placement {
    fn new(members: &[MemberSpec]) -> Self {
        let mut placement = Self::default();
        let mut indexes = BTreeMap::new();
        for (index, member) in members.iter().enumerate() {
            let process = *indexes.entry(&member.process_id).or_insert(placement.processes.len());
            placement.processes.resize_with(indexes.len(), Process::default);
            placement.processes[process].members.insert((0, index));
            placement.member_processes.push(process);
            placement.task_counts.push(0);
            placement.targets.push(Tasks::new());
        }
        placement.loads = placement.processes.iter().map(Process::load).collect();
        placement
    }

    fn set_quota(&mut self, task_count: usize) {
        self.quota = task_count / self.targets.len();
        let above_quota = self.task_counts.iter().filter(|count| **count > self.quota).count();
        self.remainder = (task_count % self.targets.len()).saturating_sub(above_quota);
    }

    /// Gives out each task in `role` until `process_count` processes have it.
    fn place(&mut self, tasks: &mut [Task<'_>], role: TaskRole, process_count: usize) {
        // In this order a member that has too many keeps some tasks of each subtopology.
        tasks.compact_sort_by_key(|task| task.partition);
        for is_owners_turn in [true, false] {
            for task in tasks.iter_mut() {
                while task.processes.len() < process_count
                    && let Some((affinity, _, member)) = self.best_candidate(task)
                    && (!is_owners_turn || affinity <= Affinity::Role(role))
                {
                    self.give(task, role, member);
                }
            }
        }
        // In this order each subtopology is spread over the members.
        tasks.compact_sort_by(|a, b| a.subtopology.id.cmp(&b.subtopology.id));
        for task in tasks {
            while task.processes.len() < process_count
                && let Some(load) = self.loads.iter().find(|it| self.may_hold(it.member, task))
            {
                self.give(task, role, load.member);
            }
        }
    }

    /// The affinity, the number of tasks and the index of the best candidate that has room.
    fn best_candidate(&self, task: &Task<'_>) -> Option<(Affinity, usize, usize)> {
        let count_max = self.quota + usize::from(self.remainder > 0);
        let all =
            task.candidates.iter().map(|&(affinity, it)| (affinity, self.task_counts[it], it));
        all.filter(|(_, count, member)| *count < count_max && self.may_hold(*member, task)).min()
    }

    fn may_hold(&self, member: usize, task: &Task<'_>) -> bool {
        !task.processes.contains(&self.member_processes[member])
    }

    fn give(&mut self, task: &mut Task<'_>, role: TaskRole, member: usize) {
        let (count, process) = (self.task_counts[member], self.member_processes[member]);
        task.processes.push(process);
        let key = role.key(&task.subtopology.id);
        self.targets[member].entry(key).or_default().insert(task.partition);
        self.task_counts[member] += 1;
        self.remainder = self.remainder.saturating_sub(usize::from(count == self.quota));
        let process = &mut self.processes[process];
        self.loads.remove(&process.load());
        process.members.remove(&(count, member));
        process.members.insert((count + 1, member));
        process.task_count += 1;
        self.loads.insert(process.load());
    }
}

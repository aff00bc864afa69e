//! A broker's part in balancing: it measures its directories for the controller, and evens them out.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::common::{BrokerId, CompactSort, IntoBTree, TopicPartition};
use ottla_config::ReplicationKeys;
use ottla_controller::{
    DiskReport, LogSize, PlanBroker, PlanPartition, PlanScope, PlanSpace, plan_replicas,
};
use ottla_metadata::Image;
use ottla_replica::{LogDescription, OnlineDirDescription, Replicas};

/// A directory that is crowded in more surveys in a row cannot evict, as while the bucket is away.
const CROWDED_SURVEYS_MAX: u32 = 5;

struct Directory {
    path: String,
    /// `None` if it takes no new replicas.
    space: Option<PlanSpace>,
    stray_bytes: u64,
    logs: Vec<LogDescription>,
}

pub(super) struct DiskSurveyor {
    id: BrokerId,
    replicas: Arc<Replicas>,
    /// By path, in how many of the last surveys in a row a directory was crowded.
    crowded_counts: BTreeMap<String, u32>,
}

impl DiskSurveyor {
    pub fn new(id: BrokerId, replicas: &Arc<Replicas>) -> Self {
        Self { id, replicas: replicas.clone(), crowded_counts: BTreeMap::new() }
    }

    /// Blocks on the disks.
    pub fn survey(&mut self, image: &Image, keys: &ReplicationKeys) -> DiskReport {
        let dirs = self.measure(keys.balancer_disk_free_percent as u64);
        if let Some((name, path)) = find_relief(&dirs, keys).filter(|_| self.is_calm(image)) {
            match self.replicas.lifecycle.move_replica(name, path) {
                Ok(()) => {
                    tracing::info!(partition = %name, to = path, "the balancer relieves a full directory")
                }
                Err(error) => {
                    tracing::debug!(partition = %name, %error, "cannot relieve a full directory")
                }
            }
        }
        self.replicas.log_dirs.direct_moves_to(&Vec::from_iter(roomy(&dirs).map(|it| &*it.path)));
        let is_arriving = |name: &TopicPartition| {
            let partition = image.topic(&name.topic).and_then(|it| it.partition(name.partition));
            partition.is_some_and(|it| it.adding_replicas.contains(&self.id))
        };
        to_report(&dirs, image, is_arriving)
    }

    /// A replica that is on its way here may need the same room.
    fn is_calm(&self, image: &Image) -> bool {
        !image.node_marks().is_marked(self.id)
            && image.topics().partitions().all(|it| !it.2.adding_replicas.contains(&self.id))
    }

    fn measure(&mut self, free_percent: u64) -> Vec<Directory> {
        let (log_dirs, mut dirs) = (&self.replicas.log_dirs, Vec::new());
        for description in log_dirs.describe(None) {
            let (path, Some(mut dir)) = (description.path, description.online) else { continue };
            let crowded_count = self.crowded_counts.entry(path.clone()).or_default();
            *crowded_count = if dir.is_crowded { crowded_count.saturating_add(1) } else { 0 };
            if *crowded_count > CROWDED_SURVEYS_MAX {
                dir.logs.iter_mut().for_each(|it| it.evictable_bytes = 0);
            }
            let leftovers = log_dirs.leftovers(&path);
            let is_open = !dir.is_cordoned && !dir.refuses_new_logs;
            let space = is_open.then(|| space_of(&dir, leftovers.deleted_bytes, free_percent));
            dirs.push(Directory {
                path,
                space,
                stray_bytes: leftovers.stray_bytes,
                logs: dir.logs,
            });
        }
        dirs
    }
}

fn size_of(log: &LogDescription) -> LogSize {
    LogSize { size_bytes: log.size_bytes, evictable_bytes: log.evictable_bytes }
}

fn space_of(dir: &OnlineDirDescription, deleted_bytes: u64, free_percent: u64) -> PlanSpace {
    let used_bytes: u64 = dir.logs.iter().map(|it| size_of(it).kept_bytes()).sum();
    let evictable_bytes: u64 = dir.logs.iter().map(|it| it.evictable_bytes).sum();
    let free_bytes = dir.space.usable_bytes.saturating_add(evictable_bytes);
    let margin_bytes = dir.reserve_bytes.max(dir.space.total_bytes / 100 * free_percent);
    let capacity_bytes =
        free_bytes.saturating_add(used_bytes + deleted_bytes).saturating_sub(margin_bytes);
    PlanSpace {
        capacity_bytes,
        ..PlanSpace::new(used_bytes, free_bytes.saturating_sub(margin_bytes))
    }
}

/// The directories with at least half the room of the roomiest.
fn roomy(dirs: &[Directory]) -> impl Iterator<Item = &Directory> {
    let room_bytes_max =
        dirs.iter().filter_map(|it| it.space).map(|it| it.room_bytes).max().unwrap_or(0);
    dirs.iter()
        .filter(move |dir| dir.space.is_some_and(|it| it.room_bytes >= room_bytes_max.div_ceil(2)))
}

fn to_report(
    dirs: &[Directory],
    image: &Image,
    is_arriving: impl Fn(&TopicPartition) -> bool,
) -> DiskReport {
    let mut logs = Vec::from_iter(dirs.iter().flat_map(|it| &it.logs).filter(|it| !it.is_future));
    logs.compact_sort_by_key(|it| Reverse(it.size_bytes));
    let largest = logs.iter().take(DiskReport::LOGS_MAX).filter_map(|it| {
        Some(((image.topics().id(&it.partition.topic)?, it.partition.partition), size_of(it)))
    });
    let mut space = PlanSpace::sum(dirs.iter().filter_map(|it| it.space));
    let receiving = dirs.iter().filter(|dir| dir.logs.iter().any(|it| is_arriving(&it.partition)));
    let rooms = roomy(dirs).chain(receiving).filter_map(|it| it.space).map(|it| it.room_bytes);
    space.replica_bytes_max = rooms.min().unwrap_or(0);
    // A move between the directories has yet to take its room.
    let futures = dirs.iter().flat_map(|it| &it.logs).filter(|it| it.is_future);
    let moving = futures.map(|it| &it.partition).into_btree_set();
    space.take(
        logs.iter().filter(|it| moving.contains(&it.partition)).map(|it| it.size_bytes).sum(),
    );
    DiskReport {
        space,
        stray_bytes: dirs.iter().filter(|it| it.space.is_some()).map(|it| it.stray_bytes).sum(),
        log_sizes: largest.into_btree_map(),
        other_log_bytes: logs.get(DiskReport::LOGS_MAX).map_or(0, |it| it.size_bytes),
    }
}

/// The largest log that should move to another directory, with that one's path. One moves at a time.
fn find_relief<'a>(
    dirs: &'a [Directory],
    keys: &ReplicationKeys,
) -> Option<(&'a TopicPartition, &'a str)> {
    let logs = || {
        (0..).map(BrokerId).zip(dirs).flat_map(|(id, dir)| dir.logs.iter().map(move |it| (id, it)))
    };
    if dirs.len() < 2 || logs().any(|(_, log)| log.is_future) {
        return None;
    }
    let places = (0..).map(BrokerId).zip(dirs).map(|(id, dir)| PlanBroker {
        id,
        rack: None,
        space: dir.space,
    });
    let replicas = Vec::from_iter(logs().map(|(id, log)| PlanPartition {
        topic: "",
        replicas: vec![id],
        offline: Vec::new(),
        factor: 1,
        size_bytes: size_of(log).kept_bytes(),
        // The copy would take all of a tiered log, and evicts nothing until it is complete.
        is_pinned: log.evictable_bytes > 0
            || keys.balancer_excluded_topics.iter().any(|it| **it == *log.partition.topic),
    }));
    let planned = plan_replicas(&Vec::from_iter(places), &replicas, PlanScope::Relief);
    let moves = logs().zip(planned).filter(|((from, _), to)| *from != to[0]);
    let ((_, log), to) = moves.max_by_key(|((_, log), _)| log.size_bytes)?;
    Some((&log.partition, &dirs[to[0].0 as usize].path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::DiskSpace;
    use ottla_config::BrokerConfig;

    fn log(index: i32, size_bytes: u64, evictable_bytes: u64) -> LogDescription {
        let partition = TopicPartition::new("t", index);
        LogDescription { partition, size_bytes, evictable_bytes, offset_lag: 0, is_future: false }
    }

    /// A disk of 1 000 bytes, of which 150 are to stay free.
    fn directory(path: &str, logs: &[LogDescription], deleted_bytes: u64) -> Directory {
        let usable_bytes = 1000 - deleted_bytes - logs.iter().map(|it| it.size_bytes).sum::<u64>();
        let dir = OnlineDirDescription {
            reserve_bytes: 10,
            space: DiskSpace { total_bytes: 1000, usable_bytes },
            is_cordoned: false,
            refuses_new_logs: false,
            is_crowded: false,
            logs: logs.to_vec(),
        };
        let space = Some(space_of(&dir, deleted_bytes, 15));
        Directory { path: path.into(), space, stray_bytes: 0, logs: dir.logs }
    }

    #[test]
    fn what_can_be_evicted_is_room_and_what_awaits_removal_is_only_capacity() {
        let space = directory("/a", &[log(0, 700, 600)], 200).space.unwrap();
        assert_eq!((space.used_bytes, space.room_bytes, space.capacity_bytes), (100, 550, 850));
    }

    #[test]
    fn a_replica_must_fit_into_each_directory_that_may_get_it() {
        let dirs = [("/a", 800), ("/b", 100), ("/c", 0)];
        let dirs = [0, 1, 2].map(|it| directory(dirs[it].0, &[log(it as i32, dirs[it].1, 0)], 0));
        let space = |index| to_report(&dirs, &Image::default(), |it| it.partition == index).space;
        assert_eq!((space(2).room_bytes, space(2).replica_bytes_max), (1650, 750));
        assert_eq!(space(0).replica_bytes_max, 50);
    }

    #[test]
    fn a_full_directory_gives_its_largest_log_to_an_emptier_one_and_then_waits() {
        let mut keys = BrokerConfig::default().replication;
        let full = || directory("/a", &[log(0, 200, 0), log(1, 400, 0), log(2, 200, 0)], 0);
        let dirs = [full(), directory("/b", &[], 0)];
        assert_eq!(find_relief(&dirs, &keys), Some((&TopicPartition::new("t", 1), "/b")));
        let future = LogDescription { is_future: true, ..log(1, 0, 0) };
        assert_eq!(find_relief(&[full(), directory("/b", &[future], 0)], &keys), None);
        let half_empty = directory("/a", &[log(0, 200, 0), log(2, 200, 0)], 0);
        assert_eq!(find_relief(&[half_empty, directory("/b", &[], 0)], &keys), None);
        keys.balancer_excluded_topics = vec!["t".into()];
        assert_eq!(find_relief(&dirs, &keys), None);
    }
}

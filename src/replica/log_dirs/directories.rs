//! The node's log directories (JBOD): which log is in which, which one a new log goes to, what
//! clients are told of them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use arc_swap::ArcSwap;
use uuid::Uuid;

use super::housekeeping::DeletedFiles;
use super::replicas::{Dir, OwnedLog, Replicas, ReplicasConfig, lock};
use super::topics::Topic;
use crate::common::{BrokerId, Offset, TopicId, TopicPartition, format_uuid};
use crate::config::TopicConfig;
use crate::env::{DiskSpace, Env};
use crate::metadata::Image;
use crate::protocol::batch::BatchHeader;
use crate::storage::{DiskError, LoadLogsParams, LoadedLog, Log, LogConfig, LogDir, StorageError};

/// The directory of a replica whose log may lie in one that is offline since the start.
pub(super) const NO_DIR: usize = usize::MAX;

/// Kafka keeps the first ids for directories that nobody knows (`DirectoryId`).
const RESERVED: u128 = 100;

/// What no replica has taken yet.
#[derive(Default)]
pub(super) struct Unclaimed {
    /// A directory that this node had when it stopped is not here: a log may be in it that is in no
    /// other.
    pub is_short: bool,
    /// Logs found on disk that no topic of the image has claimed.
    pub found: HashMap<TopicPartition, Vec<Found>>,
    /// Directories asked for before the partition was there.
    pub preferred: HashMap<TopicPartition, usize>,
}

/// A log on disk.
pub(super) struct Found {
    pub dir: usize,
    pub is_future: bool,
    pub topic_id: Option<TopicId>,
    pub log: OwnedLog,
    pub high_watermark: Offset,
}

/// The logs of one replica.
pub(super) struct Claimed {
    pub log: Option<Found>,
    pub future: Option<Found>,
}

/// All directories with what is in them.
pub(super) struct Opened {
    pub dirs: Vec<Dir>,
    pub unclaimed: Unclaimed,
    pub is_clean: bool,
    /// Paths of those whose logs could not be read.
    pub dead: Vec<String>,
}

/// Opens all logs in `dirs`. A directory that fails is left out while another one works.
pub(super) fn open(
    env: &Env,
    (config, image): (&ReplicasConfig, &Image),
    dirs: Vec<LogDir>,
    last_broker_epoch: Option<i64>,
) -> Result<Opened, StorageError> {
    let (mut unclaimed, mut is_clean) = (Unclaimed::default(), true);
    let (mut opened, mut dead, mut failed) = (Vec::with_capacity(dirs.len()), Vec::new(), None);
    for logs in dirs {
        let cells = Mutex::new(HashMap::new());
        let cell = |name: &TopicPartition| {
            let of_topic = initial_log_config(&config.topic_defaults, image, name);
            let cell = Arc::new(ArcSwap::from_pointee(of_topic));
            lock(&cells).insert(name.clone(), cell.clone());
            cell
        };
        let absolute = env.files.absolute(logs.path());
        let path = absolute.as_deref().unwrap_or(logs.path()).display().to_string();
        let now_ms = env.clock.wall_ms();
        let threads = config.recovery_threads;
        let loading = LoadLogsParams { last_broker_epoch, now_ms, threads, config: &cell };
        logs.set_producer_expiration(config.directories.producer_expiration_ms);
        let found = match logs.load(&loading) {
            Ok(found) => found,
            Err(StorageError::Disk(error)) if !error.is_shortage() => {
                tracing::error!(dir = path, %error, "log directory offline");
                dead.push(path);
                failed = Some(error);
                continue;
            }
            Err(error) => return Err(error),
        };
        is_clean &= found.had_clean_shutdown;
        let held = AtomicUsize::new(found.logs.len());
        let mut cells = lock(&cells);
        for LoadedLog { partition, topic_id, log, high_watermark, is_future } in found.logs {
            let log = OwnedLog { log, config: cells.remove(&partition).unwrap_or_default() };
            let dir = opened.len();
            let found = Found { dir, is_future, topic_id, log, high_watermark };
            unclaimed.found.entry(partition).or_default().push(found);
        }
        drop(cells);
        let deleted = found
            .deleted
            .into_iter()
            .map(|log| (env.clock.now(), DeletedFiles::Log(log)))
            .collect();
        opened.push(Dir {
            logs,
            path,
            held,
            offline: AtomicBool::new(false),
            flusher: OnceLock::new(),
            deleted: Mutex::new(deleted),
        });
    }
    if let Some(error) = failed.filter(|_| opened.is_empty()) {
        return Err(error.into());
    }
    let ids: Vec<Uuid> = opened.iter().map(|dir| dir.logs.directory_id()).collect();
    let had = image.broker(config.broker_id).map_or(&[] as &[Uuid], |node| &node.log_dirs);
    unclaimed.is_short = had.iter().any(|id| !ids.contains(id));
    report_missing_dirs((config.broker_id, image), &ids, &unclaimed);
    Ok(Opened { dirs: opened, unclaimed, is_clean, dead })
}

/// Names the directories that are not here though partitions are in them.
fn report_missing_dirs((node, image): (BrokerId, &Image), here: &[Uuid], unclaimed: &Unclaimed) {
    let mut missing: BTreeMap<Uuid, Vec<TopicPartition>> = BTreeMap::new();
    for topic in image.topics().iter() {
        for (index, partition) in &topic.partitions {
            let directory = partition.replica_directory(node);
            if !Replicas::is_assigned_directory(directory) || here.contains(&directory) {
                continue;
            }
            let name = TopicPartition { topic: topic.name.clone(), partition: *index };
            if !unclaimed.found.contains_key(&name) {
                missing.entry(directory).or_default().push(name);
            }
        }
    }
    for (directory, partitions) in missing {
        let (count, first) = (partitions.len(), &partitions[0]);
        if directory == Replicas::LOST_DIRECTORY_ID {
            // Kafka before 3.7 says of no log where it is. One that it had still to make, when it was
            // killed, is nowhere either.
            tracing::error!(
                partitions = count, %first,
                "partitions have their logs in no directory of `log.dirs` and are offline; if Kafka had no \
                 other directory they were never written to: delete their topics and make them again"
            );
            continue;
        }
        tracing::error!(
            directory.id = format_uuid(directory), partitions = count, %first,
            "a log directory is missing, what is in it is offline until `log.dirs` has it again"
        );
    }
}

/// What a log is opened with, before the image is followed. Of an unknown topic holes in the offsets
/// may be compaction's.
fn initial_log_config(defaults: &TopicConfig, image: &Image, name: &TopicPartition) -> LogConfig {
    let own = image.topic_configs(&name.topic).map(|own| own.iter());
    let own = own.into_iter().flatten().map(|(key, value)| (&**key, &**value));
    let mut opening = super::publish::log_config(&defaults.with_stored(own));
    opening.compacted |= image.topic(&name.topic).is_none();
    opening
}

/// What clients are told of one directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDirDescription {
    /// Absolute.
    pub path: String,
    /// `None`: offline.
    pub online: Option<OnlineDirDescription>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OnlineDirDescription {
    pub space: DiskSpace,
    pub is_cordoned: bool,
    /// By partition.
    pub logs: Vec<LogDescription>,
}

/// One log in a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDescription {
    pub partition: TopicPartition,
    pub size_bytes: u64,
    /// Of a future log: behind the current one. Of a current one: behind the high watermark.
    pub offset_lag: Offset,
    pub is_future: bool,
}

impl Replicas {
    /// Id of a directory that holds a log and is gone, and nobody knows which it is.
    pub const LOST_DIRECTORY_ID: Uuid = Uuid::from_u128(2);

    /// Whether the image says with this id that a replica has a log in some directory; otherwise none
    /// was assigned yet, or not told.
    pub fn is_assigned_directory(directory: Uuid) -> bool {
        directory == Self::LOST_DIRECTORY_ID || directory.as_u128() >= RESERVED
    }

    /// Sizes and lags of the logs of these partitions in all directories; `None`: of all.
    /// Looks at the file systems: blocks.
    pub fn describe_dirs(&self, only: Option<&HashSet<TopicPartition>>) -> Vec<LogDirDescription> {
        let mut logs: Vec<Vec<LogDescription>> = vec![Vec::new(); self.dirs.len()];
        for partition in self.partitions() {
            let name = partition.name();
            if only.is_some_and(|only| !only.contains(&name)) {
                continue;
            }
            partition.with_state(|state, _| {
                let Some(log) = &state.log else { return };
                let end = log.end_offset();
                logs[partition.dir_index()].push(LogDescription {
                    partition: name.clone(),
                    size_bytes: log.size_bytes(),
                    offset_lag: (state.high_watermark - end).max(0),
                    is_future: false,
                });
                if let Some(future) = &state.future {
                    logs[future.dir].push(LogDescription {
                        partition: name,
                        size_bytes: future.log.size_bytes(),
                        offset_lag: end - future.log.end_offset(),
                        is_future: true,
                    });
                }
            });
        }
        let living = self.dirs.iter().enumerate().zip(logs).map(|((at, dir), mut logs)| {
            logs.sort_by(|a, b| a.partition.cmp(&b.partition));
            let path = dir.path.clone();
            if self.is_offline(at) {
                return LogDirDescription { path, online: None };
            }
            match self.env().files.disk_space(dir.logs.path()) {
                Ok(space) => LogDirDescription {
                    path,
                    online: Some(OnlineDirDescription {
                        space,
                        is_cordoned: self.is_cordoned(at),
                        logs,
                    }),
                },
                Err(source) => {
                    let error =
                        DiskError { operation: "measure", path: path.clone().into(), source };
                    self.handle_dir_error(at, &error);
                    LogDirDescription { path, online: None }
                }
            }
        });
        let dead = self.config.unopened_dirs.iter().cloned();
        living.chain(dead.map(|path| LogDirDescription { path, online: None })).collect()
    }

    pub(super) fn is_offline(&self, dir: usize) -> bool {
        self.dirs.get(dir).is_none_or(|dir| dir.offline.load(Ordering::Acquire))
    }

    pub(super) fn has_offline_dirs(&self) -> bool {
        !self.config.unopened_dirs.is_empty()
            || (0..self.dirs.len()).any(|dir| self.is_offline(dir))
    }

    fn dir_with_id(&self, id: Uuid) -> Option<usize> {
        self.dirs.iter().position(|dir| dir.logs.directory_id() == id)
    }

    /// Whether a replica without a log here may have one in a directory that does not work, or is
    /// not in the configuration.
    pub(super) fn may_be_offline(&self, assigned: Uuid, is_short: bool, is_start: bool) -> bool {
        match self.dir_with_id(assigned) {
            Some(dir) => self.is_offline(dir),
            None if Self::is_assigned_directory(assigned) => true,
            // Nobody was told yet where it is, if it is not new.
            None => is_start && (is_short || self.has_offline_dirs()),
        }
    }

    /// The directory asked for, else the one that the image assigned, else the working one with
    /// the fewest logs. A cordoned one is the last resort: the controller may not have known yet.
    pub(super) fn dir_for(&self, assigned: Uuid, asked: Option<usize>) -> usize {
        let works = |dir: &usize| !self.is_offline(*dir);
        if let Some(dir) = asked.or_else(|| self.dir_with_id(assigned)).filter(works) {
            return dir;
        }
        let held = |at: usize| self.dirs[at].held.load(Ordering::Relaxed);
        (0..self.dirs.len())
            .min_by_key(|at| (self.is_offline(*at), self.is_cordoned(*at), held(*at)))
            .unwrap_or(NO_DIR)
    }

    /// Takes what is on disk of a replica, and finishes a move that was cut off between its two
    /// renames: the image was told before them which directory shall have the log.
    /// - `is_elsewhere`: the log itself may be in a directory that is not here.
    /// - `is_new`: the partition was made just now; there is no log of it yet.
    pub(super) fn claim(
        &self,
        (name, topic): (&TopicPartition, &Topic),
        assigned: Uuid,
        (is_elsewhere, is_new): (bool, bool),
        unclaimed: &mut Unclaimed,
    ) -> Claimed {
        let all = unclaimed.found.remove(name).unwrap_or_default();
        // Others are of a topic of this name that was deleted while this node was down.
        let is_this = |found: &Found| match found.topic_id {
            Some(id) => id.is_near_match(topic.id),
            None => !is_new,
        };
        let (mine, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_this);
        others.iter().for_each(|found| self.put_away(name, found, None));
        let (mut futures, mut logs): (Vec<_>, Vec<_>) =
            mine.into_iter().partition(|found| found.is_future);
        let is_assigned = |found: &Found| self.dir_with_id(assigned) == Some(found.dir);
        // One that never had a record is no replica of one that has some: it was made for want of it.
        let end = |found: &Found| found.log.log.end_offset();
        logs.sort_by_key(|found| (end(found) == 0, !is_assigned(found), Reverse(end(found))));
        futures.sort_by_key(|found| !is_assigned(found));
        let (mut logs, mut futures) = (logs.into_iter(), futures.into_iter());
        let mut log = logs.next();
        let is_true = log.as_ref().is_some_and(is_assigned);
        logs.for_each(|twice| self.put_away(name, &twice, log.as_ref().filter(|_| is_true)));
        let mut future = futures.next();
        let is_whole = future.as_ref().is_some_and(is_assigned);
        if log.is_none() && (is_whole || !is_elsewhere) {
            // Where the log itself is nowhere, what a move had copied of it is all there is.
            log = future.take().and_then(|found| self.promote_found(name, found));
        }
        futures.for_each(|found| self.put_away(name, &found, log.as_ref()));
        if let Some(useless) =
            future.take_if(|found| log.as_ref().is_some_and(|log| log.dir == found.dir))
        {
            self.put_away(name, &useless, log.as_ref());
        }
        let log = log.map(|found| self.with_topic_id(topic, found));
        Claimed { log, future }
    }

    /// Takes a log that no replica has out of its directory. It is deleted if it has no records, or
    /// if `kept`, which the image knows as the replica, has them too; otherwise it is set aside.
    fn put_away(&self, name: &TopicPartition, found: &Found, kept: Option<&Found>) {
        let (dir, log) = (found.dir, &found.log.log);
        if log.size_bytes() == 0
            || kept.is_some_and(|kept| contains_last_batch_of(&kept.log.log, log))
        {
            return self.delete_log(name, dir, log);
        }
        match self.dirs[dir].logs.mark_stray(name, log) {
            Ok(to) => {
                self.dirs[dir].held.fetch_sub(1, Ordering::Relaxed);
                self.dirs_changed.store(true, Ordering::Release);
                let (to, end) = (to.display(), log.end_offset());
                tracing::warn!(
                    partition = %name, %to, end,
                    "a second log of a partition, or one of a deleted topic, is set aside"
                );
            }
            Err(error) => self.handle_dir_error(dir, &error),
        }
    }

    fn promote_found(&self, name: &TopicPartition, found: Found) -> Option<Found> {
        match self.dirs[found.dir].logs.promote_future(name, &found.log.log) {
            Ok(()) => {
                self.dirs_changed.store(true, Ordering::Release);
                Some(found)
            }
            Err(error) => {
                self.handle_dir_error(found.dir, &error);
                // It serves under the name that it has, and the next start renames it.
                error.is_transient().then_some(found)
            }
        }
    }

    /// The log with the topic's id in its `partition.metadata`, should that be lost or damaged.
    fn with_topic_id(&self, topic: &Topic, mut found: Found) -> Found {
        if let Some(id) = found.topic_id.filter(|id| *id != topic.id) {
            let (dir, topic) = (&self.dirs[found.dir].path, &*topic.name);
            tracing::error!(dir, topic, %id, "a topic id is damaged in partition.metadata");
        }
        if found.topic_id != Some(topic.id)
            && let Err(error) = self.dirs[found.dir].logs.set_topic_id(&mut found.log.log, topic.id)
        {
            self.handle_dir_error(found.dir, &error);
        }
        found
    }
}

/// Whether `kept` has the last batch of `log` at its place, and so all before it.
fn contains_last_batch_of(kept: &Log, log: &Log) -> bool {
    let last = log.end_offset() - 1;
    let batch = |log: &Log| {
        let slices = log.read(last, log.end_offset(), 0, true).ok()?;
        let bytes = slices.read().ok()?;
        BatchHeader::parse(&bytes).ok().map(|header| (header.base_offset, header.crc))
    };
    batch(log).is_some_and(|end| batch(kept) == Some(end))
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;

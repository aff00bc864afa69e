//! The log directories of a node: opened at the start, told to the controller, given up one by one.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use super::error::NodeError;
use super::{MemoryBudget, descriptors, import, missing, quorum};
use crate::common::BrokerId;
use crate::config::BrokerConfig;
use crate::controller::{AssignDirectoriesParams, ControllerHandle, FailDirectoriesParams};
use crate::env::{Env, Files, Tasks};
use crate::metadata::Image;
use crate::protocol::records::metadata::MetadataRecord;
use crate::replica::{AssignDirsCallback, Replicas, ReplicasConfig, ReportFailedDirsCallback};
use crate::storage::{LockedDir, LogDir, LogDirOptions, LogDirOwner, StorageError};
use crate::telemetry::Metrics;

/// What the start found.
pub struct OpenedDirs {
    /// At least one.
    pub dirs: Vec<LogDir>,
    /// Those that the system would not let us use, as absolute paths.
    pub offline: Vec<String>,
    pub metadata: quorum::MetadataDir,
    /// What Kafka left, if these were its directories.
    pub imported: Option<import::ImportedMetadata>,
}

/// The directory whose loss ends the process, since the metadata is in it.
fn metadata_parent(config: &BrokerConfig) -> PathBuf {
    let first = || PathBuf::from(&config.log.directories()[0]);
    config.node.metadata_log_dir.as_ref().map_or_else(first, PathBuf::from)
}

/// The log directories, held and looked at; dropped, they are as they were.
struct LockedDirs {
    /// In the order of the configuration.
    dirs: Vec<LockedDir>,
    /// Those that the system would not let us use.
    offline: Vec<(PathBuf, StorageError)>,
    /// Who uses them.
    identity: LogDirOwner,
}

impl LockedDirs {
    fn lock(config: &BrokerConfig, env: &Env, parent: &Path) -> Result<Self, NodeError> {
        let node_id = BrokerId(config.node.node_id);
        let identity = LogDirOwner { cluster_id: config.ottla.cluster_id.clone(), node_id };
        let mut taken = Self { dirs: Vec::new(), offline: Vec::new(), identity };
        for path in config.log.directories().iter().map(PathBuf::from) {
            if taken.dirs.iter().any(|dir| dir.path() == path) {
                // Once with a slash at its end, once without.
                continue;
            }
            match LockedDir::acquire(&env.files, &path, &taken.identity) {
                Ok(dir) => taken.add(dir)?,
                Err(error) if is_disk_failure(&error) && path != parent => {
                    taken.offline.push((path, error));
                }
                Err(error) => return Err(error.into()),
            }
        }
        match taken.offline.pop() {
            Some((_, error)) if taken.dirs.is_empty() => Err(error.into()),
            last => {
                taken.offline.extend(last);
                Ok(taken)
            }
        }
    }

    fn add(&mut self, dir: LockedDir) -> Result<(), NodeError> {
        let (cluster_id, id) = (&dir.summary().cluster_id, dir.summary().directory_id);
        if cluster_id.is_some() {
            self.identity.cluster_id.clone_from(cluster_id);
        }
        let is_copy = |other: &&LockedDir| id.is_some() && other.summary().directory_id == id;
        if let Some(other) = self.dirs.iter().find(is_copy) {
            let [one, other] = [other.path(), dir.path()].map(|path| path.display().to_string());
            return Err(NodeError::DuplicateDirectoryId { first: one, second: other });
        }
        self.dirs.push(dir);
        Ok(())
    }

    /// Where there is no metadata yet, these directories may not have been in use.
    /// - `is_begun`: its place was made ready for it.
    fn check_unused(&self, files: &Files, parent: &Path, is_begun: bool) -> Result<(), NodeError> {
        let has_metadata = |dir: &&LockedDir| {
            let names = files.list(&dir.path().join(quorum::DIR_NAME)).unwrap_or_default();
            // A killed start leaves the first file half written.
            let is_log = |name: &str| !name.starts_with('.') && !name.ends_with(".tmp");
            dir.path() != parent && names.iter().any(|entry| is_log(&entry.name))
        };
        let used = self.dirs.iter().find(|dir| dir.is_formatted()).filter(|_| !is_begun);
        match self.dirs.iter().find(has_metadata).or(used) {
            Some(used) => Err(NodeError::no_metadata(parent, used.path())),
            None => Ok(()),
        }
    }

    /// Kafka's tool leaves the same in every log directory, also where the metadata went to another.
    fn check_empty(&self, parent: &Path) -> Result<(), NodeError> {
        match self.dirs.iter().find(|dir| dir.summary().has_logs) {
            Some(used) => Err(NodeError::no_metadata(parent, used.path())),
            None => Ok(()),
        }
    }

    /// What Kafka or its tool has left.
    fn import(
        &self,
        files: &Files,
        parent: &Path,
    ) -> Result<Option<import::ImportedMetadata>, NodeError> {
        let found = |dir: &LockedDir| (dir.path().to_owned(), dir.summary().clone());
        let found: Vec<_> = self.dirs.iter().map(found).collect();
        let mut imported =
            import::read_kafka_metadata(self.identity.node_id, files, parent, &found)?;
        if let Some(import::ImportedMetadata::Cluster(records)) = &mut imported {
            self.dirs.iter().try_for_each(check_message_format)?;
            missing::mark_lost_replicas(records, self.identity.node_id, &found);
        }
        Ok(imported)
    }

    /// A directory without `meta.properties` is a new one, or one whose disk is not there: then the
    /// node had more than it has now.
    /// - `had`: what it registered last.
    fn check_no_disk_is_missing(&self, had: &[Uuid]) -> Result<(), NodeError> {
        let here: Vec<Uuid> =
            self.dirs.iter().filter_map(|dir| dir.summary().directory_id).collect();
        let missing = had.iter().filter(|id| !here.contains(id)).count();
        let new = self.dirs.iter().find(|dir| !dir.is_formatted());
        match new.filter(|_| had.is_empty() || missing > self.offline.len()) {
            Some(new) => Err(NodeError::EmptyDirectory { dir: new.path().display().to_string() }),
            None => Ok(()),
        }
    }

    /// Metadata in a directory without `meta.properties` does not say which cluster it is of, but it
    /// names log directories. These are all of one cluster, so it is enough that it knows one.
    fn check_same_cluster(&self, image: &Image, parent: &Path) -> Result<(), NodeError> {
        let is_here =
            |id: &Uuid| self.dirs.iter().any(|dir| dir.summary().directory_id == Some(*id));
        let registered = image.broker(self.identity.node_id).map(|node| node.log_dirs.to_vec());
        let mut known = registered.unwrap_or_default();
        if !known.iter().any(is_here) {
            // A directory that was offline at the last start is named only by its replicas.
            for record in image.to_records() {
                if let MetadataRecord::Partition(partition) = record {
                    known.extend(partition.directories.iter().copied());
                }
            }
            known.retain(|id| Replicas::is_assigned_directory(*id));
        }
        // Beside a dead directory, a start that was killed may have made one and not registered it.
        let is_used = |dir: &&LockedDir| {
            dir.summary().has_logs || (dir.is_formatted() && self.offline.is_empty())
        };
        match self.dirs.iter().find(is_used) {
            Some(used) if !known.is_empty() && !known.iter().any(is_here) => {
                let [dir, of] = [parent, used.path()].map(|path| path.display().to_string());
                Err(NodeError::ForeignMetadata { dir, log_dir: of })
            }
            _ => Ok(()),
        }
    }

    /// Opens them all; the one that holds the metadata is made first, so that a start that is killed
    /// is known for one.
    fn open(
        self,
        env: &Env,
        options: &LogDirOptions,
        parent: &Path,
    ) -> Result<(Vec<LogDir>, Vec<String>), NodeError> {
        let Self { dirs, offline: mut dead, mut identity } = self;
        let mut opened = Vec::with_capacity(dirs.len());
        let mut in_order: Vec<_> = dirs.into_iter().enumerate().collect();
        in_order.sort_by_key(|(_, dir)| dir.path() != parent);
        for (at, dir) in in_order {
            let path = dir.path().to_owned();
            match dir.open(&env.random, &identity, options) {
                Ok(dir) => {
                    identity.cluster_id = Some(dir.cluster_id().to_owned());
                    opened.push((at, dir));
                }
                Err(error) if is_disk_failure(&error) && path != parent => dead.push((path, error)),
                Err(error) => return Err(error.into()),
            }
        }
        opened.sort_by_key(|(at, _)| *at);
        let mut told = Vec::with_capacity(dead.len());
        for (path, error) in &dead {
            let absolute = env.files.absolute(path).unwrap_or(path.clone()).display().to_string();
            tracing::error!(dir = absolute, %error, "log directory offline");
            told.push(absolute);
        }
        match dead.pop() {
            Some((_, error)) if opened.is_empty() => Err(error.into()),
            _ => Ok((opened.into_iter().map(|(_, dir)| dir).collect(), told)),
        }
    }
}

/// Whether the node is to start without the directory. What the machine is short of ends the start
/// instead, since the directory would stay offline long after it has passed.
fn is_disk_failure(error: &StorageError) -> bool {
    matches!(error, StorageError::Disk(error) if !error.is_shortage())
}

fn check_message_format(dir: &LockedDir) -> Result<(), NodeError> {
    match dir.find_legacy_segment() {
        Ok(None) => Ok(()),
        Ok(Some(segment)) => Err(NodeError::Import {
            dir: dir.path().display().to_string(),
            reason: format!(
                "`{}` has messages in a format from before Kafka 0.11, which this version does not \
                 read; with Kafka, copy them to a new topic and delete the old one",
                segment.display()
            ),
        }),
        Err(error) => Err(StorageError::from(error).into()),
    }
}

/// Opens all log directories. One that fails is left out, unless it is the last one or holds the
/// metadata.
/// - `refuse`: what else is against a start, seen the metadata.
///
/// # Errors
/// [`NodeError`]; unless a disk failed nothing has changed then.
pub fn open(
    config: &BrokerConfig,
    env: &Env,
    refuse: impl FnOnce(&Image) -> Result<(), NodeError>,
) -> Result<OpenedDirs, NodeError> {
    let parent = metadata_parent(config);
    let taken = LockedDirs::lock(config, env, &parent)?;
    let home = taken.dirs.iter().find(|dir| dir.path() == parent);
    let (is_beside, is_made) = (home.is_none(), home.is_some_and(LockedDir::is_formatted));
    let mut metadata = quorum::MetadataDir::inspect(env, &parent, &taken.identity, is_beside)?;
    if metadata.is_fresh() {
        taken.check_unused(&env.files, &parent, is_made || metadata.is_prepared())?;
    } else if is_beside && !metadata.has_cluster_id() {
        taken.check_same_cluster(&metadata.image(), &parent)?;
    }
    let node = taken.identity.node_id;
    let imported = match metadata.is_fresh() {
        true => taken.import(&env.files, &parent)?,
        false => None,
    };
    let mut image = metadata.image();
    if let Some(import::ImportedMetadata::Cluster(records)) = &imported {
        let image = Arc::make_mut(&mut image);
        records.iter().for_each(|record| image.apply_record(record));
    }
    match image.broker(node) {
        Some(broker) => taken.check_no_disk_is_missing(&broker.log_dirs)?,
        None if metadata.is_fresh() => taken.check_empty(&parent)?,
        // An operator took it out of the cluster: it registers again.
        None => {}
    }
    refuse(&image)?;

    // From here on things change.
    let kafkas = image.broker(node).filter(|_| imported.is_some());
    metadata.create(env, kafkas.map(|broker| &**broker))?;
    if is_beside || (is_made && metadata.is_fresh()) {
        // A new log directory syncs its own names.
        metadata.sync_parent(env)?;
    }
    let options = LogDirOptions {
        open_segments_max: descriptors::segments_max(config.log.directories().len()),
        reserve_bytes: config.ottla.disk_reserve_bytes.map(i64::unsigned_abs),
        written_by_kafka: matches!(imported, Some(import::ImportedMetadata::Cluster(_))),
    };
    let (dirs, dead) = taken.open(env, &options, &parent)?;
    if let Some(home) = dirs.iter().find(|dir| dir.path() == parent) {
        metadata.set_directory_id(home.directory_id());
    }
    Ok(OpenedDirs { dirs, offline: dead, metadata, imported })
}

/// Opens the logs in all directories.
///
/// # Errors
/// [`NodeError`].
pub fn open_replicas(
    (config, image): (&BrokerConfig, &Image),
    env: &Env,
    metrics: &Arc<Metrics>,
    (dirs, dead_dirs): (Vec<LogDir>, Vec<String>),
    last_epoch: Option<i64>,
    budget: MemoryBudget,
) -> Result<Arc<Replicas>, NodeError> {
    let (parent, tasks) = (metadata_parent(config), env.tasks.clone());
    let settings = ReplicasConfig {
        broker_id: BrokerId(config.node.node_id),
        topic_defaults: config.topic_defaults.clone(),
        recovery_threads: if env.tasks.has_threads() {
            usize::try_from(config.log.recovery_threads).unwrap_or(1)
        } else {
            1
        },
        fetch_bytes_max: config.network.fetch_max_bytes,
        memory: budget.replica_limits(),
        session_slots: super::session_slots(config),
        directories: super::settings::directory_settings(config),
        unopened_dirs: dead_dirs,
        on_dir_failed: Box::new(move |dir, was_last| {
            abort_if_essential(&tasks, dir, was_last, &parent)
        }),
    };
    Ok(Replicas::open(settings, env.clone(), metrics.clone(), dirs, last_epoch, image)?)
}

/// Goes on while there is a directory left, and the metadata.
fn abort_if_essential(tasks: &Tasks, dir: &Path, was_last: bool, metadata: &Path) {
    let which = match (was_last, dir == metadata) {
        (true, _) => "last",
        (false, true) => "metadata",
        (false, false) => return,
    };
    tracing::error!(dir = %dir.display(), "the {which} log directory failed, stopping");
    tasks.abort_process();
}

/// Moves replicas between directories and keeps the controller in the picture, until dropped.
pub fn run_directory_tasks(
    replicas: Arc<Replicas>,
    controller: &ControllerHandle,
    broker: BrokerId,
) -> impl Future<Output = ()> + use<> {
    let tell_failed = failure_reporter(controller.clone(), broker);
    replicas.run_moves(assignment_reporter(controller.clone(), broker), tell_failed)
}

/// Tells the controller which directories this broker's replicas are in.
fn assignment_reporter(controller: ControllerHandle, broker: BrokerId) -> AssignDirsCallback {
    Box::new(move |replicas| {
        let controller = controller.clone();
        Box::pin(async move {
            let Some(node) = controller.image().broker(broker).cloned() else { return false };
            let wanted = replicas.len();
            let ask = AssignDirectoriesParams { broker, broker_epoch: node.epoch, replicas };
            match controller.submit(ask).await {
                Ok(Ok(known)) => known == wanted,
                Ok(Err(error)) => {
                    tracing::warn!(%error, "replica directories were not taken by the controller");
                    false
                }
                Err(error) => {
                    tracing::debug!(%error, "the controller was not told of replica directories");
                    false
                }
            }
        })
    })
}

/// Tells the controller which directories of this broker have failed.
fn failure_reporter(controller: ControllerHandle, broker: BrokerId) -> ReportFailedDirsCallback {
    Box::new(move |failed| {
        let controller = controller.clone();
        Box::pin(async move {
            loop {
                let Some(node) = controller.image().broker(broker).cloned() else { return false };
                let failed = failed.clone();
                let ask =
                    FailDirectoriesParams { broker, broker_epoch: node.epoch, failed_dirs: failed };
                match controller.submit(ask).await {
                    Ok(Ok(true)) => return true,
                    Ok(Ok(false)) => {}
                    Ok(Err(error)) => {
                        tracing::warn!(%error, "failed directories were not taken by the controller");
                        return false;
                    }
                    Err(error) => {
                        tracing::debug!(%error, "the controller was not told of failed directories");
                        return false;
                    }
                }
            }
        })
    })
}

#[cfg(test)]
#[path = "dirs_tests.rs"]
mod tests;

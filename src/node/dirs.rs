//! Opens a node's directories at startup. Everything is locked and validated before the first
//! write, so a rejected startup changes nothing on disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use super::controller_server::MetadataDir;
use super::error::NodeError;
use super::{NodeContext, descriptors, import, settings};
use crate::common::BrokerId;
use crate::config::{BrokerConfig, METADATA_DIR_NAME};
use crate::env::{Env, Files, Tasks};
use crate::metadata::Image;
use crate::protocol::records::metadata::MetadataRecord;
use crate::replica::{Replicas, ReplicasConfig, is_assigned_directory};
use crate::storage::{LockedDir, LogDir, LogDirOptions, LogDirOwner, StorageError};

/// The directories of `log.dirs`.
pub struct LogDirs {
    /// There is at least one.
    pub online: Vec<LogDir>,
    /// The absolute paths of the directories that failed with an I/O error.
    pub offline: Vec<String>,
}

/// The directories of a node, validated and opened.
pub struct OpenedDirs {
    pub log_dirs: LogDirs,
    pub metadata: MetadataDir,
    /// Kafka's metadata, if this is the first startup on directories that Kafka wrote or formatted.
    pub imported: Option<import::ImportedMetadata>,
}

/// The directory that holds the metadata log. The node cannot run without it.
fn metadata_parent(config: &BrokerConfig) -> PathBuf {
    let first = || PathBuf::from(&config.log.directories()[0]);
    config.node.metadata_log_dir.as_ref().map_or_else(first, PathBuf::from)
}

/// The log directories, locked and inspected but not yet modified.
struct LockedDirs {
    /// The usable directories, in the order of `log.dirs`.
    dirs: Vec<LockedDir>,
    /// The directories that failed with an I/O error.
    offline: Vec<(PathBuf, StorageError)>,
    /// The cluster and node to which all directories must belong.
    identity: LogDirOwner,
}

impl LockedDirs {
    fn lock(config: &BrokerConfig, env: &Env, parent: &Path) -> Result<Self, NodeError> {
        let node_id = BrokerId(config.node.node_id);
        let identity = LogDirOwner { cluster_id: config.ottla.cluster_id.clone(), node_id };
        let mut locked = Self { dirs: Vec::new(), offline: Vec::new(), identity };
        for path in config.log.directories().iter().map(PathBuf::from) {
            if locked.dirs.iter().any(|dir| dir.path() == path) {
                // The same path is configured with and without a trailing slash.
                continue;
            }
            match LockedDir::acquire(&env.files, &path, &locked.identity) {
                Ok(dir) => locked.add(dir)?,
                Err(error) if is_disk_failure(&error) && path != parent => {
                    locked.offline.push((path, error));
                }
                Err(error) => return Err(error.into()),
            }
        }
        match locked.offline.pop() {
            Some((_, error)) if locked.dirs.is_empty() => Err(error.into()),
            last => {
                locked.offline.extend(last);
                Ok(locked)
            }
        }
    }

    fn add(&mut self, dir: LockedDir) -> Result<(), NodeError> {
        let cluster_id = &dir.summary().cluster_id;
        let id = dir.summary().directory_id;
        if cluster_id.is_some() {
            self.identity.cluster_id.clone_from(cluster_id);
        }
        let is_copy = |other: &&LockedDir| id.is_some() && other.summary().directory_id == id;
        if let Some(original) = self.dirs.iter().find(is_copy) {
            let [first, second] =
                [original.path(), dir.path()].map(|path| path.display().to_string());
            return Err(NodeError::DuplicateDirectoryId { first, second });
        }
        self.dirs.push(dir);
        Ok(())
    }

    /// Called when `parent` has no metadata log. Fails if a log directory has been used before,
    /// because its metadata must then be somewhere else. For `is_prepared`, see
    /// [`MetadataDir::is_prepared`].
    fn check_unused(
        &self,
        files: &Files,
        parent: &Path,
        is_prepared: bool,
    ) -> Result<(), NodeError> {
        let has_metadata = |dir: &&LockedDir| {
            let names = files.list(&dir.path().join(METADATA_DIR_NAME)).unwrap_or_default();
            // A killed startup may have left a half-written `.tmp` file.
            let is_log = |name: &str| !name.starts_with('.') && !name.ends_with(".tmp");
            dir.path() != parent && names.iter().any(|entry| is_log(&entry.name))
        };
        let used = self.dirs.iter().find(|dir| dir.is_formatted()).filter(|_| !is_prepared);
        match self.dirs.iter().find(has_metadata).or(used) {
            Some(used) => Err(NodeError::no_metadata(parent, used.path())),
            None => Ok(()),
        }
    }

    /// Fails if any directory has logs. `kafka-storage format` leaves a bootstrap checkpoint in
    /// every directory, so finding only that does not prove that the cluster is new.
    fn check_empty(&self, parent: &Path) -> Result<(), NodeError> {
        match self.dirs.iter().find(|dir| dir.summary().has_logs) {
            Some(used) => Err(NodeError::no_metadata(parent, used.path())),
            None => Ok(()),
        }
    }

    /// Reads the metadata that Kafka or `kafka-storage format` left, if there is any.
    fn import(
        &self,
        files: &Files,
        parent: &Path,
    ) -> Result<Option<import::ImportedMetadata>, NodeError> {
        let summarize = |dir: &LockedDir| (dir.path().to_owned(), dir.summary().clone());
        let summaries: Vec<_> = self.dirs.iter().map(summarize).collect();
        let mut imported =
            import::read_kafka_metadata(self.identity.node_id, files, parent, &summaries)?;
        if let Some(import::ImportedMetadata::Cluster(records)) = &mut imported {
            self.dirs.iter().try_for_each(check_message_format)?;
            import::mark_lost_replicas(records, self.identity.node_id, &summaries);
        }
        Ok(imported)
    }

    /// A directory without `meta.properties` is either new or the mount point of an absent disk.
    /// Fails if it may be the latter, that is, if one of the `registered` directories is
    /// unaccounted for.
    fn check_no_disk_is_missing(&self, registered: &[Uuid]) -> Result<(), NodeError> {
        let present: Vec<Uuid> =
            self.dirs.iter().filter_map(|dir| dir.summary().directory_id).collect();
        let missing = registered.iter().filter(|id| !present.contains(id)).count();
        let new = self.dirs.iter().find(|dir| !dir.is_formatted());
        match new.filter(|_| registered.is_empty() || missing > self.offline.len()) {
            Some(new) => Err(NodeError::EmptyDirectory { dir: new.path().display().to_string() }),
            None => Ok(()),
        }
    }

    /// Fails if the metadata belongs to another cluster. Without a `meta.properties` it has no
    /// cluster id, so it is recognised by the directory ids in it. One match suffices, because the
    /// log directories are already known to share a cluster.
    fn check_same_cluster(&self, image: &Image, parent: &Path) -> Result<(), NodeError> {
        let is_present =
            |id: &Uuid| self.dirs.iter().any(|dir| dir.summary().directory_id == Some(*id));
        let registered = image.broker(self.identity.node_id).map(|node| node.log_dirs.to_vec());
        let mut known = registered.unwrap_or_default();
        if !known.iter().any(is_present) {
            // A directory that was offline at the last start is named only by its replicas.
            for record in image.to_records() {
                if let MetadataRecord::Partition(partition) = record {
                    known.extend(partition.directories.iter().copied());
                }
            }
            known.retain(|id| is_assigned_directory(*id));
        }
        // If another directory is offline, a killed startup may have formatted this one without
        // registering it.
        let is_used = |dir: &&LockedDir| {
            dir.summary().has_logs || (dir.is_formatted() && self.offline.is_empty())
        };
        match self.dirs.iter().find(is_used) {
            Some(used) if !known.is_empty() && !known.iter().any(is_present) => {
                let [dir, log_dir] = [parent, used.path()].map(|path| path.display().to_string());
                Err(NodeError::ForeignMetadata { dir, log_dir })
            }
            _ => Ok(()),
        }
    }

    /// Opens the directories, formatting new ones. The metadata's directory comes first, so that the
    /// next startup recognises an interrupted one.
    fn open(self, env: &Env, options: &LogDirOptions, parent: &Path) -> Result<LogDirs, NodeError> {
        let Self { dirs, mut offline, mut identity } = self;
        let mut opened = Vec::with_capacity(dirs.len());
        let mut in_order: Vec<_> = dirs.into_iter().enumerate().collect();
        in_order.sort_by_key(|(_, dir)| dir.path() != parent);
        for (index, dir) in in_order {
            let path = dir.path().to_owned();
            match dir.open(&env.random, &identity, options) {
                Ok(dir) => {
                    identity.cluster_id = Some(dir.cluster_id().to_owned());
                    opened.push((index, dir));
                }
                Err(error) if is_disk_failure(&error) && path != parent => {
                    offline.push((path, error))
                }
                Err(error) => return Err(error.into()),
            }
        }
        opened.sort_by_key(|(index, _)| *index);
        let mut offline_paths = Vec::with_capacity(offline.len());
        for (path, error) in &offline {
            let absolute = env.files.absolute(path).unwrap_or(path.clone()).display().to_string();
            tracing::error!(dir = absolute, %error, "log directory offline");
            offline_paths.push(absolute);
        }
        match offline.pop() {
            Some((_, error)) if opened.is_empty() => Err(error.into()),
            _ => Ok(LogDirs {
                online: opened.into_iter().map(|(_, dir)| dir).collect(),
                offline: offline_paths,
            }),
        }
    }
}

/// Whether the node should start with this directory offline. A shortage of descriptors or memory
/// fails the startup instead, since the directory would stay offline long after the shortage ends.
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

/// Opens all log directories. One that fails stays offline, unless it is the last one or holds the
/// metadata. `precondition` sees the metadata and may reject the startup before anything is
/// written.
///
/// # Errors
/// Nothing on disk has changed, unless the error is a disk failure.
pub fn open(
    config: &BrokerConfig,
    env: &Env,
    is_embedded: bool,
    precondition: impl FnOnce(&Image) -> Result<(), NodeError>,
) -> Result<OpenedDirs, NodeError> {
    let parent = metadata_parent(config);
    let locked = LockedDirs::lock(config, env, &parent)?;
    let metadata_home = locked.dirs.iter().find(|dir| dir.path() == parent);
    let is_dedicated = metadata_home.is_none();
    let is_formatted = metadata_home.is_some_and(LockedDir::is_formatted);
    let mut metadata = MetadataDir::inspect(env, &parent, &locked.identity, is_dedicated)?;
    if metadata.is_fresh() {
        locked.check_unused(&env.files, &parent, is_formatted || metadata.is_prepared())?;
    } else if is_dedicated && !metadata.has_cluster_id() {
        locked.check_same_cluster(&metadata.image(), &parent)?;
    }
    let node = locked.identity.node_id;
    let imported = match metadata.is_fresh() {
        true => locked.import(&env.files, &parent)?,
        false => None,
    };
    let mut image = metadata.image();
    if let Some(import::ImportedMetadata::Cluster(records)) = &imported {
        let image = Arc::make_mut(&mut image);
        records.iter().for_each(|record| image.apply_record(record));
    }
    match image.broker(node) {
        Some(broker) => locked.check_no_disk_is_missing(&broker.log_dirs)?,
        None if metadata.is_fresh() => locked.check_empty(&parent)?,
        // An operator unregistered this broker. It will register again.
        None => {}
    }
    precondition(&image)?;

    // All checks have passed. The first write follows.
    let kafka_registration = image.broker(node).filter(|_| imported.is_some());
    metadata.create(env, kafka_registration.map(|broker| &**broker))?;
    if is_dedicated || (is_formatted && metadata.is_fresh()) {
        // Formatting a new log directory syncs it anyway, so only these cases need it here.
        metadata.sync_parent(env)?;
    }
    let options = LogDirOptions {
        open_segments_max: descriptors::segments_max(config.log.directories().len(), is_embedded),
        reserve_bytes: config.ottla.disk_reserve_bytes.map(i64::unsigned_abs),
        written_by_kafka: matches!(imported, Some(import::ImportedMetadata::Cluster(_))),
    };
    let log_dirs = locked.open(env, &options, &parent)?;
    if let Some(metadata_home) = log_dirs.online.iter().find(|dir| dir.path() == parent) {
        metadata.set_directory_id(metadata_home.directory_id());
    }
    Ok(OpenedDirs { log_dirs, metadata, imported })
}

/// Opens the logs in all directories.
pub fn open_replicas(
    context: &NodeContext,
    config: &BrokerConfig,
    image: &Image,
    log_dirs: LogDirs,
    previous_epoch: Option<i64>,
) -> Result<Arc<Replicas>, NodeError> {
    let NodeContext { env, metrics, budget, .. } = context;
    let parent = metadata_parent(config);
    let tasks = env.tasks.clone();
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
        session_slots: settings::session_slots(config),
        directories: settings::directory_settings(config),
        unopened_dirs: log_dirs.offline,
        on_dir_failed: Box::new(move |dir, was_last| {
            abort_if_essential(&tasks, dir, was_last, &parent)
        }),
    };
    Ok(Replicas::open(
        settings,
        env.clone(),
        metrics.clone(),
        log_dirs.online,
        previous_epoch,
        image,
    )?)
}

/// Aborts the process if the failed directory was the last one or held the metadata.
fn abort_if_essential(tasks: &Tasks, dir: &Path, was_last: bool, metadata: &Path) {
    let which = match (was_last, dir == metadata) {
        (true, _) => "last",
        (false, true) => "metadata",
        (false, false) => return,
    };
    tracing::error!(dir = %dir.display(), "the {which} log directory failed, stopping");
    tasks.abort_process();
}

#[cfg(test)]
#[path = "dirs_tests.rs"]
mod tests;

//! Locks and reads the directories to export, and checks that they are complete and belong
//! together. Apart from `remove_clean_shutdown_marker`, nothing here writes.

use std::fmt::{self, Display};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use super::groups::sorted_entries;
use super::replacement::{self, BackupKind};
use crate::storage::directory::read_meta_properties;
use crate::storage::random_uuid;
use crate::{ToolError, ToolResult};
use ottla_base::common::{BrokerId, format_uuid};
use ottla_base::env::Files;
use ottla_config::METADATA_DIR_NAME;
use ottla_metadata::{Image, Publisher};
use ottla_quorum::StoredLog;
use ottla_storage::{
    LockedDir, LogDirError, LogDirOwner, MetaProperties, SEGMENT_LIST_PREFIX, StorageError,
};

/// A log directory or `metadata.log.dir`.
pub struct NodeDir {
    pub path: PathBuf,
    /// `None` in a directory that holds only Ottla's metadata log. That log has its own lock.
    pub meta: Option<MetaProperties>,
    locked: Option<LockedDir>,
    pub has_ottla_log: bool,
    /// Where the latest export put Ottla's metadata log.
    pub ottla_backup: Option<PathBuf>,
}

impl NodeDir {
    pub fn lock_all(files: &Files, paths: &[PathBuf]) -> ToolResult<Vec<Self>> {
        let mut dirs: Vec<Self> = Vec::new();
        for path in paths {
            if !dirs.iter().any(|dir| dir.path == *path) {
                dirs.push(Self::lock(files, path)?);
            }
        }
        Ok(dirs)
    }

    fn lock(files: &Files, path: &Path) -> ToolResult<Self> {
        let io_error = |error| ToolError::message(format!("{}: {error}", path.display()));
        let meta = read_meta_properties(files, path).map_err(io_error)?;
        let lock = |meta: &MetaProperties| {
            let owner = LogDirOwner { cluster_id: None, node_id: meta.node_id };
            LockedDir::acquire(files, path, &owner).map_err(|error| match error {
                StorageError::LogDir(LogDirError::InUse { .. }) => in_use_error(path),
                error => ToolError::message(error),
            })
        };
        let locked = meta.as_ref().map(lock).transpose()?;
        let ottla_backup = replacement::latest_backup(files, path, BackupKind::Ottla);
        let dir = Self {
            path: path.to_owned(),
            meta,
            locked,
            has_ottla_log: files.try_exists(&path.join(METADATA_DIR_NAME)).map_err(io_error)?,
            ottla_backup: ottla_backup.map_err(io_error)?,
        };
        if dir.meta.is_none() && !dir.has_ottla_log {
            return Err(dir.error("it has neither a meta.properties nor Ottla's metadata"));
        }
        Ok(dir)
    }

    pub fn error(&self, reason: impl Display) -> ToolError {
        ToolError::message(format!("Cannot export {self}: {reason}."))
    }

    pub fn directory_id(&self) -> Option<Uuid> {
        self.meta.as_ref()?.directory_id
    }

    /// Kafka trusts any marker, even one that Ottla had removed before a power loss.
    pub fn remove_clean_shutdown_marker(&self) -> ToolResult {
        let removed = self.locked.as_ref().map(LockedDir::remove_clean_shutdown_marker);
        removed.unwrap_or(Ok(())).map_err(|error| self.error(error))
    }

    /// Kafka would compact and delete segments without a look at these. If Ottla's first start after
    /// that is interrupted, its second would take them for lost.
    pub fn remove_segment_lists(&self, files: &Files) -> ToolResult {
        let logs = sorted_entries(files, &self.path, |_| true);
        let is_entry = |name: &str| name.starts_with(SEGMENT_LIST_PREFIX);
        let mut entries = logs.iter().flat_map(|log| sorted_entries(files, log, is_entry));
        entries.try_for_each(|path| files.remove_file(&path)).map_err(|error| self.error(error))
    }
}

impl Display for NodeDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.display().fmt(f)
    }
}

fn in_use_error(path: &Path) -> ToolError {
    ToolError::message(format!("{} is in use. Stop the node first.", path.display()))
}

/// A controller's directory, with the metadata log that is in it or was until an export.
pub struct ControllerDir<'a> {
    pub dir: &'a NodeDir,
    pub log: StoredLog,
    /// The id by which Kafka will know this controller. It must be the one in `meta.properties`.
    pub directory_id: Uuid,
    image: Arc<Image>,
}

impl<'a> ControllerDir<'a> {
    fn read(files: &Files, dir: &'a NodeDir, path: &Path, all: &[NodeDir]) -> ToolResult<Self> {
        let publisher = Arc::new(Publisher::new());
        let log = StoredLog::read(files, path, publisher.clone()).map_err(|error| match error {
            ottla_quorum::QuorumError::InUse { .. } => in_use_error(&dir.path),
            error => dir.error(error),
        })?;
        let log = log.ok_or_else(|| dir.error("its first startup did not finish"))?;
        if let Some(error) = publisher.failure().borrow().clone() {
            return Err(dir.error(error));
        }
        // Kafka refuses two directories with the same id.
        let is_unused = |id: &Uuid| all.iter().all(|other| other.directory_id() != Some(*id));
        let directory_id = dir.directory_id().or(Some(log.owner.directory_id).filter(is_unused));
        let directory_id = directory_id.unwrap_or_else(random_uuid);
        Ok(Self { dir, log, directory_id, image: publisher.image() })
    }
}

/// The controllers of a cluster that is not running, and the metadata that they will agree on.
pub struct StoppedCluster<'a> {
    pub id: String,
    /// The voters, and any other controllers whose directories were named.
    pub controllers: Vec<ControllerDir<'a>>,
    /// The index of the controller whose log would win an election. That log has every committed
    /// record, and its other records are those that its election would commit.
    newest: usize,
    pub image: Arc<Image>,
}

impl<'a> StoppedCluster<'a> {
    /// At least one of `dirs` must have Ottla's metadata log.
    pub fn read(files: &Files, dirs: &'a [NodeDir]) -> ToolResult<Self> {
        let mut controllers = Vec::new();
        for dir in dirs.iter().filter(|dir| dir.has_ottla_log) {
            let path = dir.path.join(METADATA_DIR_NAME);
            controllers.push(ControllerDir::read(files, dir, &path, dirs)?);
        }
        let exported = read_exported_controllers(files, dirs, &controllers)?;
        controllers.extend(exported);
        let newest = (0..controllers.len()).max_by_key(|index| controllers[*index].log.position);
        let newest = newest.unwrap_or_default();
        let image = controllers[newest].image.clone();
        let cluster = Self { id: cluster_id(dirs)?, controllers, newest, image };
        cluster.check_quorum()?;
        if let Some(topic) = cluster.image.topics().iter().find(|topic| topic.is_closed()) {
            return Err(cluster.controllers[newest].dir.error(format!(
                "the topic {} is a closed mirror, which Kafka would let clients write to. Open it \
                 with `ottla tools mirror`, or delete it",
                topic.name
            )));
        }
        Ok(cluster)
    }

    pub fn newest_log(&self) -> &StoredLog {
        &self.controllers[self.newest].log
    }

    fn check_quorum(&self) -> ToolResult {
        let newest = self.newest_log();
        let newest_dir = self.controllers[self.newest].dir;
        if self.image.end_offset == 0 {
            return Err(newest_dir.error("its metadata log is empty"));
        }
        for ControllerDir { dir, log, .. } in &self.controllers {
            if log.position.is_some() && !newest.members.contains_key(&log.owner) {
                return Err(dir.error(format!("it is no member of the quorum in {newest_dir}")));
            }
        }
        let is_named = |voter| self.controllers.iter().any(|it| it.log.owner == voter);
        match newest.voters.iter().find(|voter| !is_named(**voter)) {
            None => Ok(()),
            Some(voter) => Err(newest_dir.error(format!(
                "the directory of controller {} is missing. Stop all nodes and name the \
                 directories of all {} voters, because any of them may have the latest metadata",
                voter.node_id,
                newest.voters.len()
            ))),
        }
    }

    /// Returns the directories whose logs need recovery.
    ///
    /// # Errors
    /// Only some of a broker's directories were named, or they belong to another cluster.
    pub fn unclean_dirs(&self, dirs: &'a [NodeDir]) -> ToolResult<Vec<&'a NodeDir>> {
        let mut unclean = Vec::new();
        for dir in dirs {
            let (Some(meta), Some(locked)) = (&dir.meta, &dir.locked) else { continue };
            self.check_broker_is_complete(dir, meta.node_id, dirs)?;
            let epoch = self.image.broker(meta.node_id).map(|broker| broker.epoch);
            let is_clean = locked.has_clean_shutdown_marker(epoch).map_err(|it| dir.error(it))?;
            if locked.summary().has_logs && !is_clean {
                unclean.push(dir);
            }
        }
        Ok(unclean)
    }

    fn check_broker_is_complete(
        &self,
        dir: &NodeDir,
        node_id: BrokerId,
        dirs: &[NodeDir],
    ) -> ToolResult {
        let Some(broker) = self.image.broker(node_id) else { return Ok(()) };
        let is_controller = self.controllers.iter().any(|it| it.dir.path == dir.path);
        let has_logs = dir.locked.as_ref().is_some_and(|locked| locked.summary().has_logs);
        let is_named = |id: &&Uuid| dirs.iter().any(|dir| dir.directory_id() == Some(**id));
        match broker.log_dirs.iter().find(|id| !is_named(id)) {
            // A `metadata.log.dir`, or a copy from another machine, may come without the logs.
            Some(id) if has_logs || !is_controller => Err(dir.error(format!(
                "broker {node_id} also has the log directory with id {}. Name all of its log.dirs",
                format_uuid(*id)
            ))),
            _ => Ok(()),
        }
    }
}

/// Reads the controllers of the same quorum as `remaining` that an interrupted export has finished.
fn read_exported_controllers<'a>(
    files: &Files,
    dirs: &'a [NodeDir],
    remaining: &[ControllerDir<'a>],
) -> ToolResult<Vec<ControllerDir<'a>>> {
    let mut exported = Vec::new();
    for dir in dirs.iter().filter(|dir| !dir.has_ottla_log) {
        let Some(backup) = &dir.ottla_backup else { continue };
        let controller = ControllerDir::read(files, dir, backup, dirs)?;
        let owner = &controller.log.owner;
        let is_member = remaining.iter().any(|it| it.log.members.contains_key(owner));
        if !is_member || remaining.iter().any(|it| it.log.owner == *owner) {
            continue;
        }
        if replacement::has_kafka_run(files, &dir.path).map_err(|error| dir.error(error))? {
            return Err(dir.error(
                "Kafka has run on it since an earlier export, and its changes would be lost",
            ));
        }
        exported.push(controller);
    }
    Ok(exported)
}

fn cluster_id(dirs: &[NodeDir]) -> ToolResult<String> {
    let mut formatted = dirs.iter().filter_map(|dir| Some((dir, &dir.meta.as_ref()?.cluster_id)));
    let Some((first, id)) = formatted.next() else {
        return Err(dirs[0].error("it has no meta.properties. Name the node's log.dirs too"));
    };
    match formatted.find(|(_, other_id)| *other_id != id) {
        Some((other, _)) => Err(other.error(format!("it belongs to another cluster than {first}"))),
        None => Ok(id.clone()),
    }
}

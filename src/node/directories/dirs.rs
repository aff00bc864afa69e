//! Opens a node's directories at startup. Everything is locked and validated before the first
//! write, so a rejected startup changes nothing on disk.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use super::import::ImportedMetadata;
use super::metadata_dir::MetadataDir;
use super::{founding_mark, import, membership};
use crate::directories::exists;
use crate::error::NodeError;
use crate::{NodeContext, descriptors};
use ottla_base::common::{BrokerId, CompactSort};
use ottla_base::env::{Env, Files, LetterCase};
use ottla_cluster::StartMode;
use ottla_config::{BrokerConfig, KAFKA_METADATA_DIR_NAME, METADATA_DIR_NAME};
use ottla_metadata::Image;
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_quorum::Founding;
use ottla_replica::is_assigned_directory;
use ottla_storage::{
    LockedDir, LogDir, LogDirOptions, LogDirOwner, META_PROPERTIES, MetaProperties, StorageError,
};

/// The directories of `log.dirs`.
pub struct LogDirs {
    /// There is at least one.
    pub online: Vec<LogDir>,
    /// The absolute paths of the directories that failed with an I/O error.
    pub offline: Vec<String>,
}

/// What a node with the controller role found on its disks.
pub struct ControllerDirs {
    pub metadata: MetadataDir,
    /// Kafka's metadata, if this is the first startup on directories that Kafka wrote or formatted.
    pub imported: Option<ImportedMetadata>,
    /// How a cluster may be founded if there is no metadata log.
    pub founding: Founding,
}

impl ControllerDirs {
    /// A broker starts alone if its node's own log, or the one that it is about to create, has all
    /// the metadata.
    pub fn start_mode(&self, config: &BrokerConfig) -> StartMode {
        let is_alone = match self.metadata.is_fresh() {
            true => matches!(self.founding, Founding::Alone),
            false => self.metadata.log.is_sole_voter(),
        };
        if is_alone && config.node.has_broker_role() {
            StartMode::SoleVoter
        } else {
            StartMode::Member
        }
    }
}

/// The directory that holds the metadata log. The node cannot run without it.
pub fn metadata_parent(config: &BrokerConfig) -> PathBuf {
    let first = || PathBuf::from(&config.log.directories()[0]);
    config.node.metadata_log_dir.as_ref().map_or_else(first, PathBuf::from)
}

/// Case counts as ignored if any directory of this node ignores it.
pub fn letter_case(config: &BrokerConfig, files: &Files) -> LetterCase {
    let of_metadata = files.letter_case(&metadata_parent(config), METADATA_DIR_NAME);
    let dirs = config.log.directories().iter().map(Path::new);
    dirs.map(|dir| files.letter_case(dir, META_PROPERTIES)).fold(of_metadata, Ord::max)
}

/// The log directories, locked and inspected but not yet modified. A node without the broker role
/// has none.
pub struct LockedDirs {
    /// The usable directories, in the order of `log.dirs`.
    dirs: Vec<LockedDir>,
    /// The directories that failed with an I/O error.
    offline: Vec<(PathBuf, StorageError)>,
    /// The cluster and node to which all directories must belong.
    identity: LogDirOwner,
    /// The directory of the metadata log, on a node that has one.
    metadata_parent: Option<PathBuf>,
}

impl LockedDirs {
    fn lock(config: &BrokerConfig, env: &Env) -> Result<Self, NodeError> {
        let node_id = BrokerId(config.node.node_id);
        let identity = LogDirOwner { cluster_id: config.ottla.cluster_id.clone(), node_id };
        let metadata_parent = config.node.has_controller_role().then(|| metadata_parent(config));
        let mut locked = Self { dirs: Vec::new(), offline: Vec::new(), identity, metadata_parent };
        let paths = config.log.directories().iter().filter(|_| config.node.has_broker_role());
        for path in paths.map(PathBuf::from) {
            if locked.dirs.iter().any(|dir| dir.path() == path) {
                // The same path is configured with and without a trailing slash.
                continue;
            }
            match LockedDir::acquire(&env.files, &path, &locked.identity) {
                Ok(dir) => {
                    dir.restrict_to_group();
                    locked.add(dir)?;
                }
                Err(error)
                    if is_disk_failure(&error)
                        && locked.metadata_parent.as_ref() != Some(&path) =>
                {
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

    /// The cluster id of the settings or of any formatted directory.
    pub fn cluster_id(&self) -> Option<String> {
        self.identity.cluster_id.clone()
    }

    /// Gives the directories that are formatted from now on this id.
    pub fn set_cluster_id(&mut self, id: Option<String>) {
        self.identity.cluster_id = id;
    }

    fn has_logs(&self) -> bool {
        self.dirs.iter().any(|dir| dir.summary().has_logs)
    }

    /// Called when `parent` has no metadata log. Fails if a log directory has that log, or has been
    /// used although `parent` was never prepared (see [`MetadataDir::is_prepared`]).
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

    /// Fails if a directory has served a cluster. Founding anew would make a second one with its id.
    fn check_never_joined(&self, files: &Files) -> Result<(), NodeError> {
        for dir in self.dirs.iter().map(LockedDir::path) {
            if founding_mark::read(files, dir)?.is_some() {
                return Err(NodeError::LeftCluster { dir: dir.display().to_string() });
            }
        }
        Ok(())
    }

    /// Reads the metadata that Kafka or `kafka-storage format` left, if there is any. Logs without
    /// any metadata are an error unless other controllers may have it.
    fn import(
        &self,
        files: &Files,
        parent: &Path,
        has_other_controllers: bool,
    ) -> Result<Option<ImportedMetadata>, NodeError> {
        let summarize = |dir: &LockedDir| (dir.path().to_owned(), dir.summary().clone());
        let summaries: Vec<_> = self.dirs.iter().map(summarize).collect();
        let dependent = if has_other_controllers { &[][..] } else { &summaries };
        let mut imported =
            import::read_kafka_metadata(self.identity.node_id, files, parent, dependent)?;
        if let Some(ImportedMetadata::Cluster(records)) = &mut imported {
            self.dirs.iter().try_for_each(check_message_format)?;
            let mut logs = BTreeSet::new();
            for dir in &self.dirs {
                logs.extend(dir.list_partitions().map_err(StorageError::from)?);
            }
            import::mark_lost_replicas(records, self.identity.node_id, &summaries, &logs);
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
    fn open(self, context: &NodeContext, written_by_kafka: bool) -> Result<LogDirs, NodeError> {
        let NodeContext { env, config, is_embedded, .. } = context;
        let options = &LogDirOptions {
            open_segments_max: descriptors::segments_max(config, *is_embedded),
            reserve_bytes: config.ottla.disk_reserve_bytes.map(i64::unsigned_abs),
            written_by_kafka,
            has_snapshots: config.ottla.test,
        };
        let Self { dirs, mut offline, mut identity, metadata_parent } = self;
        let parent = metadata_parent.as_deref();
        let mut opened = Vec::with_capacity(dirs.len());
        let mut in_order: Vec<_> = dirs.into_iter().enumerate().collect();
        in_order.compact_sort_by_key(|(_, dir)| Some(dir.path()) != parent);
        for (index, dir) in in_order {
            let path = dir.path().to_owned();
            match dir.open(&env.random, &identity, options) {
                Ok(dir) => {
                    identity.cluster_id = Some(dir.cluster_id().to_owned());
                    opened.push((index, dir));
                }
                Err(error) if is_disk_failure(&error) && Some(path.as_path()) != parent => {
                    offline.push((path, error))
                }
                Err(error) => return Err(error.into()),
            }
        }
        opened.compact_sort_by_key(|(index, _)| *index);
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

/// Locks and validates the node's directories, and writes nothing.
///
/// # Errors
/// A directory is in use, is corrupt, or does not belong with the others.
pub fn inspect(
    config: &BrokerConfig,
    env: &Env,
) -> Result<(LockedDirs, Option<ControllerDirs>), NodeError> {
    let mut locked = LockedDirs::lock(config, env)?;
    let parent = metadata_parent(config);
    if !config.node.has_controller_role() {
        import::check_unused_by_kafka(&env.files, &parent)?;
        return Ok((locked, None));
    }
    let metadata_home = locked.dirs.iter().find(|dir| dir.path() == parent);
    let is_dedicated = metadata_home.is_none();
    let is_formatted = metadata_home.is_some_and(LockedDir::is_formatted);
    let mut metadata = MetadataDir::inspect(env, &parent, &locked.identity, is_dedicated)?;
    if let Some(home) = metadata_home {
        metadata.directory_id = home.summary().directory_id;
    }
    locked.identity.cluster_id = metadata.cluster_id().or(locked.cluster_id());

    let has_others = !membership::other_controllers(config).is_empty();
    let mut imported = None;
    if metadata.is_fresh() {
        // Among others, a replaced metadata disk is filled again from theirs.
        let is_prepared = is_formatted || metadata.is_prepared || has_others;
        locked.check_unused(&env.files, &parent, is_prepared)?;
        if !has_others && !exists(&env.files, &parent.join(KAFKA_METADATA_DIR_NAME))? {
            locked.check_never_joined(&env.files)?;
        }
        imported = locked.import(&env.files, &parent, has_others)?;
    } else if is_dedicated && metadata.cluster_id().is_none() {
        locked.check_same_cluster(&metadata.image(), &parent)?;
    }
    let is_import = matches!(imported, Some(ImportedMetadata::Cluster(_)));
    let founding = membership::founding(config, imported.as_ref(), locked.has_logs());
    if is_import && has_others {
        return Err(NodeError::Import {
            dir: parent.display().to_string(),
            reason:
                "the settings name other controllers; start once as a single node, then add them"
                    .to_owned(),
        });
    }
    Ok((locked, Some(ControllerDirs { metadata, imported, founding })))
}

/// Opening leaves a log directory that fails offline, unless it is the last one or holds the
/// metadata.
impl LockedDirs {
    /// Opens the directories of a sole voter. `precondition` sees the metadata and may reject the
    /// startup before anything is written.
    ///
    /// # Errors
    /// Nothing on disk has changed, unless the error is a disk failure.
    pub fn open_alone(
        self,
        context: &NodeContext,
        dirs: &mut ControllerDirs,
        precondition: impl FnOnce(&Image) -> Result<(), NodeError>,
    ) -> Result<LogDirs, NodeError> {
        let ControllerDirs { metadata, imported, .. } = dirs;
        let mut image = metadata.image();
        if let Some(ImportedMetadata::Cluster(records)) = imported {
            let image = Arc::make_mut(&mut image);
            records.iter().for_each(|record| image.apply_record(record));
        }
        match image.broker(context.id) {
            Some(broker) => self.check_no_disk_is_missing(&broker.log_dirs)?,
            None if metadata.is_fresh() => self.check_empty(&metadata.parent)?,
            // An operator unregistered this broker. It will register again.
            None => {}
        }
        precondition(&image)?;

        // All checks have passed. The first write follows.
        if metadata.is_fresh() {
            self.dirs.iter().for_each(|dir| founding_mark::remove(&context.env.files, dir.path()));
        }
        let kafka_registration = image.broker(context.id).filter(|_| imported.is_some());
        metadata.create(&context.env, kafka_registration.map(|broker| &**broker))?;
        let home = self.dirs.iter().find(|dir| dir.path() == metadata.parent);
        if home.is_none_or(|home| home.is_formatted() && metadata.is_fresh()) {
            // Formatting a new log directory syncs it anyway, so only these cases need it here.
            metadata.sync_parent(&context.env)?;
        }
        let log_dirs =
            self.open(context, matches!(imported, Some(ImportedMetadata::Cluster(_))))?;
        if let Some(home) = log_dirs.online.iter().find(|dir| dir.path() == metadata.parent) {
            metadata.directory_id = Some(home.directory_id());
        }
        Ok(log_dirs)
    }

    /// Durably creates the metadata directory of a controller that has yet to find its cluster.
    pub fn create_metadata_dir(
        &mut self,
        env: &Env,
        metadata: &mut MetadataDir,
    ) -> Result<(), NodeError> {
        if !metadata.is_fresh() {
            return Ok(());
        }
        self.metadata_home(&env.files, metadata)?.create()?;
        metadata.create(env, None)?;
        metadata.sync_parent(env)
    }

    /// Gives the directory around the metadata log its `meta.properties`, unless it has one. This
    /// must precede the log, so that no log is ever without its cluster id.
    pub fn format_metadata_parent(
        &mut self,
        files: &Files,
        metadata: &mut MetadataDir,
        meta: MetaProperties,
    ) -> Result<(), NodeError> {
        self.identity.cluster_id = Some(meta.cluster_id.clone());
        Ok(self.metadata_home(files, metadata)?.format(meta)?)
    }

    fn metadata_home<'a>(
        &'a mut self,
        files: &Files,
        metadata: &'a mut MetadataDir,
    ) -> Result<&'a mut LockedDir, StorageError> {
        if let Some(home) = self.dirs.iter_mut().find(|dir| dir.path() == metadata.parent) {
            return Ok(home);
        }
        let home = match metadata.dedicated_parent.take() {
            Some(home) => home,
            None => LockedDir::acquire(files, &metadata.parent, &self.identity)?,
        };
        Ok(metadata.dedicated_parent.insert(home))
    }

    /// Fails if there are logs of another cluster with the same id, which serving would hide. A
    /// directory without a mark counts as that if the cluster has never heard of this broker.
    fn check_known_to_cluster(
        &self,
        files: &Files,
        image: &Image,
        founding_id: Option<Uuid>,
    ) -> Result<(), NodeError> {
        let id = self.identity.node_id;
        let mut partitions = image.topics().iter().flat_map(|topic| topic.partitions.values());
        let is_known = image.broker(id).is_some() || partitions.any(|it| it.replicas.contains(&id));
        for dir in self.dirs.iter().filter(|dir| dir.summary().has_logs).map(LockedDir::path) {
            let ids = founding_mark::read(files, dir)?.zip(founding_id);
            if ids.map_or(!is_known, |(marked, own)| marked != own) {
                return Err(NodeError::UnknownToCluster { dir: dir.display().to_string() });
            }
        }
        Ok(())
    }

    /// Opens the directories of a broker among other nodes, given the cluster's current `image`.
    pub fn open_in_cluster(
        mut self,
        context: &NodeContext,
        cluster_id: &str,
        founding_id: Option<Uuid>,
        image: &Image,
    ) -> Result<LogDirs, NodeError> {
        let files = &context.env.files;
        self.check_known_to_cluster(files, image, founding_id)?;
        let registered = image.broker(context.id).map_or(&[][..], |broker| &broker.log_dirs);
        let is_registered =
            |dir: &LockedDir| dir.summary().directory_id.is_some_and(|id| registered.contains(&id));
        // A node that has lost all its disks may return. Its partitions stay offline, and are named.
        if self.dirs.iter().any(is_registered) {
            self.check_no_disk_is_missing(registered)?;
        }
        self.identity.cluster_id = Some(cluster_id.to_owned());
        let log_dirs = self.open(context, false)?;
        if let Some(id) = founding_id {
            log_dirs.online.iter().for_each(|dir| founding_mark::write(files, dir.path(), id));
        }
        Ok(log_dirs)
    }
}

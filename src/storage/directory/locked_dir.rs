//! Locking and inspecting a log directory before anything in it is modified.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use uuid::Uuid;

use super::log_dir::{LogDirOwner, META_PROPERTIES, check_owner};
use crate::error::{DiskError, IoContext, LogDirError, StorageError};
use crate::formats::clean_shutdown;
use crate::formats::file_names::DirName;
use crate::formats::meta_properties::MetaProperties;
use crate::startup::foreign_records;
use crate::startup::load_dir::{classify_entry, list_partition_dirs};
use ottla_base::common::TopicPartition;
use ottla_base::env::{DirEntry, FileLock, Files, if_found};

pub const LOCK_FILE: &str = ".lock";
/// The entries, apart from hidden files, that a directory without `meta.properties` may contain.
const ALLOWED_BEFORE_FORMAT: [&str; 4] =
    ["lost+found", "meta.properties.tmp", "__ottla_metadata", "bootstrap.checkpoint"];

/// The result of inspecting a log directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogDirSummary {
    /// `None` if the directory or its `meta.properties` does not exist.
    pub cluster_id: Option<String>,
    /// Also `None` if the directory was formatted by Kafka before 3.7.
    pub directory_id: Option<Uuid>,
    pub has_logs: bool,
}

/// A log directory that is locked and inspected but not yet opened. Dropping it leaves the
/// directory unchanged.
pub struct LockedDir {
    pub(crate) files: Files,
    pub(crate) path: PathBuf,
    /// `None` if the directory does not exist yet.
    pub(crate) lock: Option<FileLock>,
    pub(crate) meta: Option<MetaProperties>,
    summary: LogDirSummary,
}

/// Lets a startup and retention create their files on an XFS that another program has filled.
pub(super) fn adjust_ballast(files: &Files, dir: &Path) {
    if files.is_xfs(dir)
        && let Err(error) = files.adjust_ballast(&dir.join(META_PROPERTIES))
    {
        tracing::debug!(dir = %dir.display(), %error, "cannot adjust the ballast");
    }
}

impl LockedDir {
    /// Locks the directory, if it exists, and checks that it belongs to `owner`.
    ///
    /// # Errors
    /// [`LogDirError`] if it is in use, belongs to another node or cluster, or is not a log
    /// directory; [`DiskError`] if it cannot be read.
    pub fn acquire(files: &Files, path: &Path, owner: &LogDirOwner) -> Result<Self, StorageError> {
        let files = files.clone();
        let path = path.to_owned();
        let summary = LogDirSummary::default();
        match files.has_entry(&path, |_| true) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Ok(Self { files, path, lock: None, meta: None, summary });
            }
            // A failed disk must not be mistaken for a missing directory.
            listed => _ = listed.context("list", &path)?,
        }
        let lock = Some(lock_dir(&files, &path)?);
        let meta_path = path.join(META_PROPERTIES);
        let bytes = if_found(files.read(&meta_path)).context("read", &meta_path)?;
        let meta = bytes.map(|bytes| check_owner(&path, &bytes, owner)).transpose()?;
        let mut locked = Self { files, path, lock, meta, summary };
        locked.inspect()?;
        adjust_ballast(&locked.files, &locked.path);
        Ok(locked)
    }

    fn inspect(&mut self) -> Result<(), StorageError> {
        if self.meta.is_none() {
            let entries = self.files.list(&self.path).context("list", &self.path)?;
            let is_foreign =
                |name: &str| !name.starts_with('.') && !ALLOWED_BEFORE_FORMAT.contains(&name);
            if let Some(foreign) = entries.into_iter().find(|entry| is_foreign(&entry.name)) {
                let dir = self.path.clone();
                return Err(LogDirError::NotALogDirectory { dir, file_name: foreign.name }.into());
            }
            return Ok(());
        }
        let Self { files, path, .. } = &*self;
        let is_log = |entry: &DirEntry| {
            matches!(classify_entry(files, path, entry), Some(DirName::Partition(_)))
        };
        self.summary.has_logs = files.has_entry(path, is_log).context("list", path)?;
        self.summary.cluster_id = self.meta.as_ref().map(|meta| meta.cluster_id.clone());
        self.summary.directory_id = self.meta.as_ref().and_then(|meta| meta.directory_id);
        Ok(())
    }

    /// Kafka and earlier releases leave their files open to all, so this hides them from above.
    pub fn restrict_to_group(&self) {
        if self.lock.is_some()
            && let Err(error) = self.files.restrict_to_group(&self.path)
        {
            tracing::warn!(
                dir = %self.path.display(), %error,
                "other users of this machine may read this directory; have its owner run `chmod o-rwx` on it"
            );
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn summary(&self) -> &LogDirSummary {
        &self.summary
    }

    /// Lists the partitions that have a log in this directory.
    ///
    /// # Errors
    /// [`DiskError`] if the directory cannot be read.
    pub fn list_partitions(&self) -> Result<BTreeSet<TopicPartition>, DiskError> {
        let mut partitions = BTreeSet::new();
        if self.summary.has_logs {
            for (name, _) in list_partition_dirs(&self.files, &self.path)? {
                if let DirName::Partition(partition) = name {
                    partitions.insert(partition);
                }
            }
        }
        Ok(partitions)
    }

    /// Finds a segment with a message in format 0 or 1 (before Kafka 0.11), which Kafka still
    /// serves but Ottla cannot read. This costs one small read per segment and a scan of the batch
    /// headers in each log's last segment.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn find_legacy_segment(&self) -> Result<Option<PathBuf>, DiskError> {
        for partition in self.list_partitions()? {
            let dir = self.path.join(partition.to_string());
            if let Some(segment) = foreign_records::find_legacy_segment(&self.files, &dir)? {
                return Ok(Some(segment));
            }
        }
        Ok(None)
    }

    /// Creates and locks the directory unless it exists already.
    ///
    /// # Errors
    /// [`DiskError`], or [`LogDirError::InUse`] if another process created it in the meantime.
    pub fn create(&mut self) -> Result<(), StorageError> {
        if self.lock.is_none() {
            self.files.create_durable_dir(&self.path).context("create", &self.path)?;
            self.lock = Some(lock_dir(&self.files, &self.path)?);
        }
        Ok(())
    }

    /// Writes `meta`, which costs two fsyncs, unless the directory has an id already.
    ///
    /// # Errors
    /// The same as [`LockedDir::create`].
    pub fn format(&mut self, meta: MetaProperties) -> Result<(), StorageError> {
        self.create()?;
        if self.summary.directory_id.is_none() {
            let path = self.path.join(META_PROPERTIES);
            self.files.write_atomic(&path, meta.encode().as_bytes()).context("write", &path)?;
            adjust_ballast(&self.files, &self.path);
            self.summary.cluster_id = Some(meta.cluster_id.clone());
            self.summary.directory_id = meta.directory_id;
            self.meta = Some(meta);
        }
        Ok(())
    }

    /// Whether the broker shut down cleanly after its registration with `last_broker_epoch`.
    ///
    /// # Errors
    /// [`DiskError`] if the marker cannot be read.
    pub fn has_clean_shutdown_marker(
        &self,
        last_broker_epoch: Option<i64>,
    ) -> Result<bool, DiskError> {
        clean_shutdown::read_clean_shutdown_marker(&self.files, &self.path, last_broker_epoch)
            .map(|marker| marker.is_some())
    }

    /// Durably makes the next startup recover the logs.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn remove_clean_shutdown_marker(&self) -> Result<(), DiskError> {
        clean_shutdown::remove_clean_shutdown_marker(&self.files, &self.path)?;
        self.files.sync_dir(&self.path).context("sync", &self.path)
    }

    /// Keeps the directory locked without opening it.
    pub fn into_lock(self) -> Option<FileLock> {
        self.lock.map(FileLock::keep_file)
    }

    /// Returns whether the directory has a `meta.properties`.
    pub fn is_formatted(&self) -> bool {
        self.meta.is_some()
    }
}

fn lock_dir(files: &Files, dir: &Path) -> Result<FileLock, StorageError> {
    let path = dir.join(LOCK_FILE);
    files.lock(&path).map_err(|source| match source.kind() {
        ErrorKind::WouldBlock => LogDirError::InUse { dir: dir.to_owned() }.into(),
        _ => DiskError { operation: "lock", path, source }.into(),
    })
}

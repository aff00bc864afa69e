//! A look at a directory before anything in it is touched.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use uuid::Uuid;

use super::error::{DiskError, IoContext, LogDirError, StorageError};
use super::foreign;
use super::load_dir::list_partition_dirs;
use super::log_dir::{LogDirOwner, META_PROPERTIES, check_owner, read_if_exists};
use super::meta_properties::MetaProperties;
use super::names::DirName;
use crate::common::TopicPartition;
use crate::env::{FileLock, Files};

pub const LOCK_FILE: &str = ".lock";
/// What a directory may hold beside hidden files before it is ours.
const ALLOWED_BEFORE_FORMAT: [&str; 4] =
    ["lost+found", "meta.properties.tmp", "__ottla_metadata", "bootstrap.checkpoint"];

/// What a directory is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogDirSummary {
    /// `None`: it has no `meta.properties`, or is not there.
    pub cluster_id: Option<String>,
    /// `None` too where Kafka before 3.7 made it.
    pub directory_id: Option<Uuid>,
    /// It has logs of partitions.
    pub has_logs: bool,
    /// The partitions whose logs it has.
    pub partitions: BTreeSet<TopicPartition>,
}

/// A log directory that this process holds, looked at and not changed: dropped, it is as it was.
pub struct LockedDir {
    pub(super) files: Files,
    pub(super) path: PathBuf,
    /// `None`: there is no directory yet.
    pub(super) lock: Option<FileLock>,
    pub(super) meta: Option<MetaProperties>,
    summary: LogDirSummary,
}

impl LockedDir {
    /// Takes the directory, if there is one, and looks whose it is.
    ///
    /// # Errors
    /// [`OperatorFault`] when it is another's, in use, or no log directory; [`DiskError`].
    pub fn acquire(
        files: &Files,
        path: &Path,
        identity: &LogDirOwner,
    ) -> Result<Self, StorageError> {
        let (files, path) = (files.clone(), path.to_owned());
        let found = LogDirSummary::default();
        match files.list(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Ok(Self { files, path, lock: None, meta: None, summary: found });
            }
            // A disk that has failed is not one that is missing.
            listed => drop(listed.context("list", &path)?),
        }
        let lock = Some(lock_dir(&files, &path)?);
        let bytes = read_if_exists(&files, &path.join(META_PROPERTIES))?;
        let meta = bytes.map(|bytes| check_owner(&path, &bytes, identity)).transpose()?;
        let mut taken = Self { files, path, lock, meta, summary: found };
        taken.inspect()?;
        Ok(taken)
    }

    fn inspect(&mut self) -> Result<(), StorageError> {
        if self.meta.is_none() {
            let entries = self.files.list(&self.path).context("list", &self.path)?;
            let is_foreign =
                |name: &str| !name.starts_with('.') && !ALLOWED_BEFORE_FORMAT.contains(&name);
            if let Some(found) = entries.into_iter().find(|entry| is_foreign(&entry.name)) {
                let dir = self.path.clone();
                return Err(LogDirError::NotALogDirectory { dir, file_name: found.name }.into());
            }
            return Ok(());
        }
        for (name, _) in list_partition_dirs(&self.files, &self.path)? {
            if let DirName::Partition(partition) = name {
                self.summary.partitions.insert(partition);
            }
        }
        self.summary.has_logs = !self.summary.partitions.is_empty();
        self.summary.cluster_id = self.meta.as_ref().map(|meta| meta.cluster_id.clone());
        self.summary.directory_id = self.meta.as_ref().and_then(|meta| meta.directory_id);
        Ok(())
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn summary(&self) -> &LogDirSummary {
        &self.summary
    }

    /// A segment with a message of format 0 or 1 (before Kafka 0.11), which Kafka still serves and
    /// this engine does not read.
    /// - Cost: one small read of each segment, and a walk through the last one of each log.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn find_legacy_segment(&self) -> Result<Option<PathBuf>, DiskError> {
        for partition in &self.summary.partitions {
            let dir = self.path.join(partition.to_string());
            if let Some(segment) = foreign::find_legacy_segment(&self.files, &dir)? {
                return Ok(Some(segment));
            }
        }
        Ok(None)
    }

    /// Keeps others out, though nothing is opened here.
    pub fn into_lock(self) -> Option<FileLock> {
        self.lock.map(FileLock::keep_file)
    }

    /// Whether somebody has made it a log directory before.
    pub fn is_formatted(&self) -> bool {
        self.meta.is_some()
    }
}

pub(super) fn lock_dir(files: &Files, dir: &Path) -> Result<FileLock, StorageError> {
    let path = dir.join(LOCK_FILE);
    files.lock(&path).map_err(|source| match source.kind() {
        ErrorKind::WouldBlock => LogDirError::InUse { dir: dir.to_owned() }.into(),
        _ => DiskError { operation: "lock", path, source }.into(),
    })
}

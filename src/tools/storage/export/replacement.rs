//! Puts Kafka's snapshot in the place of Ottla's metadata log, by renaming directories.
//!
//! Whatever must make way is kept as `__cluster_metadata-0.<kind>-<number>-stray`. Kafka refuses to
//! start beside a directory whose name is not a partition's, but both brokers pass over this one.

use std::io;
use std::path::{Path, PathBuf};

use super::inspection::{ControllerDir, NodeDir, StoppedCluster};
use super::snapshot::KafkaSnapshot;
use crate::ToolResult;
use ottla_base::common::BrokerId;
use ottla_base::env::Files;
use ottla_config::{KAFKA_METADATA_DIR_NAME, METADATA_DIR_NAME};
use ottla_storage::{CUT_RECORDS_DIR_NAME, META_PROPERTIES, MetaProperties, REMOTE_CACHE_DIR_NAME};

const STAGING_DIR_NAME: &str = "__cluster_metadata-0.unfinished-stray";
const BACKUP_SUFFIX: &str = "-stray";

#[derive(Clone, Copy)]
pub enum BackupKind {
    /// Ottla's metadata log, as it was at an export.
    Ottla,
    /// A metadata log of Kafka that Ottla's has superseded.
    Kafka,
    /// The folder of committed records that were cut from logs.
    CutRecords,
}

impl BackupKind {
    fn prefix(self) -> &'static str {
        match self {
            Self::Ottla => "__cluster_metadata-0.ottla-",
            Self::Kafka => "__cluster_metadata-0.kafka-",
            Self::CutRecords => "__cluster_metadata-0.cut-records-",
        }
    }

    fn path(self, dir: &Path, number: u64) -> PathBuf {
        dir.join(format!("{}{number}{BACKUP_SUFFIX}", self.prefix()))
    }

    fn latest_number(self, files: &Files, dir: &Path) -> io::Result<Option<u64>> {
        let number = |name: &str| {
            let digits = name.strip_prefix(self.prefix())?.strip_suffix(BACKUP_SUFFIX)?;
            digits.parse::<u32>().ok().map(u64::from)
        };
        Ok(files.list(dir)?.iter().filter_map(|entry| number(&entry.name)).max())
    }
}

pub fn latest_backup(files: &Files, dir: &Path, kind: BackupKind) -> io::Result<Option<PathBuf>> {
    Ok(kind.latest_number(files, dir)?.map(|number| kind.path(dir, number)))
}

/// Kafka creates a segment when it starts, whereas an export writes only a snapshot.
pub fn has_kafka_run(files: &Files, dir: &Path) -> io::Result<bool> {
    let log = dir.join(KAFKA_METADATA_DIR_NAME);
    Ok(files.try_exists(&log)? && files.has_entry(&log, |entry| entry.name.ends_with(".log"))?)
}

/// Returns the new paths of Ottla's metadata logs.
pub fn replace_metadata(
    files: &Files,
    dirs: &[NodeDir],
    cluster: &StoppedCluster<'_>,
    snapshot: &KafkaSnapshot,
) -> ToolResult<Vec<PathBuf>> {
    for dir in dirs {
        let result = match cluster.controllers.iter().find(|it| it.dir.path == dir.path) {
            Some(controller) => write_meta_properties(files, controller, &cluster.id)
                .and_then(|()| install_snapshot(files, &dir.path, snapshot)),
            // Kafka would take an old log for the node's own, or refuse it in a data directory.
            None => set_kafka_log_aside(files, &dir.path),
        };
        result.map_err(|error| dir.error(error))?;
        set_cut_records_aside(files, &dir.path).map_err(|error| dir.error(error))?;
        remove_remote_cache(files, &dir.path).map_err(|error| dir.error(error))?;
    }
    let retire = |dir: &NodeDir| {
        let backup = set_aside(files, &dir.path, METADATA_DIR_NAME, BackupKind::Ottla);
        backup.map_err(|error| dir.error(error))
    };
    dirs.iter().filter(|dir| dir.has_ottla_log).map(retire).collect()
}

fn write_meta_properties(
    files: &Files,
    controller: &ControllerDir<'_>,
    cluster_id: &str,
) -> io::Result<()> {
    if controller.dir.directory_id().is_some() {
        return Ok(());
    }
    let meta = MetaProperties {
        cluster_id: cluster_id.to_owned(),
        node_id: BrokerId(controller.log.owner.node_id),
        directory_id: Some(controller.directory_id),
    };
    files.write_atomic(&controller.dir.path.join(META_PROPERTIES), meta.encode().as_bytes())
}

fn install_snapshot(files: &Files, dir: &Path, snapshot: &KafkaSnapshot) -> io::Result<()> {
    let staging = dir.join(STAGING_DIR_NAME);
    if files.try_exists(&staging)? {
        files.remove_dir_all(&staging)?;
    }
    files.create_dir_all(&staging)?;
    files.write_private(&staging.join(&snapshot.file_name), &snapshot.content)?;
    set_kafka_log_aside(files, dir)?;
    files.rename(&staging, &dir.join(KAFKA_METADATA_DIR_NAME))?;
    files.sync_dir(dir)
}

fn set_kafka_log_aside(files: &Files, dir: &Path) -> io::Result<()> {
    if files.try_exists(&dir.join(KAFKA_METADATA_DIR_NAME))? {
        set_aside(files, dir, KAFKA_METADATA_DIR_NAME, BackupKind::Kafka)?;
    }
    Ok(())
}

fn set_cut_records_aside(files: &Files, dir: &Path) -> io::Result<()> {
    if files.try_exists(&dir.join(CUT_RECORDS_DIR_NAME))? {
        set_aside(files, dir, CUT_RECORDS_DIR_NAME, BackupKind::CutRecords)?;
    }
    Ok(())
}

fn remove_remote_cache(files: &Files, dir: &Path) -> io::Result<()> {
    if files.try_exists(&dir.join(REMOTE_CACHE_DIR_NAME))? {
        files.remove_dir_all(&dir.join(REMOTE_CACHE_DIR_NAME))?;
        files.sync_dir(dir)?;
    }
    Ok(())
}

fn set_aside(files: &Files, dir: &Path, name: &str, kind: BackupKind) -> io::Result<PathBuf> {
    let backup = kind.path(dir, kind.latest_number(files, dir)?.unwrap_or(0) + 1);
    files.rename(&dir.join(name), &backup)?;
    files.sync_dir(dir)?;
    Ok(backup)
}

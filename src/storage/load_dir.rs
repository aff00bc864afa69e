//! Opening a log directory at the start: every log in it, by as many threads as are allowed.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;

use super::checkpoint::{CLEANER_FILE, HIGH_WATERMARK_FILE, LOG_START_FILE, RECOVERY_POINT_FILE};
use super::error::{DiskError, IoContext, StorageError};
use super::flush::run_flush_plans;
use super::foreign::was_compacted;
use super::load::LogLoader;
use super::log::{Log, LogConfig};
use super::log_dir::{DeletedLog, FAILURE_MARKER, LogDir, read_if_exists};
use super::names::{DirName, FileKind, LogLocation, PARTITION_METADATA, is_log_file, parse_dir};
use super::small_files::{
    CLEAN_SHUTDOWN, CleanShutdownMarker, decode_partition_metadata, is_torn_partition_metadata,
};
use crate::common::{Offset, TopicId, TopicPartition};
use crate::env::{DirEntry, Files, try_map_parallel};

/// What opening the logs of a directory needs to know.
pub struct LoadLogsParams<'a> {
    /// The epoch that this broker registered with last: only a clean mark of that epoch is
    /// trusted, since the removal of an older one may have been lost in a crash.
    pub last_broker_epoch: Option<i64>,
    pub now_ms: i64,
    /// `num.recovery.threads.per.data.dir`; with 1 the logs are opened one after another.
    pub threads: usize,
    pub config: &'a dyn Fn(&TopicPartition) -> Arc<ArcSwap<LogConfig>>,
}

/// A log as found on disk.
pub struct LoadedLog {
    pub partition: TopicPartition,
    /// `None` when its file is missing or empty.
    pub topic_id: Option<TopicId>,
    pub log: Log,
    /// As checkpointed, within the log.
    pub high_watermark: Offset,
    /// Copied here by a move that is not over.
    pub is_future: bool,
}

/// What a directory holds.
pub struct LoadLogsResult {
    pub logs: Vec<LoadedLog>,
    /// No log had to be scanned.
    pub had_clean_shutdown: bool,
    /// Left by deletions; to be removed in the background.
    pub deleted: Vec<DeletedLog>,
}

impl LogDir {
    /// Opens all logs. The clean mark is taken away once they are open: from there on a stop is
    /// unclean until [`LogDir::close_clean`]. No fsync after a clean stop.
    ///
    /// # Errors
    /// [`DiskError`]; what a clean stop left is still so then.
    pub fn load(&self, loading: &LoadLogsParams<'_>) -> Result<LoadLogsResult, StorageError> {
        let clean = self.has_clean_shutdown_marker(loading.last_broker_epoch)?;
        let loaded = self.load_all(loading, clean).and_then(|mut loaded| {
            self.repair_after_failure(&mut loaded.logs)?;
            Ok(loaded)
        });
        let is_told = |error: &StorageError| match error {
            StorageError::Disk(error) => error.source.kind() == ErrorKind::PermissionDenied,
            _ => false,
        };
        loaded.inspect_err(|error| {
            if !clean && !is_told(error) {
                self.write_failure_marker();
            }
        })
    }

    /// After a failure the page cache may show what the disk does not have, and no fsync would
    /// change that; what is written anew reaches the disk.
    fn repair_after_failure(&self, logs: &mut [LoadedLog]) -> Result<(), StorageError> {
        let path = self.path.join(FAILURE_MARKER);
        if !self.context.files.exists(&path) {
            return Ok(());
        }
        tracing::warn!(dir = %self.path.display(), "the directory failed, its unsynced logs are written anew");
        for found in logs {
            if let Some(id) = found.topic_id {
                self.set_topic_id(&mut found.log, id)?;
            }
            found.log.rewrite_unflushed()?;
            found.log.flush()?;
        }
        self.context.files.remove_file(&path).context("remove", &path)?;
        Ok(())
    }

    fn load_all(
        &self,
        loading: &LoadLogsParams<'_>,
        clean: bool,
    ) -> Result<LoadLogsResult, StorageError> {
        // No checkpoint was due yet, and the cleaner has one written before it begins.
        let has = |name: &str| self.context.files.exists(&self.path.join(name));
        let is_young = !has(RECOVERY_POINT_FILE) && !has(CLEANER_FILE);
        let recovery_points = self.read_checkpoint(RECOVERY_POINT_FILE)?;
        let recovery_point = |partition: &TopicPartition| match recovery_points.get(partition) {
            Some(offset) => Some(*offset),
            // A clean stop names all its logs, so somebody has brought this one here since.
            None if clean => None,
            // A log that the checkpoint does not name yet is younger than it.
            None if self.checkpoint_cache().contains_key(RECOVERY_POINT_FILE) || is_young => {
                Some(0)
            }
            None => None,
        };
        let start_offsets = self.read_checkpoint(LOG_START_FILE)?;
        let high_watermarks = self.read_checkpoint(HIGH_WATERMARK_FILE)?;
        let mut loaded =
            LoadLogsResult { logs: Vec::new(), had_clean_shutdown: clean, deleted: Vec::new() };
        let (mut openings, mut brought) = (Vec::new(), BTreeSet::new());
        for (name, entry) in list_partition_dirs(&self.context.files, &self.path)? {
            let dir = self.path.join(entry);
            let (partition, is_future) = match name {
                DirName::Partition(partition) => (partition, false),
                DirName::Future(partition) => (partition, true),
                DirName::Deleted => {
                    loaded.deleted.push(DeletedLog { dir });
                    continue;
                }
                DirName::Stray | DirName::Other => continue,
            };
            let place = Arc::new(LogLocation::new(dir));
            if !self.contains_log(&place)? {
                continue;
            }
            let is_unsure =
                !clean && !self.written_by_kafka && recovery_point(&partition) == Some(0);
            if is_unsure && self.was_never_flushed(&place)? {
                loaded.deleted.extend(self.retire_unidentified_log(&partition, &place)?);
                continue;
            }
            // The cleaner has a log named before it begins, so this one was compacted elsewhere.
            let is_unnamed = is_unsure && !is_future && !recovery_points.contains_key(&partition);
            let is_brought = is_unnamed && was_compacted(&self.context.files, &place.dir())?;
            brought.extend(is_brought.then(|| partition.clone()));
            let opening = LogLoader {
                dir: self.context.clone(),
                location: place,
                config: (loading.config)(&partition),
                had_clean_shutdown: clean,
                recovery_point: recovery_point(&partition).filter(|_| !is_brought),
                start_offset: start_offsets.get(&partition).copied().unwrap_or(0),
                high_watermark: high_watermarks.get(&partition).copied(),
                written_by_kafka: self.written_by_kafka,
                now_ms: loading.now_ms,
            };
            openings.push((partition, is_future, opening));
        }
        loaded.logs =
            try_map_parallel(loading.threads, openings, |(partition, is_future, opening)| {
                let topic_id = self.read_topic_id(&opening.location.dir())?;
                let high_watermark = opening.high_watermark.unwrap_or(0);
                let log = opening.load()?;
                let high_watermark = high_watermark.clamp(log.start_offset(), log.end_offset());
                Ok::<_, StorageError>(LoadedLog {
                    partition,
                    topic_id,
                    log,
                    high_watermark,
                    is_future,
                })
            })?;
        let written = |log: &TopicPartition| recovery_point(log).filter(|_| !brought.contains(log));
        self.correct_recovery_points(&mut loaded, written)?;
        self.remove_clean_shutdown_marker()?;
        Ok(loaded)
    }

    /// Writes the checkpoints now where the next start would be misled by the old ones. It takes
    /// all below a recovery point for durable, which is wrong once a log was cut below it. And it
    /// takes a hole above one for a tear, which is wrong for a log that was compacted elsewhere.
    fn correct_recovery_points(
        &self,
        loaded: &mut LoadLogsResult,
        written: impl Fn(&TopicPartition) -> Option<Offset>,
    ) -> Result<(), DiskError> {
        let (mut is_lowered, mut adopted, mut plans) = (false, Vec::new(), Vec::new());
        for LoadedLog { partition, log, .. } in &mut loaded.logs {
            let written = written(partition);
            is_lowered |=
                !loaded.had_clean_shutdown && written.is_some_and(|at| at > log.recovery_point());
            if (self.written_by_kafka || written.is_none())
                && written.unwrap_or(0) < log.end_offset()
            {
                plans.push(log.plan_flush(log.end_offset())?);
                adopted.push(log);
            }
        }
        if !is_lowered && adopted.is_empty() {
            return Ok(());
        }
        run_flush_plans(&self.context.files, &plans)?;
        adopted.into_iter().zip(&plans).for_each(|(log, plan)| log.complete_flush(plan));
        let row = |found: &LoadedLog| {
            found.log.checkpoint_row(found.partition.clone(), found.high_watermark)
        };
        self.write_checkpoints(loaded.logs.iter().map(row))
    }

    /// Whether a directory that is named as a log is one: others are named so too, `backup-2024` is
    /// one. A crash may have left it empty.
    fn contains_log(&self, place: &LogLocation) -> Result<bool, DiskError> {
        let (files, dir) = (&self.context.files, place.dir());
        if files.exists(&place.file_path(PARTITION_METADATA)) {
            return Ok(true);
        }
        let entries = files.list(&dir).context("list", &dir)?;
        let is_log = entries.is_empty() || entries.iter().any(|entry| is_log_file(&entry.name));
        if !is_log {
            tracing::warn!(dir = %dir.display(), "no log is in this directory, it is left alone");
        }
        Ok(is_log)
    }

    fn has_clean_shutdown_marker(&self, last_broker_epoch: Option<i64>) -> Result<bool, DiskError> {
        let path = self.path.join(CLEAN_SHUTDOWN);
        let Some(bytes) = read_if_exists(&self.context.files, &path)? else { return Ok(false) };
        let mark = CleanShutdownMarker::decode(&bytes).map(|mark| mark.broker_epoch);
        // That of an older Kafka is empty.
        if mark.is_none() && !bytes.is_empty() {
            tracing::warn!(file = %path.display(), "clean mark is damaged, logs are looked at");
        }
        Ok(mark.is_some() && mark == last_broker_epoch)
    }

    fn remove_clean_shutdown_marker(&self) -> Result<(), DiskError> {
        remove_clean_shutdown_marker(&self.context.files, &self.path)
    }

    /// The first flush of a log makes its topic id durable too. So where a crash took the id,
    /// nothing in the log was promised to outlive it; and whose it was is not known: a topic that
    /// is deleted by now may have had the name.
    fn was_never_flushed(&self, place: &LogLocation) -> Result<bool, DiskError> {
        let path = place.file_path(PARTITION_METADATA);
        let found = read_if_exists(&self.context.files, &path)?;
        Ok(found.is_none_or(|bytes| is_torn_partition_metadata(&bytes)))
    }

    /// An empty one is deleted. The records of another cannot be given to a topic of today, but
    /// whoever misses them finds them, and what else somebody keeps there.
    fn retire_unidentified_log(
        &self,
        partition: &TopicPartition,
        place: &LogLocation,
    ) -> Result<Option<DeletedLog>, DiskError> {
        if !self.has_records_or_foreign_files(&place.dir())? {
            return self.rename_to_deleted(partition, place).map(Some);
        }
        let to = self.rename_to_stray(partition, place)?;
        tracing::warn!(%partition, to = %to.display(), "a log that a crash left without its topic \
            id was never flushed, it is set aside");
        Ok(None)
    }

    /// Whether a log's directory has records, or files that are no log's.
    pub(super) fn has_records_or_foreign_files(&self, dir: &Path) -> Result<bool, DiskError> {
        let files = &self.context.files;
        let mut is_missed = false;
        for entry in files.list(dir).context("list", dir)? {
            let path = dir.join(&entry.name);
            is_missed |= !is_log_file(&entry.name)
                || (entry.name.contains(FileKind::Log.suffix())
                    && files.file_size(&path).context("stat", &path)? > 0);
        }
        Ok(is_missed)
    }

    fn read_topic_id(&self, dir: &Path) -> Result<Option<TopicId>, StorageError> {
        let path = dir.join(PARTITION_METADATA);
        let Some(bytes) = read_if_exists(&self.context.files, &path)? else { return Ok(None) };
        let text = String::from_utf8_lossy(&bytes);
        Ok(decode_partition_metadata(&text).unwrap_or_else(|error| {
            // The topic of this name will write its own.
            tracing::error!(file = %path.display(), %error, "topic id is damaged, it is left out");
            None
        }))
    }
}

/// The directories in a log directory, by what their names say. A link to one counts as one: logs are
/// put on other disks so.
pub(super) fn list_partition_dirs(
    files: &Files,
    dir: &Path,
) -> Result<Vec<(DirName, String)>, DiskError> {
    let is_dir = |entry: &DirEntry| entry.is_dir || files.list(&dir.join(&entry.name)).is_ok();
    let mut found = Vec::new();
    for entry in files.list(dir).context("list", dir)? {
        let name = parse_dir(&entry.name);
        if name != DirName::Other && is_dir(&entry) {
            found.push((name, entry.name));
        }
    }
    Ok(found)
}

/// The directory is not as a clean stop left it any more.
pub(super) fn remove_clean_shutdown_marker(files: &Files, dir: &Path) -> Result<(), DiskError> {
    let path = dir.join(CLEAN_SHUTDOWN);
    match files.remove_file(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        outcome => outcome.context("remove", &path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_symlink_to_a_partition_directory_is_listed() {
        let (dir, files) = (tempfile::tempdir().unwrap(), Files::Real);
        let [logs, other] = ["logs", "other"].map(|name| dir.path().join(name));
        files.create_dir_all(&logs).unwrap();
        files.create_dir_all(&other).unwrap();
        std::os::unix::fs::symlink(&other, logs.join("orders-0")).unwrap();
        files.write(&logs.join("orders-1"), b"").unwrap();
        let partition = DirName::Partition(TopicPartition::new("orders", 0));
        assert_eq!(
            list_partition_dirs(&files, &logs).unwrap(),
            [(partition, "orders-0".to_owned())]
        );
    }
}

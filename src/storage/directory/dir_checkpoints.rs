//! Reading and writing the checkpoint files of a log directory: recovery points, high watermarks,
//! log start offsets and cleaner offsets. One lock serializes all writers.

use std::collections::HashSet;
use std::sync::Arc;

use super::log_dir::LogDir;
use crate::error::{DiskError, IoContext, StorageError};
use crate::formats::checkpoint::{
    self, CLEANER_FILE, CheckpointOffsets, HIGH_WATERMARK_FILE, LOG_START_FILE, RECOVERY_POINT_FILE,
};
use crate::formats::file_names::{DirName, LogLocation, parse_dir};
use crate::optional_files::read_if_exists;
use crate::writing::flush::{FlushPlan, run_flush_plans};
use crate::writing::log::Log;
use ottla_base::common::{IntoBTree, Offset, TopicPartition};
use ottla_base::env::{DirEntry, Syncer};

/// The checkpointed offsets of one log.
#[derive(Debug, Clone)]
pub struct CheckpointRow {
    pub partition: TopicPartition,
    pub recovery_point: Offset,
    /// `None` if the log starts at its first segment's base offset, which needs no row.
    pub start_offset: Option<Offset>,
    pub high_watermark: Offset,
    /// `None` if the log has not been compacted.
    pub first_dirty_offset: Option<Offset>,
    pub(crate) lowering_count: u32,
    pub(crate) location: Arc<LogLocation>,
}

/// What a checkpoint file holds.
pub(crate) struct CachedCheckpoint {
    offsets: CheckpointOffsets,
    /// A replacement has failed, perhaps after its rename, so the file may hold something else.
    is_in_doubt: bool,
}

/// The names of checkpoint files with their new contents, in the order of their replacement.
type Replacements = Vec<(&'static str, CheckpointOffsets)>;

impl Log {
    /// Returns the offsets to checkpoint for this log.
    pub fn checkpoint_row(
        &self,
        partition: TopicPartition,
        high_watermark: Offset,
    ) -> CheckpointRow {
        let start = self.start_offset();
        // The empty segment that comes in the place of lost ones may begin before that.
        let lost_start = self.lost_start().filter(|_| self.history().is_none());
        CheckpointRow {
            partition,
            recovery_point: self.recovery_point(),
            start_offset: lost_start.or((start > self.first_base_offset()).then_some(start)),
            high_watermark,
            first_dirty_offset: Some(self.first_dirty_offset()).filter(|offset| *offset > 0),
            lowering_count: self.location().lowering_count(),
            location: self.location().clone(),
        }
    }
}

impl LogDir {
    /// Removes the rows of a deleted log named `partition`, so that a new log of that name does not
    /// inherit them. Topics are often recreated by the hundred, so the first rewrite also drops the
    /// rows of every other log that no longer exists.
    pub(crate) fn remove_stale_checkpoint_rows(
        &self,
        partition: &TopicPartition,
    ) -> Result<(), DiskError> {
        let is_closed = self.lock_checkpoints();
        let may_have_row =
            |file: &CachedCheckpoint| file.is_in_doubt || file.offsets.contains_key(partition);
        if *is_closed || !self.checkpoint_cache().values().any(may_have_row) {
            return Ok(());
        }
        let existing = self.list_partitions()?;
        let without_stale = |(name, file): (&&'static str, &CachedCheckpoint)| {
            let mut offsets = file.offsets.clone();
            offsets.retain(|row, _| row != partition && existing.contains(row));
            (file.is_in_doubt || offsets.len() < file.offsets.len()).then_some((*name, offsets))
        };
        let contents: Vec<_> = self.checkpoint_cache().iter().filter_map(without_stale).collect();
        self.replace_checkpoints(contents)
    }

    /// Lists the partitions that have a current or future log in this directory.
    fn list_partitions(&self) -> Result<HashSet<TopicPartition>, DiskError> {
        let entries = self.context.files.list(&self.path).context("list", &self.path)?;
        let partition = |entry: DirEntry| match parse_dir(&entry.name) {
            DirName::Partition(partition) | DirName::Future(partition) => Some(partition),
            DirName::Deleted | DirName::Stray | DirName::Other => None,
        };
        Ok(entries.into_iter().filter_map(partition).collect())
    }

    /// Writes all four checkpoints. Unchanged files are
    /// skipped, and nothing is written after a clean shutdown.
    ///
    /// `rows` is consumed under the checkpoint lock. It must not yield a log that has been deleted
    /// by then, because the next log of that name would inherit the row.
    ///
    /// # Errors
    /// [`DiskError`]; files that were not replaced keep their previous content.
    pub fn write_checkpoints(
        &self,
        rows: impl IntoIterator<Item = CheckpointRow>,
    ) -> Result<(), DiskError> {
        let is_closed = self.lock_checkpoints();
        if *is_closed {
            return Ok(());
        }
        super::locked_dir::adjust_ballast(&self.context.files, &self.path);
        let rows: Vec<CheckpointRow> = rows.into_iter().collect();
        self.replace_checkpoints(self.prepare_checkpoints(&rows)?)?;
        rows.iter().for_each(|row| row.location.note_checkpoint(row.lowering_count));
        Ok(())
    }

    /// Returns the checkpoint files that `rows` change, once it is safe to replace them.
    pub(crate) fn prepare_checkpoints(
        &self,
        rows: &[CheckpointRow],
    ) -> Result<Replacements, DiskError> {
        self.sync_deletions(rows)?;
        let rows = rows.iter().map(|row| (&row.partition, row)).into_btree_map();
        let offsets = |column: fn(&CheckpointRow) -> Option<Offset>| {
            let row = |row: &&CheckpointRow| Some((row.partition.clone(), column(row)?));
            rows.values().filter_map(row).into_btree_map()
        };
        let mut contents = vec![
            (RECOVERY_POINT_FILE, offsets(|row| Some(row.recovery_point))),
            // High watermarks go first, so that no log start offset on disk ever exceeds one.
            (HIGH_WATERMARK_FILE, offsets(|row| Some(row.high_watermark))),
            (LOG_START_FILE, offsets(|row| row.start_offset)),
        ];
        let cache = self.checkpoint_cache();
        if cache.contains_key(CLEANER_FILE)
            || rows.values().any(|row| row.first_dirty_offset.is_some())
        {
            contents.push((CLEANER_FILE, offsets(|row| row.first_dirty_offset)));
        }
        contents.retain(|(name, offsets)| {
            cache.get(name).is_none_or(|it| it.is_in_doubt || it.offsets != *offsets)
        });
        Ok(contents)
    }

    /// Makes the deletion of segments durable before the start offset that hid them is dropped.
    fn sync_deletions(&self, rows: &[CheckpointRow]) -> Result<(), DiskError> {
        let unsynced: Vec<_> = rows
            .iter()
            .filter(|row| row.start_offset.is_none() && row.location.take_deletion_unsynced())
            .map(|row| &row.location)
            .collect();
        let plans: Vec<_> = unsynced.iter().copied().map(FlushPlan::for_partition_dir).collect();
        run_flush_plans(&Syncer::new(&self.context.files), &plans)
            .inspect_err(|_| unsynced.iter().for_each(|location| location.set_deletion_unsynced()))
    }

    /// The caller holds the checkpoint lock.
    fn replace_checkpoints(&self, contents: Replacements) -> Result<(), DiskError> {
        let mut plan = FlushPlan::default();
        for (name, offsets) in &contents {
            self.plan_replacement(name, &checkpoint::encode_offsets(offsets), &mut plan)?;
        }
        let result = plan.run(&self.context.files);
        let mut cache = self.checkpoint_cache();
        for (name, offsets) in contents {
            let file = CachedCheckpoint { offsets, is_in_doubt: false };
            if result.is_ok() {
                cache.insert(name, file);
            } else {
                cache.entry(name).or_insert(file).is_in_doubt = true;
            }
        }
        result
    }

    /// Writes `content` to a temporary file and adds its sync and rename to `plan`.
    pub(crate) fn plan_replacement(
        &self,
        name: &str,
        content: &[u8],
        plan: &mut FlushPlan,
    ) -> Result<(), DiskError> {
        let path = self.path.join(name);
        let temporary = self.path.join(format!("{name}.tmp"));
        self.context.files.write(&temporary, content).context("write", &temporary)?;
        plan.files.push(temporary.clone());
        plan.renames.push((temporary, path));
        plan.dirs = vec![self.path.clone()];
        Ok(())
    }

    /// Reads and caches one checkpoint file. A missing or corrupt file counts as empty.
    pub(crate) fn read_checkpoint(
        &self,
        name: &'static str,
    ) -> Result<CheckpointOffsets, StorageError> {
        let path = self.path.join(name);
        // Kafka creates the file empty before it has any rows to write.
        let bytes = read_if_exists(&self.context.files, &path)?.filter(|bytes| !bytes.is_empty());
        let Some(bytes) = bytes else { return Ok(CheckpointOffsets::new()) };
        match checkpoint::decode_offsets(&bytes) {
            Ok(offsets) => {
                let file = CachedCheckpoint { offsets: offsets.clone(), is_in_doubt: false };
                self.checkpoint_cache().insert(name, file);
                Ok(offsets)
            }
            Err(error) => {
                // Treating the file as missing means a longer scan; it is rewritten later.
                tracing::error!(file = %path.display(), %error, "ignoring a corrupt checkpoint");
                Ok(CheckpointOffsets::new())
            }
        }
    }
}

//! The checkpoint files of a log directory: recovery points, high watermarks, log starts, and up to
//! where logs are compacted. One writer at a time.

use std::collections::{BTreeMap, HashSet};

use super::checkpoint::{
    self, CLEANER_FILE, CheckpointOffsets, HIGH_WATERMARK_FILE, LOG_START_FILE, OffsetRow,
    RECOVERY_POINT_FILE,
};
use super::error::{DiskError, IoContext, StorageError};
use super::flush::FlushPlan;
use super::log::Log;
use super::log_dir::{LogDir, read_if_exists};
use super::names::{DirName, parse_dir};
use crate::common::{Offset, TopicPartition};
use crate::env::DirEntry;

/// What the checkpoints say of one log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckpointRow {
    pub partition: TopicPartition,
    pub recovery_point: Offset,
    /// `None`: the log starts with its first segment, which needs no word.
    pub start_offset: Option<Offset>,
    pub high_watermark: Offset,
}

impl Log {
    /// What the checkpoints are to say of this log.
    pub fn checkpoint_row(
        &self,
        partition: TopicPartition,
        high_watermark: Offset,
    ) -> CheckpointRow {
        let start = self.start_offset();
        CheckpointRow {
            partition,
            recovery_point: self.recovery_point(),
            start_offset: (start > self.first_base_offset()).then_some(start),
            high_watermark,
        }
    }
}

impl LogDir {
    /// A deleted log of the same name may still stand in the checkpoints; its word may not pass
    /// for one on the log that is made now. Topics are often deleted and made again by the hundred:
    /// with the first of them go the rows of all logs that are not there any more.
    pub(super) fn remove_stale_checkpoint_rows(
        &self,
        partition: &TopicPartition,
    ) -> Result<(), DiskError> {
        let is_closed = self.lock_checkpoints();
        let is_named = |content: &Vec<u8>| checkpoint::has_row(content, partition);
        if *is_closed || !self.checkpoint_cache().values().any(is_named) {
            return Ok(());
        }
        let there = self.list_partitions()?;
        let without = |(name, content): (&&'static str, &Vec<u8>)| {
            let mut offsets = checkpoint::decode_offsets(content).ok()?;
            let before = offsets.len();
            offsets.retain(|row, _| row != partition && there.contains(row));
            (offsets.len() < before).then(|| (*name, checkpoint::encode_offsets(&offsets)))
        };
        let contents: Vec<_> = self.checkpoint_cache().iter().filter_map(without).collect();
        let mut plan = FlushPlan::default();
        for (name, content) in &contents {
            self.plan_replacement(name, content, &mut plan)?;
        }
        plan.run(&self.context.files)?;
        self.checkpoint_cache().extend(contents);
        Ok(())
    }

    /// Whose logs are in this directory, those included that are still copied here.
    fn list_partitions(&self) -> Result<HashSet<TopicPartition>, DiskError> {
        let entries = self.context.files.list(&self.path).context("list", &self.path)?;
        let partition = |entry: DirEntry| match parse_dir(&entry.name) {
            DirName::Partition(partition) | DirName::Future(partition) => Some(partition),
            DirName::Deleted | DirName::Stray | DirName::Other => None,
        };
        Ok(entries.into_iter().filter_map(partition).collect())
    }

    /// Writes the three checkpoints of all logs of this directory; unchanged ones are left alone,
    /// and after a clean stop all are. `rows` are taken once nobody else writes: of a log that was
    /// deleted meanwhile there must be none, for the next one of its name.
    ///
    /// # Errors
    /// [`DiskError`]; the old ones then still stand.
    pub fn write_checkpoints(
        &self,
        rows: impl IntoIterator<Item = CheckpointRow>,
    ) -> Result<(), DiskError> {
        let is_closed = self.lock_checkpoints();
        if *is_closed {
            return Ok(());
        }
        let rows: Vec<CheckpointRow> = rows.into_iter().collect();
        let mut plan = FlushPlan::default();
        let contents = self.plan_checkpoints(&rows, &mut plan)?;
        plan.run(&self.context.files)?;
        self.checkpoint_cache().extend(contents);
        Ok(())
    }

    /// Up to where each log is compacted, as written down.
    ///
    /// # Errors
    /// [`OperatorFault::Unreadable`]; [`DiskError`].
    pub fn read_cleaner_checkpoint(
        &self,
    ) -> Result<BTreeMap<TopicPartition, Offset>, StorageError> {
        self.read_checkpoint(CLEANER_FILE)
    }

    /// Writes down up to where each log is compacted.
    ///
    /// # Errors
    /// [`DiskError`]; the old file then still stands.
    pub fn write_cleaner_checkpoint(
        &self,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), DiskError> {
        let content = checkpoint::encode_offsets(offsets);
        let is_closed = self.lock_checkpoints();
        if *is_closed || self.checkpoint_cache().get(CLEANER_FILE) == Some(&content) {
            return Ok(());
        }
        let mut plan = FlushPlan::default();
        self.plan_replacement(CLEANER_FILE, &content, &mut plan)?;
        plan.run(&self.context.files)?;
        self.checkpoint_cache().insert(CLEANER_FILE, content);
        Ok(())
    }

    pub(super) fn plan_checkpoints(
        &self,
        rows: &[CheckpointRow],
        plan: &mut FlushPlan,
    ) -> Result<Vec<(&'static str, Vec<u8>)>, DiskError> {
        let rows: BTreeMap<_, _> = rows.iter().map(|row| (&row.partition, row)).collect();
        let offsets = |of: fn(&CheckpointRow) -> Option<Offset>| -> Vec<u8> {
            let rows = rows.values().filter_map(|row| Some(OffsetRow(&row.partition, of(row)?)));
            checkpoint::encode(rows.collect::<Vec<_>>().into_iter())
        };
        let mut contents = vec![
            (RECOVERY_POINT_FILE, offsets(|row| Some(row.recovery_point))),
            // Before the starts: on disk no log starts above its high watermark.
            (HIGH_WATERMARK_FILE, offsets(|row| Some(row.high_watermark))),
            (LOG_START_FILE, offsets(|row| row.start_offset)),
        ];
        let written = self.checkpoint_cache();
        contents.retain(|(name, content)| written.get(name) != Some(content));
        drop(written);
        for (name, content) in &contents {
            self.plan_replacement(name, content, plan)?;
        }
        Ok(contents)
    }

    /// Writes `content` beside `name`; the plan puts it in place.
    pub(super) fn plan_replacement(
        &self,
        name: &str,
        content: &[u8],
        plan: &mut FlushPlan,
    ) -> Result<(), DiskError> {
        let (path, temporary) = (self.path.join(name), self.path.join(format!("{name}.tmp")));
        self.context.files.write(&temporary, content).context("write", &temporary)?;
        plan.files.push(temporary.clone());
        plan.renames.push((temporary, path));
        plan.dirs = vec![self.path.clone()];
        Ok(())
    }

    pub(super) fn read_checkpoint(
        &self,
        name: &'static str,
    ) -> Result<CheckpointOffsets, StorageError> {
        let path = self.path.join(name);
        // Kafka makes the file before it has anything to say in it.
        let bytes = read_if_exists(&self.context.files, &path)?.filter(|bytes| !bytes.is_empty());
        let Some(bytes) = bytes else { return Ok(CheckpointOffsets::new()) };
        match checkpoint::decode_offsets(&bytes) {
            Ok(offsets) => {
                // In our order, whoever wrote it.
                self.checkpoint_cache().insert(name, checkpoint::encode_offsets(&offsets));
                Ok(offsets)
            }
            Err(error) => {
                // As if it were missing: more is scanned, and it is written anew.
                tracing::error!(file = %path.display(), %error, "checkpoint is damaged, it is left out");
                Ok(CheckpointOffsets::new())
            }
        }
    }
}

#[cfg(test)]
#[path = "dir_checkpoints_tests.rs"]
mod tests;

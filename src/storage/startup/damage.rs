//! Stores which logs a startup has found damaged. Recovery and the next checkpoint erase what
//! showed the loss, so a second restart would otherwise take such a log for whole.

use super::load_dir::{LoadLogsParams, LoadLogsResult, LoadedLog};
use crate::directory::log_dir::LogDir;
use crate::error::{DiskError, IoContext};
use crate::formats::checkpoint::{CheckpointOffsets, decode_offsets};
use crate::optional_files::{read_if_exists, remove_if_exists};
use crate::writing::log::Log;
use ottla_base::common::{CompactSort, TopicPartition};
use ottla_base::env::try_map_parallel;
use ottla_base::reached;

/// Formats 5 and 6 have two parts of the logs' states in these offset checkpoints.
const OLD_FILES: [&str; 2] = [".ottla_damaged", ".ottla_purged"];

fn has_marks(log: &Log) -> bool {
    log.purged_below() > 0 || log.damaged_from().is_some()
}

impl LogDir {
    /// Joins what this startup has found with what earlier processes knew, and stores the result.
    pub(super) fn settle_states(
        &self,
        loaded: &mut LoadLogsResult,
        params: &LoadLogsParams<'_>,
    ) -> Result<(), DiskError> {
        let [damaged, purged] = OLD_FILES.map(|name| self.read_old_file(name));
        let (damaged, purged) = (damaged?, purged?);
        let has_old_files = damaged.is_some() || purged.is_some();
        let (mut damaged, purged) = (damaged.unwrap_or_default(), purged.unwrap_or_default());
        for LoadedLog { partition, log, damaged_from, is_future, committed_offset, .. } in
            &mut loaded.logs
        {
            log.set_purged_below(
                log.purged_below().max(purged.get(partition).copied().unwrap_or(0)),
            );
            if !*is_future {
                let marks = [*damaged_from, log.damaged_from(), damaged.remove(partition)];
                let mark = marks.into_iter().flatten().min();
                reached!("damage found at startup", mark.is_some());
                log.set_damaged_from(mark);
                *damaged_from = log.damaged_from();
            }
            // A pass flushes the log and checkpoints the high watermark before it begins.
            log.assume_compacted_against(match *committed_offset {
                0 => log.end_offset(),
                offset if damaged_from.is_some() => offset,
                offset => offset.min(log.end_offset()),
            });
            reached!(
                "damage in the cleaned part",
                damaged_from.is_some_and(|it| it < log.compacted_against().until)
            );
            let whole_until = damaged_from.unwrap_or(log.end_offset());
            log.set_first_dirty_offset(log.first_dirty_offset().min(whole_until));
        }
        loaded.vanished.extend(damaged.into_keys());
        loaded.vanished.compact_sort_by(Ord::cmp);
        loaded.vanished.dedup();
        let creation = self.recreate_vanished_logs(loaded, params);
        // After a failed fsync, the page cache may show a migration that the disk lacks.
        let marked = loaded.logs.iter_mut().filter(|_| has_old_files).map(|it| &mut it.log);
        marked.filter(|it| has_marks(it)).for_each(|it| it.distrust_stored_state());
        let changed =
            loaded.logs.iter_mut().map(|it| &mut *it.log).filter(|it| !it.is_state_stored());
        let stored = try_map_parallel(params.threads, changed.collect(), Log::store_state);
        for entry in loaded.logs.iter_mut().filter(|it| !it.is_future) {
            entry.log.renew_segment_list()?;
        }
        // The old rows show the loss until the state does. After that they would mislead a recovery.
        let remove_rows = |recreated: Vec<TopicPartition>| {
            recreated.iter().try_for_each(|it| self.remove_stale_checkpoint_rows(it))
        };
        match stored.and(creation).and_then(remove_rows) {
            // A full disk must not prevent the startup. The running broker tries again. Old files then stay
            // for the next startup, which may have a log fetched again that was repaired meanwhile.
            Err(error) if error.is_transient() => {
                tracing::warn!(%error, "a restart may forget which logs have lost records until this file can be written");
                Ok(())
            }
            Ok(()) if has_old_files => self.remove_old_files(),
            result => result,
        }
    }

    /// Only a log can remember that its records are gone.
    fn recreate_vanished_logs(
        &self,
        loaded: &mut LoadLogsResult,
        params: &LoadLogsParams<'_>,
    ) -> Result<Vec<TopicPartition>, DiskError> {
        let mut recreated = Vec::new();
        for partition in &loaded.vanished {
            let Some(topic_id) = (params.id_to_refetch)(partition) else { continue };
            let (dir, config) = (self.vacate_partition_dir(partition)?, (params.config)(partition));
            let mut log = self.create_log_in(dir.clone(), topic_id, config, 0, params.now_ms)?;
            log.set_damaged_from(Some(0));
            self.context.files.sync_dir(&dir).context("sync", &dir)?;
            self.sync_entries()?;
            loaded.logs.push(LoadedLog::emptied(partition.clone(), topic_id, log));
            recreated.push(partition.clone());
        }
        Ok(recreated)
    }

    fn read_old_file(&self, name: &str) -> Result<Option<CheckpointOffsets>, DiskError> {
        let path = self.path.join(name);
        let Some(bytes) = read_if_exists(&self.context.files, &path)? else { return Ok(None) };
        Ok(Some(decode_offsets(&bytes).unwrap_or_else(|error| {
            tracing::error!(file = %path.display(), %error, "ignoring a corrupt checkpoint");
            CheckpointOffsets::new()
        })))
    }

    fn remove_old_files(&self) -> Result<(), DiskError> {
        let files = &self.context.files;
        OLD_FILES.iter().try_for_each(|name| remove_if_exists(files, &self.path.join(name)))?;
        files.sync_dir(&self.path).context("sync", &self.path)
    }
}

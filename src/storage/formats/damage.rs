//! `.ottla_damaged`, which lists the logs that have lost records, each with the offset from which
//! on. Recovery and the next checkpoint erase what showed the loss, so without this file a second
//! restart would take such a log for whole. It has the format of an offset checkpoint.

use super::checkpoint::{CheckpointOffsets, decode_offsets, encode_offsets};
use super::clean_shutdown::CleanShutdownMarker;
use crate::directory::log_dir::LogDir;
use crate::error::{DiskError, IoContext};
use crate::optional_files::exists;
use crate::startup::load_dir::LoadLogsResult;

const DAMAGE_FILE: &str = ".ottla_damaged";

impl LoadLogsResult {
    /// Marks the logs that have fewer segments than at the clean shutdown. The count does not say
    /// which is missing, so they are damaged from their start, unless gaps or a short end show where.
    pub(crate) fn note_removed_segments(&mut self, marker: &CleanShutdownMarker) {
        if marker.segment_counts.is_empty() {
            return;
        }
        for entry in self.logs.iter_mut().filter(|entry| !entry.is_future) {
            let partition = entry.partition.to_string();
            let expected = marker.segment_counts.get(&partition).copied().unwrap_or(0);
            let found = entry.log.filled_segment_count();
            if found < expected {
                tracing::warn!(%partition, expected, found, "segments are gone since the shutdown");
                let log = &entry.log;
                if !log.is_never_compacted {
                    entry.damaged_from = Some(0);
                    continue;
                }
                let gap_count = log.mark_removed_segments();
                if found + gap_count < expected {
                    entry.damaged_from.get_or_insert(if gap_count > 0 {
                        log.end_offset()
                    } else {
                        0
                    });
                }
            }
        }
    }
}

impl LogDir {
    /// Replaces the list of damaged logs. An empty one needs no file.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn write_damaged_logs(&self, damaged: &CheckpointOffsets) -> Result<(), DiskError> {
        let (files, path) = (&self.context.files, self.path.join(DAMAGE_FILE));
        if !damaged.is_empty() {
            return files.write_atomic(&path, &encode_offsets(damaged)).context("write", &path);
        }
        if !exists(files, &path)? {
            return Ok(());
        }
        files.remove_file(&path).context("remove", &path)?;
        files.sync_dir(&self.path).context("sync", &self.path)
    }

    /// Adds the damage that an earlier process knew of to `loaded`, and stores what is new.
    pub(crate) fn merge_damage(&self, loaded: &mut LoadLogsResult) -> Result<(), DiskError> {
        let known = self.read_damaged_logs()?;
        let mut missing = known.clone();
        let mut damaged = CheckpointOffsets::new();
        for entry in loaded.logs.iter_mut().filter(|entry| !entry.is_future) {
            let earlier =
                missing.remove(&entry.partition).map(|offset| offset.min(entry.log.end_offset()));
            entry.damaged_from = entry.damaged_from.into_iter().chain(earlier).min();
            damaged.extend(entry.damaged_from.map(|offset| (entry.partition.clone(), offset)));
        }
        loaded.vanished.extend(missing.into_keys());
        damaged.extend(loaded.vanished.iter().map(|partition| (partition.clone(), 0)));
        if damaged == known {
            return Ok(());
        }
        match self.write_damaged_logs(&damaged) {
            // A full disk must not prevent the startup. The running broker writes the list again.
            Err(error) if error.is_transient() => {
                tracing::warn!(%error, "a restart may forget which logs have lost records until this file can be written");
                Ok(())
            }
            result => result,
        }
    }

    fn read_damaged_logs(&self) -> Result<CheckpointOffsets, DiskError> {
        let (files, path) = (&self.context.files, self.path.join(DAMAGE_FILE));
        if !exists(files, &path)? {
            return Ok(CheckpointOffsets::new());
        }
        let bytes = files.read(&path).context("read", &path)?;
        Ok(decode_offsets(&bytes).unwrap_or_else(|error| {
            tracing::error!(file = %path.display(), %error, "ignoring a corrupt checkpoint");
            CheckpointOffsets::new()
        }))
    }
}

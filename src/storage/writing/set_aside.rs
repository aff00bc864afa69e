//! The segments that the repair of a damaged replica has taken out of its log.
//!
//! The leader may be damaged too, or die, and then these files are the only copy of their intact
//! records. Each stays until its records are back and durable, so a repair needs little more space
//! than the log had. The file names say all there is to know, so a restart forgets nothing.

use super::log::Log;
use super::truncation::DeletedSegments;
use crate::error::DiskError;
use crate::formats::file_names::{CUT_SUFFIX, parse_segment_file};
use crate::segments::segment_files::SegmentFiles;
use ottla_base::common::Offset;

/// A segment whose files are named like `<base offset>.log.<end offset>_<last epoch>.cut`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SetAsideSegment {
    base_offset: Offset,
    end_offset: Offset,
    /// The leader epoch of the last record, or -1.
    last_epoch: i32,
}

impl SetAsideSegment {
    /// Returns `None` if the file does not belong to such a segment.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (file, end) = name.strip_suffix(CUT_SUFFIX)?.rsplit_once('.')?;
        let (end_offset, last_epoch) = end.split_once('_')?;
        Some(Self {
            base_offset: parse_segment_file(file)?.0,
            end_offset: end_offset.parse().ok()?,
            last_epoch: last_epoch.parse().ok()?,
        })
    }

    fn suffix(&self) -> String {
        format!(".{}_{}{CUT_SUFFIX}", self.end_offset, self.last_epoch)
    }
}

impl Log {
    /// Like [`Log::truncate_to`], but the segments that begin at or after `offset` are only renamed.
    /// Does nothing on a disk without any free space, where the new segment could not be created.
    ///
    /// # Errors
    /// [`DiskError`]; the log may then be partly truncated and must be reloaded.
    pub fn set_aside_from(&mut self, offset: Offset, now_ms: i64) -> Result<(), DiskError> {
        let dir = self.location.dir();
        if offset >= self.end_offset || self.dir.files.free_bytes(&dir).is_ok_and(|it| it == 0) {
            return Ok(());
        }
        tracing::warn!(
            dir = %dir.display(), from = offset, to = self.end_offset,
            "keeping the segments of a damaged log as `*.cut` until their records are back"
        );
        self.release_preallocation();
        self.location.count_truncation();
        // The newest goes first, so that a crash leaves a log without a hole.
        while self.active.base_offset() >= offset {
            let base_offset = self.active.base_offset();
            self.set_active_aside()?;
            if base_offset == offset || self.sealed.is_empty() {
                // The new segment takes the old one's name, which must be free after a crash too.
                self.sync_dir()?;
                self.active = self.create_segment(base_offset, now_ms)?;
                break;
            }
            self.reopen_last_sealed(offset, now_ms)?;
        }
        self.truncate_to(offset, now_ms).map(drop)
    }

    /// Gives up the segments that were set aside and are no longer needed: their records are back
    /// and durable, or lie below the log start offset. The caller removes the files.
    pub fn take_restored_segments(&mut self) -> DeletedSegments {
        // Records of a later epoch at the same offsets are others, written after an election.
        let is_restored = |it: &SetAsideSegment| {
            it.end_offset <= self.start_offset
                || (it.end_offset <= self.durable_until
                    && self.epoch_before(it.end_offset) <= it.last_epoch)
        };
        let restored: Vec<_> = self.set_aside.iter().copied().filter(is_restored).collect();
        self.set_aside.retain(|it| !restored.contains(it));
        let to_files = |it: &SetAsideSegment| {
            let (files, cache) = (self.dir.files.clone(), self.dir.fd_cache.clone());
            let location = self.location.clone();
            SegmentFiles::with_suffix(files, location, it.base_offset, cache, &it.suffix())
        };
        DeletedSegments(restored.iter().map(to_files).collect())
    }

    fn set_active_aside(&mut self) -> Result<(), DiskError> {
        let (base_offset, end_offset) = (self.active.base_offset(), self.end_offset);
        if base_offset == end_offset {
            return self.active.file.delete_now();
        }
        let last_epoch = self.epoch_before(end_offset);
        let segment = SetAsideSegment { base_offset, end_offset, last_epoch };
        self.active.file.change_suffix(&segment.suffix())?;
        self.set_aside.insert(segment);
        Ok(())
    }

    fn epoch_before(&self, offset: Offset) -> i32 {
        self.epoch_for_offset(offset - 1).map_or(-1, |epoch| epoch.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogDir;
    use crate::testing::{NOW, TestDisk, batch, contents, fill, row, small_config};
    use ottla_base::common::{LeaderEpoch, VerificationGuard};

    /// A flushed log with the segments 0, 5 and 10, of five records each.
    fn three_segments(disk: &TestDisk) -> (LogDir, Log) {
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        for _ in 0..3 {
            log.roll(NOW).unwrap();
            fill(&mut log, 5);
        }
        log.flush().unwrap();
        (dir, log)
    }

    /// The contents of the data files whose names end in `suffix`, in the order of their offsets.
    fn data_files(disk: &TestDisk, suffix: &str) -> Vec<Vec<u8>> {
        let dir = disk.path.join("orders-0");
        let mut names =
            Vec::from_iter(disk.files.list(&dir).unwrap().into_iter().map(|it| it.name));
        names.retain(|name| name.contains(".log") && name.ends_with(suffix));
        names.sort();
        names.iter().map(|name| disk.files.read(&dir.join(name)).unwrap()).collect()
    }

    #[test]
    fn a_segment_is_kept_across_a_restart_until_its_records_are_back_and_durable() {
        let disk = TestDisk::new(small_config());
        let (dir, mut log) = three_segments(&disk);
        let before = data_files(&disk, ".log");
        log.set_aside_from(5, NOW).unwrap();
        assert_eq!((log.end_offset(), contents(&log, 0).len()), (5, 5));
        disk.shut_down(dir, log);

        let (_dir, mut log) = disk.reopen(Some(7));
        for kept_from in [1, 2] {
            fill(&mut log, 5);
            log.take_restored_segments().remove().unwrap();
            assert_eq!(data_files(&disk, CUT_SUFFIX), before[kept_from..]);
            log.flush().unwrap();
            log.take_restored_segments().remove().unwrap();
            assert_eq!(data_files(&disk, CUT_SUFFIX), before[kept_from + 1..]);
        }
    }

    #[test]
    fn other_records_at_the_same_offsets_do_not_replace_a_segment() {
        let disk = TestDisk::new(small_config());
        let (_dir, mut log) = three_segments(&disk);
        log.set_aside_from(10, NOW).unwrap();
        let other = batch(&[(NOW, "other"); 5]);
        log.append(&other, VerificationGuard::NotRequired, LeaderEpoch(1), NOW, None).unwrap();
        log.flush().unwrap();
        assert!(log.take_restored_segments().is_empty());
        log.advance_start_offset(15).unwrap();
        assert!(!log.take_restored_segments().is_empty());
    }

    #[test]
    fn a_power_loss_at_any_call_destroys_no_segment() {
        for (offset, calls) in [0, 5].into_iter().flat_map(|it| (0..24).map(move |n| (it, n))) {
            let disk = TestDisk::new(small_config());
            let (dir, mut log) = three_segments(&disk);
            let before = data_files(&disk, ".log");
            log.prepare_truncation(offset);
            dir.write_checkpoints([row(&log)]).unwrap();
            disk.sim.lose_power_after(calls);
            drop(log.set_aside_from(offset, NOW));
            drop((dir, log));
            disk.sim.crash(calls);
            let (_dir, mut log) = disk.reopen(None);
            log.take_restored_segments().remove().unwrap();
            assert_eq!(data_files(&disk, "").concat(), before.concat(), "{offset}, call {calls}");
        }
    }

    #[test]
    fn a_full_disk_puts_the_cut_off() {
        let disk = TestDisk::new(small_config());
        let (_dir, mut log) = three_segments(&disk);
        disk.sim.set_full(true);
        log.set_aside_from(5, NOW).unwrap();
        assert_eq!(log.end_offset(), 15);
    }
}

//! The `preallocate` setting: reserves blocks ahead of the active segment's end to reduce
//! fragmentation. The file length does not change, so readers and recovery are unaffected.
//!
//! Kafka's preallocated files are sparse and use no space, so operators enable the setting for more
//! segments than the disk could hold. Ottla therefore reserves in steps, within a fraction of the
//! free space.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::log::{Log, LogConfig, LogDirContext};

/// The size of one reservation, unless the segment fills up sooner.
const STEP_BYTES: u64 = 16 << 20;
/// A directory's reservations total at most a sixteenth of the space available to clients.
const FREE_SPACE_DIVISOR: u64 = 16;

/// A log's current reservation. It counts against the directory's limit until it is dropped.
pub(crate) struct Preallocation {
    dir: Arc<LogDirContext>,
    /// The file position at which the next reservation is due, even if this one failed.
    end_position: u64,
    size_bytes: u64,
}

impl Drop for Preallocation {
    fn drop(&mut self) {
        self.dir.reserve.preallocated_bytes.fetch_sub(self.size_bytes, Relaxed);
    }
}

impl Log {
    /// Reserves more blocks once the current reservation is used up. Appends continue without a
    /// reservation if the file system does not support it or is too full.
    pub(crate) fn preallocate(&mut self, config: &LogConfig) {
        let from = u64::from(self.active.size_bytes);
        let is_ahead = self.preallocation.as_ref().is_some_and(|step| from < step.end_position);
        if !config.preallocate || is_ahead {
            return;
        }
        self.preallocation = None;
        let dir = self.dir.clone();
        let step_bytes = u64::from(config.segment_bytes).saturating_sub(from).min(STEP_BYTES);
        let limit_bytes = dir.reserve.spare_bytes() / FREE_SPACE_DIVISOR;
        let within_share =
            |total: u64| Some(total + step_bytes).filter(|total| *total <= limit_bytes);
        let fits =
            dir.reserve.preallocated_bytes.try_update(Relaxed, Relaxed, within_share).is_ok();
        let size_bytes = if fits { step_bytes } else { 0 };
        if size_bytes > 0
            && let Ok(file) = self.active.file.open_log()
            && let Err(error) = file.allocate(from, size_bytes)
        {
            tracing::debug!(segment = ?self.active.file, %error, "cannot preallocate");
        }
        self.preallocation =
            Some(Preallocation { dir, end_position: from + step_bytes, size_bytes });
    }

    /// Frees the blocks reserved past the active segment's end, including those of a killed
    /// process. If this fails, they are freed when the segment is deleted.
    pub(crate) fn release_preallocation(&mut self) {
        let is_reserved = self.preallocation.take().is_some() || self.config.load().preallocate;
        if is_reserved
            && self.active.size_bytes > 0
            && let Ok(file) = self.active.file.open_log()
            && let Err(error) = file.set_len(u64::from(self.active.size_bytes))
        {
            tracing::debug!(segment = ?self.active.file, %error, "cannot free preallocated blocks");
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;
    use crate::segments::segment_files::SegmentFiles;
    use crate::testing::*;
    use ottla_base::env::Files;

    const SEGMENT_BYTES: u64 = 4 << 20;

    fn disk(preallocate: bool) -> TestDisk {
        let segment_bytes = SEGMENT_BYTES as u32;
        TestDisk::new(LogConfig { segment_bytes, preallocate, ..LogConfig::default() })
    }

    fn is_reserved(segment: &Arc<SegmentFiles>) -> bool {
        let stat = rustix::fs::fstat(segment.open_log().unwrap().as_fd().unwrap()).unwrap();
        assert!(stat.st_size < 1000, "the file is as long as its records");
        stat.st_blocks as u64 * 512 >= SEGMENT_BYTES
    }

    #[test]
    fn blocks_are_reserved_until_the_segment_is_rolled_closed_or_recovered() {
        for preallocate in [false, true] {
            let temp_dir = tempfile::tempdir().unwrap();
            let disk =
                TestDisk { files: Files::Real, path: temp_dir.path().into(), ..disk(preallocate) };
            let write_records = |log: &mut Log| {
                fill(log, 2);
                assert_eq!(is_reserved(&log.active.file), preallocate);
                log.active.file.clone()
            };
            let dir = disk.open().unwrap();
            let mut log = disk.create(&dir);
            let segment = write_records(&mut log);
            log.roll(NOW).unwrap();
            assert!(!is_reserved(&segment), "rolled");
            let segment = write_records(&mut log);
            drop((dir, log));
            let (dir, mut log) = disk.reopen(None);
            assert!(!is_reserved(&segment), "recovered");
            write_records(&mut log);
            disk.shut_down(dir, log);
            assert!(!is_reserved(&segment), "closed");
            assert_eq!(contents(&disk.reopen(Some(7)).1, 0).len(), 6);
        }
    }

    /// The simulated disk does not support reserving blocks.
    #[test]
    fn preallocation_is_limited_to_a_share_of_free_space_and_never_fails_an_append() {
        for segments in [0, 1, 3] {
            let disk = disk(true);
            disk.sim.set_free_bytes(segments * SEGMENT_BYTES * FREE_SPACE_DIVISOR);
            let dir = disk.open().unwrap();
            let write_records = |index| {
                let name = ottla_base::common::TopicPartition::new("t", index);
                let mut log = dir.create_log(&name, topic_id(), disk.config.clone(), NOW).unwrap();
                fill(&mut log, 3);
                log
            };
            let logs: Vec<Log> = (0..5).map(write_records).collect();
            let reserved_segments =
                || dir.context.reserve.preallocated_bytes.load(Relaxed).div_ceil(SEGMENT_BYTES);
            assert_eq!(reserved_segments(), segments);
            drop(logs);
            assert_eq!(reserved_segments(), 0);
        }
    }
}

//! `preallocate`: blocks are reserved ahead of the active segment's end, so that it lies on the disk
//! in large pieces. The file keeps its length, so neither readers nor recovery see anything of it.
//!
//! Kafka's preallocated files are sparse and take no room, so people turn it on for more segments
//! than their disk holds. That is why it goes by steps here, and within a share of what is free.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::log::{Log, LogConfig, LogDirContext};

/// Reserved at a time, unless the segment ends before.
const STEP_BYTES: u64 = 16 << 20;
/// All logs of a directory together reserve one part in so many of what clients may still fill.
const FREE_SPACE_DIVISOR: u64 = 16;

/// The last step of one log; it counts against its directory's share until it is dropped.
pub(super) struct Preallocation {
    dir: Arc<LogDirContext>,
    /// The position at which the next step is due, whether the disk granted this one or not.
    end_position: u64,
    size_bytes: u64,
}

impl Drop for Preallocation {
    fn drop(&mut self) {
        self.dir.preallocated_bytes.fetch_sub(self.size_bytes, Relaxed);
    }
}

impl Log {
    /// Reserves the next step once the last is written. Where the disk cannot, or is too full,
    /// appends go on without it.
    pub(super) fn preallocate(&mut self, config: &LogConfig) {
        let from = u64::from(self.active.size_bytes);
        let is_ahead = self.preallocation.as_ref().is_some_and(|step| from < step.end_position);
        if !config.preallocate || is_ahead {
            return;
        }
        self.preallocation = None;
        let shared = self.dir.clone();
        let wanted = u64::from(config.segment_bytes).saturating_sub(from).min(STEP_BYTES);
        let most = shared.reserve.spare_bytes() / FREE_SPACE_DIVISOR;
        let within_share = |all: u64| Some(all + wanted).filter(|all| *all <= most);
        let fits = shared.preallocated_bytes.fetch_update(Relaxed, Relaxed, within_share).is_ok();
        let size_bytes = if fits { wanted } else { 0 };
        if size_bytes > 0
            && let Ok(file) = self.active.file.open_log()
            && let Err(error) = file.allocate(from, size_bytes)
        {
            tracing::debug!(segment = ?self.active.file, %error, "not preallocated");
        }
        self.preallocation =
            Some(Preallocation { dir: shared, end_position: from + wanted, size_bytes });
    }

    /// Gives back what is reserved behind the active segment's end, by this process or by one that
    /// was killed. If that fails the blocks go when the segment does.
    pub(super) fn release_preallocation(&mut self) {
        let is_reserved = self.preallocation.take().is_some() || self.config.load().preallocate;
        if is_reserved
            && self.active.size_bytes > 0
            && let Ok(file) = self.active.file.open_log()
            && let Err(error) = file.set_len(u64::from(self.active.size_bytes))
        {
            tracing::debug!(segment = ?self.active.file, %error, "preallocated blocks stay");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::Files;
    use crate::storage::fd_cache::SegmentFiles;
    use crate::storage::testing::*;

    const SEGMENT_BYTES: u64 = 4 << 20;

    fn disk(preallocate: bool) -> TestDisk {
        let segment_bytes = SEGMENT_BYTES as u32;
        TestDisk::new(LogConfig { segment_bytes, preallocate, ..LogConfig::default() })
    }

    fn is_reserved(segment: &Arc<SegmentFiles>) -> bool {
        let found = rustix::fs::fstat(segment.open_log().unwrap().as_fd().unwrap()).unwrap();
        assert!(found.st_size < 1000, "the file is as long as its records");
        found.st_blocks as u64 * 512 >= SEGMENT_BYTES
    }

    #[test]
    fn blocks_are_reserved_until_the_segment_is_rolled_closed_or_recovered() {
        for preallocate in [false, true] {
            let home = tempfile::tempdir().unwrap();
            let disk =
                TestDisk { files: Files::Real, path: home.path().into(), ..disk(preallocate) };
            let written = |log: &mut Log| {
                fill(log, 2);
                assert_eq!(is_reserved(&log.active.file), preallocate);
                log.active.file.clone()
            };
            let dir = disk.open().unwrap();
            let mut log = disk.create(&dir);
            let segment = written(&mut log);
            log.roll(NOW).unwrap();
            assert!(!is_reserved(&segment), "rolled");
            let segment = written(&mut log);
            drop((dir, log));
            let (dir, mut log) = disk.reopen(None);
            assert!(!is_reserved(&segment), "recovered");
            written(&mut log);
            disk.shut_down(dir, log);
            assert!(!is_reserved(&segment), "closed");
            assert_eq!(contents(&disk.reopen(Some(7)).1, 0).len(), 6);
        }
    }

    /// The simulated disk is one that cannot reserve blocks.
    #[test]
    fn preallocation_is_limited_to_a_share_of_free_space_and_never_fails_an_append() {
        for segments in [0, 1, 3] {
            let disk = disk(true);
            disk.sim.set_free_bytes(segments * SEGMENT_BYTES * FREE_SPACE_DIVISOR);
            let dir = disk.open().unwrap();
            let written = |index| {
                let name = crate::common::TopicPartition::new("t", index);
                let mut log = dir.create_log(&name, topic_id(), disk.config.clone(), NOW).unwrap();
                fill(&mut log, 3);
                log
            };
            let logs: Vec<Log> = (0..5).map(written).collect();
            let asked = || dir.context.preallocated_bytes.load(Relaxed).div_ceil(SEGMENT_BYTES);
            assert_eq!(asked(), segments);
            drop(logs);
            assert_eq!(asked(), 0);
        }
    }
}

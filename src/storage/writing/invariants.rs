//! What holds for a log in memory, whatever its files contain and whichever call has failed.
//!
//! A violation aborts the process, so two likely rules are left out. A sealed segment may span no
//! offset after a cut among corrupt headers. A deletion that follows a half-done swap may leave the
//! log start offset below the first segment.

use super::log::Log;
use ottla_base::invariant;

impl Log {
    pub fn assert_invariants(&self) {
        self.assert_invariants_from(0);
    }

    /// The log's directory, for checks that read its files by themselves.
    #[cfg(any(test, feature = "testing"))]
    pub fn dir_path(&self) -> std::path::PathBuf {
        self.location.dir()
    }

    /// Looks only at the sealed segments from `first_index` on, so that a roll takes constant time.
    pub(super) fn assert_invariants_from(&self, first_index: usize) {
        // Foreign files can have offsets that are negative, or so large that they wrap around.
        if self.unfinished_cuts > 0 || self.end_offset < 0 {
            return;
        }
        let (start, end) = (self.start_offset, self.end_offset);
        let active = self.active.base_offset();
        let (durable, unsynced) = (self.durable_until(), self.unsynced_from());
        invariant!(
            start <= end && durable <= end && unsynced <= active && active <= end,
            "the log in {} spans {start}..{end}, is durable until {durable}, unsynced from \
             {unsynced}, and has its active segment at {active}",
            self.location.dir().display()
        );
        let mut next = active;
        for segment in self.sealed[first_index..].iter().rev() {
            let offsets = segment.base_offset()..segment.next_base_offset;
            invariant!(
                offsets.start <= offsets.end && offsets.end == next,
                "the segment {offsets:?} in {} is followed by one at {next}",
                self.location.dir().display()
            );
            next = offsets.start;
        }
    }

    /// Suspends the checks. After an error they stay off, because other threads may use the partly
    /// truncated log until its directory is offline.
    pub(super) fn begin_cut(&mut self) {
        self.unfinished_cuts += 1;
        self.location.count_truncation();
    }

    pub(super) fn complete_cut(&mut self) {
        self.unfinished_cuts -= 1;
        self.assert_invariants();
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{NOW, TestDisk, fill, small_config};
    use crate::{CutCause, Log};
    use ottla_base::env::fault_sweep::sweep_faults;

    /// A flushed log with the segments 0, 7 and 14.
    fn filled_log() -> (TestDisk, Log) {
        let disk = TestDisk::new(small_config());
        let mut log = disk.create(&disk.open().unwrap());
        fill(&mut log, 20);
        log.flush().unwrap();
        (disk, log)
    }

    #[test]
    #[should_panic(expected = "the segment 0..7 in /data/orders-0 is followed by one at 14")]
    fn a_splice_that_leaves_a_hole_is_noticed() {
        let (_disk, mut log) = filled_log();
        log.splice_sealed(1..2, &[]);
    }

    #[test]
    #[should_panic(expected = "spans 0..10, is durable until 11")]
    fn a_roll_after_a_cut_notices_durable_records_beyond_the_end() {
        let (_disk, mut log) = filled_log();
        log.set_aside_from(10, CutCause::Unconfirmed, NOW).unwrap();
        log.durability.note_synced_records(11);
        log.roll(NOW).unwrap();
    }

    #[test]
    fn the_sweep_of_a_cut_leaves_no_log_that_aborts_the_process() {
        sweep_faults(|case| {
            let (disk, mut log) = filled_log();
            case.begin(&disk.sim);
            drop(log.set_aside_from(3, CutCause::Unconfirmed, NOW));
            case.end(&disk.sim);
            log.assert_invariants();
        });
    }
}

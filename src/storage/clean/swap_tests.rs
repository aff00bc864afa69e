//! Tests of swaps that are interrupted by a crash or a full disk.

use std::collections::BTreeMap;

use super::tests::{
    bounds, fill, limits, new_log, plain_batch, retained_records, run_pass, run_pass_with,
};
use super::*;
use crate::Log;
use crate::testing::{ENOSPC, NOW, append, row};
use ottla_base::env::FileOp;

/// Returns the latest offset and value of each key.
fn latest_by_key(log: &Log) -> BTreeMap<String, (Offset, Option<String>)> {
    retained_records(log).into_iter().map(|(offset, key, value)| (key, (offset, value))).collect()
}

/// The number of create, rename and remove calls to inject a fault into; covers a whole swap.
const DIR_OPERATIONS_PER_PASS: u64 = 60;

#[test]
fn a_crash_at_any_step_of_a_swap_leaves_the_old_or_the_new_segments() {
    let mut failures = 0;
    for skipped_calls in 0..DIR_OPERATIONS_PER_PASS {
        for crash_seed in [None, Some(skipped_calls)] {
            let (disk, dir, mut log) = new_log();
            fill(&mut log, 40, 4);
            append(&mut log, &plain_batch(&[("active", Some("v"))])).unwrap();
            log.flush().unwrap();
            dir.write_checkpoints([row(&log)]).unwrap();
            let expected = latest_by_key(&log);
            // The failing call is followed by a power loss or a kill.
            disk.sim.inject_fault(FileOp::DirChange, skipped_calls, 5);
            let result = run_pass_with(&mut log, None, &limits(NOW));
            failures += u64::from(result.is_err());
            assert_eq!(
                latest_by_key(&log),
                expected,
                "the log stays usable, {skipped_calls}: {result:?}"
            );
            drop((dir, log));
            match crash_seed {
                None => disk.sim.kill(),
                Some(seed) => disk.sim.crash(seed),
            }
            let (_dir, mut log) = disk.reopen(None);
            assert_eq!(latest_by_key(&log), expected, "{skipped_calls} {crash_seed:?}");
            assert_eq!(
                (log.start_offset(), log.end_offset()),
                (0, 41),
                "{skipped_calls} {crash_seed:?}"
            );
            run_pass(&mut log, None, NOW);
            assert_eq!(latest_by_key(&log), expected);
            assert_eq!(retained_records(&log).len(), 5, "{skipped_calls} {crash_seed:?}");
        }
    }
    assert!(failures > 40, "{failures} failed");
}

#[test]
fn a_swap_interrupted_after_any_rename_is_completed_or_rolled_back() {
    // Each iteration stops after one more rename; a kill preserves all earlier ones.
    for steps in 0..30 {
        let (disk, dir, mut log) = new_log();
        fill(&mut log, 40, 4);
        log.flush().unwrap();
        dir.write_checkpoints([row(&log)]).unwrap();
        let expected = latest_by_key(&log);
        let bounds = bounds(&mut log, None);
        let view = log.clean_view();
        let cleanable = view.cleanable_range(&bounds).unwrap();
        let context = log.clean_context();
        let cut = CrashingHooks { log: &mut log, sim: disk.sim.clone(), steps };
        let mut hooks = cut;
        let result = clean(&view, &context, &cleanable, &limits(NOW), &mut hooks);
        drop((dir, log, view, result));
        disk.sim.kill();
        let (_dir, mut log) = disk.reopen(None);
        assert_eq!(latest_by_key(&log), expected, "after {steps} renames");
        assert_eq!(log.end_offset(), 40);
        let remaining = disk.files.list(&disk.path.join("orders-0")).unwrap();
        let stray =
            |name: &str| [".cleaned", ".swap", ".deleted"].iter().any(|s| name.ends_with(s));
        assert!(remaining.iter().all(|entry| !stray(&entry.name)), "after {steps}: {remaining:?}");
        run_pass(&mut log, None, NOW);
        assert_eq!(retained_records(&log).len(), 4, "after {steps} renames");
    }
}

/// Hooks that simulate a crash after `steps` renames: all later calls fail, including the rollback.
struct CrashingHooks<'a> {
    log: &'a mut Log,
    sim: ottla_base::env::SimFiles,
    steps: u64,
}

impl CleanerHooks for CrashingHooks<'_> {
    fn should_continue(&mut self, _: u64) -> bool {
        true
    }

    fn swap_in(&mut self, cleaned: &CleanedSegment) -> Result<bool, DiskError> {
        (0..100).for_each(|_| self.sim.inject_fault(FileOp::DirChange, self.steps, 5));
        self.log.swap_in(cleaned).map(|old| old.is_some())
    }
}

#[test]
fn a_full_disk_that_also_fails_the_rollback_of_a_swap_loses_no_record() {
    let mut half_swaps = 0;
    for (first, distance) in (0..20).flat_map(|first| (1..10).map(move |it| (first, it))) {
        let (disk, dir, mut log) = new_log();
        for key in ["a", "b", "c"] {
            append(&mut log, &plain_batch(&[(key, Some("v"))])).unwrap();
            log.roll(NOW).unwrap();
        }
        log.flush().unwrap();
        dir.write_checkpoints([row(&log)]).unwrap();
        let expected = retained_records(&log);
        disk.sim.inject_fault(FileOp::DirChange, first, ENOSPC);
        disk.sim.inject_fault(FileOp::DirChange, first + distance, ENOSPC);
        match run_pass_with(&mut log, None, &limits(NOW)) {
            Err(CleanError::Disk(error)) if error.fails_directory() => half_swaps += 1,
            _ => {
                assert_eq!(retained_records(&log), expected, "{first} {distance}");
                let entries = disk.files.list(&log.location.dir()).unwrap();
                assert!(!entries.iter().any(|it| it.name.ends_with(".swap")), "{first} {distance}");
            }
        }
        drop((dir, log));
        disk.sim.kill();
        assert_eq!(retained_records(&disk.reopen(None).1), expected, "{first} {distance}");
    }
    assert!(half_swaps > 0);
}

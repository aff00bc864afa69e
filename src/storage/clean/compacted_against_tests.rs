//! Tests that a log stores what it was compacted against.

use super::tests::{TestHooks, bounds, config, limits, plain_batch, producer_batch, run_pass};
use super::*;
use crate::testing::{EPOCH, NOW, TestDisk, append, fill, marker, row};
use crate::{Log, LogConfig, LogDir, RepairStep};
use ottla_base::common::LeaderEpoch;

/// The sealed records 0 and 1 have the same key. Three more follow in the active segment.
fn log_with(second: &ottla_protocol::batch::CheckedBatch) -> (TestDisk, LogDir, Log) {
    let disk = TestDisk::new(config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    append(&mut log, &plain_batch(&[("k", Some("old"))])).unwrap();
    append(&mut log, second).unwrap();
    log.roll(NOW).unwrap();
    log.append_marker(&marker(7, 0, true, 0), None, 0, EPOCH, NOW).unwrap();
    append(&mut log, &plain_batch(&[("a", Some("v")), ("b", Some("v"))])).unwrap();
    (disk, dir, log)
}

fn plain_log() -> (TestDisk, LogDir, Log) {
    log_with(&plain_batch(&[("k", Some("new"))]))
}

#[test]
fn a_pass_relies_on_its_range_and_on_the_markers_of_its_transactions() {
    let transactional = log_with(&producer_batch(7, 0, true, &[("k", Some("new"))]));
    for ((disk, _dir, mut log), until) in [(plain_log(), 2), (transactional, 3)] {
        assert_eq!(log.compacted_against(), CompactedAgainst::NONE);
        run_pass(&mut log, None, NOW);
        disk.sim.crash(1);
        assert_eq!(
            disk.reopen(None).1.compacted_against(),
            CompactedAgainst { until, epoch: Some(EPOCH) }
        );
    }
}

#[test]
fn a_pass_swaps_nothing_in_after_a_cut_that_has_spared_its_segments() {
    let (_disk, _dir, mut log) = plain_log();
    log.flush().unwrap();
    let (view, context) = (log.clean_view(), log.clean_context());
    let cleanable = view.cleanable_range(&bounds(&mut log)).unwrap();
    log.truncate_to(2, NOW).unwrap();
    assert!(!log.clean_view().has_range(&cleanable));
    let mut hooks = TestHooks { log: &mut log, replaced: Vec::new(), remaining_calls: u64::MAX };
    let result = clean(&view, &context, &cleanable, &limits(NOW), &mut hooks);
    assert!(matches!(result, Err(CleanError::Aborted)));
}

#[test]
fn a_copy_takes_on_the_compacted_against_of_its_source_with_its_first_gap_until_it_is_emptied() {
    let (_disk, _dir, mut log) = plain_log();
    let read = |log: &Log, offset| log.read(offset, 2, usize::MAX, true).unwrap().read().unwrap();
    let whole = read(&log, 0);
    run_pass(&mut log, None, NOW);
    let disk = TestDisk::new(config());
    let mut copy = disk.create(&disk.open().unwrap());
    for (batches, expected) in [(read(&log, 1), 9), (whole, 0)] {
        copy.truncate_to(0, NOW).unwrap();
        copy.append_replicated(&batches, EPOCH, &CompactedAgainst::assumed(9).into(), NOW).unwrap();
        assert_eq!(copy.compacted_against().until, expected);
    }
}

#[test]
fn a_log_of_an_earlier_format_assumes_all_that_was_committed() {
    let (disk, dir, mut log) = plain_log();
    run_pass(&mut log, None, NOW);
    disk.shut_down(dir, log);
    let path = disk.path.join("orders-0/partition.metadata");
    let state = String::from_utf8(disk.files.read(&path).unwrap()).unwrap();
    disk.files.write(&path, state.split_once("relied_on").unwrap().0.as_bytes()).unwrap();
    disk.write_checkpoint("replication-offset-checkpoint", 3);
    assert_eq!(disk.reopen(Some(7)).1.compacted_against(), CompactedAgainst::assumed(3));
}

/// That release overwrites the first lines of the state, and leaves the others as they are.
#[test]
fn a_log_that_an_earlier_release_has_compacted_since_assumes_the_same() {
    let (disk, dir, mut log) = plain_log();
    run_pass(&mut log, None, NOW);
    log.set_first_dirty_offset(3);
    log.store_state().unwrap();
    disk.shut_down(dir, log);
    disk.write_checkpoint("replication-offset-checkpoint", 5);
    assert_eq!(disk.reopen(Some(7)).1.compacted_against(), CompactedAgainst::assumed(5));
}

#[test]
fn a_deletion_beyond_the_last_pass_makes_a_log_assume_nothing() {
    let (disk, dir, mut log) = plain_log();
    run_pass(&mut log, None, NOW);
    log.advance_start_offset(3).unwrap();
    log.set_first_dirty_offset(3);
    log.store_state().unwrap();
    disk.shut_down(dir, log);
    disk.write_checkpoint("replication-offset-checkpoint", 5);
    assert_eq!(disk.reopen(Some(7)).1.compacted_against().until, 2);
}

#[test]
fn a_log_that_has_skipped_an_epoch_has_none_of_its_records() {
    let (_disk, _dir, mut log) = plain_log();
    run_pass(&mut log, None, NOW);
    log.append_marker(&marker(7, 0, true, 0), None, 0, LeaderEpoch(EPOCH.0 + 2), NOW).unwrap();
    let reach = |epoch| log.as_source(CompactedAgainst { until: 4, epoch: Some(epoch) }).end_offset;
    assert_eq!([reach(EPOCH), reach(LeaderEpoch(EPOCH.0 + 1))], [4, 0]);
}

/// Its keys mean nothing, so a cut need not cost the records before it.
#[test]
fn a_copy_of_a_topic_that_is_no_longer_compacted_relies_on_nothing() {
    let (_disk, _dir, log) = plain_log();
    let disk = TestDisk::new(Default::default());
    let mut copy = disk.create(&disk.open().unwrap());
    let batches = log.read(1, 2, usize::MAX, true).unwrap().read().unwrap();
    copy.append_replicated(&batches, EPOCH, &CompactedAgainst::assumed(9).into(), NOW).unwrap();
    assert_eq!(copy.compacted_against(), CompactedAgainst::NONE);
}

#[test]
fn a_gap_that_a_repair_has_left_at_a_segments_end_outlasts_a_kill() {
    let log = patch_with_a_gap(6);
    assert_eq!(
        (log.end_offset(), log.compacted_against().until, log.is_incomplete()),
        (6, 6, false)
    );
}

#[test]
fn a_lagging_replica_that_is_patched_with_a_gap_relies_on_records_beyond_its_end() {
    let log = patch_with_a_gap(9);
    assert_eq!(
        (log.compacted_against(), log.is_incomplete()),
        (CompactedAgainst::assumed(9), true)
    );
}

/// The other replica has compacted away the record that has gone bad here. The log is killed afterwards.
fn patch_with_a_gap(committed_until: i64) -> crate::Log {
    let disk = TestDisk::new(LogConfig { compacted: true, ..LogConfig::default() });
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 1);
    log.flush().unwrap();
    log.allow_gaps(CompactedAgainst::assumed(1)).unwrap();
    fill(&mut log, 2);
    log.roll(NOW).unwrap();
    fill(&mut log, 3);
    dir.write_checkpoints([row(&log)]).unwrap();
    let offered = log.read(3, 6, usize::MAX, true).unwrap().read().unwrap();
    let path = disk.path.join(format!("orders-0/{:020}.log", 0));
    let mut bytes = disk.files.read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    disk.files.write(&path, &bytes).unwrap();

    let mut check = log.check_segment(0).unwrap();
    check.step(u32::MAX).unwrap();
    let mut repair = log.begin_repair(&check, NOW).unwrap().unwrap();
    loop {
        match repair.advance().unwrap() {
            RepairStep::Advance => {}
            RepairStep::Fetch(_) => _ = repair.offer(&offered, committed_until).unwrap(),
            RepairStep::Swap => break,
        }
    }
    log.swap_in_repaired(&repair, NOW).unwrap().unwrap().remove().unwrap();
    drop((repair, check, dir, log));
    disk.sim.kill();
    disk.reopen(None).1
}

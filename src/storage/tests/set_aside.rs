//! How long the records that were cut from a log are kept.

use crate::formats::file_names::CUT_SUFFIX;
use crate::testing::{
    ENOSPC, NOW, TestDisk, append, batch, contents, decode_records, fill, row, small_config,
};
use crate::writing::set_aside::UNCONFIRMED_AGE_MS_MAX;
use crate::{CheckpointRow, Cut, CutCause, CutOutcome, Log, LogDir};
use ottla_base::common::{LeaderEpoch, Offset, VerificationGuard};
use ottla_base::env::FileOp;

/// A flushed log with the segments 0, 5 and 10, of five records each.
pub(super) fn three_segments(disk: &TestDisk) -> (LogDir, Log) {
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
    let mut names = Vec::from_iter(disk.files.list(&dir).unwrap().into_iter().map(|it| it.name));
    names.retain(|name| name.contains(".log") && name.ends_with(suffix));
    names.sort();
    names.iter().map(|name| disk.files.read(&dir.join(name)).unwrap()).collect()
}

#[test]
fn a_segment_is_kept_across_a_restart_until_its_records_are_back_and_durable() {
    let disk = TestDisk::new(small_config());
    let (dir, mut log) = three_segments(&disk);
    let before = data_files(&disk, ".log");
    log.set_aside_from(5, CutCause::Refetch, NOW).unwrap();
    assert_eq!((log.end_offset(), contents(&log, 0).len()), (5, 5));
    disk.shut_down(dir, log);

    let (_dir, mut log) = disk.reopen(Some(7));
    for kept_from in [1, 2] {
        fill(&mut log, 5);
        log.take_obsolete_cuts(NOW).remove().unwrap();
        assert_eq!(data_files(&disk, CUT_SUFFIX), before[kept_from..]);
        log.flush().unwrap();
        log.take_obsolete_cuts(NOW).remove().unwrap();
        assert_eq!(data_files(&disk, CUT_SUFFIX), before[kept_from + 1..]);
    }
}

#[test]
fn a_refetch_leaves_nothing_of_an_earlier_one_whose_records_are_back() {
    let disk = TestDisk::new(small_config());
    let (dir, mut log) = three_segments(&disk);
    log.set_aside_from(5, CutCause::Refetch, NOW).unwrap();
    fill(&mut log, 10);
    log.flush().unwrap();
    let cut = Cut::End { offset: 5, cause: CutCause::Refetch };
    while matches!(log.cut(&cut, NOW).unwrap(), CutOutcome::NeedsCheckpoint) {
        dir.write_checkpoints([row(&log)]).unwrap();
    }
    assert_eq!(offsets_in(&disk, CUT_SUFFIX), Vec::from_iter(5..15));
}

#[test]
fn the_records_that_are_not_back_outlive_the_directory_of_a_log_that_has_moved() {
    let disk = TestDisk::new(small_config());
    let (_dir, mut log) = three_segments(&disk);
    log.set_aside_from(5, CutCause::Refetch, NOW).unwrap();
    fill(&mut log, 5);
    log.flush().unwrap();
    log.keep_unreturned_cuts(NOW).unwrap();
    assert_eq!(offsets_in(&disk, ".committed.cut"), Vec::from_iter(10..15));
}

#[test]
fn other_records_at_the_same_offsets_do_not_replace_a_segment() {
    let disk = TestDisk::new(small_config());
    let (_dir, mut log) = three_segments(&disk);
    log.set_aside_from(10, CutCause::Refetch, NOW).unwrap();
    let other = batch(&[(NOW, "other"); 5]);
    log.append(&other, VerificationGuard::NotRequired, LeaderEpoch(1), NOW, None).unwrap();
    log.flush().unwrap();
    assert!(log.take_obsolete_cuts(NOW).is_empty());
    log.advance_start_offset(15).unwrap();
    assert!(log.take_obsolete_cuts(NOW).is_empty());
    assert_eq!(offsets_in(&disk, ".committed.cut"), Vec::from_iter(10..15));
}

#[test]
fn a_segment_stays_for_good_if_the_leader_has_given_up_records() {
    for (purged_below, kept) in [(10, 0..0), (15, 5..15)] {
        let disk = TestDisk::new(small_config());
        let (_dir, mut log) = three_segments(&disk);
        log.set_aside_from(5, CutCause::Refetch, NOW).unwrap();
        log.set_purged_below(purged_below);
        fill(&mut log, 10);
        log.flush().unwrap();
        log.take_obsolete_cuts(NOW).remove().unwrap();
        assert_eq!(offsets_in(&disk, ".committed.cut"), Vec::from_iter(kept));
    }
}

#[test]
fn a_segment_below_the_leaders_start_outlasts_the_repair() {
    let disk = TestDisk::new(small_config());
    let (_dir, mut log) = three_segments(&disk);
    log.set_aside_from(0, CutCause::Refetch, NOW).unwrap();
    disk.sim.inject_fault(FileOp::DirChange, 0, ENOSPC);
    assert!(log.restart_at(5, NOW).unwrap_err().is_full());
    log.restart_at(5, NOW).unwrap();
    fill(&mut log, 10);
    log.flush().unwrap();
    log.take_obsolete_cuts(NOW).remove().unwrap();
    assert_eq!(offsets_in(&disk, CUT_SUFFIX), Vec::from_iter(0..5));
}

#[test]
fn a_segment_stays_for_good_if_its_epoch_was_used_again_for_other_records() {
    let disk = TestDisk::new(small_config());
    let (_dir, mut log) = three_segments(&disk);
    log.set_aside_from(10, CutCause::Refetch, NOW).unwrap();
    for _ in 0..5 {
        append(&mut log, &batch(&[(NOW, "9876543210")])).unwrap();
    }
    log.flush().unwrap();
    assert!(log.take_obsolete_cuts(NOW).is_empty());
    assert_eq!(offsets_in(&disk, ".committed.cut"), Vec::from_iter(10..15));
}

fn offsets_in(disk: &TestDisk, suffix: &str) -> Vec<Offset> {
    let records = decode_records(&data_files(disk, suffix).concat().into());
    records.into_iter().map(|(offset, _)| offset).collect()
}

#[test]
fn a_committed_cut_stays_and_unconfirmed_ones_are_bounded_by_number_and_age() {
    let disk = TestDisk::new(small_config());
    let (dir, mut log) = three_segments(&disk);
    log.set_aside_from(7, CutCause::Committed, NOW).unwrap();
    for offset in 7..27 {
        fill(&mut log, 2);
        log.set_aside_from(offset + 1, CutCause::Unconfirmed, NOW).unwrap();
    }
    disk.shut_down(dir, log);
    let (_dir, mut log) = disk.reopen(Some(7));
    log.advance_start_offset(27).unwrap();
    for (now_ms, unconfirmed) in [(NOW, 12..28), (NOW + 2 * UNCONFIRMED_AGE_MS_MAX, 0..0)] {
        log.take_obsolete_cuts(now_ms).remove().unwrap();
        assert_eq!(offsets_in(&disk, ".unconfirmed.cut"), Vec::from_iter(unconfirmed));
        assert_eq!(offsets_in(&disk, ".committed.cut"), Vec::from_iter(7..15));
    }
}

#[test]
fn recovery_keeps_all_that_follows_a_corrupt_batch() {
    for (high_watermark, suffix) in [(15, ".committed.cut"), (6, ".unconfirmed.cut")] {
        let disk = TestDisk::new(small_config());
        let (dir, log) = three_segments(&disk);
        dir.write_checkpoints([CheckpointRow { recovery_point: 0, high_watermark, ..row(&log) }])
            .unwrap();
        drop((dir, log));
        disk.sim.kill();
        disk.remove_segment_list();
        let mut before = data_files(&disk, ".log");
        let batch_bytes = before[1].len() / 5;
        before[1][2 * batch_bytes - 1] ^= 1;
        disk.files.write(&disk.path.join(format!("orders-0/{:020}.log", 5)), &before[1]).unwrap();
        assert_eq!(disk.reopen(None).1.end_offset(), 6);
        assert_eq!(data_files(&disk, suffix), [&before[1][batch_bytes..], &before[2]]);
    }
}

#[test]
fn a_full_disk_puts_the_cut_off() {
    let disk = TestDisk::new(small_config());
    let (_dir, mut log) = three_segments(&disk);
    disk.sim.set_full(true);
    assert!(log.set_aside_from(5, CutCause::Refetch, NOW).unwrap_err().is_full());
    assert_eq!(log.end_offset(), 15);
}

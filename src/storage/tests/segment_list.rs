//! A startup notices each segment and each flushed byte that is gone, and takes nothing else for a loss.

use std::path::PathBuf;

use crate::testing::{NOW, TestDisk, append, fill, producer_batch, small_config};
use crate::{CompactedAgainst, CutCause, LoadedLog, Log, LogConfig, LogDir};
use ottla_base::common::Offset;
use ottla_base::env::OpenMode;
use ottla_base::env::fault_sweep::sweep_faults;

/// A log with gaps in the segments 0, 7 and 14, which ends at 20. It is flushed, but no checkpoint says so.
fn compacted_log() -> (TestDisk, LogDir, Log) {
    let disk = TestDisk::new(LogConfig { compacted: true, ..small_config() });
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 20);
    log.allow_gaps(CompactedAgainst::assumed(20)).unwrap();
    log.flush().unwrap();
    (disk, dir, log)
}

fn segment(disk: &TestDisk, base_offset: Offset) -> PathBuf {
    disk.path.join(format!("orders-0/{base_offset:020}.log"))
}

/// As `rm 00000000000000000007.*` does.
fn remove_segment(disk: &TestDisk, base_offset: Offset) {
    let dir = disk.path.join("orders-0");
    for entry in disk.files.list(&dir).unwrap() {
        if entry.name.starts_with(&format!("{base_offset:020}")) {
            disk.files.remove_file(&dir.join(entry.name)).unwrap();
        }
    }
}

fn load_after_kill(disk: &TestDisk) -> LoadedLog {
    disk.sim.kill();
    disk.load(&disk.open().unwrap(), None).logs.remove(0)
}

#[test]
fn any_segment_of_a_compacted_log_is_missed_after_a_crash_and_after_the_next() {
    for base_offset in [0, 7, 14] {
        let (disk, dir, log) = compacted_log();
        drop((dir, log));
        remove_segment(&disk, base_offset);
        for _ in 0..2 {
            let loaded = load_after_kill(&disk);
            assert_eq!(loaded.log.lost_start().or(loaded.damaged_from), Some(base_offset));
        }
    }
}

#[test]
fn flushed_bytes_are_missed_before_any_checkpoint_has_them() {
    let (disk, dir, mut log) = compacted_log();
    let flushed = disk.files.read(&segment(&disk, 14)).unwrap();
    fill(&mut log, 1);
    drop((dir, log));
    disk.files.write(&segment(&disk, 14), &flushed).unwrap();
    assert_eq!(load_after_kill(&disk).damaged_from, None, "the last batch was not flushed");
    disk.files.write(&segment(&disk, 14), &flushed[..flushed.len() / 2]).unwrap();
    assert_eq!(load_after_kill(&disk).damaged_from, Some(17));
}

#[test]
fn the_records_behind_a_flushed_batch_that_has_gone_bad_stay_without_a_checkpoint() {
    let (disk, dir, log) = compacted_log();
    drop((dir, log));
    let mut bytes = disk.files.read(&segment(&disk, 14)).unwrap();
    bytes[70] ^= 1;
    disk.files.write(&segment(&disk, 14), &bytes).unwrap();
    let loaded = load_after_kill(&disk);
    assert_eq!((loaded.log.end_offset(), loaded.damaged_from), (20, Some(14)));
}

#[test]
fn a_segment_is_missed_although_it_was_never_flushed() {
    let (disk, dir, mut log) = compacted_log();
    fill(&mut log, 2);
    log.flush().unwrap();
    log.roll(NOW).unwrap();
    fill(&mut log, 1);
    drop((dir, log));
    remove_segment(&disk, 22);
    assert_eq!(load_after_kill(&disk).damaged_from, Some(22));
}

#[test]
fn a_log_without_a_list_gets_one_from_what_it_has() {
    let (disk, dir, log) = compacted_log();
    disk.shut_down(dir, log);
    disk.remove_segment_list();
    remove_segment(&disk, 0);
    let (dir, log) = disk.reopen(Some(7));
    assert_eq!((log.lost_start(), log.damaged_from()), (None, None));
    drop((dir, log));
    remove_segment(&disk, 7);
    assert_eq!(load_after_kill(&disk).log.lost_start(), Some(7));
}

#[test]
fn the_sweep_of_each_change_of_the_segments_leaves_no_loss() {
    let changes: [fn(&mut Log); 5] = [
        |log| drop(log.delete_segments_below(14).map(|it| it.remove())),
        |log| drop(log.set_aside_from(9, CutCause::Unconfirmed, NOW)),
        |log| drop(log.truncate_to(17, NOW)),
        |log| drop(log.roll(NOW).and_then(|()| log.flush())),
        |log| drop(log.truncate_fully(30, NOW)),
    ];
    for change in changes {
        sweep_faults(|case| {
            let (disk, dir, mut log) = compacted_log();
            disk.files.sync_dir(&disk.path.join("orders-0")).unwrap();
            case.begin(&disk.sim);
            change(&mut log);
            case.end(&disk.sim);
            drop((dir, log));
            case.restart(&disk.sim);
            let loaded = disk.load(&disk.open().unwrap(), None).logs.remove(0);
            assert_eq!((loaded.log.lost_start(), loaded.log.findings.lost_from), (None, None));
        });
    }
}

/// The next records would count as flushed, and a recovery would not cut them where they are torn.
#[test]
fn a_power_loss_does_not_bring_the_entry_of_lost_bytes_back() {
    for seed in 0..8 {
        let (disk, dir, log) = compacted_log();
        disk.shut_down(dir, log);
        disk.files.write(&segment(&disk, 14), &[]).unwrap();
        disk.files.open(&segment(&disk, 14), OpenMode::ReadWrite).unwrap().sync_data().unwrap();
        drop(load_after_kill(&disk));
        disk.sim.crash(seed);
        assert_eq!(load_after_kill(&disk).log.findings.flushed_end, 14, "seed {seed}");
    }
}

#[test]
fn the_manuals_way_to_accept_a_gap_leaves_no_damage() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 20);
    disk.shut_down(dir, log);
    remove_segment(&disk, 7);
    let path = disk.path.join("orders-0/partition.metadata");
    let state = String::from_utf8(disk.files.read(&path).unwrap()).unwrap();
    disk.files.write(&path, state.split("ottla_compacted").next().unwrap().as_bytes()).unwrap();
    for _ in 0..2 {
        let loaded = load_after_kill(&disk);
        assert_eq!((loaded.damaged_from, loaded.log.end_offset()), (None, 20));
    }
}

#[test]
fn the_copy_of_a_move_is_damaged_by_the_loss_of_its_first_segment() {
    let (disk, dir, log) = compacted_log();
    disk.shut_down(dir, log);
    remove_segment(&disk, 0);
    let future = disk.path.join(format!("orders-0.{}-future", "a".repeat(32)));
    disk.files.rename(&disk.path.join("orders-0"), &future).unwrap();
    let loaded = load_after_kill(&disk);
    assert_eq!((loaded.is_future, loaded.damaged_from), (true, Some(0)));
}

#[test]
fn a_lost_segment_is_patched_only_if_a_snapshot_after_it_has_the_producers() {
    // The segments are 0, 7 and 14.
    for (recovery_point, has_snapshot) in [(20, true), (10, true), (0, true), (10, false)] {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        append(&mut log, &producer_batch(1, 0, 0, 1, false)).unwrap();
        fill(&mut log, 19);
        log.flush().unwrap();
        drop((dir, log));
        disk.write_checkpoint("recovery-point-offset-checkpoint", recovery_point);
        remove_segment(&disk, 7);
        if !has_snapshot {
            disk.files.remove_file(&segment(&disk, 14).with_extension("snapshot")).unwrap();
        }
        drop(load_after_kill(&disk));
        let loaded = load_after_kill(&disk);
        let expected = (20, (!has_snapshot).then_some(7));
        assert_eq!((loaded.log.end_offset(), loaded.damaged_from), expected, "{recovery_point}");
    }
}

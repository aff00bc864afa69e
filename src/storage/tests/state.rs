//! What a log remembers across restarts, full disks and upgrades.

use crate::CompactedAgainst;
use crate::testing::*;
use crate::{CutCause, Log, LogDir};
use ottla_base::env::fault_sweep::{Ending, sweep_faults};

/// A flushed log of 20 records, which the cleaner has passed up to its last segment, at 14.
fn cleaned_log() -> (TestDisk, LogDir, Log) {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 20);
    log.flush().unwrap();
    log.set_first_dirty_offset(14);
    log.allow_gaps(CompactedAgainst::NONE).unwrap();
    dir.write_checkpoints([row(&log)]).unwrap();
    (disk, dir, log)
}

#[test]
fn what_was_fetched_after_a_cut_is_dirty_after_a_power_loss() {
    let (disk, _dir, mut log) = cleaned_log();
    log.set_aside_from(7, CutCause::Refetch, NOW).unwrap();
    fill(&mut log, 20);
    log.flush().unwrap();
    disk.sim.crash(1);
    assert_eq!(disk.reopen(None).1.first_dirty_offset(), 7);
}

#[test]
fn damage_that_a_startup_finds_with_no_byte_free_is_known_to_the_next() {
    let (disk, dir, log) = cleaned_log();
    disk.shut_down(dir, log);
    disk.files.remove_file(&disk.path.join(format!("orders-0/{:020}.log", 7))).unwrap();
    disk.sim.set_full(true);
    for broker_epoch in [7, 8] {
        assert_eq!(disk.reopen(Some(broker_epoch)).1.damaged_from(), Some(7));
        disk.sim.crash(1);
    }
}

#[test]
fn a_full_disk_that_refuses_a_new_line_leaves_the_others_intact() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 20);
    log.flush().unwrap();
    disk.sim.set_full(true);
    assert!(log.allow_gaps(CompactedAgainst::assumed(14)).is_err());
    let file = disk.files.read(&disk.path.join("orders-0/partition.metadata")).unwrap();
    assert!(!crate::has_corrupt_state(&String::from_utf8_lossy(&file)));
}

#[test]
fn a_log_that_has_vanished_stays_damaged() {
    let (disk, dir, log) = cleaned_log();
    disk.shut_down(dir, log);
    disk.files.remove_dir_all(&disk.path.join("orders-0")).unwrap();
    for broker_epoch in [7, 8, 9] {
        assert_eq!(disk.reopen(Some(broker_epoch)).1.damaged_from(), Some(0));
        disk.sim.crash(1);
    }
    let recovery_points = disk.files.read(&disk.path.join("recovery-point-offset-checkpoint"));
    assert_eq!(recovery_points.unwrap(), b"0\n0\n");
}

#[test]
fn a_log_that_has_vanished_is_missed_after_a_crash_too() {
    let (disk, dir, log) = cleaned_log();
    dir.write_checkpoints([row(&log)]).unwrap();
    drop((dir, log));
    disk.sim.kill();
    disk.files.remove_dir_all(&disk.path.join("orders-0")).unwrap();
    assert_eq!(disk.load(&disk.open().unwrap(), None).maybe_vanished, [partition()]);
}

#[test]
fn a_copy_by_hard_links_keeps_its_state() {
    let (disk, _dir, mut log) = cleaned_log();
    let [path, copy] = ["orders-0/partition.metadata", "copy"].map(|name| disk.path.join(name));
    disk.files.link_or_copy(&path, &disk.files, &copy).unwrap();
    log.set_purged_below(5);
    log.store_state().unwrap();
    assert_ne!(disk.files.read(&copy).unwrap(), disk.files.read(&path).unwrap());
}

#[test]
fn a_log_whose_state_was_removed_is_all_dirty() {
    let (disk, dir, log) = cleaned_log();
    disk.shut_down(dir, log);
    disk.files.remove_file(&disk.path.join("orders-0/partition.metadata")).unwrap();
    let loaded = disk.try_load(&disk.open().unwrap(), Some(7)).unwrap();
    assert_eq!(loaded.logs[0].log.first_dirty_offset(), 0);
}

#[test]
fn a_corrupt_state_counts_as_damage_and_costs_no_record() {
    let (disk, dir, log) = cleaned_log();
    disk.shut_down(dir, log);
    let path = disk.path.join("orders-0/partition.metadata");
    let text = String::from_utf8(disk.files.read(&path).unwrap()).unwrap();
    disk.files.write(&path, text.replace("014", "015").as_bytes()).unwrap();
    let (_dir, log) = disk.reopen(Some(7));
    assert_eq!((log.damaged_from(), log.first_dirty_offset()), (Some(0), 0));
    assert_eq!(contents(&log, 0).len(), 20);
}

/// A directory of format 6, whose log is purged below 5 and damaged from 17.
fn disk_of_format_6() -> TestDisk {
    let (disk, dir, log) = cleaned_log();
    disk.shut_down(dir, log);
    let content = format!("version: 0\ntopic_id: {}", topic_id());
    let path = disk.path.join("orders-0/partition.metadata");
    disk.files.write_atomic(&path, content.as_bytes()).unwrap();
    disk.write_checkpoint(".ottla_purged", 5);
    disk.write_checkpoint(".ottla_damaged", 17);
    disk
}

#[test]
fn the_sweep_of_a_migration_keeps_the_marks_of_format_6() {
    sweep_faults(|case| {
        let disk = disk_of_format_6();
        case.begin(&disk.sim);
        drop(disk.open().and_then(|dir| disk.try_load(&dir, Some(7))));
        case.end(&disk.sim);
        case.restart(&disk.sim);
        for _ in 0..2 {
            let (_dir, log) = disk.reopen(Some(7));
            let state = (log.purged_below(), log.first_dirty_offset(), log.damaged_from());
            assert_eq!(state, (5, 14, Some(17)));
            assert!(!disk.files.try_exists(&disk.path.join(".ottla_damaged")).unwrap());
            disk.sim.crash(1);
        }
    });
}

#[test]
fn the_sweep_of_a_migration_brings_no_repaired_damage_back() {
    sweep_faults(|case| {
        let disk = disk_of_format_6();
        case.begin(&disk.sim);
        let result = disk.open().and_then(|dir| Ok((disk.try_load(&dir, Some(7))?, dir)));
        case.end(&disk.sim);
        let Some((mut loaded, dir)) = result.ok().filter(|_| disk.sim.has_power()) else { return };
        let log = &mut loaded.logs[0].log;
        // A disk without room for the migration leaves it to the next startup.
        let is_migrated = !disk.files.try_exists(&disk.path.join(".ottla_damaged")).unwrap();
        let is_repaired = case.ending == Ending::Continuation && is_migrated;
        if is_repaired {
            log.set_damaged_from(None);
            log.store_state().unwrap();
        }
        dir.write_checkpoints([row(log)]).unwrap();
        case.restart(&disk.sim);
        let (_dir, log) = disk.reopen(None);
        assert_eq!(log.damaged_from(), if is_repaired { None } else { Some(17) });
        assert_eq!(log.purged_below(), 5);
    });
}

#[test]
fn a_new_log_whose_state_a_power_loss_has_torn_still_counts_as_never_compacted() {
    for (kept_bytes, zero_count) in [(44, 0), (51, 0), (43, 137), (51, 129), (51, 174)] {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        fill(&mut log, 2);
        drop((dir, log));
        disk.sim.kill();
        let path = disk.path.join("orders-0/partition.metadata");
        let whole = disk.files.read(&path).unwrap();
        disk.files.write(&path, &[&whole[..kept_bytes], &vec![0; zero_count]].concat()).unwrap();
        let (dir, log) = disk.reopen(None);
        disk.shut_down(dir, log);
        assert!(disk.reopen(Some(7)).1.is_never_compacted(), "{kept_bytes} {zero_count}");
    }
}

#[test]
fn an_empty_log_that_loses_its_state_after_an_orderly_stop_still_counts_as_never_compacted() {
    for kept_bytes in [0, 43, 51] {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let log = disk.create(&dir);
        disk.shut_down(dir, log);
        let path = disk.path.join("orders-0/partition.metadata");
        disk.files.write(&path, &disk.files.read(&path).unwrap()[..kept_bytes]).unwrap();
        let dir = disk.open().unwrap();
        let mut log = *disk.load(&dir, Some(7)).logs.remove(0).log;
        assert!(log.is_never_compacted(), "{kept_bytes}");
        fill(&mut log, 2);
        disk.shut_down(dir, log);
        // Without a topic id, the replica that claims the log stores its state.
        let loaded = disk.load(&disk.open().unwrap(), Some(7));
        assert_eq!(loaded.logs[0].log.is_never_compacted(), kept_bytes > 0);
    }
}

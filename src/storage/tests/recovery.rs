//! Tests of reopening a log after a clean shutdown, a kill or a power loss.

use crate::CompactedAgainst;
use std::path::Path;

use super::set_aside::three_segments;
use crate::testing::{
    EPOCH, NOW, TestDisk, abort_marker_offsets, append, batch, contents, fill, marker, partition,
    producer_batch, row, small_config, topic_id,
};
use crate::writing::log::Log;
use crate::{LogConfig, LogDir};
use ottla_base::common::VerificationGuard;
use ottla_base::env::FileOp;
use ottla_protocol::batch::BatchBuilder;

#[test]
fn a_retry_of_any_of_the_last_five_batches_is_known_after_a_restart() {
    for (shutdown, rolls) in [("clean", 0), ("crash", 1), ("crash", 4)] {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        for at in 0..40 {
            if at >= 40 - rolls {
                log.roll(NOW).unwrap(); // the snapshot now covers the earlier batches
            }
            append(&mut log, &producer_batch(1, 0, at, 1, false)).unwrap();
        }
        let (_dir, mut log) = restart(&disk, shutdown, dir, log);
        for at in 35..40 {
            let retry = log
                .append(
                    &producer_batch(1, 0, at, 1, false),
                    VerificationGuard::NotRequired,
                    EPOCH,
                    NOW,
                    None,
                )
                .unwrap();
            assert!(retry.is_duplicate && retry.base_offset == i64::from(at), "{shutdown}: {at}");
        }
    }
}

/// Reopens the log after a clean shutdown, a kill, or a flush followed by a crash.
fn restart(disk: &TestDisk, shutdown: &str, dir: LogDir, mut log: Log) -> (LogDir, Log) {
    let last_epoch = match shutdown {
        "clean" => {
            disk.shut_down(dir, log);
            Some(7)
        }
        "kill" => {
            drop((dir, log));
            disk.sim.kill();
            None
        }
        _ => {
            log.flush().unwrap();
            dir.write_checkpoints([row(&log)]).unwrap();
            drop((dir, log));
            disk.sim.crash(11);
            None
        }
    };
    disk.reopen(last_epoch)
}

#[test]
fn the_same_log_comes_back_after_a_clean_stop_a_kill_and_a_crash_after_a_flush() {
    for shutdown in ["clean", "kill", "crash"] {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        for at in 0..40 {
            append(&mut log, &producer_batch(1, 0, at, 1, false)).unwrap();
        }
        let expected = contents(&log, 0);
        let size_bytes = log.size_bytes();
        let epochs = log.epochs().clone();
        let times = log.max_timestamp().unwrap();
        let (_dir, mut log) = restart(&disk, shutdown, dir, log);
        assert_eq!((contents(&log, 0), log.size_bytes()), (expected, size_bytes), "{shutdown}");
        assert_eq!((log.epochs(), log.max_timestamp().unwrap()), (&epochs, times), "{shutdown}");
        assert_eq!(
            append(&mut log, &producer_batch(1, 0, 40, 1, false)).unwrap(),
            40,
            "{shutdown}"
        );
    }
}

#[test]
fn recovery_rebuilds_identical_indexes() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 60);
    disk.shut_down(dir, log);
    let files = |disk: &TestDisk| {
        let dir = disk.path.join("orders-0");
        let names = disk.files.list(&dir).unwrap().into_iter().map(|entry| entry.name);
        let read = |name: String| (disk.files.read(&dir.join(&name)).unwrap(), name);
        names.map(read).collect::<Vec<_>>()
    };
    let expected = files(&disk);
    for (_, name) in expected.iter().filter(|(_, name)| name.ends_with("index")) {
        disk.files.write(&disk.path.join("orders-0").join(name), b"damaged").unwrap();
    }
    disk.files.remove_file(&disk.path.join("recovery-point-offset-checkpoint")).unwrap();
    let (dir, log) = disk.reopen(None);
    disk.shut_down(dir, log);
    assert_eq!(files(&disk), expected);
}

#[test]
fn missing_or_corrupt_auxiliary_files_are_rebuilt() {
    for name in [
        "00000000000000000000.index",
        "00000000000000000000.timeindex",
        "leader-epoch-checkpoint",
        "00000000000000000030.snapshot",
    ] {
        for content in [None, Some(&b""[..]), Some(b"nonsense")] {
            let disk = TestDisk::new(small_config());
            let dir = disk.open().unwrap();
            let mut log = disk.create(&dir);
            for at in 0..30 {
                append(&mut log, &producer_batch(1, 0, at, 1, false)).unwrap();
            }
            let expected = contents(&log, 0);
            disk.shut_down(dir, log);
            let path = disk.path.join("orders-0").join(name);
            match content {
                Some(content) => disk.files.write(&path, content).unwrap(),
                None => disk.files.remove_file(&path).unwrap(),
            }
            let (_dir, log) = disk.reopen(Some(7));
            assert_eq!(contents(&log, 0), expected, "{name}: {content:?}");
            assert_eq!(log.epoch_for_offset(29), Some(EPOCH), "{name}: {content:?}");
            let producer = log.producers().iter().next().map(|(_, p)| p.last_sequence());
            assert_eq!(producer, Some(29), "{name}: {content:?}");
        }
    }
}

#[test]
fn an_interrupted_cleaning_is_finished_or_undone() {
    let disk = TestDisk::new(LogConfig { compacted: true, ..small_config() });
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 30);
    log.allow_gaps(CompactedAgainst::NONE).unwrap();
    let bases: Vec<i64> = log.segments().iter().map(|segment| segment.base_offset).collect();
    disk.shut_down(dir, log);
    let at = |base: i64, suffix: &str| disk.path.join(format!("orders-0/{base:020}{suffix}"));
    // The swap file merges the first two segments, without the second one's first batch.
    let content = disk.files.read(&at(bases[0], ".log")).unwrap();
    let second = disk.files.read(&at(bases[1], ".log")).unwrap();
    let merged = [&content[..], &second[second.len() / 7..]].concat();
    disk.files.write(&at(bases[0], ".log.swap"), &merged).unwrap();
    disk.files.write(&at(bases[2], ".log.cleaned"), b"half of the next").unwrap();
    disk.files.write(&at(bases[2], ".index.deleted"), b"").unwrap();
    let (_dir, log) = disk.reopen(Some(7));
    let read: Vec<i64> = contents(&log, 0).into_iter().map(|(offset, _)| offset).collect();
    let expected: Vec<i64> = (0..30).filter(|offset| *offset != bases[1]).collect();
    assert_eq!(read, expected);
    for name in disk.files.list(Path::new("/data/orders-0")).unwrap() {
        assert!(!name.name.ends_with("swap") && !name.name.ends_with("cleaned"), "{}", name.name);
    }
}

#[test]
fn a_cleaned_file_of_an_earlier_segment_undoes_only_a_swap_of_kafka() {
    for written_by_kafka in [false, true] {
        let disk = TestDisk::new(LogConfig { compacted: true, ..small_config() });
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        fill(&mut log, 30);
        let base = log.segments()[1].base_offset;
        disk.shut_down(dir, log);
        let at = |base: i64, suffix: &str| disk.path.join(format!("orders-0/{base:020}{suffix}"));
        disk.files.write(&at(0, ".index.cleaned"), b"").unwrap();
        match written_by_kafka {
            true => disk.files.write(&at(base, ".log.swap"), b"").unwrap(),
            false => disk.files.rename(&at(base, ".log"), &at(base, ".log.swap")).unwrap(),
        }
        let mut dir = disk.open().unwrap();
        dir.written_by_kafka = written_by_kafka;
        let log = &disk.load(&dir, None).logs[0].log;
        assert_eq!(contents(log, 0).len(), 30, "written by Kafka: {written_by_kafka}");
    }
}

#[test]
fn a_swap_that_had_not_begun_for_all_its_files_is_undone() {
    let disk = TestDisk::new(LogConfig { compacted: true, ..small_config() });
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 30);
    let base = log.segments()[1].base_offset;
    disk.shut_down(dir, log);
    let at = |suffix: &str| disk.path.join(format!("orders-0/{base:020}{suffix}"));
    let content = disk.files.read(&at(".log")).unwrap();
    disk.files.write(&at(".log.swap"), &content[..content.len() / 7]).unwrap();
    disk.files.write(&at(".index.cleaned"), b"").unwrap();
    let (_dir, log) = disk.reopen(Some(7));
    let read: Vec<i64> = contents(&log, 0).into_iter().map(|(offset, _)| offset).collect();
    assert_eq!(read, (0..30).collect::<Vec<_>>());
    assert!(
        !disk.files.try_exists(&at(".log.swap")).unwrap()
            && !disk.files.try_exists(&at(".index.cleaned")).unwrap()
    );
}

#[test]
fn a_segment_that_rolled_at_the_recovery_point_is_not_trusted_before_its_files_are_durable() {
    for seed in 0..64 {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        append(&mut log, &producer_batch(1, 0, 0, 1, false)).unwrap();
        log.flush().unwrap();
        dir.write_checkpoints([row(&log)]).unwrap();
        log.roll(NOW).unwrap(); // the data is durable, but its index and snapshot are not
        append(&mut log, &batch(&[(NOW, "x")])).unwrap();
        drop((dir, log));
        disk.sim.kill();
        let (dir, mut log) = disk.reopen(None);
        log.flush().unwrap();
        dir.write_checkpoints([row(&log)]).unwrap();
        log.advance_start_offset(1).unwrap();
        assert!(!log.delete_segments_below(1).unwrap().is_empty());
        drop((dir, log));
        disk.sim.crash(seed);
        let (_dir, mut log) = disk.reopen(None);
        assert_eq!((log.end_offset(), contents(&log, 1).len()), (2, 1), "seed {seed}");
        let next = append(&mut log, &producer_batch(1, 0, 1, 1, false)).unwrap();
        assert_eq!((next, log.producers().iter().count()), (2, 1), "seed {seed}");
    }
}

#[test]
fn a_log_that_lost_all_records_resumes_at_its_start_offset() {
    for seed in 0..64 {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        append(&mut log, &batch(&[(NOW, "durable")])).unwrap();
        log.flush().unwrap();
        fill(&mut log, 10);
        log.advance_start_offset(11).unwrap();
        dir.write_checkpoints([row(&log)]).unwrap();
        drop((dir, log));
        disk.sim.crash(seed);
        let (_dir, mut log) = disk.reopen(None);
        assert_eq!((log.start_offset(), log.end_offset()), (11, 11), "seed {seed}");
        log.roll(NOW).unwrap();
        log.advance_start_offset(11).unwrap();
        log.delete_segments_below(11).unwrap();
        assert_eq!(append(&mut log, &batch(&[(NOW, "next")])).unwrap(), 11);
    }
}

/// A sealed segment lost its end while the next segment reached the disk. The gap cannot come from
/// compaction unless a cleaner has run, which is always possible in a directory from Kafka.
#[test]
fn a_gap_before_the_first_checkpoint_truncates_the_log_unless_a_cleaner_has_run() {
    for (cleaned, written_by_kafka, end) in [(false, false, 4), (true, false, 9), (false, true, 9)]
    {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        fill(&mut log, 5);
        let first = disk.path.join("orders-0/00000000000000000000.log");
        let size_bytes = disk.files.file_size(&first).unwrap();
        log.roll(NOW).unwrap();
        fill(&mut log, 4);
        if cleaned {
            disk.write_checkpoint("cleaner-offset-checkpoint", 2);
        }
        drop((dir, log));
        disk.sim.kill();
        let bytes = disk.files.read(&first).unwrap();
        disk.files.write(&first, &bytes[..bytes.len() - size_bytes as usize / 5]).unwrap();
        let mut dir = disk.open().unwrap();
        dir.written_by_kafka = written_by_kafka;
        let log = &disk.load(&dir, None).logs[0].log;
        assert_eq!(log.end_offset(), end, "a cleaner was at work: {cleaned} {written_by_kafka}");
    }
}

#[test]
fn the_cleaners_gap_before_a_cut_is_no_damage_after_a_crash() {
    let disk = TestDisk::new(LogConfig { compacted: true, ..small_config() });
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 5);
    log.roll(NOW).unwrap();
    fill(&mut log, 4);
    log.allow_gaps(CompactedAgainst::NONE).unwrap();
    log.set_first_dirty_offset(5);
    log.flush().unwrap();
    log.lose_records_from(5, NOW).unwrap();
    log.store_state().unwrap();
    dir.write_checkpoints([row(&log)]).unwrap();
    fill(&mut log, 2);
    drop((dir, log));
    disk.sim.kill();
    let first = disk.path.join("orders-0/00000000000000000000.log");
    let bytes = disk.files.read(&first).unwrap();
    disk.files.write(&first, &bytes[..bytes.len() / 5 * 4]).unwrap();
    disk.remove_segment_list();
    let loaded = disk.load(&disk.open().unwrap(), None).logs.remove(0);
    assert_eq!((loaded.log.end_offset(), loaded.damaged_from), (7, None));
}

#[test]
fn a_compacted_log_is_damaged_if_a_sealed_segment_has_lost_its_end() {
    for (is_flushed, batches_kept, expected) in
        [(false, 5, None), (false, 4, Some(0)), (false, 0, Some(0)), (true, 4, Some(0))]
    {
        let disk = TestDisk::new(LogConfig { compacted: true, ..small_config() });
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        fill(&mut log, 5);
        log.roll(NOW).unwrap();
        fill(&mut log, 4);
        log.allow_gaps(CompactedAgainst::NONE).unwrap();
        if is_flushed {
            log.flush().unwrap();
        }
        dir.write_checkpoints([row(&log)]).unwrap();
        drop((dir, log));
        disk.sim.kill();
        let first = disk.path.join("orders-0/00000000000000000000.log");
        let bytes = disk.files.read(&first).unwrap();
        disk.files.write(&first, &bytes[..bytes.len() / 5 * batches_kept]).unwrap();
        let dir = disk.open().unwrap();
        let loaded = disk.load(&dir, None).logs.remove(0);
        let actual = (loaded.log.end_offset(), loaded.damaged_from);
        assert_eq!(actual, (9, expected), "flushed: {is_flushed}, {batches_kept} batches");
    }
}

/// With the later segment, its commit would also count for the aborted record.
#[test]
fn a_compacted_log_ends_where_a_power_loss_has_taken_a_marker_that_no_cleaner_has_seen() {
    for (compacted_until, end_offset) in [(1, 3), (4, 6)] {
        let disk = TestDisk::new(LogConfig { compacted: true, ..small_config() });
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        fill(&mut log, 2);
        log.flush().unwrap();
        dir.write_checkpoints([row(&log)]).unwrap();
        log.allow_gaps(CompactedAgainst::assumed(compacted_until)).unwrap();
        append(&mut log, &producer_batch(1, 0, 0, 1, true)).unwrap();
        let kept_bytes = log.size_bytes() as usize;
        log.append_marker(&marker(1, 0, false, 0), None, 0, EPOCH, NOW).unwrap();
        log.roll(NOW).unwrap();
        append(&mut log, &producer_batch(1, 0, 1, 1, true)).unwrap();
        log.append_marker(&marker(1, 0, true, 0), None, 0, EPOCH, NOW).unwrap();
        drop((dir, log));
        disk.sim.kill();
        let first = disk.path.join("orders-0/00000000000000000000.log");
        let bytes = disk.files.read(&first).unwrap();
        disk.files.write(&first, &bytes[..kept_bytes]).unwrap();
        let (dir, log) = disk.reopen(None);
        assert_eq!(log.end_offset(), end_offset);
        assert_eq!(dir.set_aside_folders().unwrap().is_empty(), end_offset == 6);
    }
}

#[test]
fn a_copy_of_a_compacted_log_is_damaged_if_it_loses_a_segments_end_before_its_first_checkpoint() {
    for (batches_kept, expected) in [(3, None), (2, Some(0))] {
        let disk = TestDisk::new(LogConfig { compacted: true, ..small_config() });
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        for offset in [0, 2, 4, 6] {
            if offset == 6 {
                log.roll(NOW).unwrap();
            }
            let mut builder = BatchBuilder::new(offset);
            builder.push(NOW, Some(b"key"), Some(b"value"), &[]);
            log.append_replicated(&builder.build(), EPOCH, &CompactedAgainst::NONE.into(), NOW)
                .unwrap();
        }
        drop((dir, log));
        disk.sim.kill();
        let first = disk.path.join("orders-0/00000000000000000000.log");
        let bytes = disk.files.read(&first).unwrap();
        disk.files.write(&first, &bytes[..bytes.len() / 3 * batches_kept]).unwrap();
        let dir = disk.open().unwrap();
        let loaded = disk.load(&dir, None).logs.remove(0);
        assert_eq!((loaded.log.end_offset(), loaded.damaged_from), (7, expected));
    }
}

#[test]
fn a_log_is_damaged_if_a_segment_was_removed_after_a_clean_shutdown() {
    // The segment at 0 is deleted by retention, and the one at 15 is empty. If the log was never
    // compacted, the gap shows where to repair it.
    #[rustfmt::skip]
    let table = [
        // removed  compacted  damaged from  corrupt segments
        (0,         true,      None,         &[][..]),
        (5,         true,      Some(5),      &[]),
        (10,        true,      Some(10),     &[]),
        (15,        true,      None,         &[]),
        (5,         false,     None,         &[5]),
        (10,        false,     None,         &[5]),
    ];
    for (removed, compacted, damaged_from, corrupt) in table {
        let disk = TestDisk::new(LogConfig { compacted, ..small_config() });
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        if compacted {
            log.allow_gaps(CompactedAgainst::NONE).unwrap();
        }
        for _ in 0..3 {
            fill(&mut log, 5);
            log.roll(NOW).unwrap();
        }
        log.delete_segments_below(5).unwrap();
        disk.shut_down(dir, log);
        let log_dir = disk.path.join("orders-0");
        for entry in disk.files.list(&log_dir).unwrap() {
            if entry.name.starts_with(&format!("{removed:020}")) {
                disk.files.remove_file(&log_dir.join(entry.name)).unwrap();
            }
        }
        let dir = disk.open().unwrap();
        let mut loaded = disk.load(&dir, Some(7)).logs.remove(0);
        let lost_start = loaded.log.settle_lost_start(true, NOW);
        let found = lost_start.or(loaded.damaged_from);
        assert_eq!(found, damaged_from, "segment {removed}");
        assert_eq!(loaded.log.corrupt_segments(), corrupt, "segment {removed}");
    }
}

#[test]
fn the_loss_of_the_first_segment_commits_nothing() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 5);
    log.roll(NOW).unwrap();
    fill(&mut log, 1);
    let plans = [log.close().unwrap()];
    dir.close_cleanly(&plans, &[log.checkpoint_row(partition(), 3)], 7).unwrap();
    drop((log, dir));
    disk.files.remove_file(&disk.path.join("orders-0/00000000000000000000.log")).unwrap();
    let loaded = disk.load(&disk.open().unwrap(), Some(7)).logs.remove(0);
    assert_eq!((loaded.log.lost_start(), loaded.high_watermark), (Some(0), 3));
}

#[test]
fn a_deletion_before_a_crash_does_not_explain_the_loss_of_the_next_segment() {
    let disk = TestDisk::new(small_config());
    let (dir, log) = three_segments(&disk);
    dir.write_checkpoints([crate::CheckpointRow { start_offset: Some(5), ..row(&log) }]).unwrap();
    drop((log, dir));
    let path = |base: i64, suffix| disk.path.join(format!("orders-0/{base:020}.{suffix}"));
    for kind in ["log", "index", "timeindex"] {
        let deleted = path(0, format!("{kind}.deleted"));
        disk.files.rename(&path(0, kind.to_owned()), &deleted).unwrap();
    }
    disk.files.remove_file(&path(5, "log".to_owned())).unwrap();
    assert_eq!(disk.load(&disk.open().unwrap(), None).logs[0].log.lost_start(), Some(5));
}

/// After a failed fsync, the kernel marks the unwritten pages as clean.
#[test]
fn data_that_a_failed_fsync_left_in_the_page_cache_is_durable_after_a_restart() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 20);
    disk.sim.inject_fault(FileOp::SyncData, 2, 5);
    log.flush().unwrap_err();
    dir.write_failure_marker();
    drop((dir, log));
    disk.sim.kill();
    let (dir, mut log) = disk.reopen(None);
    assert_eq!(log.end_offset(), 20);
    fill(&mut log, 20);
    log.flush().unwrap();
    drop((dir, log));
    disk.sim.crash(1);
    assert_eq!(disk.reopen(None).1.end_offset(), 40);
}

#[test]
fn a_transaction_is_open_again_if_its_abort_marker_is_lost_after_a_clean_shutdown() {
    let disk = TestDisk::new(LogConfig::default());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    append(&mut log, &crate::clean::tests::producer_batch(7, 0, true, &[("k", None)])).unwrap();
    let path = disk.path.join(format!("orders-0/{:020}.log", 0));
    let without_marker = disk.files.read(&path).unwrap();
    log.append_marker(&marker(7, 0, false, 0), None, 0, EPOCH, NOW).unwrap();
    disk.shut_down(dir, log);
    disk.files.write(&path, &without_marker).unwrap();
    for _ in 0..2 {
        let (dir, mut log) = disk.reopen(Some(7));
        log.append_marker(&marker(7, 0, true, 0), None, 0, EPOCH, NOW).unwrap();
        assert!(abort_marker_offsets(&log, 0).unwrap().is_empty());
        disk.shut_down(dir, log);
    }
}

#[test]
fn a_log_that_has_lost_all_segments_keeps_its_start_through_a_second_power_loss() {
    for seed in 0..8 {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        fill(&mut log, 3);
        log.advance_start_offset(3).unwrap();
        disk.shut_down(dir, log);
        disk.files.remove_file(&disk.path.join(format!("orders-0/{:020}.log", 0))).unwrap();
        disk.files.sync_dir(&disk.path.join("orders-0")).unwrap();
        let (dir, log) = disk.reopen(Some(7));
        dir.write_checkpoints([row(&log)]).unwrap();
        disk.sim.crash(seed);
        assert_eq!(disk.reopen(None).1.end_offset(), 3);
    }
}

#[test]
fn a_bad_block_in_a_log_without_a_checkpoint_does_not_prevent_the_startup() {
    let disk = TestDisk::new(small_config());
    let mut log = disk.create(&disk.open().unwrap());
    fill(&mut log, 20);
    disk.sim.kill();
    disk.sim.make_unreadable(&disk.path.join(format!("orders-0/{:020}.log", 7)), 0);
    assert_eq!(disk.reopen(None).1.end_offset(), 7);
}

#[test]
fn a_power_loss_after_a_rebuild_of_the_indexes_forgets_no_abort() {
    for seed in 0..8 {
        let disk = TestDisk::new(LogConfig::default());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        append(&mut log, &producer_batch(7, 0, 0, 1, true)).unwrap();
        log.append_marker(&marker(7, 0, false, 0), None, 0, EPOCH, NOW).unwrap();
        log.roll(NOW).unwrap();
        disk.shut_down(dir, log);
        disk.files.remove_file(&disk.path.join(format!("orders-0/{:020}.index", 0))).unwrap();
        disk.reopen(Some(7));
        disk.sim.kill();
        disk.write_checkpoint("recovery-point-offset-checkpoint", 2);
        disk.files.sync_dir(&disk.path.join("orders-0")).unwrap();
        disk.sim.crash(seed);
        assert_eq!(abort_marker_offsets(&disk.reopen(None).1, 0).unwrap(), [1]);
    }
}

/// No flush has anything to do for it.
#[test]
fn a_new_log_that_has_only_skipped_keeps_its_topic_id_through_a_power_loss() {
    for seed in 0..8 {
        let disk = TestDisk::new(LogConfig::default());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        log.restart_at(25, NOW).unwrap();
        log.flush().unwrap();
        dir.write_checkpoints([row(&log)]).unwrap();
        disk.sim.crash(seed);
        assert_eq!(disk.reopen(None).1.end_offset(), 25);
    }
}

#[test]
fn the_copy_of_an_emptied_log_keeps_its_topic_id_through_a_power_loss() {
    for seed in 0..8 {
        let disk = TestDisk::new(LogConfig::default());
        let dir = disk.open().unwrap();
        let copy = dir.create_future(&partition(), topic_id(), disk.config.clone(), 25, NOW);
        let mut copy = copy.unwrap();
        copy.flush().unwrap();
        copy.store_state().unwrap();
        dir.promote_future(&partition(), &mut copy).unwrap();
        dir.sync_entries().unwrap();
        dir.write_checkpoints([row(&copy)]).unwrap();
        disk.sim.crash(seed);
        assert_eq!(disk.reopen(None).1.end_offset(), 25);
    }
}

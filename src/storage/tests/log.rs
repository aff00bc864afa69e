//! Tests of a single log: appends, rolls, reads, timestamp search, truncation and flushes.

use std::path::Path;

use crate::testing::{
    EPOCH, NOW, TestDisk, append, batch, contents, decode_records, fill, marker, partition,
    producer_batch, row, small_config,
};
use crate::writing::producer_state::VerificationEntry;
use crate::{Log, LogClientError, LogConfig, LogDir, StorageError};
use ottla_base::common::{LeaderEpoch, ProducerEpoch, ProducerId, VerificationGuard};
use ottla_base::env::FileOp;
use ottla_protocol::batch::BatchHeader;

#[test]
fn appended_records_are_read_back_across_segments() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    let mut expected = Vec::new();
    for at in 0..50 {
        let value = format!("value {at}");
        assert_eq!(append(&mut log, &batch(&[(NOW, &value), (NOW, "x")])).unwrap(), 2 * at);
        expected.extend([(2 * at, value), (2 * at + 1, "x".to_owned())]);
    }
    assert!(log.segment_count() > 5, "{}", log.segment_count());
    assert_eq!(contents(&log, 0), expected);
    for from in 0..100 {
        assert_eq!(contents(&log, from), expected[from as usize..], "from {from}");
    }
    assert_eq!(log.size_bytes() % 2, 0);
}

#[test]
fn a_read_is_bounded_as_kip_74_says() {
    let disk = TestDisk::new(LogConfig::default());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 5);
    let size = log.size_bytes() as usize / 5;
    #[rustfmt::skip]
    let table = [
        // from until max_bytes  min_one_batch  read
        (0, 5, 10 * size,     false, 5 * size),
        (0, 5, 2 * size,      false, 2 * size),
        (0, 5, 2 * size + 7,  false, 2 * size + 7), // the last batch may be partial
        (0, 5, size - 1,      false, 0),
        (0, 5, size - 1,      true,  size), // the first batch is returned whole
        (0, 5, 0,             true,  size),
        (0, 3, 10 * size,     true,  3 * size), // not above the high watermark
        (3, 3, 10 * size,     true,  0),
        (4, 3, 10 * size,     true,  0),
        (5, 5, 10 * size,     true,  0),
    ];
    for (from, until, max_bytes, min_one_batch, read) in table {
        let slices = log.read(from, until, max_bytes, min_one_batch).unwrap();
        let row = (from, until, max_bytes, min_one_batch);
        assert_eq!(slices.size_bytes(), read, "{row:?}");
        assert_eq!(slices.read().unwrap().len(), read, "{row:?}");
    }
    for target in [-1, 6] {
        let rejection = LogClientError::OffsetOutOfRange { offset: target, start: 0, end: 5 };
        assert!(
            matches!(log.read(target, 5, 1, true), Err(StorageError::Client(f)) if f == rejection)
        );
    }
}

#[test]
fn the_header_is_patched_and_the_crc_stays_right() {
    let disk = TestDisk::new(LogConfig::default());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    append(&mut log, &batch(&[(NOW, "a"), (NOW, "b")])).unwrap();
    let sent = batch(&[(5, "c")]);
    let appended = log
        .append(&sent, VerificationGuard::NotRequired, LeaderEpoch(4), NOW, Some(NOW + 9))
        .unwrap();
    assert_eq!((appended.base_offset, appended.log_append_time), (2, NOW + 9));
    let bytes = log.read(2, 3, 1, true).unwrap().read().unwrap();
    let header = BatchHeader::parse(&bytes).unwrap();
    assert_eq!((header.base_offset, header.leader_epoch), (2, LeaderEpoch(4)));
    assert_eq!((header.max_timestamp, header.attributes), (NOW + 9, 8));
    assert_eq!(header.crc, ottla_protocol::batch::compute_crc(&bytes));
    assert_eq!(log.epoch_for_offset(1), Some(EPOCH));
    assert_eq!(log.epoch_for_offset(2), Some(LeaderEpoch(4)));
    assert_eq!(log.end_offset_for_epoch(EPOCH), Some((EPOCH, 2)));
}

#[test]
fn a_log_rolls_by_size_time_index_and_not_when_empty() {
    let wide = LogConfig { index_interval_bytes: 0, ..LogConfig::default() };
    let single = batch(&[(NOW, "x")]);
    let size = single.bytes.len() as u32;
    #[rustfmt::skip]
    let table = [
        // config, second batch at, segments after two and three batches
        (LogConfig { segment_bytes: 2 * size, ..wide.clone() },     NOW,     (1, 2)),
        (LogConfig { segment_bytes: 2 * size - 1, ..wide.clone() }, NOW,     (2, 3)),
        (LogConfig { segment_ms: 10, ..wide.clone() },              NOW + 10, (1, 1)),
        (LogConfig { segment_ms: 9, ..wide.clone() },               NOW + 10, (2, 2)),
        (LogConfig { segment_index_bytes: 8, ..wide.clone() },      NOW,     (2, 3)),
        (LogConfig { segment_ms: 0, ..wide },                       NOW - 5, (1, 1)),
    ];
    for (at, (config, second, expected)) in table.into_iter().enumerate() {
        let disk = TestDisk::new(config);
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        append(&mut log, &single).unwrap();
        append(&mut log, &batch(&[(second, "y")])).unwrap();
        let two = log.segment_count();
        append(&mut log, &batch(&[(second, "z")])).unwrap();
        assert_eq!((two, log.segment_count()), expected, "row {at}");
        assert_eq!(contents(&log, 0).len(), 3, "row {at}");
    }
}

#[test]
fn a_log_rolls_where_offsets_no_longer_fit_the_index() {
    let disk = TestDisk::new(LogConfig::default());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    append(&mut log, &batch(&[(NOW, "x")])).unwrap();
    // A copy of a compacted log can have few records with offsets far apart.
    let mut far = batch(&[(NOW, "y")]);
    far.header.last_offset_delta = i32::MAX - 1;
    append(&mut log, &far).unwrap();
    assert_eq!((log.segment_count(), log.end_offset()), (1, 1 << 31), "the last that fits");
    append(&mut log, &batch(&[(NOW, "z")])).unwrap();
    assert_eq!((log.segment_count(), log.active_base_offset()), (2, 1 << 31));
}

#[test]
fn each_segment_rolls_early_by_its_own_jitter() {
    let hour_ms = 3_600_000;
    let segment_ms = 2 * hour_ms;
    let segment_jitter_ms = hour_ms;
    let disk = TestDisk::new(LogConfig { segment_ms, segment_jitter_ms, ..LogConfig::default() });
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    let mut ages = Vec::new();
    let mut first = 0;
    for minute in 0..2000 {
        let segments = log.segment_count();
        append(&mut log, &batch(&[(NOW + minute * 60_000, "x")])).unwrap();
        if log.segment_count() > segments {
            ages.push(minute - first);
            first = minute;
        }
    }
    assert!(ages.iter().all(|age| (60..=121).contains(age)), "minutes: {ages:?}");
    assert!(ages.iter().any(|age| *age < 80) && ages.iter().any(|age| *age > 100), "{ages:?}");
}

#[test]
fn a_batch_larger_than_a_segment_is_rejected() {
    let disk = TestDisk::new(LogConfig { segment_bytes: 70, ..LogConfig::default() });
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    let error = append(&mut log, &batch(&[(NOW, "too long a value")])).unwrap_err();
    assert!(
        matches!(error, StorageError::Client(LogClientError::BatchExceedsSegment { .. })),
        "{error}"
    );
    assert_eq!(log.end_offset(), 0);
}

#[test]
fn timestamp_lookup_finds_individual_records() {
    let disk =
        TestDisk::new(LogConfig { segment_bytes: 250, index_interval_bytes: 0, ..small_config() });
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    // Timestamps are out of order, both across and within batches.
    for records in [
        [(100, "a"), (300, "b")],
        [(200, "c"), (250, "d")],
        [(500, "e"), (400, "f")],
        [(600, "g"), (600, "h")],
        [(550, "i"), (50, "j")],
    ] {
        append(&mut log, &batch(&records)).unwrap();
    }
    assert!(log.segment_count() > 1);
    #[rustfmt::skip]
    let table = [
        (0,   Some((100, 0))),
        (100, Some((100, 0))),
        (101, Some((300, 1))),
        (300, Some((300, 1))),
        (301, Some((500, 4))),
        (501, Some((600, 6))),
        (600, Some((600, 6))),
        (601, None),
    ];
    for (target, expected) in table {
        let record = log.offset_for_timestamp(target, 10).unwrap();
        assert_eq!(record.map(|f| (f.timestamp, f.offset)), expected, "at {target}");
    }
    assert_eq!(log.offset_for_timestamp(501, 6).unwrap(), None, "not committed yet");
    assert_eq!(log.max_timestamp().unwrap().map(|f| (f.timestamp, f.offset)), Some((600, 6)));
    log.advance_start_offset(7).unwrap();
    let record = log.offset_for_timestamp(100, 10).unwrap();
    assert_eq!(record.map(|f| (f.timestamp, f.offset)), Some((600, 7)), "not below the log start");
    let max = log.max_timestamp().unwrap().map(|f| (f.timestamp, f.offset));
    assert_eq!(max, Some((600, 6)), "the segment still has it");
}

#[test]
fn an_empty_log_has_no_record_at_any_time() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let log = disk.create(&dir);
    assert_eq!(log.offset_for_timestamp(0, 0).unwrap(), None);
    assert_eq!(log.max_timestamp().unwrap(), None);
    assert!(log.read(0, 0, 100, true).unwrap().is_empty());
}

#[test]
fn c024_the_log_start_moves_and_survives_a_restart() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    for at in 0..30 {
        log.append(
            &batch(&[(NOW, "0123456789")]),
            VerificationGuard::NotRequired,
            LeaderEpoch(at / 10),
            NOW,
            None,
        )
        .unwrap();
    }
    assert!(log.advance_start_offset(16).unwrap());
    assert!(!log.advance_start_offset(9).unwrap(), "it never goes back");
    assert!(matches!(log.advance_start_offset(31), Err(StorageError::Client(_))));
    assert!(matches!(log.read(15, 30, 1, true), Err(StorageError::Client(_))));
    assert_eq!(contents(&log, 16).len(), 14);
    assert_eq!(log.epoch_for_offset(16), Some(LeaderEpoch(1)), "the epoch of the record");
    let before = log.segment_count();
    let deleted = log.delete_segments_below(16).unwrap();
    assert!(!deleted.is_empty() && log.segment_count() < before);
    assert_eq!((log.start_offset(), contents(&log, 16).len()), (16, 14));
    assert!(log.first_base_offset() <= 16);
    disk.shut_down(dir, log);
    let (_dir, log) = disk.reopen(Some(7));
    assert_eq!((log.start_offset(), log.end_offset()), (16, 30));
    assert_eq!(log.epoch_for_offset(16), Some(LeaderEpoch(1)));
}

#[test]
fn c001_a_retry_of_the_last_five_batches_gets_its_first_offset() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    for sequence in 0..6 {
        append(&mut log, &producer_batch(9, 0, sequence, 1, false)).unwrap();
    }
    for sequence in [5, 3, 1] {
        let retry = producer_batch(9, 0, sequence, 1, false);
        let appended =
            log.append(&retry, VerificationGuard::NotRequired, EPOCH, NOW, None).unwrap();
        assert!(appended.is_duplicate);
        assert_eq!((appended.base_offset, log.end_offset()), (i64::from(sequence), 6));
    }
    for (sequence, count) in [(0, 1), (4, 2), (7, 1)] {
        let error = append(&mut log, &producer_batch(9, 0, sequence, count, false)).unwrap_err();
        let is_rejected =
            matches!(error, StorageError::Client(LogClientError::OutOfOrderSequence { .. }));
        assert!(is_rejected, "{sequence} × {count}: {error}");
    }
    assert_eq!(log.end_offset(), 6);
}

#[test]
fn a_transaction_whose_first_records_were_deleted_is_open_from_the_log_start_on() {
    let disk = TestDisk::new(small_config());
    let mut log = disk.create(&disk.open().unwrap());
    append(&mut log, &producer_batch(1, 0, 0, 5, true)).unwrap();
    assert_eq!(log.first_unstable_offset(5), Some(0));
    log.advance_start_offset(3).unwrap();
    assert_eq!(log.first_unstable_offset(5), Some(3));
}

/// KIP-890: each transaction has a new epoch, which identifies the previous one's marker.
#[test]
fn a_marker_clears_only_the_verification_of_its_own_transaction() {
    for (version, marker_epoch, is_accepted) in [(2, 1, true), (2, 2, false), (0, 1, false)] {
        let disk = TestDisk::new(small_config());
        let mut log = disk.create(&disk.open().unwrap());
        let next = VerificationEntry {
            guard: 7,
            epoch: ProducerEpoch(1),
            lowest_sequence: 0,
            started_ms: NOW,
            bumps_epoch: true,
        };
        log.producers_mut().start_verification(ProducerId(1), next);
        log.append_marker(&marker(1, marker_epoch, true, 0), None, version, EPOCH, NOW).unwrap();
        let first = producer_batch(1, 1, 0, 1, true);
        let appended = log.append(&first, VerificationGuard::Required(Some(7)), EPOCH, NOW, None);
        assert_eq!(appended.is_ok(), is_accepted, "version {version}, epoch {marker_epoch}");
    }
}

#[test]
fn a_journal_append_must_match_the_log_end_offset() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    log.append_journal(&batch(&[(NOW, "a")]), 0, VerificationGuard::NotRequired, EPOCH, NOW)
        .unwrap();
    let error = log
        .append_journal(&batch(&[(NOW, "b")]), 0, VerificationGuard::NotRequired, EPOCH, NOW)
        .unwrap_err();
    assert!(matches!(error, StorageError::EndOffsetMismatch { expected: 0, actual: 1 }), "{error}");
    append(&mut log, &producer_batch(1, 3, 0, 1, true)).unwrap();
    let fenced = log.append_marker(&marker(1, 2, true, 0), Some(2), 0, EPOCH, NOW).unwrap_err();
    let expected = LogClientError::StaleEpoch {
        producer_id: ProducerId(1),
        sent: ProducerEpoch(2),
        current: ProducerEpoch(3),
    };
    assert!(matches!(fenced, StorageError::Client(rejection) if rejection == expected), "{fenced}");
    // A coordinator writes for a producer without sequences.
    log.append_journal(
        &producer_batch(1, 3, -1, 1, true),
        2,
        VerificationGuard::NotRequired,
        EPOCH,
        NOW,
    )
    .unwrap();
}

#[test]
fn a_failed_write_leaves_nothing_and_the_next_one_succeeds() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    append(&mut log, &producer_batch(1, 0, 0, 1, false)).unwrap();
    for (errno, full) in [(28, true), (5, false)] {
        disk.sim.inject_fault(FileOp::Write, 0, errno);
        match append(&mut log, &producer_batch(1, 0, 1, 1, false)) {
            Err(StorageError::Disk(error)) => assert_eq!(error.is_full(), full, "{error}"),
            other => panic!("{other:?}"),
        }
        assert_eq!((log.end_offset(), contents(&log, 0).len()), (1, 1));
    }
    assert_eq!(append(&mut log, &producer_batch(1, 0, 1, 1, false)).unwrap(), 1);
    drop((dir, log));
    disk.sim.kill();
    assert_eq!(contents(&disk.reopen(None).1, 0).len(), 2);
}

#[test]
fn truncation_rolls_back_batches_producers_and_epochs() {
    for to in 0..30 {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        for at in 0..30 {
            let sent = producer_batch(1, 0, at, 1, false);
            log.append(
                &sent,
                VerificationGuard::NotRequired,
                LeaderEpoch(at / 10),
                NOW + i64::from(at),
                None,
            )
            .unwrap();
        }
        assert!(log.truncate_to(to, NOW).unwrap());
        assert!(!log.truncate_to(to, NOW).unwrap());
        assert_eq!((log.end_offset(), contents(&log, 0).len() as i64), (to, to));
        let latest = log.epochs().latest();
        let expected = (to > 0).then(|| LeaderEpoch((to as i32 - 1) / 10));
        assert_eq!(latest, expected, "to {to}");
        let next = log.append(
            &producer_batch(1, 0, to as i32, 1, false),
            VerificationGuard::NotRequired,
            LeaderEpoch(9),
            NOW,
            None,
        );
        assert_eq!(next.unwrap().base_offset, to);
        disk.shut_down(dir, log);
        assert_eq!(contents(&disk.reopen(Some(7)).1, 0).len() as i64, to + 1);
    }
}

#[test]
fn truncating_inside_a_batch_removes_the_whole_batch() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    append(&mut log, &batch(&[(NOW, "a"), (NOW, "b")])).unwrap();
    append(&mut log, &batch(&[(NOW, "c"), (NOW, "d"), (NOW, "e")])).unwrap();
    log.truncate_to(3, NOW).unwrap();
    assert_eq!(log.end_offset(), 2);
    log.truncate_fully(100, NOW).unwrap();
    assert_eq!((log.start_offset(), log.end_offset()), (100, 100));
    assert_eq!(append(&mut log, &batch(&[(NOW, "f")])).unwrap(), 100);
}

#[test]
fn reads_continue_while_the_log_rolls_and_is_deleted() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 10);
    let plan = log.plan_read(0, 10).unwrap();
    let slices = plan.locate(200, true).unwrap();
    let pinned = slices.file_slice().unwrap();
    fill(&mut log, 10);
    assert_eq!(decode_records(&slices.read().unwrap()).len(), 2);
    let deleted = dir.delete_log(&partition(), &log).unwrap();
    assert_eq!(decode_records(&plan.locate(200, true).unwrap().read().unwrap()).len(), 2);
    dir.remove_deleted(&deleted).unwrap();
    let mut byte = [0];
    pinned.file.read_exact_at(&mut byte, pinned.position).unwrap();
    drop(log);
    assert!(disk.load(&dir, None).logs.is_empty());
}

#[test]
fn reading_a_removed_log_reports_deletion() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 30);
    let (early, late) = (log.plan_read(0, 30).unwrap(), log.plan_read(0, 30).unwrap());
    let pinned = early.locate(200, true).unwrap();
    log.sealed().iter().for_each(|segment| segment.file.close());
    let deleted = dir.delete_log(&partition(), &log).unwrap();
    dir.remove_deleted(&deleted).unwrap();
    let error = late.locate(200, true).unwrap_err();
    assert!(error.is_deleted(), "{error}");
    assert_eq!(decode_records(&pinned.read().unwrap()).len(), 2, "a pinned file stays readable");
}

#[test]
fn reading_a_truncated_segment_reports_deletion() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 30);
    let plans = [log.plan_read(0, 30).unwrap(), log.plan_read(20, 30).unwrap()];
    let pinned = plans[1].locate(200, true).unwrap();
    log.sealed().iter().for_each(|segment| segment.file.close());
    log.truncate_to(10, NOW).unwrap();
    assert!(plans[1].locate(200, true).unwrap_err().is_deleted());
    assert!(!decode_records(&pinned.read().unwrap()).is_empty(), "a pinned file stays readable");
    log.sealed().iter().for_each(|segment| segment.file.close());
    log.truncate_fully(100, NOW).unwrap();
    assert!(plans[0].locate(200, true).unwrap_err().is_deleted());
    let remaining = disk.files.list(Path::new("/data/orders-0")).unwrap();
    assert!(remaining.iter().all(|entry| !entry.name.ends_with(".deleted")), "{remaining:?}");
}

#[test]
fn deleted_segments_are_renamed_and_stay_readable_until_removed() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 30);
    let names = |end: &str| {
        let all = disk.files.list(Path::new("/data/orders-0")).unwrap();
        all.into_iter().filter(|entry| entry.name.ends_with(end)).count()
    };
    let (early, late) = (log.plan_read(0, 30).unwrap(), log.plan_read(0, 30).unwrap());
    let segments = log.segment_count();
    let files = names(".log");
    let deleted = log.delete_segments_below(log.active_base_offset()).unwrap();
    assert_eq!((log.segment_count(), names(".log")), (1, 1));
    assert_eq!((names(".log.deleted"), segments), (files - 1, files));
    assert_eq!(names(".index.deleted"), files - 1);
    assert!(!decode_records(&early.locate(200, true).unwrap().read().unwrap()).is_empty());
    // Evict the old segments from the cache, so that they cannot be read once removed.
    fill(&mut log, 60);
    (0..60).for_each(|at| drop(log.read(log.start_offset() + at, 200, 1, true)));
    deleted.remove().unwrap();
    assert_eq!(names(".deleted"), 0);
    assert!(late.locate(200, true).is_err_and(|error| error.is_deleted()));
    deleted.remove().unwrap();
    disk.shut_down(dir, log);
    let (_dir, log) = disk.reopen(Some(7));
    assert!(log.start_offset() > 0);
}

#[test]
fn the_recovery_point_moves_only_by_a_flush() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 10);
    assert_eq!((log.durable_until(), log.recovery_point()), (0, 0));
    let rolled = log.plan_flush(log.active_base_offset()).unwrap();
    rolled.run(&disk.files).unwrap();
    log.complete_flush(&rolled);
    assert_eq!(log.durable_until(), log.active_base_offset());
    log.flush().unwrap();
    assert_eq!((log.durable_until(), log.recovery_point()), (10, 9));
    let syncs = disk.sim.counts().syncs;
    log.flush().unwrap();
    assert_eq!(disk.sim.counts().syncs, syncs, "nothing new, no fsync");
    append(&mut log, &batch(&[(NOW, "x")])).unwrap();
    log.flush().unwrap();
    assert_eq!(disk.sim.counts().syncs, syncs + 1, "one fsync for the data alone");
    dir.write_checkpoints([row(&log)]).unwrap();
}

#[test]
fn after_a_crash_the_durable_records_end_with_a_batch() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    append(&mut log, &batch(&[(NOW, "x"); 3])).unwrap();
    log.flush().unwrap();
    dir.write_checkpoints([row(&log)]).unwrap();
    append(&mut log, &batch(&[(NOW, "y")])).unwrap();
    drop((dir, log));
    let (_dir, log) = disk.reopen(None);
    assert_eq!((log.durable_until(), log.end_offset()), (3, 4));
}

/// A named change to a log between planning a flush and running it.
type Interference = (&'static str, fn(&LogDir, &mut Log));

#[test]
fn a_flush_skips_files_deleted_since_it_was_planned() {
    let table: [Interference; 4] = [
        ("nothing", |_, _| {}),
        ("retention", |_, log| {
            let deleted = log.delete_segments_below(log.end_offset()).unwrap();
            deleted.remove().unwrap();
        }),
        ("the log is deleted", |dir, log| drop(dir.delete_log(&partition(), log).unwrap())),
        ("and its files are removed", |dir, log| {
            dir.remove_deleted(&dir.delete_log(&partition(), log).unwrap()).unwrap();
        }),
    ];
    for (case, interfere) in table {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        for at in 0..30 {
            append(&mut log, &producer_batch(1, 0, at, 1, false)).unwrap();
        }
        assert!(log.segment_count() > 3);
        let plan = log.plan_flush(log.end_offset()).unwrap();
        interfere(&dir, &mut log);
        plan.run(&disk.files).unwrap_or_else(|error| panic!("{case}: {error}"));
        log.complete_flush(&plan);
    }
}

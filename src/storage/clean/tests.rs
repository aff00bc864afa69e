//! Tests of compaction: which records and headers are retained, and crashes during a swap.

use super::*;
use crate::testing::{EPOCH, NOW, TestDisk, abort_marker_offsets, append, contents, marker};
use crate::{DeletedSegments, Log, LogConfig, LogDir};
use ottla_base::common::{ProducerEpoch, ProducerId, VerificationGuard};
use ottla_protocol::batch::{
    BatchBuilder, BatchHeader, BatchProducer, CheckedBatch, Codec, Compression, Record, batches,
    records,
};

pub(super) const DAY_MS: i64 = 24 * 3_600_000;

/// A compacted log whose segments hold a few batches each.
pub(crate) fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 600,
        index_interval_bytes: 100,
        compacted: true,
        ..LogConfig::default()
    }
}

pub(super) struct KeyedBatch<'a> {
    pub records: &'a [(&'a str, Option<&'a str>)],
    pub producer: Option<BatchProducer>,
    pub codec: Compression,
}

impl KeyedBatch<'_> {
    pub fn build(&self) -> CheckedBatch {
        let mut builder = BatchBuilder::new(0).codec(Codec::with_default_level(self.codec));
        if let Some(producer) = self.producer {
            builder = builder.producer(producer);
        }
        for (at, (key, value)) in self.records.iter().enumerate() {
            let value = value.map(str::as_bytes);
            builder.push(NOW + at as i64, Some(key.as_bytes()), value, &[]);
        }
        builder.build_checked()
    }
}

pub(crate) fn plain_batch(records: &[(&str, Option<&str>)]) -> CheckedBatch {
    KeyedBatch { records, producer: None, codec: Compression::None }.build()
}

pub(crate) fn producer_batch(
    id: i64,
    sequence: i32,
    transactional: bool,
    records: &[(&str, Option<&str>)],
) -> CheckedBatch {
    let (id, epoch) = (ProducerId(id), ProducerEpoch(0));
    let producer = BatchProducer { id, epoch, base_sequence: sequence, transactional };
    KeyedBatch { records, producer: Some(producer), codec: Compression::None }.build()
}

/// Hooks that swap segments in directly and never throttle.
pub(super) struct TestHooks<'a> {
    pub log: &'a mut Log,
    pub replaced: Vec<DeletedSegments>,
    /// `should_continue` returns `false` once this counts down to zero.
    pub remaining_calls: u64,
}

impl CleanerHooks for TestHooks<'_> {
    fn should_continue(&mut self, _: u64) -> bool {
        self.remaining_calls = self.remaining_calls.saturating_sub(1);
        self.remaining_calls > 0
    }

    fn swap_in(&mut self, cleaned: &CleanedSegment) -> Result<bool, DiskError> {
        let old = self.log.swap_in(cleaned)?;
        Ok(old.map(|old| self.replaced.push(old)).is_some())
    }
}

pub(crate) fn limits(now_ms: i64) -> CleanLimits {
    CleanLimits {
        map_bytes: 1 << 20,
        load_factor: 0.9,
        io_bytes: 300,
        delete_retention_ms: DAY_MS,
        purgeable_end: Offset::MAX,
        now_ms,
        ahead_ms: 0,
    }
}

pub(super) fn bounds(log: &mut Log) -> CleanBounds {
    let end = log.end_offset();
    CleanBounds {
        last_stable_offset: log.first_unstable_offset(end).unwrap_or(end),
        min_lag_ms: 0,
        max_lag_ms: i64::MAX,
        now_ms: NOW,
    }
}

/// Flushes the log, runs one pass starting at `from`, and removes the replaced segments.
pub(crate) fn run_pass_with(
    log: &mut Log,
    from: Option<Offset>,
    limits: &CleanLimits,
) -> Result<CleanStats, CleanError> {
    log.flush()?;
    let bounds = bounds(log);
    let mut view = log.clean_view();
    view.clean_until = from;
    let cleanable = view.cleanable_range(&bounds)?;
    let context = log.clean_context();
    let mut hooks = TestHooks { log, replaced: Vec::new(), remaining_calls: u64::MAX };
    let stats = clean(&view, &context, &cleanable, limits, &mut hooks)?;
    hooks.replaced.iter().try_for_each(DeletedSegments::remove)?;
    Ok(stats)
}

pub(super) fn run_pass(log: &mut Log, from: Option<Offset>, now_ms: i64) -> CleanStats {
    run_pass_with(log, from, &limits(now_ms)).unwrap()
}

/// Reads all batches of the log.
pub(crate) fn all_batches(log: &Log) -> Vec<(BatchHeader, Vec<Record>)> {
    let mut all = Vec::new();
    let mut next = log.local_start_offset();
    while next < log.end_offset() {
        let bytes = log.read(next, log.end_offset(), 1 << 20, true).unwrap().read().unwrap();
        for batch in batches(&bytes) {
            let (header, batch) = batch.unwrap();
            assert_eq!(header.crc, ottla_protocol::batch::compute_crc(&batch));
            next = header.next_offset();
            all.push((header, records(&batch).map(Result::unwrap).collect()));
        }
        assert!(!bytes.is_empty(), "nothing at {next}");
    }
    all
}

/// Returns the offset, key and value of each data record.
pub(super) fn retained_records(log: &Log) -> Vec<(Offset, String, Option<String>)> {
    let text = |bytes: &bytes::Bytes| String::from_utf8_lossy(bytes).into_owned();
    let row = |record: Record| {
        (record.offset, text(&record.key.unwrap()), record.value.as_ref().map(text))
    };
    all_batches(log)
        .into_iter()
        .filter(|(header, _)| !header.is_control())
        .flat_map(|(_, records)| records)
        .map(row)
        .collect()
}

pub(super) fn new_log() -> (TestDisk, LogDir, Log) {
    let disk = TestDisk::new(config());
    let dir = disk.open().unwrap();
    let log = disk.create(&dir);
    (disk, dir, log)
}

fn keys(log: &Log) -> Vec<(Offset, String)> {
    retained_records(log).into_iter().map(|(offset, key, _)| (offset, key)).collect()
}

/// Appends `count` one-record batches that cycle through `key_count` keys, then rolls.
pub(super) fn fill(log: &mut Log, count: usize, key_count: usize) {
    for at in 0..count {
        let key = format!("k{}", at % key_count);
        let value = format!("value {at}");
        append(log, &plain_batch(&[(&key, Some(&value))])).unwrap();
    }
    log.roll(NOW).unwrap();
}

#[test]
fn the_last_value_of_each_key_keeps_its_offset_and_the_active_segment_is_untouched() {
    let (_disk, _dir, mut log) = new_log();
    fill(&mut log, 40, 4);
    append(&mut log, &plain_batch(&[("k0", Some("active"))])).unwrap();
    let before = log.segment_count();
    let stats = run_pass(&mut log, None, NOW);
    assert_eq!(stats.clean_until, 40);
    let expected: Vec<_> = (36..40).map(|at| (at, format!("k{}", at - 36))).collect();
    assert_eq!(keys(&log)[..4], expected, "the last of each");
    assert_eq!(retained_records(&log)[4], (40, "k0".to_owned(), Some("active".to_owned())));
    assert_eq!(log.segment_count(), before, "grouping uses the sizes before cleaning");
    run_pass(&mut log, None, NOW);
    assert!(log.segment_count() < before, "merged");
    assert_eq!((log.start_offset(), log.end_offset()), (0, 41));
    // Every offset can be fetched, even one in a gap.
    for from in 0..41 {
        let first = contents(&log, from).first().unwrap().0;
        assert_eq!(first, from.max(36), "from {from}");
    }
}

#[test]
fn timestamp_lookup_works_on_both_sides_of_an_offset_gap() {
    let (_disk, _dir, mut log) = new_log();
    for at in 0..40 {
        let mut builder = BatchBuilder::new(0);
        let key = if at % 10 == 0 { format!("once {at}") } else { "again".to_owned() };
        builder.push(NOW + at * 10, Some(key.as_bytes()), Some(b"0123456789"), &[]);
        append(&mut log, &builder.build_checked()).unwrap();
    }
    log.roll(NOW).unwrap();
    run_pass(&mut log, None, NOW);
    let remaining: Vec<Offset> = keys(&log).iter().map(|(offset, _)| *offset).collect();
    assert_eq!(remaining, [0, 10, 20, 30, 39]);
    for target in 0..40 {
        let record =
            log.offset_for_timestamp(NOW + target * 10, log.end_offset()).unwrap().unwrap();
        let expected = remaining.iter().copied().find(|offset| *offset >= target).unwrap();
        assert_eq!(
            (record.offset, record.timestamp),
            (expected, NOW + expected * 10),
            "at {target}"
        );
    }
    assert_eq!(log.max_timestamp().unwrap().map(|record| record.offset), Some(39));
}

#[test]
fn unstable_unflushed_or_recent_records_are_not_cleanable() {
    let (_disk, _dir, mut log) = new_log();
    fill(&mut log, 40, 4);
    let flushed = log.active_base_offset();
    let measure =
        |log: &Log, bounds: CleanBounds| log.clean_view().cleanable_range(&bounds).unwrap();
    let before = bounds(&mut log);
    let unflushed = measure(&log, before);
    assert_eq!((unflushed.end_offset, unflushed.awaits_flush), (0, true));
    log.flush().unwrap();
    let base = bounds(&mut log);
    let segments: Vec<Offset> = log.segments().iter().map(|segment| segment.base_offset).collect();
    let third = segments[2];
    #[rustfmt::skip]
    let table = [
        ("all but the active",       base,                                                          flushed),
        ("inside the third segment", CleanBounds { last_stable_offset: third + 1, ..base },         third),
        ("at the third segment",     CleanBounds { last_stable_offset: third, ..base },             third),
        ("all younger than the lag", CleanBounds { min_lag_ms: 1_000, ..base },                     0),
        ("all older than the lag",   CleanBounds { min_lag_ms: 1_000, now_ms: NOW + 1_000, ..base }, flushed),
    ];
    for (name, bounds, until) in table {
        assert_eq!(measure(&log, bounds).end_offset, until, "{name}");
    }
    log.set_first_dirty_offset(third);
    let half = measure(&log, base);
    assert_eq!(half.first_dirty_offset, third);
    assert_eq!(half.clean_bytes + half.cleanable_bytes, log.size_bytes());
    assert!(half.dirty_ratio() < 1.0 && half.dirty_ratio() > 0.0);
    log.set_first_dirty_offset(99);
    let lost = measure(&log, base);
    assert_eq!(lost.first_dirty_offset, 0, "beyond the end");
    let overdue = CleanBounds { max_lag_ms: 1_000, now_ms: NOW + 5_000, ..base };
    assert_eq!(measure(&log, overdue).overdue_ms, 4_000);
    assert_eq!(measure(&log, base).overdue_ms, 0);
}

#[test]
fn kip_534_a_tombstone_is_retained_until_the_delete_horizon_set_by_the_first_pass() {
    for codec in [Compression::None, Compression::Gzip, Compression::Zstd] {
        let (_disk, _dir, mut log) = new_log();
        let records = [("gone", Some("v")), ("stays", Some("v")), ("gone", None)];
        append(&mut log, &KeyedBatch { records: &records, producer: None, codec }.build()).unwrap();
        append(&mut log, &plain_batch(&[("last", Some("v"))])).unwrap();
        log.roll(NOW).unwrap();
        run_pass(&mut log, None, NOW);
        let (header, remaining) = all_batches(&log).remove(0);
        assert_eq!(header.delete_horizon(), Some(NOW + DAY_MS));
        assert_eq!((header.base_offset, header.last_offset()), (0, 2));
        let times: Vec<_> = remaining.iter().map(|r| (r.offset, r.timestamp)).collect();
        assert_eq!(times, [(1, NOW + 1), (2, NOW + 2)], "timestamps are kept");
        // Later passes leave the horizon as it is.
        run_pass(&mut log, None, NOW + DAY_MS - 1);
        let (again, remaining) = all_batches(&log).remove(0);
        assert_eq!((again.delete_horizon(), remaining.len()), (Some(NOW + DAY_MS), 2));
        run_pass(&mut log, None, NOW + DAY_MS);
        assert_eq!(keys(&log), [(1, "stays".to_owned()), (3, "last".to_owned())]);
        let (last, _) = all_batches(&log).remove(0);
        assert_eq!(last.max_timestamp, NOW + 1);
        assert_eq!(last.compression().unwrap(), codec);
    }
}

#[test]
fn markers_outlive_their_records_until_the_delete_horizon() {
    let (_disk, _dir, mut log) = new_log();
    append(&mut log, &producer_batch(7, 0, true, &[("a", Some("1"))])).unwrap();
    log.append_marker(&marker(7, 0, true, 0), Some(1), 0, EPOCH, NOW).unwrap();
    append(&mut log, &producer_batch(8, 0, true, &[("a", Some("aborted"))])).unwrap();
    log.append_marker(&marker(8, 0, false, 0), Some(3), 0, EPOCH, NOW).unwrap();
    append(&mut log, &producer_batch(7, 1, true, &[("b", Some("2"))])).unwrap();
    log.append_marker(&marker(7, 0, true, 0), Some(5), 0, EPOCH, NOW).unwrap();
    append(&mut log, &plain_batch(&[("c", Some("3"))])).unwrap();
    log.roll(NOW).unwrap();
    let end = log.end_offset();
    run_pass(&mut log, None, NOW);
    let values =
        |log: &Log| retained_records(log).into_iter().map(|(at, _, v)| (at, v.unwrap())).collect();
    let text = |rows: &[(Offset, &str)]| -> Vec<(Offset, String)> {
        rows.iter().map(|(at, value)| (*at, (*value).to_owned())).collect()
    };
    // The aborted record is removed and, although newer, does not supersede the committed one.
    let remaining: Vec<(Offset, String)> = values(&log);
    assert_eq!(remaining, text(&[(0, "1"), (4, "2"), (6, "3")]));
    let offsets = |log: &Log| -> Vec<(Offset, usize, Option<i64>)> {
        let row = |(header, records): (BatchHeader, Vec<Record>)| {
            (header.base_offset, records.len(), header.delete_horizon())
        };
        all_batches(log).into_iter().map(row).collect()
    };
    // Batch 2 keeps its header, which has producer 8's last sequence. Its marker and its
    // transaction index entry are therefore retained too.
    let expected = [(0, 1), (1, 1), (2, 0), (3, 1), (4, 1), (5, 1), (6, 1)];
    assert_eq!(offsets(&log), expected.map(|(at, count)| (at, count, None)));
    assert_eq!(abort_marker_offsets(&log, 0).unwrap(), [3]);
    // Once the producers expire, their last batches no longer need to be retained.
    log.expire_producers(NOW + 30 * DAY_MS);
    append(&mut log, &plain_batch(&[("a", Some("4")), ("b", Some("5"))])).unwrap();
    log.roll(NOW).unwrap();
    run_pass(&mut log, Some(end), NOW + 30 * DAY_MS);
    let remaining: Vec<(Offset, String)> = values(&log);
    assert_eq!(remaining, text(&[(6, "3"), (7, "4"), (8, "5")]));
    run_pass(&mut log, Some(end), NOW + 30 * DAY_MS);
    let horizon = Some(NOW + 31 * DAY_MS);
    let markers: Vec<_> = offsets(&log).into_iter().filter(|(at, ..)| *at < 6).collect();
    assert_eq!(markers, [(1, 1, horizon), (3, 1, horizon), (5, 1, horizon)]);
    assert_eq!(abort_marker_offsets(&log, 0).unwrap(), [0; 0]);
    run_pass(&mut log, Some(end), NOW + 31 * DAY_MS);
    assert!(offsets(&log).iter().all(|(at, ..)| *at >= 6), "{:?}", offsets(&log));
}

#[test]
fn recovery_does_not_reopen_a_transaction_whose_marker_was_purged() {
    let (disk, dir, mut log) = new_log();
    // The large records keep the segments from being merged.
    let large = "v".repeat(350);
    append(&mut log, &plain_batch(&[("a", Some(&large))])).unwrap();
    append(&mut log, &producer_batch(7, 0, true, &[("a", Some("aborted"))])).unwrap();
    log.roll(NOW).unwrap();
    log.append_marker(&marker(7, 1, false, 0), Some(2), 0, EPOCH, NOW).unwrap();
    log.flush().unwrap();
    dir.write_checkpoints([crate::testing::row(&log)]).unwrap();
    append(&mut log, &plain_batch(&[("b", Some(&large))])).unwrap();
    log.roll(NOW).unwrap();
    for day in 0..3 {
        run_pass(&mut log, None, NOW + day * DAY_MS);
    }
    assert_eq!(log.purged_below(), 3);
    drop((dir, log));
    disk.sim.kill();
    let (_dir, mut log) = disk.reopen(None);
    assert_eq!(log.first_unstable_offset(4), None);
}

#[test]
fn an_emptied_batch_keeps_the_last_sequence_so_that_a_retry_is_known_after_a_restart() {
    let (disk, dir, mut log) = new_log();
    for sequence in 0..3 {
        append(&mut log, &producer_batch(7, sequence, false, &[("k", Some("v"))])).unwrap();
    }
    append(&mut log, &plain_batch(&[("k", Some("newer")), ("other", Some("v"))])).unwrap();
    log.roll(NOW).unwrap();
    run_pass(&mut log, None, NOW);
    assert_eq!(keys(&log), [(3, "k".to_owned()), (4, "other".to_owned())]);
    let empty: Vec<_> = all_batches(&log).into_iter().filter(|(_, r)| r.is_empty()).collect();
    assert_eq!(empty.len(), 1, "the last of the producer, without records");
    assert_eq!((empty[0].0.base_offset, empty[0].0.last_sequence()), (2, 2));
    // Without snapshots, the producer state must be rebuilt from the log.
    for base in 0..6 {
        let path = disk.path.join(format!("orders-0/{base:020}.snapshot"));
        drop(disk.files.remove_file(&path));
    }
    drop((dir, log));
    disk.sim.kill();
    let (_dir, mut log) = disk.reopen(None);
    let retried = log
        .append(
            &producer_batch(7, 2, false, &[("k", Some("v"))]),
            VerificationGuard::NotRequired,
            EPOCH,
            NOW,
            None,
        )
        .unwrap();
    assert_eq!((retried.is_duplicate, retried.base_offset), (true, 2));
    assert!(
        append(&mut log, &producer_batch(7, 4, false, &[("k", Some("v"))])).is_err(),
        "3 is next"
    );
    assert_eq!(append(&mut log, &producer_batch(7, 3, false, &[("k", Some("v"))])).unwrap(), 5);
}

#[test]
fn a_full_offset_map_ends_the_pass_early_and_the_next_pass_resumes_there() {
    let (_disk, _dir, mut log) = new_log();
    fill(&mut log, 60, 60);
    append(&mut log, &plain_batch(&[("k0", Some("again"))])).unwrap();
    log.roll(NOW).unwrap();
    let small = CleanLimits { map_bytes: 24 * 12, ..limits(NOW) };
    let mut from = None;
    let mut passes = 0;
    while from != Some(61) {
        let stats = run_pass_with(&mut log, from, &small).unwrap();
        assert!(stats.clean_until > from.unwrap_or(0), "progress");
        from = Some(stats.clean_until);
        passes += 1;
    }
    assert!(passes > 3, "{passes}");
    let offsets: Vec<Offset> = keys(&log).iter().map(|(offset, _)| *offset).collect();
    assert_eq!(offsets, (1..61).collect::<Vec<_>>(), "0 is superseded by 60");
    let none = CleanLimits { map_bytes: 24, ..limits(NOW) };
    assert!(matches!(run_pass_with(&mut log, None, &none), Err(CleanError::OffsetMapTooSmall)));
}

#[test]
fn replaced_segments_stay_readable_until_their_files_are_removed() {
    let (_disk, _dir, mut log) = new_log();
    fill(&mut log, 40, 4);
    log.flush().unwrap();
    let plan = log.plan_read(0, 40).unwrap();
    let expected = plan.locate(10_000, true).unwrap().read().unwrap();
    let bounds = bounds(&mut log);
    let view = log.clean_view();
    let cleanable = view.cleanable_range(&bounds).unwrap();
    let context = log.clean_context();
    for _ in 0..2 {
        let view = log.clean_view();
        let mut hooks =
            TestHooks { log: &mut log, replaced: Vec::new(), remaining_calls: u64::MAX };
        clean(&view, &context, &cleanable, &limits(NOW), &mut hooks).unwrap();
        std::mem::forget(hooks.replaced);
        // The cache holds three files, so the old segments are reopened under their new names.
        assert_eq!(contents(&log, 0).len(), 4);
        assert_eq!(plan.locate(10_000, true).unwrap().read().unwrap(), expected);
    }
}

#[test]
fn a_pass_over_a_log_that_has_been_replaced_notes_no_purge_in_the_new_one() {
    let (_disk, _dir, mut old) = new_log();
    append(&mut old, &plain_batch(&[("deleted", None)])).unwrap();
    fill(&mut old, 2, 1);
    run_pass(&mut old, None, NOW);
    let (bounds, context, mut view) = (bounds(&mut old), old.clean_context(), old.clean_view());
    view.clean_until = None;
    let cleanable = view.cleanable_range(&bounds).unwrap();
    let (_disk, _dir, mut new) = new_log();
    let mut hooks = TestHooks { log: &mut new, replaced: Vec::new(), remaining_calls: u64::MAX };
    let result = clean(&view, &context, &cleanable, &limits(NOW + 2 * DAY_MS), &mut hooks);
    assert!(matches!(result, Err(CleanError::Aborted)));
    assert_eq!((new.purged_below(), new.is_never_compacted()), (0, true));
}

#[test]
fn a_pass_that_is_aborted_or_overtaken_by_retention_changes_nothing() {
    let (disk, _dir, mut log) = new_log();
    fill(&mut log, 40, 4);
    log.flush().unwrap();
    let before = retained_records(&log);
    let bounds = bounds(&mut log);
    let view = log.clean_view();
    let cleanable = view.cleanable_range(&bounds).unwrap();
    let context = log.clean_context();
    let mut hooks = TestHooks { log: &mut log, replaced: Vec::new(), remaining_calls: 3 };
    let result = clean(&view, &context, &cleanable, &limits(NOW), &mut hooks);
    assert!(matches!(result, Err(CleanError::Aborted)));
    assert_eq!(retained_records(&log), before);
    // Retention deletes the first segment during the pass.
    let first = log.segments()[0].next_base_offset;
    log.delete_segments_below(first).unwrap();
    let mut hooks = TestHooks { log: &mut log, replaced: Vec::new(), remaining_calls: u64::MAX };
    let overtaken = clean(&view, &context, &cleanable, &limits(NOW), &mut hooks);
    assert!(overtaken.is_err());
    assert_eq!(retained_records(&log), before[first as usize..]);
    let remaining = disk.files.list(&disk.path.join("orders-0")).unwrap();
    assert!(remaining.iter().all(|entry| !entry.name.contains(".cleaned")), "{remaining:?}");
}

#[test]
fn a_corrupt_batch_fails_the_pass_with_its_file_and_position() {
    let (disk, _dir, mut log) = new_log();
    fill(&mut log, 40, 4);
    log.flush().unwrap();
    let before = log.size_bytes();
    let base = log.segments()[1].base_offset;
    let path = disk.path.join(format!("orders-0/{base:020}.log"));
    let mut bytes = disk.files.read(&path).unwrap();
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    disk.files.write(&path, &bytes).unwrap();
    match run_pass_with(&mut log, None, &limits(NOW)) {
        Err(CleanError::Disk(error)) => {
            assert!(error.is_corruption());
            let text = error.to_string();
            assert!(text.contains(&format!("{base:020}.log")), "{text}");
            assert!(text.contains("byte ") && text.contains("checksum"), "{text}");
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(log.size_bytes(), before);
}

#[test]
fn a_flipped_offset_fails_the_pass_although_no_checksum_covers_it() {
    for bit in [1, 64] {
        let (disk, _dir, mut log) = new_log();
        fill(&mut log, 40, 4);
        log.flush().unwrap();
        let path = disk.path.join("orders-0/00000000000000000000.log");
        let mut bytes = disk.files.read(&path).unwrap();
        bytes[7] ^= bit;
        disk.files.write(&path, &bytes).unwrap();
        let result = run_pass_with(&mut log, None, &limits(NOW));
        assert!(matches!(result, Err(CleanError::Disk(error)) if error.is_corruption()), "{bit}");
    }
}

#[test]
fn emptied_segments_keep_the_log_start_offset_and_survive_recovery() {
    let (disk, dir, mut log) = new_log();
    // These three segments are too large to merge, and the third supersedes the other two.
    for round in 0..3 {
        for at in 0..4 {
            let value = format!("{round} {at} {}", "x".repeat(60));
            append(&mut log, &plain_batch(&[(&format!("k{at}"), Some(&value))])).unwrap();
        }
        log.roll(NOW).unwrap();
    }
    append(&mut log, &plain_batch(&[("active", Some("v"))])).unwrap();
    run_pass(&mut log, None, NOW);
    let sizes: Vec<u64> = log.segments().iter().map(|s| s.size_bytes).collect();
    assert_eq!(sizes[..2], [0, 0], "{sizes:?}");
    let expected = retained_records(&log);
    let end = log.end_offset();
    assert_eq!(log.offset_for_timestamp(NOW, end).unwrap().map(|record| record.offset), Some(8));
    drop((dir, log));
    disk.sim.kill();
    // No checkpoint was written: everything is scanned.
    let (dir, mut log) = disk.reopen(None);
    assert_eq!(
        (retained_records(&log), log.start_offset(), log.end_offset()),
        (expected.clone(), 0, end)
    );
    run_pass(&mut log, None, NOW);
    assert_eq!(retained_records(&log), expected);
    disk.shut_down(dir, log);
    let (_dir, log) = disk.reopen(Some(7));
    assert_eq!(retained_records(&log), expected);
}

#[test]
fn the_last_batch_of_a_producer_that_a_fail_over_has_forgotten_keeps_its_header() {
    let (_disk, _dir, mut log) = new_log();
    append(&mut log, &producer_batch(7, 0, false, &[("k", Some("v"))])).unwrap();
    append(&mut log, &plain_batch(&[("k", Some("newer"))])).unwrap();
    let opening_epoch = ottla_base::common::LeaderEpoch(1_000);
    log.assign_epoch(opening_epoch);
    log.forget_copied_producers(opening_epoch, |_| true);
    log.roll(NOW).unwrap();
    run_pass(&mut log, None, NOW);
    assert!(all_batches(&log).iter().any(|(header, _)| header.producer_id == ProducerId(7)));
}

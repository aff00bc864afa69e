//! Checks and repairs of a log on a simulated disk. An equal log on another disk is the replica.

use crate::CompactedAgainst;
use std::path::PathBuf;

use bytes::Bytes;

use crate::segments::bad_blocks::copy_readable;
use crate::testing::{
    EPOCH, NOW, TestDisk, abort_marker_offsets, append, batch, contents, fill, marker,
    producer_batch, row, small_config,
};
use crate::{DiskError, Log, LogConfig, LogDir, OfferOutcome, RepairStep, SegmentCheck};
use ottla_base::common::Offset;
use ottla_base::env::FileOp;
use ottla_base::env::fault_sweep::sweep_faults;
use ottla_protocol::batch::BatchBuilder;

#[path = "gap_tests.rs"]
mod gaps;

const EIO: i32 = 5;

struct Replica {
    disk: TestDisk,
    dir: LogDir,
    log: Log,
}

impl Replica {
    fn empty(config: LogConfig) -> Self {
        let disk = TestDisk::new(config);
        let dir = disk.open().unwrap();
        let log = disk.create(&dir);
        Self { disk, dir, log }
    }

    /// Five flushed segments, and a transaction that begins in the second and is aborted in the third.
    fn filled() -> Self {
        let mut replica = Self::empty(small_config());
        let log = &mut replica.log;
        fill(log, 9);
        append(log, &producer_batch(1, 0, 0, 3, true)).unwrap();
        fill(log, 6);
        log.append_marker(&marker(1, 0, false, 0), None, 0, EPOCH, NOW).unwrap();
        fill(log, 14);
        log.flush().unwrap();
        assert_eq!(log.segment_count(), 5);
        replica.dir.write_checkpoints([row(&replica.log)]).unwrap();
        replica
    }

    /// A compacted log whose first segment has these values at the even offsets.
    fn compacted(values: [Option<&str>; 3]) -> Self {
        let mut replica = Self::empty(LogConfig { compacted: true, ..small_config() });
        for (offset, value) in (0..).step_by(2).zip(values.into_iter().chain([Some("last")])) {
            let Some(value) = value else { continue };
            let mut builder = BatchBuilder::new(offset);
            builder.push(NOW, None, Some(value.as_bytes()), &[]);
            replica
                .log
                .append_replicated(&builder.build(), EPOCH, &CompactedAgainst::NONE.into(), NOW)
                .unwrap();
        }
        replica
    }

    fn restart(self, change: impl FnOnce(&TestDisk)) -> Self {
        let Self { disk, dir, log } = self;
        drop((dir, log));
        disk.sim.kill();
        change(&disk);
        let (dir, log) = disk.reopen(None);
        Self { disk, dir, log }
    }

    fn path(&self, segment: usize) -> PathBuf {
        let base_offset = self.log.segments()[segment].base_offset;
        self.disk.path.join(format!("orders-0/{base_offset:020}.log"))
    }

    fn edit(&self, segment: usize, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = self.disk.files.read(&self.path(segment)).unwrap();
        change(&mut bytes);
        self.disk.files.write_atomic(&self.path(segment), &bytes).unwrap();
        self.log.sealed().iter().for_each(|segment| segment.file.close());
        self.log.active().file.close();
    }

    fn bytes(&self) -> Vec<u8> {
        let paths = (0..self.log.segments().len()).map(|segment| self.path(segment));
        paths.flat_map(|path| self.disk.files.read(&path).unwrap()).collect()
    }

    fn fetch(&self, offset: Offset) -> Bytes {
        let slices = self.log.read(offset, self.log.end_offset(), 200, true);
        slices.ok().and_then(|slices| slices.read().ok()).unwrap_or_default()
    }

    fn check(&self, base_offset: Offset) -> SegmentCheck {
        let mut check = self.log.check_segment(base_offset).unwrap();
        while !check.is_done() {
            check.step(150).unwrap();
        }
        check
    }

    /// Checks all segments, and returns the number of corrupt ones.
    fn scan(&self) -> usize {
        let segments = self.log.segments().into_iter();
        segments.filter(|segment| self.check(segment.base_offset).is_damaged()).count()
    }

    /// Repairs the marked segments, and returns the offsets that were fetched or the first refusal.
    fn repair(
        &mut self,
        fetch: impl Fn(Offset) -> Bytes,
        committed_until: Offset,
    ) -> Result<Result<Vec<Offset>, OfferOutcome>, DiskError> {
        let mut fetched = Vec::new();
        while let Some(base_offset) = self.log.corrupt_segments().first() {
            let mut check = self.log.check_segment(*base_offset).unwrap();
            check.step(u32::MAX)?;
            let mut repair = self.log.begin_repair(&check, NOW)?.unwrap();
            loop {
                match repair.advance()? {
                    RepairStep::Advance => {}
                    RepairStep::Fetch(offset) => {
                        match repair.offer(&fetch(offset), committed_until)? {
                            OfferOutcome::Taken => fetched.push(offset),
                            refusal => return Ok(Err(refusal)),
                        }
                    }
                    RepairStep::Swap => break,
                }
            }
            let old = self.log.swap_in_repaired(&repair, NOW)?.unwrap();
            repair.sync_dir()?;
            old.remove()?;
        }
        Ok(Ok(fetched))
    }

    fn repair_from(&mut self, other: &Self) -> Result<Vec<Offset>, OfferOutcome> {
        self.repair(|offset| other.fetch(offset), Offset::MAX).unwrap()
    }
}

#[test]
fn the_scan_spares_a_growing_segment_the_direct_reads_that_would_hold_up_its_appends() {
    let replica = Replica::filled();
    let scan = |segment: usize, age_ms: i64| {
        replica.disk.sim.set_modified(&replica.path(segment), NOW - age_ms).unwrap();
        replica.log.scan_segment(replica.log.segments()[segment].base_offset, NOW).unwrap()
    };
    assert!(scan(4, 1_000).reads_page_cache());
    assert!(!scan(4, 61_000).reads_page_cache(), "an idle one");
    assert!(!scan(3, 1_000).reads_page_cache(), "a sealed one");
    replica.edit(4, |bytes| bytes[30] ^= 1);
    scan(4, 1_000).step(u32::MAX).unwrap();
    assert_eq!(replica.log.corrupt_segments().len(), 1);
    assert!(!scan(4, 1_000).reads_page_cache(), "a corrupt one");
}

#[test]
fn a_flip_in_any_byte_is_found_and_repaired() {
    let other = Replica::filled();
    for segment in [1, 4] {
        let bytes = other.disk.files.read(&other.path(segment)).unwrap();
        for at in (0..bytes.len()).step_by(ottla_base::env::seeds::stride() as usize) {
            let mut replica = Replica::filled();
            replica.edit(segment, |bytes| bytes[at] ^= 1 << (at % 8));
            assert_eq!(replica.scan(), 1, "byte {at} of segment {segment}");
            replica.repair_from(&other).unwrap();
            assert!(replica.bytes() == other.bytes(), "byte {at} of segment {segment}");
            assert_eq!(abort_marker_offsets(&replica.log, 0).unwrap(), [18]);
        }
    }
}

#[test]
fn two_logs_that_are_corrupt_in_one_segment_take_only_the_bad_batches_from_each_other() {
    let batch_bytes = batch(&[(NOW, "0123456789")]).bytes.len();
    let (mut left, mut right) = (Replica::filled(), Replica::filled());
    left.edit(0, |bytes| [2, 6].into_iter().for_each(|n| bytes[n * batch_bytes - 1] ^= 1));
    right.edit(0, |bytes| bytes[4 * batch_bytes - 1] ^= 1);
    assert_eq!((left.scan(), right.scan()), (1, 1));
    assert!(left.fetch(1).is_empty(), "what a scan has found is no longer served");
    assert_eq!(left.repair_from(&right), Ok(vec![1, 5]));
    assert_eq!(right.repair_from(&left), Ok(vec![3]));
    assert!([left.bytes(), right.bytes()] == [(); 2].map(|()| Replica::filled().bytes()));
}

#[test]
fn records_of_another_epoch_and_uncommitted_ones_replace_nothing() {
    let (mut replica, other) = (Replica::filled(), Replica::filled());
    replica.edit(0, |bytes| bytes[70] ^= 1);
    let before = (replica.scan(), replica.bytes());
    let of_epoch_1 = |offset| {
        let mut bytes = other.fetch(offset).to_vec();
        bytes[15] = 1;
        Bytes::from(bytes)
    };
    assert_eq!(replica.repair(of_epoch_1, Offset::MAX).unwrap(), Err(OfferOutcome::Different));
    assert_eq!(replica.repair(|it| other.fetch(it), 0).unwrap(), Err(OfferOutcome::Useless));
    assert!((replica.scan(), replica.bytes()) == before);
    let names = replica.disk.files.list(&replica.disk.path.join("orders-0")).unwrap();
    assert!(names.iter().all(|entry| !entry.name.ends_with(".cleaned")));
}

#[test]
fn a_compacted_log_takes_nothing_that_it_has_compacted_away() {
    #[rustfmt::skip]
    let table = [
        // the other replica                         the offsets afterwards
        ([None,        Some("b"),      Some("c")], Ok(vec![2, 4, 6])),
        ([Some("old"), Some("b"),      Some("c")], Ok(vec![2, 4, 6])),
        ([None,        None,           Some("c")], Ok(vec![4, 6])),
        ([None,        Some("longer"), Some("c")], Err(OfferOutcome::Different)),
    ];
    for (values, expected) in table {
        let mut replica = Replica::compacted([None, Some("b"), Some("c")]);
        replica.edit(0, |bytes| bytes[65] ^= 1);
        assert_eq!(replica.scan(), 1);
        let repaired = replica.repair_from(&Replica::compacted(values));
        let offsets = |_| contents(&replica.log, 0).into_iter().map(|it| it.0).collect();
        assert_eq!(repaired.map(offsets), expected, "{values:?}");
    }
}

fn remove_segments(disk: &TestDisk, base_offsets: &[Offset]) {
    let dir = disk.path.join("orders-0");
    for entry in disk.files.list(&dir).unwrap() {
        if base_offsets.iter().any(|base| entry.name.starts_with(&format!("{base:020}"))) {
            disk.files.remove_file(&dir.join(entry.name)).unwrap();
        }
    }
}

#[test]
fn removed_segments_are_not_skipped_and_return_with_their_aborted_transactions() {
    let other = Replica::filled();
    let removed = [1, 2].map(|segment| other.log.segments()[segment].base_offset);
    let mut replica = Replica::filled().restart(|disk| remove_segments(disk, &removed));
    let error = replica.log.read(removed[0], 33, 200, true).unwrap_err().to_string();
    assert!(error.contains(&format!("the offsets {} to", removed[0])), "{error}");
    replica.repair_from(&other).unwrap();
    let replica = replica.restart(|_| {});
    assert_eq!(replica.log.segments(), other.log.segments());
    assert!(replica.bytes() == other.bytes());
    assert_eq!(abort_marker_offsets(&replica.log, 0).unwrap(), [18]);
}

#[test]
fn removed_first_segments_return_unless_there_is_no_other_replica() {
    let other = Replica::filled();
    let [first, second, third] = [0, 1, 2].map(|index| other.log.segments()[index].base_offset);
    let removal = |disk: &TestDisk| remove_segments(disk, &[first, second]);
    let mut replica = Replica::filled().restart(removal);
    assert_eq!(replica.log.settle_lost_start(true, NOW), None);
    assert!(replica.log.read(first, 33, 200, true).is_err());
    assert!(replica.log.plan_timestamp_search(0).first_at_or_after().is_err());
    let mut replica = replica.restart(|_| {});
    assert_eq!(replica.log.corrupt_segments(), [first]);
    replica.repair_from(&other).unwrap();
    assert!(replica.bytes() == other.bytes());

    let mut alone = Replica::filled().restart(removal);
    assert_eq!(alone.log.settle_lost_start(false, NOW), None);
    assert_eq!(contents(&alone.log, alone.log.start_offset())[0].0, third);
}

#[test]
fn a_compacted_log_that_lacks_its_first_data_file_is_damaged_from_its_start() {
    let mut replica = Replica::filled();
    replica.log.allow_gaps(CompactedAgainst::NONE).unwrap();
    let path = replica.path(0);
    let mut replica = replica.restart(|disk| disk.files.remove_file(&path).unwrap());
    assert_eq!(replica.log.settle_lost_start(true, NOW), Some(0));
}

#[test]
fn a_log_that_awaits_its_first_compaction_takes_no_gap_from_a_compacted_one() {
    let mut replica = Replica::empty(LogConfig { compacted: true, ..small_config() });
    fill(&mut replica.log, 7);
    replica.edit(0, |bytes| bytes[0] ^= 1);
    replica.scan();
    let other = Replica::compacted([None, None, Some("v")]);
    assert_eq!(replica.repair_from(&other), Err(OfferOutcome::Different));
}

#[test]
fn recovery_marks_a_batch_whose_leader_epoch_is_too_high() {
    let [mut replica, mut other] = [(); 2].map(|()| Replica::empty(small_config()));
    [&mut replica, &mut other].into_iter().for_each(|it| fill(&mut it.log, 3));
    replica.edit(0, |bytes| bytes[14] ^= 1);
    let mut replica = replica.restart(|_| {});
    assert_eq!(replica.repair_from(&other), Ok(vec![0]));
    assert!(replica.bytes() == other.bytes());
}

#[test]
fn the_first_read_finds_a_leader_epoch_that_has_not_begun() {
    let replica = Replica::filled().restart(|_| {});
    replica.edit(0, |bytes| bytes[14] ^= 1);
    let plan = replica.log.plan_read(0, 33).unwrap().with_epoch_max(EPOCH);
    assert!(plan.locate(200, true).and_then(|slices| slices.read()).is_err());
    assert_eq!(replica.log.corrupt_segments(), [0]);
}

#[test]
fn a_wrong_number_of_offsets_makes_only_its_own_batch_bad() {
    let (mut replica, other) = (Replica::filled(), Replica::filled());
    replica.edit(0, |bytes| bytes[24] ^= 1);
    assert_eq!(replica.check(0).first_missing(0), Some(0..1));
    assert_eq!(replica.repair_from(&other), Ok(vec![0]));
}

#[test]
fn a_log_that_lacks_its_first_segment_and_was_never_flushed_is_damaged() {
    let Replica { disk, dir, mut log } = Replica::empty(small_config());
    fill(&mut log, 20);
    drop((dir, log));
    disk.sim.kill();
    disk.files.remove_file(&disk.path.join(format!("orders-0/{:020}.log", 0))).unwrap();
    assert_eq!(disk.load(&disk.open().unwrap(), None).logs[0].damaged_from, Some(0));
}

#[test]
fn retention_just_before_a_kill_is_no_loss() {
    for (is_flushed, are_files_removed) in [(false, false), (false, true), (true, true)] {
        let mut replica = Replica::filled();
        let start = replica.log.segments()[2].base_offset;
        let deleted = replica.log.delete_segments_below(start).unwrap();
        if is_flushed {
            replica.log.flush().unwrap();
        }
        if are_files_removed {
            deleted.remove().unwrap();
        }
        let mut replica = replica.restart(|_| {}).restart(|_| {});
        replica.log.settle_lost_start(true, NOW);
        assert_eq!((replica.log.start_offset(), replica.scan()), (start, 0));
    }
}

#[test]
fn retention_on_a_disk_without_room_for_an_empty_file_is_no_loss() {
    let mut replica = Replica::filled();
    let start = replica.log.segments()[2].base_offset;
    replica.disk.sim.set_full(true);
    replica.log.delete_segments_below(start).unwrap().remove().unwrap();
    replica.disk.sim.set_full(false);
    let replica = replica.restart(|_| {});
    assert_eq!((replica.log.lost_start(), replica.log.start_offset()), (None, start));
    assert_eq!(replica.log.last_epoch(), Some(EPOCH));
}

#[test]
fn a_loss_after_a_deletion_is_noticed() {
    for is_flushed in [false, true] {
        let mut replica = Replica::filled();
        let [second, third] = [1, 2].map(|index| replica.log.segments()[index].base_offset);
        for offset in [second, third] {
            replica.log.delete_segments_below(offset).unwrap().remove().unwrap();
        }
        if is_flushed {
            replica.log.flush().unwrap();
        }
        let replica = replica.restart(|disk| remove_segments(disk, &[third]));
        assert_eq!(replica.log.lost_start(), Some(third));
    }
}

#[test]
fn a_removed_segment_is_fetched_again_once_the_log_may_have_been_compacted() {
    type Change = fn(&mut Replica);
    let changes: [(&str, Change); 2] = [
        ("a leader has sent a gap", |replica| {
            let mut builder = BatchBuilder::new(40);
            builder.push(NOW, None, Some(b"v"), &[]);
            replica
                .log
                .append_copied(&builder.build(), &CompactedAgainst::NONE.into(), NOW)
                .unwrap();
        }),
        ("an earlier release has compacted it", |replica| {
            replica.disk.write_checkpoint("cleaner-offset-checkpoint", 7);
        }),
    ];
    for (case, change) in changes {
        let mut replica = Replica::filled();
        change(&mut replica);
        let removed = replica.log.segments()[1];
        let replica = replica.restart(|disk| remove_segments(disk, &[removed.base_offset]));
        let damage = (replica.scan(), replica.log.damaged_from());
        assert_eq!(damage, (0, Some(removed.base_offset)), "{case}");
        assert_eq!(contents(&replica.log, removed.base_offset)[0].0, removed.next_base_offset);
    }
}

#[test]
fn bad_bytes_below_the_log_start_are_dropped_without_another_replica() {
    let mut replica = Replica::filled();
    replica.edit(4, |bytes| bytes[16] = 9);
    let base_offset = replica.log.active_base_offset();
    let missing = replica.check(base_offset).first_missing(0).unwrap();
    replica.log.advance_start_offset(missing.end).unwrap();
    replica.dir.write_checkpoints([row(&replica.log)]).unwrap();
    assert_eq!(replica.repair(|_| Bytes::new(), 0).unwrap(), Ok(Vec::new()));
    let replica = replica.restart(|_| {});
    assert_eq!((replica.scan(), replica.log.end_offset()), (0, 33));
}

#[test]
fn the_sweep_of_a_repair_loses_no_record() {
    let other = Replica::filled();
    let removed = [1, 2].map(|segment| other.log.segments()[segment].base_offset);
    sweep_faults(|case| {
        let mut replica = Replica::filled().restart(|disk| remove_segments(disk, &removed));
        replica.disk.files.sync_dir(&replica.disk.path.join("orders-0")).unwrap();
        replica.edit(0, |bytes| bytes[70] ^= 1);
        replica.scan();
        case.begin(&replica.disk.sim);
        let is_complete = replica.repair(|it| other.fetch(it), Offset::MAX).is_ok();
        case.end(&replica.disk.sim);
        let mut replica = replica.restart(|disk| case.restart(&disk.sim));
        replica.scan();
        let fetched = replica.repair_from(&other).unwrap();
        assert!(replica.bytes() == other.bytes());
        assert!(fetched.iter().all(|it| *it == 0 || (removed[0]..23).contains(it)), "{fetched:?}");
        assert!(!is_complete || fetched.is_empty());
    });
}

#[test]
fn records_that_overlap_the_next_segment_are_kept_in_a_stray_file() {
    let mut replica = Replica::filled();
    let surplus = replica.disk.files.read(&replica.path(1)).unwrap();
    replica.edit(0, |bytes| bytes.extend(&surplus));
    replica = replica.restart(|_| {});
    assert_eq!(replica.scan(), 1);
    assert_eq!(replica.repair_from(&Replica::filled()), Ok(vec![]));
    let (files, dir) = (&replica.disk.files, replica.disk.path.join("orders-0"));
    let stray =
        files.list(&dir).unwrap().into_iter().find(|it| it.name.ends_with("stray")).unwrap();
    assert_eq!(files.read(&dir.join(stray.name)).unwrap(), surplus);
}

#[test]
fn an_unreadable_block_damages_only_its_segment_which_is_repaired() {
    let (mut replica, other) = (Replica::filled(), Replica::filled());
    replica.disk.sim.make_unreadable(&replica.path(1), 100);
    let base_offset = replica.log.segments()[1].base_offset;
    assert!(replica.fetch(base_offset).is_empty() && !replica.fetch(0).is_empty());
    assert_eq!(replica.log.corrupt_segments(), [base_offset]);
    replica.repair_from(&other).unwrap();
    assert_eq!(replica.bytes(), other.bytes());
}

#[test]
fn a_repair_keeps_the_batches_that_the_page_cache_fails_together_with_a_bad_block() {
    let [mut replica, other] = [(); 2].map(|()| {
        let mut replica = Replica::empty(LogConfig::default());
        for _ in 0..100 {
            append(&mut replica.log, &batch(&[(NOW, &"v".repeat(5_000))])).unwrap();
        }
        replica
    });
    replica.disk.sim.set_folio_bytes(1 << 20);
    replica.disk.sim.make_unreadable(&replica.path(0), 400_000);
    assert!(replica.fetch(0).is_empty());
    let fetched = replica.repair_from(&other).unwrap();
    assert_eq!(fetched[0], 78, "the first batch in the bad block");
    assert_eq!(replica.bytes(), other.bytes());
}

#[test]
fn a_read_that_fails_once_in_a_repair_leaves_the_directory_online() {
    let mut replica = Replica::filled();
    replica.edit(1, |bytes| *bytes.last_mut().unwrap() ^= 1);
    let check = replica.check(replica.log.segments()[1].base_offset);
    let mut repair = replica.log.begin_repair(&check, NOW).unwrap().unwrap();
    replica.disk.sim.inject_fault(FileOp::Read, 0, EIO);
    assert!(!repair.advance().unwrap_err().fails_directory());
}

#[test]
fn a_recovery_ends_the_log_at_an_unreadable_block_and_keeps_the_file() {
    let replica = Replica::filled();
    let (path, base_offset) = (replica.path(4), replica.log.active_base_offset());
    let original = replica.disk.files.read(&path).unwrap();
    let replica = replica.restart(|disk| disk.sim.make_unreadable(&path, 10));
    assert_eq!(replica.log.end_offset(), base_offset);
    let sim = &replica.disk.sim;
    let is_original = |file: &PathBuf| sim.peek(file, |bytes| bytes == original) == Some(true);
    assert!(sim.peek_dir(path.parent().unwrap()).iter().any(is_original));
}

#[test]
fn a_read_ends_before_a_bad_block_and_one_that_comes_near_it_is_served() {
    let mut replica = Replica::empty(LogConfig::default());
    for _ in 0..20 {
        append(&mut replica.log, &batch(&[(NOW, &"v".repeat(5_000))])).unwrap();
    }
    let (path, batch_bytes) = (replica.path(0), replica.log.size_bytes() as usize / 20);
    let Replica { disk, dir, log } = replica;
    disk.shut_down(dir, log);
    let (_dir, log) = disk.reopen(Some(7));
    disk.sim.make_unreadable(&path, 10 * batch_bytes as u64 + 4_500);
    let read = |count: usize| {
        let slices = log.read(0, 20, count * batch_bytes, true).unwrap();
        slices.verify().and_then(|it| it.read()).unwrap().len() / batch_bytes
    };
    assert_eq!((read(5), log.corrupt_segments()), (5, vec![]));
    assert_eq!((read(15), log.corrupt_segments()), (10, vec![0]));
}

#[test]
fn a_recovery_outlasts_a_few_failed_reads() {
    let replica = Replica::filled();
    let (path, end_offset) = (replica.path(4), replica.log.end_offset());
    let (copy, sim) = (path.with_extension("copy"), &replica.disk.sim);
    (0..3).for_each(|_| sim.inject_fault(FileOp::Read, 0, EIO));
    assert_eq!(copy_readable(&replica.disk.files, &path, 0, &copy).unwrap(), 0);
    replica.disk.files.rename(&copy, &path).unwrap();
    assert_eq!(replica.restart(|_| {}).log.end_offset(), end_offset);
}

#[test]
fn an_unreadable_block_on_a_disk_that_takes_no_writes_is_the_fault_of_the_disk() {
    let replica = Replica::filled();
    replica.disk.sim.make_unreadable(&replica.path(0), 10);
    replica.disk.sim.inject_lasting_fault(FileOp::Write, 0, EIO);
    let read = replica.log.read(0, 1, usize::MAX, true);
    assert!(read.is_err() && replica.log.corrupt_segments().is_empty());
}

#[test]
fn an_unreadable_block_on_a_disk_that_reads_no_other_is_the_fault_of_the_disk() {
    let replica = Replica::filled();
    replica.disk.sim.fail_reads_above(80);
    let slices = replica.log.read(0, 20, usize::MAX, true).ok();
    let bytes = slices.and_then(|it| it.verify().and_then(|it| it.read()).ok());
    assert!(bytes.is_none() && replica.log.corrupt_segments().is_empty());
}

#[test]
fn a_cut_keeps_what_it_can_read_of_a_tail_with_a_bad_block() {
    let mut replica = Replica::filled();
    let (path, offset) = (replica.path(3), replica.log.segments()[3].base_offset + 1);
    let size_bytes = replica.log.segments()[3].size_bytes;
    replica.disk.sim.make_unreadable(&path, size_bytes - 1);
    replica.log.prepare_truncation(offset);
    replica.log.set_aside_from(offset, crate::CutCause::Committed, NOW).unwrap();
    assert_eq!(replica.log.end_offset(), offset);
}

#[test]
fn a_bad_block_in_a_file_that_can_be_rebuilt_costs_no_record() {
    let stopped = || {
        let Replica { disk, dir, log } = Replica::filled();
        disk.shut_down(dir, log);
        disk
    };
    let (expected, disk) = (Replica::filled(), stopped());
    let active = expected.path(4).with_extension("");
    for path in [&disk.path, &disk.path.join("orders-0")].map(|it| disk.sim.peek_dir(it)).concat() {
        let is_wanted = match path.extension().and_then(|it| it.to_str()) {
            Some("log" | "properties") => false,
            // Those of sealed segments are mapped.
            Some("index" | "timeindex") => path.with_extension("") == active,
            _ => disk.sim.peek(&path, <[u8]>::len) > Some(0),
        };
        if is_wanted {
            let disk = stopped();
            disk.sim.make_unreadable(&path, 0);
            let dir = disk.open().unwrap();
            let log = disk.load(&dir, Some(7)).logs.remove(0).log;
            assert_eq!(contents(&log, 0), contents(&expected.log, 0), "{path:?}");
            let aborts = |log: &Log| abort_marker_offsets(log, 0).unwrap();
            assert_eq!(aborts(&log), aborts(&expected.log), "{path:?}");
        }
    }
}

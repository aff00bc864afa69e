//! A tiered log keeps its start, which decides what the bucket may delete.

use crate::CompactedAgainst;
use crate::testing::*;
use crate::{CutCause, History, LocalBase, Log, LogConfig, LogDir};
use ottla_base::common::LeaderEpoch;
use ottla_protocol::batch::CheckedBatch;

pub const EMPTY_BUCKET: History = History { start_offset: 0, end_offset: 0, newest_ms: 0 };

/// The segment 0 is evicted with an open transaction, and the segments 7 and 14 are left.
fn tiered_log() -> (TestDisk, LogDir, Log) {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    log.adopt_history(EMPTY_BUCKET, std::iter::empty()).unwrap();
    append(&mut log, &producer_batch(1, 0, 0, 1, true)).unwrap();
    fill(&mut log, 19);
    assert!(log.evict(|_, _| true).unwrap().is_empty(), "nothing is flushed yet");
    log.flush().unwrap();
    log.evict(|end, _| end <= 7).unwrap().remove().unwrap();
    (disk, dir, log)
}

fn offsets(log: &Log) -> [i64; 3] {
    [log.start_offset(), log.local_start_offset(), log.end_offset()]
}

#[test]
fn a_start_among_evicted_records_outlasts_lost_segments_and_a_cut() {
    let (disk, dir, mut log) = tiered_log();
    log.advance_start_offset(2).unwrap();
    disk.shut_down(dir, log);
    disk.files.remove_file(&disk.path.join(format!("orders-0/{:020}.log", 7))).unwrap();
    let (_dir, mut log) = disk.reopen(Some(7));
    log.settle_lost_start(true, NOW);
    assert_eq!(offsets(&log), [2, 7, 20]);
    log.set_aside_from(5, CutCause::Committed, NOW).unwrap();
    assert_eq!(offsets(&log), [2, 2, 2]);
}

#[test]
fn no_eviction_ends_at_a_corrupt_snapshot() {
    let (disk, _dir, mut log) = tiered_log();
    disk.files.write(&disk.path.join(format!("orders-0/{:020}.snapshot", 14)), b"").unwrap();
    assert!(log.evict(|_, _| true).unwrap().is_empty());
}

#[test]
fn segments_that_were_given_up_are_not_missed_again_when_the_log_has_other_replicas() {
    let (disk, dir, log) = tiered_log();
    disk.shut_down(dir, log);
    disk.files.remove_file(&disk.path.join(format!("orders-0/{:020}.log", 7))).unwrap();
    let (dir, mut log) = disk.reopen(Some(7));
    log.settle_lost_start(false, NOW);
    log.store_history().unwrap();
    disk.shut_down(dir, log);
    let (_dir, mut log) = disk.reopen(Some(7));
    log.settle_lost_start(true, NOW);
    assert_eq!((offsets(&log), log.corrupt_segments()), ([0, 14, 20], Vec::new()));
    assert!(!log.local_base_at(14).unwrap().history.is_confirmed());
}

fn new_replica() -> (TestDisk, Log) {
    let base = tiered_log().2.local_base_at(7).unwrap().encode();
    assert!((0..base.len()).all(|size| LocalBase::decode(&base[..size]).is_none()));
    let disk = TestDisk::new(small_config());
    let mut log = disk.create(&disk.open().unwrap());
    log.skip_to(&LocalBase::decode(&base).unwrap(), NOW).unwrap();
    (disk, log)
}

#[test]
fn a_new_replica_knows_the_producers_and_epochs_that_it_has_skipped() {
    let (disk, _log) = new_replica();
    disk.sim.crash(1);
    let (_dir, mut log) = disk.reopen(None);
    assert_eq!(append(&mut log, &producer_batch(1, 0, 0, 1, true)).unwrap(), 0);
    assert_eq!((offsets(&log), log.epoch_for_offset(0)), ([0, 7, 7], Some(EPOCH)));
}

/// A leader with the `early` batches and then a roll, and a new replica that has skipped to that roll
/// after the leader has done `later` and lost its snapshot.
fn skip_without_snapshot(early: &[CheckedBatch], later: impl FnOnce(&mut Log)) -> [Log; 2] {
    let disks = [(); 2].map(|()| TestDisk::new(LogConfig::default()));
    let [mut leader, mut log] = disks.each_ref().map(|it| it.create(&it.open().unwrap()));
    for batch in early {
        append(&mut leader, batch).unwrap();
    }
    leader.roll(NOW).unwrap();
    let base_offset = leader.end_offset();
    later(&mut leader);
    let snapshot = disks[0].path.join(format!("orders-0/{base_offset:020}.snapshot"));
    disks[0].files.remove_file(&snapshot).unwrap();
    log.skip_to(&leader.local_base_at(base_offset).unwrap(), NOW).unwrap();
    [leader, log]
}

#[test]
fn a_new_replica_learns_the_producers_and_aborts_of_a_leader_that_has_lost_its_snapshot() {
    // The first producer falls silent, and the others abort, commit and stay open.
    let early = [1, 2, 3, 4].map(|id| producer_batch(id, 0, 0, 1, id > 1));
    let [leader, mut log] = skip_without_snapshot(&early, |leader| {
        leader.append_marker(&marker(2, 0, false, 0), None, 0, EPOCH, NOW).unwrap();
        leader.append_marker(&marker(3, 0, true, 0), None, 0, EPOCH, NOW).unwrap();
        append(leader, &producer_batch(2, 0, 1, 1, true)).unwrap();
    });
    let batches = leader.read(4, 7, usize::MAX, true).unwrap().read().unwrap();
    log.append_copied(&batches, &CompactedAgainst::NONE.into(), NOW).unwrap();
    let producers = |log: &Log| {
        let entries = log.producers().iter();
        Vec::from_iter(entries.map(|(id, it)| (id, it.last_sequence(), it.txn_first_offset)))
    };
    assert_eq!(producers(&log), producers(&leader));
    let aborted = log.active().aborted_txns.iter().map(|it| (it.first_offset, it.last_offset));
    assert_eq!(Vec::from_iter(aborted), [(1, 4)]);
}

#[test]
fn such_a_replica_takes_repeated_batches_and_markers_if_it_is_elected_before_it_has_them() {
    let early = [producer_batch(1, 0, 0, 1, false), producer_batch(2, 0, 0, 1, true)];
    let abort = |log: &mut Log| log.append_marker(&marker(2, 1, false, 0), None, 2, EPOCH, NOW);
    let [_, mut log] = skip_without_snapshot(&early, |leader| {
        for sequence in 1..=5 {
            append(leader, &producer_batch(1, 0, sequence, 1, false)).unwrap();
        }
        abort(leader).unwrap();
    });
    assert_eq!(append(&mut log, &producer_batch(1, 0, 1, 1, false)).unwrap(), 2);
    abort(&mut log).unwrap();
    assert_eq!(log.first_unstable_offset(4), None);
}

#[test]
fn a_move_whose_first_batch_follows_a_gap_keeps_the_start() {
    let ((_disk, mut log), batch) = (new_replica(), batch(&[(NOW, "v")]));
    let header = batch.patched_header(9, EPOCH, None);
    log.append_copied(
        &[&header, &batch.bytes[header.len()..]].concat().into(),
        &CompactedAgainst::NONE.into(),
        NOW,
    )
    .unwrap();
    assert_eq!(offsets(&log), [0, 7, 10]);
}

#[test]
fn the_segments_that_kafka_has_removed_are_not_evicted() {
    let (disk, dir, log) = tiered_log();
    disk.shut_down(dir, log);
    let mut dir = disk.open().unwrap();
    dir.written_by_kafka = true;
    assert_eq!(offsets(&disk.load(&dir, None).logs[0].log), [7, 7, 20]);
}

#[test]
fn a_corrupt_start_is_damage() {
    let (disk, dir, log) = tiered_log();
    disk.shut_down(dir, log);
    let path = disk.path.join("orders-0/partition.metadata");
    let state = String::from_utf8(disk.files.read(&path).unwrap()).unwrap();
    disk.files.write(&path, state.replace(" start=0", " start=1").as_bytes()).unwrap();
    assert_eq!(disk.reopen(Some(7)).1.damaged_from(), Some(0));
}

#[test]
fn a_start_that_falls_back_in_a_crash_gets_the_epochs_of_its_records_again() {
    let (disk, dir, mut log) = tiered_log();
    let later = LeaderEpoch(EPOCH.0 + 1);
    log.append_marker(&marker(1, 0, true, 0), None, 0, later, NOW).unwrap();
    log.roll(NOW).unwrap();
    log.advance_start_offset(21).unwrap();
    log.flush().unwrap();
    drop((dir, log));
    disk.write_checkpoint("recovery-point-offset-checkpoint", 21);
    let (_dir, log) = disk.reopen(None);
    assert_eq!(offsets(&log), [0, 7, 21]);
    assert_eq!([19, 20].map(|it| log.epoch_for_offset(it)), [Some(EPOCH), Some(later)]);
}

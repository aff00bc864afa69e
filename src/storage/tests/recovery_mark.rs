//! A recovery that begins inside a segment must find what a scan of all of it finds.

use std::path::Path;

use crate::testing::*;
use crate::writing::log::Log;
use crate::{Cut, CutCause, LogConfig, LogDir};
use ottla_base::common::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, VerificationGuard};
use ottla_protocol::batch::{BatchBuilder, BatchProducer};

const MARK: &str = "/data/orders-0/.ottla_recovery_mark";
const INDEX: &str = "/data/orders-0/00000000000000000000.index";
const EPOCHS: &str = "/data/orders-0/leader-epoch-checkpoint";
const MARKED_END: Offset = 1500;

/// Producer 1 writes plain batches, and producer 2 transactions of which every other is aborted.
fn write(log: &mut Log, rounds: std::ops::Range<i32>) {
    for round in rounds {
        append(log, &producer_batch(1, 0, round, 1, false)).unwrap();
        if round > 0 {
            log.append_marker(&marker(2, 0, round % 2 == 0, 0), None, 0, EPOCH, NOW).unwrap();
        } else {
            append(log, &batch(&[(NOW, "first")])).unwrap();
        }
        append(log, &producer_batch(2, 0, round, 1, true)).unwrap();
    }
}

fn checkpoint(dir: &LogDir, log: &mut Log) {
    log.store_recovery_mark();
    dir.write_checkpoints([row(log)]).unwrap();
}

/// Its indexes have reached their files in part, and a transaction is open at the mark.
fn marked_log() -> (TestDisk, LogDir, Log) {
    let config =
        LogConfig { segment_bytes: 1 << 20, index_interval_bytes: 1, ..LogConfig::default() };
    let disk = TestDisk::new(config);
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    write(&mut log, 0..500);
    log.flush().unwrap();
    checkpoint(&dir, &mut log);
    (disk, dir, log)
}

/// Returns from where the log was scanned, and all that a scan rebuilds.
fn recover(disk: &TestDisk) -> (Offset, String) {
    disk.sim.kill();
    let (_dir, log) = disk.reopen(None);
    let active = log.active();
    let indexes = (active.offset_index.entries(), active.time_index.entries());
    let segment = (active.size_bytes, active.unindexed_bytes, active.max_timestamp);
    let producers = Vec::from_iter(log.producers().iter());
    let end = (log.end_offset(), log.last_epoch(), log.durable_until());
    (log.verified_from(), format!("{:?}", (end, segment, indexes, &active.aborted_txns, producers)))
}

fn assert_recovers_from(disk: &TestDisk, offset: Offset) {
    let (scanned_from, state) = recover(disk);
    disk.files.remove_file(Path::new(MARK)).unwrap();
    assert_eq!((scanned_from, recover(disk)), (offset, (0, state)));
}

#[test]
fn a_producer_can_retry_all_its_batches_however_long_before_the_mark_they_are() {
    let (disk, dir, mut log) = marked_log();
    let batches = [0, 1, 2, 3, 4].map(|sequence| producer_batch(3, 0, sequence, 1, false));
    batches.iter().for_each(|it| assert!(append(&mut log, it).is_ok()));
    write(&mut log, 500..1000);
    log.flush().unwrap();
    checkpoint(&dir, &mut log);
    let end_offset = log.end_offset();
    drop((dir, log));
    disk.sim.kill();
    let (_dir, mut log) = disk.reopen(None);
    batches.iter().for_each(|it| assert!(append(&mut log, it).is_ok()));
    assert_eq!((log.verified_from(), log.end_offset()), (end_offset - 1, end_offset));
}

#[test]
fn a_producer_of_old_records_is_known_after_a_recovery_from_a_mark() {
    let (disk, dir, mut log) = marked_log();
    let (id, epoch) = (ProducerId(3), ProducerEpoch(0));
    let producer = BatchProducer { id, epoch, base_sequence: 0, transactional: false };
    let mut old = BatchBuilder::new(0).producer(producer);
    old.push(NOW - 3 * 86_400_000, None, Some(b"backfill"), &[]);
    append(&mut log, &old.build_checked()).unwrap();
    write(&mut log, 500..1000);
    log.flush().unwrap();
    checkpoint(&dir, &mut log);
    let end_offset = log.end_offset();
    drop((dir, log));
    assert_recovers_from(&disk, end_offset - 1);
}

#[test]
fn the_scan_begins_at_the_mark_however_much_was_written_after_it() {
    for end in [500, 501, 900] {
        let (disk, dir, mut log) = marked_log();
        write(&mut log, 500..end);
        drop((dir, log));
        assert_eq!(recover(&disk).0, MARKED_END - 1);
        assert_recovers_from(&disk, MARKED_END - 1);
    }
}

#[test]
fn retries_from_before_the_mark_are_known_and_a_clean_shutdown_keeps_the_producers() {
    let (disk, dir, log) = marked_log();
    drop((dir, log));
    disk.sim.kill();
    let (dir, log) = disk.reopen(None);
    disk.shut_down(dir, log);
    assert!(
        disk.files.try_exists("/data/orders-0/00000000000000001500.snapshot".as_ref()).unwrap()
    );
    let (_dir, mut log) = disk.reopen(Some(7));
    let retry = producer_batch(1, 0, 495, 1, false);
    assert!(
        log.append(&retry, VerificationGuard::NotRequired, EPOCH, NOW, None).unwrap().is_duplicate
    );
    assert_eq!(log.first_unstable_offset(MARKED_END), Some(MARKED_END - 1));
}

#[test]
fn a_mark_is_ignored_if_it_or_an_index_has_changed() {
    for (path, position) in [(MARK, 0), (MARK, 60), (INDEX, 7), (INDEX, 4000)] {
        let (disk, dir, log) = marked_log();
        drop((dir, log));
        let mut content = disk.files.read(Path::new(path)).unwrap();
        content[position] ^= 1;
        disk.files.write(Path::new(path), &content).unwrap();
        assert_recovers_from(&disk, 0);
    }
}

#[test]
fn the_marked_batch_keeps_its_epoch_if_the_checkpoint_lacks_it() {
    let (disk, dir, mut log) = marked_log();
    write(&mut log, 500..700);
    let (offset, epochs) = (log.end_offset(), disk.files.read(Path::new(EPOCHS)).unwrap());
    let (first, epoch) = (batch(&[(NOW, "first")]), LeaderEpoch(EPOCH.0 + 1));
    log.append(&first, VerificationGuard::NotRequired, epoch, NOW, None).unwrap();
    log.flush().unwrap();
    checkpoint(&dir, &mut log);
    drop((dir, log));
    disk.files.write(Path::new(EPOCHS), &epochs).unwrap();
    assert_recovers_from(&disk, offset);
}

#[test]
fn a_mark_is_ignored_beyond_the_recovery_point() {
    let (disk, dir, log) = marked_log();
    drop((dir, log));
    disk.write_checkpoint("recovery-point-offset-checkpoint", MARKED_END - 2);
    assert_recovers_from(&disk, 0);
}

#[test]
fn a_mark_is_ignored_if_its_batch_was_cut_and_another_has_its_place() {
    let (disk, dir, mut log) = marked_log();
    let cut = Cut::End { offset: MARKED_END - 1, cause: CutCause::Duplicate };
    while log.end_offset() == MARKED_END {
        drop(log.cut(&cut, NOW).unwrap());
        dir.write_checkpoints([row(&log)]).unwrap();
    }
    append(&mut log, &producer_batch(3, 0, 0, 1, true)).unwrap();
    log.flush().unwrap();
    dir.write_checkpoints([row(&log)]).unwrap();
    drop((dir, log));
    assert_recovers_from(&disk, 0);
}

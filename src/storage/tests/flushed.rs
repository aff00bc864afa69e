//! What had been flushed is still there after a crash.

use crate::testing::{
    EPOCH, NOW, TestDisk, append, contents, fill, marker, producer_batch, row, small_config,
};
use crate::{Log, LogConfig};
use ottla_base::common::{ProducerEpoch, ProducerId, VerificationGuard};
use ottla_protocol::batch::{BatchBuilder, BatchProducer};

/// Flushes what `write` has appended, kills the process, and flips one bit of the only segment.
fn reopen_with_flipped_bit(write: impl FnOnce(&mut Log), bit: usize) -> Log {
    let disk = TestDisk::new(LogConfig::default());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    write(&mut log);
    log.flush().unwrap();
    dir.write_checkpoints([row(&log)]).unwrap();
    drop((dir, log));
    disk.sim.kill();
    let path = disk.path.join("orders-0/00000000000000000000.log");
    let mut bytes = disk.files.read(&path).unwrap();
    bytes[bit / 8] ^= 1 << (bit % 8);
    disk.files.write(&path, &bytes).unwrap();
    disk.reopen(None).1
}

#[test]
fn the_records_behind_a_corrupt_batch_stay_whichever_bit_has_flipped() {
    const BATCH_BITS: usize = 78 * 8;
    // No checksum covers the leader epoch, and any value can be read.
    let is_checked = |bit: &usize| !(12..16).contains(&(bit / 8));
    for bit in (0..BATCH_BITS).step_by(3).filter(is_checked) {
        let log = reopen_with_flipped_bit(|log| fill(log, 6), 2 * BATCH_BITS + bit);
        assert_eq!((log.end_offset(), log.damaged_from()), (6, Some(2)), "bit {bit}");
        let offsets = Vec::from_iter(contents(&log, 3).into_iter().map(|(offset, _)| offset));
        assert_eq!(offsets, [3, 4, 5], "bit {bit}");
    }
}

#[test]
fn a_transaction_whose_marker_is_corrupt_does_not_get_the_outcome_of_the_next() {
    let write = |log: &mut Log| {
        append(log, &producer_batch(1, 0, 0, 1, true)).unwrap();
        log.append_marker(&marker(1, 0, false, 0), None, 0, EPOCH, NOW).unwrap();
        append(log, &producer_batch(1, 0, 1, 1, true)).unwrap();
        log.append_marker(&marker(1, 0, true, 0), None, 0, EPOCH, NOW).unwrap();
    };
    assert_eq!(reopen_with_flipped_bit(write, 140 * 8).end_offset(), 1);
}

#[test]
fn all_five_batches_that_a_producer_may_retry_are_known_behind_much_other_traffic() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    for sequence in 0..5 {
        append(&mut log, &producer_batch(1, 0, sequence, 1, false)).unwrap();
    }
    fill(&mut log, 400);
    disk.shut_down(dir, log);
    let (_dir, mut log) = disk.reopen(Some(7));
    for sequence in 0..5 {
        let batch = producer_batch(1, 0, sequence, 1, false);
        let retry = log.append(&batch, VerificationGuard::NotRequired, EPOCH, NOW, None).unwrap();
        assert!(retry.is_duplicate && retry.base_offset == i64::from(sequence), "{sequence}");
    }
}

#[test]
fn a_producer_of_old_records_outlasts_a_restart_and_one_check() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    let (id, epoch) = (ProducerId(1), ProducerEpoch(0));
    let producer = BatchProducer { id, epoch, base_sequence: 0, transactional: false };
    let mut batch = BatchBuilder::new(0).producer(producer);
    batch.push(NOW / 2, None, Some(b"v"), &[]);
    append(&mut log, &batch.build_checked()).unwrap();
    disk.shut_down(dir, log);
    let (_dir, mut log) = disk.reopen(Some(7));
    log.check_idle_producers(NOW);
    assert!(log.producers().get(id).is_some());
    log.check_idle_producers(NOW);
    assert!(log.producers().get(id).is_none());
}

//! The untrusted batches of another cluster.

use crate::CompactedAgainst;
use crate::testing::{NOW, TestDisk, marker, producer_batch, row, small_config};
use crate::{Log, LogClientError, LogConfig, StorageError};
use ottla_base::common::{LeaderEpoch, Offset, ProducerId, VerificationGuard};
use ottla_base::env::{Random, seeds};
use ottla_protocol::batch::{BatchHeader, CheckedBatch, batches, compute_crc};

const LEADER_EPOCH: LeaderEpoch = LeaderEpoch(1_000);
const OPENING_EPOCH: LeaderEpoch = LeaderEpoch(1_001);

/// `batch` in epoch 5, with a CRC that covers the `change`.
fn copied(batch: &CheckedBatch, base_offset: Offset, change: impl Fn(&mut BatchHeader)) -> Vec<u8> {
    let mut header = BatchHeader { base_offset, leader_epoch: LeaderEpoch(5), ..batch.header };
    change(&mut header);
    let mut bytes = batch.bytes.to_vec();
    header.write(bytes.first_chunk_mut().unwrap());
    BatchHeader { crc: compute_crc(&bytes), ..header }.write(bytes.first_chunk_mut().unwrap());
    bytes
}

fn two_records(offset: Offset, change: fn(&mut BatchHeader)) -> Vec<u8> {
    copied(&producer_batch(1, 0, 0, 2, true), offset, change)
}

/// Returns why the batches are refused.
fn append(log: &mut Log, batches: &[u8]) -> Option<&'static str> {
    match log
        .append_mirrored(
            &batches.to_vec().into(),
            LEADER_EPOCH,
            &CompactedAgainst::NONE.into(),
            NOW,
        )
        .err()?
    {
        StorageError::Client(LogClientError::InvalidCopy { problem, .. }) => Some(problem),
        error => panic!("{error}"),
    }
}

#[test]
fn one_bad_batch_refuses_the_good_ones_before_it() {
    let next = two_records(2, |_| {});
    let table = [
        ([&next[..next.len() - 1], &[9]].concat(), "wrong CRC"),
        (next[..next.len() - 1].to_vec(), "incomplete"),
        (two_records(2, |it| it.magic = 1), "format 2"),
        (two_records(0, |_| {}), "overlaps"),
        (two_records(1, |_| {}), "overlaps"),
        (two_records(1 << 32, |_| {}), "gap"),
        (two_records(-2, |_| {}), "out of range"),
        (two_records(Offset::MAX, |_| {}), "out of range"),
        (two_records(2, |it| it.last_offset_delta = -1), "out of range"),
        (two_records(2, |it| it.records_count = 3), "more records"),
        (two_records(2, |it| it.leader_epoch.0 = 4), "epoch"),
        (two_records(2, |it| it.leader_epoch = LEADER_EPOCH), "epoch"),
        (two_records(2, |it| it.attributes |= 7), "compression"),
        (two_records(2, |it| it.attributes |= 0x20), "marker"),
        (copied(&marker(1, 0, true, 0), 2, |it| it.attributes |= 1), "marker"),
    ];
    let disk = TestDisk::new(small_config());
    let mut log = disk.create(&disk.open().unwrap());
    for (bad, expected) in table {
        let problem = append(&mut log, &[two_records(0, |_| {}), bad].concat());
        assert!(problem.is_some_and(|it| it.contains(expected)), "{expected}: {problem:?}");
        assert_eq!((log.end_offset(), log.size_bytes()), (0, 0));
    }
}

#[test]
fn a_copy_may_start_inside_its_first_batch() {
    let disk = TestDisk::new(small_config());
    let mut log = disk.create(&disk.open().unwrap());
    log.restart_at(11, NOW).unwrap();
    assert_eq!(append(&mut log, &two_records(10, |_| {})), None);
    assert_eq!((log.start_offset(), log.end_offset()), (11, 12));
    assert_eq!(log.end_offset_for_epoch(LEADER_EPOCH), Some((LEADER_EPOCH, 12)));
}

/// A follower would otherwise keep a gap of an earlier epoch in place of that batch.
#[test]
fn no_records_below_the_start_reach_into_the_batch_that_it_lies_in() {
    let disk = TestDisk::new(small_config());
    let mut log = disk.create(&disk.open().unwrap());
    log.set_copy_id(1);
    assert_eq!(append(&mut log, &[0, 5].map(|it| two_records(it, |_| {})).concat()), None);
    log.advance_start_offset(1).unwrap();
    assert_eq!([1, 5].map(|it| log.end_after_cut(it).unwrap()), [1, 2]);
}

/// The source may have been compacted only in the past.
#[test]
fn a_gap_survives_a_kill_although_the_topic_is_not_compacted() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    dir.write_checkpoints([row(&log)]).unwrap();
    log.set_copy_id(1);
    assert_eq!(append(&mut log, &[0, 5].map(|it| two_records(it, |_| {})).concat()), None);
    log.flush().unwrap();
    disk.sim.kill();
    assert_eq!(disk.reopen(None).1.end_offset(), 7);
}

#[test]
fn an_own_producer_goes_on_under_a_new_leader_after_its_records_are_deleted() {
    let disk = TestDisk::new(small_config());
    let mut log = disk.create(&disk.open().unwrap());
    assert_eq!(append(&mut log, &copied(&producer_batch(1, 0, 0, 1, false), 0, |_| {})), None);
    for sequence in 0..2 {
        let epoch = LeaderEpoch(OPENING_EPOCH.0 + sequence);
        log.assign_epoch(epoch);
        log.forget_copied_producers(OPENING_EPOCH, |_| true);
        let batch = producer_batch(1, 0, sequence, 1, true);
        let appended =
            log.append(&batch, VerificationGuard::NotRequired, epoch, NOW, None).unwrap();
        assert!(!appended.is_duplicate);
        log.append_marker(&marker(1, 0, true, 0), None, 0, epoch, NOW).unwrap();
        log.advance_start_offset(appended.last_offset + 1).unwrap();
    }
}

/// A copy that a fail-over has opened, and the last batch of its only producer.
fn failed_over(mut log: Log) -> (Log, CheckedBatch) {
    let batch = producer_batch(1, 0, 7, 1, false);
    assert_eq!(append(&mut log, &copied(&batch, 0, |_| {})), None);
    log.assign_epoch(OPENING_EPOCH);
    log.forget_copied_producers(OPENING_EPOCH, |_| true);
    assert!(log.producers().find_duplicate(&batch.header).is_none());
    (log, batch)
}

#[test]
fn a_producer_that_a_fail_over_has_forgotten_is_known_at_the_next_cut_over() {
    let histories: [fn(&mut Log); 3] = [
        |_| {},
        |log| assert_eq!(append(log, &copied(&producer_batch(1, 0, 8, 1, false), 1, |_| {})), None),
        |log| {
            log.roll(NOW).unwrap();
            let own = producer_batch(2, 0, 0, 1, false);
            log.append(&own, VerificationGuard::NotRequired, OPENING_EPOCH, NOW, None).unwrap();
            log.truncate_to(1, NOW).unwrap();
        },
    ];
    let are_known = histories.map(|history| {
        let disk = TestDisk::new(small_config());
        let (mut log, batch) = failed_over(disk.create(&disk.open().unwrap()));
        history(&mut log);
        let next_opening = LeaderEpoch(2_000);
        log.assign_epoch(next_opening);
        log.forget_copied_producers(next_opening, |_| false);
        log.producers().find_duplicate(&batch.header).is_some()
    });
    assert_eq!(are_known, [true; 3]);
}

#[test]
fn a_forgotten_producer_survives_a_recovery_from_a_mark() {
    let disk = TestDisk::new(LogConfig { segment_bytes: 1 << 20, ..LogConfig::default() });
    let dir = disk.open().unwrap();
    let (mut log, batch) = failed_over(disk.create(&dir));
    for sequence in 0..1_000 {
        let own = producer_batch(2, 0, sequence, 1, false);
        log.append(&own, VerificationGuard::NotRequired, OPENING_EPOCH, NOW, None).unwrap();
    }
    log.flush().unwrap();
    log.store_recovery_mark();
    dir.write_checkpoints([row(&log)]).unwrap();
    drop((dir, log));
    disk.sim.kill();
    assert!(disk.reopen(None).1.producers().find_duplicate(&batch.header).is_some());
}

#[test]
fn a_forgotten_producer_without_batches_keeps_its_epoch() {
    let disk = TestDisk::new(small_config());
    let mut log = disk.create(&disk.open().unwrap());
    // From transaction version 2 on, a marker has the next epoch.
    let txn = [two_records(0, |_| {}), copied(&marker(1, 1, true, 0), 2, |_| {})];
    assert_eq!(append(&mut log, &txn.concat()), None);
    let epochs = [(OPENING_EPOCH, true), (LeaderEpoch(2_000), false)].map(|(epoch, forgets)| {
        log.assign_epoch(epoch);
        log.forget_copied_producers(epoch, |_| forgets);
        log.producers().get(ProducerId(1)).map(|it| it.epoch.0)
    });
    assert_eq!(epochs, [None, Some(1)]);
}

#[test]
fn a_forgotten_producer_that_has_written_again_goes_on_from_there() {
    let disk = TestDisk::new(small_config());
    let (mut log, _) = failed_over(disk.create(&disk.open().unwrap()));
    for sequence in [20, 21] {
        let batch = producer_batch(1, 0, sequence, 1, false);
        log.append(&batch, VerificationGuard::NotRequired, OPENING_EPOCH, NOW, None).unwrap();
        log.forget_copied_producers(OPENING_EPOCH, |_| true);
        assert!(log.producers().find_duplicate(&batch.header).is_some());
    }
}

#[test]
fn no_copied_transaction_stays_open_after_a_restart_and_a_cut_to_the_start() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    log.set_copy_id(1);
    assert_eq!(append(&mut log, &[0, 2].map(|it| two_records(it, |_| {})).concat()), None);
    log.advance_start_offset(2).unwrap();
    disk.shut_down(dir, log);
    disk.sim.kill();
    let (_dir, mut log) = disk.reopen(Some(7));
    log.truncate_to(2, NOW).unwrap();
    log.assign_epoch(OPENING_EPOCH);
    log.abort_copied_transactions(OPENING_EPOCH, OPENING_EPOCH, NOW).unwrap();
    assert_eq!((log.start_offset(), log.first_unstable_offset(log.end_offset())), (2, None));
}

#[test]
fn no_copied_transaction_stays_open_if_a_crash_interrupts_a_cut_to_the_start() {
    for call_count in 0.. {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        log.set_copy_id(1);
        for offset in [0, 2] {
            log.roll(NOW).unwrap();
            assert_eq!(append(&mut log, &two_records(offset, |_| {})), None);
        }
        log.delete_segments_below(2).unwrap().remove().unwrap();
        disk.shut_down(dir, log);
        disk.sim.kill();
        let (dir, mut log) = disk.reopen(Some(7));
        log.prepare_truncation(2);
        dir.write_checkpoints([row(&log)]).unwrap();
        disk.sim.lose_power_after(call_count);
        if log.truncate_to(2, NOW).is_ok() && disk.sim.has_power() {
            return;
        }
        drop((dir, log));
        disk.sim.crash(call_count);
        let (_dir, mut log) = disk.reopen(None);
        log.assign_epoch(OPENING_EPOCH);
        log.abort_copied_transactions(OPENING_EPOCH, OPENING_EPOCH, NOW).unwrap();
        assert_eq!(log.first_unstable_offset(log.end_offset()), None, "after {call_count} calls");
    }
}

fn garble(header: &mut BatchHeader, random: &Random) {
    let extreme =
        |max: i64| [-max - 1, -2, -1, 0, 1, max / 2, max - 1, max][random.below(8) as usize];
    let int = || extreme(i32::MAX.into()) as i32;
    for _ in 0..random.below(4) {
        match random.below(11) {
            0 => header.base_offset = extreme(i64::MAX),
            1 => header.base_offset = header.base_offset.saturating_add(int().into()),
            2 => header.last_offset_delta = int(),
            3 => header.leader_epoch.0 = int(),
            4 => header.base_timestamp = extreme(i64::MAX),
            5 => header.max_timestamp = extreme(i64::MAX),
            6 => header.producer_id.0 = extreme(i64::MAX),
            7 => header.producer_epoch.0 = extreme(i16::MAX.into()) as i16,
            8 => header.base_sequence = int(),
            9 => header.records_count = int(),
            _ => header.attributes ^= 1 << random.below(16),
        }
    }
}

fn copy_garbage(seed: u64) {
    let (disk, random) = (TestDisk::new(small_config()), Random::seeded(seed));
    let dir = disk.open().unwrap();
    let (mut log, mut taken) = (disk.create(&dir), Vec::new());
    log.set_copy_id(1);
    let kinds = [
        producer_batch(1, 0, 0, 2, true),
        producer_batch(2, 0, 0, 1, false),
        marker(1, 0, false, 3),
    ];
    for _ in 0..20 {
        let batch =
            copied(&kinds[random.below(3) as usize], log.end_offset(), |it| garble(it, &random));
        if append(&mut log, &batch).is_none() {
            taken.push(batch);
        }
        log.expire_producers(NOW);
    }
    match random.below(2) {
        0 => disk.shut_down(dir, log),
        _ => drop((dir, log)),
    }
    disk.sim.kill();
    let (_dir, mut log) = disk.reopen(Some(7));
    for batch in taken {
        let header = BatchHeader::parse(&batch).unwrap();
        assert!(header.next_offset() <= log.end_offset(), "cut: {header:?}");
        let bytes =
            log.read(header.last_offset(), log.end_offset(), 1, true).unwrap().read().unwrap();
        assert!(batches(&bytes).flatten().any(|it| it.1 == batch), "lost: {header:?}");
    }
    // Nobody has checked the records, so these may fail.
    let _ = (log.offset_for_timestamp(NOW, log.end_offset()), log.max_timestamp());
    log.assign_epoch(OPENING_EPOCH);
    log.forget_copied_producers(OPENING_EPOCH, |_| false);
    log.abort_copied_transactions(OPENING_EPOCH, OPENING_EPOCH, NOW).unwrap();
    assert_eq!(log.first_unstable_offset(log.end_offset()), None);
}

#[test]
fn garbage_with_a_valid_crc_is_refused_or_survives_a_restart_and_the_opening() {
    seeds::run_each(seeds::sample(2_200), copy_garbage).for_each(drop);
}

#[test]
fn a_batch_does_not_overtake_one_that_the_closed_copy_has_refused() {
    let disk = TestDisk::new(small_config());
    let mut log = disk.create(&disk.open().unwrap());
    let [first, second] = [0, 1].map(|sequence| producer_batch(1, 0, sequence, 1, false));
    log.note_refused_batch(&first.header, NOW);
    let offsets = [&second, &first, &second].map(|it| crate::testing::append(&mut log, it).ok());
    assert_eq!(offsets, [None, Some(0), Some(1)]);
    assert!(log.producers().verifications.is_empty());
}

#[test]
fn a_copy_keeps_only_a_few_producers_that_its_source_has_forgotten() {
    let disk = TestDisk::new(small_config());
    let mut log = disk.create(&disk.open().unwrap());
    for (ids, age_ms, expected) in [(0..10, 1 << 30, 10), (10..100, 1 << 30, 0), (100..200, 0, 100)]
    {
        let age = |header: &mut BatchHeader| header.max_timestamp = NOW - age_ms;
        let batches = ids.flat_map(|id| copied(&producer_batch(id, 0, 0, 1, false), id, age));
        let batches = Vec::from_iter(batches);
        assert_eq!(append(&mut log, &batches), None);
        log.expire_copied_producers(&batches.into(), NOW);
        assert_eq!(log.producers().iter().len(), expected);
    }
}

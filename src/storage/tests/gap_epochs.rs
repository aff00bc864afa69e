//! A copy knows where each leader epoch began, also if compaction has removed the batches there.

use bytes::Bytes;

use crate::testing::{NOW, TestDisk, row};
use crate::{CompactedAgainst, Log, LogConfig, SourceGaps};
use ottla_base::common::{EpochStarts, LeaderEpoch, Offset};
use ottla_base::env::fault_sweep::sweep_faults;
use ottla_protocol::batch::BatchBuilder;

/// Epoch 2 has no batch left.
const STARTS: [(LeaderEpoch, Offset); 4] =
    [(LeaderEpoch(1), 0), (LeaderEpoch(2), 4), (LeaderEpoch(3), 7), (LeaderEpoch(4), 11)];
const BATCHES: [(Offset, i32); 3] = [(2, 1), (9, 3), (12, 4)];

fn compacted_disk() -> TestDisk {
    TestDisk::new(LogConfig { compacted: true, ..LogConfig::default() })
}

fn batches(places: &[(Offset, i32)]) -> Bytes {
    let batch = |(offset, epoch): &(Offset, i32)| {
        let mut builder = BatchBuilder::new(*offset).leader_epoch(LeaderEpoch(*epoch));
        builder.push(NOW, Some(b"k"), Some(b"v"), &[]);
        builder.build()
    };
    places.iter().flat_map(batch).collect()
}

fn told() -> SourceGaps {
    SourceGaps {
        compacted_against: CompactedAgainst::assumed(13),
        epoch_starts: EpochStarts::new(&STARTS, 0),
    }
}

fn exact_starts(log: &Log) -> Vec<(LeaderEpoch, Offset)> {
    log.epoch_starts_from(0).entries().to_vec()
}

#[test]
fn a_copy_passes_on_what_it_was_told_also_after_a_crash() {
    let disk = compacted_disk();
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    log.append_copied(&batches(&BATCHES), &told(), NOW).unwrap();
    assert_eq!(log.gaps_from(0), told());
    assert_eq!(log.gaps_from(12).epoch_starts, EpochStarts::UNKNOWN, "no epoch is left to begin");
    drop((dir, log));
    disk.sim.kill();
    assert_eq!(disk.reopen(None).1.gaps_from(0), told());
}

#[test]
fn a_response_with_many_epochs_stores_them_once() {
    let syncs_for = |places: &[_]| {
        let disk = compacted_disk();
        let mut log = disk.create(&disk.open().unwrap());
        let before = disk.sim.counts().syncs;
        log.append_copied(&batches(places), &told(), NOW).unwrap();
        disk.sim.counts().syncs - before
    };
    assert_eq!(syncs_for(&BATCHES), syncs_for(&BATCHES[..1]));
}

#[test]
fn a_flush_that_is_under_way_does_not_take_them_back() {
    let disk = compacted_disk();
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    log.append_copied(&batches(&BATCHES[..1]), &told(), NOW).unwrap();
    let plan = log.plan_flush(log.end_offset()).unwrap();
    log.append_copied(&batches(&BATCHES[1..]), &told(), NOW).unwrap();
    plan.run(&disk.files).unwrap();
    drop((dir, log));
    disk.sim.kill();
    assert_eq!(exact_starts(&disk.reopen(None).1), STARTS);
}

#[test]
fn a_copy_that_was_not_told_passes_on_only_what_it_has_seen() {
    let disk = compacted_disk();
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    let places = [(0, 1), (9, 3), (10, 4)];
    log.append_copied(&batches(&places), &CompactedAgainst::assumed(11).into(), NOW).unwrap();
    disk.shut_down(dir, log);
    let log = disk.reopen(Some(7)).1;
    assert_eq!(exact_starts(&log), [(LeaderEpoch(3), 9), (LeaderEpoch(4), 10)]);
}

#[test]
fn a_log_that_has_lost_its_epochs_or_its_word_for_them_knows_that() {
    let lose_epochs: fn(&TestDisk) = |disk| {
        disk.files.remove_file(&disk.path.join("orders-0/leader-epoch-checkpoint")).unwrap();
    };
    let write_earlier_format: fn(&TestDisk) = |disk| {
        let path = disk.path.join("orders-0/partition.metadata");
        let state = String::from_utf8(disk.files.read(&path).unwrap()).unwrap();
        disk.files.write(&path, state.split_once("exact_from").unwrap().0.as_bytes()).unwrap();
    };
    for (change, exact_from) in [(lose_epochs, 12), (write_earlier_format, 13)] {
        let disk = compacted_disk();
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        log.append_copied(&batches(&BATCHES), &told(), NOW).unwrap();
        disk.shut_down(dir, log);
        change(&disk);
        let mut log = disk.reopen(Some(7)).1;
        log.append_copied(&batches(&[(13, 5)]), &SourceGaps::default(), NOW).unwrap();
        assert_eq!(log.epochs_exact_from(), exact_from);
    }
}

#[test]
fn the_sweep_of_a_copy_leaves_no_epoch_at_another_offset() {
    sweep_faults(|case| {
        let disk = compacted_disk();
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        log.append_copied(&batches(&BATCHES[..1]), &told(), NOW).unwrap();
        log.flush().unwrap();
        dir.write_checkpoints([row(&log)]).unwrap();
        case.begin(&disk.sim);
        drop(log.append_copied(&batches(&BATCHES[1..]), &told(), NOW));
        case.end(&disk.sim);
        drop((dir, log));
        case.restart(&disk.sim);
        let log = disk.reopen(None).1;
        let expected = STARTS.into_iter().filter(|it| it.1 < log.end_offset());
        assert_eq!(exact_starts(&log), Vec::from_iter(expected));
    });
}

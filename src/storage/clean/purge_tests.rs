//! Tests that a pass can be told to keep the tombstones and markers that have expired.

use super::tests::{DAY_MS, all_batches, config, limits, plain_batch, run_pass, run_pass_with};
use super::*;
use crate::Log;
use crate::testing::{EPOCH, NOW, TestDisk, append, marker};

#[test]
fn expired_tombstones_and_markers_stay_while_they_may_not_be_purged() {
    let disk = TestDisk::new(config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    append(&mut log, &plain_batch(&[("gone", Some("v")), ("gone", None)])).unwrap();
    log.append_marker(&marker(7, 0, true, 0), None, 0, EPOCH, NOW).unwrap();
    append(&mut log, &plain_batch(&[("last", Some("v"))])).unwrap();
    log.roll(NOW).unwrap();
    let offsets = |log: &Log| -> Vec<Offset> {
        all_batches(log).into_iter().flat_map(|(_, records)| records).map(|it| it.offset).collect()
    };
    run_pass(&mut log, None, NOW);
    let withholding = CleanLimits { purgeable_end: 0, ..limits(NOW + DAY_MS) };
    assert_eq!(run_pass_with(&mut log, None, &withholding).unwrap().purges_withheld, 2);
    assert_eq!(offsets(&log), [1, 2, 3]);
    run_pass_with(&mut log, None, &CleanLimits { purgeable_end: 2, ..withholding }).unwrap();
    assert_eq!(offsets(&log), [2, 3]);
    assert_eq!(run_pass(&mut log, None, NOW + DAY_MS).purges_withheld, 0);
    assert_eq!(offsets(&log), [3]);
}

#[test]
fn a_copy_of_thinned_batches_knows_that_it_is_compacted() {
    let disks = [TestDisk::new(config()), TestDisk::new(config())];
    let [mut log, mut copy] = disks.each_ref().map(|disk| disk.create(&disk.open().unwrap()));
    for keys in [["a", "b"], ["c", "d"], ["k", "e"], ["k", "f"]] {
        append(&mut log, &plain_batch(&keys.map(|key| (key, Some("v"))))).unwrap();
    }
    log.roll(NOW).unwrap();
    run_pass(&mut log, None, NOW);
    let batches = log.read(0, 8, usize::MAX, true).unwrap().read().unwrap();
    copy.append_replicated(&batches, EPOCH, &log.compacted_against().into(), NOW).unwrap();
    assert_eq!(copy.compacted_against().until, 8);
}

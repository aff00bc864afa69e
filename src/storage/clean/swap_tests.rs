//! What a swap keeps, also when it meets two separate faults. The sweep has those that meet one.

use super::tests::{limits, new_log, plain_batch, retained_records, run_pass_with};
use super::*;
use crate::testing::{ENOSPC, NOW, append, row};
use ottla_base::env::FileOp;

#[test]
fn a_full_disk_that_also_fails_the_rollback_of_a_swap_loses_no_record() {
    let mut half_swaps = 0;
    for (first, distance) in (0..20).flat_map(|first| (1..10).map(move |it| (first, it))) {
        let (disk, dir, mut log) = new_log();
        for key in ["a", "b", "c"] {
            append(&mut log, &plain_batch(&[(key, Some("v"))])).unwrap();
            log.roll(NOW).unwrap();
        }
        log.flush().unwrap();
        dir.write_checkpoints([row(&log)]).unwrap();
        let expected = retained_records(&log);
        disk.sim.inject_fault(FileOp::DirChange, first, ENOSPC);
        disk.sim.inject_fault(FileOp::DirChange, first + distance, ENOSPC);
        match run_pass_with(&mut log, None, &limits(NOW)) {
            Err(CleanError::Disk(error)) if error.fails_directory() => half_swaps += 1,
            _ => {
                assert_eq!(retained_records(&log), expected, "{first} {distance}");
                let entries = disk.files.list(&log.location().dir()).unwrap();
                assert!(!entries.iter().any(|it| it.name.ends_with(".swap")), "{first} {distance}");
            }
        }
        drop((dir, log));
        disk.sim.kill();
        assert_eq!(retained_records(&disk.reopen(None).1), expected, "{first} {distance}");
    }
    assert!(half_swaps > 0);
}

#[test]
fn a_cleaned_segment_is_as_old_as_the_newest_one_that_it_replaces() {
    let (disk, _dir, mut log) = new_log();
    for (offset, arrival_ms) in [(0, NOW - 20), (1, NOW - 10)] {
        append(&mut log, &plain_batch(&[("k", Some("v"))])).unwrap();
        log.roll(NOW).unwrap();
        let path = disk.path.join(format!("orders-0/{offset:020}.log"));
        disk.files.set_modified_ms(&path, arrival_ms).unwrap();
    }
    log.flush().unwrap();
    run_pass_with(&mut log, None, &limits(NOW)).unwrap();
    assert_eq!(log.segment_arrival_ms(0).unwrap(), Some(NOW - 10));
}

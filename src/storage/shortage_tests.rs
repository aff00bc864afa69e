//! The log engine where descriptors or memory run out for a moment: nothing is lost, and what was
//! put off can be done later.

use super::error::DiskError;
use super::testing::*;
use super::{Log, StorageError};
use crate::common::{LeaderEpoch, Offset, VerificationGuard};
use crate::env::FileOp;

const ENOSPC: i32 = 28;
/// EINTR, EAGAIN, ENOMEM, ENFILE, EMFILE.
const SHORTAGES: [i32; 5] = [4, 11, 12, 23, 24];

#[test]
fn only_real_disk_failures_take_a_directory_offline() {
    let of = |errno| {
        let source = std::io::Error::from_raw_os_error(errno);
        DiskError { operation: "open", path: "/data/a".into(), source }
    };
    for errno in SHORTAGES {
        assert!(of(errno).is_shortage() && !of(errno).fails_directory(), "{errno}");
    }
    // EIO, EROFS, EACCES, ENODEV, and a file that is missing though nobody deleted it.
    for errno in [5, 30, 13, 19, 2] {
        assert!(of(errno).fails_directory() && !of(errno).is_transient(), "{errno}");
    }
    assert!(of(ENOSPC).is_full() && !of(ENOSPC).fails_directory());
    assert!(!DiskError::corrupt("/data/a".as_ref(), "torn").fails_directory());
}

/// Does `work` until it succeeds; how often it was put off.
fn retry_on_shortage<T, E: Into<StorageError>>(mut work: impl FnMut() -> Result<T, E>) -> (T, u32) {
    let mut put_off = 0;
    loop {
        match work().map_err(Into::into) {
            Ok(done) => return (done, put_off),
            Err(StorageError::Disk(error)) if error.is_shortage() && put_off < 20 => put_off += 1,
            Err(error) => panic!("after {put_off} tries: {error}"),
        }
    }
}

/// A log's whole day: appends that roll, reads, a flush, retention, a checkpoint, a clean stop.
/// Returns how often something was put off.
fn run_workload(disk: &TestDisk, faults: impl Fn()) -> u32 {
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    faults();
    let mut put_off = 0;
    let mut count = |times: u32| put_off += times;
    for at in 0..30 {
        let (batch, epoch) = (producer_batch(1, 0, at, 1, false), LeaderEpoch(at / 7));
        let append = || log.append(&batch, VerificationGuard::NotRequired, epoch, NOW, None);
        count(retry_on_shortage(append).1);
        if at % 5 == 3 {
            count(retry_on_shortage(|| log.flush()).1);
        }
    }
    count(retry_on_shortage(|| log.read(0, 30, 300, true).map(drop)).1);
    count(retry_on_shortage(|| log.delete_segments_below(5).map(drop)).1);
    count(retry_on_shortage(|| log.flush()).1);
    count(retry_on_shortage(|| dir.write_checkpoints([row(&log)])).1);
    put_off
}

#[test]
fn a_pinned_segment_blocks_neither_reads_nor_appends() {
    let mut disk = TestDisk::new(small_config());
    disk.open_segments_max = 1;
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 30);
    disk.shut_down(dir, log);
    let (dir, mut log) = disk.reopen(Some(7));
    let held = log.read(0, 30, 300, true).unwrap();
    let beside = log.read(10, 30, 300, true).unwrap();
    assert!(held.file_slice().is_some() && beside.file_slice().is_none());
    assert_eq!(decode_records(&beside.read().unwrap())[0].0, 10);
    // The first append after a start looks at what is there.
    fill(&mut log, 30);
    log.flush().unwrap();
    assert_eq!(decode_records(&held.read().unwrap())[0].0, 0);
    drop((held, dir));
    assert_eq!(offsets(&log), (0..60).collect::<Vec<_>>());
}

#[test]
fn a_deleted_segment_counts_as_open_while_it_is_being_sent() {
    let mut disk = TestDisk::new(small_config());
    disk.open_segments_max = 1;
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 30);
    let sent = log.read(0, 30, 300, true).unwrap().file_slice().unwrap();
    log.advance_start_offset(29).unwrap();
    log.delete_segments_below(29).unwrap().remove().unwrap();
    let in_file = |log: &Log| log.read(29, 30, 300, true).unwrap().file_slice().is_some();
    assert!(!in_file(&log));
    drop(sent);
    assert!(in_file(&log));
}

fn offsets(log: &Log) -> Vec<Offset> {
    contents(log, log.start_offset()).into_iter().map(|(offset, _)| offset).collect()
}

#[test]
fn a_shortage_at_any_call_delays_and_loses_nothing() {
    let mut put_off = 0;
    for (on, calls, errno) in [(FileOp::Open, 200, 24), (FileOp::Write, 90, 12)] {
        for spare in 0..calls {
            // One is often gone with the second try; many in a row come through to who asked.
            for in_a_row in [1, 6] {
                let disk = TestDisk::new(small_config());
                put_off += run_workload(&disk, || {
                    (0..in_a_row).for_each(|_| disk.sim.inject_fault(on, spare, errno));
                });
                disk.sim.crash(spare);
                let log = disk.reopen(None).1;
                let start = log.start_offset();
                assert!(start <= 5, "{on:?} {spare}: begins at {start}");
                assert_eq!(offsets(&log), (start..30).collect::<Vec<_>>(), "{on:?} {spare}");
                assert_eq!(log.epochs().latest().map(|epoch| epoch.0), Some(4), "{on:?} {spare}");
            }
        }
    }
    assert!(put_off > 0, "nobody was told of any");
}

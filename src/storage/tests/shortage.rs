//! Tests of temporary descriptor and memory shortages: no data is lost, and retries succeed.

use crate::CompactedAgainst;
use crate::Log;
use crate::error::DiskError;
use crate::testing::*;
use ottla_base::common::{LeaderEpoch, Offset, VerificationGuard};
use ottla_base::env::FileOp;

/// EINTR, EAGAIN, ENOMEM, ENFILE, EMFILE.
const SHORTAGES: [i32; 5] = [4, 11, 12, 23, 24];

#[test]
fn only_real_disk_failures_take_a_directory_offline() {
    let error_for = |errno| {
        let source = std::io::Error::from_raw_os_error(errno);
        DiskError { operation: "open", path: "/data/a".into(), source }
    };
    for errno in SHORTAGES {
        assert!(error_for(errno).is_shortage() && !error_for(errno).fails_directory(), "{errno}");
    }
    // EIO, EROFS, EACCES, ENODEV, and ENOENT for a file that the broker did not delete.
    for errno in [5, 30, 13, 19, 2] {
        assert!(error_for(errno).fails_directory() && !error_for(errno).is_transient(), "{errno}");
    }
    assert!(error_for(ENOSPC).is_full() && !error_for(ENOSPC).fails_directory());
    assert!(!DiskError::corrupt("/data/a".as_ref(), "torn").fails_directory());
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
    let pinned = log.read(0, 30, 300, true).unwrap();
    let unpinned = log.read(10, 30, 300, true).unwrap();
    assert!(pinned.file_slice().is_some() && unpinned.file_slice().is_none());
    assert_eq!(decode_records(&unpinned.read().unwrap())[0].0, 10);
    // The first append after startup reads the segment's first batch.
    fill(&mut log, 30);
    log.flush().unwrap();
    assert_eq!(decode_records(&pinned.read().unwrap())[0].0, 0);
    drop((pinned, dir));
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
fn an_epoch_that_a_failed_flush_has_stored_is_gone_after_its_records_were_cut() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 3);
    log.flush().unwrap();
    let cut = batch(&[(NOW, "cut")]);
    log.append(&cut, VerificationGuard::NotRequired, LeaderEpoch(1), NOW, None).unwrap();
    disk.run_out_of_descriptors(2);
    assert_eq!(log.flush().unwrap_err().operation, "sync");
    log.truncate_to(3, NOW).unwrap();
    fill(&mut log, 3);
    disk.shut_down(dir, log);
    assert_eq!(disk.reopen(Some(7)).1.last_epoch(), Some(EPOCH));
}

#[test]
fn a_follower_whose_empty_log_is_half_restarted_goes_offline() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    append(&mut log, &batch(&[(NOW, "overlapping"); 4])).unwrap();
    let batches = log.read(0, 4, 300, true).unwrap().read().unwrap();
    log.restart_at(2, NOW).unwrap();
    disk.run_out_of_descriptors(0);
    assert!(
        log.append_replicated(&batches, EPOCH, &CompactedAgainst::NONE.into(), NOW)
            .unwrap_err()
            .fails_directory()
    );
}

#[test]
fn the_rest_of_a_failed_append_does_not_end_the_log_at_a_restart() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 3);
    (0..2).for_each(|_| disk.sim.inject_fault(FileOp::Write, 0, ENOSPC));
    append(&mut log, &batch(&[(NOW, "torn")])).unwrap_err();
    log.roll(NOW).unwrap();
    fill(&mut log, 20);
    log.flush().unwrap();
    disk.sim.kill();
    assert_eq!(offsets(&disk.reopen(None).1), Vec::from_iter(0..23));
}

#[test]
fn a_new_log_waits_while_the_remains_of_an_old_one_cannot_be_renamed() {
    const EACCES: i32 = 13;
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    fill(&mut disk.create(&dir), 1);
    let create = || dir.vacate_partition_dir(&ottla_base::common::TopicPartition::new("orders", 0));
    disk.sim.inject_fault(FileOp::DirChange, 0, EACCES);
    assert!(!create().unwrap_err().fails_directory());
    create().unwrap();
}

//! An active segment with more index entries than stay in memory.

use crate::LogConfig;
use crate::formats::file_names::FileKind;
use crate::testing::*;
use crate::writing::log::Log;

const BATCHES: i64 = 3_000;

fn dense_disk() -> TestDisk {
    TestDisk::new(LogConfig { index_interval_bytes: 0, ..LogConfig::default() })
}

/// Each batch has one record, whose timestamp tells its offset.
fn fill_up(log: &mut Log) {
    for offset in log.end_offset()..BATCHES {
        append(log, &batch(&[(NOW + offset, "v")])).unwrap();
    }
}

fn assert_small_and_searchable(log: &Log) {
    let active = log.active();
    assert!(active.offset_index.entries().len() < 700 && active.time_index.entries().len() < 700);
    for offset in (0..BATCHES).step_by(171) {
        let bytes = log.read(offset, offset + 1, 1 << 20, true).unwrap().read().unwrap();
        assert_eq!(decode_records(&bytes), [(offset, "v".to_owned())]);
        let found = log.plan_timestamp_search(NOW + offset).first_at_or_after().unwrap();
        assert_eq!(found.map(|it| it.offset), Some(offset));
    }
}

#[test]
fn the_indexes_stay_small_in_memory_through_a_cut_a_crash_and_a_restart() {
    let disk = dense_disk();
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill_up(&mut log);
    assert_small_and_searchable(&log);
    log.truncate_to(1_000, NOW).unwrap();
    fill_up(&mut log);
    assert_small_and_searchable(&log);
    assert_eq!(log.active().offset_index.count() as i64, BATCHES - 1);
    drop((dir, log));
    let (dir, log) = disk.reopen(None);
    assert_small_and_searchable(&log);
    disk.shut_down(dir, log);
    assert_small_and_searchable(&disk.reopen(Some(7)).1);
}

#[test]
fn reads_and_cuts_do_without_the_index_file() {
    let disk = dense_disk();
    let mut log = disk.create(&disk.open().unwrap());
    fill_up(&mut log);
    disk.files.remove_file(&log.active().file.path(FileKind::OffsetIndex)).unwrap();
    assert_small_and_searchable(&log);
    log.truncate_to(1_000, NOW).unwrap();
    fill_up(&mut log);
    assert_small_and_searchable(&log);
}

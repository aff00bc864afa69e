//! Changes to a log under Windows' rules for open files, while a fetch and a flush hold its handles.

use crate::clean::tests::{all_batches, config, limits, plain_batch, run_pass_with};
use crate::reading::read::LogSlices;
use crate::testing::*;
use crate::{FlushPlan, Log, LogDir, SnapshotDir, StageLogParams, StorageError};

struct BusyLog {
    disk: TestDisk,
    dir: LogDir,
    log: Log,
    fetch: LogSlices,
    flush: FlushPlan,
}

fn append_keys(log: &mut Log) {
    for key in ["a", "b"].repeat(10) {
        append(log, &plain_batch(&[(key, Some("value"))])).unwrap();
    }
}

impl BusyLog {
    fn new(create: impl FnOnce(&TestDisk, &LogDir) -> Log) -> Self {
        let disk = TestDisk::new(config());
        disk.sim.enforce_windows_rules();
        let dir = disk.open().unwrap();
        let mut log = create(&disk, &dir);
        append_keys(&mut log);
        let fetch = log.read(0, log.end_offset(), 300, true).unwrap();
        let flush = log.plan_flush(log.end_offset()).unwrap();
        Self { disk, dir, log, fetch, flush }
    }

    fn assert_holders_go_on(&self) {
        assert_eq!(decode_records(&self.fetch.read().unwrap())[0], (0, "value".to_owned()));
        self.flush.run(&self.disk.files).unwrap();
    }

    /// Any other error would take the directory offline.
    fn assert_fetch_learns_of_deletion(&self) {
        let error = StorageError::from(self.fetch.read().unwrap_err());
        assert!(matches!(&error, StorageError::Disk(it) if it.is_deleted()), "{error}");
    }
}

#[test]
fn a_topic_is_deleted_and_created_again() {
    let it = BusyLog::new(TestDisk::create);
    let deleted = it.dir.delete_log(&partition(), &it.log).unwrap();
    it.assert_holders_go_on();
    append_keys(&mut it.disk.create(&it.dir));
    it.dir.remove_deleted(&deleted).unwrap();
    it.assert_fetch_learns_of_deletion();
}

#[test]
fn retention_leaves_nothing_in_the_way_of_a_deletion() {
    let mut it = BusyLog::new(TestDisk::create);
    let segments = it.log.delete_all_segments(NOW).unwrap();
    it.assert_holders_go_on();
    segments.remove().unwrap();
    it.dir.remove_deleted(&it.dir.delete_log(&partition(), &it.log).unwrap()).unwrap();
    it.assert_fetch_learns_of_deletion();
}

#[test]
fn compaction_replaces_the_same_segment_twice() {
    let mut it = BusyLog::new(TestDisk::create);
    for _ in 0..2 {
        append_keys(&mut it.log);
        it.log.roll(NOW).unwrap();
        run_pass_with(&mut it.log, None, &limits(NOW)).unwrap();
        assert_eq!(all_batches(&it.log).len(), 2);
    }
    it.assert_fetch_learns_of_deletion();
}

#[test]
fn a_log_from_another_directory_takes_its_name() {
    let mut it = BusyLog::new(|disk, dir| {
        dir.create_future(&partition(), topic_id(), disk.config.clone(), 0, NOW).unwrap()
    });
    it.dir.promote_future(&partition(), &mut it.log).unwrap();
    it.assert_holders_go_on();
    append_keys(&mut it.log);
    assert_eq!(contents(&it.log, 0).len(), 40);
}

#[test]
fn a_snapshot_is_restored() {
    let mut it = BusyLog::new(TestDisk::create);
    let source = &SnapshotDir { files: it.disk.files.clone(), path: "/snapshot".into() };
    source.files.create_dir_all(&source.path).unwrap();
    let snapshot = &it.log.take_snapshot(source, 0, NOW).unwrap();
    append_keys(&mut it.log);
    let params = StageLogParams {
        partition: partition(),
        topic_id: topic_id(),
        config: it.disk.config.clone(),
        snapshot,
        source,
        leader_epoch: EPOCH,
        now_ms: NOW,
    };
    let staged = it.dir.stage_log(&params).unwrap();
    let deleted = it.dir.replace_log(&partition(), &mut it.log, staged).unwrap();
    it.assert_holders_go_on();
    it.dir.remove_deleted(&deleted).unwrap();
    assert_eq!(contents(&it.log, 0).len(), 20);
}

//! Snapshots of one log: what comes back, and that nothing writes to their files.

use super::*;
use crate::CutCause;
use crate::testing::*;
use ottla_base::env::FileOp;
use ottla_base::env::fault_sweep::sweep_faults;

struct Fixture {
    disk: TestDisk,
    dir: LogDir,
    log: Log,
    place: SnapshotDir,
}

impl Fixture {
    fn new() -> Self {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let log = disk.create(&dir);
        let place = SnapshotDir { files: disk.files.clone(), path: "/snapshot".into() };
        disk.files.create_dir_all(&place.path).unwrap();
        Self { disk, dir, log, place }
    }

    fn snapshot(&mut self) -> LogSnapshot {
        let snapshot = self.log.take_snapshot(&self.place, 0, NOW).unwrap();
        assert_eq!(snapshot.check(&self.place, EPOCH), Ok(()));
        snapshot
    }

    fn stage(&self, snapshot: &LogSnapshot) -> Result<StagedLog, StorageError> {
        self.dir.stage_log(&StageLogParams {
            partition: partition(),
            topic_id: topic_id(),
            config: self.disk.config.clone(),
            snapshot,
            source: &self.place,
            leader_epoch: EPOCH,
            now_ms: NOW,
        })
    }

    fn restore(&mut self, snapshot: &LogSnapshot) {
        let mut staged = self.stage(snapshot).unwrap();
        flush_staged_logs(&self.disk.files, [&mut staged].into_iter()).unwrap();
        self.dir.replace_log(&partition(), &mut self.log, staged).unwrap();
        self.dir.write_checkpoints([row(&self.log)]).unwrap();
        self.dir.sync_entries().unwrap();
    }

    /// Loses power, and asserts that the startup finds no damage.
    fn restart(self, seed: u64) -> Self {
        let Self { disk, place, .. } = self;
        disk.sim.crash(seed);
        let dir = disk.open().unwrap();
        let loaded = disk.load(&dir, None).logs.remove(0);
        assert_eq!((loaded.damaged_from, loaded.log.lost_start()), (None, None));
        Self { disk, dir, log: *loaded.log, place }
    }

    fn snapshot_bytes(&self, snapshot: &LogSnapshot) -> Vec<Vec<u8>> {
        snapshot.paths(&self.place).map(|path| self.disk.files.read(&path).unwrap()).collect()
    }
}

#[test]
fn a_restored_log_has_the_records_of_its_snapshot_after_any_number_of_crashes() {
    for (count, start_offset) in [(0, 0), (5, 0), (20, 0), (20, 9), (20, 20)] {
        let mut fixture = Fixture::new();
        fill(&mut fixture.log, count);
        fixture.log.advance_start_offset(start_offset).unwrap();
        let expected = contents(&fixture.log, start_offset);
        let snapshot = fixture.snapshot();
        fill(&mut fixture.log, 10);
        fixture.log.advance_start_offset(count as Offset + 5).unwrap();
        fixture.log.flush().unwrap();
        fixture.dir.write_checkpoints([row(&fixture.log)]).unwrap();
        fixture.restore(&snapshot);
        fill(&mut fixture.log, usize::from(count == 0));
        fixture.log.flush().unwrap();
        for seed in 0..3 {
            assert_eq!(fixture.log.start_offset(), start_offset, "{count} from {start_offset}");
            assert_eq!(contents(&fixture.log, start_offset)[..expected.len()], expected);
            assert_eq!(fixture.log.end_offset(), count.max(1) as Offset);
            fixture = fixture.restart(seed);
        }
    }
}

#[test]
fn a_restored_log_takes_any_sequence_even_after_two_crashes() {
    let mut fixture = Fixture::new();
    append(&mut fixture.log, &producer_batch(7, 0, 0, 5, false)).unwrap();
    let snapshot = fixture.snapshot();
    fixture.restore(&snapshot);
    for seed in 0..2 {
        fixture = fixture.restart(seed);
        fixture.dir.write_checkpoints([row(&fixture.log)]).unwrap();
    }
    assert_eq!(append(&mut fixture.log, &producer_batch(7, 0, 15, 1, false)).unwrap(), 5);
}

#[test]
fn a_log_remembers_its_producers_across_a_snapshot_and_a_crash() {
    let mut fixture = Fixture::new();
    append(&mut fixture.log, &producer_batch(7, 0, 0, 5, false)).unwrap();
    fixture.snapshot();
    fill(&mut fixture.log, 2);
    fixture.log.flush().unwrap();
    fixture.dir.write_checkpoints([row(&fixture.log)]).unwrap();
    fixture = fixture.restart(0);
    assert_eq!(append(&mut fixture.log, &producer_batch(7, 0, 0, 5, false)).unwrap(), 0);
}

#[test]
fn a_transaction_that_was_open_is_aborted_in_the_restored_log() {
    let mut fixture = Fixture::new();
    append(&mut fixture.log, &producer_batch(7, 0, 0, 2, true)).unwrap();
    append(&mut fixture.log, &producer_batch(8, 3, 0, 1, true)).unwrap();
    let snapshot = fixture.snapshot();
    fixture.log.append_marker(&marker(7, 0, true, 0), None, 0, EPOCH, NOW).unwrap();
    fixture.restore(&snapshot);
    for seed in 0..2 {
        assert_eq!((fixture.log.end_offset(), snapshot.restored_end_offset()), (5, 5));
        assert_eq!(abort_marker_offsets(&fixture.log, 0).unwrap(), [3, 4]);
        assert_eq!(fixture.log.first_unstable_offset(5), None);
        fixture = fixture.restart(seed);
    }
}

#[test]
fn a_cut_into_a_linked_segment_leaves_the_snapshot_unchanged() {
    for (offset, keeps_cut) in (0..20).flat_map(|offset| [(offset, false), (offset, true)]) {
        let mut fixture = Fixture::new();
        append(&mut fixture.log, &producer_batch(7, 0, 0, 1, true)).unwrap();
        fixture.log.append_marker(&marker(7, 0, false, 0), None, 0, EPOCH, NOW).unwrap();
        fill(&mut fixture.log, 18);
        let snapshot = fixture.snapshot();
        let before = fixture.snapshot_bytes(&snapshot);
        match keeps_cut {
            true => fixture.log.set_aside_from(offset, CutCause::Unconfirmed, NOW).unwrap(),
            false => drop(fixture.log.truncate_to(offset, NOW).unwrap()),
        }
        assert_eq!(append(&mut fixture.log, &batch(&[(NOW + 1, "other")])).unwrap(), offset);
        fill(&mut fixture.log, 20);
        assert!(fixture.snapshot_bytes(&snapshot) == before, "a cut at {offset}");
    }
}

#[test]
fn a_startup_that_cuts_or_continues_a_linked_segment_leaves_the_snapshot_unchanged() {
    for is_torn in [false, true] {
        let mut fixture = Fixture::new();
        fill(&mut fixture.log, 3);
        let snapshot = fixture.snapshot();
        let files = fixture.disk.files.clone();
        files.remove_file(&fixture.log.active().file.path(FileKind::Log)).unwrap();
        if is_torn {
            let file = fixture.log.sealed()[0].file.open_log().unwrap();
            file.set_len(file.size_bytes().unwrap() - 1).unwrap();
        }
        let before = fixture.snapshot_bytes(&snapshot);
        fixture.disk.sim.kill();
        (fixture.dir, fixture.log) = fixture.disk.reopen(None);
        assert_eq!(fixture.log.end_offset(), if is_torn { 2 } else { 3 });
        fill(&mut fixture.log, 20);
        assert!(fixture.snapshot_bytes(&snapshot) == before, "torn: {is_torn}");
    }
}

#[test]
fn the_sweep_of_a_restore_leaves_one_whole_log() {
    sweep_faults(|case| {
        let mut fixture = Fixture::new();
        fill(&mut fixture.log, 10);
        let snapshot = fixture.snapshot();
        fill(&mut fixture.log, 2);
        let entries = fixture.disk.files.list(&fixture.disk.path).unwrap();
        case.begin(&fixture.disk.sim);
        let restored = fixture.stage(&snapshot).and_then(|staged| {
            Ok(fixture.dir.replace_log(&partition(), &mut fixture.log, staged)?)
        });
        case.end(&fixture.disk.sim);
        if matches!(&restored, Err(StorageError::Disk(error)) if error.fails_directory()) {
            return;
        }
        assert_eq!(contents(&fixture.log, 0).len(), if restored.is_ok() { 10 } else { 12 });
        if restored.is_err() && case.is_brief_shortage() {
            assert_eq!(fixture.disk.files.list(&fixture.disk.path).unwrap(), entries);
        }
    });
}

#[test]
fn a_damaged_snapshot_is_refused_with_its_cause() {
    let mut fixture = Fixture::new();
    fill(&mut fixture.log, 3);
    let whole = fixture.snapshot();
    let log_name = segment_file_name(0, FileKind::Log);
    let with_file = |name: &str, size_bytes| {
        let mut snapshot = whole.clone();
        snapshot.files.insert(name.to_owned(), size_bytes);
        snapshot
    };
    let table = [
        (LogSnapshot { start_offset: 4, ..whole.clone() }, "contradict"),
        (LogSnapshot { files: BTreeMap::new(), ..whole.clone() }, "contradict"),
        (LogSnapshot { leader_epochs: vec![(1, 0)], ..whole.clone() }, "contradict"),
        (LogSnapshot { number: 1, ..whole.clone() }, "cannot find `/snapshot/1-"),
        (with_file(&log_name, 1), "bytes, not 1"),
        (with_file("../meta.properties", 1), "is no file of its segments"),
    ];
    for (snapshot, cause) in table {
        let error = snapshot.check(&fixture.place, EPOCH).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_live_log_that_cannot_get_its_name_back_goes_offline() {
    let mut fixture = Fixture::new();
    fill(&mut fixture.log, 3);
    let snapshot = fixture.snapshot();
    let staged = fixture.stage(&snapshot).unwrap();
    (0..2).for_each(|_| fixture.disk.sim.inject_fault(FileOp::DirChange, 1, ENOSPC));
    let error = fixture.dir.replace_log(&partition(), &mut fixture.log, staged).unwrap_err();
    assert!(error.fails_directory(), "{error}");
}

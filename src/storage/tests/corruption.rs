//! Tests with corrupt, missing and foreign files. Reads must return only records that were written,
//! unreadable data must be reported, and rebuildable files must be rebuilt.

use crate::CompactedAgainst;
use crate::LockedDir;
use std::path::PathBuf;

use crate::directory::log_dir::LogDirOptions;
use crate::error::DiskError;
use crate::formats::file_names::FileKind;
use crate::testing::{
    EPOCH, NOW, TestDisk, abort_marker_offsets, append, batch, contents, decode_records, fill,
    marker, partition, producer_batch, row, small_config,
};
use crate::{LoadLogsParams, Log, LogConfig, LogDirError, LogDirOwner, StorageError};
use ottla_base::common::{BrokerId, LeaderEpoch, Offset, TopicPartition, VerificationGuard};

/// A copy of all files in a log directory after a shutdown.
struct DirFixture {
    files: Vec<(PathBuf, Vec<u8>)>,
    shutdown: &'static str,
    /// The broker epoch of the clean shutdown marker, if there is one.
    last_epoch: Option<i64>,
    expected: ObservedLog,
}

/// Everything that can be observed by reading a log.
#[derive(Debug, Clone, PartialEq)]
struct ObservedLog {
    records: Vec<(Offset, String)>,
    end_offset: Offset,
    max: (i64, Offset),
    by_time: Vec<Option<Offset>>,
    aborted: Vec<Offset>,
    last_sequence: i32,
}

fn records(log: &Log) -> Result<Vec<(Offset, String)>, String> {
    let mut readable = Vec::new();
    let mut next = log.start_offset();
    let mut saw_corruption = false;
    if log.end_offset() > 100 {
        return Err(format!("the log ends at {}", log.end_offset()));
    }
    while next < log.end_offset() {
        let slices = log.read(next, log.end_offset(), 300, true);
        let read = match slices.and_then(|slices| Ok(slices.read()?)) {
            Ok(bytes) => decode_records(&bytes),
            // A consumer may skip past a corrupt batch.
            Err(StorageError::Disk(error)) if error.is_corruption() => {
                next += 1;
                saw_corruption = true;
                continue;
            }
            Err(error) => return Err(format!("reading {next}: {error}")),
        };
        let read: Vec<_> = read.into_iter().filter(|(offset, _)| *offset >= next).collect();
        match read.first() {
            Some((first, _)) if *first == next => {}
            // The offset range of the corrupt batch is unknown.
            Some(_) if saw_corruption => {}
            other => return Err(format!("reading {next} silently finds {other:?}")),
        }
        next = read[read.len() - 1].0 + 1;
        saw_corruption = false;
        readable.extend(read);
    }
    Ok(readable)
}

fn observe(log: &Log) -> Result<ObservedLog, String> {
    let failed = |error: DiskError| format!("by time: {error}");
    let by_time = |at: i64| log.offset_for_timestamp(NOW + at, Offset::MAX);
    let max = log.max_timestamp().map_err(failed)?;
    Ok(ObservedLog {
        records: records(log)?,
        end_offset: log.end_offset(),
        max: max.map_or((-1, -1), |record| (record.timestamp, record.offset)),
        by_time: [0, 7, 11, 15, 16, 17, 19]
            .into_iter()
            .map(|at| Ok(by_time(at).map_err(failed)?.map(|record| record.offset)))
            .collect::<Result<_, String>>()?,
        aborted: abort_marker_offsets(log, 0).map_err(|error| format!("aborted: {error}"))?,
        last_sequence: log.producers().iter().next().map_or(-1, |(_, p)| p.last_sequence()),
    })
}

fn config() -> LogConfig {
    LogConfig { segment_bytes: 700, ..small_config() }
}

/// Builds a log with several segments, a producer, an aborted transaction and two epochs.
fn build_fixture(clean: bool) -> DirFixture {
    let disk = TestDisk::new(config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    for at in 0..18 {
        let value = format!("{at:>30}");
        append(&mut log, &batch(&[(NOW + at, &value)])).unwrap();
        if at == 9 {
            log.append(
                &producer_batch(1, 0, 0, 2, true),
                VerificationGuard::NotRequired,
                EPOCH,
                NOW,
                None,
            )
            .unwrap();
            let end = log.end_offset();
            log.append_marker(&marker(1, 0, false, 0), Some(end), 0, EPOCH, NOW).unwrap();
            log.assign_epoch(LeaderEpoch(1));
        }
    }
    let observed = observe(&log).unwrap();
    log.flush().unwrap();
    dir.write_checkpoints([row(&log)]).unwrap();
    let (shutdown, last_epoch) = match clean {
        true => {
            disk.shut_down(dir, log);
            ("after a clean stop", Some(7))
        }
        false => ("after a kill", None),
    };
    let mut files = Vec::new();
    for dir in [disk.path.clone(), disk.path.join("orders-0")] {
        for entry in disk.files.list(&dir).unwrap().into_iter().filter(|entry| !entry.is_dir) {
            let path = dir.join(&entry.name);
            files.push((path.clone(), disk.files.read(&path).unwrap()));
        }
    }
    DirFixture { files, shutdown, last_epoch, expected: observed }
}

impl DirFixture {
    /// Restores the directory with one bit of one file flipped.
    fn with_flipped_bit(&self, file: usize, at: usize, bit: usize) -> TestDisk {
        let disk = TestDisk::new(config());
        disk.files.create_dir_all(&disk.path.join("orders-0")).unwrap();
        for (number, (path, bytes)) in self.files.iter().enumerate() {
            let mut bytes = bytes.clone();
            if number == file {
                bytes[at] ^= 1 << bit;
            }
            disk.files.write(path, &bytes).unwrap();
        }
        disk
    }

    /// Loads the directory and checks the log. If `harmless` is set, nothing may be missing.
    fn check(
        &self,
        disk: &TestDisk,
        last_epoch: Option<i64>,
        harmless: bool,
    ) -> Result<(), String> {
        let dir = match disk.open() {
            Ok(dir) => dir,
            Err(StorageError::LogDir(LogDirError::MalformedFile { file, .. }))
                if file.ends_with("meta.properties") =>
            {
                return Ok(());
            }
            // An id mismatch would mean that the checksum missed the flipped bit.
            Err(error) => return Err(format!("{error}")),
        };
        let config = |_: &TopicPartition| disk.config.clone();
        let params = LoadLogsParams {
            id_to_refetch: &|_| None,
            last_broker_epoch: last_epoch,
            now_ms: NOW,
            threads: 1,
            config: &config,
        };
        let loaded = dir.load(&params).map_err(|error| format!("load: {error}"))?;
        let entry = loaded.logs.first().ok_or("no log")?;
        if entry.partition != partition() {
            return Err("another partition".to_owned());
        }
        if harmless {
            let observed = observe(&entry.log)?;
            return match observed == self.expected {
                true => Ok(()),
                false => Err(format!("{observed:?} is not {:?}", self.expected)),
            };
        }
        let records = records(&entry.log)?;
        let end_offset = entry.log.end_offset();
        let unexpected = records.iter().find(|record| !self.expected.records.contains(record));
        match unexpected {
            Some(record) => Err(format!("{record:?} was never written")),
            None if end_offset > self.expected.end_offset => {
                Err(format!("the log ends at {end_offset}"))
            }
            None => Ok(()),
        }
    }
}

#[test]
fn a_flipped_bit_is_never_served_and_never_stops_the_other_logs() {
    let stride = ottla_base::env::seeds::stride();
    let mut flips = 0;
    let mut problems = Vec::new();
    for fixture in [build_fixture(true), build_fixture(false)] {
        for (file, (path, bytes)) in fixture.files.iter().enumerate() {
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            // These indexes and checkpoints have no checksum, so plausible changes go undetected.
            let is_data = name.ends_with(".log");
            let lacks_checksum = name.ends_with(".txnindex") || name.contains("checkpoint");
            // Flip two bits per byte: a rotating one, and the sign bit.
            let bits = (0..bytes.len()).flat_map(|at| [(at, at * 5 % 8), (at, 7)]);
            for (at, bit) in bits.step_by(stride as usize) {
                let disk = fixture.with_flipped_bit(file, at, bit);
                let mut result =
                    fixture.check(&disk, fixture.last_epoch, !is_data && !lacks_checksum);
                if result.is_ok() {
                    disk.sim.kill();
                    let again = fixture.check(&disk, None, !is_data && !lacks_checksum);
                    result = again.map_err(|why| format!("at the second start: {why}"));
                }
                flips += 1;
                if let Err(why) = result {
                    problems.push(format!(
                        "bit {bit} of byte {at} of {name} {}: {why}",
                        fixture.shutdown
                    ));
                }
            }
        }
    }
    assert!(flips > 8_000 / stride, "{flips} flips");
    let first: Vec<_> = problems.iter().take(20).collect();
    assert!(problems.is_empty(), "{} of {flips}: {first:#?}", problems.len());
}

#[test]
fn a_log_start_that_was_never_committed_deletes_nothing() {
    let disk = TestDisk::new(config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    for at in 0..10 {
        append(&mut log, &batch(&[(NOW + at, "v")])).unwrap();
    }
    log.advance_start_offset(4).unwrap();
    disk.shut_down(dir, log);
    let path = disk.path.join("log-start-offset-checkpoint");
    assert_eq!(disk.files.read(&path).unwrap(), b"0\n1\norders 0 4\n");
    disk.files.write(&path, b"0\n1\norders 0 40\n").unwrap();
    let (_dir, log) = disk.reopen(Some(7));
    assert_eq!((log.start_offset(), log.end_offset()), (0, 10));
}

#[test]
fn only_client_appends_are_rejected_and_only_while_below_the_reserve() {
    let disk = TestDisk::new(LogConfig::default());
    let identity = LogDirOwner { cluster_id: None, node_id: BrokerId(1) };
    let options = LogDirOptions { reserve_bytes: Some(10_000), ..Default::default() };
    let random = ottla_base::env::Random::seeded(1);
    let dir = LockedDir::acquire(&disk.files, &disk.path, &identity)
        .and_then(|it| it.open(&random, &identity, &options))
        .unwrap();
    let mut log = disk.create(&dir);
    let single = batch(&[(NOW, "0123456789")]);
    let size = single.bytes.len() as u64;
    #[rustfmt::skip]
    let table = [
        // free                accepted
        (10_000 + size,        true),
        (10_000 + size - 1,    false),
        (0,                    false),
        (1 << 40,              true),
    ];
    for (free_bytes, accepted) in table {
        disk.sim.set_free_bytes(free_bytes);
        let result = append(&mut log, &single);
        assert_eq!(result.is_ok(), accepted, "{free_bytes} free: {result:?}");
        if let Err(error) = result {
            assert!(matches!(&error, StorageError::Disk(disk) if disk.is_full()), "{error}");
            let end = log.end_offset();
            log.append_journal(&single, end, VerificationGuard::NotRequired, EPOCH, NOW).unwrap();
        }
    }
    // Free space is queried again before half the reserve has been written.
    let mut written = 0;
    disk.sim.set_free_bytes(0);
    while append(&mut log, &single).is_ok() {
        written += size;
        assert!(written <= 5_000, "{written} bytes");
    }
}

#[test]
fn corruption_inside_a_segment_is_reported_with_file_and_position() {
    let fixture = build_fixture(true);
    let name = "00000000000000000000.log";
    let file = fixture.files.iter().position(|(path, _)| path.ends_with(name)).unwrap();
    let disk = fixture.with_flipped_bit(file, 140, 4);
    let (_dir, log) = disk.reopen(Some(7));
    let read = log.read(1, log.end_offset(), 300, true).unwrap().read();
    let message = read.unwrap_err().to_string();
    assert!(message.contains(name) && message.contains("the batch at byte "), "{message}");
}

/// Nothing is scanned after a clean shutdown; the first reader verifies the CRCs for all others.
#[test]
fn batches_are_verified_once_and_then_sent_from_their_file() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    for at in 0..6 {
        append(&mut log, &batch(&[(NOW + at, "v")])).unwrap();
    }
    disk.shut_down(dir, log);
    let (_dir, mut log) = disk.reopen(Some(7));
    let read = |log: &Log, from: Offset| {
        let slices = log.read(from, log.end_offset(), 10_000, true).unwrap();
        let unverified = slices.is_unverified();
        let bytes = slices.read().unwrap();
        (unverified, decode_records(&bytes).len())
    };
    assert_eq!(read(&log, 3), (true, 3));
    assert_eq!(read(&log, 3), (false, 3), "the range is verified only once");
    assert_eq!(read(&log, 0), (true, 6), "earlier batches are still unverified");
    assert_eq!(read(&log, 0), (false, 6));
    assert_eq!(read(&log, 3), (false, 3));
    append(&mut log, &batch(&[(NOW + 6, "v")])).unwrap();
    assert_eq!(read(&log, 6), (false, 1), "new batches need no verification");
}

#[test]
fn truncation_invalidates_verified_ranges() {
    let disk = TestDisk::new(LogConfig { segment_bytes: 1 << 20, ..small_config() });
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 10);
    disk.shut_down(dir, log);
    let (_dir, mut log) = disk.reopen(Some(7));
    assert_eq!(contents(&log, 0).len(), 10);
    log.truncate_to(4, NOW).unwrap();
    append(&mut log, &batch(&[(NOW, "longer than what stood there"), (NOW, "v")])).unwrap();
    fill(&mut log, 2);
    assert_eq!(contents(&log, 0).len(), 8);
    assert_eq!(contents(&log, 4).len(), 4);
}

/// Removing index files is the usual advice to operators when Kafka reports a corrupt one.
#[test]
fn aborted_transactions_stay_aborted_whichever_indexes_are_removed() {
    let all_aborted = |log: &Log| {
        let sealed =
            log.sealed().iter().map(|segment| segment.file.aborted_txns(|| Ok(Vec::new())));
        let lists = sealed.map(Result::unwrap).chain([log.active().aborted_txns.clone()]);
        lists.flat_map(|list| list.to_vec()).collect::<Vec<_>>()
    };
    let removals: [&[&str]; 5] =
        [&[".index"], &[".timeindex"], &["index"], &["index", ".snapshot"], &["8.index"]];
    for (removed, last_epoch) in removals.into_iter().flat_map(|it| [(it, Some(7)), (it, None)]) {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        // Some transactions fit in one segment, some span several, and the last ends in the active
        // one.
        for (id, between) in [(1, 0), (2, 20), (3, 1), (4, 9), (5, 12)] {
            append(&mut log, &producer_batch(id, 0, 0, 2, true)).unwrap();
            fill(&mut log, between);
            log.append_marker(&marker(id, 0, id == 4, 0), None, 0, EPOCH, NOW).unwrap();
        }
        let before = all_aborted(&log);
        assert_eq!(before.len(), 4);
        disk.shut_down(dir, log);
        let partition_dir = disk.path.join("orders-0");
        for entry in disk.files.list(&partition_dir).unwrap() {
            if removed.iter().any(|end| entry.name.ends_with(end)) {
                disk.files.remove_file(&partition_dir.join(entry.name)).unwrap();
            }
        }
        for start in 0..2 {
            let (dir, log) = disk.reopen(last_epoch);
            assert_eq!(all_aborted(&log), before, "{removed:?}, {last_epoch:?}, start {start}");
            disk.shut_down(dir, log);
        }
    }
}

/// A topic that was ever compacted has offset gaps, regardless of its current policy.
#[test]
fn offset_gaps_in_an_imported_log_survive_every_later_recovery() {
    let table: [(&str, &[u8], Option<i64>, bool); 4] = [
        ("moved here after a kill", b"0\n0\n", None, false),
        ("moved here by hand", b"0\n0\n", Some(7), false),
        ("its checkpoint is corrupt", b"?", None, false),
        ("Kafka was killed", b"0\n1\norders 0 0\n", None, true),
    ];
    for (case, recovery_points, last_epoch, written_by_kafka) in table {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        for offset in (0..60).step_by(3) {
            let mut sparse = ottla_protocol::batch::BatchBuilder::new(offset);
            sparse.push(NOW, None, Some(b"kept"), &[]);
            log.append_copied(&sparse.build(), &CompactedAgainst::NONE.into(), NOW).unwrap();
        }
        disk.shut_down(dir, log);
        let checkpoint = disk.path.join("recovery-point-offset-checkpoint");
        disk.files.write(&checkpoint, recovery_points).unwrap();
        let mut dir = disk.open().unwrap();
        dir.written_by_kafka = written_by_kafka;
        assert_eq!(contents(&disk.load(&dir, last_epoch).logs[0].log, 0).len(), 20, "{case}");
        drop(dir);
        for kill in 0..2 {
            disk.sim.kill();
            let (dir, log) = disk.reopen(None);
            assert_eq!(contents(&log, 0).len(), 20, "{case}, kill {kill}");
            dir.write_checkpoints([row(&log)]).unwrap();
        }
    }
}

#[test]
fn recovery_preserves_intact_stray_records_but_not_torn_ones() {
    let at = |offset: Offset| {
        let mut single = ottla_protocol::batch::BatchBuilder::new(offset);
        single.push(NOW, None, Some(b"kept"), &[]);
        single.build().to_vec()
    };
    let legacy = crate::legacy_message;
    // Columns: name, bytes after offset 0 in the first segment, second segment, preserved.
    let table = [
        ("a hole within a segment", [at(3), at(4)].concat(), at(9), true),
        ("a hole between segments", Vec::new(), at(9), true),
        ("format 0", legacy(0, 14), Vec::new(), true),
        ("format 1", [legacy(1, 300_000), at(4)].concat(), at(9), true),
        ("half a batch", at(1)[..65].to_vec(), at(9), false),
        ("a length and zeros", [&at(1)[..12], &[0; 200][..]].concat(), at(9), false),
    ];
    for (case, tail, second, is_preserved) in table {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        fill(&mut log, 1);
        disk.shut_down(dir, log);
        let partition_dir = disk.path.join("orders-0");
        let first = partition_dir.join("00000000000000000000.log");
        let content = [disk.files.read(&first).unwrap(), tail.clone()].concat();
        disk.files.write(&first, &content).unwrap();
        disk.files.write(&partition_dir.join("00000000000000000009.log"), &second).unwrap();
        let expected = if is_preserved { [tail, second].concat() } else { Vec::new() };
        for start in 0..2 {
            assert_eq!(disk.reopen(None).1.end_offset(), 1, "{case}");
            disk.sim.kill();
            let names =
                disk.files.list(&partition_dir).unwrap().into_iter().map(|entry| entry.name);
            let strays = names.filter(|name| name.ends_with("-stray"));
            let preserved: Vec<u8> = strays
                .flat_map(|name| disk.files.read(&partition_dir.join(name)).unwrap())
                .collect();
            assert!(preserved == expected, "{case}, start {start}");
        }
    }
}

#[test]
fn a_read_that_a_truncation_overtakes_is_neither_corruption_nor_a_disk_failure() {
    let disk = TestDisk::new(LogConfig::default());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 5);
    let plan = log.plan_read(3, 5).unwrap();
    let slices = plan.locate(1 << 20, true).unwrap();
    log.truncate_to(2, NOW).unwrap();
    for read in [slices.read(), plan.locate(1 << 20, true).and_then(|slices| slices.read())] {
        assert!(read.unwrap_err().is_deleted());
    }
}

#[test]
fn a_sealed_segment_that_has_lost_its_end_is_found_and_can_be_cut_away() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 30);
    log.allow_gaps(CompactedAgainst::NONE).unwrap();
    let segment = log.segments()[1];
    let path = log.location().segment_path(segment.base_offset, FileKind::Log);
    let bytes = disk.files.read(&path).unwrap();
    let batch_bytes = bytes.len() / (segment.next_base_offset - segment.base_offset) as usize;
    disk.shut_down(dir, log);

    for size in [bytes.len() - 1, 2 * batch_bytes, 0] {
        disk.files.write(&path, &bytes[..size]).unwrap();
        let (dir, mut log) = disk.reopen(Some(7));
        assert_eq!(log.damaged_from(), Some(segment.base_offset), "{size} bytes");
        log.set_damaged_from(None);
        disk.shut_down(dir, log);
    }
    disk.files.write(&path, &bytes[..batch_bytes + 1]).unwrap();
    let (dir, mut log) = disk.reopen(Some(7));
    log.truncate_to(segment.base_offset, NOW).unwrap();
    fill(&mut log, 30);
    disk.shut_down(dir, log);
    let (_dir, log) = disk.reopen(Some(7));
    assert_eq!(log.damaged_from(), None);
    assert_eq!(contents(&log, 0).len() as Offset, segment.base_offset + 30);
}

//! Test fixtures: a simulated disk with one log directory, and batch builders.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;

use super::{
    CheckpointRow, LoadLogsParams, Log, LogConfig, LogDir, LogDirOptions, LogDirOwner, StorageError,
};
use crate::LockedDir;
use crate::formats::segment_list::ListedSegment;
use crate::startup::load_dir::LoadLogsResult;
use ottla_base::common::{
    BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId, TopicPartition, TxnEnd,
};
use ottla_base::env::{FileOp, Files, Random, SimFiles};
use ottla_protocol::batch::{
    BatchBuilder, BatchProducer, CheckedBatch, EndTxnMarker, batches, records,
};

pub(super) const NOW: i64 = 1_700_000_000_000;
pub(super) const EPOCH: LeaderEpoch = LeaderEpoch(0);
pub(super) const ENOSPC: i32 = 28;
const EMFILE: i32 = 24;

/// A simulated disk with one log directory.
pub(super) struct TestDisk {
    pub sim: SimFiles,
    pub files: Files,
    pub path: PathBuf,
    pub config: Arc<ArcSwap<LogConfig>>,
    pub open_segments_max: usize,
}

impl TestDisk {
    pub fn new(config: LogConfig) -> Self {
        let sim = SimFiles::default();
        let files = Files::Sim(sim.clone());
        let path = PathBuf::from("/data");
        files.create_dir_all(&path).unwrap();
        files.sync_dir(Path::new("/")).unwrap();
        let config = Arc::new(ArcSwap::from_pointee(config));
        Self { sim, files, path, config, open_segments_max: 3 }
    }

    pub fn open(&self) -> Result<LogDir, StorageError> {
        let owner = LogDirOwner { cluster_id: Some("cluster".to_owned()), node_id: BrokerId(1) };
        let open_segments_max = self.open_segments_max;
        let options = LogDirOptions { open_segments_max, ..LogDirOptions::default() };
        LockedDir::acquire(&self.files, &self.path, &owner)
            .and_then(|it| it.open(&Random::seeded(1), &owner, &options))
    }

    pub fn load(&self, dir: &LogDir, last_broker_epoch: Option<i64>) -> LoadLogsResult {
        self.try_load(dir, last_broker_epoch).unwrap()
    }

    pub fn try_load(
        &self,
        dir: &LogDir,
        last_broker_epoch: Option<i64>,
    ) -> Result<LoadLogsResult, StorageError> {
        let config = |_: &TopicPartition| self.config.clone();
        let params = LoadLogsParams {
            last_broker_epoch,
            now_ms: NOW,
            threads: 1,
            config: &config,
            id_to_refetch: &|_| Some(topic_id()),
        };
        dir.load(&params)
    }

    /// Creates the log that most tests use.
    pub fn create(&self, dir: &LogDir) -> Log {
        let log = dir.create_log(&partition(), topic_id(), self.config.clone(), NOW).unwrap();
        dir.sync_entries().unwrap();
        log
    }

    /// Opens the directory and its only log, after any kind of shutdown.
    pub fn reopen(&self, last_broker_epoch: Option<i64>) -> (LogDir, Log) {
        let dir = self.open().unwrap();
        let mut loaded = self.load(&dir, last_broker_epoch);
        assert_eq!(loaded.logs.len(), 1);
        let entry = loaded.logs.remove(0);
        assert_eq!((entry.partition, entry.topic_id), (partition(), Some(topic_id())));
        (dir, *entry.log)
    }

    /// Writes an offset checkpoint with one row for the usual log, as another program would.
    pub fn write_checkpoint(&self, name: &str, offset: Offset) {
        let content = format!("0\n1\norders 0 {offset}\n");
        self.files.write_atomic(&self.path.join(name), content.as_bytes()).unwrap();
    }

    /// As if an earlier release had had the usual log.
    pub fn remove_segment_list(&self) {
        let dir = self.path.join("orders-0");
        let entries = self.files.list(&dir).unwrap();
        for entry in entries.iter().filter(|it| ListedSegment::parse(&it.name).is_some()) {
            self.files.remove_file(&dir.join(&entry.name)).unwrap();
        }
    }

    /// Outlasts the six tries of `Files::sync_dir`.
    pub fn run_out_of_descriptors(&self, opens_to_skip: u64) {
        (0..6).for_each(|_| self.sim.inject_fault(FileOp::Open, opens_to_skip, EMFILE));
    }

    /// Shuts down cleanly with broker epoch 7.
    pub fn shut_down(&self, dir: LogDir, mut log: Log) {
        let plans = [log.close().unwrap()];
        dir.close_cleanly(&plans, &[row(&log)], 7).unwrap();
    }
}

pub(super) fn row(log: &Log) -> CheckpointRow {
    log.checkpoint_row(partition(), log.end_offset())
}

pub(super) fn partition() -> TopicPartition {
    TopicPartition::new("orders", 0)
}

pub(super) fn topic_id() -> TopicId {
    "TwABAgMEBQYHCAkKCwwNDg".parse().unwrap()
}

/// A configuration with small segments and dense indexes.
pub(super) fn small_config() -> LogConfig {
    LogConfig { segment_bytes: 600, index_interval_bytes: 100, ..LogConfig::default() }
}

/// Builds a batch from (timestamp, value) pairs.
pub(super) fn batch(records: &[(i64, &str)]) -> CheckedBatch {
    let mut builder = BatchBuilder::new(0);
    for (timestamp, value) in records {
        builder.push(*timestamp, None, Some(value.as_bytes()), &[]);
    }
    builder.build_checked()
}

/// Builds a batch of `count` records from producer `id`, starting at `sequence`.
pub(super) fn producer_batch(
    id: i64,
    epoch: i16,
    sequence: i32,
    count: usize,
    transactional: bool,
) -> CheckedBatch {
    let (id, epoch) = (ProducerId(id), ProducerEpoch(epoch));
    let producer = BatchProducer { id, epoch, base_sequence: sequence, transactional };
    let mut builder = BatchBuilder::new(0).producer(producer);
    (0..count).for_each(|_| builder.push(NOW, None, Some(b"v"), &[]));
    builder.build_checked()
}

pub(super) fn marker(id: i64, epoch: i16, commit: bool, coordinator_epoch: i32) -> CheckedBatch {
    let end = txn_end(id, epoch, EndTxnMarker { commit, coordinator_epoch });
    BatchBuilder::marker(0, &end, NOW).build_checked()
}

/// Builds the input of a marker batch. The builder ignores the transaction version.
pub(super) fn txn_end(id: i64, epoch: i16, marker: EndTxnMarker) -> TxnEnd {
    TxnEnd {
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(epoch),
        commit: marker.commit,
        coordinator_epoch: marker.coordinator_epoch,
        transaction_version: 0,
        expected_last_offset: None,
    }
}

pub(super) fn append(log: &mut Log, batch: &CheckedBatch) -> Result<Offset, StorageError> {
    log.append(batch, ottla_base::common::VerificationGuard::NotRequired, EPOCH, NOW, None)
        .map(|appended| appended.base_offset)
}

/// Appends `count` batches of one record.
pub(super) fn fill(log: &mut Log, count: usize) {
    for _ in 0..count {
        append(log, &batch(&[(NOW, "0123456789")])).unwrap();
    }
}

/// Returns the offset and value of every record from `from` on, using many small reads.
pub(super) fn contents(log: &Log, from: Offset) -> Vec<(Offset, String)> {
    let mut decoded = Vec::new();
    let mut next = from;
    while next < log.end_offset() {
        let bytes = log.read(next, log.end_offset(), 300, true).unwrap().read().unwrap();
        let read = decode_records(&bytes);
        assert!(!read.is_empty(), "nothing at {next}, the log ends at {}", log.end_offset());
        next = read.last().unwrap().0 + 1;
        decoded.extend(read.into_iter().filter(|(offset, _)| *offset >= from));
    }
    decoded
}

/// Returns the marker offsets of the aborted transactions that a read-committed consumer receives
/// while reading from `from` to the end in many small reads.
pub(super) fn abort_marker_offsets(log: &Log, from: Offset) -> Result<Vec<Offset>, StorageError> {
    let mut offsets = BTreeSet::new();
    let mut next = from;
    while next < log.end_offset() {
        let plan = log.plan_read_committed(next, log.end_offset(), 300)?;
        let slices = plan.locate(300, true)?;
        offsets.extend(plan.aborted_txns(&slices)?.iter().map(|txn| txn.last_offset));
        let last = batches(&slices.read()?).last();
        next = last.map_or(log.end_offset(), |batch| batch.unwrap().0.next_offset());
    }
    Ok(offsets.into_iter().collect())
}

/// Decodes the records of the complete batches in `bytes`.
pub(super) fn decode_records(bytes: &Bytes) -> Vec<(Offset, String)> {
    let mut decoded = Vec::new();
    for batch in batches(bytes) {
        for record in records(&batch.unwrap().1) {
            let record = record.unwrap();
            let value = record.value.map(|value| String::from_utf8_lossy(&value).into_owned());
            decoded.push((record.offset, value.unwrap_or_default()));
        }
    }
    decoded
}

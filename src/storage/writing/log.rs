//! The log of one partition: its segments, producer state and leader epochs, and the append path.
//!
//! Invariants: an appended batch starts at the log end offset and advances it by its record count.
//! In-memory state changes only after the write has succeeded.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use arc_swap::ArcSwap;

use super::durability::Durability;
use super::findings::StartupFindings;
use super::flush::FlushPlan;
use super::leader_epochs::LeaderEpochs;
use super::preallocation::Preallocation;
use super::producer_state::{AppendOrigin, ProducerTable};
use super::set_aside::SetAsideSegment;
use super::state::StateFile;
use crate::directory::disk_reserve::DiskReserve;
use crate::error::{DiskError, IoContext, LogClientError, StorageError};
use crate::formats::file_names::{FileKind, LogLocation};
use crate::formats::producer_snapshot;
use crate::formats::segment_list::ListedSegment;
use crate::segments::fd_cache::FdCache;
use crate::segments::sealed_segment::SealedSegment;
use crate::segments::segment::{ActiveSegment, SEGMENT_BYTES_MAX};
use crate::segments::segment_files::SegmentFiles;
use ottla_base::common::{LeaderEpoch, NO_TIMESTAMP, Offset, VerificationGuard};
use ottla_base::env::{Files, OpenMode, Random};
use ottla_protocol::batch::{
    BatchHeader, CheckedBatch, EndTxnMarker, HEADER_BYTES, parse_txn_marker,
};

/// The topic settings that affect storage. Changes apply to open logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogConfig {
    /// `segment.bytes`
    pub segment_bytes: u32,
    /// `segment.ms`
    pub segment_ms: i64,
    /// `segment.jitter.ms`
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`
    pub segment_index_bytes: u32,
    /// `index.interval.bytes`
    pub index_interval_bytes: u32,
    /// `cleanup.policy` includes `compact`, so offset gaps do not indicate corruption.
    pub compacted: bool,
    /// `preallocate`
    pub preallocate: bool,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3_600_000,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            compacted: false,
            preallocate: false,
        }
    }
}

/// The resources shared by all logs of one log directory.
pub(crate) struct LogDirContext {
    pub files: Files,
    pub random: Random,
    pub fd_cache: Arc<FdCache>,
    /// `producer.id.expiration.ms`
    pub producer_expiration_ms: AtomicI64,
    pub reserve: DiskReserve,
    /// Whether a segment must be unshared before a write.
    pub has_snapshots: bool,
}

/// The result of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogAppendInfo {
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// The broker's timestamp if the topic uses LogAppendTime, otherwise -1. For a duplicate, it is
    /// the largest timestamp of the original batch.
    pub log_append_time: i64,
    /// The batch was a retry: nothing was written, and the offsets are those of the original. The
    /// response must still wait until they are committed.
    pub is_duplicate: bool,
    /// A new segment was started. The caller should flush up to its base offset.
    pub rolled: bool,
}

/// Consecutive batches that are written together.
#[derive(Clone, Copy, Default)]
pub(super) struct BatchRun {
    pub count: usize,
    pub size_bytes: usize,
}

/// The log of one partition. Its owner guards it with the partition lock.
///
/// These are its offsets, with those of a log whose first 40 records are deleted and next 20 evicted:
///
/// | offset | example | the records below it |
/// |---|---|---|
/// | [`Self::start_offset`] | 40 | are deleted. It may lie inside a batch. |
/// | [`Self::local_start_offset`] | 60 | are deleted, or only in the bucket. |
/// | [`Self::active_base_offset`] | 80 | are in sealed segments. |
/// | [`Self::recovery_point`] | 79 | need no scan after a crash, since their indexes are durable too. |
/// | [`Self::durable_until`] | 90 | are flushed. |
/// | [`Self::end_offset`] | 100 | are all there are. |
/// | [`Self::damaged_from`] | none | are whole. The log has lost later ones. |
/// | [`Self::epochs_exact_from`] | 0 | may, in a gap, count to an earlier leader epoch than their own. |
/// | [`Self::first_dirty_offset`] | 0 | have been through the cleaner. |
/// | [`Self::compacted_against`] | 0 | may have displaced earlier records of their keys. |
/// | [`Self::purged_below`] | 0 | may lack tombstones and markers, which have expired. |
///
/// - `start_offset <= local_start_offset <= end_offset`
/// - `recovery_point <= durable_until <= end_offset`
/// - `active_base_offset`, `damaged_from` and `epochs_exact_from` are at most `end_offset`.
/// - `compacted_against` and `purged_below` exceed `end_offset` while a copy catches up with its source.
///
/// The high watermark is the partition's, and is at most `end_offset` too.
pub struct Log {
    pub(super) dir: Arc<LogDirContext>,
    pub(super) location: Arc<LogLocation>,
    pub(super) config: Arc<ArcSwap<LogConfig>>,
    /// The sealed segments by base offset. The list is copy-on-write, so readers keep a snapshot.
    pub(super) sealed: Arc<Vec<Arc<SealedSegment>>>,
    pub(super) active: ActiveSegment,
    pub(super) preallocation: Option<Preallocation>,
    pub(super) producers: ProducerTable,
    pub(super) epochs: LeaderEpochs,
    /// The content of the leader epoch checkpoint. It is unknown after a replacement has failed.
    pub(super) checkpointed_epochs: Option<LeaderEpochs>,
    /// The entries that are in the log's directory, in order.
    pub(super) segment_list: Vec<ListedSegment>,
    pub(super) start_offset: Offset,
    pub(super) end_offset: Offset,
    pub(crate) findings: StartupFindings,
    pub(super) durability: Durability,
    /// The recovery point with which the log was opened or restored, or the end of a corrupt segment. While an empty
    /// segment starts there, recovery need not scan the one before, which would bring forgotten producers back or cut it.
    pub(crate) trusted_end: Offset,
    /// Batches from this offset on were written or recovered by this process. Older ones have their
    /// CRCs verified when first read.
    pub(super) verified_from: Offset,
    pub(super) set_aside: BTreeSet<SetAsideSegment>,
    pub(super) state_file: StateFile,
    /// The cuts that are under way or have failed. They leave the segments and offsets at odds.
    pub(super) unfinished_cuts: u32,
}

impl Log {
    /// The first offset that may be read (DeleteRecords and retention move it).
    pub fn start_offset(&self) -> Offset {
        self.start_offset
    }

    /// The next offset to be written.
    pub fn end_offset(&self) -> Offset {
        self.end_offset
    }

    /// All records below this offset are durable.
    pub fn durable_until(&self) -> Offset {
        self.durability.durable_until()
    }

    /// The offset whose segment, with all later ones, must be scanned after a crash.
    ///
    /// It lies inside the first segment whose indexes are not durable, even if all its data is.
    /// That segment's end offset would not do, because it belongs to the next segment after a roll.
    pub fn recovery_point(&self) -> Offset {
        let unsynced = self.sealed.iter().find(|s| s.base_offset() >= self.unsynced_from());
        if unsynced.is_none() && self.active.base_offset() == self.trusted_end {
            return self.durable_until().min((self.end_offset - 1).max(self.trusted_end));
        }
        let next = unsynced.map_or(self.end_offset, |segment| segment.next_base_offset);
        self.durable_until().min((next - 1).max(self.first_base_offset()))
    }

    /// Changes whenever records may have been replaced by others at the same offsets.
    pub fn truncation_count(&self) -> u32 {
        self.location.truncation_count()
    }

    /// The total size of the data files.
    pub fn size_bytes(&self) -> u64 {
        let sealed: u64 = self.sealed.iter().map(|s| u64::from(s.size_bytes)).sum();
        sealed + u64::from(self.active.size_bytes)
    }

    pub fn segment_count(&self) -> usize {
        self.sealed.len() + 1
    }

    pub fn active_base_offset(&self) -> Offset {
        self.active.base_offset()
    }

    pub fn producers(&self) -> &ProducerTable {
        &self.producers
    }

    /// Gives access for starting a transaction verification (KIP-890).
    pub fn producers_mut(&mut self) -> &mut ProducerTable {
        &mut self.producers
    }

    /// The leader epoch in which `offset` was written.
    pub fn epoch_for_offset(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_for_offset(offset)
    }

    /// The leader epoch of the last record.
    pub fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epoch_for_offset(self.end_offset - 1)
    }

    /// See [`LeaderEpochs::end_offset_for`].
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.end_offset_for(epoch, self.end_offset)
    }

    /// Starts a new leader epoch at the log end offset.
    pub fn assign_epoch(&mut self, epoch: LeaderEpoch) {
        self.epochs.assign(epoch, self.end_offset);
    }

    /// The first offset that read-committed consumers must wait for, or `None` if no transaction is
    /// pending. It is never below the log start offset.
    pub fn first_unstable_offset(&mut self, high_watermark: Offset) -> Option<Offset> {
        let first = self.producers.first_unstable_offset(high_watermark);
        first.map(|first| first.max(self.start_offset))
    }

    /// Whether [`Log::first_unstable_offset`] knows of every marker from `high_watermark` on. As in
    /// Kafka, a restart or a cut forgets those below the snapshot of the producers that it loads.
    pub fn knows_markers_from(&self, high_watermark: Offset) -> bool {
        self.producers.restored_offset <= high_watermark
    }

    /// Removes producers that have been idle for `producer.id.expiration.ms`.
    pub fn expire_producers(&mut self, now_ms: i64) {
        self.expire_producers_below(now_ms, Offset::MAX);
    }

    /// The periodic check. It spares those that have written since the last one, or since before the
    /// start: whoever replays last year's records looks idle at once, and may still retry.
    pub fn check_idle_producers(&mut self, now_ms: i64) {
        self.expire_producers_below(now_ms, self.producers.checked_offset);
        self.producers.checked_offset = self.end_offset;
    }

    fn expire_producers_below(&mut self, now_ms: i64, offset: Offset) {
        let expiration_ms = self.dir.producer_expiration_ms.load(Ordering::Relaxed);
        self.producers.expire(now_ms, expiration_ms, offset);
    }

    /// Appends a client's batch unless it is a duplicate, with one vectored write and no
    /// allocation. `append_time` is the broker's time for LogAppendTime and `None` for CreateTime.
    ///
    /// # Errors
    /// [`StorageError::Client`] or [`StorageError::Disk`]. Nothing is appended in either case.
    pub fn append(
        &mut self,
        batch: &CheckedBatch,
        guard: VerificationGuard,
        leader_epoch: LeaderEpoch,
        now_ms: i64,
        append_time: Option<i64>,
    ) -> Result<LogAppendInfo, StorageError> {
        if batch.header.has_producer_id() {
            if let Some(original) = self.producers.find_duplicate(&batch.header) {
                return Ok(LogAppendInfo {
                    base_offset: original.base_offset(),
                    last_offset: original.last_offset,
                    log_append_time: original.timestamp,
                    is_duplicate: true,
                    rolled: false,
                });
            }
            self.producers.check(&batch.header, AppendOrigin::Client, guard)?;
        }
        let path = || self.active.file.path(FileKind::Log);
        self.dir.reserve.charge(batch.bytes.len(), path)?;
        self.write(batch, None, leader_epoch, now_ms, append_time)
    }

    /// Appends a coordinator's batch, plain or transactional, if the log ends at `expected_base`.
    ///
    /// # Errors
    /// [`StorageError::EndOffsetMismatch`], and the errors of [`Log::append`].
    pub fn append_journal(
        &mut self,
        batch: &CheckedBatch,
        expected_base: Offset,
        guard: VerificationGuard,
        leader_epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<LogAppendInfo, StorageError> {
        self.check_end_offset(expected_base)?;
        if batch.header.has_producer_id() {
            self.producers.check(&batch.header, AppendOrigin::Coordinator, guard)?;
        }
        self.dir.reserve.debit(batch.bytes.len());
        self.write(batch, None, leader_epoch, now_ms, None)
    }

    /// Appends a transaction marker. If `expected_base` is given, the log must end there.
    /// `transaction_version` is the `transaction.version` level whose epoch rules apply.
    ///
    /// # Errors
    /// [`StorageError::EndOffsetMismatch`], and the errors of [`Log::append`].
    pub fn append_marker(
        &mut self,
        batch: &CheckedBatch,
        expected_base: Option<Offset>,
        transaction_version: i16,
        leader_epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<LogAppendInfo, StorageError> {
        self.check_end_offset(expected_base.unwrap_or(self.end_offset))?;
        let marker = parse_txn_marker(&batch.header, || batch.bytes.clone());
        if let Some(marker) = marker {
            self.producers.check_marker(&batch.header, marker, transaction_version)?;
        }
        let appended = self.write(batch, marker, leader_epoch, now_ms, None)?;
        self.producers.clear_verification(&batch.header, transaction_version);
        Ok(appended)
    }

    fn check_end_offset(&self, expected: Offset) -> Result<(), StorageError> {
        let actual = self.end_offset;
        if expected == actual {
            Ok(())
        } else {
            Err(StorageError::EndOffsetMismatch { expected, actual })
        }
    }

    /// Writes a validated batch, and logs when the disk becomes full or recovers.
    fn write(
        &mut self,
        batch: &CheckedBatch,
        marker: Option<EndTxnMarker>,
        leader_epoch: LeaderEpoch,
        now_ms: i64,
        append_time: Option<i64>,
    ) -> Result<LogAppendInfo, StorageError> {
        let result = self.write_at_end(batch, marker, leader_epoch, now_ms, append_time);
        match &result {
            Ok(_) => self.dir.reserve.report_if_recovered(),
            Err(StorageError::Disk(error)) => self.dir.reserve.report_if_full(error),
            Err(_) => {}
        }
        result
    }

    /// Assigns the batch its offsets, leader epoch and append time, and writes it.
    fn write_at_end(
        &mut self,
        batch: &CheckedBatch,
        marker: Option<EndTxnMarker>,
        leader_epoch: LeaderEpoch,
        now_ms: i64,
        append_time: Option<i64>,
    ) -> Result<LogAppendInfo, StorageError> {
        let base_offset = self.end_offset;
        let header_bytes = batch.patched_header(base_offset, leader_epoch, append_time);
        let max_timestamp = append_time.unwrap_or(batch.max_timestamp);
        let header = BatchHeader { base_offset, leader_epoch, max_timestamp, ..batch.header };
        if header.next_offset() <= base_offset {
            ottla_base::invariant!(
                header.last_offset_delta >= 0,
                "negative offset delta: {header:?}"
            );
            let path = self.active.file.path(FileKind::Log);
            return Err(DiskError::corrupt(&path, "the log has no offsets left".to_owned()).into());
        }
        let size_bytes = batch.bytes.len();
        let config = self.config.load();
        let segment_bytes = config.segment_bytes as usize;
        if size_bytes > segment_bytes {
            return Err(LogClientError::BatchExceedsSegment { size_bytes, segment_bytes }.into());
        }
        let rolled = self.roll_if_due(&config, &header, now_ms)?;
        self.active.write(&[&header_bytes, &batch.bytes[HEADER_BYTES..]])?;
        self.record_written(&header, marker, &config);
        Ok(LogAppendInfo {
            base_offset,
            last_offset: header.last_offset(),
            log_append_time: append_time.unwrap_or(NO_TIMESTAMP),
            is_duplicate: false,
            rolled,
        })
    }

    /// Starts a new segment if the batch of `header` needs one, and returns whether it did.
    pub(super) fn roll_if_due(
        &mut self,
        config: &LogConfig,
        header: &BatchHeader,
        now_ms: i64,
    ) -> Result<bool, DiskError> {
        let is_due = self.active.size_bytes > 0
            && self.exceeds_segment(config, BatchRun::default(), header, now_ms)?;
        if is_due {
            self.roll(now_ms)?;
        }
        Ok(is_due)
    }

    /// Makes the next batch in the active segment's file a part of the log.
    pub(super) fn record_written(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTxnMarker>,
        config: &LogConfig,
    ) {
        self.active.index_batch(header, config.index_interval_bytes);
        self.end_offset = header.next_offset();
        self.epochs.assign(header.leader_epoch, header.base_offset);
        self.active.write_full_index_chunks(&self.dir.files);
        self.preallocate(config);
        self.active.index_aborted_txn(self.producers.apply(header, marker));
    }

    /// Applies Kafka's rules: roll when the segment or an index is full, when relative offsets
    /// would overflow, or when the first record is too old. `earlier` precedes the batch in the same
    /// write, and is taken to need an index entry for each of its batches.
    pub(super) fn exceeds_segment(
        &mut self,
        config: &LogConfig,
        earlier: BatchRun,
        header: &BatchHeader,
        now_ms: i64,
    ) -> Result<bool, DiskError> {
        let active = &mut self.active;
        let new_size_bytes =
            u64::from(active.size_bytes) + (earlier.size_bytes + header.size_bytes()) as u64;
        let index_bytes = config.segment_index_bytes as usize;
        let is_full = new_size_bytes > u64::from(config.segment_bytes).min(SEGMENT_BYTES_MAX)
            || active.offset_index.count() + earlier.count >= index_bytes / 8
            || active.time_index.count() + earlier.count + 1 >= index_bytes / 12
            || header.last_offset() - active.base_offset() > i64::from(i32::MAX);
        if is_full {
            return Ok(true);
        }
        let age_ms = active.age_ms(now_ms, header.max_timestamp)?;
        Ok(age_ms > config.segment_ms - active.jitter_ms)
    }

    /// Whether a record with the timestamp `time_ms` would start a new segment for its age.
    ///
    /// # Errors
    /// [`DiskError`] if the first batch cannot be read.
    pub fn is_roll_due_at(&mut self, time_ms: i64) -> Result<bool, DiskError> {
        let age_ms = self.active.age_ms(time_ms, time_ms)?;
        Ok(age_ms > self.config.load().segment_ms - self.active.jitter_ms)
    }

    /// Seals the active segment, unless it is empty, and starts a new one at the log end offset.
    /// Also writes the producer snapshot from which recovery of the new segment would start.
    ///
    /// # Errors
    /// [`DiskError`]; the log is then unchanged.
    pub fn roll(&mut self, now_ms: i64) -> Result<(), DiskError> {
        self.seal_active(true, now_ms)
    }

    pub(crate) fn seal_active(
        &mut self,
        with_snapshot: bool,
        now_ms: i64,
    ) -> Result<(), DiskError> {
        if self.active.size_bytes == 0 {
            return Ok(());
        }
        let dir = self.dir.clone();
        self.release_preallocation();
        self.active.cut_partial_write(&dir.files)?;
        self.active.complete_indexes(&dir.files)?;
        if with_snapshot {
            self.write_snapshot()?;
        }
        self.begin_next_segment(now_ms)
    }

    pub(super) fn begin_next_segment(&mut self, now_ms: i64) -> Result<(), DiskError> {
        let next = self.create_segment(self.end_offset, now_ms)?;
        let old = std::mem::replace(&mut self.active, next);
        self.list_rolled_segments(old.base_offset());
        let sealed = SealedSegment::new(old.file, old.size_bytes, self.end_offset)
            .with_max_timestamp(old.max_timestamp);
        Arc::make_mut(&mut self.sealed).push(Arc::new(sealed));
        self.assert_invariants_from(self.sealed.len() - 1);
        Ok(())
    }

    /// Creates an empty segment, truncating any file left by an earlier failed attempt.
    pub(crate) fn create_segment(
        &mut self,
        base_offset: Offset,
        now_ms: i64,
    ) -> Result<ActiveSegment, DiskError> {
        let dir = &self.dir;
        let file = self.segment_files(base_offset);
        let path = file.path(FileKind::Log);
        let created = dir.fd_cache.open_with_eviction(|| dir.files.open(&path, OpenMode::Create));
        let created = created.context("create", &path)?;
        if let Err(source) = created.set_len(0) {
            // The active segment grows past this offset, and a startup would end it at this file.
            dir.files.remove_file(&path).context("remove", &path).map_err(DiskError::into_fatal)?;
            return Err(source).context("truncate", &path);
        }
        self.durability.note_dir_change();
        Ok(ActiveSegment::empty(file, now_ms, self.random_jitter_ms()))
    }

    pub(crate) fn segment_files(&self, base_offset: Offset) -> Arc<SegmentFiles> {
        SegmentFiles::new(&self.dir.files, &self.location, base_offset, &self.dir.fd_cache, "")
    }

    pub(super) fn random_jitter_ms(&self) -> i64 {
        let config = self.config.load();
        let jitter_max_ms = config.segment_jitter_ms.min(config.segment_ms).max(0) as u64;
        if jitter_max_ms == 0 { 0 } else { self.dir.random.below(jitter_max_ms) as i64 }
    }

    /// Writes a producer snapshot at the log end offset, unless it already exists.
    pub(super) fn write_snapshot(&mut self) -> Result<(), DiskError> {
        if self.producers.snapshot_offset >= self.producers.end_offset {
            return Ok(());
        }
        let offset = self.producers.end_offset;
        let path = self.location.segment_path(offset, FileKind::Snapshot);
        let content = producer_snapshot::encode(self.producers.iter_with_forgotten());
        let result = self.dir.fd_cache.open_with_eviction(|| self.dir.files.write(&path, &content));
        result.context("write", &path)?;
        self.producers.snapshot_offset = offset;
        self.durability.note_new_snapshot(offset);
        Ok(())
    }

    /// Completes the indexes and the snapshot for a clean shutdown; no append may follow. The
    /// returned plan must run before the directory is marked clean.
    ///
    /// # Errors
    /// [`DiskError`]; the directory must then not be marked clean.
    pub fn close(&mut self) -> Result<FlushPlan, DiskError> {
        self.release_preallocation();
        self.store_state()?;
        self.write_snapshot()?;
        let dir = self.dir.clone();
        let completed = self.active.complete_indexes(&dir.files)?;
        let mut plan = self.plan_flush(self.end_offset)?;
        if completed {
            plan.files.extend(self.active.file.index_file_names());
        }
        self.complete_last_flush(&mut plan);
        Ok(plan)
    }

    pub(crate) fn first_base_offset(&self) -> Offset {
        self.sealed.first().map_or(self.active.base_offset(), |first| first.base_offset())
    }
}

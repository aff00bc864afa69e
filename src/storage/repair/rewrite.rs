//! Writing the repaired copy of a segment: its own intact batches, and another replica's for the
//! bad ranges. Compaction's swap puts it in place, so a crash leaves the old segment or the new one.
//!
//! A batch is the same record as the lost one if it has the leader epoch that this log has noted for
//! its offset. A replica that has compacted less than this one is no source, because it would bring
//! back values whose tombstones may be gone here.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::check::{BadRange, SegmentCheck};
use super::gaps::GapMeaning;
use crate::clean::{CleanedSegment, CleanerReader};
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::FileKind;
use crate::formats::producer_snapshot;
use crate::formats::txn_index::AbortedTxn;
use crate::segments::sealed_segment::SealedSegment;
use crate::startup::foreign_records::{copy_tail_to_stray, is_blank};
use crate::startup::reindex::read_producers_at_base;
use crate::writing::leader_epochs::LeaderEpochs;
use crate::writing::log::{Log, LogConfig, LogDirContext};
use crate::writing::producer_state::ProducerTable;
use crate::writing::truncation::DeletedSegments;
use ottla_base::common::Offset;
use ottla_protocol::batch::{BatchHeader, batches, compute_crc, parse_txn_marker};

/// How much one step copies, and the size of its reads and writes.
const STEP_BYTES: usize = 1 << 20;

/// What a [`SegmentRepair`] needs next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RepairStep {
    /// Another call of [`SegmentRepair::advance`].
    Advance,
    /// Another replica's batches from this offset on, for [`SegmentRepair::offer`].
    Fetch(Offset),
    /// [`Log::swap_in_repaired`].
    Swap,
}

/// What has become of another replica's batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OfferOutcome {
    Taken,
    /// They are corrupt or not committed, or that replica lacks the records too.
    Useless,
    /// They are of another epoch, or compacted otherwise than this log.
    Different,
}

/// The repaired copy of a segment while it is written. Its files go with it, unless it was swapped
/// in. They have the cleaner's names, so no cleaner pass may run on the log meanwhile.
pub struct SegmentRepair {
    dir: Arc<LogDirContext>,
    config: Arc<LogConfig>,
    epochs: LeaderEpochs,
    gap_meaning: GapMeaning,
    start_offset: Offset,
    source: Arc<SealedSegment>,
    /// How far `source` has been copied or replaced.
    position: u32,
    bad_ranges: VecDeque<BadRange>,
    /// The size of what has replaced the first of `bad_ranges` so far.
    taken_bytes: usize,
    copy: CleanedSegment,
    /// The offset after the last batch of `copy`, and the producer state there.
    end_offset: Offset,
    producers: ProducerTable,
    /// By the offset of the marker.
    aborted_txns: BTreeMap<Offset, AbortedTxn>,
    /// The sources were compacted against no record from here on.
    committed_until: Offset,
    /// Whole segments are missing after `source`, and the rest does not fit into `copy`.
    is_full: bool,
}

impl Log {
    /// Rolls the log if `check` is of its active segment. Once that is flushed, no recovery scans it.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn seal_checked(&mut self, check: &SegmentCheck, now_ms: i64) -> Result<(), DiskError> {
        if Arc::ptr_eq(&self.active().file, &check.file) {
            self.roll(now_ms)?;
            self.trusted_end = self.active_base_offset();
        }
        Ok(())
    }

    /// Begins the repair of what `check` has found, and seals its segment.
    /// Returns `None` if the segment has changed since.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn begin_repair(
        &mut self,
        check: &SegmentCheck,
        now_ms: i64,
    ) -> Result<Option<SegmentRepair>, DiskError> {
        if !check.is_current() {
            return Ok(None);
        }
        self.seal_checked(check, now_ms)?;
        let source = self.sealed().iter().find(|it| Arc::ptr_eq(&it.file, &check.file));
        let Some(source) = source else { return Ok(None) };
        Ok(Some(SegmentRepair {
            dir: self.dir().clone(),
            config: Arc::clone(&self.config()),
            epochs: self.epochs().clone(),
            gap_meaning: self.gap_meaning(),
            start_offset: self.start_offset(),
            source: source.clone(),
            position: 0,
            bad_ranges: check.bad_ranges.iter().cloned().collect(),
            taken_bytes: 0,
            end_offset: source.base_offset(),
            producers: read_producers_at_base(&source.file)?,
            aborted_txns: BTreeMap::new(),
            committed_until: 0,
            is_full: false,
            copy: CleanedSegment::create(&self.clean_view(), std::slice::from_ref(source), now_ms)?,
        }))
    }

    /// Replaces the damaged segment. Returns `None` if it has left the log. Otherwise call
    /// [`SegmentRepair::sync_dir`] before the old files are removed.
    ///
    /// The copy omits bad bytes below the log start offset, so that offset must be checkpointed.
    ///
    /// # Errors
    /// The same as [`Log::swap_in`].
    pub fn swap_in_repaired(
        &mut self,
        repair: &SegmentRepair,
        now_ms: i64,
    ) -> Result<Option<DeletedSegments>, DiskError> {
        // The source had compacted the range further than this log.
        let has_shrunk = repair.copy.size_bytes() < repair.source.size_bytes;
        if repair.gap_meaning == GapMeaning::Compaction && has_shrunk {
            self.allow_gaps(self.records_below(repair.committed_until))?;
        }
        let old = self.replace_segments(&repair.copy)?;
        if old.is_some() && repair.is_full && self.insert_empty_segment(repair, now_ms).is_err() {
            // The next repair of the same segment comes here again.
            let gap = repair.end_offset..repair.source.next_base_offset;
            drop(GapMeaning::Damage.judge(repair.copy.file(), gap));
        }
        Ok(old)
    }

    /// Starts a segment where the copy ends, for the next repair to fill.
    fn insert_empty_segment(
        &mut self,
        repair: &SegmentRepair,
        now_ms: i64,
    ) -> Result<(), DiskError> {
        let offset = repair.end_offset;
        let path = self.location().segment_path(offset, FileKind::Snapshot);
        let producers = repair.producers.iter();
        self.dir()
            .files
            .write(&path, &producer_snapshot::encode(producers))
            .context("write", &path)?;
        let empty = self.create_empty_segment(offset..repair.source.next_base_offset, now_ms)?;
        let copy = SealedSegment::new(repair.copy.file().clone(), repair.copy.size_bytes(), offset);
        let index = self.sealed().partition_point(|it| it.base_offset() < copy.base_offset());
        self.list_segment(copy.as_flushed());
        self.splice_sealed(index..index + 1, &[Arc::new(copy), empty]);
        Ok(())
    }
}

impl SegmentRepair {
    /// Does the next step that needs no other replica.
    ///
    /// # Errors
    /// [`DiskError`]; the repair cannot go on then.
    pub fn advance(&mut self) -> Result<RepairStep, DiskError> {
        let until = self.bad_ranges.front().map_or(self.source.size_bytes, |it| it.bytes.start);
        if self.position < until {
            let reader = CleanerReader::new(&self.source, self.position, STEP_BYTES)?;
            let (mut reader, from) = (reader.before_damage(&self.dir, until)?, self.position);
            while ((self.position - from) as usize) < STEP_BYTES
                && let Some((header, batch)) = reader.next()?
            {
                self.append(&header, &batch)?;
                self.position += batch.len() as u32;
            }
            return Ok(RepairStep::Advance);
        }
        match self.bad_ranges.front().map(|range| self.wanted(range)) {
            Some(wanted) if !wanted.is_empty() => return Ok(RepairStep::Fetch(wanted.start)),
            Some(_) => {
                self.keep_surplus_records()?;
                self.close_range();
            }
            None => return self.finish().map(|()| RepairStep::Swap),
        }
        Ok(RepairStep::Advance)
    }

    /// Takes what it needs of another replica's answer to [`RepairStep::Fetch`]. All records below
    /// `committed_until` are committed.
    ///
    /// # Errors
    /// [`DiskError`]; the repair cannot go on then.
    pub fn offer(
        &mut self,
        records: &Bytes,
        committed_until: Offset,
    ) -> Result<OfferOutcome, DiskError> {
        let Some(range) = self.bad_ranges.front().cloned() else { return Ok(OfferOutcome::Taken) };
        self.committed_until = self.committed_until.max(committed_until);
        let mut outcome = OfferOutcome::Useless;
        for (header, batch) in batches(records).map_while(Result::ok) {
            let wanted = self.wanted(&range);
            if wanted.is_empty() || wanted.end > committed_until {
                break;
            }
            match self.judge(&range, &header, &batch) {
                OfferOutcome::Taken => outcome = OfferOutcome::Taken,
                refusal if outcome != OfferOutcome::Taken => return Ok(refusal),
                _ => break,
            }
            let size_bytes = self.copy.size_bytes() as usize;
            let size_bytes_max = self.config.segment_bytes.max(self.source.size_bytes) as usize;
            self.is_full = self.gap_meaning == GapMeaning::Damage
                && range.bytes.end == self.source.size_bytes
                && size_bytes > 0
                && size_bytes + batch.len() > size_bytes_max;
            if self.is_full || header.base_offset >= wanted.end {
                self.close_range();
                break;
            }
            self.append(&header, &batch)?;
            self.taken_bytes += batch.len();
        }
        Ok(outcome)
    }

    /// Makes the swap durable.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn sync_dir(&self) -> Result<(), DiskError> {
        self.copy.sync_dir()
    }

    /// The offsets at which the batches begin that are still missing of `range`.
    fn wanted(&self, range: &BadRange) -> std::ops::Range<Offset> {
        let from = range.offsets.start.max(self.start_offset).max(self.end_offset);
        from..if range.is_one_batch { range.offsets.start + 1 } else { range.offsets.end }
    }

    /// Says whether a batch continues the replacement of `range`, or proves it complete.
    fn judge(&self, range: &BadRange, header: &BatchHeader, batch: &[u8]) -> OfferOutcome {
        let wanted = self.wanted(range);
        let is_beyond = header.base_offset >= wanted.end;
        let may_skip = match self.gap_meaning {
            GapMeaning::Damage => false,
            GapMeaning::Unknown => !is_beyond || self.taken_bytes == range.bytes.len(),
            GapMeaning::Compaction => true,
        };
        if compute_crc(batch) != header.crc || header.last_offset() < wanted.start {
            return OfferOutcome::Useless;
        }
        if header.base_offset > wanted.start && !may_skip {
            // That replica has compacted its log, and this one has not had its turn yet.
            return if self.config.compacted {
                OfferOutcome::Different
            } else {
                OfferOutcome::Useless
            };
        }
        let epoch = self.epochs.epoch_for_offset(header.last_offset()).map_or(-1, |it| it.0);
        let is_larger = self.gap_meaning != GapMeaning::Damage
            && self.taken_bytes + batch.len() > range.bytes.len();
        let fits = header.base_offset >= self.end_offset
            && header.next_offset() <= range.offsets.end
            && !is_larger;
        match epoch == header.leader_epoch.0 && (is_beyond || fits) {
            true => OfferOutcome::Taken,
            false => OfferOutcome::Different,
        }
    }

    /// Batches at the segment's end that nothing replaces may only be contradicted by the name of the next.
    fn keep_surplus_records(&self) -> Result<(), DiskError> {
        let is_surplus = |range: &&BadRange| {
            self.taken_bytes == 0
                && range.bytes.end == self.source.size_bytes
                && range.offsets.start >= self.start_offset
        };
        let Some(range) = self.bad_ranges.front().filter(is_surplus) else { return Ok(()) };
        let (path, from) = (self.source.file.path(FileKind::Log), range.bytes.start.into());
        match is_blank(&*self.source.file.open_log()?, from).context("read", &path)? {
            true => Ok(()),
            false => copy_tail_to_stray(&self.dir, &path, from),
        }
    }

    fn close_range(&mut self) {
        if let Some(range) = self.bad_ranges.pop_front() {
            (self.position, self.taken_bytes) = (range.bytes.end, 0);
        }
    }

    fn append(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<(), DiskError> {
        let path = || self.copy.file().path(FileKind::Log);
        if header.base_offset < self.end_offset {
            return Err(DiskError::corrupt(&path(), "the segment has changed since its check"));
        }
        self.dir.reserve.charge_replicated(batch.len(), path)?;
        self.copy.append(header, batch, self.config.index_interval_bytes)?;
        self.end_offset = header.next_offset();
        let aborted = self.producers.apply(header, parse_txn_marker(header, || batch.clone()));
        self.aborted_txns.extend(aborted.map(|txn| (txn.last_offset, txn)));
        self.copy.write_if_above(STEP_BYTES).map(drop)
    }

    fn finish(&mut self) -> Result<(), DiskError> {
        // The old index also knows the transactions whose beginning no snapshot shows.
        let known = self.source.aborted_txns()?;
        let known = known.iter().filter(|txn| !self.is_full || txn.last_offset < self.end_offset);
        self.aborted_txns.extend(known.map(|txn| (txn.last_offset, *txn)));
        self.copy.set_aborted_txns(self.aborted_txns.values().copied().collect());
        self.copy.write_if_above(0)?;
        self.copy.finish()
    }
}

impl Drop for SegmentRepair {
    fn drop(&mut self) {
        // The next startup removes any files that cannot be removed now.
        drop(self.copy.discard());
    }
}

//! Recovering a log after a crash, by scanning its segments from the recovery point on.
//!
//! The log is truncated at the first batch that is incomplete or has a wrong CRC. Indexes, producer
//! state and leader epochs are rebuilt from the batches before it, which keep their offsets.
//! What follows is set aside, since a flipped bit looks like a torn write. But no write is torn once
//! it is flushed, so a corrupt batch there stays in the log, as it would after a clean shutdown.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::load::{LogLoader, rebuild_epochs};
use super::log::Log;
use super::producer_replay::rebuild_producers;
use super::set_aside::{CutLabel, SetAsideSegment};
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::FileKind;
use crate::optional_files::remove_if_exists;
use crate::segments::batch_reader::{RecoveryReader, ValidBatch};
use crate::segments::sealed_segment::SealedSegment;
use crate::segments::segment::ActiveSegment;
use crate::startup::foreign_records;
use crate::startup::startup_cleanup::{FoundSegment, PartitionDirListing};
use ottla_base::common::{EpochStarts, Offset};
use ottla_base::env::File;
use ottla_base::reached;
use ottla_protocol::batch::parse_txn_marker;

/// The size of a batch with a transaction's marker.
const MARKER_BYTES: usize = 78;

/// The bytes that follow the last valid batch of a recovered segment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SegmentTail {
    Empty,
    /// A partial or corrupt batch, as a crash leaves it. It is set aside under this label.
    Torn(CutLabel),
    /// Intact records that do not continue the log. They are moved to a stray file.
    Stray,
}

/// What a scan needs for the leader epochs that begin in gaps.
struct GapEpochs {
    /// A cut may have outdated the checkpoint, but not where the log has got a gap since.
    checkpointed: EpochStarts,
    /// Where the last batch so far ends. A gap may reach across segments.
    batches_end: Offset,
}

impl LogLoader {
    /// Opens the segments below the recovery point, and scans the one that contains it and all
    /// later ones. `has_epochs` says whether the leader epochs were loaded from their checkpoint.
    pub(super) fn recover(
        &self,
        log: &mut Log,
        listing: PartitionDirListing,
        has_epochs: bool,
        recovery_point: Offset,
    ) -> Result<(), DiskError> {
        let segments = &listing.segments;
        let durable_count = segments
            .partition_point(|segment| segment.base_offset <= recovery_point)
            .saturating_sub(1);
        self.open_durable_segments(log, &listing, durable_count)?;
        let scanned = &segments[durable_count..];
        let exact_from = self.state_file.state().epochs_exact_from.filter(|_| has_epochs);
        let mut gaps = GapEpochs {
            checkpointed: exact_from
                .map_or(EpochStarts::UNKNOWN, |from| EpochStarts::new(log.epochs.entries(), from)),
            batches_end: if has_epochs { scanned[0].base_offset } else { rebuild_epochs(log)? },
        };
        log.durability.begin_recovery(recovery_point);
        self.scan_segments(log, scanned, listing.snapshots, has_epochs, &mut gaps)?;
        log.durability.complete_recovery(log.end_offset);
        Ok(())
    }

    /// Scans `segments` and truncates the log at the first invalid batch.
    fn scan_segments(
        &self,
        log: &mut Log,
        segments: &[FoundSegment],
        mut snapshots: BTreeSet<Offset>,
        has_epochs: bool,
        gaps: &mut GapEpochs,
    ) -> Result<(), DiskError> {
        let files = &self.dir.files;
        let first = segments[0].base_offset;
        log.end_offset = log.end_offset.max(first);
        for offset in snapshots.split_off(&(first + 1)) {
            let path = self.location.segment_path(offset, FileKind::Snapshot);
            files.remove_file(&path).context("remove", &path)?;
        }
        let file = self.segment_files(first);
        let is_marked = has_epochs && self.skip_to_recovery_mark(log, &file)?;
        if is_marked {
            gaps.batches_end = log.end_offset;
        } else {
            log.verified_from = first;
            log.epochs.truncate_from_end(first);
            rebuild_producers(log, &self.partition_dir, &snapshots)?;
        }
        for (index, segment) in segments.iter().enumerate() {
            if index > 0 || !is_marked {
                let file = self.segment_files(segment.base_offset);
                log.active = ActiveSegment::empty(file, self.now_ms, log.random_jitter_ms());
            }
            let tail = self.recover_active(log, gaps)?;
            let later = &segments[index + 1..];
            let Some(next) = later.first().map(|it| it.base_offset) else { break };
            if tail != SegmentTail::Empty
                || next < log.end_offset
                || self.is_torn(log.end_offset, later)
            {
                for segment in later.iter().rev() {
                    self.discard_segment(log, *segment, tail)?;
                }
                let dir = self.location.dir();
                return files.sync_dir(&dir).context("sync", &dir);
            }
            self.seal_recovered(log, next)?;
        }
        Ok(())
    }

    /// Scans what follows the known part of the active segment, and truncates it to its valid batches.
    fn recover_active(
        &self,
        log: &mut Log,
        gaps: &mut GapEpochs,
    ) -> Result<SegmentTail, DiskError> {
        let file = log.active.file.clone();
        // No CRC covers a batch's offset, but without compaction any gap gives a wrong one away.
        // A mirror may get gaps at any time, from a source that was compacted in the past.
        let contiguous_from = match self.is_never_compacted() {
            true => Some(self.start_offset),
            false => self.contiguous_from().filter(|_| log.copy_id().is_none()),
        };
        let mut batches = RecoveryReader::new(&self.dir, &file, log.end_offset, contiguous_from)?
            .starting_at(log.active.size_bytes);
        self.index_batches(log, &mut batches, gaps)?;
        while self.keep_flushed_corruption(log, &mut batches)? {
            self.index_batches(log, &mut batches, gaps)?;
        }
        let valid_bytes = u64::from(log.active.size_bytes).min(batches.file_bytes());
        if valid_bytes == batches.file_bytes() {
            log.release_preallocation();
            return Ok(SegmentTail::Empty);
        }
        log.findings.has_cut_torn_write |= batches.has_met_bad_block();
        let path = file.path(FileKind::Log);
        if self.dir.has_snapshots {
            file.unshare()?;
        }
        let handle = file.open_log()?;
        let tail = if foreign_records::is_intact(&handle, valid_bytes).context("read", &path)? {
            foreign_records::copy_tail_to_stray(&self.dir, &path, valid_bytes)?;
            log.findings.has_cut_torn_write = true;
            distrust_last_gap(log);
            SegmentTail::Stray
        } else {
            SegmentTail::Torn(self.set_torn_tail_aside(log, &handle, valid_bytes)?)
        };
        handle.set_len(valid_bytes).context("truncate", &path)?;
        // Without this sync, a second crash could resurrect the truncated bytes after new appends.
        handle.sync_data().context("sync", &path)?;
        Ok(tail)
    }

    /// Makes the valid batches that come next a part of the log.
    fn index_batches(
        &self,
        log: &mut Log,
        batches: &mut RecoveryReader,
        gaps: &mut GapEpochs,
    ) -> Result<(), DiskError> {
        let interval_bytes = self.index_interval_bytes();
        let uncleaned_from = self.uncleaned_from().filter(|_| log.copy_id().is_none());
        while let Some(ValidBatch { header, bytes }) = batches.next()? {
            log.active.index_batch(&header, interval_bytes);
            if self.is_never_compacted() && log.epochs.latest() > Some(header.leader_epoch) {
                report_falling_epoch(log, header.base_offset);
                log.epochs.assign(header.leader_epoch, log.epochs.latest_start_offset());
            }
            let gap = gaps.batches_end..header.base_offset;
            log.assign_gap_epochs(gap, header.leader_epoch, &gaps.checkpointed);
            log.epochs.assign(header.leader_epoch, header.base_offset);
            gaps.batches_end = header.next_offset();
            // A recovery point can lie inside a batch, where no high watermark may stop. Batches
            // are flushed whole.
            if (header.base_offset + 1..header.next_offset()).contains(&log.durable_until()) {
                log.durability.note_synced_records(header.next_offset());
            }
            let marker = parse_txn_marker(&header, || Bytes::copy_from_slice(bytes));
            log.active.index_aborted_txn(log.producers.apply(&header, marker));
            let has_gap = header.base_offset > log.end_offset;
            log.findings.gap_before_last_batch = has_gap.then_some(log.end_offset);
            log.end_offset = header.next_offset();
            if uncleaned_from.is_some_and(|from| header.base_offset > from.max(self.start_offset)) {
                distrust_last_gap(log);
            }
        }
        Ok(())
    }

    /// Makes bad bytes a part of the log if they had been flushed and an intact batch follows. Returns
    /// whether it did. Another replica or the bucket then supplies them, and readers get an error.
    fn keep_flushed_corruption(
        &self,
        log: &mut Log,
        batches: &mut RecoveryReader,
    ) -> Result<bool, DiskError> {
        let (offset, byte) = (log.end_offset, log.active.size_bytes);
        let flushed_end = log.findings.flushed_end;
        if offset >= flushed_end {
            return Ok(false);
        }
        let Some(skipped) = batches.skip_corruption(flushed_end)? else { return Ok(false) };
        // Without its marker, a transaction would get the outcome of its producer's next one.
        let may_have_marker = skipped.header.is_none_or(|it| it.size_bytes() == MARKER_BYTES);
        if may_have_marker && log.producers.with_open_txns().next().is_some() {
            return Ok(false);
        }
        reached!("recovery past a corrupt batch");
        let reason =
            format!("at byte {byte}, the offsets {offset} to {} are bad", skipped.next_offset - 1);
        log.active.file.mark_corrupt(reason);
        log.active.skip_bad_bytes(skipped.size_bytes);
        log.end_offset = skipped.next_offset;
        log.verified_from = skipped.next_offset;
        log.set_damaged_from(Some(log.damaged_from().map_or(offset, |known| known.min(offset))));
        Ok(true)
    }

    fn seal_recovered(&self, log: &mut Log, next_base_offset: Offset) -> Result<(), DiskError> {
        log.active.seal_indexes(&self.dir.files)?;
        let file = log.active.file.clone();
        let size_bytes = log.active.size_bytes;
        let sealed = SealedSegment::new(file, size_bytes, next_base_offset)
            .with_max_timestamp(log.active.max_timestamp);
        Arc::make_mut(&mut log.sealed).push(Arc::new(sealed));
        log.end_offset = next_base_offset;
        log.producers.end_offset = next_base_offset;
        log.write_snapshot()
    }

    /// Returns whether a gap between `end_offset` and the `later` segments was caused by a crash.
    /// It was if offsets must be contiguous there, if no cleaner has come that far, or if all later
    /// segments are empty: compaction empties segments too, but never the last one.
    fn is_torn(&self, end_offset: Offset, later: &[FoundSegment]) -> bool {
        later[0].base_offset > end_offset
            && (self.gapless_from().is_some_and(|from| end_offset >= from)
                || later.iter().all(|it| it.size_bytes == 0))
    }

    /// From where the log has no gap, compacted or not, if that is known.
    pub(super) fn gapless_from(&self) -> Option<Offset> {
        self.contiguous_from().into_iter().chain(self.uncleaned_from()).min()
    }

    /// From where compaction has left no gap, if that is known. A pass stores both a
    /// checkpoint and [`Log::compacted_against`] before it begins, and earlier releases store only the former.
    fn uncleaned_from(&self) -> Option<Offset> {
        if self.written_by_kafka {
            return None;
        }
        let compacted_against = self.state_file.state().compacted_against?;
        Some(self.recovery_point?.max(compacted_against.until))
    }

    /// Takes a segment beyond the recovered end out of the log. After a torn batch it joins that
    /// batch's cut. A mere offset gap could also come from compaction, so then it becomes a stray.
    fn discard_segment(
        &self,
        log: &mut Log,
        found: FoundSegment,
        tail: SegmentTail,
    ) -> Result<(), DiskError> {
        let FoundSegment { base_offset, size_bytes, .. } = found;
        log.unlist_if_unflushed(base_offset)?;
        let files = &self.dir.files;
        let segment = self.segment_files(base_offset);
        let path = segment.path(FileKind::Log);
        if size_bytes == 0 {
            return segment.delete_now();
        }
        log.findings.has_cut_torn_write = true;
        if let SegmentTail::Torn(label) = tail {
            log.set_segment_aside(&segment, label)?;
            let to = segment.path(FileKind::Log);
            tracing::warn!(to = %to.display(), "keeping a segment beyond the recovered end of its log");
            return Ok(());
        }
        foreign_records::mark_stray(&self.dir, &path)?;
        if base_offset < log.end_offset {
            distrust_last_gap(log);
        }
        let paths = FileKind::LOG_AND_INDEXES.map(|kind| segment.path(kind));
        paths.iter().try_for_each(|path| remove_if_exists(files, path))
    }

    /// Copies the active segment's `handle` from `byte` on, before it is truncated there, and logs
    /// the cut. A full disk prevents the startup only if the bytes had been flushed.
    fn set_torn_tail_aside(
        &self,
        log: &mut Log,
        handle: &File,
        byte: u64,
    ) -> Result<CutLabel, DiskError> {
        let (segment, offset) = (log.active.file.clone(), log.end_offset);
        let path = segment.path(FileKind::Log);
        let was_flushed = offset < log.findings.flushed_end;
        let time_ms = log.new_cut_time(self.now_ms);
        let label = match was_flushed || self.high_watermark.is_some_and(|it| offset < it) {
            true => CutLabel::Committed { time_ms },
            false => CutLabel::Unconfirmed { time_ms },
        };
        let tail = SetAsideSegment { base_offset: offset, label };
        let is_blank = foreign_records::is_blank(handle, byte).context("read", &path)?;
        log.findings.has_cut_torn_write |= !is_blank;
        let kept_as = match is_blank {
            true => "nothing, it is all zeros".to_owned(),
            false => match log.set_tail_aside(&segment, byte, tail) {
                Err(error) if error.is_full() && !was_flushed => format!("nothing: {error}"),
                result => result?,
            },
        };
        let (file, cut_bytes) =
            (path.display(), handle.size_bytes().context("stat", &path)? - byte);
        match was_flushed {
            true => tracing::error!(
                %file, byte, cut_bytes, offset, kept_as,
                "flushed data is corrupt, truncating the log; records from this offset on are lost"
            ),
            false => {
                reached!("recovery of a torn write");
                tracing::warn!(%file, byte, cut_bytes, offset, kept_as, "truncating a torn write");
            }
        }
        Ok(label)
    }
}

/// No CRC covers a batch's leader epoch, and one that is too high would stop every follower at that
/// batch. So the segment of the batch before `offset` is marked for a repair.
fn report_falling_epoch(log: &Log, offset: Offset) {
    let previous = log.sealed.last().filter(|_| offset == log.active.base_offset());
    let file = previous.map_or(&log.active.file, |segment| &segment.file);
    file.mark_corrupt(format!("the leader epoch falls at offset {offset}"));
}

/// No CRC covers an offset, so a gap just before the last batch may be that batch's wrong offset: if no
/// cleaner has come that far, or if intact records that follow do not continue the log. The records
/// stay, for a replica that has no other to fetch them from.
fn distrust_last_gap(log: &mut Log) {
    let Some(gap) = log.findings.gap_before_last_batch else { return };
    log.set_damaged_from(Some(log.damaged_from().map_or(gap, |known| known.min(gap))));
}

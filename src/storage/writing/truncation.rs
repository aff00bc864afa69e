//! Shortening a log: at the start for DeleteRecords and retention, and at the end for `cut.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::leader_epochs::LeaderEpochs;
use super::log::Log;
use super::producer_replay::rebuild_producers;
use super::producer_state::ProducerTable;
use crate::error::{DiskError, IoContext, LogClientError, StorageError, unless_corrupt};
use crate::formats::file_names::{EPOCH_CHECKPOINT, FileKind, parse_segment_file};
use crate::optional_files::remove_if_exists;
use crate::segments::batch_reader::find_batch;
use crate::segments::sealed_segment::SealedSegment;
use crate::segments::segment::{ActiveSegment, SegmentIndexes};
use crate::segments::segment_files::SegmentFiles;
use crate::startup::reindex::{read_producers_at_base, rebuild_indexes};
use ottla_base::common::Offset;
use ottla_base::env::OpenMode;
use ottla_base::{invariant, reached};

/// The properties of a segment that retention decides on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentInfo {
    pub base_offset: Offset,
    /// The log end offset if this is the active segment.
    pub next_base_offset: Offset,
    pub size_bytes: u64,
    pub is_active: bool,
}

/// Segments that have left the log. They stay readable until their files are removed.
#[derive(Debug, Default)]
pub struct DeletedSegments(pub(crate) Vec<Arc<SegmentFiles>>);

impl DeletedSegments {
    pub(crate) fn new(segments: &[Arc<SealedSegment>]) -> Self {
        Self(segments.iter().map(|segment| segment.file.clone()).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Removes the files, ignoring those that were already removed with their partition directory.
    /// The caller first waits for `file.delete.delay.ms`.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn remove(&self) -> Result<(), DiskError> {
        self.0.iter().try_for_each(|segment| segment.remove())
    }
}

impl Log {
    /// Raises the log start offset and returns whether it moved. Segments below it remain until
    /// [`Log::delete_segments_below`].
    ///
    /// # Errors
    /// [`LogClientError::OffsetOutOfRange`] if `offset` is above the log end offset.
    pub fn advance_start_offset(&mut self, offset: Offset) -> Result<bool, StorageError> {
        let (start, end) = (self.start_offset, self.end_offset);
        if offset > end {
            return Err(LogClientError::OffsetOutOfRange { offset, start, end }.into());
        }
        self.raise_start_offset(offset);
        Ok(offset > start)
    }

    /// Like [`Self::advance_start_offset`], for an offset within the log.
    pub fn raise_start_offset(&mut self, offset: Offset) {
        invariant!(offset <= self.end_offset, "a log would start beyond its end");
        if offset > self.start_offset {
            self.set_start_offset(offset);
            self.epochs.truncate_from_start(offset);
            self.producers.remove_txns_below(offset);
        }
    }

    /// Lists the segments, oldest first. An empty active segment is omitted.
    pub fn segments(&self) -> Vec<SegmentInfo> {
        let sealed = self.sealed.iter().map(|segment| SegmentInfo {
            base_offset: segment.base_offset(),
            next_base_offset: segment.next_base_offset,
            size_bytes: u64::from(segment.size_bytes),
            is_active: false,
        });
        let active = SegmentInfo {
            base_offset: self.active.base_offset(),
            next_base_offset: self.end_offset,
            size_bytes: u64::from(self.active.size_bytes),
            is_active: true,
        };
        sealed.chain((active.size_bytes > 0).then_some(active)).collect()
    }

    /// Returns the largest timestamp (Unix milliseconds) of the segment at `base_offset`. As in
    /// Kafka, the file's modification time stands in if no record has one. Returns `None` if that
    /// is unknown too, or if there is no such segment.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn segment_largest_timestamp(&self, base_offset: Offset) -> Result<Option<i64>, DiskError> {
        let is_active = self.active.base_offset() == base_offset;
        let timestamp = if is_active {
            self.active.max_timestamp.timestamp
        } else {
            let index = self.sealed.binary_search_by_key(&base_offset, |s| s.base_offset());
            let Some(segment) = index.ok().and_then(|index| self.sealed.get(index)) else {
                return Ok(None);
            };
            segment.max_timestamp()?.timestamp
        };
        if timestamp >= 0 { Ok(Some(timestamp)) } else { self.segment_arrival_ms(base_offset) }
    }

    /// When the last record was written to the segment at `base_offset`, which must exist.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn segment_arrival_ms(&self, base_offset: Offset) -> Result<Option<i64>, DiskError> {
        let path = self.location.segment_path(base_offset, FileKind::Log);
        self.dir.files.modified_ms(&path).context("stat", &path)
    }

    /// Deletes the sealed segments that end at or below `offset`, and raises the log start offset
    /// to the first remaining one. The files are only renamed, so readers can continue until
    /// [`DeletedSegments::remove`].
    ///
    /// Deleting unflushed segments costs fsyncs: the snapshot that follows each one must be durable
    /// first, or a crash would lose the producer state.
    ///
    /// # Errors
    /// [`DiskError`]. Segments that were not renamed stay below the log start offset, for the next
    /// call. A transient error is not returned if some were, since their removal frees the disk.
    pub fn delete_segments_below(&mut self, offset: Offset) -> Result<DeletedSegments, DiskError> {
        let count = self.sealed.partition_point(|segment| segment.next_base_offset <= offset);
        if count == 0 {
            return Ok(DeletedSegments::default());
        }
        reached!("deletion of segments");
        self.sync_snapshots(count)?;
        let first = self.sealed.get(count).map_or(self.active.base_offset(), |it| it.base_offset());
        self.raise_start_offset(first);
        self.store_history()?;
        self.remove_first_segments(count)
    }

    pub(super) fn remove_first_segments(
        &mut self,
        count: usize,
    ) -> Result<DeletedSegments, DiskError> {
        self.unlist_segments(..self.sealed[count - 1].next_base_offset)?;
        let result = self.sealed[..count].iter().try_for_each(|segment| {
            segment.file.mark_deleted()?;
            segment.file.mark_snapshot_deleted()
        });
        let renamed = self.sealed.iter().take_while(|it| !it.file.is_in_log()).count();
        let deleted: Vec<_> = Arc::make_mut(&mut self.sealed).drain(..renamed).collect();
        self.durability.note_dir_change();
        self.location.set_deletion_unsynced();
        self.assert_invariants();
        match result {
            Err(error) if deleted.is_empty() || !error.is_transient() => Err(error),
            _ => Ok(DeletedSegments::new(&deleted)),
        }
    }

    /// Like [`Log::delete_segments_below`], with the active segment. A full disk leaves that one for
    /// the next call if others can go, whose space then takes the snapshot of the producers.
    ///
    /// # Errors
    /// Those of [`Log::delete_segments_below`] and [`Log::roll`].
    pub fn delete_all_segments(&mut self, now_ms: i64) -> Result<DeletedSegments, DiskError> {
        match self.roll(now_ms) {
            Err(error) if error.is_full() && self.sealed.is_empty() => {
                self.abandon_active(now_ms)?
            }
            Err(error) if error.is_full() => {}
            result => result?,
        }
        self.delete_segments_below(self.end_offset)
    }

    /// Rolls without writing a byte. The segment lacks its indexes, so the log starts after it.
    fn abandon_active(&mut self, now_ms: i64) -> Result<(), DiskError> {
        self.active.cut_partial_write(&self.dir.files)?;
        self.begin_next_segment(now_ms)?;
        self.raise_start_offset(self.end_offset);
        Ok(())
    }

    /// The base offset of the segment that holds `offset`, or of the first one.
    pub fn segment_base_for(&self, offset: Offset) -> Offset {
        if offset >= self.active.base_offset() {
            return self.active.base_offset();
        }
        let index = self.sealed.partition_point(|it| it.next_base_offset <= offset);
        self.sealed.get(index).map_or(self.active.base_offset(), |it| it.base_offset())
    }

    /// The base offset of the first sealed segment that was not flushed at `recovery_point` and ends
    /// before the next one begins. A roll leaves no gap and the cleaner takes only flushed segments,
    /// so a power loss has taken its end. Recovery keeps such a gap if it may be compaction's.
    pub(crate) fn find_unflushed_gap(
        &self,
        recovery_point: Offset,
    ) -> Result<Option<Offset>, DiskError> {
        for segment in self.sealed.iter().filter(|it| it.next_base_offset > recovery_point) {
            let is_whole = unless_corrupt(segment.reaches(segment.next_base_offset - 1))?;
            segment.file.close();
            if is_whole == Some(false) {
                return Ok(Some(segment.base_offset()));
            }
        }
        Ok(None)
    }

    /// Truncates the log to `offset`, or to the start of the batch that contains it, and rolls back
    /// the producer state and leader epochs. Returns whether anything was removed.
    ///
    /// # Errors
    /// [`DiskError`]; the log may then be partly truncated and must be reloaded.
    pub(crate) fn truncate_to(&mut self, offset: Offset, now_ms: i64) -> Result<bool, DiskError> {
        if offset >= self.end_offset {
            return Ok(false);
        }
        if offset < self.first_base_offset() {
            // Starting among evicted records would give up those before them.
            let is_evicted = self.history().is_some() && self.start_offset < offset;
            self.truncate_fully(if is_evicted { self.start_offset } else { offset }, now_ms)?;
            return Ok(true);
        }
        self.store_cut(offset)?;
        self.unshare_segment_at(offset)?;
        self.unlist_segments(offset..)?;
        self.preallocation = None;
        self.begin_cut();
        while self.active.base_offset() > offset {
            self.active.file.delete_now()?;
            self.reopen_last_sealed(offset, now_ms)?;
        }
        let active = &self.active;
        let from = active.position_before(offset);
        let mut position = 0;
        self.end_offset = offset;
        // A whole segment is cut without reading it, since it may be cut for being corrupt.
        if offset > active.base_offset() {
            let batch = find_batch(&active.file, from, active.size_bytes, offset)?;
            self.end_offset = batch.map_or(offset, |batch| batch.header.base_offset.min(offset));
            position = batch.map_or(active.size_bytes, |batch| batch.position);
        }
        self.shorten_listed_active(position)?;
        // Later segments that came back after a power loss would follow a hole.
        if self.durability.is_dir_unsynced() {
            self.sync_dir()?;
        }
        self.active.truncate(&self.dir.files, position, self.end_offset)?;
        self.verified_from = self.verified_from.min(self.end_offset);
        self.set_start_offset(self.start_offset.min(self.end_offset));
        self.durability.note_cut(self.active.base_offset(), self.end_offset);
        self.epochs.truncate_from_end(self.end_offset);
        self.lower_epochs_exact_from(self.end_offset);
        let snapshots = self.remove_snapshots_above(self.end_offset)?;
        self.sync_dir()?;
        rebuild_producers(self, &self.dir.files.dir(self.location.dir()), &snapshots)?;
        self.complete_cut();
        self.drop_txns_of_unknown_origin(now_ms)?;
        Ok(true)
    }

    /// Prepares the sealed segment that a cut at `offset` would make the active one.
    pub(super) fn unshare_segment_at(&self, offset: Offset) -> Result<(), DiskError> {
        let segment = self.sealed.iter().find(|segment| segment.next_base_offset > offset);
        segment.filter(|_| self.dir.has_snapshots).map_or(Ok(()), |it| it.file.unshare())
    }

    /// Removes all records and restarts the log at `offset`.
    ///
    /// # Errors
    /// [`DiskError`]; the log may then be partly truncated and must be reloaded.
    pub(crate) fn truncate_fully(&mut self, offset: Offset, now_ms: i64) -> Result<(), DiskError> {
        self.store_cut(0)?;
        self.unlist_segments(..)?;
        self.begin_cut();
        self.active.file.delete_now()?;
        let sealed = std::mem::take(&mut self.sealed);
        sealed.iter().rev().try_for_each(|segment| segment.file.delete_now())?;
        self.remove_snapshots_above(-1)?;
        // After a crash, the old checkpoint would name an epoch for the records before `offset`.
        let path = self.location.file_path(EPOCH_CHECKPOINT);
        remove_if_exists(&self.dir.files, &path)?;
        if self.history().is_some() {
            // With the new history, a startup would take the records before an old segment for lost.
            self.sync_dir()?;
            self.restart_history(offset);
            self.store_state()?;
        }
        self.preallocation = None;
        self.active = self.create_segment(offset, now_ms)?;
        self.start_offset = offset;
        self.end_offset = offset;
        self.durability.note_all_segments_replaced(offset);
        self.durability.note_all_snapshots_removed();
        self.epochs = LeaderEpochs::default();
        self.checkpointed_epochs = Some(LeaderEpochs::default());
        self.producers = ProducerTable::new(offset);
        self.complete_cut();
        self.sync_dir()?;
        self.lower_epochs_exact_from(0);
        Ok(())
    }

    /// Syncs the unflushed snapshots that follow the first `count` sealed segments.
    fn sync_snapshots(&mut self, count: usize) -> Result<(), DiskError> {
        let end_offsets = self.sealed[..count].iter().map(|segment| segment.next_base_offset);
        let unsynced: Vec<_> = end_offsets
            .filter(|offset| self.durability.unsynced_snapshots().contains(offset))
            .collect();
        for offset in &unsynced {
            let path = self.location.segment_path(*offset, FileKind::Snapshot);
            let file = self.dir.files.open(&path, OpenMode::ReadWrite).context("open", &path)?;
            file.sync_data().context("sync", &path)?;
        }
        if unsynced.is_empty() {
            return Ok(());
        }
        self.sync_dir()?;
        self.durability.note_synced_snapshots(&unsynced);
        Ok(())
    }

    /// Syncs the partition directory, so that a crash cannot resurrect removed files.
    pub(super) fn sync_dir(&mut self) -> Result<(), DiskError> {
        let dir = self.location.dir();
        let synced = self.dir.fd_cache.open_with_eviction(|| self.dir.files.sync_dir(&dir));
        synced.context("sync", &dir)?;
        self.durability.note_dir_sync();
        Ok(())
    }

    /// Makes the last sealed segment the active one. It is not read if it has nothing below
    /// `cut_offset`, since it may be cut for being corrupt.
    pub(super) fn reopen_last_sealed(
        &mut self,
        cut_offset: Offset,
        now_ms: i64,
    ) -> Result<(), DiskError> {
        let Some(last) = Arc::make_mut(&mut self.sealed).pop() else {
            return Err(DiskError::corrupt(&self.location.dir(), "no segment is left to truncate"));
        };
        // The index files will be rewritten, so no mapping of them may stay cached.
        last.file.close_indexes();
        self.durability.note_dir_change();
        let files = &self.dir.files;
        let jitter_ms = self.random_jitter_ms();
        self.end_offset = last.next_base_offset;
        if last.base_offset() >= cut_offset {
            self.active = ActiveSegment::empty(last.file.clone(), now_ms, jitter_ms);
            return Ok(());
        }
        let indexes =
            SegmentIndexes::read(&files.dir(self.location.dir()), &last.file, last.size_bytes)?;
        self.active = match indexes {
            Some(indexes) => {
                let file = last.file.clone();
                ActiveSegment::with_indexes(file, last.size_bytes, indexes, now_ms, jitter_ms)
            }
            None => {
                let interval_bytes = self.config.load().index_interval_bytes;
                let mut producers = read_producers_at_base(&last.file)?;

                rebuild_indexes(
                    files,
                    &last.file,
                    last.size_bytes,
                    &mut producers,
                    interval_bytes,
                    now_ms,
                )?
                .into_complete()?
            }
        };
        Ok(())
    }

    /// Removes the snapshots above `offset` and returns the offsets of the remaining ones.
    fn remove_snapshots_above(&self, offset: Offset) -> Result<BTreeSet<Offset>, DiskError> {
        let files = &self.dir.files;
        let dir = self.location.dir();
        let mut retained = BTreeSet::new();
        for entry in files.list(&dir).context("list", &dir)? {
            match parse_segment_file(&entry.name) {
                Some((snapshot, FileKind::Snapshot)) if snapshot <= offset => {
                    retained.insert(snapshot);
                }
                Some((_, FileKind::Snapshot)) => {
                    let path = dir.join(&entry.name);
                    files.remove_file(&path).context("remove", &path)?;
                }
                _ => {}
            }
        }
        Ok(retained)
    }
}

//! Rebuilding a segment's missing or corrupt indexes from its batches.

use std::sync::Arc;

use bytes::Bytes;

use crate::error::DiskError;
use crate::formats::file_names::FileKind;
use crate::formats::producer_snapshot;
use crate::formats::txn_index::{self, AbortedTxn};
use crate::optional_files::read_if_exists;
use crate::segments::batch_reader::{for_each_header, read_batch};
use crate::segments::segment::ActiveSegment;
use crate::segments::segment_files::SegmentFiles;
use crate::writing::producer_state::ProducerTable;
use ottla_base::common::Offset;
use ottla_base::env::Files;
use ottla_protocol::batch::{BatchHeader, parse_txn_marker};

/// A segment whose indexes were rebuilt in memory.
pub(crate) struct ReindexedSegment {
    pub segment: ActiveSegment,
    /// The corrupt header at which indexing stopped, if any.
    corruption: Option<DiskError>,
}

impl ReindexedSegment {
    /// Returns the segment if it was indexed to its end, as appending to it requires.
    pub(crate) fn into_complete(self) -> Result<ActiveSegment, DiskError> {
        self.corruption.map_or(Ok(self.segment), Err)
    }
}

/// Indexes a segment up to the first corrupt header, and returns that corruption along with it.
/// `producers` must be the state at the base offset, and is advanced to the segment's end.
///
/// # Errors
/// Any [`DiskError`] other than corruption.
pub(crate) fn rebuild_indexes(
    files: &Files,
    file: &Arc<SegmentFiles>,
    size_bytes: u32,
    producers: &mut ProducerTable,
    interval_bytes: u32,
    now_ms: i64,
) -> Result<ReindexedSegment, DiskError> {
    file.close_indexes();
    let mut segment = ActiveSegment::empty(file.clone(), now_ms, 0);
    let corruption = for_each_header(file, size_bytes, |position, header| {
        segment.index_batch(header, interval_bytes);
        match replay_batch(producers, file, position, header) {
            // Batches after a corrupt marker are still indexed: retention needs their timestamps.
            Err(error) if error.is_corruption() => {}
            aborted => segment.index_aborted_txn(aborted?),
        }
        Ok(())
    })?;
    // Prefer a valid transaction index: it also covers batches since compacted or corrupted.
    let stored = read_if_exists(files, &file.path(FileKind::TxnIndex))?;
    let stored = stored.and_then(|bytes| txn_index::decode(&bytes));
    if let Some(stored) = stored.filter(|stored| !stored.is_empty()) {
        segment.aborted_txns = Arc::new(stored);
    }
    Ok(ReindexedSegment { segment, corruption })
}

/// Applies the batches from the offset `from` to the first corrupt header to `producers`, and returns the
/// transactions that they abort.
pub(crate) fn replay_segment(
    producers: &mut ProducerTable,
    file: &Arc<SegmentFiles>,
    size_bytes: u32,
    from: Offset,
) -> Result<Vec<AbortedTxn>, DiskError> {
    let mut aborted = Vec::new();
    for_each_header(file, size_bytes, |position, header| {
        if header.base_offset >= from && header.has_producer_id() {
            aborted.extend(replay_batch(producers, file, position, header)?);
        }
        Ok(())
    })?;
    Ok(aborted)
}

/// Reads the producer snapshot at a segment's base offset, unless it is missing or corrupt.
pub(crate) fn find_producers_at_base(
    file: &SegmentFiles,
) -> Result<Option<ProducerTable>, DiskError> {
    let entries = file.read_snapshot()?.and_then(|bytes| producer_snapshot::decode(&bytes));
    Ok(entries.map(|it| ProducerTable::restored(file.base_offset, it)))
}

/// Like [`find_producers_at_base`], but a missing or corrupt snapshot counts as empty.
pub(crate) fn read_producers_at_base(file: &SegmentFiles) -> Result<ProducerTable, DiskError> {
    Ok(find_producers_at_base(file)?.unwrap_or_else(|| ProducerTable::new(file.base_offset)))
}

/// Applies the batch at `position` to `producers`, and returns the transaction it aborts, if any.
fn replay_batch(
    producers: &mut ProducerTable,
    file: &Arc<SegmentFiles>,
    position: u32,
    header: &BatchHeader,
) -> Result<Option<AbortedTxn>, DiskError> {
    let control = match header.is_control() {
        true => read_batch(file, position, header)?,
        false => Bytes::new(),
    };
    Ok(producers.apply(header, parse_txn_marker(header, || control)))
}

//! Making the indexes of a segment anew from its batches, where one is missing or damaged.

use std::sync::Arc;

use bytes::Bytes;

use super::error::DiskError;
use super::fd_cache::SegmentFiles;
use super::log::parse_txn_marker;
use super::log_dir::read_if_exists;
use super::names::FileKind;
use super::producer_state::ProducerTable;
use super::segment::{ActiveSegment, BatchBounds};
use super::snapshot;
use super::txn_index::{self, AbortedTxn};
use super::walk::{for_each_header, read_batch};
use crate::env::Files;
use crate::protocol::batch::BatchHeader;

/// Indexes a segment as far as its headers can be read, and returns what is wrong there.
/// - `producers`: as they are at the segment's base; they are taken on to its end.
///
/// # Errors
/// [`DiskError`] other than damage.
pub(super) fn rebuild_indexes(
    files: &Files,
    (file, size_bytes): (&Arc<SegmentFiles>, u32),
    producers: &mut ProducerTable,
    interval_bytes: u32,
    now_ms: i64,
) -> Result<(ActiveSegment, Option<DiskError>), DiskError> {
    file.close_indexes();
    let mut segment = ActiveSegment::empty(file.clone(), now_ms, 0);
    let damage = for_each_header(file, size_bytes, |position, header| {
        segment.index_batch(&BatchBounds::from(header), header.size_bytes() as u32, interval_bytes);
        match replay_batch(producers, file, position, header) {
            // What follows a damaged marker is indexed all the same: retention goes by its time.
            Err(error) if error.is_corruption() => {}
            aborted => segment.index_aborted_txn(aborted?),
        }
        Ok(())
    })?;
    // A sound file knows more than the batches do once some are compacted away or damaged.
    let written = read_if_exists(files, &file.path(FileKind::TxnIndex))?;
    let written = written.and_then(|bytes| txn_index::decode(&bytes));
    if let Some(written) = written.filter(|written| !written.is_empty()) {
        segment.aborted_txns = Arc::new(written);
    }
    Ok((segment, damage))
}

/// Finds the aborted transactions of a sealed segment in its batches.
///
/// # Errors
/// [`DiskError`].
pub(super) fn rebuild_aborted_txns(
    files: &Files,
    file: &Arc<SegmentFiles>,
    size_bytes: u32,
) -> Result<Vec<AbortedTxn>, DiskError> {
    let mut producers = read_producers_at_base(files, file)?;
    let mut aborted = Vec::new();
    for_each_header(file, size_bytes, |position, header| {
        aborted.extend(replay_batch(&mut producers, file, position, header)?);
        Ok(())
    })?;
    Ok(aborted)
}

/// The producers in the snapshot at a segment's base; none where it is missing or damaged.
pub(super) fn read_producers_at_base(
    files: &Files,
    file: &SegmentFiles,
) -> Result<ProducerTable, DiskError> {
    let mut producers = ProducerTable::new(file.base_offset);
    let known = read_if_exists(files, &file.path(FileKind::Snapshot))?;
    let known = known.and_then(|bytes| snapshot::decode(&bytes)).unwrap_or_default();
    known.into_iter().for_each(|(id, producer)| producers.restore(id, producer));
    Ok(producers)
}

/// Tells `producers` of the batch at `position`, and returns the transaction that it aborts.
pub(super) fn replay_batch(
    producers: &mut ProducerTable,
    file: &Arc<SegmentFiles>,
    position: u32,
    header: &BatchHeader,
) -> Result<Option<AbortedTxn>, DiskError> {
    let control = match header.is_control() {
        true => read_batch(file, position, header)?,
        false => Bytes::new(),
    };
    let ended = producers.apply(header, parse_txn_marker(header, || control));
    Ok(ended.and_then(|(ended, stable)| AbortedTxn::from_completed(&ended, stable)))
}

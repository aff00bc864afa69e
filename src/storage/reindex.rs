//! Making the indexes of a segment anew from its batches, where one is missing or damaged.

use std::sync::Arc;

use bytes::Bytes;

use super::error::DiskError;
use super::fd_cache::SegmentFile;
use super::log::marker_of;
use super::log_dir::read;
use super::names::Kind;
use super::producer_state::Producers;
use super::segment::{ActiveSegment, Appending};
use super::snapshot;
use super::txn_index::{self, AbortedTxn};
use super::walk::{each_header, read_batch};
use crate::env::Files;
use crate::protocol::batch::BatchHeader;

/// Indexes a segment as far as its headers can be read, and returns what is wrong there.
/// - `producers`: as they are at the segment's base; they are taken on to its end.
///
/// # Errors
/// [`DiskError`] other than damage.
pub(super) fn index_anew(
    files: &Files,
    (file, size_bytes): (&Arc<SegmentFile>, u32),
    producers: &mut Producers,
    interval_bytes: u32,
    now_ms: i64,
) -> Result<(ActiveSegment, Option<DiskError>), DiskError> {
    file.forget_indexes();
    let mut segment = ActiveSegment::empty(file.clone(), now_ms, 0);
    let damage = each_header(file, size_bytes, |position, header| {
        segment.note(&Appending::from(header), header.size_bytes() as u32, interval_bytes);
        match replay_batch(producers, file, position, header) {
            // What follows a damaged marker is indexed all the same: retention goes by its time.
            Err(error) if error.is_corruption() => {}
            aborted => segment.note_aborted(aborted?),
        }
        Ok(())
    })?;
    // A sound file knows more than the batches do once some are compacted away or damaged.
    let written = read(files, &file.path(Kind::TxnIndex))?;
    let written = written.and_then(|bytes| txn_index::decode(&bytes));
    if let Some(written) = written.filter(|written| !written.is_empty()) {
        segment.aborted = Arc::new(written);
    }
    Ok((segment, damage))
}

/// Finds the aborted transactions of a sealed segment in its batches.
///
/// # Errors
/// [`DiskError`].
pub(super) fn aborted_anew(
    files: &Files,
    file: &Arc<SegmentFile>,
    size_bytes: u32,
) -> Result<Vec<AbortedTxn>, DiskError> {
    let mut producers = producers_before(files, file)?;
    let mut aborted = Vec::new();
    each_header(file, size_bytes, |position, header| {
        aborted.extend(replay_batch(&mut producers, file, position, header)?);
        Ok(())
    })?;
    Ok(aborted)
}

/// The producers in the snapshot at a segment's base; none where it is missing or damaged.
pub(super) fn producers_before(files: &Files, file: &SegmentFile) -> Result<Producers, DiskError> {
    let mut producers = Producers::at(file.base_offset);
    let known = read(files, &file.path(Kind::Snapshot))?;
    let known = known.and_then(|bytes| snapshot::decode(&bytes)).unwrap_or_default();
    known.into_iter().for_each(|(id, producer)| producers.restore(id, producer));
    Ok(producers)
}

/// Tells `producers` of the batch at `position`, and returns the transaction that it aborts.
pub(super) fn replay_batch(
    producers: &mut Producers,
    file: &Arc<SegmentFile>,
    position: u32,
    header: &BatchHeader,
) -> Result<Option<AbortedTxn>, DiskError> {
    let control = match header.is_control() {
        true => read_batch(file, position, header)?,
        false => Bytes::new(),
    };
    let ended = producers.apply(header, marker_of(header, || control));
    Ok(ended.and_then(|(ended, stable)| AbortedTxn::of(&ended, stable)))
}

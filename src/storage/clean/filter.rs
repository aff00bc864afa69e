//! Kafka's compaction rules: which batches and records the cleaner retains.

use bytes::Bytes;

use super::offset_map::OffsetMap;
use super::transactions::{CleanerTxnTracker, MarkerDecision};
use super::view::LastRecords;
use crate::formats::txn_index::AbortedTxn;
use ottla_base::common::Offset;
use ottla_protocol::batch::{
    BatchError, BatchHeader, EndTxnMarker, Record, RecordScanner, RecordSummary, build_empty_batch,
    records, retain_records,
};

/// The inputs and counters for filtering the batches of one cleaner pass.
pub(super) struct BatchFilter<'a> {
    pub map: &'a OffsetMap,
    pub txns: CleanerTxnTracker,
    pub last_records: &'a LastRecords,
    /// The end of the pass (exclusive). The header of the last batch below it is always retained,
    /// so that the cleaned range still ends at this offset.
    pub end_offset: Offset,
    pub now_ms: i64,
    /// The latest delete horizon that counts as past.
    pub expired_until_ms: i64,
    pub delete_retention_ms: i64,
    pub purgeable_end: Offset,
    /// The offset after the last tombstone or marker that has expired and was removed, or 0.
    pub purged_below: Offset,
    pub purges_withheld: u64,
    pub records_read: u64,
    pub records_retained: u64,
    /// The number of records dropped for having no key. A topic can contain such records if it was
    /// not always compacted.
    pub keyless_records: u64,
}

/// How a batch is copied to the cleaned segment.
pub(super) enum BatchRetention {
    Discard,
    Unchanged,
    Rewritten(BatchHeader, Bytes),
}

/// The decision on one batch, with the transaction index entry that it requires, if any.
pub(super) struct FilteredBatch {
    pub retention: BatchRetention,
    pub aborted_txn: Option<AbortedTxn>,
}

impl BatchFilter<'_> {
    /// Filters the next batch; `bytes` includes its header. Batches must arrive in offset order.
    ///
    /// # Errors
    /// [`BatchError`] if the batch cannot be decoded.
    pub(super) fn filter_batch(
        &mut self,
        header: &BatchHeader,
        bytes: &Bytes,
    ) -> Result<FilteredBatch, BatchError> {
        let (can_discard, aborted_txn) = self.track_transactions(header, bytes)?;
        let horizon = header.delete_horizon();
        let is_past_horizon = horizon.is_some_and(|horizon| horizon <= self.expired_until_ms);
        let discard_records = can_discard
            && (!header.is_control()
                || is_past_horizon
                    && (header.records_count == 0 || self.purge(header.last_offset())));
        let retain_header =
            self.last_records.is_last(header) || header.next_offset() == self.end_offset;
        self.records_read += header.records_count.max(0) as u64;
        if discard_records && !retain_header {
            return Ok(FilteredBatch { retention: BatchRetention::Discard, aborted_txn });
        }
        let mut retained = Vec::new();
        let mut has_tombstones = false;
        if !discard_records {
            let mut scan = RecordScanner::new(bytes)?;
            while let Some(record) = scan.next_summary()? {
                let retain = header.is_control() || self.should_retain(&record, is_past_horizon);
                has_tombstones |= retain && record.is_tombstone;
                retained.push(retain);
            }
        }
        let retained_count = retained.iter().filter(|retain| **retain).count();
        self.records_retained += retained_count as u64;
        let is_obsolete_marker = header.is_control() && can_discard;
        let sets_horizon = (has_tombstones || is_obsolete_marker) && horizon.is_none();
        let retention = match retained_count {
            0 if retain_header => {
                let (header, bytes) = build_empty_batch(header);
                BatchRetention::Rewritten(header, bytes)
            }
            0 => BatchRetention::Discard,
            all if all as i64 == i64::from(header.records_count) && !sets_horizon => {
                BatchRetention::Unchanged
            }
            _ => {
                let new_horizon =
                    sets_horizon.then(|| self.now_ms.saturating_add(self.delete_retention_ms));
                let (header, bytes) = retain_records(bytes, &retained, new_horizon.or(horizon))?;
                BatchRetention::Rewritten(header, bytes)
            }
        };
        Ok(FilteredBatch { retention, aborted_txn })
    }

    /// Updates the transaction tracker. Returns whether the batch is discardable (aborted data or
    /// an obsolete marker), and the transaction index entry for a retained abort marker.
    fn track_transactions(
        &mut self,
        header: &BatchHeader,
        bytes: &Bytes,
    ) -> Result<(bool, Option<AbortedTxn>), BatchError> {
        if !header.is_control() {
            return Ok((self.txns.observe_data(header), None));
        }
        let MarkerDecision { can_discard, aborted_txn } = match parse_control_batch(bytes)? {
            ControlBatch::Marker(marker) => self.txns.observe_marker(header, Some(marker)),
            ControlBatch::Emptied => self.txns.observe_marker(header, None),
            ControlBatch::Other => MarkerDecision { can_discard: false, aborted_txn: None },
        };
        Ok((can_discard, aborted_txn))
    }

    fn should_retain(&mut self, record: &RecordSummary<'_>, is_past_horizon: bool) -> bool {
        if record.offset > self.map.latest_offset() {
            return true;
        }
        let Some(key) = record.key else {
            self.keyless_records += 1;
            return false;
        };
        let is_newest = self.map.get(key).is_none_or(|newest| record.offset >= newest);
        is_newest && !(record.is_tombstone && is_past_horizon && self.purge(record.offset))
    }

    /// Returns whether the expired tombstone or marker at `offset` is removed.
    fn purge(&mut self, offset: Offset) -> bool {
        let may_purge = offset < self.purgeable_end;
        match may_purge {
            true => self.purged_below = offset + 1,
            false => self.purges_withheld += 1,
        }
        may_purge
    }
}

/// The content of a control batch.
pub(super) enum ControlBatch {
    Marker(EndTxnMarker),
    /// An earlier pass removed the record and retained only the header.
    Emptied,
    Other,
}

/// Classifies a control batch by its first record.
///
/// # Errors
/// [`BatchError`] if the record cannot be decoded.
pub(super) fn parse_control_batch(batch: &Bytes) -> Result<ControlBatch, BatchError> {
    let Some(record) = records(batch).next() else { return Ok(ControlBatch::Emptied) };
    let Record { key, value, .. } = record?;
    let marker = key.zip(value).and_then(|(key, value)| EndTxnMarker::parse(&key, &value));
    Ok(marker.map_or(ControlBatch::Other, ControlBatch::Marker))
}

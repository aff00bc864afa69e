//! What stays of one batch: Kafka's rules of compaction, record by record.

use bytes::Bytes;

use super::offset_map::OffsetMap;
use super::transactions::{CleanerTxnTracker, MarkerDecision};
use super::view::LastRecords;
use crate::common::Offset;
use crate::protocol::batch::{
    BatchError, BatchHeader, EndTxnMarker, Record, RecordScanner, RecordSummary, build_empty_batch,
    records, retain_records,
};
use crate::storage::txn_index::AbortedTxn;

/// What a pass decides by.
pub(super) struct BatchFilter<'a> {
    pub map: &'a OffsetMap,
    pub txns: CleanerTxnTracker,
    /// Whose batches are the last ones of their producers.
    pub last_records: &'a LastRecords,
    /// Where the pass ends: the last batch before it stays, so that the offsets below it do.
    pub end_offset: Offset,
    pub now_ms: i64,
    pub delete_retention_ms: i64,
    /// Records seen so far.
    pub records_read: u64,
    pub records_retained: u64,
    /// Without a key: what a topic that was not always compacted may hold.
    pub keyless_records: u64,
}

/// What stays of a batch.
pub(super) enum BatchRetention {
    Discard,
    Unchanged,
    Rewritten(BatchHeader, Bytes),
}

/// What stays, and what the transaction index of its segment gets.
pub(super) struct FilteredBatch {
    pub retention: BatchRetention,
    pub aborted_txn: Option<AbortedTxn>,
}

impl BatchFilter<'_> {
    /// Judges the next batch; they must come in order.
    /// - `bytes`: the whole batch.
    ///
    /// # Errors
    /// [`BatchError`]: it cannot be read.
    pub(super) fn filter_batch(
        &mut self,
        header: &BatchHeader,
        bytes: &Bytes,
    ) -> Result<FilteredBatch, BatchError> {
        let (can_go, entry) = self.track_transactions(header, bytes)?;
        let horizon = header.delete_horizon();
        let is_over = horizon.is_some_and(|horizon| horizon <= self.now_ms);
        let goes_whole = can_go && (is_over || !header.is_control());
        let header_stays =
            self.last_records.is_last(header) || header.next_offset() == self.end_offset;
        self.records_read += header.records_count.max(0) as u64;
        if goes_whole && !header_stays {
            return Ok(FilteredBatch { retention: BatchRetention::Discard, aborted_txn: entry });
        }
        let (mut verdicts, mut has_tombstones) = (Vec::new(), false);
        if !goes_whole {
            let mut scan = RecordScanner::new(bytes)?;
            while let Some(record) = scan.next_summary()? {
                let stays = header.is_control() || self.should_retain(&record, is_over);
                has_tombstones |= stays && record.is_tombstone;
                verdicts.push(stays);
            }
        }
        let kept_count = verdicts.iter().filter(|stays| **stays).count();
        self.records_retained += kept_count as u64;
        let ends_nothing = header.is_control() && can_go;
        let begins_horizon = (has_tombstones || ends_nothing) && horizon.is_none();
        let kept = match kept_count {
            0 if header_stays => {
                let (header, bytes) = build_empty_batch(header);
                BatchRetention::Rewritten(header, bytes)
            }
            0 => BatchRetention::Discard,
            all if all as i64 == i64::from(header.records_count) && !begins_horizon => {
                BatchRetention::Unchanged
            }
            _ => {
                let new =
                    begins_horizon.then(|| self.now_ms.saturating_add(self.delete_retention_ms));
                let (header, bytes) = retain_records(bytes, &verdicts, new.or(horizon))?;
                BatchRetention::Rewritten(header, bytes)
            }
        };
        Ok(FilteredBatch { retention: kept, aborted_txn: entry })
    }

    /// Whether the batch may go for its transaction's sake.
    fn track_transactions(
        &mut self,
        header: &BatchHeader,
        bytes: &Bytes,
    ) -> Result<(bool, Option<AbortedTxn>), BatchError> {
        if !header.is_control() {
            return Ok((self.txns.observe_data(header), None));
        }
        let MarkerDecision { can_discard: can_go, aborted_txn: entry } =
            match parse_control_batch(bytes)? {
                ControlBatch::Marker(marker) => self.txns.observe_marker(header, Some(marker)),
                ControlBatch::Emptied => self.txns.observe_marker(header, None),
                ControlBatch::Other => MarkerDecision { can_discard: false, aborted_txn: None },
            };
        Ok((can_go, entry))
    }

    /// - `is_over`: the batch's delete horizon has passed.
    fn should_retain(&mut self, record: &RecordSummary<'_>, is_over: bool) -> bool {
        if record.offset > self.map.latest_offset() {
            return true;
        }
        let Some(key) = record.key else {
            self.keyless_records += 1;
            return false;
        };
        let is_newest = self.map.get(key).is_none_or(|newest| record.offset >= newest);
        is_newest && (!record.is_tombstone || !is_over)
    }
}

/// What a control batch is.
pub(super) enum ControlBatch {
    Marker(EndTxnMarker),
    /// Compaction took its record.
    Emptied,
    Other,
}

/// # Errors
/// [`BatchError`]: it cannot be read.
pub(super) fn parse_control_batch(batch: &Bytes) -> Result<ControlBatch, BatchError> {
    let Some(record) = records(batch).next() else { return Ok(ControlBatch::Emptied) };
    let Record { key, value, .. } = record?;
    let marker = key.zip(value).and_then(|(key, value)| EndTxnMarker::parse(&key, &value));
    Ok(marker.map_or(ControlBatch::Other, ControlBatch::Marker))
}

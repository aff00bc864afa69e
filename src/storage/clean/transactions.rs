//! Transaction tracking during a cleaner pass: which batches were aborted, and which markers can be
//! discarded because no data of their transaction remains.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use crate::error::DiskError;
use crate::formats::txn_index::AbortedTxn;
use crate::reading::view::LogView;
use crate::segments::batch_reader::HeaderReader;
use ottla_base::common::{CompactSort, Offset, ProducerId};
use ottla_protocol::batch::{BatchHeader, EndTxnMarker};

/// The open transactions at the cleaner's current position in the log.
pub(super) struct CleanerTxnTracker {
    /// The aborted transactions not yet reached, by descending first offset.
    upcoming_aborted: Vec<AbortedTxn>,
    /// The open transactions that will abort, and whether a batch of each has been observed.
    open_aborted: HashMap<ProducerId, (AbortedTxn, bool)>,
    open_committed: HashSet<ProducerId>,
}

/// The decision on one transaction marker.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct MarkerDecision {
    /// No data of the marker's transaction remains.
    pub can_discard: bool,
    /// The entry for the transaction index of the cleaned segment.
    pub aborted_txn: Option<AbortedTxn>,
}

impl CleanerTxnTracker {
    /// `aborted` lists the aborted transactions that overlap the range to be read.
    pub(super) fn new(mut aborted: Vec<AbortedTxn>) -> Self {
        aborted.compact_sort_by_key(|txn| std::cmp::Reverse(txn.first_offset));
        Self {
            upcoming_aborted: aborted,
            open_aborted: HashMap::new(),
            open_committed: HashSet::new(),
        }
    }

    /// Records a data batch and returns whether it belongs to an aborted transaction.
    pub(super) fn observe_data(&mut self, header: &BatchHeader) -> bool {
        self.open_aborted_up_to(header.last_offset());
        if !header.is_transactional() {
            return false;
        }
        if let Some((_, has_data)) = self.open_aborted.get_mut(&header.producer_id) {
            *has_data = true;
            return true;
        }
        self.open_committed.insert(header.producer_id);
        false
    }

    /// Records a control batch. `marker` is `None` if an earlier pass emptied the batch.
    pub(super) fn observe_marker(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTxnMarker>,
    ) -> MarkerDecision {
        self.open_aborted_up_to(header.last_offset());
        let Some(marker) = marker else {
            return MarkerDecision { can_discard: true, aborted_txn: None };
        };
        if marker.commit {
            let can_discard = !self.open_committed.remove(&header.producer_id);
            return MarkerDecision { can_discard, aborted_txn: None };
        }
        match self.open_aborted.remove(&header.producer_id) {
            Some((txn, true)) => MarkerDecision { can_discard: false, aborted_txn: Some(txn) },
            Some((_, false)) | None => MarkerDecision { can_discard: true, aborted_txn: None },
        }
    }

    /// The offset after the last marker of the transactions that are open, or that write in `segment`.
    pub(super) fn markers_end(
        self,
        log: &LogView,
        segment: Range<Offset>,
    ) -> Result<Offset, DiskError> {
        let mut open = self.open_committed;
        open.extend(self.open_aborted.into_keys());
        let mut end_offset = segment.end;
        for index in log.segment_index(segment.start)..log.segment_count() {
            let view = log.segment(index);
            let is_later = view.file.base_offset >= segment.end;
            if is_later && open.is_empty() {
                break;
            }
            let mut headers = HeaderReader::new(view.file, 0, view.size_bytes)?;
            while !(is_later && open.is_empty())
                && let Some((_, header)) = headers.next()?
            {
                if header.is_control() {
                    if open.remove(&header.producer_id) {
                        // No CRC covers an offset.
                        end_offset =
                            end_offset.max(header.next_offset().min(view.next_base_offset));
                    }
                } else if header.is_transactional() && !is_later {
                    open.insert(header.producer_id);
                }
            }
        }
        Ok(end_offset)
    }

    fn open_aborted_up_to(&mut self, offset: Offset) {
        while let Some(txn) = self.upcoming_aborted.pop_if(|txn| txn.first_offset <= offset) {
            self.open_aborted.entry(txn.producer_id).or_insert((txn, false));
        }
    }
}

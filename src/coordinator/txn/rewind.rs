//! What a restore leaves of a transactional id: its last commit that came back whole, so that Flink can
//! repeat it. For all else the id is unknown, and that error stops a client whose records are lost (D49).

use std::collections::BTreeMap;

use super::error::TxnError;
use super::record::TxnRecord;
use super::state::TxnMetadata;
use super::types::{EndTxnParams, ProducerIdAndEpoch, TxnState};
use ottla_base::common::{Offset, ProducerId, TransactionalId};
use ottla_base::machine::{JournalRecord, Record};
use ottla_protocol::records::txn::MarkerEnd;

/// The previous producer id of a restored id, whose producer has the epoch with which it committed.
const RESTORED: ProducerId = ProducerId(-3);

impl TxnMetadata {
    pub(super) fn is_restored(&self) -> bool {
        self.previous_producer_id == RESTORED
    }

    /// Answers an EndTxn for a restored id. Flink goes on after `ProducerFenced`, so not even an earlier
    /// epoch gets that: compaction may have taken the record that shows its commit to be lost.
    pub(super) fn check_repeated_commit(&self, request: &EndTxnParams) -> Result<(), TxnError> {
        let is_repeated = request.commit && request.producer == self.producer;
        if is_repeated { Ok(()) } else { Err(TxnError::InvalidProducerIdMapping) }
    }
}

/// Where the bucket ends for a topic's partition, or `None` if the restored cluster lacks that.
type UploadedEnd<'a> = &'a (dyn Fn(&str, i32) -> Option<Offset> + Sync);

/// Reads a shard's journal, and gives the records that take each id back.
pub struct TxnRewind<'a> {
    uploaded_end: UploadedEnd<'a>,
    ids: BTreeMap<TransactionalId, IdHistory>,
    /// These outlast the tombstones that an interrupted restore has written.
    producer_ids: BTreeMap<TransactionalId, ProducerId>,
}

#[derive(Default)]
struct IdHistory {
    /// The record that the id is to get, or else a tombstone.
    commit: Option<TxnRecord>,
    /// That record is the last in the journal already.
    is_stored: bool,
    /// No later commit counts, because its client would go on past the lost one.
    has_lost_commit: bool,
    /// The producer of the last transaction that has ended.
    ended: Option<ProducerIdAndEpoch>,
    /// A producer with several transactions in one epoch, which no EndTxn tells apart.
    ambiguous: Option<ProducerIdAndEpoch>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum CommitFate {
    Whole,
    Unknown,
    Lost,
}

impl<'a> TxnRewind<'a> {
    pub fn new(uploaded_end: UploadedEnd<'a>) -> Self {
        Self { uploaded_end, ids: BTreeMap::new(), producer_ids: BTreeMap::new() }
    }

    fn fate(&self, marker_ends: &[MarkerEnd]) -> CommitFate {
        let fate = |marker: &MarkerEnd| match (self.uploaded_end)(&marker.topic, marker.partition) {
            Some(end_offset) if end_offset >= marker.end_offset => CommitFate::Whole,
            Some(_) => CommitFate::Lost,
            None => CommitFate::Unknown,
        };
        marker_ends.iter().map(fate).max().unwrap_or(CommitFate::Unknown)
    }

    /// Takes the records in order. An unreadable one is left to the coordinator.
    pub fn replay(&mut self, record: &JournalRecord) {
        let Ok(Some(record)) = TxnRecord::decode(record) else { return };
        let Some(txn) = &record.value else {
            return drop(self.ids.remove(&record.transactional_id));
        };
        let fate = self.fate(&record.marker_ends);
        let history = self.ids.entry(record.transactional_id.clone()).or_default();
        // The history before an earlier restore has no say anymore.
        if txn.is_restored() {
            *history = IdHistory::default();
        }
        history.is_stored = txn.is_restored() && fate == CommitFate::Whole;
        self.producer_ids.insert(record.transactional_id.clone(), txn.producer.id);
        match txn.state {
            TxnState::Ongoing if history.ended == Some(txn.producer) => {
                history.ambiguous = history.ended;
                history
                    .commit
                    .take_if(|it| it.value.as_ref().map(|it| it.producer) == history.ended);
            }
            TxnState::CompleteAbort if !txn.client_version.supports_epoch_bump() => {
                history.ended = Some(txn.producer);
            }
            TxnState::CompleteCommit => history.note_commit(txn, &record, &fate),
            _ => {}
        }
    }

    /// The transactional ids, each with its last producer id.
    pub fn producer_ids(&self) -> impl Iterator<Item = (&TransactionalId, ProducerId)> {
        self.producer_ids.iter().map(|(id, producer_id)| (id, *producer_id))
    }

    /// The ids that have committed more than the bucket has.
    pub fn ids_with_lost_commits(&self) -> impl Iterator<Item = &TransactionalId> {
        self.ids.iter().filter(|(_, history)| history.has_lost_commit).map(|(id, _)| id)
    }

    pub fn into_records(self) -> Vec<JournalRecord> {
        let changed = self.ids.into_iter().filter(|(_, history)| !history.is_stored);
        changed.map(|(id, it)| it.commit.unwrap_or(TxnRecord::new(id, None)).encode()).collect()
    }
}

impl IdHistory {
    fn note_commit(&mut self, txn: &TxnMetadata, record: &TxnRecord, fate: &CommitFate) {
        let producer = txn.last_commit().unwrap_or(txn.producer);
        self.ended = Some(producer);
        self.has_lost_commit |= *fate == CommitFate::Lost;
        if *fate != CommitFate::Whole || self.has_lost_commit || self.ambiguous == Some(producer) {
            return;
        }
        let restored = TxnMetadata {
            producer,
            previous_producer_id: RESTORED,
            state: TxnState::CompleteCommit,
            timeout_ms: txn.timeout_ms,
            start_ms: txn.start_ms,
            last_update_ms: txn.last_update_ms,
            ..TxnMetadata::new(producer.id)
        };
        self.commit = Some(TxnRecord { value: Some(restored.into()), ..record.clone() });
    }
}

#[cfg(test)]
mod tests {
    use super::super::types::TransactionVersion;
    use super::*;
    use TxnState::{CompleteAbort, CompleteCommit, Ongoing};

    /// A state, its record's epoch, and where the marker ends in `t-0`, of which the bucket has 10 offsets.
    type Step = (TxnState, i16, Option<Offset>);

    fn rewind(journal: &[JournalRecord]) -> Vec<JournalRecord> {
        let mut rewind = TxnRewind::new(&|_, index| (index == 0).then_some(10));
        journal.iter().for_each(|record| rewind.replay(record));
        rewind.into_records()
    }

    /// What a commit gets with each of the epochs 0 to 2.
    fn answers(version: i16, steps: &[Step]) -> String {
        let mut journal = Vec::from_iter(steps.iter().map(|&(state, epoch, end)| {
            let txn = TxnMetadata {
                producer: ProducerIdAndEpoch::new(7, epoch),
                state,
                client_version: TransactionVersion(version),
                ..TxnMetadata::new(ProducerId(7))
            };
            let end =
                end.map(|end_offset| MarkerEnd { topic: "t".into(), partition: 0, end_offset });
            TxnRecord { marker_ends: Vec::from_iter(end), ..TxnRecord::new("id".into(), Some(txn)) }
                .encode()
        }));
        journal.extend(rewind(&journal));
        assert_eq!(rewind(&journal), [], "a repeated restore adds nothing");
        let last = TxnRecord::decode(journal.last().unwrap()).unwrap().unwrap().value;
        let answer = |epoch| {
            let request = EndTxnParams {
                transactional_id: "id".into(),
                producer: ProducerIdAndEpoch::new(7, epoch),
                commit: true,
                client_version: TransactionVersion(1),
                new_producer_id: None,
            };
            match last.as_ref().map(|txn| txn.check_repeated_commit(&request)) {
                Some(Ok(())) => "whole",
                None | Some(Err(TxnError::InvalidProducerIdMapping)) => "stop",
                Some(Err(error)) => panic!("Flink may go on after {error:?}"),
            }
        };
        [0, 1, 2].map(answer).join(" ")
    }

    #[test]
    fn a_repeated_restore_knows_the_ids_that_the_first_has_deleted() {
        let txn = TxnMetadata { state: Ongoing, ..TxnMetadata::new(ProducerId(7)) };
        let mut journal = vec![TxnRecord::new("id".into(), Some(txn)).encode()];
        journal.extend(rewind(&journal));
        let mut repeat = TxnRewind::new(&|_, _| None);
        journal.iter().for_each(|record| repeat.replay(record));
        assert_eq!(Vec::from_iter(repeat.producer_ids()), [(&"id".into(), ProducerId(7))]);
    }

    #[test]
    fn only_a_commit_whose_markers_came_back_can_be_repeated() {
        let commit = |epoch, end| (CompleteCommit, epoch, Some(end));
        let begin = |epoch| (Ongoing, epoch, None);
        #[rustfmt::skip] // columns
        let table: [(i16, &[Step], &str); 9] = [
            (1, &[begin(1), commit(1, 10)],                           "stop whole stop"),
            (2, &[begin(1), commit(2, 10), begin(2)],                 "stop whole stop"),
            (1, &[begin(1), commit(1, 11)],                           "stop stop stop"),
            (1, &[begin(1), (CompleteCommit, 1, None)],               "stop stop stop"),
            (1, &[commit(0, 5), begin(1), commit(1, 11)],             "whole stop stop"),
            (1, &[commit(0, 5), commit(1, 11), commit(2, 9)],         "whole stop stop"),
            (1, &[commit(0, 5), begin(0)],                            "stop stop stop"),
            (1, &[commit(0, 5), begin(0), commit(0, 9)],              "stop stop stop"),
            (1, &[(CompleteAbort, 0, None), begin(0), commit(0, 9)],  "stop stop stop"),
        ];
        for (version, steps, expected) in table {
            assert_eq!(answers(version, steps), expected, "{steps:?}");
        }
    }
}

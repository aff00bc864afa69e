//! The replicated state of one partition of `__transaction_state`.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use super::packed_map::PackedMap;
use super::record::TxnRecord;
use super::types::{ProducerIdAndEpoch, TransactionVersion, TxnState};
use ottla_base::common::{
    NO_TIMESTAMP, ProducerEpoch, ProducerId, TopicPartition, TransactionalId,
};
use ottla_base::machine::Position;
use ottla_protocol::records::txn::ReplacedCommit;

/// The idle ids are packed when at least this many others have come since the last time.
const PACKING_STEP: usize = 64;
const PACKED_FIELDS: usize = 9;

/// The transactional ids of one partition, each with its latest transaction.
#[derive(Debug, Clone, Default)]
pub struct TxnMachine {
    /// Each id's metadata, with the position of the record that stored it.
    recent: OrdMap<TransactionalId, (Arc<TxnMetadata>, Position)>,
    /// The other ids, which are all idle. Flink leaves one behind at each checkpoint.
    packed: PackedMap<PACKED_FIELDS>,
    /// How many ids the last packing has left in `recent`.
    kept_count: usize,
}

/// The contents of a transactional id's latest record.
#[derive(Debug, Clone, PartialEq)]
pub struct TxnMetadata {
    pub producer: ProducerIdAndEpoch,
    /// The producer id in the previous record.
    pub previous_producer_id: ProducerId,
    /// The producer id to switch to when the prepared transaction completes. Set only if the
    /// current id's epochs are exhausted.
    pub next_producer_id: ProducerId,
    pub timeout_ms: i32,
    pub state: TxnState,
    pub partitions: OrdSet<TopicPartition>,
    /// When the transaction started, or -1 if none has.
    pub start_ms: i64,
    pub last_update_ms: i64,
    pub client_version: TransactionVersion,
    /// Each expires as an idle transactional id does.
    pub replaced_commits: Vec<ReplacedCommit>,
}

impl TxnMetadata {
    /// The metadata of a new transactional id.
    pub fn new(producer_id: ProducerId) -> Self {
        Self {
            producer: ProducerIdAndEpoch { id: producer_id, epoch: ProducerEpoch::NONE },
            previous_producer_id: ProducerId::NONE,
            next_producer_id: ProducerId::NONE,
            timeout_ms: 0,
            state: TxnState::Empty,
            partitions: OrdSet::new(),
            start_ms: NO_TIMESTAMP,
            last_update_ms: NO_TIMESTAMP,
            client_version: TransactionVersion::default(),
            replaced_commits: Vec::new(),
        }
    }

    pub fn is_idle(&self) -> bool {
        matches!(self.state, TxnState::Empty | TxnState::CompleteCommit | TxnState::CompleteAbort)
    }

    /// The producer of the last transaction, if that has committed and was its epoch's only one.
    pub fn last_commit(&self) -> Option<ProducerIdAndEpoch> {
        let is_known =
            self.state == TxnState::CompleteCommit && self.client_version.supports_epoch_bump();
        is_known.then(|| match self.producer.epoch.0 {
            0 => {
                ProducerIdAndEpoch::new(self.previous_producer_id.0, ProducerIdAndEpoch::LAST_EPOCH)
            }
            epoch => ProducerIdAndEpoch::new(self.producer.id.0, epoch - 1),
        })
    }

    /// The commits whose markers a partition may have lost without anybody having noticed.
    pub fn known_commits(&self) -> impl Iterator<Item = ProducerIdAndEpoch> {
        let replaced = self.replaced_commits.iter();
        let replaced =
            replaced.map(|it| ProducerIdAndEpoch::new(it.producer_id, it.producer_epoch));
        replaced.chain(self.last_commit())
    }

    /// Relates fields to each other, so that the usual values give small numbers.
    fn pack(&self, position: Position) -> Option<[u64; PACKED_FIELDS]> {
        let is_plain = self.partitions.is_empty()
            && self.next_producer_id == ProducerId::NONE
            && self.replaced_commits.is_empty();
        let fields = [
            position.0,
            self.producer.id.0,
            self.producer.epoch.0.into(),
            self.previous_producer_id.0 ^ self.producer.id.0,
            self.timeout_ms.into(),
            self.state as i64,
            self.last_update_ms,
            self.last_update_ms.wrapping_sub(self.start_ms),
            self.client_version.0.into(),
        ];
        (self.is_idle() && is_plain).then(|| fields.map(i64::cast_unsigned))
    }

    fn unpack(fields: [u64; PACKED_FIELDS]) -> (Arc<Self>, Position) {
        let [position, id, epoch, id_change, timeout_ms, state, last_update_ms, age_ms, version] =
            fields.map(u64::cast_signed);
        let txn = Self {
            producer: ProducerIdAndEpoch::new(id, epoch as i16),
            previous_producer_id: ProducerId(id ^ id_change),
            next_producer_id: ProducerId::NONE,
            timeout_ms: timeout_ms as i32,
            state: TxnState::from_number(state as i8).expect("a packed state"),
            partitions: OrdSet::new(),
            start_ms: last_update_ms.wrapping_sub(age_ms),
            last_update_ms,
            client_version: TransactionVersion(version as i16),
            replaced_commits: Vec::new(),
        };
        (Arc::new(txn), Position(position))
    }

    /// Returns the metadata for the next record, in `state`. The other fields are carried over.
    pub fn transition_to(&self, state: TxnState, now_ms: i64) -> Self {
        let previous_producer_id = self.producer.id;
        Self { state, previous_producer_id, last_update_ms: now_ms, ..self.clone() }
    }
}

impl TxnMachine {
    pub(super) fn latest(&self, id: &str) -> Option<(Arc<TxnMetadata>, Position)> {
        self.recent.get(id).cloned().or_else(|| self.packed.get(id).map(TxnMetadata::unpack))
    }

    pub(super) fn get(&self, id: &str) -> Option<Arc<TxnMetadata>> {
        self.latest(id).map(|(txn, _)| txn)
    }

    /// Like [`Self::get`], but not what a restore has left of an id, which no producer can go on with.
    pub(super) fn get_live(&self, id: &str) -> Option<Arc<TxnMetadata>> {
        self.get(id).filter(|txn| !txn.is_restored())
    }

    /// The open transaction of `id`, if its latest record is still the one at `position`.
    pub(super) fn get_at_position(
        &self,
        id: &str,
        position: Position,
    ) -> Option<&Arc<TxnMetadata>> {
        self.recent.get(id).filter(|(_, latest)| *latest == position).map(|(txn, _)| txn)
    }

    pub(super) fn open_txns(
        &self,
    ) -> impl Iterator<Item = (&TransactionalId, &(Arc<TxnMetadata>, Position))> {
        self.recent.iter().filter(|(_, (txn, _))| !txn.is_idle())
    }

    /// Like [`Self::iter_from`], but it leaves out most idle ids.
    pub(super) fn recent_from(
        &self,
        first: TransactionalId,
    ) -> impl Iterator<Item = (TransactionalId, Arc<TxnMetadata>)> {
        self.recent.range(first..).map(|(id, (txn, _))| (id.clone(), txn.clone()))
    }

    /// Iterates in id order, starting at `first` (inclusive).
    pub(super) fn iter_from(
        &self,
        first: TransactionalId,
    ) -> impl Iterator<Item = (TransactionalId, Arc<TxnMetadata>)> {
        let mut recent = self.recent_from(first.clone()).peekable();
        let mut packed = self.packed.iter_from(first).peekable();
        std::iter::from_fn(move || {
            let earlier = recent.next_if(|(id, _)| packed.peek().is_none_or(|next| *id < next.0));
            earlier
                .or_else(|| packed.next().map(|(id, fields)| (id, TxnMetadata::unpack(fields).0)))
        })
    }

    pub fn count(&self) -> usize {
        self.recent.len() + self.packed.count()
    }

    pub(super) fn apply(&mut self, record: &TxnRecord, position: Position) {
        let id = &record.transactional_id;
        let previous = match &record.value {
            Some(txn) => self.recent.insert(id.clone(), (txn.clone(), position)),
            None => self.recent.remove(id),
        };
        if previous.is_none() {
            self.packed.set(id, None);
        }
        if self.recent.len() >= 2 * self.kept_count + PACKING_STEP {
            self.pack_idle_ids();
        }
    }

    fn pack_idle_ids(&mut self) {
        for (id, (txn, position)) in &std::mem::take(&mut self.recent) {
            match txn.pack(*position) {
                Some(fields) => self.packed.set(id, Some(fields)),
                None => _ = self.recent.insert(id.clone(), (txn.clone(), *position)),
            }
        }
        self.kept_count = self.recent.len();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn finished_ids_take_under_40_bytes_and_keep_all_their_state() {
        let (mut machine, mut expected) = (TxnMachine::default(), BTreeMap::new());
        for number in 0..6_000 {
            let state =
                if number % 100 == 0 { TxnState::Ongoing } else { TxnState::CompleteCommit };
            let txn = Arc::new(TxnMetadata {
                producer: ProducerIdAndEpoch::new(number, 1),
                timeout_ms: 900_000,
                start_ms: 1_700_000_000_000,
                client_version: TransactionVersion::V2,
                ..TxnMetadata::new(ProducerId(number)).transition_to(state, 1_700_000_010_000)
            });
            let transactional_id: TransactionalId =
                format!("orders-sink-0-{}", number % 5_001).into();
            expected.insert(transactional_id.clone(), txn.clone());
            machine
                .apply(&TxnRecord::new(transactional_id, Some((*txn).clone())), Position(number));
        }
        assert!(machine.recent.len() < 200 && machine.packed.size_bytes() < 40 * expected.len());
        assert!(expected.iter().all(|(id, txn)| machine.get(id).as_ref() == Some(txn)));
        assert!(machine.iter_from("".into()).eq(expected));
    }
}

//! The expected result of each transaction, as far as its producer can know it.

use std::collections::{BTreeMap, BTreeSet};

use super::super::model::RecordValue;
use ottla_base::common::Offset;

pub type TxnNumber = u64;

/// The state of a transaction from its producer's point of view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpectedTxnState {
    /// No commit has been requested. The broker may abort the transaction at any time.
    Open,
    /// A commit was requested but not acknowledged.
    Unknown,
    Committed,
    Aborted,
}

#[derive(Debug)]
pub struct TxnExpectation {
    pub producer: usize,
    pub values: BTreeSet<RecordValue>,
    /// The offset that the transaction commits for the producer's group.
    pub offset: Option<Offset>,
    pub state: ExpectedTxnState,
}

/// The transactions of the current generation. A power loss that can drop acknowledged data starts
/// a new generation, with its own topic and ids.
#[derive(Debug, Default)]
pub struct TxnModel {
    pub generation: u64,
    txns: BTreeMap<TxnNumber, TxnExpectation>,
    txn_by_value: BTreeMap<RecordValue, TxnNumber>,
    /// The partition and offset of each value that a `read_committed` consumer has seen.
    observed: BTreeMap<RecordValue, (i32, Offset)>,
    last_number: TxnNumber,
    pub committed_count: u64,
}

impl TxnModel {
    pub fn begin(&mut self, producer: usize) -> TxnNumber {
        self.last_number += 1;
        let txn = TxnExpectation {
            producer,
            values: BTreeSet::new(),
            offset: None,
            state: ExpectedTxnState::Open,
        };
        self.txns.insert(self.last_number, txn);
        self.last_number
    }

    /// Returns `None` for a transaction of an earlier generation.
    pub fn get_mut(&mut self, number: TxnNumber) -> Option<&mut TxnExpectation> {
        self.txns.get_mut(&number)
    }

    pub fn record_send(&mut self, number: TxnNumber, value: RecordValue) {
        let Some(txn) = self.txns.get_mut(&number) else { return };
        txn.values.insert(value);
        self.txn_by_value.insert(value, number);
    }

    pub fn record_commit_request(&mut self, number: TxnNumber) {
        if let Some(txn) =
            self.txns.get_mut(&number).filter(|txn| txn.state == ExpectedTxnState::Open)
        {
            txn.state = ExpectedTxnState::Unknown;
        }
    }

    pub fn record_commit(&mut self, number: TxnNumber) {
        self.committed_count += 1;
        if let Some(txn) = self.txns.get_mut(&number) {
            assert_ne!(
                txn.state,
                ExpectedTxnState::Aborted,
                "{number} was aborted and is committed"
            );
            txn.state = ExpectedTxnState::Committed;
        }
    }

    /// Marks an open transaction as aborted. If its commit was requested, it stays `Unknown`.
    pub fn record_abort(&mut self, number: TxnNumber) {
        if let Some(txn) =
            self.txns.get_mut(&number).filter(|txn| txn.state == ExpectedTxnState::Open)
        {
            txn.state = ExpectedTxnState::Aborted;
        }
    }

    /// Forgets all transactions, since any part of them may have been lost.
    pub fn start_generation(&mut self) {
        let generation = self.generation + 1;
        let last_number = self.last_number;
        let committed_count = self.committed_count;
        *self = Self { generation, last_number, committed_count, ..Self::default() };
    }

    /// Asserts that a value seen by a consumer may have been committed and is not a duplicate.
    pub fn observe_record(&mut self, partition: i32, offset: Offset, value: RecordValue) {
        let number = self.txn_by_value.get(&value);
        let number =
            number.unwrap_or_else(|| panic!("{value} at {partition}:{offset} was never sent"));
        let txn = &self.txns[number];
        let may_be_committed =
            matches!(txn.state, ExpectedTxnState::Unknown | ExpectedTxnState::Committed);
        assert!(may_be_committed, "{value} of {number} is read at {partition}:{offset}, {txn:?}");
        let first_location = *self.observed.entry(value).or_insert((partition, offset));
        assert_eq!(first_location, (partition, offset), "{value} of {number} is duplicated");
    }

    /// Asserts that every transaction was atomic. All markers must have been written and all
    /// partitions read from the start. `committed_offsets` has one entry per producer's group.
    pub fn verify_final_state(&mut self, committed_offsets: &[Option<Offset>]) {
        for (number, txn) in &mut self.txns {
            let observed_count =
                txn.values.iter().filter(|value| self.observed.contains_key(value)).count();
            let group_offset = committed_offsets[txn.producer];
            let offset = txn.offset;
            let is_complete = observed_count == txn.values.len();
            match txn.state {
                ExpectedTxnState::Committed => {
                    assert!(
                        is_complete,
                        "{number}: only {observed_count} records survive of {txn:?}"
                    )
                }
                ExpectedTxnState::Unknown => {
                    assert!(
                        observed_count == 0 || is_complete,
                        "{number} is torn: {observed_count} of {txn:?}"
                    );
                    let took_effect = match txn.values.is_empty() {
                        true => offset.is_some_and(|offset| group_offset >= Some(offset)),
                        false => is_complete,
                    };
                    txn.state = if took_effect {
                        ExpectedTxnState::Committed
                    } else {
                        ExpectedTxnState::Aborted
                    };
                }
                ExpectedTxnState::Open | ExpectedTxnState::Aborted => {
                    assert_eq!(observed_count, 0, "{number} was never committed: {txn:?}");
                    txn.state = ExpectedTxnState::Aborted;
                }
            }
        }
        for (producer, group_offset) in committed_offsets.iter().enumerate() {
            let committed = self.txns.values().filter(|txn| txn.producer == producer);
            let committed = committed.filter(|txn| txn.state == ExpectedTxnState::Committed);
            let last = committed.filter_map(|txn| txn.offset).max();
            assert_eq!(*group_offset, last, "committed offset of producer {producer}");
        }
    }
}

//! What became of each transaction, as far as its client can know.

use std::collections::{BTreeMap, BTreeSet};

use super::super::model::RecordValue;
use crate::common::Offset;

pub type TxnNumber = u64;

/// What a transaction's client has asked for and heard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpectedTxnState {
    /// Nobody has asked to commit it; it may be aborted any time.
    Open,
    /// A commit was asked for and not answered.
    Unknown,
    Committed,
    Aborted,
}

#[derive(Debug)]
pub struct TxnExpectation {
    pub producer: usize,
    pub values: BTreeSet<RecordValue>,
    /// Position of the writer's group.
    pub offset: Option<Offset>,
    pub state: ExpectedTxnState,
}

/// The transactions of one generation: power that takes what was not synced begins another one.
#[derive(Debug, Default)]
pub struct TxnModel {
    pub generation: u64,
    txns: BTreeMap<TxnNumber, TxnExpectation>,
    txn_by_value: BTreeMap<RecordValue, TxnNumber>,
    /// What readers of committed records have seen, and where.
    observed: BTreeMap<RecordValue, (i32, Offset)>,
    last_number: TxnNumber,
    pub committed_count: u64,
}

impl TxnModel {
    pub fn begin(&mut self, writer: usize) -> TxnNumber {
        self.last_number += 1;
        let txn = TxnExpectation {
            producer: writer,
            values: BTreeSet::new(),
            offset: None,
            state: ExpectedTxnState::Open,
        };
        self.txns.insert(self.last_number, txn);
        self.last_number
    }

    /// Of this generation.
    pub fn get_mut(&mut self, number: TxnNumber) -> Option<&mut TxnExpectation> {
        self.txns.get_mut(&number)
    }

    pub fn record_send(&mut self, number: TxnNumber, value: RecordValue) {
        let Some(txn) = self.txns.get_mut(&number) else { return };
        txn.values.insert(value);
        self.txn_by_value.insert(value, number);
    }

    /// A commit is asked for.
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

    /// It can be committed no more; what was asked before stays unknown.
    pub fn record_abort(&mut self, number: TxnNumber) {
        if let Some(txn) =
            self.txns.get_mut(&number).filter(|txn| txn.state == ExpectedTxnState::Open)
        {
            txn.state = ExpectedTxnState::Aborted;
        }
    }

    /// What was not synced is gone: nothing of before is spoken of again.
    pub fn start_generation(&mut self) {
        let (generation, last_number) = (self.generation + 1, self.last_number);
        let committed = self.committed_count;
        *self = Self { generation, last_number, committed_count: committed, ..Self::default() };
    }

    /// A reader of committed records sees a value.
    pub fn observe_record(&mut self, part: i32, at: Offset, value: RecordValue) {
        let number = self.txn_by_value.get(&value);
        let number = number.unwrap_or_else(|| panic!("{value} at {part}:{at} was never sent"));
        let txn = &self.txns[number];
        let may_be = matches!(txn.state, ExpectedTxnState::Unknown | ExpectedTxnState::Committed);
        assert!(may_be, "{value} of {number} is read at {part}:{at}, {txn:?}");
        let before = *self.observed.entry(value).or_insert((part, at));
        assert_eq!(before, (part, at), "{value} of {number} is there twice");
    }

    /// All transactions have ended, all markers are written, all was read from the first offset on.
    /// - `positions`: of each writer's group.
    pub fn verify_final_state(&mut self, positions: &[Option<Offset>]) {
        for (number, txn) in &mut self.txns {
            let seen = txn.values.iter().filter(|value| self.observed.contains_key(value)).count();
            let (position, offset) = (positions[txn.producer], txn.offset);
            let is_whole = seen == txn.values.len();
            match txn.state {
                ExpectedTxnState::Committed => {
                    assert!(is_whole, "{number}: {seen} are left of {txn:?}")
                }
                ExpectedTxnState::Unknown => {
                    assert!(seen == 0 || is_whole, "{number} is torn: {seen} of {txn:?}");
                    let shows = match txn.values.is_empty() {
                        true => offset.is_some_and(|offset| position >= Some(offset)),
                        false => is_whole,
                    };
                    txn.state =
                        if shows { ExpectedTxnState::Committed } else { ExpectedTxnState::Aborted };
                }
                ExpectedTxnState::Open | ExpectedTxnState::Aborted => {
                    assert_eq!(seen, 0, "{number} was never committed: {txn:?}");
                    txn.state = ExpectedTxnState::Aborted;
                }
            }
        }
        for (writer, position) in positions.iter().enumerate() {
            let committed = self.txns.values().filter(|txn| txn.producer == writer);
            let committed = committed.filter(|txn| txn.state == ExpectedTxnState::Committed);
            let last = committed.filter_map(|txn| txn.offset).max();
            assert_eq!(*position, last, "position of writer {writer}");
        }
    }
}

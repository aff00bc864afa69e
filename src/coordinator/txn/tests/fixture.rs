//! A fixture that drives one machine on virtual time. Every record is round-tripped through the log
//! format and replayed.

use std::sync::Arc;
use std::sync::atomic::AtomicI16;
use std::time::Duration;

use arc_swap::ArcSwap;

use super::super::end_txn::MarkersWritten;
use super::super::machine::{TxnAttempt, TxnEffect, TxnInputs, TxnRequest, TxnSoftState};
use super::super::record::TxnRecord;
use super::super::state::{TxnMachine, TxnMetadata};
use super::super::*;
use ottla_base::common::{ProducerId, TopicPartition, TransactionalId};
use ottla_base::env::Instant;
use ottla_base::machine::testing::{Mailbox, assert_round_trip};
use ottla_base::machine::{
    Context, Decision, JournalBatch, Machine, Position, ReplayEntry, RequestHandler,
};
use ottla_config::{BrokerConfig, TxnKeys};

pub const START_MS: i64 = 1_700_000_000_000;
const BATCH_BYTES_MAX: usize = 1 << 20;
pub const ID: &str = "payments";

pub fn config() -> TxnKeys {
    BrokerConfig::default().txn
}

/// Submits requests, and collects the records written and the markers issued.
pub struct TxnFixture {
    pub txns: TxnMachine,
    soft: TxnSoftState,
    pub log: Vec<TxnRecord>,
    pub pending_markers: Vec<TxnMarkers>,
    mailbox: Mailbox,
    inputs: TxnInputs,
    pub epoch: i32,
    now: Duration,
    next_producer_id: i64,
}

impl TxnFixture {
    /// `version` is the finalized level of `transaction.version`.
    pub fn new(version: i16) -> Self {
        let config = Arc::new(ArcSwap::from_pointee(config()));
        let inputs = TxnInputs { config, transaction_version: AtomicI16::new(version) };
        let txns = TxnMachine::default();
        let (soft, _) = txns.on_elected(&context(&inputs, Duration::ZERO, 1, 0));
        Self {
            txns,
            soft,
            log: Vec::new(),
            pending_markers: Vec::new(),
            mailbox: Mailbox::default(),
            inputs,
            epoch: 1,
            now: Duration::ZERO,
            next_producer_id: 1000,
        }
    }

    fn apply_decision(&mut self, decision: Decision<TxnMachine>) {
        let mut bytes = JournalBatch::HEADER_BYTES;
        for record in decision.records {
            bytes += assert_round_trip(&record, record.size_bytes_max());
            let position = Position(self.log.len() as i64);
            self.txns.replay(ReplayEntry::from_record(&record), position);
            self.log.push(record);
        }
        assert!(bytes <= BATCH_BYTES_MAX, "{bytes} bytes in a batch");
        let markers = decision.effects.into_iter().map(|TxnEffect::WriteMarkers(markers)| markers);
        self.pending_markers.extend(markers);
        self.mailbox.deliver(decision.responses);
    }

    pub fn submit<R: TxnRequest>(&mut self, request: R) -> R::Response {
        let cx = context(&self.inputs, self.now, self.epoch, self.log.len());
        let ticket = self.mailbox.new_ticket();
        let decision = self.txns.decide(request, &mut self.soft, ticket, &cx);
        self.apply_decision(decision);
        let response = self.mailbox.take(ticket).expect("the machine responds immediately");
        assert!(self.mailbox.is_empty());
        response
    }

    /// Simulates a new leader, which rebuilds the state from the log and loses the soft state.
    pub fn fail_over(&mut self) {
        let mut txns = TxnMachine::default();
        for (position, record) in self.log.iter().enumerate() {
            txns.replay(ReplayEntry::from_record(record), Position(position as i64));
        }
        let entries = |txns: &TxnMachine| {
            txns.iter_from("".into()).map(|(id, _)| (txns.latest(&id), id)).collect::<Vec<_>>()
        };
        assert_eq!(entries(&txns), entries(&self.txns), "replaying the log restores the state");
        self.epoch += 1;
        self.pending_markers.clear();
        let cx = context(&self.inputs, self.now, self.epoch, self.log.len());
        let (soft, decision) = txns.on_elected(&cx);
        (self.txns, self.soft) = (txns, soft);
        self.apply_decision(decision);
    }

    pub fn advance(&mut self, duration: Duration) {
        let until = self.now + duration;
        while let Some(next) = self.txns.next_deadline(&self.soft).filter(|next| next.0 <= until) {
            self.now = self.now.max(next.0);
            let cx = context(&self.inputs, self.now, self.epoch, self.log.len());
            for timer in self.txns.expired_timers(&mut self.soft, &cx) {
                let cx = context(&self.inputs, self.now, self.epoch, self.log.len());
                let decision = self.txns.on_timer(&mut self.soft, timer, &cx);
                self.apply_decision(decision);
            }
        }
        self.now = until;
    }

    pub fn init(&mut self) -> Result<ProducerIdAndEpoch, TxnError> {
        self.init_as(None, 60_000)
    }

    pub fn init_as(
        &mut self,
        expected: Option<ProducerIdAndEpoch>,
        timeout_ms: i32,
    ) -> Result<ProducerIdAndEpoch, TxnError> {
        let mut request = InitProducerIdParams {
            outdated_producer: None,
            transactional_id: ID.into(),
            timeout_ms,
            expected_producer: expected,
            new_producer_id: None,
        };
        if let TxnAttempt::Done(result) = self.submit(request.clone())? {
            return Ok(result);
        }
        request.new_producer_id = Some(self.allocate_producer_id());
        self.submit(request).map(expect_done)
    }

    fn allocate_producer_id(&mut self) -> ProducerId {
        self.next_producer_id += 1;
        ProducerId(self.next_producer_id)
    }

    pub fn add(
        &mut self,
        producer: ProducerIdAndEpoch,
        client_version: i16,
        partition: i32,
    ) -> Result<(), TxnError> {
        let partitions = [TopicPartition::new("t", partition)].into_iter().collect();
        let client_version = TransactionVersion(client_version);
        let request = AddPartitionsParams {
            transactional_id: ID.into(),
            producer,
            partitions,
            client_version,
        };
        self.submit(request)
    }

    pub fn end(
        &mut self,
        producer: ProducerIdAndEpoch,
        client_version: i16,
        commit: bool,
    ) -> Result<Option<ProducerIdAndEpoch>, TxnError> {
        let transactional_id = ID.into();
        let client_version = TransactionVersion(client_version);
        let mut request = EndTxnParams {
            transactional_id,
            producer,
            commit,
            client_version,
            new_producer_id: None,
        };
        if let TxnAttempt::Done(result) = self.submit(request.clone())? {
            return Ok(result);
        }
        request.new_producer_id = Some(self.allocate_producer_id());
        self.submit(request).map(expect_done)
    }

    /// Reports the oldest pending markers as written and returns them.
    pub fn write_markers(&mut self) -> TxnMarkers {
        let markers = self.pending_markers.remove(0);
        self.complete(markers.transactional_id.clone(), markers.prepare_position);
        markers
    }

    pub fn complete(&mut self, transactional_id: TransactionalId, prepare_position: Position) {
        self.submit(MarkersWritten {
            marker_ends: Vec::new(),
            transactional_id,
            prepare_position,
            coordinator_epoch: self.epoch,
        });
    }

    pub fn producer(&self) -> ProducerIdAndEpoch {
        self.txns.get(ID).expect("the id exists").producer
    }

    pub fn state(&self) -> TxnState {
        self.txns.get(ID).expect("the id exists").state
    }

    /// Writes a record with the producer epoch `epoch`, as if that many transactions had run.
    pub fn set_producer_epoch(&mut self, epoch: i16) -> ProducerIdAndEpoch {
        let mut txn = TxnMetadata::clone(&self.txns.get(ID).expect("the id exists"));
        txn.producer.epoch.0 = epoch;
        let producer = txn.producer;
        let record = TxnRecord::new(ID.into(), Some(txn));
        self.txns.replay(ReplayEntry::from_record(&record), Position(self.log.len() as i64));
        self.log.push(record);
        producer
    }
}

fn expect_done<T>(attempt: TxnAttempt<T>) -> T {
    match attempt {
        TxnAttempt::Done(result) => result,
        TxnAttempt::NeedsProducerId => panic!("the request already has a new producer id"),
    }
}

fn context(
    inputs: &TxnInputs,
    now: Duration,
    epoch: i32,
    log_len: usize,
) -> Context<'_, TxnInputs> {
    Context {
        now_ms: START_MS + now.as_millis() as i64,
        now: Instant(now),
        epoch,
        position: Position(log_len as i64),
        seed: 1,
        batch_bytes_max: BATCH_BYTES_MAX,
        inputs,
    }
}

//! A randomized test: several clients share one transactional id, with late and repeated requests,
//! delayed markers and leader changes.

use std::time::Duration;

use super::super::record::TxnRecord;
use super::super::*;
use super::fixture::{ID, TxnFixture};
use ottla_base::env::{Random, seeds};
use ottla_base::machine::Position;

const STEPS: usize = 120;

struct RandomProducer {
    producer: Option<ProducerIdAndEpoch>,
    version: i16,
    /// The producer and commit flag of each EndTxn sent, for resending.
    sent_ends: Vec<(ProducerIdAndEpoch, bool)>,
}

struct TxnSimulation {
    fixture: TxnFixture,
    random: Random,
    clients: Vec<RandomProducer>,
    /// The prepare positions of completed transactions, for repeating their completion.
    completed_positions: Vec<Position>,
}

/// Runs one seed and returns the numbers of committed and aborted transactions.
fn run(seed: u64) -> (usize, usize) {
    let random = Random::seeded(seed);
    let version = if random.below(2) == 0 { 0 } else { 2 };
    let client = |_| RandomProducer { producer: None, version, sent_ends: Vec::new() };
    let clients = (0..3).map(client).collect();
    let mut simulation = TxnSimulation {
        fixture: TxnFixture::new(version),
        random,
        clients,
        completed_positions: Vec::new(),
    };
    simulation.fixture.init().expect("the first InitProducerId succeeds");
    simulation.fixture.set_producer_epoch([0, i16::MAX - 4][simulation.random.below(2) as usize]);
    for _ in 0..STEPS {
        let before = simulation.fixture.log.len();
        simulation.step();
        assert_valid_transitions(&simulation.fixture.log, before.max(2));
    }
    let ended = |state| {
        simulation.fixture.log.iter().filter(|record| record_state(record) == state).count()
    };
    (ended(TxnState::CompleteCommit), ended(TxnState::CompleteAbort))
}

fn record_state(record: &TxnRecord) -> TxnState {
    record.value.as_ref().expect("nothing expires here").state
}

impl TxnSimulation {
    fn step(&mut self) {
        let index = self.random.below(3) as usize;
        match self.random.below(12) {
            0 if self.random.below(4) == 0 => self.init(index),
            1..=4 => self.add(index),
            5..=6 => self.end(index),
            7 => self.resend_end(index),
            8..=9 if !self.fixture.pending_markers.is_empty() => {
                let position = self.fixture.write_markers().prepare_position;
                self.completed_positions.push(position);
            }
            10 => self.fixture.advance(Duration::from_secs(self.random.below(10))),
            11 => self.fixture.fail_over(),
            _ => self.repeat_completion(),
        }
    }

    fn init(&mut self, index: usize) {
        let expected = self.clients[index].producer.filter(|_| self.random.below(2) == 0);
        match self.fixture.init_as(expected, 30_000) {
            Ok(producer) => self.clients[index].producer = Some(assert_fenceable(producer)),
            Err(TxnError::ProducerFenced) => self.clients[index].producer = None,
            Err(_) => {}
        }
    }

    fn add(&mut self, index: usize) {
        let Some(producer) = self.clients[index].producer else { return self.init(index) };
        let version = self.clients[index].version;
        let partition = self.random.below(4) as i32;
        if self.fixture.add(producer, version, partition) == Err(TxnError::ProducerFenced) {
            self.clients[index].producer = None;
        }
    }

    fn end(&mut self, index: usize) {
        let Some(producer) = self.clients[index].producer else { return };
        let commit = self.random.below(3) > 0;
        let client = &mut self.clients[index];
        client.sent_ends.push((producer, commit));
        match self.fixture.end(producer, client.version, commit) {
            Ok(next) => client.producer = next.map(assert_fenceable).or(Some(producer)),
            Err(TxnError::ProducerFenced) => client.producer = None,
            Err(_) => {}
        }
    }

    /// Resends an earlier EndTxn, which must never end a transaction other than its own.
    fn resend_end(&mut self, index: usize) {
        let client = &self.clients[index];
        if client.sent_ends.is_empty() {
            return;
        }
        let (producer, commit) =
            client.sent_ends[self.random.below(client.sent_ends.len() as u64) as usize];
        let current = self.fixture.producer();
        let before = self.fixture.log.len();
        let _ = self.fixture.end(producer, client.version, commit);
        let may_write = producer == current;
        assert!(
            may_write || self.fixture.log.len() == before,
            "{producer:?} ended a transaction of {current:?}"
        );
    }

    fn repeat_completion(&mut self) {
        if let Some(position) = self.completed_positions.last().copied() {
            let before = self.fixture.log.len();
            self.fixture.complete(ID.into(), position);
            assert_eq!(self.fixture.log.len(), before, "a repeated completion wrote a record");
        }
    }
}

fn assert_fenceable(producer: ProducerIdAndEpoch) -> ProducerIdAndEpoch {
    assert!(producer.epoch.0 < i16::MAX, "no epoch is left to fence {producer:?}");
    producer
}

/// Asserts that each record from index `first` on is a valid successor of the previous one.
fn assert_valid_transitions(log: &[TxnRecord], first: usize) {
    for index in first..log.len() {
        let pair = [&log[index - 1], &log[index]]
            .map(|record| record.value.as_ref().expect("no id expires"));
        let [before, after] = pair;
        let is_valid = match (before.state, after.state) {
            (TxnState::PrepareCommit, state) => state == TxnState::CompleteCommit,
            (TxnState::PrepareAbort, state) => state == TxnState::CompleteAbort,
            (TxnState::Ongoing, TxnState::Ongoing) => {
                before.partitions.is_subset(&after.partitions) && before.start_ms == after.start_ms
            }
            (TxnState::Ongoing, state) => {
                state.prepared_result().is_some() && before.partitions == after.partitions
            }
            (_, TxnState::PrepareAbort) => after.partitions.is_empty(),
            (_, state) => matches!(state, TxnState::Empty | TxnState::Ongoing),
        };
        assert!(is_valid, "{after:?} follows {before:?}");
        let old = before.producer;
        let new = after.producer;
        let is_later = if old.id == new.id { old.epoch <= new.epoch } else { new.epoch.0 == 0 };
        assert!(is_later, "{new:?} follows {old:?}");
        assert_eq!(after.previous_producer_id, old.id);
    }
}

#[test]
fn transactions_complete_as_prepared_in_any_request_order() {
    let ends: Vec<(usize, usize)> = seeds::run_each(seeds::sample(1000), run).collect();
    let (committed, aborted) =
        ends.iter().fold((0, 0), |sum, ended| (sum.0 + ended.0, sum.1 + ended.1));
    let enough = ends.len() / 2;
    assert!(
        committed > enough && aborted > enough,
        "only {committed} commits and {aborted} aborts"
    );
}

//! Clients that share one transactional id, in random order, with late and repeated requests, markers
//! that come when they like, and leaders that change.

use std::time::Duration;

use super::super::*;
use super::bench::{ID, TxnFixture};
use crate::env::{Random, seeds};
use crate::machine::Position;

const STEPS: usize = 120;

struct RandomProducer {
    producer: Option<ProducerIdAndEpoch>,
    version: i16,
    /// Whom its ends were sent by, to be sent again.
    sent_ends: Vec<(ProducerIdAndEpoch, bool)>,
}

struct TxnSimulation {
    fixture: TxnFixture,
    random: Random,
    clients: Vec<RandomProducer>,
    /// Markers that were said to be written, to be said again.
    completed_positions: Vec<Position>,
}

/// Transactions that were committed and aborted.
fn run(seed: u64) -> (usize, usize) {
    let random = Random::seeded(seed);
    let version = if random.below(2) == 0 { 0 } else { 2 };
    let client = |_| RandomProducer { producer: None, version, sent_ends: Vec::new() };
    let clients = (0..3).map(client).collect();
    let mut lab = TxnSimulation {
        fixture: TxnFixture::new(version),
        random,
        clients,
        completed_positions: Vec::new(),
    };
    lab.fixture.init().expect("the first");
    lab.fixture.set_producer_epoch([0, i16::MAX - 4][lab.random.below(2) as usize]);
    for _ in 0..STEPS {
        let before = lab.fixture.log.len();
        lab.step();
        assert_valid_transitions(&lab.fixture.log, before.max(2));
    }
    let ended =
        |state| lab.fixture.log.iter().filter(|record| record_state(record) == state).count();
    (ended(TxnState::CompleteCommit), ended(TxnState::CompleteAbort))
}

fn record_state(record: &TxnRecord) -> TxnState {
    record.value.as_ref().expect("nothing expires here").state
}

impl TxnSimulation {
    fn step(&mut self) {
        let who = self.random.below(3) as usize;
        match self.random.below(12) {
            0 if self.random.below(4) == 0 => self.init(who),
            1..=4 => self.add(who),
            5..=6 => self.end(who),
            7 => self.resend_end(who),
            8..=9 if !self.fixture.pending_markers.is_empty() => {
                let at = self.fixture.write_markers().prepare_position;
                self.completed_positions.push(at);
            }
            10 => self.fixture.advance(Duration::from_secs(self.random.below(10))),
            11 => self.fixture.fail_over(),
            _ => self.repeat_completion(),
        }
    }

    fn init(&mut self, who: usize) {
        let expected = self.clients[who].producer.filter(|_| self.random.below(2) == 0);
        match self.fixture.init_as(expected, 30_000) {
            Ok(owner) => self.clients[who].producer = Some(assert_fenceable(owner)),
            Err(TxnError::ProducerFenced) => self.clients[who].producer = None,
            Err(_) => {}
        }
    }

    fn add(&mut self, who: usize) {
        let Some(owner) = self.clients[who].producer else { return self.init(who) };
        let (version, partition) = (self.clients[who].version, self.random.below(4) as i32);
        if self.fixture.add(owner, version, partition) == Err(TxnError::ProducerFenced) {
            self.clients[who].producer = None;
        }
    }

    fn end(&mut self, who: usize) {
        let Some(owner) = self.clients[who].producer else { return };
        let commit = self.random.below(3) > 0;
        let client = &mut self.clients[who];
        client.sent_ends.push((owner, commit));
        match self.fixture.end(owner, client.version, commit) {
            Ok(next) => client.producer = next.map(assert_fenceable).or(Some(owner)),
            Err(TxnError::ProducerFenced) => client.producer = None,
            Err(_) => {}
        }
    }

    /// A request that was late, or whose answer was lost: it never ends another transaction than its own.
    fn resend_end(&mut self, who: usize) {
        let client = &self.clients[who];
        if client.sent_ends.is_empty() {
            return;
        }
        let (owner, commit) =
            client.sent_ends[self.random.below(client.sent_ends.len() as u64) as usize];
        let (current, before) = (self.fixture.producer(), self.fixture.log.len());
        let _ = self.fixture.end(owner, client.version, commit);
        let may_write = owner == current;
        assert!(
            may_write || self.fixture.log.len() == before,
            "{owner:?} ended what is {current:?}'s"
        );
    }

    fn repeat_completion(&mut self) {
        if let Some(at) = self.completed_positions.last().copied() {
            let before = self.fixture.log.len();
            self.fixture.submit(TxnRequest::Written(ID.into(), at));
            assert_eq!(self.fixture.log.len(), before, "the next transaction owes its own");
        }
    }
}

fn assert_fenceable(owner: ProducerIdAndEpoch) -> ProducerIdAndEpoch {
    assert!(owner.epoch.0 < i16::MAX, "no epoch is left to fence {owner:?}");
    owner
}

/// Each record from `first` on may follow the one before it.
fn assert_valid_transitions(log: &[TxnRecord], first: usize) {
    for at in first..log.len() {
        let pair = [&log[at - 1], &log[at]].map(|record| record.value.as_ref().expect("is there"));
        let [before, after] = pair;
        let follows = match (before.state, after.state) {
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
        assert!(follows, "{after:?} follows {before:?}");
        let (old, new) = (before.producer, after.producer);
        let is_later = if old.id == new.id { old.epoch <= new.epoch } else { new.epoch.0 == 0 };
        assert!(is_later, "{new:?} follows {old:?}");
        assert_eq!(after.previous_producer_id, old.id);
    }
}

#[test]
fn transactions_complete_as_prepared_in_any_request_order() {
    let ends: Vec<(usize, usize)> = seeds::run_each(0..1000, run).collect();
    let (committed, aborted) =
        ends.iter().fold((0, 0), |sum, ended| (sum.0 + ended.0, sum.1 + ended.1));
    assert!(committed > 500 && aborted > 500, "{committed} and {aborted} are too few to tell");
}

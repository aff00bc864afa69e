//! What the runtime's lock guards: the loaded machine, who waits, and what waits for a commit.

use std::collections::{BTreeMap, VecDeque};

use tokio::sync::oneshot;

use super::runtime::{RuntimeCore, RuntimeState, SubmitError};
use super::{
    AppendMode, Context, Decision, JournalBatch, JournalError, JournalProducerError, Machine,
    Position, Record, ReplayEntry, Ticket,
};
use crate::common::Offset;
use crate::env::{Instant, Random};

pub(super) type SubmitResult<M> = Result<(<M as Machine>::Response, Offset), SubmitError>;

pub(super) enum MachinePhase<M: Machine> {
    Idle,
    /// The task reads the journal into a machine of its own.
    Loading,
    Leading(Box<ActiveMachine<M>>),
    /// Something failed after a decision; the task rebuilds the machine.
    Failed,
    Broken,
    Stopped,
}

/// A machine that decides.
pub(super) struct ActiveMachine<M: Machine> {
    pub machine: M,
    pub soft: M::SoftState,
    pub epoch: i32,
    /// Where the next record goes: all below is replayed.
    pub end_offset: Offset,
}

/// What is released when the journal is committed up to an offset.
enum DeferredEvent<M: Machine> {
    Response(Ticket, M::Response),
    Read(oneshot::Sender<()>),
}

pub(super) struct RuntimeInner<M: Machine> {
    pub phase: MachinePhase<M>,
    /// Who asked and has no answer yet. Ordered, so that a loss is told in the order of asking.
    pub waiters: BTreeMap<Ticket, oneshot::Sender<SubmitResult<M>>>,
    /// With ascending offsets.
    deferred: VecDeque<(Offset, DeferredEvent<M>)>,
    /// With ascending offsets; the task alone takes them.
    effects: VecDeque<(Offset, M::Effect)>,
    last_ticket: u64,
    seeds: Random,
    /// When the task will look at the timers again; `None`: not by itself.
    pub driver_deadline: Option<Instant>,
}

/// Answers on their way to their askers, collected under the lock and sent without it.
pub(super) struct Completions<M: Machine> {
    pub responses: Vec<(oneshot::Sender<SubmitResult<M>>, SubmitResult<M>)>,
    pub readers: Vec<oneshot::Sender<()>>,
    /// Answers to tickets that nobody waits for: the one being asked now, or one given up.
    unclaimed: Vec<(Ticket, SubmitResult<M>)>,
}

impl<M: Machine> Completions<M> {
    fn new() -> Self {
        Self { responses: Vec::new(), readers: Vec::new(), unclaimed: Vec::new() }
    }

    pub fn take_unclaimed(&mut self, ticket: Ticket) -> Option<SubmitResult<M>> {
        let at = self.unclaimed.iter().position(|(of, _)| *of == ticket)?;
        Some(self.unclaimed.swap_remove(at).1)
    }
}

impl<M: Machine> RuntimeInner<M> {
    pub fn new(seeds: Random) -> Self {
        Self {
            phase: MachinePhase::Idle,
            waiters: BTreeMap::new(),
            deferred: VecDeque::new(),
            effects: VecDeque::new(),
            last_ticket: 0,
            seeds,
            driver_deadline: None,
        }
    }

    pub fn next_ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        Ticket(self.last_ticket)
    }

    pub fn next_seed(&self) -> u64 {
        self.seeds.next_u64()
    }

    pub fn is_leading(&self) -> bool {
        matches!(self.phase, MachinePhase::Leading(_))
    }

    pub fn is_awaiting_commit(&self) -> bool {
        !self.deferred.is_empty() || !self.effects.is_empty()
    }

    /// When the machine wants to be asked for what is due.
    pub fn next_deadline(&self) -> Option<Instant> {
        match &self.phase {
            MachinePhase::Leading(leading) => leading.machine.next_deadline(&leading.soft),
            _ => None,
        }
    }

    /// Whether the task sleeps over something: a held answer or effect, an earlier deadline, or
    /// a machine to rebuild.
    pub fn should_wake_driver(&self) -> bool {
        let earlier = match (self.next_deadline(), self.driver_deadline) {
            (Some(due), Some(armed)) => due < armed,
            (Some(_), None) => true,
            (None, _) => false,
        };
        earlier || self.is_awaiting_commit() || matches!(self.phase, MachinePhase::Failed)
    }

    pub fn defer_read(&mut self, end: Offset) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.deferred.push_back((end, DeferredEvent::Read(sender)));
        receiver
    }

    /// Takes out what `committed` (the first offset not committed) sets free.
    pub fn complete_up_to(&mut self, committed: Offset) -> Completions<M> {
        let mut released = Completions::new();
        while self.deferred.front().is_some_and(|(until, _)| *until <= committed) {
            match self.deferred.pop_front() {
                Some((end, DeferredEvent::Response(ticket, answer))) => {
                    let outcome = Ok((answer, end));
                    match self.waiters.remove(&ticket) {
                        Some(sender) => released.responses.push((sender, outcome)),
                        None => released.unclaimed.push((ticket, outcome)),
                    }
                }
                Some((_, DeferredEvent::Read(sender))) => released.readers.push(sender),
                None => {}
            }
        }
        released
    }

    pub fn take_committed_effects(&mut self, committed: Offset) -> Vec<M::Effect> {
        let free = self.effects.partition_point(|(until, _)| *until <= committed);
        self.effects.drain(..free).map(|(_, effect)| effect).collect()
    }

    /// Drops the machine and all that depends on it; everybody who waits has lost.
    pub fn unload(&mut self, phase: MachinePhase<M>) -> Completions<M> {
        self.phase = phase;
        self.deferred.clear();
        self.effects.clear();
        self.driver_deadline = None;
        let mut released = Completions::new();
        let waiters = std::mem::take(&mut self.waiters).into_values();
        released.responses.extend(waiters.map(|sender| (sender, Err(SubmitError::Interrupted))));
        released
    }
}

impl<M: Machine> RuntimeCore<M> {
    /// A failure after a decision: the task rebuilds the machine. Rare, so that the askers are
    /// woken under the lock.
    pub fn fail(&self, inner: &mut RuntimeInner<M>) {
        if let MachinePhase::Leading(leading) = &inner.phase {
            self.state.send_replace(RuntimeState::Loading { epoch: leading.epoch });
            inner.complete_up_to(*self.committed.borrow()).send();
            inner.unload(MachinePhase::Failed).send();
        }
    }

    /// One decision: decides, appends, replays, and holds answers and effects for the commit of
    /// the newest state, whether or not this decision wrote anything. A failure drops the machine.
    ///
    /// # Errors
    /// The journal refuses the producer that the decision writes for; nothing has changed.
    pub fn run_decision(
        &self,
        inner: &mut RuntimeInner<M>,
        world: &M::Inputs,
        ticket: Ticket,
        decide: impl FnOnce(&M, &mut M::SoftState, &Context<'_, M::Inputs>) -> Decision<M>,
    ) -> Result<(), JournalProducerError> {
        let seed = inner.next_seed();
        let MachinePhase::Leading(leading) = &mut inner.phase else { return Ok(()) };
        let cx = self.context(world, leading.epoch, leading.end_offset, ticket, seed);
        let decision = decide(&leading.machine, &mut leading.soft, &cx);
        match self.append_and_replay(leading, decision.mode, &decision.records, cx.now_ms) {
            Ok(()) => {}
            Err(JournalError::ProducerRejected(fault)) => return Err(fault),
            Err(error) => {
                let epoch = leading.epoch;
                tracing::warn!(%error, epoch, "append failed, rebuilding the machine");
                self.fail(inner);
                return Ok(());
            }
        }
        let end = leading.end_offset;
        let answers = decision.responses.into_iter();
        inner
            .deferred
            .extend(answers.map(|(to, answer)| (end, DeferredEvent::Response(to, answer))));
        inner.effects.extend(decision.effects.into_iter().map(|effect| (end, effect)));
        Ok(())
    }

    pub fn context<'a>(
        &self,
        world: &'a M::Inputs,
        epoch: i32,
        end: Offset,
        ticket: Ticket,
        seed: u64,
    ) -> Context<'a, M::Inputs> {
        Context {
            now_ms: self.env.clock.wall_ms(),
            now: self.env.clock.now(),
            epoch,
            position: Position(end),
            ticket,
            seed,
            batch_bytes_max: self.journal.batch_bytes_max(),
            inputs: world,
        }
    }

    fn append_and_replay(
        &self,
        leading: &mut ActiveMachine<M>,
        write: AppendMode,
        records: &[M::Record],
        timestamp_ms: i64,
    ) -> Result<(), JournalError> {
        let is_marker = matches!(write, AppendMode::Marker(_));
        if records.is_empty() && !is_marker {
            return Ok(());
        }
        if records.len() > Decision::<M>::RECORDS_MAX {
            let (found, most) = (records.len(), Decision::<M>::RECORDS_MAX);
            return Err(JournalError::TooManyRecords { count: found, count_max: most });
        }
        let encoded = records.iter().map(Record::encode).collect();
        let batch = JournalBatch { mode: write, records: encoded, timestamp_ms };
        let end = self.journal.append(leading.epoch, leading.end_offset, batch)?;
        let mut at = leading.end_offset;
        let kind = write.entry_kind();
        let marker = is_marker.then_some(None);
        for record in records.iter().map(Some).chain(marker) {
            leading.machine.replay(ReplayEntry { kind, record }, Position(at));
            at += 1;
        }
        crate::invariant!(at == end, "the journal ends at {end} after an append up to {at}");
        leading.end_offset = end;
        Ok(())
    }
}

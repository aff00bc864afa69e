//! The state behind the runtime's lock, and the step that appends and replays a decision.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tokio::sync::oneshot;

use super::committed::CommittedView;
use super::request::{BoxedResponse, RequestId};
use super::runtime::{RuntimeCore, RuntimeState, SubmitError};
use super::{
    AppendMode, Context, Decision, JournalBatch, JournalError, JournalProducerError, Leadership,
    Machine, Position, Record, ReplayEntry,
};
use crate::common::{NO_OFFSET, Offset};
use crate::env::{Instant, Random};

/// A response with the journal's end offset after its decision, or the reason why there is none.
pub(super) type SubmitResult<R = BoxedResponse> = Result<(R, Offset), SubmitError>;

pub(super) enum MachinePhase<M: Machine> {
    Idle,
    /// The driver is replaying the journal into a new machine, outside the lock.
    Loading,
    Leading(Box<ActiveMachine<M>>),
    /// An append failed or a decision panicked; the driver will rebuild the machine.
    Failed,
    Broken,
    Stopped,
}

/// A loaded machine that accepts requests.
pub(super) struct ActiveMachine<M: Machine> {
    pub machine: M,
    pub soft: M::SoftState,
    pub epoch: i32,
    /// The offset of the next record. All earlier records have been replayed.
    pub end_offset: Offset,
    /// The records from here on are this machine's own.
    pub loaded_end_offset: Offset,
    pub committed_view: Option<Arc<CommittedView<M>>>,
}

/// A response or a read that waits until the journal is committed up to some offset.
enum DeferredEvent {
    Response(BoxedResponse),
    Read(oneshot::Sender<()>),
}

pub(super) struct RuntimeInner<M: Machine> {
    pub phase: MachinePhase<M>,
    /// Callers waiting for a response. The map is ordered so that an unload interrupts them in
    /// submission order.
    pub waiters: BTreeMap<RequestId, oneshot::Sender<SubmitResult>>,
    /// Events with the offset that must be committed first, in ascending order.
    deferred: VecDeque<(Offset, DeferredEvent)>,
    /// Effects, ordered like `deferred`. Only the driver takes them.
    effects: VecDeque<(Offset, M::Effect)>,
    last_request_id: RequestId,
    seeds: Random,
    /// When the driver will next wake up for a timer, if at all.
    pub driver_deadline: Option<Instant>,
}

/// Results for waiting callers, collected under the lock and sent after it is released.
#[derive(Default)]
pub(super) struct Completions {
    responses: Vec<(oneshot::Sender<SubmitResult>, SubmitResult)>,
    readers: Vec<oneshot::Sender<()>>,
    /// The response to the latest request, if it has no waiter. `submit` returns it directly, which
    /// saves a channel when the journal commits immediately.
    pub immediate: Option<SubmitResult>,
}

impl Completions {
    /// Wakes the waiting callers. Call this after releasing the lock where possible.
    pub fn send(self) {
        for (sender, result) in self.responses {
            // The caller may have dropped its future.
            let _ = sender.send(result);
        }
        for reader in self.readers {
            let _ = reader.send(());
        }
    }
}

impl<M: Machine> RuntimeInner<M> {
    pub fn new(seeds: Random) -> Self {
        Self {
            phase: MachinePhase::Idle,
            waiters: BTreeMap::new(),
            deferred: VecDeque::new(),
            effects: VecDeque::new(),
            last_request_id: RequestId::default(),
            seeds,
            driver_deadline: None,
        }
    }

    pub fn next_request_id(&mut self) -> RequestId {
        self.last_request_id.advance()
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

    /// When the machine's next timer expires.
    pub fn next_deadline(&self) -> Option<Instant> {
        match &self.phase {
            MachinePhase::Leading(leading) => leading.machine.next_deadline(&leading.soft),
            _ => None,
        }
    }

    /// Whether the driver would otherwise miss a commit, an earlier deadline or a needed rebuild.
    pub fn should_wake_driver(&self) -> bool {
        let is_earlier = match (self.next_deadline(), self.driver_deadline) {
            (Some(due), Some(armed)) => due < armed,
            (Some(_), None) => true,
            (None, _) => false,
        };
        is_earlier || self.is_awaiting_commit() || matches!(self.phase, MachinePhase::Failed)
    }

    pub fn defer_read(&mut self, end_offset: Offset) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.deferred.push_back((end_offset, DeferredEvent::Read(sender)));
        receiver
    }

    /// Removes the deferred events that are now committed. `committed` is the first uncommitted
    /// offset.
    pub fn complete_up_to(&mut self, committed: Offset) -> Completions {
        let mut completions = Completions::default();
        while self.deferred.front().is_some_and(|(offset, _)| *offset <= committed) {
            match self.deferred.pop_front() {
                Some((end_offset, DeferredEvent::Response(response))) => {
                    let request_id = response.request_id;
                    let result = Ok((response, end_offset));
                    match self.waiters.remove(&request_id) {
                        Some(sender) => completions.responses.push((sender, result)),
                        None if request_id == self.last_request_id => {
                            completions.immediate = Some(result)
                        }
                        // The caller has dropped its future.
                        None => {}
                    }
                }
                Some((_, DeferredEvent::Read(sender))) => completions.readers.push(sender),
                None => {}
            }
        }
        completions
    }

    pub fn take_committed_effects(&mut self, committed: Offset) -> Vec<M::Effect> {
        let count = self.effects.partition_point(|(offset, _)| *offset <= committed);
        self.effects.drain(..count).map(|(_, effect)| effect).collect()
    }

    /// Fails the responses and reads that wait for a commit. The machine stays loaded.
    pub fn interrupt_deferred(&mut self) -> Completions {
        let mut completions = Completions::default();
        for (_, event) in std::mem::take(&mut self.deferred) {
            if let DeferredEvent::Response(response) = event
                && let Some(sender) = self.waiters.remove(&response.request_id)
            {
                completions.responses.push((sender, Err(SubmitError::Interrupted)));
            }
        }
        completions
    }

    /// Drops the machine with its deferred events and effects, and interrupts all waiters.
    pub fn unload(&mut self, phase: MachinePhase<M>) -> Completions {
        self.phase = phase;
        self.deferred.clear();
        self.effects.clear();
        self.driver_deadline = None;
        let mut completions = Completions::default();
        let waiters = std::mem::take(&mut self.waiters).into_values();
        completions.responses.extend(waiters.map(|sender| (sender, Err(SubmitError::Interrupted))));
        completions
    }
}

impl<M: Machine> RuntimeCore<M> {
    /// The first offset that is not committed of what the loaded machine has seen. Once this node
    /// may have followed and led again, the journal's offset may speak of another leader's records.
    pub fn committed_offset(&self, inner: &RuntimeInner<M>) -> Offset {
        let MachinePhase::Leading(leading) = &inner.phase else { return NO_OFFSET };
        let committed = *self.committed.borrow();
        let Leadership { epoch, is_leader } = *self.leadership.borrow();
        let is_own = epoch == leading.epoch || (epoch == leading.epoch + 1 && !is_leader);
        if is_own { committed } else { NO_OFFSET }
    }

    /// Drops the machine after a failure so that the driver rebuilds it. Failures are rare, so the
    /// waiters are woken under the lock.
    pub fn fail(&self, inner: &mut RuntimeInner<M>) {
        if let MachinePhase::Leading(leading) = &inner.phase {
            self.state.send_replace(RuntimeState::Loading { epoch: leading.epoch });
            let committed = self.committed_offset(inner);
            inner.complete_up_to(committed).send();
            inner.unload(MachinePhase::Failed).send();
        }
    }

    /// Runs `decide`, then appends and replays its records. Responses and effects are deferred
    /// until the latest state is committed, even if this decision wrote nothing. If the append
    /// fails, the machine is dropped.
    ///
    /// # Errors
    /// The journal rejected the decision's producer. The replicated state is unchanged.
    pub fn run_decision(
        &self,
        inner: &mut RuntimeInner<M>,
        inputs: &M::Inputs,
        decide: impl FnOnce(&M, &mut M::SoftState, &Context<'_, M::Inputs>) -> Decision<M>,
    ) -> Result<(), JournalProducerError> {
        let seed = inner.next_seed();
        let MachinePhase::Leading(leading) = &mut inner.phase else { return Ok(()) };
        let cx = self.context(inputs, leading.epoch, leading.end_offset, seed);
        let decision = decide(&leading.machine, &mut leading.soft, &cx);
        match self.append_and_replay(leading, decision.mode, &decision.records, cx.now_ms) {
            Ok(()) => {}
            Err(JournalError::ProducerRejected(rejection)) => return Err(rejection),
            Err(error) => {
                let epoch = leading.epoch;
                tracing::warn!(%error, epoch, "append failed, rebuilding the machine");
                self.fail(inner);
                return Ok(());
            }
        }
        let end_offset = leading.end_offset;
        let events = decision.responses.into_iter().map(DeferredEvent::Response);
        inner.deferred.extend(events.map(|event| (end_offset, event)));
        inner.effects.extend(decision.effects.into_iter().map(|effect| (end_offset, effect)));
        Ok(())
    }

    pub fn context<'a>(
        &self,
        inputs: &'a M::Inputs,
        epoch: i32,
        end_offset: Offset,
        seed: u64,
    ) -> Context<'a, M::Inputs> {
        Context {
            now_ms: self.env.clock.wall_ms(),
            now: self.env.clock.now(),
            epoch,
            position: Position(end_offset),
            seed,
            batch_bytes_max: self.journal.batch_bytes_max(),
            inputs,
        }
    }

    fn append_and_replay(
        &self,
        leading: &mut ActiveMachine<M>,
        mode: AppendMode,
        records: &[M::Record],
        timestamp_ms: i64,
    ) -> Result<(), JournalError> {
        let is_marker = matches!(mode, AppendMode::Marker(_));
        if records.is_empty() && !is_marker {
            return Ok(());
        }
        if records.len() > Decision::<M>::RECORDS_MAX {
            let count = records.len();
            let count_max = Decision::<M>::RECORDS_MAX;
            return Err(JournalError::TooManyRecords { count, count_max });
        }
        let encoded = records.iter().map(Record::encode).collect();
        let batch = JournalBatch { mode, records: encoded, timestamp_ms };
        let end_offset = self.journal.append(leading.epoch, leading.end_offset, batch)?;
        let mut offset = leading.end_offset;
        let kind = mode.entry_kind();
        let marker = is_marker.then_some(None);
        for record in records.iter().map(Some).chain(marker) {
            leading.machine.replay(ReplayEntry { kind, record }, Position(offset));
            offset += 1;
        }
        crate::invariant!(
            offset == end_offset,
            "the journal ends at {end_offset} after an append up to {offset}"
        );
        leading.end_offset = end_offset;
        leading.committed_view = None;
        Ok(())
    }
}

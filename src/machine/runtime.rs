//! The runtime: a mutex called inline, which decides, appends, replays and holds each answer
//! until the state it was decided on is committed.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context as PollContext, Poll};

use arc_swap::ArcSwap;
use tokio::sync::{Notify, oneshot, watch};

use super::leading::{Completions, MachinePhase, RuntimeInner, SubmitResult};
use super::{Journal, JournalProducerError, Machine, NotReadyError, Ticket};
use crate::common::Offset;
use crate::env::{Env, Random};

/// Why a request got no answer from its machine. All but [`AskError::Refused`] can be tried again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// Nothing was decided.
    #[error(transparent)]
    NotReady(#[from] NotReadyError),
    /// Nothing was decided: the machine is being rebuilt from its journal.
    #[error("the journal is being loaded")]
    Loading,
    /// The machine was dropped while the request waited; whether it had an effect is unknown.
    #[error("the machine was dropped while the request waited")]
    Interrupted,
    /// The journal takes nothing of this producer; nothing has changed.
    #[error(transparent)]
    ProducerRejected(#[from] JournalProducerError),
}

/// What a runtime does now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RuntimeState {
    /// Another node leads the journal, or none.
    Idle,
    Loading {
        epoch: i32,
    },
    Leading {
        epoch: i32,
    },
    /// The journal holds what this version cannot read; logged with the reason.
    Broken,
    Stopped,
}

/// Receives effects in the order of their decisions, each after its commit, with the epoch it was
/// decided under. Called by the runtime's task without a lock; must not block.
pub type EffectHandler<E> = Box<dyn Fn(E, i32) + Send + Sync>;

/// The state that a load starts from, and the first offset that is not in it yet.
pub type SnapshotSource<M> = Box<dyn Fn() -> (M, Offset) + Send + Sync>;

/// One machine over one journal. Dropping it stops it.
pub struct Runtime<M: Machine> {
    pub(super) core: Arc<RuntimeCore<M>>,
}

pub(super) struct RuntimeCore<M: Machine> {
    /// What every load starts from.
    pub snapshot_source: SnapshotSource<M>,
    pub journal: Arc<dyn Journal>,
    pub env: Env,
    pub inputs: Arc<ArcSwap<M::Inputs>>,
    pub on_effect: EffectHandler<M::Effect>,
    pub leadership: watch::Receiver<super::Leadership>,
    pub committed: watch::Receiver<Offset>,
    pub inner: Mutex<RuntimeInner<M>>,
    /// Tells the task to look again: something is held, due earlier, failed or stopped.
    pub wake_driver: Notify,
    pub state: watch::Sender<RuntimeState>,
}

impl<M: Machine> Runtime<M> {
    /// A machine loaded from the first record of its journal on. Nothing happens before
    /// [`Runtime::run`] is spawned.
    /// - `machine`: the empty state; every load starts from a clone of it.
    /// - `world`: looked at afresh by each decision.
    pub fn new(
        machine: M,
        journal: Arc<dyn Journal>,
        env: Env,
        world: Arc<ArcSwap<M::Inputs>>,
        on_effect: EffectHandler<M::Effect>,
    ) -> Self {
        let from = journal.clone();
        let origin = Box::new(move || (machine.clone(), from.start_offset()));
        Self::with_snapshot_source(origin, journal, env, world, on_effect)
    }

    /// A machine whose older records are not in the journal any more: each load starts from what
    /// `origin` has then (the controller's: the committed image).
    pub fn with_snapshot_source(
        origin: SnapshotSource<M>,
        journal: Arc<dyn Journal>,
        env: Env,
        world: Arc<ArcSwap<M::Inputs>>,
        on_effect: EffectHandler<M::Effect>,
    ) -> Self {
        let seeds = Random::seeded(env.random.next_u64());
        let core = RuntimeCore {
            snapshot_source: origin,
            leadership: journal.leadership(),
            committed: journal.committed(),
            journal,
            env,
            inputs: world,
            on_effect,
            inner: Mutex::new(RuntimeInner::new(seeds)),
            wake_driver: Notify::new(),
            state: watch::channel(RuntimeState::Idle).0,
        };
        Self { core: Arc::new(core) }
    }

    /// The runtime's one task: follows the leadership, loads, runs timers, releases what commits,
    /// delivers effects. Ends after [`Runtime::stop`].
    pub fn run(&self) -> impl Future<Output = ()> + Send + 'static {
        super::driver::run(self.core.clone())
    }

    /// Decides `request` before this returns; the result is its answer, to be awaited. An answer
    /// that is committed by then is ready at the first poll. Dropping the result gives the ticket
    /// up: what was decided stands, the answer goes nowhere.
    ///
    /// Resolves to the answer and the journal's end when it was decided: the answer tells of all
    /// records below that offset and of no other.
    pub fn submit(&self, request: M::Request) -> ResponseFuture<M> {
        let core = &self.core;
        let world = core.inputs.load();
        let mut inner = core.lock();
        if let Err(error) = core.check_writable(&inner) {
            return ResponseFuture::ready(Err(error));
        }
        let ticket = inner.next_ticket();
        let decided = core.run_decision(&mut inner, &world, ticket, |machine, soft, cx| {
            machine.decide(soft, request, cx)
        });
        if let Err(fault) = decided {
            return ResponseFuture::ready(Err(fault.into()));
        }
        let mut released = inner.complete_up_to(*core.committed.borrow());
        let own = released.take_unclaimed(ticket);
        let asked = match own {
            Some(outcome) => ResponseFuture::ready(outcome),
            None if inner.is_leading() => {
                let (sender, answer) = oneshot::channel();
                inner.waiters.insert(ticket, sender);
                ResponseFuture {
                    state: ResponseState::Pending { ticket, receiver: answer, core: core.clone() },
                }
            }
            None => ResponseFuture::ready(Err(SubmitError::Interrupted)),
        };
        let wake = inner.should_wake_driver();
        drop(inner);
        released.send();
        if wake {
            core.wake_driver.notify_one();
        }
        asked
    }

    /// Looks at the state, and resolves once all that was appended by then is committed.
    ///
    /// # Errors
    /// As for [`Runtime::ask`].
    pub async fn read<R>(&self, look: impl FnOnce(&M) -> R) -> Result<R, SubmitError> {
        let (found, committed) = self.read_uncommitted(look)?;
        match committed {
            None => Ok(found),
            Some(committed) => {
                committed.await.map(|()| found).map_err(|_| SubmitError::Interrupted)
            }
        }
    }

    /// Looks at the state as it is now, committed or not: for metrics, never for an answer.
    ///
    /// # Errors
    /// As for [`Runtime::ask`].
    pub fn peek<R>(&self, look: impl FnOnce(&M, &M::SoftState) -> R) -> Result<R, SubmitError> {
        let inner = self.core.lock();
        self.core.check_loaded(&inner)?;
        let MachinePhase::Leading(leading) = &inner.phase else { return Err(SubmitError::Loading) };
        Ok(look(&leading.machine, &leading.soft))
    }

    /// What [`Runtime::read`] found, and what to wait for if its state is not committed yet.
    fn read_uncommitted<R>(
        &self,
        look: impl FnOnce(&M) -> R,
    ) -> Result<(R, Option<oneshot::Receiver<()>>), SubmitError> {
        let core = &self.core;
        let mut inner = core.lock();
        core.check_loaded(&inner)?;
        let MachinePhase::Leading(leading) = &inner.phase else { return Err(SubmitError::Loading) };
        let (found, end) = (look(&leading.machine), leading.end_offset);
        if end <= *core.committed.borrow() {
            return Ok((found, None));
        }
        let committed = inner.defer_read(end);
        drop(inner);
        core.wake_driver.notify_one();
        Ok((found, Some(committed)))
    }

    pub fn state(&self) -> watch::Receiver<RuntimeState> {
        self.core.state.subscribe()
    }

    /// Waits until requests are decided here, or never will be.
    ///
    /// # Errors
    /// [`AskError`] when the runtime broke or was stopped.
    pub async fn wait_until_leading(&self) -> Result<i32, SubmitError> {
        let mut state = self.state();
        loop {
            match *state.borrow_and_update() {
                RuntimeState::Leading { epoch } => return Ok(epoch),
                RuntimeState::Broken => return Err(NotReadyError::Storage.into()),
                RuntimeState::Stopped => return Err(SubmitError::Interrupted),
                RuntimeState::Idle | RuntimeState::Loading { .. } => {}
            }
            state.changed().await.map_err(|_| SubmitError::Interrupted)?;
        }
    }

    /// No decision after this; whoever waits gets [`AskError::Lost`].
    pub fn stop(&self) {
        self.core.unload(MachinePhase::Stopped, RuntimeState::Stopped);
        self.core.wake_driver.notify_one();
    }
}

impl<M: Machine> Drop for Runtime<M> {
    fn drop(&mut self) {
        self.stop();
    }
}

impl<M: Machine> RuntimeCore<M> {
    /// A panic under the lock may have left half a change behind, so that counts as a failure
    /// after the decision: the machine is dropped.
    pub fn lock(&self) -> MutexGuard<'_, RuntimeInner<M>> {
        match self.inner.lock() {
            Ok(inner) => inner,
            Err(poisoned) => {
                self.inner.clear_poison();
                let mut inner = poisoned.into_inner();
                self.fail(&mut inner);
                self.wake_driver.notify_one();
                inner
            }
        }
    }

    /// Whether the loaded state is that of the current leadership.
    fn check_loaded(&self, inner: &RuntimeInner<M>) -> Result<(), SubmitError> {
        let leadership = *self.leadership.borrow();
        match &inner.phase {
            MachinePhase::Stopped => Err(SubmitError::Interrupted),
            MachinePhase::Broken => Err(NotReadyError::Storage.into()),
            _ if !leadership.is_leader => Err(NotReadyError::NotLeader.into()),
            MachinePhase::Leading(leading) if leading.epoch == leadership.epoch => Ok(()),
            MachinePhase::Leading(_)
            | MachinePhase::Idle
            | MachinePhase::Loading
            | MachinePhase::Failed => Err(SubmitError::Loading),
        }
    }

    fn check_writable(&self, inner: &RuntimeInner<M>) -> Result<(), SubmitError> {
        self.check_loaded(inner)?;
        Ok(self.journal.check_ready()?)
    }

    /// Drops the machine for `phase`; what is committed is still answered, the rest is lost.
    pub fn unload(&self, phase: MachinePhase<M>, state: RuntimeState) {
        let mut inner = self.lock();
        if matches!(inner.phase, MachinePhase::Stopped) {
            return;
        }
        let released = inner.complete_up_to(*self.committed.borrow());
        let lost = inner.unload(phase);
        self.state.send_if_modified(|now| std::mem::replace(now, state) != state);
        drop(inner);
        released.send();
        lost.send();
    }
}

/// The answer to come; see [`Runtime::ask`].
#[must_use = "the answer goes nowhere when this is dropped"]
pub struct ResponseFuture<M: Machine> {
    state: ResponseState<M>,
}

enum ResponseState<M: Machine> {
    Ready(Option<SubmitResult<M>>),
    Pending {
        ticket: Ticket,
        receiver: oneshot::Receiver<SubmitResult<M>>,
        core: Arc<RuntimeCore<M>>,
    },
}

impl<M: Machine> ResponseFuture<M> {
    fn ready(outcome: SubmitResult<M>) -> Self {
        Self { state: ResponseState::Ready(Some(outcome)) }
    }
}

impl<M: Machine> Unpin for ResponseFuture<M> {}

impl<M: Machine> Future for ResponseFuture<M> {
    type Output = SubmitResult<M>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut PollContext<'_>) -> Poll<Self::Output> {
        match &mut self.state {
            ResponseState::Ready(outcome) => {
                Poll::Ready(outcome.take().unwrap_or(Err(SubmitError::Interrupted)))
            }
            ResponseState::Pending { receiver: answer, .. } => {
                Pin::new(answer).poll(cx).map(|got| got.unwrap_or(Err(SubmitError::Interrupted)))
            }
        }
    }
}

impl<M: Machine> Drop for ResponseFuture<M> {
    fn drop(&mut self) {
        if let ResponseState::Pending { ticket, core, .. } = &self.state {
            core.lock().waiters.remove(ticket);
        }
    }
}

impl<M: Machine> Completions<M> {
    /// Wakes the askers; to be called without the lock.
    pub fn send(self) {
        for (sender, outcome) in self.responses {
            // An asker that went away needs no answer.
            let _ = sender.send(outcome);
        }
        for reader in self.readers {
            let _ = reader.send(());
        }
    }
}

//! The [`Runtime`]'s API. A request is decided, appended and replayed on the caller's task, under a
//! mutex. Only the wait for the commit is asynchronous.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context as PollContext, Poll, ready};

use arc_swap::ArcSwap;
use tokio::sync::{Notify, oneshot, watch};

use super::inner::{MachinePhase, RuntimeInner, SubmitResult};
use super::request::RequestId;
use super::{
    Context, Decision, Journal, JournalProducerError, Machine, NotReadyError, RequestHandler,
    Ticket,
};
use crate::common::Offset;
use crate::env::{Disk, Env, Random, lock_isolated, try_lock};

/// Why a request got no response. All but [`SubmitError::ProducerRejected`] are retriable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// The journal cannot accept writes. The request had no effect.
    #[error(transparent)]
    NotReady(#[from] NotReadyError),
    /// The machine is being rebuilt from its journal. The request had no effect.
    #[error("the journal is being loaded")]
    Loading,
    /// The machine was unloaded or stopped. The request may or may not have taken effect.
    #[error("the machine was dropped while the request waited")]
    Interrupted,
    /// The journal rejected the request's producer. The request had no effect.
    #[error(transparent)]
    ProducerRejected(#[from] JournalProducerError),
}

/// The lifecycle state of a runtime, as seen from outside.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RuntimeState {
    /// This node is not the journal's leader.
    Idle,
    Loading {
        epoch: i32,
    },
    Leading {
        epoch: i32,
    },
    /// The journal contains a record that this version cannot decode. The reason has been logged.
    Broken,
    Stopped,
}

/// Receives each effect once its decision is committed, in decision order, with the decision's
/// leader epoch. The driver calls it without holding the lock; it must not block.
pub type EffectHandler<E> = Box<dyn Fn(E, i32) + Send + Sync>;

/// Returns the state that a load starts from, and the first offset not included in that state.
pub type SnapshotSource<M> = Box<dyn Fn() -> (M, Offset) + Send + Sync>;

/// Decides a request. With its type erased, the runtime is compiled once for each machine.
type BoxedRequest<'a, M> = Box<
    dyn FnOnce(
            &M,
            &mut <M as Machine>::SoftState,
            RequestId,
            &Context<'_, <M as Machine>::Inputs>,
        ) -> Decision<M>
        + 'a,
>;

/// Runs one machine over one journal. Dropping the runtime stops it.
pub struct Runtime<M: Machine> {
    pub(super) core: Arc<RuntimeCore<M>>,
}

/// The part of a runtime that is shared with its driver and with pending response futures.
pub(super) struct RuntimeCore<M: Machine> {
    pub snapshot_source: SnapshotSource<M>,
    pub journal: Arc<dyn Journal>,
    pub env: Env,
    pub inputs: Arc<ArcSwap<M::Inputs>>,
    pub on_effect: EffectHandler<M::Effect>,
    pub leadership: watch::Receiver<super::Leadership>,
    pub committed: watch::Receiver<Offset>,
    pub inner: Mutex<RuntimeInner<M>>,
    /// Signalled when the driver has new work: a commit to wait for, an earlier deadline, a failure
    /// or a stop.
    pub wake_driver: Notify,
    pub state: watch::Sender<RuntimeState>,
    /// A stall has refused heartbeats and other work, so the machine is rebuilt when it ends.
    has_missed_requests: AtomicBool,
}

impl<M: Machine> Runtime<M> {
    /// Creates a runtime that loads its machine from the start of the journal. It does nothing
    /// until [`Runtime::run`] is spawned.
    /// - `machine`: the empty state; every load starts from a clone of it.
    /// - `inputs`: read anew for each decision.
    pub fn new(
        machine: M,
        journal: Arc<dyn Journal>,
        env: Env,
        inputs: Arc<ArcSwap<M::Inputs>>,
        on_effect: EffectHandler<M::Effect>,
    ) -> Self {
        let source_journal = journal.clone();
        let snapshot_source = Box::new(move || (machine.clone(), source_journal.start_offset()));
        Self::with_snapshot_source(snapshot_source, journal, env, inputs, on_effect)
    }

    /// Like [`Runtime::new`], for a journal that discards old records. Each load starts from the
    /// state that `snapshot_source` returns at that time.
    pub fn with_snapshot_source(
        snapshot_source: SnapshotSource<M>,
        journal: Arc<dyn Journal>,
        env: Env,
        inputs: Arc<ArcSwap<M::Inputs>>,
        on_effect: EffectHandler<M::Effect>,
    ) -> Self {
        let seeds = Random::seeded(env.random.next_u64());
        let core = RuntimeCore {
            snapshot_source,
            leadership: journal.leadership(),
            committed: journal.committed(),
            journal,
            env,
            inputs,
            on_effect,
            inner: Mutex::new(RuntimeInner::new(seeds)),
            wake_driver: Notify::new(),
            has_missed_requests: AtomicBool::new(false),
            state: watch::channel(RuntimeState::Idle).0,
        };
        Self { core: Arc::new(core) }
    }

    /// Returns the driver task, which follows leadership changes, loads the machine, fires timers
    /// and releases committed responses and effects. It ends after [`Runtime::stop`].
    pub fn run(&self) -> impl Future<Output = ()> + Send + use<M> {
        super::driver::run(self.core.clone())
    }

    /// Decides `request` synchronously and returns a future for its response.
    ///
    /// The future resolves to the response and the journal's end offset after the decision: the
    /// response reflects exactly the records below that offset. If those are already committed, the
    /// future is ready at its first poll. Dropping it discards the response but does not undo the
    /// decision.
    pub fn submit<R>(&self, request: R) -> ResponseFuture<M, M::Response>
    where
        M: RequestHandler<R>,
    {
        let (request_id, state) = self.submit_boxed(Box::new(|machine, soft, request_id, cx| {
            machine.decide(request, soft, request_id.ticket(), cx)
        }));
        ResponseFuture { ticket: request_id.ticket(), state }
    }

    fn submit_boxed(&self, request: BoxedRequest<'_, M>) -> (RequestId, ResponseState<M>) {
        if let Err(error) = self.core.check_disk() {
            return (RequestId::default(), ResponseState::Ready(Some(Err(error))));
        }
        match self.core.journal.disk() {
            Some(disk) => disk.isolate(|| self.decide(request)),
            None => self.decide(request),
        }
    }

    fn decide(&self, request: BoxedRequest<'_, M>) -> (RequestId, ResponseState<M>) {
        let inputs = self.core.inputs.load();
        let mut inner = self.core.lock();
        let request_id = inner.next_request_id();
        let decided = self.core.check_writable(&inner).and_then(|()| {
            self.core
                .run_decision(&mut inner, &inputs, |machine, soft, cx| {
                    request(machine, soft, request_id, cx)
                })
                .map_err(SubmitError::from)
        });
        let state = match decided {
            Ok(()) => self.finish_submit(inner, request_id),
            Err(error) => ResponseState::Ready(Some(Err(error))),
        };
        (request_id, state)
    }

    /// Takes the response to the request just decided, or registers a waiter for it. Then releases
    /// the lock and wakes the other callers whose responses are committed.
    fn finish_submit(
        &self,
        mut inner: MutexGuard<'_, RuntimeInner<M>>,
        request_id: RequestId,
    ) -> ResponseState<M> {
        let core = &self.core;
        let committed = core.committed_offset(&inner);
        let mut completions = inner.complete_up_to(committed);
        let state = match completions.immediate.take() {
            Some(result) => ResponseState::Ready(Some(result)),
            None if inner.is_leading() => {
                let (sender, receiver) = oneshot::channel();
                inner.waiters.insert(request_id, sender);
                ResponseState::Pending { receiver, core: core.clone() }
            }
            None => ResponseState::Ready(Some(Err(SubmitError::Interrupted))),
        };
        let should_wake = inner.should_wake_driver();
        drop(inner);
        completions.send();
        if should_wake {
            core.wake_driver.notify_one();
        }
        state
    }

    /// Waits for a load, and replays what other writers have appended to the journal until now.
    ///
    /// # Errors
    /// [`SubmitError`] if this node does not lead.
    pub async fn catch_up(&self) -> Result<(), SubmitError> {
        self.core.check_disk()?;
        let (target, mut state) = (self.core.journal.end_offset(), self.state());
        loop {
            match self.core.replay_toward(target) {
                Ok(false) => tokio::task::yield_now().await,
                Err(SubmitError::Loading) => {
                    state.changed().await.map_err(|_| SubmitError::Interrupted)?
                }
                result => return result.map(drop),
            }
        }
    }

    /// Runs `query` on the current state and returns its result once that state is committed.
    ///
    /// # Errors
    /// [`SubmitError`] if the machine is not loaded, or is unloaded before the commit.
    pub async fn read<R>(&self, query: impl FnOnce(&M) -> R) -> Result<R, SubmitError> {
        let (value, committed) = self.read_uncommitted(query)?;
        match committed {
            None => Ok(value),
            Some(committed) => {
                committed.await.map(|()| value).map_err(|_| SubmitError::Interrupted)
            }
        }
    }

    /// Runs `query` on the current state, which may be uncommitted. Suitable for metrics and
    /// heuristics, but never for the contents of a response.
    ///
    /// # Errors
    /// [`SubmitError`] if the machine is not loaded, or waits for a slow disk.
    pub fn peek<R>(&self, query: impl FnOnce(&M, &M::SoftState) -> R) -> Result<R, SubmitError> {
        let inner = self.core.lock_unless_slow().ok_or(SubmitError::Loading)?;
        self.core.check_loaded(&inner)?;
        let MachinePhase::Leading(leading) = &inner.phase else { return Err(SubmitError::Loading) };
        Ok(query(&leading.machine, &leading.soft))
    }

    /// Runs `query`. If the state is not committed yet, also returns a receiver that completes at
    /// the commit.
    fn read_uncommitted<R>(
        &self,
        query: impl FnOnce(&M) -> R,
    ) -> Result<(R, Option<oneshot::Receiver<()>>), SubmitError> {
        let core = &self.core;
        core.check_disk()?;
        let mut inner = core.lock();
        core.check_loaded(&inner)?;
        if !core.journal.has_lease() {
            return Err(NotReadyError::NotLeader.into());
        }
        let MachinePhase::Leading(leading) = &inner.phase else { return Err(SubmitError::Loading) };
        let value = query(&leading.machine);
        let end_offset = leading.end_offset;
        if end_offset <= core.committed_offset(&inner) {
            return Ok((value, None));
        }
        let committed = inner.defer_read(end_offset);
        drop(inner);
        core.wake_driver.notify_one();
        Ok((value, Some(committed)))
    }

    /// If the disk refuses requests, waits until that has ended and the machine is loaded again.
    pub async fn wait_for_disk(&self) {
        if self.core.check_disk().is_ok() {
            return;
        }
        while self.catch_up().await == Err(NotReadyError::DiskStalled.into()) {
            self.core.env.clock.sleep(super::driver::RETRY_BACKOFF).await;
        }
    }

    pub fn state(&self) -> watch::Receiver<RuntimeState> {
        self.core.state.subscribe()
    }

    /// Waits until the machine is loaded and accepts requests. Returns the leader epoch.
    ///
    /// # Errors
    /// [`SubmitError`] if the runtime is broken or stopped.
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

    /// Stops the runtime for good. Pending requests fail with [`SubmitError::Interrupted`].
    pub fn stop(&self) {
        let core = self.core.clone();
        let stop = move || {
            core.unload(MachinePhase::Stopped, RuntimeState::Stopped);
            core.wake_driver.notify_one();
        };
        // The caller applies the metadata for all disks.
        if self.core.lock_unless_slow().is_some() {
            stop()
        } else {
            drop(self.core.env.tasks.spawn_blocking(stop))
        }
    }
}

impl<M: Machine> Drop for Runtime<M> {
    fn drop(&mut self) {
        self.stop();
    }
}

impl<M: Machine> RuntimeCore<M> {
    /// Takes the lock. A panic under the lock may have left a change half applied, so a poisoned
    /// lock causes the machine to be rebuilt.
    pub fn lock(&self) -> MutexGuard<'_, RuntimeInner<M>> {
        let inner = try_lock(&self.inner).unwrap_or_else(|| match self.journal.disk() {
            Some(disk) => disk.wait_for_lock(&self.inner),
            None => lock_isolated(&self.inner),
        });
        self.fail_if_outdated(inner)
    }

    fn lock_unless_slow(&self) -> Option<MutexGuard<'_, RuntimeInner<M>>> {
        let Some(disk) = self.journal.disk() else { return Some(self.lock()) };
        disk.lock_unless_slow(&self.inner).map(|inner| self.fail_if_outdated(inner))
    }

    fn fail_if_outdated<'a>(
        &self,
        mut inner: MutexGuard<'a, RuntimeInner<M>>,
    ) -> MutexGuard<'a, RuntimeInner<M>> {
        let has_stall_ended =
            self.has_missed_requests.load(Ordering::Relaxed) && !self.is_disk_stalled();
        if has_stall_ended || self.inner.is_poisoned() {
            self.has_missed_requests.store(false, Ordering::Relaxed);
            self.inner.clear_poison();
            self.fail(&mut inner);
            self.wake_driver.notify_one();
        }
        inner
    }

    /// Another broker is about to take over from a stalled disk.
    fn check_disk(&self) -> Result<(), SubmitError> {
        if !self.journal.disk().is_some_and(Disk::refuses_requests) {
            return Ok(());
        }
        if !self.leadership.borrow().is_leader {
            return Err(NotReadyError::NotLeader.into());
        }
        self.has_missed_requests.fetch_or(self.is_disk_stalled(), Ordering::Relaxed);
        Err(NotReadyError::DiskStalled.into())
    }

    pub fn is_disk_stalled(&self) -> bool {
        self.journal.disk().is_some_and(Disk::is_stalled)
    }

    /// Checks that the machine is loaded and belongs to the current leader epoch.
    pub fn check_loaded(&self, inner: &RuntimeInner<M>) -> Result<(), SubmitError> {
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

    /// Drops the machine and enters `phase`. Committed responses are still delivered; all other
    /// pending requests are interrupted.
    pub fn unload(&self, phase: MachinePhase<M>, state: RuntimeState) {
        let mut inner = self.lock();
        if matches!(inner.phase, MachinePhase::Stopped) {
            return;
        }
        let committed = self.committed_offset(&inner);
        let completions = inner.complete_up_to(committed);
        let interrupted = inner.unload(phase);
        self.state.send_if_modified(|current| std::mem::replace(current, state) != state);
        drop(inner);
        completions.send();
        interrupted.send();
    }
}

/// The future returned by [`Runtime::submit`].
#[must_use = "dropping the future discards the response"]
pub struct ResponseFuture<M: Machine, R> {
    ticket: Ticket<R>,
    state: ResponseState<M>,
}

enum ResponseState<M: Machine> {
    Ready(Option<SubmitResult>),
    Pending { receiver: oneshot::Receiver<SubmitResult>, core: Arc<RuntimeCore<M>> },
}

impl<M: Machine, R: Send + 'static> Future for ResponseFuture<M, R> {
    type Output = Result<(R, Offset), SubmitError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut PollContext<'_>) -> Poll<Self::Output> {
        let result = match &mut self.state {
            ResponseState::Ready(result) => result.take(),
            // The machine may be stuck. During a stall, all tasks are woken now and then.
            ResponseState::Pending { core, .. } if core.is_disk_stalled() => None,
            ResponseState::Pending { receiver, .. } => ready!(Pin::new(receiver).poll(cx)).ok(),
        };
        // The waiter is gone, so the drop need not wait for the mutex.
        self.state = ResponseState::Ready(None);
        let (response, end_offset) = result.unwrap_or(Err(SubmitError::Interrupted))?;
        Poll::Ready(Ok((self.ticket.unbox_response(response), end_offset)))
    }
}

impl<M: Machine, R> Drop for ResponseFuture<M, R> {
    fn drop(&mut self) {
        if let ResponseState::Pending { core, .. } = &self.state {
            core.lock().waiters.remove(&self.ticket.request_id);
        }
    }
}

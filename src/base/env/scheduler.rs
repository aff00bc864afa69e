//! Runs the tasks of several simulated processes on one runtime, one poll at a time, in an order
//! that a seed decides.
//!
//! tokio's own order does not replay, because a `watch` channel wakes its receivers in random
//! order. So each task polls its future with a waker that only marks it as ready, and waits for its
//! turn. Since all turns are granted here, a process can also be paused or killed alone.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::Instant;

use super::Random;
use crate::common::lock;

/// Virtual time stands still while any task is ready, so a busy loop would hang the test.
const STEPS_PER_INSTANT_MAX: u64 = 500_000;

type TaskId = u64;
type PanicPayload = Box<dyn Any + Send>;
type StepObserver = Box<dyn FnMut(&SimProcess) + Send>;

thread_local! {
    /// The process and the thread of the task that is being polled.
    static CURRENT: RefCell<Option<(SimProcess, SimThread)>> = const { RefCell::new(None) };
    /// How long the calls of the current poll would have blocked a real thread.
    static BLOCKED_FOR: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// The thread on which a task would run in a real process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SimThread {
    /// The control runtime's only thread. A task that blocks it holds up all others on it.
    Control,
    /// A thread of a pool. A task that blocks it holds up only itself.
    Pool,
}

/// Grants the turns of one simulation. Clones share the same state.
#[derive(Clone)]
pub struct Scheduler(Arc<Mutex<SchedulerState>>);

#[derive(Default)]
struct SchedulerState {
    tasks: BTreeMap<TaskId, TaskEntry>,
    next_id: TaskId,
    /// Sorted, so that the order of the wake-ups has no effect.
    ready: Vec<TaskId>,
    /// Ready tasks that were found paused or blocked.
    held: Vec<TaskId>,
    /// The task that has the turn.
    running: Option<TaskId>,
    /// The waker of the loop that grants the turns, while it waits.
    granter: Option<Waker>,
    panic: Option<PanicPayload>,
}

struct TaskEntry {
    process: SimProcess,
    thread: SimThread,
    /// tokio's waker of the task, from its first poll on.
    waker: Option<Waker>,
    abort: Option<AbortHandle>,
    blocked_until: Option<Instant>,
}

impl Scheduler {
    /// Runs `main`, and the processes that it starts, on virtual time. A panic in any task ends the
    /// simulation and continues in the caller.
    pub fn run<T>(random: Random, main: impl AsyncFnOnce(Scheduler) -> T) -> T {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().expect("a runtime");
        let scheduler = Self(Arc::default());
        let task = scheduler.new_process("test").register(SimThread::Pool);
        runtime.block_on(async {
            let granter = tokio::spawn(scheduler.clone().grant_turns(random));
            let main = pin!(main(scheduler));
            tokio::select! {
                biased;
                panic = granter => resume_unwind(panic.unwrap_or_else(|error| error.into_panic())),
                output = task.run(main) => output,
            }
        })
    }

    pub fn new_process(&self, name: &str) -> SimProcess {
        SimProcess(Arc::new(ProcessState {
            name: name.to_owned(),
            scheduler: self.clone(),
            is_paused: AtomicBool::new(false),
            is_killed: AtomicBool::new(false),
            is_control_blocked: AtomicBool::new(false),
            observer: Mutex::default(),
            exposed: Mutex::default(),
        }))
    }

    /// How long it takes until all calls have ended that block a pool's thread now.
    pub fn longest_block(&self) -> Duration {
        let end = self.state().tasks.values().filter_map(|task| task.blocked_until).max();
        end.map_or(Duration::ZERO, |end| end - Instant::now())
    }

    fn state(&self) -> MutexGuard<'_, SchedulerState> {
        lock(&self.0)
    }

    /// Returns only if a task has panicked.
    async fn grant_turns(self, random: Random) -> PanicPayload {
        let mut checked_at = Instant::now();
        let mut steps = 0;
        poll_fn(|cx| {
            let mut state = self.state();
            if let Some(panic) = state.panic.take() {
                return Poll::Ready(panic);
            }
            state.granter = Some(cx.waker().clone());
            let Some(task) = state.grant_next_turn(&random) else { return Poll::Pending };
            steps += 1;
            if steps % STEPS_PER_INSTANT_MAX == 0 {
                let previous = std::mem::replace(&mut checked_at, Instant::now());
                assert!(previous < checked_at, "a busy loop, probably in {}", task.process.name());
            }
            task.waker.iter().for_each(Waker::wake_by_ref);
            Poll::Pending
        })
        .await
    }
}

impl SchedulerState {
    fn grant_next_turn(&mut self, random: &Random) -> Option<&TaskEntry> {
        while self.running.is_none() && !self.ready.is_empty() {
            let id = self.ready.remove(random.below(self.ready.len() as u64) as usize);
            match self.tasks.get(&id) {
                Some(task) if task.may_run() => {
                    self.running = Some(id);
                    return self.tasks.get(&id);
                }
                Some(_) => self.held.push(id),
                None => {}
            }
        }
        None
    }

    fn mark_ready(&mut self, id: TaskId) {
        if let Err(index) = self.ready.binary_search(&id) {
            self.ready.insert(index, id);
        }
        self.wake_granter();
    }

    fn release_held(&mut self) {
        std::mem::take(&mut self.held).into_iter().for_each(|id| self.mark_ready(id));
    }

    fn end_turn(&mut self, id: TaskId) {
        self.running.take_if(|running| *running == id);
        self.wake_granter();
    }

    fn wake_granter(&mut self) {
        if self.running.is_none()
            && let Some(granter) = self.granter.take()
        {
            granter.wake();
        }
    }
}

impl TaskEntry {
    fn may_run(&self) -> bool {
        let process = &self.process.0;
        let is_thread_blocked = match self.thread {
            SimThread::Control => process.is_control_blocked.load(Ordering::Relaxed),
            SimThread::Pool => self.blocked_until.is_some(),
        };
        !is_thread_blocked
            && !process.is_paused.load(Ordering::Relaxed)
            && !process.is_killed.load(Ordering::Relaxed)
    }
}

/// The tasks of one simulated process. Clones refer to the same process.
#[derive(Clone)]
pub struct SimProcess(Arc<ProcessState>);

struct ProcessState {
    name: String,
    scheduler: Scheduler,
    is_paused: AtomicBool,
    is_killed: AtomicBool,
    is_control_blocked: AtomicBool,
    observer: Mutex<Option<StepObserver>>,
    exposed: Mutex<Vec<Box<dyn Any + Send>>>,
}

impl SimProcess {
    /// The process and the thread of the calling task, if a [`Scheduler`] runs it.
    pub fn current() -> Option<(Self, SimThread)> {
        CURRENT.with_borrow(Clone::clone)
    }

    pub fn name(&self) -> &str {
        &self.0.name
    }

    pub fn spawn<T: Send + 'static>(
        &self,
        thread: SimThread,
        mut work: Pin<Box<dyn Future<Output = T> + Send>>,
    ) -> JoinHandle<T> {
        let task = self.register(thread);
        let id = task.id;
        let handle = tokio::spawn(async move { task.run(work.as_mut()).await });
        if let Some(entry) = self.0.scheduler.state().tasks.get_mut(&id) {
            entry.abort = Some(handle.abort_handle());
        }
        if self.0.is_killed.load(Ordering::Relaxed) {
            handle.abort();
        }
        handle
    }

    fn register(&self, thread: SimThread) -> ScheduledTask {
        let scheduler = &self.0.scheduler;
        let mut state = scheduler.state();
        state.next_id += 1;
        let id = state.next_id;
        let process = self.clone();
        let entry = TaskEntry { process, thread, waker: None, abort: None, blocked_until: None };
        state.tasks.insert(id, entry);
        let waker = Arc::new(ReadyMarker { id, scheduler: Arc::downgrade(&scheduler.0) }).into();
        ScheduledTask { id, process: self.clone(), thread, waker }
    }

    /// Like SIGSTOP and SIGCONT. Time goes on during the pause, so timers fire late.
    pub fn set_paused(&self, is_paused: bool) {
        self.0.is_paused.store(is_paused, Ordering::Relaxed);
        self.0.scheduler.state().release_held();
    }

    /// Like `kill -9`: no task of the process is polled again. The tasks are dropped, and with them
    /// their sockets, before virtual time advances.
    pub fn kill(&self) {
        self.0.is_killed.store(true, Ordering::Relaxed);
        let state = self.0.scheduler.state();
        let tasks = state.tasks.values().filter(|task| Arc::ptr_eq(&task.process.0, &self.0));
        let aborts: Vec<_> = tasks.filter_map(|task| task.abort.clone()).collect();
        drop(state);
        aborts.iter().for_each(AbortHandle::abort);
    }

    /// Calls `observer` after each poll of one of the process's tasks.
    pub fn observe_steps(&self, observer: impl FnMut(&Self) + Send + 'static) {
        *lock(&self.0.observer) = Some(Box::new(observer));
    }

    /// Hands `value` to the observer of the calling task's process, if there is one. This lets a
    /// simulation look into a node that has not finished starting.
    pub fn expose(value: impl Any + Send) {
        if let Some((process, _)) = Self::current() {
            lock(&process.0.exposed).push(Box::new(value));
        }
    }

    pub fn take_exposed(&self) -> Vec<Box<dyn Any + Send>> {
        std::mem::take(&mut lock(&self.0.exposed))
    }
}

/// Accounts for a call that would block a real thread for `duration`. The call takes effect at
/// once, and the thread is held up after the current poll.
pub(super) fn block_thread(duration: Duration) {
    BLOCKED_FOR.set(BLOCKED_FOR.get() + duration);
}

/// Accounts for a call that would block a real thread until `end`.
pub(super) fn block_thread_until(end: Instant) {
    BLOCKED_FOR.set(BLOCKED_FOR.get().max(end - Instant::now()));
}

/// How long the calls of the current poll would have taken so far.
pub(super) fn blocked_time() -> Duration {
    BLOCKED_FOR.get()
}

struct ReadyMarker {
    id: TaskId,
    scheduler: Weak<Mutex<SchedulerState>>,
}

impl Wake for ReadyMarker {
    fn wake(self: Arc<Self>) {
        if let Some(scheduler) = self.scheduler.upgrade() {
            lock(&scheduler).mark_ready(self.id);
        }
    }
}

/// A task's entry in the scheduler, removed on drop.
struct ScheduledTask {
    id: TaskId,
    process: SimProcess,
    thread: SimThread,
    waker: Waker,
}

impl ScheduledTask {
    fn state(&self) -> MutexGuard<'_, SchedulerState> {
        self.process.0.scheduler.state()
    }

    async fn run<F: Future + ?Sized>(self, mut work: Pin<&mut F>) -> F::Output {
        poll_fn(|cx| {
            let mut state = self.state();
            state.tasks.entry(self.id).and_modify(|task| task.waker = Some(cx.waker().clone()));
            state.mark_ready(self.id);
            Poll::Ready(())
        })
        .await;
        let mut output = None;
        poll_fn(|_| {
            if self.state().running != Some(self.id) {
                return Poll::Pending;
            }
            if output.is_none() {
                let is_blocked = self.take_turn(&mut |cx| {
                    if let Poll::Ready(value) = work.as_mut().poll(cx) {
                        output = Some(value);
                    }
                });
                if is_blocked && output.is_some() {
                    // The result is not there before the calls that led to it have ended.
                    self.waker.wake_by_ref();
                    return Poll::Pending;
                }
            }
            output.take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Polls the task and calls the observer. Returns whether the poll has blocked the thread.
    fn take_turn(&self, poll: &mut dyn FnMut(&mut Context<'_>)) -> bool {
        CURRENT.set(Some((self.process.clone(), self.thread)));
        BLOCKED_FOR.take();
        let result = catch_unwind(AssertUnwindSafe(|| {
            poll(&mut Context::from_waker(&self.waker));
            if let Some(observer) = &mut *lock(&self.process.0.observer) {
                observer(&self.process);
            }
        }));
        CURRENT.set(None);
        let blocked_for = BLOCKED_FOR.take();
        if !blocked_for.is_zero() {
            self.block(blocked_for);
        }
        let mut state = self.state();
        if let Err(panic) = result {
            state.panic.get_or_insert(panic);
        }
        state.end_turn(self.id);
        !blocked_for.is_zero()
    }

    fn block(&self, duration: Duration) {
        let (process, thread, id) = (self.process.clone(), self.thread, self.id);
        let end = Instant::now() + duration;
        let set_blocked = move |is_blocked| {
            let mut state = process.0.scheduler.state();
            match thread {
                SimThread::Control => {
                    process.0.is_control_blocked.store(is_blocked, Ordering::Relaxed)
                }
                SimThread::Pool => {
                    let until = is_blocked.then_some(end);
                    state.tasks.entry(id).and_modify(|task| task.blocked_until = until);
                }
            }
            state.release_held();
        };
        set_blocked(true);
        tokio::spawn(async move {
            tokio::time::sleep(duration).await;
            set_blocked(false);
        });
    }
}

impl Drop for ScheduledTask {
    fn drop(&mut self) {
        let mut state = self.state();
        let entry = state.tasks.remove(&self.id);
        state.end_turn(self.id);
        // The entry may hold the last reference to an observer, whose drop can wake tasks.
        drop(state);
        drop(entry);
    }
}

#[cfg(test)]
#[path = "scheduler_tests.rs"]
mod tests;

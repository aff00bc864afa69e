//! Keeps the data runtime serving while some of its tasks wait for a disk.
//!
//! A task appends and reads on its worker thread, since a change of threads costs more than a write
//! to the page cache. But one worker always stays out of such calls. Once a call has been slow, each
//! further one first hands its worker's other tasks to another thread, and so holds up only itself.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::net::{Shutdown, SocketAddr};
use std::pin::pin;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, TryLockError};
use std::task::{Poll, Waker};
use std::time::Duration;

use rustix::fd::{AsRawFd, RawFd};
use tokio::runtime::Handle;

use super::{CallTimer, Clock, DelayWatch, Stream, TimedCall, platform};
use crate::common::{ShardedPermit, ShardedPermits, lock};

/// The last free worker waits this often for another to return, before it takes them for stuck.
const PAUSES_MAX: u32 = 40;
const PAUSE: Duration = Duration::from_micros(50);
/// When this many threads wait, a slow disk gets no further ones.
const WAITING_THREADS_MAX: usize = 200;
const PENDING_HANDOVERS_MAX: u32 = 8;
/// If the system grants no more threads, a handover is never taken.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(250);
/// The delay at which tasks are rescued that have yielded on a worker which is now stuck.
const RESCUE_DELAY: Duration = Duration::from_millis(250);

thread_local! {
    /// Present while a wait of this thread would hold up other tasks.
    static WORKERS: Cell<Option<Arc<Workers>>> = const { Cell::new(None) };
    /// The address of the disk that the current poll has used last.
    static LAST_DISK: Cell<Option<usize>> = const { Cell::new(None) };
    /// The task that this thread polls.
    static TASK: Cell<Option<Arc<TaskEntry>>> = const { Cell::new(None) };
}

/// The worker threads of a data runtime, and its tasks.
pub struct Workers {
    count: usize,
    waits: CallTimer,
    /// For all workers but one.
    inline_permits: ShardedPermits,
    /// The calls that have handed their workers' tasks to other threads.
    displaced_count: AtomicUsize,
    /// How many workers' tasks may still be on their way to another thread.
    pending_handovers: Mutex<u32>,
    /// By their addresses.
    tasks: Mutex<BTreeMap<usize, Arc<TaskEntry>>>,
}

struct TaskEntry {
    waker: Waker,
    /// The polls that have returned.
    poll_count: AtomicU32,
    /// The address of the partition that the current poll has waited for last, or 0.
    partition: AtomicUsize,
    socket: Option<SocketId>,
}

/// Identifies a connection without keeping it open.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SocketId {
    descriptor: RawFd,
    peer: SocketAddr,
}

impl SocketId {
    pub fn has_unsent_bytes(self) -> bool {
        platform::has_unsent_bytes(self.descriptor, self.peer)
    }
}

impl Stream {
    /// A simulated stream has none.
    pub fn socket_id(&self) -> Option<SocketId> {
        let socket = self.socket()?;
        Some(SocketId { descriptor: socket.as_raw_fd(), peer: socket.peer_addr().ok()? })
    }
}

struct TaskRegistration<'a>(&'a Workers, usize);

impl Drop for TaskRegistration<'_> {
    fn drop(&mut self) {
        lock(&self.0.tasks).remove(&self.1);
    }
}

struct Displacement<'a>(&'a AtomicUsize);

impl Drop for Displacement<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// Until this is dropped, the thread does not count as a worker.
pub(super) struct WorkerLeave(Option<Arc<Workers>>);

impl WorkerLeave {
    #[inline]
    pub fn take() -> Self {
        Self(WORKERS.try_with(Cell::take).ok().flatten())
    }
}

impl Drop for WorkerLeave {
    #[inline]
    fn drop(&mut self) {
        if self.0.is_some() {
            WORKERS.set(self.0.take());
        }
    }
}

/// Runs `operation`, which may wait for a disk, without holding up the runtime's other tasks.
#[inline]
pub(super) fn run_isolated<R>(operation: impl FnOnce() -> R) -> R {
    let leave = WorkerLeave::take();
    let _call = match leave.0.as_deref().map(|workers| (workers, workers.begin_inline())) {
        Some((workers, None)) => return workers.run_displaced(operation),
        Some((_, call)) => call,
        None => None,
    };
    operation()
}

/// Like [`lock`], for a mutex whose holder may wait for a disk.
#[inline]
pub fn lock_isolated<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    try_lock(mutex).unwrap_or_else(|| run_isolated(|| lock(mutex)))
}

/// Like [`lock`], but returns `None` instead of waiting.
#[inline]
#[cfg_attr(any(test, feature = "testing"), track_caller)]
pub fn try_lock<T>(mutex: &Mutex<T>) -> Option<MutexGuard<'_, T>> {
    #[cfg(any(test, feature = "testing"))]
    crate::common::note_lock(mutex);
    match mutex.try_lock() {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

/// A task must not wait for another disk than the one whose records have woken it.
#[inline]
pub(super) fn note_disk(address: usize) {
    if LAST_DISK.replace(Some(address)).is_some_and(|last| last != address) {
        release_woken_task();
    }
}

/// Tells [`Workers::close_stuck_connections`] where the current task may get stuck.
#[inline]
pub fn note_partition(address: usize) {
    if let Ok(Some(task)) = TASK.try_with(Cell::take) {
        task.partition.store(address, Relaxed);
        TASK.set(Some(task));
    }
}

/// tokio keeps the task that was woken last for this worker alone, which may be about to wait for a
/// disk. An empty task takes that place, so that another worker can run the woken one.
pub fn release_woken_task() {
    if WorkerLeave::take().0.is_some() {
        tokio::spawn(std::future::ready(()));
    }
}

pub(super) fn are_too_many_waiting() -> bool {
    let leave = WorkerLeave::take();
    leave.0.as_ref().is_some_and(|it| it.waits.call_count() >= it.count + WAITING_THREADS_MAX)
}

impl Workers {
    /// Whether some calls already occupy threads beyond the workers.
    #[inline]
    pub fn are_crowded(&self) -> bool {
        self.displaced_count.load(Relaxed) > 0 && self.waits.call_count() > self.count
    }

    pub fn new(count: usize) -> Arc<Self> {
        Arc::new(Self {
            count,
            waits: CallTimer::default(),
            inline_permits: ShardedPermits::new(count.saturating_sub(1)),
            displaced_count: AtomicUsize::new(0),
            pending_handovers: Mutex::default(),
            tasks: Mutex::default(),
        })
    }

    /// Each thread of the runtime calls this when it starts.
    pub fn adopt_thread(self: &Arc<Self>) {
        WORKERS.set(Some(self.clone()));
    }

    /// Returns `None` if the caller may not wait as a worker.
    fn begin_inline(&self) -> Option<(TimedCall<&CallTimer>, ShardedPermit<'_>)> {
        for _ in 0..PAUSES_MAX {
            if !self.waits.recent_delay().is_zero() {
                break;
            }
            if let Some(permit) = self.inline_permits.try_take() {
                return Some((TimedCall::begin(&self.waits), permit));
            }
            std::thread::sleep(PAUSE);
        }
        None
    }

    #[cold]
    #[inline(never)]
    fn run_displaced<R>(&self, operation: impl FnOnce() -> R) -> R {
        self.limit_handovers();
        let _call = TimedCall::begin(&self.waits);
        self.displaced_count.fetch_add(1, Relaxed);
        let _displacement = Displacement(&self.displaced_count);
        tokio::task::block_in_place(operation)
    }

    /// tokio starts a thread for a handover unless one is idle. On busy cores none gets to run and
    /// become idle, so each quick call would start another.
    fn limit_handovers(&self) {
        let mut count = lock(&self.pending_handovers);
        if *count == PENDING_HANDOVERS_MAX {
            // The pool takes its jobs in order.
            let (sender, has_started) = std::sync::mpsc::sync_channel(1);
            Handle::current().spawn_blocking(move || sender.send(()));
            let _ = has_started.recv_timeout(HANDOVER_TIMEOUT);
            *count = 0;
        }
        *count += 1;
    }

    /// Runs a task's work, and lists the task meanwhile.
    pub(super) async fn track<F: Future>(
        self: Arc<Self>,
        socket: Option<SocketId>,
        work: F,
    ) -> F::Output {
        let waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
        let entry = Arc::new(TaskEntry {
            waker,
            poll_count: AtomicU32::new(0),
            partition: 0.into(),
            socket,
        });
        let registration = TaskRegistration(&self, Arc::as_ptr(&entry).addr());
        lock(&self.tasks).insert(registration.1, entry.clone());
        let mut work = pin!(work);
        let mut loan = Some(entry.clone());
        poll_fn(|cx| {
            LAST_DISK.set(None);
            TASK.set(loan.take());
            let poll = work.as_mut().poll(cx);
            loan = TASK.take();
            entry.poll_count.fetch_add(1, Relaxed);
            entry.partition.store(0, Relaxed);
            poll
        })
        .await
    }

    /// Notices waits that take longer than `patience`. It must not run on the `data` runtime.
    pub async fn watch(self: Arc<Self>, data: Handle, clock: Clock, patience: Duration) {
        let mut watch = DelayWatch::new(&self.waits, &clock, patience);
        let mut has_rescued = false;
        loop {
            if !watch.tick_while_busy().await.is_zero() {
                // The free workers may be asleep, and leave the sockets to the one that waits.
                data.spawn(std::future::ready(()));
            }
            let needs_rescue = self.waits.recent_delay() >= RESCUE_DELAY;
            if needs_rescue && !has_rescued {
                self.summon_tasks();
            }
            has_rescued = needs_rescue;
        }
    }

    /// Wakes all tasks, and returns each with its count of polls before that.
    fn summon_tasks(&self) -> Vec<(Arc<TaskEntry>, u32)> {
        let with_count = |task: &Arc<TaskEntry>| (task.clone(), task.poll_count.load(Relaxed));
        let tasks = Vec::from_iter(lock(&self.tasks).values().map(with_count));
        tasks.iter().for_each(|(task, _)| task.waker.wake_by_ref());
        tasks
    }

    /// Closes the connections whose tasks do not run within `timeout`. They cannot respond, and
    /// their clients would wait for a request's whole timeout before they turn to another broker.
    /// `spared` returns the partitions at which they should go on waiting.
    pub async fn close_stuck_connections(
        &self,
        clock: &Clock,
        timeout: Duration,
        spared: impl FnOnce() -> BTreeSet<usize>,
    ) {
        let tasks = self.summon_tasks();
        clock.sleep(timeout).await;
        let spared = spared();
        let stuck = tasks.iter().filter(|(task, count)| {
            !spared.contains(&task.partition.load(Relaxed))
                && task.poll_count.load(Relaxed) == *count
        });
        for SocketId { descriptor, peer } in stuck.filter_map(|(task, _)| task.socket) {
            if let Some(socket) = platform::duplicate_socket(descriptor, peer) {
                // The peer may have left already.
                let _ = socket.shutdown(Shutdown::Both);
            }
        }
    }
}

#[cfg(test)]
#[path = "workers_tests.rs"]
mod tests;

//! How the disk of a log directory responds. Calls that a request waits for are timed, and the
//! directory's watchdog judges them.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore, SemaphorePermit};

use super::workers::{self, run_isolated, try_lock};
use super::{CallTimer, TimedCall};
use crate::common::lock;

/// The number of threads that may read from one disk for clients. This bounds their memory use.
pub(super) const CONCURRENT_READS_MAX: usize = 16;
/// While threads wait for disks, this many append to one. Each holds a descriptor and a request.
const CONCURRENT_APPENDS_MAX: usize = 8;
/// [`Disk::lock_unless_slow`] tries this often, and pauses longer each time: a second in all.
const LOCK_ATTEMPTS_MAX: u32 = 300;
const LOCK_PAUSE_STEP: Duration = Duration::from_micros(20);
const LOCK_PAUSE: Duration = Duration::from_micros(200);

pub struct Disk {
    timer: CallTimer,
    long_call_timer: Arc<CallTimer>,
    sync_timer: CallTimer,
    probe_timer: CallTimer,
    flush_count: AtomicU64,
    is_stalled: AtomicBool,
    stall_begun: Notify,
    pub(super) read_permits: Arc<Semaphore>,
    append_permits: Semaphore,
    /// The latest failure to send records that nobody has taken yet.
    read_error: Mutex<Option<String>>,
    read_failed: Notify,
}

impl Default for Disk {
    fn default() -> Self {
        Self {
            timer: CallTimer::default(),
            long_call_timer: Arc::default(),
            sync_timer: CallTimer::default(),
            probe_timer: CallTimer::default(),
            flush_count: AtomicU64::new(0),
            is_stalled: AtomicBool::new(false),
            stall_begun: Notify::new(),
            read_permits: Arc::new(Semaphore::new(CONCURRENT_READS_MAX)),
            append_permits: Semaphore::new(CONCURRENT_APPENDS_MAX),
            read_error: Mutex::default(),
            read_failed: Notify::new(),
        }
    }
}

impl Disk {
    pub fn timer(&self) -> &CallTimer {
        &self.timer
    }

    /// Times work that may take long on a sound disk too. A delay here only has the disk probed.
    pub fn long_call_timer(&self) -> &Arc<CallTimer> {
        &self.long_call_timer
    }

    pub fn begin_long_call(&self) -> TimedCall<Arc<CallTimer>> {
        TimedCall::begin(self.long_call_timer.clone())
    }

    /// Like [`Self::long_call_timer`], for syncs that no request waits for.
    pub fn sync_timer(&self) -> &CallTimer {
        &self.sync_timer
    }

    /// Times the steps of the watchdog's probes.
    pub fn probe_timer(&self) -> &CallTimer {
        &self.probe_timer
    }

    /// While this grows, a probe that takes long only waits behind other syncs.
    pub fn flush_count(&self) -> u64 {
        self.flush_count.load(Ordering::Relaxed)
    }

    pub fn count_flush(&self) {
        self.flush_count.fetch_add(1, Ordering::Relaxed);
    }

    /// Runs and times `operation`, which uses this disk. Other tasks do not wait for it.
    #[inline]
    pub fn call<R>(&self, operation: impl FnOnce() -> R) -> R {
        let _call = self.begin_call();
        self.isolate(operation)
    }

    /// Like [`Self::call`], but untimed, for an operation that may first wait for a lock.
    #[inline]
    pub fn isolate<R>(&self, operation: impl FnOnce() -> R) -> R {
        workers::note_disk(std::ptr::from_ref(self).addr());
        run_isolated(operation)
    }

    #[inline]
    pub fn begin_call(&self) -> TimedCall<&CallTimer> {
        TimedCall::begin(&self.timer)
    }

    /// Whether work that serves all directories should leave this one out for now.
    #[inline]
    pub fn is_slow(&self) -> bool {
        !self.timer.recent_delay().is_zero() || self.is_stalled()
    }

    #[inline]
    pub fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Acquire)
    }

    /// Each request that waits for the disk occupies a thread.
    #[inline]
    pub fn refuses_requests(&self) -> bool {
        self.is_slow() && (self.is_stalled() || workers::are_too_many_waiting())
    }

    /// Whether one more request may risk its thread on a disk that refuses requests.
    pub fn has_thread_to_spare(&self) -> bool {
        !workers::are_too_many_waiting()
    }

    pub fn set_stalled(&self, is_stalled: bool) {
        self.is_stalled.store(is_stalled, Ordering::Release);
        if is_stalled {
            self.stall_begun.notify_waiters();
        }
    }

    /// Awaits `work`, or returns `None` as soon as the disk is stalled.
    pub async fn unless_stalled<F: Future>(&self, work: F) -> Option<F::Output> {
        let stall_begun = self.stall_begun.notified();
        if self.is_stalled() {
            return None;
        }
        tokio::select! {
            biased;
            output = work => Some(output),
            () = stall_begun => None,
        }
    }

    /// Waits without a thread for a turn to append. Returns `None` if the disk is stalled.
    pub async fn append_turn(&self) -> Option<SemaphorePermit<'_>> {
        self.unless_stalled(self.append_permits.acquire()).await?.ok()
    }

    /// Waits for a mutex whose holder may wait for this disk. A long wait has the disk probed, so
    /// that a hang is noticed even if the holder's call is not timed.
    #[cold]
    pub fn wait_for_lock<'a, T>(&self, mutex: &'a Mutex<T>) -> MutexGuard<'a, T> {
        let _call = TimedCall::begin(&*self.long_call_timer);
        run_isolated(|| lock(mutex))
    }

    /// Like [`Self::wait_for_lock`], but only until the disk is stalled. Workers must not call it.
    pub fn lock_unless_stalled<'a, T>(&self, mutex: &'a Mutex<T>) -> Option<MutexGuard<'a, T>> {
        self.lock_unless(mutex, || false)
    }

    /// Like [`Self::lock_unless_stalled`], but it also gives up when the caller `is_late`.
    pub fn lock_unless<'a, T>(
        &self,
        mutex: &'a Mutex<T>,
        is_late: impl Fn() -> bool,
    ) -> Option<MutexGuard<'a, T>> {
        let _call = TimedCall::begin(&*self.long_call_timer);
        loop {
            let guard = try_lock(mutex);
            if guard.is_some() || self.is_stalled() || is_late() {
                return guard;
            }
            std::thread::sleep(LOCK_PAUSE);
        }
    }

    /// Locks a mutex whose holder may wait for this disk, unless it seems to do that. This ignores
    /// poisoning.
    pub fn lock_unless_slow<'a, T>(&self, mutex: &'a Mutex<T>) -> Option<MutexGuard<'a, T>> {
        let attempts = (0..LOCK_ATTEMPTS_MAX).take_while(|_| !self.is_slow());
        let mut retries = attempts.filter_map(|attempt| {
            std::thread::sleep(LOCK_PAUSE_STEP * attempt);
            try_lock(mutex)
        });
        // The wait is timed, because many quick calls in a row keep a mutex as busy as one slow call.
        try_lock(mutex).or_else(|| self.call(|| retries.next()))
    }

    pub(super) fn report_read_error(&self, path: &Path, error: &io::Error) {
        *lock(&self.read_error) = Some(format!("cannot read `{}`: {error}", path.display()));
        self.read_failed.notify_one();
    }

    /// Waits until records cannot be read while they are sent, and returns the file and the cause.
    pub async fn next_read_error(&self) -> String {
        loop {
            if let Some(error) = lock(&self.read_error).take() {
                return error;
            }
            self.read_failed.notified().await;
        }
    }
}

//! Measures how long the oldest of many concurrent calls has been under way.
//!
//! A call reads no clock. It counts itself in its thread's shard for the current one of two phases, and a
//! [`DelayWatch`] begins a new phase only when the previous one is empty. Delays are counted in the
//! watch's ticks, so that a pause of the whole process does not look like one.

use std::ops::Deref;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

use tokio::sync::Notify;

use super::Clock;
use crate::common::{Sharded, WIDE_SHARDS};

/// How long a delay is remembered after its call has ended.
const MEMORY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct CallTimer {
    counts: Sharded<[AtomicUsize; 2], WIDE_SHARDS>,
    phase: AtomicUsize,
    recent_delay_ms: AtomicU64,
    is_watch_asleep: AtomicBool,
    first_call: Notify,
    /// A simulated call returns at once, and holds its task up afterwards, until this time.
    #[cfg(any(test, feature = "testing"))]
    simulated_ends: std::sync::Mutex<[Option<tokio::time::Instant>; 2]>,
}

impl CallTimer {
    pub fn time<R>(&self, call: impl FnOnce() -> R) -> R {
        let _call = TimedCall::begin(self);
        call()
    }

    /// The longest delay of the last second. It is zero if all calls were quicker than a tick.
    #[inline]
    pub fn recent_delay(&self) -> Duration {
        Duration::from_millis(self.recent_delay_ms.load(Relaxed))
    }

    /// This reads every thread's shard, so it is not for each request.
    pub(super) fn call_count(&self) -> usize {
        self.counts.iter().flatten().map(|count| count.load(SeqCst)).sum()
    }

    pub fn has_calls(&self) -> bool {
        self.has_calls_in(0) || self.has_calls_in(1)
    }

    fn has_calls_in(&self, phase: usize) -> bool {
        #[cfg(any(test, feature = "testing"))]
        if crate::common::lock(&self.simulated_ends)[phase] > Some(tokio::time::Instant::now()) {
            return true;
        }
        self.counts.iter().any(|counts| counts[phase].load(SeqCst) > 0)
    }
}

/// A call that is under way until this is dropped.
pub struct TimedCall<T: Deref<Target = CallTimer>> {
    timer: T,
    shard: usize,
    phase: usize,
    /// The time of the simulated calls before this one, which must not count as its own.
    #[cfg(any(test, feature = "testing"))]
    earlier_time: Duration,
}

impl<T: Deref<Target = CallTimer>> TimedCall<T> {
    #[inline]
    pub fn begin(timer: T) -> Self {
        let phase = timer.phase.load(Relaxed) % 2;
        let shard = timer.counts.local_index();
        timer.counts.get(shard)[phase].fetch_add(1, SeqCst);
        if timer.is_watch_asleep.load(SeqCst) {
            timer.is_watch_asleep.store(false, SeqCst);
            timer.first_call.notify_one();
        }
        Self {
            timer,
            shard,
            phase,
            #[cfg(any(test, feature = "testing"))]
            earlier_time: super::scheduler::blocked_time(),
        }
    }
}

impl<T: Deref<Target = CallTimer>> Drop for TimedCall<T> {
    #[inline]
    fn drop(&mut self) {
        #[cfg(any(test, feature = "testing"))]
        if super::scheduler::blocked_time() > self.earlier_time {
            let end =
                tokio::time::Instant::now() + super::scheduler::blocked_time() - self.earlier_time;
            let latest = &mut crate::common::lock(&self.timer.simulated_ends)[self.phase];
            *latest = Some(end).max(*latest);
        }
        self.timer.counts.get(self.shard)[self.phase % 2].fetch_sub(1, SeqCst);
    }
}

/// The one observer of a [`CallTimer`].
pub struct DelayWatch<'a> {
    timer: &'a CallTimer,
    clock: &'a Clock,
    interval: Duration,
    delay: Duration,
    /// For how long the timer's recent delay has not been reached again.
    peak_age: Duration,
}

impl<'a> DelayWatch<'a> {
    pub fn new(timer: &'a CallTimer, clock: &'a Clock, interval: Duration) -> Self {
        Self { timer, clock, interval, delay: Duration::ZERO, peak_age: MEMORY }
    }

    /// Waits for one interval. Returns for how long a call has at least been under way.
    pub async fn tick(&mut self) -> Duration {
        self.clock.sleep(self.interval).await;
        let previous = 1 - self.timer.phase.load(Relaxed);
        if self.timer.has_calls_in(previous) {
            self.delay += self.interval;
        } else {
            self.timer.phase.store(previous, Relaxed);
            self.delay = Duration::ZERO;
        }
        self.peak_age += self.interval;
        if self.delay >= self.timer.recent_delay() || self.peak_age >= MEMORY {
            self.timer.recent_delay_ms.store(self.delay.as_millis() as u64, Relaxed);
            if !self.delay.is_zero() {
                self.peak_age = Duration::ZERO;
            }
        }
        self.delay
    }

    /// Like [`Self::tick`], but without recent calls it first waits for one. An idle node has no timer.
    pub async fn tick_while_busy(&mut self) -> Duration {
        if self.peak_age >= MEMORY {
            self.timer.is_watch_asleep.store(true, SeqCst);
            if !self.timer.has_calls() {
                self.timer.first_call.notified().await;
            }
            self.peak_age = Duration::ZERO;
        }
        self.tick().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(250);

    #[tokio::test(start_paused = true)]
    async fn many_short_simulated_calls_in_a_row_are_no_delay() {
        let (timer, clock) = (CallTimer::default(), Clock::simulated(0));
        let mut watch = DelayWatch::new(&timer, &clock, TICK);
        for _ in 0..100 {
            let _call = TimedCall::begin(&timer);
            super::super::scheduler::block_thread(TICK / 2);
        }
        for _ in 0..3 {
            assert_eq!(watch.tick().await, Duration::ZERO);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_call_that_hangs_is_a_delay_and_many_that_overlap_are_none() {
        let (timer, clock) = (CallTimer::default(), Clock::simulated(0));
        let mut watch = DelayWatch::new(&timer, &clock, TICK);
        let mut call = TimedCall::begin(&timer);
        for _ in 0..10 {
            assert_eq!(watch.tick_while_busy().await, Duration::ZERO);
            drop(std::mem::replace(&mut call, TimedCall::begin(&timer)));
        }
        for count in 0..10 {
            assert_eq!(watch.tick_while_busy().await, count * TICK);
            drop(TimedCall::begin(&timer));
        }
        drop(call);
        assert_eq!((watch.tick().await, timer.recent_delay()), (Duration::ZERO, 9 * TICK));
        let mut ticks = 0;
        while clock.timeout_at(clock.deadline_in(MEMORY), watch.tick_while_busy()).await.is_some() {
            ticks += 1;
            assert!(ticks < 20, "the watch does not fall asleep");
        }
        assert_eq!(timer.recent_delay(), Duration::ZERO);
    }
}

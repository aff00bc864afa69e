//! Decides whether there is memory for more long-lived state: partitions, groups and producers.
//!
//! There are too many kinds of state to account for individually, so this measures the process's
//! memory instead. Code that adds such state checks [`Headroom`] first (decision D12). Short work
//! can borrow what state has left free, with a [`Reservation`].

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;

use super::{Env, Instant, heap};
use crate::common::lock;

/// How long a measurement is reused. Requests add only a few megabytes of state in this time.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);
/// Trimming is rate-limited because it blocks other threads' allocations for milliseconds.
const TRIM_INTERVAL: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Long enough for the alert, which waits for a minute.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(120);
/// Large reservations leave one part in this many to those that are smaller than such a part.
const SMALL_SHARE_DIVISOR: u64 = 16;

/// The part of the memory ceiling that is available to long-lived state. The default is unlimited.
/// Clones share one meter.
#[derive(Clone, Default)]
pub struct Headroom(Option<Arc<MemoryMeter>>);

struct MemoryMeter {
    env: Env,
    limit_bytes: u64,
    in_flight_bytes: Box<dyn Fn() -> usize + Send + Sync>,
    sample: Mutex<MemorySample>,
    warned: Notify,
}

#[derive(Default)]
struct MemorySample {
    state_bytes: u64,
    reserved_bytes: u64,
    /// What reservations have given back since the last trim. The allocator may still hold it.
    released_bytes: u64,
    last_reading: Option<Instant>,
    last_trim: Option<Instant>,
    last_warning: Option<Instant>,
    last_refusal: Option<Instant>,
}

impl Headroom {
    /// `in_flight_bytes` returns the memory held by requests in flight. It has a separate limit and
    /// is subtracted from the measurement.
    pub fn new(
        env: Env,
        limit_bytes: u64,
        in_flight_bytes: impl Fn() -> usize + Send + Sync + 'static,
    ) -> Self {
        let in_flight_bytes = Box::new(in_flight_bytes);
        let sample = Mutex::default();
        Self(Some(Arc::new(MemoryMeter {
            env,
            limit_bytes,
            in_flight_bytes,
            sample,
            warned: Notify::new(),
        })))
    }

    /// Whether long-lived state has taken three quarters of its limit. Whatever can be spared should go
    /// then, before anything is refused.
    pub fn is_tight(&self) -> bool {
        self.0.as_ref().is_some_and(|meter| meter.sample().state_bytes > meter.limit_bytes / 4 * 3)
    }

    /// Whether long-lived state exceeds its limit.
    pub fn is_exhausted(&self) -> bool {
        self.0.as_ref().is_some_and(|meter| !meter.fits(0, meter.limit_bytes))
    }

    /// Whether state exceeds its limit by more than a quarter. Operations that ordinary clients
    /// depend on, or do not retry, are rejected only at this point.
    pub fn is_critical(&self) -> bool {
        self.is_critical_with(0)
    }

    /// Whether adding `bytes` would make memory use critical.
    pub fn is_critical_with(&self, bytes: u64) -> bool {
        self.0.as_ref().is_some_and(|meter| !meter.fits(bytes, meter.critical_bytes()))
    }

    /// Call this when a limit that follows from the ceiling has refused new `things`.
    pub fn note_refusal(&self, things: &str) {
        if let Some(meter) = &self.0 {
            meter.note_refusal(&mut meter.sample(), things);
        }
    }

    /// Whether anything is refused now, or has been lately.
    pub fn is_refusing(&self) -> bool {
        let has_refused = |meter: &MemoryMeter| {
            let last = lock(&meter.sample).last_refusal;
            last.is_some_and(|at| meter.env.clock.now() < at + REFUSAL_LIFETIME)
        };
        self.is_exhausted() || self.0.as_deref().is_some_and(has_refused)
    }

    /// Waits until a refusal is logged.
    pub async fn next_warning(&self) {
        match &self.0 {
            Some(meter) => meter.warned.notified().await,
            None => std::future::pending().await,
        }
    }

    /// An empty reservation. Each of the process's `node_count` nodes has a meter of its own, and
    /// so lends at most its part of what the ceiling leaves.
    pub fn reservation(&self, node_count: usize) -> Reservation {
        Reservation { meter: self.0.clone(), node_count: node_count.max(1) as u64, bytes: 0 }
    }
}

/// Memory that is set aside until this is dropped. Its use does not count as state.
pub struct Reservation {
    meter: Option<Arc<MemoryMeter>>,
    node_count: u64,
    bytes: u64,
}

/// Why a reservation cannot grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    /// There is room once other reservations have ended.
    Contention,
    /// There is no room even without them.
    Ceiling,
}

impl Reservation {
    pub fn bytes(&self) -> usize {
        self.bytes as usize
    }

    /// Sets the size, without waiting and without a warning.
    ///
    /// # Errors
    /// Only growth can fail, which leaves the size as it was.
    pub fn resize(&mut self, bytes: usize) -> Result<(), Shortage> {
        let bytes = bytes as u64;
        if let Some(meter) = &self.meter
            && bytes > self.bytes
        {
            let mut sample = meter.sample();
            let other_bytes = sample.reserved_bytes - self.bytes;
            let admit = |sample: &MemorySample| {
                let free_bytes = meter.critical_bytes().saturating_sub(sample.state_bytes);
                let ceiling_bytes = meter.limit_bytes.saturating_mul(2);
                let part_bytes = ceiling_bytes.saturating_sub(sample.state_bytes) / self.node_count;
                admit_reservation(bytes, other_bytes, free_bytes.min(part_bytes))
            };
            if admit(&sample).is_err() {
                meter.trim(&mut sample);
            }
            admit(&sample)?;
            sample.reserved_bytes = other_bytes + bytes;
        } else {
            self.shrink_to(bytes as usize);
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Gives back what exceeds `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        let excess_bytes = self.bytes.saturating_sub(bytes as u64);
        self.bytes -= excess_bytes;
        if let Some(meter) = &self.meter {
            let mut sample = lock(&meter.sample);
            sample.reserved_bytes -= excess_bytes;
            sample.released_bytes = sample.released_bytes.saturating_add(excess_bytes);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

fn admit_reservation(bytes: u64, other_bytes: u64, free_bytes: u64) -> Result<(), Shortage> {
    let small_share = free_bytes / SMALL_SHARE_DIVISOR;
    let room_bytes = if bytes > small_share { free_bytes - small_share } else { free_bytes };
    if bytes > room_bytes {
        Err(Shortage::Ceiling)
    } else if bytes + other_bytes > room_bytes {
        Err(Shortage::Contention)
    } else {
        Ok(())
    }
}

impl MemoryMeter {
    fn critical_bytes(&self) -> u64 {
        self.limit_bytes / 4 * 5
    }

    fn fits(&self, bytes: u64, limit_bytes: u64) -> bool {
        let mut sample = self.sample();
        let fits = |sample: &MemorySample| sample.state_bytes.saturating_add(bytes) <= limit_bytes;
        if !fits(&sample) {
            self.trim(&mut sample);
        }
        if fits(&sample) {
            return true;
        }
        self.note_refusal(&mut sample, "partitions, groups or producers");
        false
    }

    fn note_refusal(&self, sample: &mut MemorySample, things: &str) {
        sample.last_refusal = Some(self.env.clock.now());
        if self.is_due(&mut sample.last_warning, WARNING_INTERVAL) {
            tracing::warn!(
                used_bytes = sample.state_bytes,
                limit_bytes = self.limit_bytes,
                "the memory ceiling leaves no room for new {things}: remove some, or raise \
                 ottla.memory.max.bytes or the container's limit"
            );
            self.warned.notify_one();
        }
    }

    fn sample(&self) -> MutexGuard<'_, MemorySample> {
        let mut sample = lock(&self.sample);
        if self.is_due(&mut sample.last_reading, SAMPLE_INTERVAL) {
            self.measure(&mut sample);
        }
        sample
    }

    fn trim(&self, sample: &mut MemorySample) {
        // What a large page has just freed would otherwise count as state, and cause a refusal.
        let has_released_much = sample.released_bytes > self.limit_bytes / 8;
        if self.is_due(&mut sample.last_trim, TRIM_INTERVAL) || has_released_much {
            sample.released_bytes = 0;
            heap::trim();
            self.measure(sample);
        }
    }

    fn measure(&self, sample: &mut MemorySample) {
        let used_bytes =
            heap::anonymous_bytes(&self.env.files).saturating_sub((self.in_flight_bytes)() as u64);
        // Any part of the reservations may be in use, so the last value stays while it can be true.
        let least_bytes = used_bytes.saturating_sub(sample.reserved_bytes);
        sample.state_bytes = sample.state_bytes.clamp(least_bytes, used_bytes);
    }

    /// Whether `interval` has passed since `last`. If so, `last` is set to the current time.
    fn is_due(&self, last: &mut Option<Instant>, interval: Duration) -> bool {
        let now = self.env.clock.now();
        let is_due = last.is_none_or(|last| now - last >= interval);
        if is_due {
            *last = Some(now);
        }
        is_due
    }
}

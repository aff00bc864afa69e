//! Decides whether there is memory for more long-lived state: partitions, groups and producers.
//!
//! There are too many kinds of state to account for individually, so this measures the process's
//! memory instead. Code that adds such state checks [`Headroom`] first (decision D12).

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use super::{Env, Instant, heap};
use crate::common::lock;

/// How long a measurement is reused. Requests add only a few megabytes of state in this time.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);
/// Trimming is rate-limited because it blocks other threads' allocations for milliseconds.
const TRIM_INTERVAL: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The part of the memory ceiling that is available to long-lived state. The default is unlimited.
/// Clones share one meter.
#[derive(Clone, Default)]
pub struct Headroom(Option<Arc<MemoryMeter>>);

struct MemoryMeter {
    env: Env,
    limit_bytes: u64,
    in_flight_bytes: Box<dyn Fn() -> usize + Send + Sync>,
    sample: Mutex<MemorySample>,
}

#[derive(Default)]
struct MemorySample {
    state_bytes: u64,
    last_reading: Option<Instant>,
    last_trim: Option<Instant>,
    last_warning: Option<Instant>,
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
        Self(Some(Arc::new(MemoryMeter { env, limit_bytes, in_flight_bytes, sample })))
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
        self.0.as_ref().is_some_and(|meter| !meter.fits(bytes, meter.limit_bytes / 4 * 5))
    }
}

impl MemoryMeter {
    fn fits(&self, bytes: u64, limit_bytes: u64) -> bool {
        let mut sample = self.sample();
        let fits = |sample: &MemorySample| sample.state_bytes.saturating_add(bytes) <= limit_bytes;
        if !fits(&sample) && self.is_due(&mut sample.last_trim, TRIM_INTERVAL) {
            heap::trim();
            sample.state_bytes = self.measure();
        }
        if fits(&sample) {
            return true;
        }
        if self.is_due(&mut sample.last_warning, WARNING_INTERVAL) {
            tracing::warn!(
                used_bytes = sample.state_bytes,
                limit_bytes,
                "the memory ceiling leaves no room for new partitions, groups or producers: delete \
                 some, or raise ottla.memory.max.bytes or the container's limit"
            );
        }
        false
    }

    fn sample(&self) -> MutexGuard<'_, MemorySample> {
        let mut sample = lock(&self.sample);
        if self.is_due(&mut sample.last_reading, SAMPLE_INTERVAL) {
            sample.state_bytes = self.measure();
        }
        sample
    }

    fn measure(&self) -> u64 {
        heap::anonymous_bytes(&self.env.files).saturating_sub((self.in_flight_bytes)() as u64)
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

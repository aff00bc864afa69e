//! Whether there is memory for more lasting state: partitions, groups, producers.
//!
//! State has too many shapes to be counted where it is made, so this measures the process instead.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::{Env, Instant, heap};

/// Requests add only a few megabytes of state in this time.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);
/// Giving freed memory back takes milliseconds, during which other threads cannot allocate.
const TRIM_INTERVAL: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The share of a memory ceiling that state may take. The default has no limit. Cloning shares it.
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
    /// - `in_flight_bytes`: what requests hold for the moment, which has a limit of its own.
    pub fn new(
        env: Env,
        limit_bytes: u64,
        in_flight_bytes: impl Fn() -> usize + Send + Sync + 'static,
    ) -> Self {
        let (in_flight_bytes, sample) = (Box::new(in_flight_bytes), Mutex::default());
        Self(Some(Arc::new(MemoryMeter { env, limit_bytes, in_flight_bytes, sample })))
    }

    pub fn is_exhausted(&self) -> bool {
        self.0.as_ref().is_some_and(|meter| !meter.fits(0, meter.limit_bytes))
    }

    /// Whether state has grown by another quarter. What ordinary clients cannot work without, and
    /// what they do not ask for a second time, is refused only then.
    pub fn is_critical(&self) -> bool {
        self.is_critical_with(0)
    }

    /// Whether `bytes` more would make it critical.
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
        let mut sample = self.sample.lock().unwrap_or_else(PoisonError::into_inner);
        if self.is_due(&mut sample.last_reading, SAMPLE_INTERVAL) {
            sample.state_bytes = self.measure();
        }
        sample
    }

    fn measure(&self) -> u64 {
        heap::anonymous_bytes(&self.env.files).saturating_sub((self.in_flight_bytes)() as u64)
    }

    /// Whether `interval` has passed since `last`, which then becomes the present.
    fn is_due(&self, last: &mut Option<Instant>, interval: Duration) -> bool {
        let now = self.env.clock.now();
        let is_due = last.is_none_or(|last| now - last >= interval);
        if is_due {
            *last = Some(now);
        }
        is_due
    }
}

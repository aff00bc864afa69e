//! The clock: monotonic time for deadlines, wall time for records.

use std::future::Future;
use std::ops::{Add, Sub};
#[cfg(any(test, feature = "testing"))]
use std::sync::{Arc, atomic::AtomicI64, atomic::Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Monotonic time since the clock was created. Instants of different clocks are not comparable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Instant(pub Duration);

impl Add<Duration> for Instant {
    type Output = Self;
    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration))
    }
}

impl Sub for Instant {
    type Output = Duration;
    /// Saturates at zero if `earlier` is in fact later.
    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

/// The source of monotonic and wall time. In simulation both follow tokio's clock, which tests
/// pause and advance.
#[derive(Clone)]
pub struct Clock {
    base: tokio::time::Instant,
    wall: WallClock,
}

#[derive(Clone)]
enum WallClock {
    System,
    #[cfg(any(test, feature = "testing"))]
    Simulated {
        base_ms: Arc<AtomicI64>,
    },
}

impl Clock {
    pub fn real() -> Self {
        Self { base: tokio::time::Instant::now(), wall: WallClock::System }
    }

    /// Creates a clock whose monotonic time stays at zero, for counts that must not depend on the
    /// speed of the machine. Its deadlines never pass.
    pub fn stopped() -> Self {
        const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
        Self { base: tokio::time::Instant::now() + YEAR, wall: WallClock::System }
    }

    /// Creates a clock whose wall time starts at `base_ms` and advances only with tokio's clock.
    #[cfg(any(test, feature = "testing"))]
    pub fn simulated(base_ms: i64) -> Self {
        let base_ms = Arc::new(AtomicI64::new(base_ms));
        Self { base: tokio::time::Instant::now(), wall: WallClock::Simulated { base_ms } }
    }

    /// Sets a simulated wall clock forward or back. Monotonic time is not affected.
    #[cfg(any(test, feature = "testing"))]
    pub fn step_wall(&self, step_ms: i64) {
        if let WallClock::Simulated { base_ms } = &self.wall {
            base_ms.fetch_add(step_ms, Ordering::Relaxed);
        }
    }

    #[inline]
    pub fn now(&self) -> Instant {
        Instant(self.base.elapsed())
    }

    /// Milliseconds since the Unix epoch.
    pub fn wall_ms(&self) -> i64 {
        match &self.wall {
            WallClock::System => {
                let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
            }
            #[cfg(any(test, feature = "testing"))]
            WallClock::Simulated { base_ms } => {
                base_ms.load(Ordering::Relaxed) + self.now().0.as_millis() as i64
            }
        }
    }

    pub fn deadline_in(&self, duration: Duration) -> Instant {
        self.now() + duration
    }

    pub async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    pub async fn sleep_until(&self, deadline: Instant) {
        tokio::time::sleep_until(self.base + deadline.0).await;
    }

    /// Awaits `future`, or returns `None` if `deadline` passes first.
    pub async fn timeout_at<F: Future>(&self, deadline: Instant, future: F) -> Option<F::Output> {
        tokio::time::timeout_at(self.base + deadline.0, future).await.ok()
    }
}

/// A deadline for a library that reads the system's clock itself, even in simulation.
pub fn real_deadline_in(duration: Duration) -> std::time::Instant {
    std::time::Instant::now() + duration
}

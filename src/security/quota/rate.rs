//! A rate over a sliding span of samples. It gives the same figures as Kafka's `Rate`, because
//! clients and operators see them as throttle times.

use std::collections::VecDeque;
use std::time::Duration;

use ottla_base::env::Instant;

/// The longest throttle time that a response can tell.
const THROTTLE_MAX: Duration = Duration::from_millis(i32::MAX as u64);

/// `quota.window.num` and `quota.window.size.seconds`, or their counterparts for the controller.
#[derive(Debug, Clone, Copy)]
pub struct Windows {
    /// At least 1.
    pub count: u32,
    /// At least a second.
    pub size: Duration,
}

impl Windows {
    /// How long usage is remembered.
    pub(super) fn span(self) -> Duration {
        self.size.saturating_mul(self.count)
    }

    /// The least time that usage is spread over, however young it is. A client may use this much
    /// of its quota at once.
    pub(super) fn burst(self) -> Duration {
        self.size.saturating_mul(self.count - 1)
    }
}

#[derive(Debug, Clone, Copy)]
struct Sample {
    start: Instant,
    last_event: Instant,
    amount: f64,
}

/// The amounts that were recorded in the last [`Windows::span`].
#[derive(Debug, Default)]
pub(super) struct SampledRate {
    /// Oldest first. Each starts at least a window after the one before.
    samples: VecDeque<Sample>,
}

/// An amount, and the time that it is spread over.
#[derive(Debug, Clone, Copy)]
pub(super) struct Measurement {
    pub amount: f64,
    elapsed: Duration,
}

impl SampledRate {
    pub fn record(&mut self, amount: f64, windows: Windows, now: Instant) {
        self.expire(windows, now);
        match self.samples.back_mut() {
            Some(sample) if now - sample.start < windows.size => {
                sample.amount += amount;
                sample.last_event = now;
            }
            _ => self.samples.push_back(Sample { start: now, last_event: now, amount }),
        }
    }

    pub fn measure(&mut self, windows: Windows, now: Instant) -> Measurement {
        self.expire(windows, now);
        let age = self.samples.front().map_or(Duration::ZERO, |oldest| now - oldest.start);
        // Missing windows count as empty ones, or a first request would have an enormous rate.
        let into_window =
            Duration::from_millis((age.as_millis() % windows.size.as_millis()) as u64);
        let elapsed = age.max(windows.burst() + into_window).max(Duration::from_millis(1));
        // `sum` would make nothing a negative zero, which metrics would show.
        let amount = self.samples.iter().fold(0.0, |sum, sample| sum + sample.amount);
        Measurement { amount, elapsed }
    }

    fn expire(&mut self, windows: Windows, now: Instant) {
        while self.samples.front().is_some_and(|oldest| now - oldest.last_event >= windows.span()) {
            self.samples.pop_front();
        }
    }
}

impl Measurement {
    pub fn per_second(self) -> f64 {
        self.amount / self.elapsed.as_secs_f64()
    }

    /// The measurement if `amount` were recorded now.
    pub fn plus(self, amount: f64) -> Self {
        Self { amount: self.amount + amount, ..self }
    }

    /// How long a client must pause for its rate to fall to `limit` per second.
    pub fn throttle(self, limit: f64) -> Duration {
        throttle_time(self.amount / limit - self.elapsed.as_secs_f64())
    }
}

/// Rounds to the milliseconds of a response. What is not positive, or not a number, is zero.
pub(super) fn throttle_time(seconds: f64) -> Duration {
    Duration::from_millis((seconds * 1e3).round() as u64).min(THROTTLE_MAX)
}

//! A rate limit that allows bursts, as Kafka's quotas do by measuring over several windows.

use std::time::Duration;

/// A rate per second, and how long unused quota accumulates for bursts.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Quota {
    pub per_second: f64,
    pub burst: Duration,
}

/// Tracks usage against a quota. The quota is passed to each call because it can be reconfigured.
#[derive(Debug, Default)]
pub struct TokenBucket {
    debt: f64,
    updated_at: Duration,
}

impl TokenBucket {
    /// Records the use of `amount` and returns how long the caller must pause to stay within the
    /// quota. `now` is monotonic time since any fixed origin.
    pub fn record(&mut self, amount: f64, quota: Quota, now: Duration) -> Duration {
        let refilled = now.saturating_sub(self.updated_at).as_secs_f64() * quota.per_second;
        self.debt = (self.debt - refilled).max(0.0) + amount;
        self.updated_at = now;
        let excess = self.debt - quota.per_second * quota.burst.as_secs_f64();
        if excess <= 0.0 {
            return Duration::ZERO;
        }
        Duration::try_from_secs_f64(excess / quota.per_second).unwrap_or(Duration::MAX)
    }
}

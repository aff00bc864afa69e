//! A rate limit that allows bursts, as Kafka's quotas do by measuring over several windows.

use std::time::Duration;

/// How much may be used each second, and for how long unused quota is saved up.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Quota {
    pub per_second: f64,
    pub burst: Duration,
}

/// What was used and is not paid off yet. The quota comes with each call, since it may change.
#[derive(Debug, Default)]
pub struct TokenBucket {
    debt: f64,
    updated_at: Duration,
}

impl TokenBucket {
    /// Records the use of `amount`, and returns how long to pause until the quota is kept again.
    /// - `now`: time since any fixed moment.
    pub fn record(&mut self, amount: f64, quota: Quota, now: Duration) -> Duration {
        let paid = now.saturating_sub(self.updated_at).as_secs_f64() * quota.per_second;
        (self.debt, self.updated_at) = ((self.debt - paid).max(0.0) + amount, now);
        let excess = self.debt - quota.per_second * quota.burst.as_secs_f64();
        if excess <= 0.0 {
            return Duration::ZERO;
        }
        Duration::try_from_secs_f64(excess / quota.per_second).unwrap_or(Duration::MAX)
    }
}

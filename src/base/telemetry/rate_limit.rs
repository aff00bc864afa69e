//! Rate limiting for warnings that a peer can trigger at will.

use std::sync::Mutex;
use std::time::Duration;

use crate::common::lock;

/// Allows one log line per interval and counts the suppressed ones.
///
/// ```text
/// if let Some(suppressed) = limit.try_acquire(clock.now().0) {
///     tracing::warn!(suppressed, "invalid request frame, closing the connection");
/// }
/// ```
pub struct RateLimit {
    interval: Duration,
    state: Mutex<RateLimitState>,
}

#[derive(Default)]
struct RateLimitState {
    next_allowed_at: Duration,
    suppressed: u64,
}

impl RateLimit {
    pub fn once_per(interval: Duration) -> Self {
        Self { interval, state: Mutex::default() }
    }

    /// If a line may be logged now, returns the number of lines suppressed since the previous one.
    /// `now` is monotonic time, as in `env::Instant`.
    pub fn try_acquire(&self, now: Duration) -> Option<u64> {
        let mut state = lock(&self.state);
        if now < state.next_allowed_at {
            state.suppressed += 1;
            return None;
        }
        state.next_allowed_at = now + self.interval;
        Some(std::mem::take(&mut state.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allows_one_line_per_interval_and_counts_suppressed_lines() {
        let limit = RateLimit::once_per(Duration::from_secs(10));
        #[rustfmt::skip]
        let table = [
            // second  expected
            (0,      Some(0)),
            (1,      None),
            (9,      None),
            (10,     Some(2)),
            (19,     None),
            (100,    Some(1)),
        ];
        for (second, expected) in table {
            assert_eq!(limit.try_acquire(Duration::from_secs(second)), expected, "at {second} s");
        }
    }
}

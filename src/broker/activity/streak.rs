//! Tells an error that keeps coming from one that passes.

use serde::{Deserialize, Serialize};

/// An election, or the loading of a coordinator, is over within this time.
const LASTING_MS: i64 = 10_000;
const LASTING_ATTEMPTS: u32 = 3;
/// Errors within this time count as one attempt, since a client has several requests in flight.
const ATTEMPT_MS: i64 = 1000;
/// An error after a longer pause begins a new streak. Many applications try once a minute.
const PAUSE_MS_MAX: i64 = 75_000;
/// A streak is over when it has paused for this long, and twice its longest pause besides.
const QUIET_MS: i64 = 5000;

/// The latest run of like errors.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Streak {
    first_ms: i64,
    last_attempt_ms: i64,
    attempts: u32,
    /// It fades with each attempt, so that one early pause does not delay the end.
    longest_pause_ms: i64,
}

impl Streak {
    pub(super) fn new(now_ms: i64) -> Self {
        Self { first_ms: now_ms, last_attempt_ms: now_ms, attempts: 1, longest_pause_ms: 0 }
    }

    pub(super) fn with_error(self, now_ms: i64) -> Self {
        match now_ms - self.last_attempt_ms {
            ..ATTEMPT_MS => self,
            PAUSE_MS_MAX.. => Self::new(now_ms),
            pause_ms => Self {
                first_ms: self.first_ms,
                last_attempt_ms: now_ms,
                attempts: self.attempts.saturating_add(1),
                longest_pause_ms: pause_ms.max(self.longest_pause_ms * 4 / 5),
            },
        }
    }

    /// For how long the error has kept coming, if that is long and it still does.
    pub fn lasting_ms(&self, now_ms: i64) -> Option<i64> {
        let is_long =
            self.attempts >= LASTING_ATTEMPTS && self.last_attempt_ms - self.first_ms >= LASTING_MS;
        let goes_on = now_ms - self.last_attempt_ms < QUIET_MS + 2 * self.longest_pause_ms;
        (is_long && goes_on).then_some(now_ms - self.first_ms)
    }
}

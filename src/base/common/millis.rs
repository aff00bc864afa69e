//! Kafka's settings and requests give durations as signed numbers of milliseconds.

use std::time::Duration;

/// Converts a number of milliseconds, of which a negative one counts as 0.
#[inline]
pub fn millis(count: impl Into<i64>) -> Duration {
    Duration::from_millis(count.into().max(0).unsigned_abs())
}

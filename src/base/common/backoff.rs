//! The pauses between the attempts to reach another node.

use std::time::Duration;

/// Yields pauses that start at a millisecond, since a peer that is starting will be there in a
/// moment, and then grow by half.
#[derive(Debug, Default)]
pub struct RetryBackoff {
    previous: Duration,
}

impl RetryBackoff {
    pub fn next_delay(&mut self, delay_max: Duration) -> Duration {
        self.previous = (self.previous * 3 / 2).max(Duration::from_millis(1)).min(delay_max);
        self.previous
    }
}

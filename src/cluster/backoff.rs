//! The pauses between the attempts to reach another node.

use std::time::Duration;

/// Nodes that start together are ready within milliseconds of each other.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// This much is added to a failover at worst.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Yields pauses that grow by half.
pub(super) struct Backoff(Duration);

impl Backoff {
    pub fn new() -> Self {
        Self(PAUSE_MIN)
    }

    pub fn next_pause(&mut self) -> Duration {
        let pause = self.0;
        self.0 = PAUSE_MAX.min(pause * 3 / 2);
        pause
    }
}

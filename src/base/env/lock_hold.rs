//! How long a simulated task holds a lock.
//!
//! A simulated call to a slow disk returns at once, and its task is held up afterwards. So the mutex
//! around the call is free too early, and this stands in for it during the rest of the time.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use super::scheduler::{block_thread_until, blocked_time};
use crate::common::lock;

#[derive(Default)]
pub struct LockHold {
    end: Mutex<Option<Instant>>,
}

impl LockHold {
    /// Holds the task up until the lock is free, and keeps it busy for as long as `operation` takes.
    pub fn run<R>(&self, operation: impl FnOnce() -> R) -> R {
        if let Some(end) = *lock(&self.end) {
            block_thread_until(end);
        }
        let before = blocked_time();
        let result = operation();
        if blocked_time() > before {
            *lock(&self.end) = Some(Instant::now() + blocked_time());
        }
        result
    }

    /// The time until the lock is free, or `None` if it is.
    pub fn remaining(&self) -> Option<Duration> {
        let remaining = (*lock(&self.end))? - Instant::now();
        (!remaining.is_zero()).then_some(remaining)
    }
}

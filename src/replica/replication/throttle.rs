//! The quota of throttled replicas (KIP-73). A broker has one as a leader and one as a follower.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use ottla_base::common::{Quota, TokenBucket, lock};
use ottla_base::env::Clock;

/// Unused quota is kept for this long. It must exceed a follower's wait for a response.
const BURST: Duration = Duration::from_secs(1);

pub struct ReplicationThrottle {
    clock: Clock,
    usage: Mutex<(TokenBucket, Quota)>,
    /// Every fetch of a follower asks for the delay, which needs the lock only while this is set.
    may_be_exceeded: AtomicBool,
}

impl ReplicationThrottle {
    pub(crate) fn new(clock: &Clock) -> Self {
        let unlimited = Quota { per_second: i64::MAX as f64, burst: BURST };
        let usage = Mutex::new((TokenBucket::default(), unlimited));
        Self { clock: clock.clone(), usage, may_be_exceeded: false.into() }
    }

    pub fn set_rate(&self, bytes_per_second: i64) {
        let (bucket, quota) = &mut *lock(&self.usage);
        // The time until now pays off the debt at the old rate.
        bucket.record(0.0, *quota, self.clock.now().0);
        quota.per_second = bytes_per_second as f64;
        self.may_be_exceeded.store(true, Relaxed);
    }

    /// Counts bytes that were sent or received, and returns how long to pause for them.
    pub fn record(&self, size_bytes: usize) -> Duration {
        if size_bytes == 0 && !self.may_be_exceeded.load(Relaxed) {
            return Duration::ZERO;
        }
        let (bucket, quota) = &mut *lock(&self.usage);
        let delay = bucket.record(size_bytes as f64, *quota, self.clock.now().0);
        self.may_be_exceeded.store(!delay.is_zero(), Relaxed);
        delay
    }

    /// How long until the quota allows more.
    pub fn delay(&self) -> Duration {
        self.record(0)
    }
}

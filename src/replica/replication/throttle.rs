//! The quota of throttled replicas (KIP-73). A broker has one as a leader and one as a follower.

use std::sync::Mutex;
use std::time::Duration;

use ottla_base::common::{Quota, TokenBucket, lock};
use ottla_base::env::Clock;

/// Unused quota is kept for this long. It must exceed a follower's wait for a response.
const BURST: Duration = Duration::from_secs(1);

pub struct ReplicationThrottle {
    clock: Clock,
    usage: Mutex<(TokenBucket, Quota)>,
}

impl ReplicationThrottle {
    pub(crate) fn new(clock: &Clock) -> Self {
        let unlimited = Quota { per_second: i64::MAX as f64, burst: BURST };
        Self { clock: clock.clone(), usage: Mutex::new((TokenBucket::default(), unlimited)) }
    }

    pub fn set_rate(&self, bytes_per_second: i64) {
        lock(&self.usage).1.per_second = bytes_per_second as f64;
    }

    /// Counts bytes that were sent or received, and returns how long to pause for them.
    pub fn record(&self, size_bytes: usize) -> Duration {
        let (bucket, quota) = &mut *lock(&self.usage);
        bucket.record(size_bytes as f64, *quota, self.clock.now().0)
    }

    /// How long until the quota allows more.
    pub fn delay(&self) -> Duration {
        self.record(0)
    }
}

//! Keeps Fetches within the memory ceiling. One that waits for records holds memory for each of its
//! partitions, so those that find no room poll instead: they pause, look once, and are answered.

use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::env::Clock;

/// What a Fetch holds for each partition while it waits.
const PARTITION_BYTES: u64 = 512;
/// Keeps a consumer that finds nothing from asking in a tight loop.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Room for the partitions that Fetches name. Those of sessions have a limit of their own.
pub struct FetchQuota {
    partitions: Semaphore,
    polls: Semaphore,
}

/// Lets one Fetch run until it is dropped.
pub struct FetchPermit<'a> {
    pub may_wait: bool,
    _permit: Option<SemaphorePermit<'a>>,
}

impl FetchQuota {
    /// So many are paid for by their connection's share of the ceiling.
    pub const FREE_PARTITIONS: usize = 32;

    pub fn new(bytes_max: u64) -> Self {
        let partitions = Semaphore::new((bytes_max / PARTITION_BYTES) as usize);
        Self { partitions, polls: Semaphore::new(1) }
    }

    /// Never waits for a Fetch that waits for records, which may take as long as its client likes.
    pub async fn acquire(
        &self,
        partitions: usize,
        max_wait: Duration,
        clock: &Clock,
    ) -> FetchPermit<'_> {
        if let Ok(permit) = self.partitions.try_acquire_many(partitions as u32) {
            return FetchPermit { may_wait: true, _permit: Some(permit) };
        }
        clock.sleep(max_wait.min(POLL_INTERVAL)).await;
        FetchPermit { may_wait: false, _permit: self.polls.acquire().await.ok() }
    }
}

//! Keeps Fetch requests within the memory ceiling. A Fetch that waits for records holds memory for
//! each of its partitions. When the limit is exhausted it polls instead: it sleeps briefly, reads
//! once and responds.

use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};

use ottla_base::env::Clock;

/// The memory that a waiting Fetch holds per partition.
const PARTITION_BYTES: u64 = 512;
/// Keeps a consumer that finds no records from polling in a tight loop.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Limits the partitions named by concurrent Fetch requests. Fetch sessions have their own limit.
pub struct FetchMemoryLimit {
    partitions: Semaphore,
    polls: Semaphore,
}

/// Held for as long as a Fetch runs.
pub struct FetchPermit<'a> {
    pub may_wait: bool,
    _permit: Option<SemaphorePermit<'a>>,
}

impl FetchMemoryLimit {
    /// A Fetch of up to this many partitions is covered by its connection's share of the ceiling.
    pub const FREE_PARTITIONS: usize = 32;

    pub fn new(bytes_max: u64) -> Self {
        let partitions = Semaphore::new((bytes_max / PARTITION_BYTES) as usize);
        Self { partitions, polls: Semaphore::new(1) }
    }

    /// Never queues behind a Fetch that waits for records, because its client controls that wait.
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

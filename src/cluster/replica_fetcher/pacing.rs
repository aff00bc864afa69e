//! Keeps replicas that catch up from delaying clients.
//!
//! Over a fast link, catching up is bound by the processor. It would fill all cores, and each large
//! response would occupy a thread on both brokers for milliseconds. So these fetchers take turns, and
//! ask for little at a time. Over a slow or long link they cost little, and neither rule binds.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use ottla_base::env::Clock;

const RESPONSE_BYTES_MIN: i32 = 256 << 10;
/// Responses grow until they arrive at this rate.
const BYTES_PER_MICROSECOND: u128 = 500;
/// A fetcher that waits longer for its response is not using a core.
const TURN_TIMEOUT: Duration = Duration::from_millis(2);

/// Each fetcher has a clone, and the clones share the turns.
#[derive(Clone)]
pub(super) struct CatchUpPacer {
    clock: Clock,
    turns: Arc<Semaphore>,
    response_bytes: i32,
}

impl CatchUpPacer {
    /// Catching up may use half of the `thread_count` threads that serve clients.
    pub fn new(clock: Clock, thread_count: usize) -> Self {
        let turns = Arc::new(Semaphore::new((thread_count / 2).max(1)));
        Self { clock, turns, response_bytes: RESPONSE_BYTES_MIN }
    }

    pub fn response_bytes_max(&self) -> i32 {
        self.response_bytes
    }

    /// Runs `exchange` in a turn, which the caller ends once it has appended the response.
    pub async fn run<T>(
        &mut self,
        exchange: impl Future<Output = T>,
    ) -> (T, Option<OwnedSemaphorePermit>) {
        let mut turn = self.turns.clone().acquire_owned().await.ok();
        let (start, mut exchange) = (self.clock.now(), pin!(exchange));
        let result = match self.clock.timeout_at(start + TURN_TIMEOUT, exchange.as_mut()).await {
            Some(result) => result,
            None => {
                turn = None;
                exchange.await
            }
        };
        let bytes = (self.clock.now() - start).as_micros() * BYTES_PER_MICROSECOND;
        self.response_bytes = i32::try_from(bytes).unwrap_or(i32::MAX).max(RESPONSE_BYTES_MIN);
        (result, turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn responses_are_small_on_a_fast_link_and_large_on_a_long_one() {
        let clock = Clock::real();
        let mut pacer = CatchUpPacer::new(clock.clone(), 2);
        pacer.run(clock.sleep(Duration::from_millis(30))).await;
        assert!(pacer.response_bytes_max() >= 15_000_000);
        pacer.run(async {}).await;
        assert_eq!(pacer.response_bytes_max(), RESPONSE_BYTES_MIN);
    }

    #[tokio::test(start_paused = true)]
    async fn a_fetcher_waits_for_one_that_appends_but_not_for_one_whose_leader_hangs() {
        let clock = Clock::real();
        let mut first = CatchUpPacer::new(clock.clone(), 2);
        let mut second = first.clone();
        let ((), turn) = first.run(async {}).await;
        let deadline = clock.deadline_in(Duration::from_secs(1));
        assert!(clock.timeout_at(deadline, second.run(async {})).await.is_none());
        drop(turn);
        tokio::select! {
            biased;
            _ = first.run(std::future::pending::<()>()) => panic!("the leader never responds"),
            ((), turn) = second.run(async {}) => assert!(turn.is_some()),
        }
    }
}

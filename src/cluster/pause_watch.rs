//! Notices that this broker was frozen for so long that it may have been fenced (D59).
//!
//! Its leaders would otherwise acknowledge the requests that have piled up, and then lose them. Not
//! hearing from the controllers is no pause, so losing them stops no writes.

use std::sync::Arc;
use std::time::Duration;

use super::lifecycle::BrokerLifecycle;
use ottla_base::reached;
use ottla_replica::IsrManager;

/// Even with a heartbeat just due, a shorter pause costs no session.
const PAUSES_PER_SESSION: u32 = 3;
const CHECKS_PER_PAUSE: u32 = 4;
const CATCH_UP_ATTEMPT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl BrokerLifecycle {
    /// Runs until the future is dropped. It has no timer before there is replication.
    pub async fn watch_pauses(
        self: Arc<Self>,
        leaders: Arc<IsrManager>,
        session_timeout: Duration,
    ) {
        self.wait_for_image(|image| image.has_replication()).await;
        let clock = self.controller.clock();
        let pause_max = (session_timeout / PAUSES_PER_SESSION).max(RETRY_DELAY);
        let pause_max_ms = pause_max.as_millis() as i64;
        let mut awake_ms = clock.wall_ms();
        loop {
            leaders.trust_leaderships_until(awake_ms + pause_max_ms);
            clock.sleep(pause_max / CHECKS_PER_PAUSE).await;
            let previous_ms = std::mem::replace(&mut awake_ms, clock.wall_ms());
            let paused_ms = awake_ms - previous_ms;
            if paused_ms <= pause_max_ms {
                continue;
            }
            reached!("pause of a broker");
            tracing::warn!(
                paused_ms,
                "this broker was paused; acks=1 waits for the followers until a controller confirms its leaderships"
            );
            awake_ms = self.confirm_leaderships().await;
            leaders.trust_leaderships_until(awake_ms + pause_max_ms);
            leaders.wake_unconfirmed_writes();
        }
    }

    /// Renews the session, and applies any fencing that came before. Returns the wall time at which the
    /// successful attempt began.
    async fn confirm_leaderships(&self) -> i64 {
        let clock = self.controller.clock();
        loop {
            let (started_ms, deadline) = (clock.wall_ms(), clock.deadline_in(CATCH_UP_ATTEMPT));
            let is_renewed = clock.timeout_at(deadline, self.renew_session()).await.is_some();
            if is_renewed && self.controller.catch_up(deadline).await.is_ok() {
                return started_ms;
            }
            clock.sleep(RETRY_DELAY).await;
        }
    }
}

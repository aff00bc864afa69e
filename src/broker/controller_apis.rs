//! The components behind a controller's listeners (Kafka: `ControllerApis`).

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;

use super::{RequestCounters, Role};
use ottla_base::common::BrokerId;
use ottla_base::env::{Clock, Env, Headroom};
use ottla_base::machine::SubmitError;
use ottla_cluster::ReleaseCheck;
use ottla_config::BrokerConfig;
use ottla_controller::{ControllerHandle, ControllerRequest};
use ottla_metadata::{Endpoint, Publisher};
use ottla_quorum::Quorum;
use ottla_security::quota::ClientQuotas;

/// The controller did not respond. The requested change may still have been applied.
#[derive(Debug, thiserror::Error)]
pub enum ControllerCallError {
    #[error(transparent)]
    Controller(#[from] SubmitError),
    #[error("the controller did not respond in time")]
    TimedOut,
}

/// The components that a controller's handlers call. They need nothing of a broker.
pub struct ControllerApis {
    pub id: BrokerId,
    pub cluster_id: Arc<str>,
    pub env: Env,
    pub config: Arc<ArcSwap<BrokerConfig>>,
    /// What this node's member of the quorum knows to be committed.
    pub committed_metadata: Arc<Publisher>,
    pub handle: ControllerHandle,
    pub quorum: Arc<Quorum>,
    /// The advertised endpoints of this node's controller listeners.
    pub endpoints: Vec<Endpoint>,
    /// Shared with the broker of a combined node, because their metrics have the same names.
    pub request_counters: Arc<RequestCounters>,
    pub quotas: Arc<ClientQuotas>,
    pub headroom: Headroom,
    pub releases: ReleaseCheck,
}

impl ControllerApis {
    /// Submits a request to this node's controller and waits until its result is committed.
    ///
    /// # Errors
    /// `request.timeout.ms` expired, or this controller is not the active one.
    pub(super) async fn submit<Q: ControllerRequest>(
        &self,
        request: Q,
    ) -> Result<Q::Response, ControllerCallError> {
        self.submit_within(request, None).await
    }

    /// Like [`Self::submit`], for a request that changes topics and has a timeout of its own. Kafka
    /// rejects malformed items before it checks the deadline, so pass `None` for a request that
    /// leaves the controller no work.
    pub(super) async fn submit_within<Q: ControllerRequest>(
        &self,
        request: Q,
        timeout_ms: Option<i32>,
    ) -> Result<Q::Response, ControllerCallError> {
        let timeout_ms = timeout_ms.unwrap_or(1);
        let response = self.handle.submit(request);
        Ok(with_request_timeout(&self.env.clock, timeout_ms, self.request_timeout(), response)
            .await??)
    }

    /// Whether `cluster_id` is this cluster's. As in Kafka, a request may leave it out.
    pub(super) fn accepts_cluster_id(&self, cluster_id: Option<&str>) -> bool {
        cluster_id.is_none_or(|id| *id == *self.cluster_id)
    }

    /// Whether no other controller could become the active one.
    pub(super) fn is_sole_voter(&self) -> bool {
        self.quorum.leader().borrow().voter_count == 1
    }
}

/// As in Kafka, a request's timeout limits when its change may *start*. Here a change starts at
/// once unless the timeout is not positive. It is then awaited for at least `wait_min`, so that
/// a change that merely waits for an fsync is not reported as timed out.
async fn with_request_timeout<T>(
    clock: &Clock,
    timeout_ms: i32,
    wait_min: Duration,
    change: impl Future<Output = T>,
) -> Result<T, ControllerCallError> {
    if timeout_ms <= 0 {
        return Err(ControllerCallError::TimedOut);
    }
    let wait = Duration::from_millis(timeout_ms as u64).max(wait_min);
    clock.timeout_at(clock.deadline_in(wait), change).await.ok_or(ControllerCallError::TimedOut)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_change_starts_only_with_a_positive_timeout_and_is_then_awaited() {
        #[rustfmt::skip]
        let table = [
            // timeout  takes   starts completes
            (0,         0,      false, false),
            (-1,        5,      false, false),
            (i32::MIN,  5,      false, false),
            (1,         5,      true,  true),
            (1,         40_000, true,  false),
            (60_000,    40_000, true,  true),
        ];
        let clock = Clock::simulated(0);
        for (timeout_ms, takes_ms, starts, completes) in table {
            let mut has_started = false;
            let change = async {
                has_started = true;
                clock.sleep(Duration::from_millis(takes_ms)).await;
            };
            let outcome =
                with_request_timeout(&clock, timeout_ms, Duration::from_secs(30), change).await;
            assert_eq!(
                (has_started, outcome.is_ok()),
                (starts, completes),
                "{timeout_ms} {takes_ms}"
            );
        }
    }
}

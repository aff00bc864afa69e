//! The client of the active controller, wherever that is.

use std::future::pending;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use super::metadata_stall::MetadataStall;
use super::requests::{self, NodeRequest};
use super::{RETRY_DELAY_MAX, describe_code};
use ottla_base::common::{BrokerId, Offset, RetryBackoff, lock};
use ottla_base::env::{Clock, Instant};
use ottla_base::machine::{Journal, NotReadyError, SubmitError};
use ottla_controller::{ControllerError, ControllerHandle};
use ottla_metadata::{Image, Publisher};
use ottla_net::{PeerConnector, PeerError, PeerPool, PeerPurpose, ROUND_TRIP_MAX};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::EnvelopeRequest;
use ottla_protocol::messages::describe_quorum_response::PartitionData;
use ottla_quorum::{Quorum, QuorumLeader};

/// Heartbeats, producer ids, ISRs, logs, health and the three directory reports each have one
/// request in flight.
const OWN_CONNECTIONS_MAX: usize = 8;
/// Forwarded requests that arrive together share the controller's fsync.
const FORWARDING_CONNECTIONS_MAX: usize = 8;
/// A voter counts as caught up for this long. The leader asks it several times meanwhile.
const VOTER_LAG_MAX_MS: i64 = 1_000;

/// Why a request to the controller failed.
#[derive(Debug, thiserror::Error)]
pub enum ControllerClientError {
    /// The request may or may not have taken effect.
    #[error("no active controller responded: {0}")]
    Unavailable(String),
    #[error(transparent)]
    Rejected(#[from] ControllerError),
    /// The rejection of another node's controller.
    #[error("the controller responded with {}", describe_code(*.0))]
    Code(ErrorCode),
}

/// The controller of this node, which may or may not be the active one.
#[derive(Clone)]
pub struct LocalController {
    pub id: BrokerId,
    pub handle: ControllerHandle,
    pub quorum: Arc<Quorum>,
}

/// Sends requests to the active controller, and again to its successor if it fails.
#[derive(Clone)]
pub struct ControllerClient(Arc<ClientState>);

struct ClientState {
    clock: Clock,
    cluster_id: Arc<str>,
    /// The image on which the caller expects to see its changes.
    publisher: Arc<Publisher>,
    leader: watch::Receiver<QuorumLeader>,
    local: Option<LocalController>,
    own_requests: PeerPool,
    forwarded_requests: PeerPool,
    stall: MetadataStall,
}

/// The outcome of sending a request once.
enum AttemptError {
    Retriable(String),
    TimedOut,
    Final(ControllerClientError),
}

impl From<PeerError> for AttemptError {
    fn from(error: PeerError) -> Self {
        match error {
            PeerError::Encode(_) => {
                Self::Final(ControllerClientError::Code(ErrorCode::InvalidRequest))
            }
            PeerError::TimedOut => Self::TimedOut,
            _ => Self::Retriable(error.to_string()),
        }
    }
}

impl From<SubmitError> for AttemptError {
    fn from(error: SubmitError) -> Self {
        match error {
            // A full disk lasts, and the caller has its own way to wait for that.
            SubmitError::NotReady(NotReadyError::Storage) => {
                Self::Final(ControllerClientError::Unavailable(error.to_string()))
            }
            _ => Self::Retriable(error.to_string()),
        }
    }
}

/// Turns an error code of another node's controller into a failed attempt.
fn check_code(code: i16) -> Result<(), AttemptError> {
    use ErrorCode::{NotController, NotLeaderOrFollower, RequestTimedOut};
    ErrorCode::check(code).map_err(|code| match code {
        NotController | NotLeaderOrFollower | RequestTimedOut => {
            AttemptError::Retriable(code.name().to_owned())
        }
        _ => AttemptError::Final(ControllerClientError::Code(code)),
    })
}

impl ControllerClient {
    /// `leader` comes from the local quorum member or, without one, from the metadata observer.
    pub fn new(
        connector: &PeerConnector,
        cluster_id: Arc<str>,
        publisher: Arc<Publisher>,
        leader: watch::Receiver<QuorumLeader>,
        local: Option<LocalController>,
    ) -> Self {
        Self(Arc::new(ClientState {
            clock: connector.env().clock.clone(),
            cluster_id,
            publisher,
            leader,
            local,
            stall: MetadataStall::default(),
            own_requests: PeerPool::new(connector, PeerPurpose::Node, OWN_CONNECTIONS_MAX),
            forwarded_requests: PeerPool::new(
                connector,
                PeerPurpose::Forwarding,
                FORWARDING_CONNECTIONS_MAX,
            ),
        }))
    }

    /// Whether this node's own controller is the one to ask: it is active, or there is no other.
    pub fn is_local(&self) -> bool {
        let Some(local) = &self.0.local else { return false };
        local.quorum.leadership().borrow().is_leader || self.is_sole_voter()
    }

    pub(super) fn is_sole_voter(&self) -> bool {
        let leader = self.0.leader.borrow();
        leader.voter_count == 1 && self.local_leader(&leader).is_some()
    }

    /// What the broker's heartbeats have found out about its metadata.
    #[inline]
    pub fn stall(&self) -> &MetadataStall {
        &self.0.stall
    }

    pub(super) fn is_local_log_stalled(&self) -> bool {
        self.0.local.as_ref().is_some_and(|local| local.quorum.is_log_stalled())
    }

    pub(super) fn set_local_disk_suspect(&self, is_suspect: bool) {
        self.0.local.iter().for_each(|local| local.quorum.set_disk_suspect(is_suspect));
    }

    fn local_leader(&self, leader: &QuorumLeader) -> Option<&LocalController> {
        self.0.local.as_ref().filter(|local| leader.node_id == Some(local.id.0))
    }

    pub fn leader(&self) -> watch::Receiver<QuorumLeader> {
        self.0.leader.clone()
    }

    pub(super) fn publisher(&self) -> &Publisher {
        &self.0.publisher
    }

    pub fn clock(&self) -> &Clock {
        &self.0.clock
    }

    /// The metadata that this node has applied.
    pub fn image(&self) -> Arc<Image> {
        self.0.publisher.image()
    }

    /// Waits until this node has applied the metadata log up to `end_offset`.
    pub async fn wait_for_offset(&self, end_offset: Offset) {
        // The sender lives in `self`, so waiting cannot fail.
        let _ = self.0.publisher.applied_offset().wait_for(|offset| *offset >= end_offset).await;
    }

    /// Waits until this node has applied everything that was committed before the call.
    ///
    /// # Errors
    /// [`ControllerClientError::Unavailable`] at the deadline.
    pub async fn catch_up(&self, deadline: Instant) -> Result<(), ControllerClientError> {
        let end_offset =
            self.retry(deadline, |leader| self.high_watermark(leader, deadline)).await?;
        self.apply_until(end_offset, deadline).await
    }

    async fn apply_until(
        &self,
        end_offset: Offset,
        deadline: Instant,
    ) -> Result<(), ControllerClientError> {
        let applied = self.0.clock.timeout_at(deadline, self.wait_for_offset(end_offset)).await;
        let reason = || format!("the metadata up to offset {end_offset} has not arrived");
        applied.ok_or_else(|| ControllerClientError::Unavailable(reason()))
    }

    async fn high_watermark(
        &self,
        leader: QuorumLeader,
        deadline: Instant,
    ) -> Result<Offset, AttemptError> {
        if let Some(LocalController { quorum, .. }) = self.local_leader(&leader) {
            return match quorum.check_ready() {
                Err(error @ NotReadyError::NotLeader) => Err(SubmitError::from(error).into()),
                _ => Ok(*quorum.committed().borrow()),
            };
        }
        Ok(describe_quorum(&self.0.own_requests, &leader, deadline).await?.high_watermark)
    }

    /// Like [`Self::catch_up`], and returns whether any one voter may be restarted.
    ///
    /// # Errors
    /// The same as [`Self::catch_up`].
    pub async fn can_spare_voter(&self, deadline: Instant) -> Result<bool, ControllerClientError> {
        let progress = self.retry(deadline, |leader| self.progress(leader, deadline)).await?;
        self.apply_until(progress.high_watermark, deadline).await?;
        Ok(progress.can_spare_voter())
    }

    async fn progress(
        &self,
        leader: QuorumLeader,
        deadline: Instant,
    ) -> Result<QuorumProgress, AttemptError> {
        if let Some(LocalController { quorum, .. }) = self.local_leader(&leader) {
            let quorum = quorum.describe();
            if !quorum.is_leader {
                return Err(SubmitError::from(NotReadyError::NotLeader).into());
            }
            let caught_up_ms = quorum.voters.iter().map(|it| it.last_caught_up_ms).collect();
            return Ok(QuorumProgress { high_watermark: quorum.high_watermark, caught_up_ms });
        }
        // Anybody can cause this call, so it must not take the connections of the heartbeats.
        let log = describe_quorum(&self.0.forwarded_requests, &leader, deadline).await?;
        let voters = log.current_voters.iter();
        let caught_up_ms = voters.map(|it| it.last_caught_up_timestamp).collect();
        Ok(QuorumProgress { high_watermark: log.high_watermark, caught_up_ms })
    }

    /// Sends one of this node's own requests. This node's image may not have the change yet when
    /// it returns.
    ///
    /// # Errors
    /// [`ControllerClientError`] if the request is rejected or the deadline passes.
    pub async fn submit<R: NodeRequest>(
        &self,
        request: R,
        deadline: Instant,
    ) -> Result<R::Output, ControllerClientError> {
        self.retry(deadline, |leader| self.submit_once(leader, request.clone(), deadline)).await
    }

    /// Like [`Self::submit`], but returns only when this node's image has the change.
    ///
    /// # Errors
    /// The same as [`Self::submit`].
    pub async fn submit_and_apply<R: NodeRequest>(
        &self,
        request: R,
        deadline: Instant,
    ) -> Result<R::Output, ControllerClientError> {
        let output = self.submit(request, deadline).await?;
        self.catch_up(deadline).await.map(|()| output)
    }

    async fn submit_once<R: NodeRequest>(
        &self,
        leader: QuorumLeader,
        request: R,
        deadline: Instant,
    ) -> Result<R::Output, AttemptError> {
        if let Some(local) = self.local_leader(&leader) {
            let response = local.handle.submit(request).await?;
            return response.map_err(|error| AttemptError::Final(error.into()));
        }
        let wire_request = request.to_wire(&self.0.cluster_id);
        let (pool, address) = (&self.0.own_requests, address(&leader)?);
        let (code, output) =
            R::read_response(pool.call(address, &wire_request, R::VERSION, deadline).await?);
        pool.note_verdict(address, code);
        check_code(code).map(|()| output)
    }

    /// Forwards a client's request and returns the response without its size field. By then this
    /// node's image has the change (decision D2), unless the deadline has passed.
    ///
    /// # Errors
    /// [`ControllerClientError`] if the envelope is rejected or the deadline passes.
    pub async fn forward(
        &self,
        envelope: EnvelopeRequest,
        deadline: Instant,
    ) -> Result<Bytes, ControllerClientError> {
        let envelope = &envelope;
        let attempt = |leader: QuorumLeader| async move {
            let pool = &self.0.forwarded_requests;
            let response = pool.call(address(&leader)?, envelope, 0, deadline).await?;
            check_code(response.error_code).map(|()| response)
        };
        let response = self.retry(deadline, attempt).await?;
        self.0.clock.timeout_at(deadline, self.wait_for_offset(response.metadata_offset)).await;
        Ok(response.response_data.unwrap_or_default())
    }

    /// Repeats `attempt` until it succeeds or fails for good. An attempt is abandoned as soon as
    /// another node leads, because a leader that has fallen silent never responds.
    async fn retry<T: Send, F: Future<Output = Result<T, AttemptError>> + Send>(
        &self,
        deadline: Instant,
        attempt: impl Fn(QuorumLeader) -> F + Sync,
    ) -> Result<T, ControllerClientError> {
        let output = Mutex::new(None);
        let store = |value| *lock(&output) = Some(value);
        self.retry_boxed(deadline, &|leader| Box::pin(attempt(leader).map_ok(store))).await?;
        Ok(lock(&output).take().expect("an attempt has succeeded"))
    }

    /// It is not generic, so that all requests share one copy.
    async fn retry_boxed<'a>(
        &self,
        deadline: Instant,
        attempt: &(dyn Fn(QuorumLeader) -> BoxFuture<'a, Result<(), AttemptError>> + Sync),
    ) -> Result<(), ControllerClientError> {
        let clock = &self.0.clock;
        let mut leaders = self.leader();
        let mut backoff = RetryBackoff::default();
        let mut reason = "no response in time".to_owned();
        let attempts = async {
            loop {
                let leader = leaders.borrow_and_update().clone();
                let address = leader.address.clone();
                tokio::select! {
                    biased;
                    result = attempt(leader) => match result {
                        Ok(()) => return Ok(()),
                        Err(AttemptError::Final(error)) => return Err(error),
                        Err(AttemptError::Retriable(latest)) => reason = latest,
                        // The pool may have a new connection, which a call with so little time would waste.
                        Err(AttemptError::TimedOut) if deadline - clock.now() < ROUND_TRIP_MAX => std::future::pending().await,
                        Err(AttemptError::TimedOut) => continue,
                    },
                    () = wait_for_successor(&mut leaders, &address) => continue,
                }
                // An address may stand for all controllers, as that of a load balancer does. A
                // connection that has reached the wrong one would then fail for ever.
                if let Some(address) = &address {
                    self.0.own_requests.disconnect(address);
                    self.0.forwarded_requests.disconnect(address);
                }
                let pause_end = clock.deadline_in(backoff.next_delay(RETRY_DELAY_MAX));
                let successor = wait_for_successor(&mut leaders, &address);
                if clock.timeout_at(pause_end, successor).await.is_some() {
                    backoff = RetryBackoff::default();
                }
            }
        };
        let result = clock.timeout_at(deadline, attempts).await;
        result.unwrap_or(Err(ControllerClientError::Unavailable(reason)))
    }
}

/// The quorum as its leader sees it.
struct QuorumProgress {
    high_watermark: Offset,
    /// When each voter last had all that was committed, or -1. The leader's time is the present.
    caught_up_ms: Vec<i64>,
}

impl QuorumProgress {
    /// One or two voters can never spare one, but must be restarted too. For them it suffices that
    /// all are caught up.
    fn can_spare_voter(&self) -> bool {
        let now_ms = self.caught_up_ms.iter().copied().max().unwrap_or_default();
        let recent = self.caught_up_ms.iter().filter(|at| **at >= now_ms - VOTER_LAG_MAX_MS);
        let voter_count = self.caught_up_ms.len();
        let majority = voter_count / 2 + 1;
        recent.count() >= voter_count.min(majority + 1)
    }
}

async fn describe_quorum(
    pool: &PeerPool,
    leader: &QuorumLeader,
    deadline: Instant,
) -> Result<PartitionData, AttemptError> {
    let request = requests::describe_metadata_log();
    let response = pool.call(address(leader)?, &request, 1, deadline).await?;
    check_code(response.error_code)?;
    let partition = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
    let partition = partition.ok_or(AttemptError::from(PeerError::ForeignProtocol))?;
    check_code(partition.error_code).map(|()| partition)
}

fn address(leader: &QuorumLeader) -> Result<&str, AttemptError> {
    let reason = || AttemptError::Retriable("the quorum has no known leader".to_owned());
    leader.address.as_deref().ok_or_else(reason)
}

async fn wait_for_successor(leaders: &mut watch::Receiver<QuorumLeader>, address: &Option<String>) {
    let is_successor =
        |leader: &QuorumLeader| leader.address.is_some() && leader.address != *address;
    if leaders.wait_for(is_successor).await.is_err() {
        pending().await
    }
}

#[cfg(test)]
#[path = "client_tests.rs"]
mod tests;

//! openraft's transport on top of `peers.rs`. Every answer also goes to the lease.
//!
//! openraft retries at once after a network error, and sleeps through a fixed backoff after an
//! unreachable peer. So all failures are reported as the former, after a pause that a returning
//! member cuts short.
//!
//! A follower's later term is reported as such a failure too. Told of it, openraft would end that
//! follower's replication task at once, and would stop for good if it had a snapshot for the task
//! before it read the news. So the member enters the term itself; see [`LaterTerm`].

use std::sync::Arc;
use std::time::Duration;

use openraft::error::{InstallSnapshotError, NetworkError, RPCError, RaftError};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{BasicNode, RaftNetwork, RaftNetworkFactory};
use tokio::sync::watch;

use super::leader::HEARTBEAT_INTERVAL;
use super::lease::{FollowerAnswer, Lease};
use super::log_store::SharedRaftLog;
use super::message::{AppendRequest, Refusal, Request, Response, SnapshotRequest};
use super::peers::{CallError, CallTarget, Peers};
use super::types::{ReplicaKey, TypeConfig, Vote, vote_for_nobody};
use super::wal::payload_bytes;
use ottla_base::common::RetryBackoff;

/// The time that a follower has to sync a few entries. If it takes longer, a repetition finds them there.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// A vote is asked for only once, and may take the voter several syncs.
const VOTE_TIMEOUT: Duration = Duration::from_secs(15);
/// Larger requests get more time, as if the link carried this many bytes in a millisecond.
const SLOW_LINK_BYTES_PER_MS: usize = 1_000;
/// The time that a follower has to take a chunk, and after the last one to install the snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(20);
/// openraft's own limit of a call. It is above those here, so that it never cuts one short.
pub(super) const RAFT_CALL_TIMEOUT: Duration = Duration::from_secs(60);

type RaftCallError<E = RaftError<ReplicaKey>> = RPCError<ReplicaKey, BasicNode, E>;

/// A follower has answered this member, as the leader of `own`, from the term `later`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LaterTerm {
    pub own: u64,
    pub later: u64,
}

#[derive(Clone)]
pub(super) struct QuorumNetwork {
    pub peers: Arc<Peers>,
    pub lease: Arc<Lease>,
    pub log: SharedRaftLog,
    pub later_terms: watch::Sender<LaterTerm>,
}

pub(super) struct PeerClient {
    network: QuorumNetwork,
    key: ReplicaKey,
    /// The address in the membership, for a member so new that `Peers` does not know it yet.
    recorded_address: String,
    backoff: RetryBackoff,
}

impl RaftNetworkFactory<TypeConfig> for QuorumNetwork {
    type Network = PeerClient;

    async fn new_client(&mut self, key: ReplicaKey, node: &BasicNode) -> PeerClient {
        let recorded_address = node.addr.clone();
        PeerClient {
            network: self.clone(),
            key,
            recorded_address,
            backoff: RetryBackoff::default(),
        }
    }
}

fn network_error<E: std::error::Error>(error: &CallError) -> RaftCallError<E> {
    RPCError::Network(NetworkError::new(error))
}

impl PeerClient {
    async fn call(&self, request: Request, timeout: Duration) -> Result<Response, CallError> {
        let peers = &self.network.peers;
        let address = peers.address(self.key).unwrap_or_else(|| self.recorded_address.clone());
        let target = CallTarget { address, key: Some(self.key) };
        Ok(peers.call(&target, request, timeout.max(peers.timeouts.call())).await?.body)
    }

    /// openraft lets the replication of a deposed leader run on, and by then the log may hold
    /// entries of its successor that must not be sent in the old term.
    fn is_current(&self, vote: Vote) -> bool {
        self.network.log.lock().vote == Some(vote)
    }

    fn report_later_term(&self, own: u64, later: u64) -> CallError {
        self.network.later_terms.send_replace(LaterTerm { own, later });
        CallError::LaterTerm(later)
    }

    async fn pause(&mut self) {
        let peers = &self.network.peers;
        let retry_at = peers.env.clock.deadline_in(self.backoff.next_delay(HEARTBEAT_INTERVAL));
        if peers.env.clock.timeout_at(retry_at, peers.on_member_return.notified()).await.is_some() {
            self.backoff = RetryBackoff::default();
        }
    }

    async fn append(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendEntriesResponse<ReplicaKey>, CallError> {
        let AppendEntriesRequest { vote, prev_log_id: previous, entries, leader_commit } = request;
        if !self.is_current(vote) {
            return Err(Refusal::Inconsistent.into());
        }
        let (term, committed, lease) = (vote.leader_id.term, leader_commit, &self.network.lease);
        let last = entries.last().map(|entry| entry.log_id).or(previous);
        let bytes: usize = entries.iter().map(payload_bytes).sum();
        let timeout =
            WRITE_TIMEOUT + Duration::from_millis((bytes / SLOW_LINK_BYTES_PER_MS) as u64);
        let asked_at = self.network.peers.env.clock.now();
        let known = lease.follower(term, self.key).and_then(|follower| follower.matched);
        let previous_checksum = previous.and_then(|id| self.network.log.lock().checksum(id));
        let request = Request::Append(AppendRequest {
            term,
            previous,
            previous_checksum,
            committed,
            entries,
        });
        let (is_matching, has_promised) = match self.call(request, timeout).await? {
            Response::Append { is_matching, has_promised } => (is_matching, has_promised),
            Response::HigherTerm(higher) if higher > term => {
                return Err(self.report_later_term(term, higher));
            }
            _ => return Err(CallError::InvalidResponse),
        };
        if !is_matching && previous <= known {
            // openraft does not survive this, but a new leadership assumes nothing about followers.
            tracing::warn!(
                "controller {} has lost entries that it had synced; was it restored from a backup?",
                self.key.node_id
            );
            lease.end(term);
            return Err(Refusal::Inconsistent.into());
        }
        let matched = last.filter(|_| is_matching);
        let answer =
            FollowerAnswer { term, asked_at, committed, has_promised, matched, heartbeat: None };
        lease.record_answer(self.key, &answer);
        Ok(if is_matching {
            AppendEntriesResponse::Success
        } else {
            AppendEntriesResponse::Conflict
        })
    }

    /// Waits for a while until the follower answers heartbeats, since every new attempt to send it
    /// the snapshot reads the whole file.
    async fn wait_until_alive(&mut self, vote: Vote) {
        let clock = self.network.peers.env.clock.clone();
        let deadline = clock.deadline_in(SNAPSHOT_TIMEOUT);
        loop {
            self.pause().await;
            let follower = self.network.lease.follower(vote.leader_id.term, self.key);
            let is_silent = follower.is_some_and(|follower| !follower.is_alive(clock.now()));
            if !is_silent || !self.is_current(vote) || clock.now() >= deadline {
                return;
            }
        }
    }
}

impl RaftNetwork<TypeConfig> for PeerClient {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<ReplicaKey>, RaftCallError> {
        let result = self.append(request).await;
        match &result {
            Ok(_) => self.backoff = RetryBackoff::default(),
            Err(_) => self.pause().await,
        }
        result.map_err(|error| network_error(&error))
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<
        InstallSnapshotResponse<ReplicaKey>,
        RaftCallError<RaftError<ReplicaKey, InstallSnapshotError>>,
    > {
        let InstallSnapshotRequest { vote, meta, offset: position, data, done: is_last } = request;
        let term = vote.leader_id.term;
        let matched = meta.last_log_id.filter(|_| is_last);
        let chunk = SnapshotRequest { term, meta, position, bytes: data.into(), is_last };
        let error = match self.call(Request::Snapshot(chunk), SNAPSHOT_TIMEOUT).await {
            Ok(Response::Done) => {
                let committed = self.network.log.lock().committed;
                let answer = FollowerAnswer { term, committed, matched, ..Default::default() };
                self.network.lease.record_answer(self.key, &answer);
                return Ok(InstallSnapshotResponse { vote });
            }
            Ok(Response::HigherTerm(higher)) if higher > term => {
                self.report_later_term(term, higher)
            }
            Ok(_) => CallError::InvalidResponse,
            Err(error) => error,
        };
        self.wait_until_alive(vote).await;
        Err(network_error(&error))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<ReplicaKey>,
        _: RPCOption,
    ) -> Result<VoteResponse<ReplicaKey>, RaftCallError> {
        let VoteRequest { vote, last_log_id } = request;
        let request = Request::Vote { term: vote.leader_id.term, last_log_id };
        match self.call(request, VOTE_TIMEOUT).await {
            Ok(Response::Vote { is_granted, term, last_log_id }) => {
                let vote = if is_granted { vote } else { vote_for_nobody(term) };
                Ok(VoteResponse::new(vote, last_log_id, is_granted))
            }
            Ok(_) => Err(network_error(&CallError::InvalidResponse)),
            Err(error) => Err(network_error(&error)),
        }
    }
}

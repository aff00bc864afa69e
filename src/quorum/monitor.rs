//! The task that follows Raft's status. It opens the proposal gate once leadership is confirmed,
//! closes it when leadership or the lease is lost, and triggers elections and snapshots.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::error::{Fatal, RaftError};

use super::error::QuorumError;
use super::gate::ProposalGate;
use super::log_store::SharedRaftLog;
use super::node::FatalErrorHandler;
use super::state::CommittedState;
use super::types::{Raft, ReplicaKey};
use crate::env::{Env, Instant};

/// A leader stops accepting batches if no majority has acknowledged it for this long. The lease is
/// longer than any fsync should take.
pub(super) const LEADER_LEASE: Duration = Duration::from_millis(1_000);
/// The delay before retrying an election or a failed confirmation of leadership.
pub(super) const ELECTION_TIMEOUT_MIN: Duration = Duration::from_millis(500);

/// A snapshot is taken once this many payload bytes have been appended since the last one.
const SNAPSHOT_INTERVAL_BYTES: usize = 4 << 20;
/// A snapshot is also taken after this many entries, since startup has to replay them all.
const SNAPSHOT_INTERVAL_ENTRIES: u64 = 10_000;

pub(super) struct RaftMonitor {
    pub member: ReplicaKey,
    pub raft: Raft,
    pub gate: Arc<ProposalGate>,
    pub state: Arc<CommittedState>,
    pub log: SharedRaftLog,
    pub env: Env,
    pub on_fatal: FatalErrorHandler,
    /// When this node last started an election; `None` once it leads.
    pub last_election: Option<Instant>,
    pub last_snapshot_trigger: SnapshotTrigger,
}

/// The progress of the log at the time a snapshot was triggered.
#[derive(Default)]
pub(super) struct SnapshotTrigger {
    applied_index: u64,
    appended_bytes: usize,
}

/// openraft has stopped with a fatal error.
#[derive(Debug)]
pub(super) struct RaftStoppedError(String);

impl From<Fatal<ReplicaKey>> for RaftStoppedError {
    fn from(fatal: Fatal<ReplicaKey>) -> Self {
        Self(fatal.to_string())
    }
}

/// The parts of openraft's metrics that the monitor acts on.
struct RaftStatus {
    epoch: i32,
    /// Whether this node leads and its lease has not expired.
    is_leader: bool,
    is_voter: bool,
    voter_count: usize,
    last_applied_index: u64,
    snapshot_index: u64,
}

impl RaftMonitor {
    /// Runs until the gate is stopped or Raft fails.
    pub async fn run(mut self) {
        let mut metrics = self.raft.metrics();
        loop {
            metrics.borrow_and_update();
            let delay = match self.reconcile().await {
                Ok(delay) => delay,
                Err(_) if self.gate.is_stopped() => return,
                Err(RaftStoppedError(reason)) => {
                    self.gate.close(self.gate.epoch());
                    return (self.on_fatal)(&QuorumError::Raft(reason));
                }
            };
            if self.gate.is_stopped() {
                return;
            }
            let timer = async {
                match delay {
                    Some(delay) => self.env.clock.sleep(delay).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                changed = metrics.changed() => if changed.is_err() { return },
                () = self.gate.wake_monitor.notified() => {}
                () = timer => {}
            }
        }
    }

    /// Opens or closes the gate to match Raft's status, and triggers an election or a snapshot if
    /// one is due. Returns the delay after which to run again even if nothing changes.
    ///
    /// # Errors
    /// [`RaftStoppedError`] if Raft has stopped.
    pub async fn reconcile(&mut self) -> Result<Option<Duration>, RaftStoppedError> {
        let status = self.read_status()?;
        if !status.is_leader {
            self.gate.close(status.epoch);
            return self.maybe_start_election(&status).await;
        }
        self.last_election = None;
        // The committed offset passes the gate's end only if an in-doubt proposal was committed
        // after all. The gate must then reopen at the new offset.
        let is_overtaken = *self.state.committed().borrow() > self.gate.end_offset();
        if is_overtaken || !self.gate.is_open_in_epoch(status.epoch) {
            match self.raft.ensure_linearizable().await {
                // Everything that earlier leaders committed has now reached the sink.
                Ok(_) => self.gate.open(status.epoch, *self.state.committed().borrow()),
                Err(RaftError::Fatal(fatal)) => return Err(fatal.into()),
                Err(RaftError::APIError(error)) => {
                    tracing::info!(%error, "leadership of the metadata quorum is not confirmed");
                    return Ok(Some(ELECTION_TIMEOUT_MIN));
                }
            }
        }
        self.maybe_trigger_snapshot(&status).await?;
        // With other voters the lease has to be polled. A single voter cannot lose it.
        Ok((status.voter_count > 1).then_some(LEADER_LEASE / 4))
    }

    fn read_status(&self) -> Result<RaftStatus, RaftStoppedError> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        metrics.running_state.clone()?;
        let membership = metrics.membership_config.membership();
        let voter_count = membership.voter_ids().count();
        let since_quorum_ack = metrics.millis_since_quorum_ack.map(Duration::from_millis);
        let has_lease =
            voter_count == 1 || since_quorum_ack.is_some_and(|elapsed| elapsed < LEADER_LEASE);
        Ok(RaftStatus {
            epoch: i32::try_from(metrics.current_term).unwrap_or(i32::MAX),
            is_leader: metrics.state == ServerState::Leader && has_lease,
            is_voter: membership.voter_ids().any(|voter| voter == self.member),
            voter_count,
            last_applied_index: metrics.last_applied.map_or(0, |id| id.index),
            snapshot_index: metrics.snapshot.map_or(0, |id| id.index),
        })
    }

    /// Starts an election immediately if this node is the only voter.
    ///
    /// With several voters this does nothing yet. A candidate would first have to ask whether the
    /// others have lost the leader too (pre-vote), and `network.rs` cannot reach them.
    async fn maybe_start_election(
        &mut self,
        status: &RaftStatus,
    ) -> Result<Option<Duration>, RaftStoppedError> {
        if !status.is_voter || status.voter_count > 1 {
            return Ok(None);
        }
        let now = self.env.clock.now();
        let retry_at = self.last_election.map(|started_at| started_at + ELECTION_TIMEOUT_MIN);
        if retry_at.is_none_or(|retry_at| retry_at <= now) {
            self.last_election = Some(now);
            self.raft.trigger().elect().await?;
        }
        Ok(Some(ELECTION_TIMEOUT_MIN))
    }

    async fn maybe_trigger_snapshot(
        &mut self,
        status: &RaftStatus,
    ) -> Result<(), RaftStoppedError> {
        let previous = &self.last_snapshot_trigger;
        let applied_index = status.last_applied_index;
        let appended_bytes = self.log.lock().appended_bytes;
        let new_entries =
            applied_index.saturating_sub(previous.applied_index.max(status.snapshot_index));
        let new_bytes = appended_bytes - previous.appended_bytes;
        if new_entries >= SNAPSHOT_INTERVAL_ENTRIES || new_bytes >= SNAPSHOT_INTERVAL_BYTES {
            self.last_snapshot_trigger = SnapshotTrigger { applied_index, appended_bytes };
            self.raft.trigger().snapshot().await?;
        }
        Ok(())
    }
}

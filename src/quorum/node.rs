//! The local member of the quorum: startup, the `Journal` implementation, and shutdown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::{Config, SnapshotPolicy};
use tokio::sync::watch;

use super::config::{FatalErrorHandler, QuorumConfig};
use super::error::QuorumError;
use super::frame::WalFrame;
use super::gate::BATCH_BYTES_MAX;
use super::inbox::Recipient;
use super::leader::ResignReason;
use super::lease::Lease;
use super::member::Member;
use super::message::Sender;
use super::monitor::RaftMonitor;
use super::network::{LaterTerm, QuorumNetwork, RAFT_CALL_TIMEOUT};
use super::peers::Peers;
use super::state_machine::StateMachineStore;
use super::storage::QuorumStorage;
use super::types::{Raft, Vote, has_sole_voter};
use super::wal;
use super::writer::WriteStall;
use ottla_base::common::Offset;
use ottla_base::env::Env;
use ottla_base::machine::{
    Journal, JournalBatch, JournalEntry, JournalError, Leadership, NotReadyError,
};

/// How long a leader that shuts down waits for its followers to take its resignation.
const RESIGN_TIMEOUT: Duration = Duration::from_millis(200);

/// A running member of the quorum. Dropping it stops the member as a kill would.
pub struct Quorum {
    pub(super) member: Arc<Member>,
}

impl Quorum {
    /// Opens or creates the log and starts Raft. A sole voter also waits until it leads, and by
    /// then the sink has received all committed records.
    ///
    /// This takes no fsync after a clean shutdown, and two for a new log or after a crash.
    ///
    /// # Errors
    /// [`QuorumError`] if the log cannot be opened, Raft fails to start, or a configured voter has
    /// another cluster. Nothing is left running.
    pub async fn open(
        config: QuorumConfig,
        storage: QuorumStorage,
        env: Env,
    ) -> Result<Arc<Self>, QuorumError> {
        // openraft spawns its tasks on the runtime that creates it; use the control runtime.
        let opening =
            env.tasks.clone().spawn_control(Self::open_on_current_runtime(config, storage, env));
        opening.await.map_err(QuorumError::raft)?
    }

    async fn open_on_current_runtime(
        mut config: QuorumConfig,
        storage: QuorumStorage,
        env: Env,
    ) -> Result<Arc<Self>, QuorumError> {
        config.on_fatal = report_first_error_only(config.on_fatal);
        let (on_fatal, inbox) = (config.on_fatal.clone(), config.member.inbox.clone());
        let log_bytes_max = config.log_bytes_max;
        let member = start_raft(config, storage, env).await?;
        let quorum = Arc::new(Self { member: member.clone() });
        // The inbox is attached afterwards, so that only the later of two rivals stops.
        member.check_for_rivals().await?;
        let mut monitor = RaftMonitor::new(member.clone(), on_fatal.clone(), log_bytes_max);
        monitor.reconcile().await?;
        member.spawn(monitor.run());
        member.spawn(member.gate.clone().run_proposer(member.raft.clone()));
        member.spawn(member.clone().run_elections());
        member.spawn(member.clone().watch_leaders());
        inbox.attach(Recipient::Member(Arc::downgrade(&member)));
        if has_sole_voter(member.membership().membership(), member.key) {
            let mut leader = quorum.leader();
            tokio::select! {
                biased;
                _ = leader.wait_for(|leader| leader.node_id == Some(member.key.node_id)) => {}
                () = member.stopped() => {
                    return Err(QuorumError::raft("stopped before this node became the leader"));
                }
            }
            // If other controllers are configured, this wakes those that wait for a cluster.
            member.announce();
            member.spawn(member.clone().watch_for_rivals(on_fatal));
        }
        member.spawn(member.clone().watch_history());
        Ok(quorum)
    }

    /// Resigns, stops Raft and closes the WAL, so that the next startup needs no recovery. It needs
    /// no quorum. Batches that are appended but not yet committed may be lost.
    ///
    /// # Errors
    /// [`QuorumError`] if the WAL was not closed cleanly.
    pub async fn shutdown(&self) -> Result<(), QuorumError> {
        let member = &self.member;
        let clock = &member.env.clock;
        member.stop();
        let is_sole_voter = has_sole_voter(member.membership().membership(), member.key);
        let term = member.term();
        let has_won_term = member.log.lock().vote == Some(Vote::new_committed(term, member.key));
        // A sole voter does not resign, because it resumes its term at the next startup.
        if !is_sole_voter
            && has_won_term
            && let Some(mut outcomes) = member.resign(term, ResignReason::Shutdown)
        {
            let all_answers = async { while outcomes.recv().await.is_some() {} };
            clock.timeout_at(clock.deadline_in(RESIGN_TIMEOUT), all_answers).await;
        }
        tokio::select! {
            biased;
            result = self.close(is_sole_voter) => result,
            // The writer waits for disk space indefinitely, but shutdown must not.
            () = member.stall.wait_until_persistent(clock) => {
                let source = std::io::Error::other(
                    "out of disk space or resources during shutdown; the next startup will recover",
                );
                Err(QuorumError::Io { path: wal::FILE_NAME.into(), source })
            }
        }
    }

    async fn close(&self, is_sole_voter: bool) -> Result<(), QuorumError> {
        let member = &self.member;
        member.raft.shutdown().await.map_err(QuorumError::raft)?;
        let is_free = !is_sole_voter && !member.promises.is_bound();
        let mut frames = Vec::new();
        {
            let log = member.log.lock();
            if let Some(id) = log.committed {
                WalFrame::Committed(id).encode(&mut frames);
            }
            // A vote that names no elected leader tells the next startup that no promise binds it.
            if let Some(vote) = log.vote.filter(|vote| is_free && vote.committed) {
                WalFrame::Vote(Vote { committed: false, ..vote }).encode(&mut frames);
            }
        }
        let closing = member.writer.run(move |file| file.close(frames));
        closing.await.map_err(|source| QuorumError::Io { path: wal::FILE_NAME.into(), source })
    }
}

async fn start_raft(
    config: QuorumConfig,
    storage: QuorumStorage,
    env: Env,
) -> Result<Arc<Member>, QuorumError> {
    let stall = WriteStall::new(config.write_mode);
    let store = storage.into_log_store(&config, stall.clone(), &env)?;
    let (key, log) = (store.member, store.log.clone());
    let state_machine = StateMachineStore {
        state: store.state.clone(),
        log: log.clone(),
        writer: store.writer.clone(),
        dir: config.member.dir.clone(),
        clock: env.clock.clone(),
    };
    let local = Sender {
        key,
        address: config.member.address.clone(),
        cluster_id: Some(config.cluster_id),
        origin: log.lock().effective_origin(key),
    };
    let lease = Lease::new(key, env.clock.clone(), config.member.timeouts.promise());
    let peers = Peers::new(&config.member, local, env);
    let (later_terms, reported_terms) = watch::channel(LaterTerm::default());
    let network = QuorumNetwork { peers: peers.clone(), lease: lease.clone(), log, later_terms };
    let raft = Raft::new(key, Arc::new(raft_config()), network, store.clone(), state_machine).await;
    let raft = raft.map_err(QuorumError::raft)?;
    // openraft's metrics are blank until it has started, which it does before it answers this.
    raft.with_raft_state(|_| ()).await.map_err(QuorumError::raft)?;
    let member = Member::new(config.member, raft, store, stall, peers, lease);
    member.spawn(member.clone().enter_later_terms(reported_terms));
    Ok(member)
}

/// Test access to internals that the `Journal` trait hides.
#[cfg(any(test, feature = "testing"))]
impl Quorum {
    pub fn key(&self) -> super::types::ReplicaKey {
        self.member.key
    }

    /// The term of this member's durable vote.
    pub fn term(&self) -> u64 {
        self.member.term()
    }

    /// The committed batches that this member retains, from the one that contains `from` on.
    pub fn committed_batches(&self, from: Offset) -> Vec<bytes::Bytes> {
        let state = &self.member.state;
        state.read_batches(from.max(state.start_offset()), usize::MAX).unwrap_or_default()
    }

    /// Takes a snapshot and purges all that it covers. Does nothing if the member has stopped.
    pub async fn compact(&self) {
        let member = &self.member;
        let Some(last) = member.state.last_applied() else { return };
        let mut metrics = member.raft.metrics();
        // A trigger is ignored while an earlier snapshot is being built.
        while metrics.borrow_and_update().snapshot < Some(last) {
            if self.trigger_snapshot().await.is_err() || metrics.changed().await.is_err() {
                return;
            }
            member.env.clock.sleep(Duration::from_millis(1)).await;
        }
        member.state.purge(last.index);
        let _ = member.raft.trigger().purge_log(last.index).await;
    }

    /// Starts a snapshot. It is written, and the log is purged, in the background.
    pub(super) async fn trigger_snapshot(&self) -> Result<(), QuorumError> {
        self.member.raft.trigger().snapshot().await.map_err(QuorumError::raft)
    }
}

#[cfg(test)]
impl Quorum {
    /// Encodes this log as if the node had saved `vote` and crashed before the election ended.
    pub(super) fn encode_log_with_vote(
        &self,
        vote: Vote,
        member: super::types::ReplicaKey,
    ) -> Vec<u8> {
        let mut log = self.member.log.lock();
        log.vote = Some(vote);
        log.encode_file(member)
    }

    pub(super) async fn propose_bypassing_gate(
        &self,
        batches: bytes::Bytes,
    ) -> super::types::ProposalResult {
        let proposed = self.member.raft.client_write(super::types::Proposal(batches)).await;
        proposed.expect("committed").data
    }

    /// The index of the last Raft entry.
    pub(super) fn last_index(&self) -> u64 {
        self.member.log.lock().last_log_id().map_or(0, |id| id.index)
    }
}

impl Drop for Quorum {
    fn drop(&mut self) {
        self.member.stop();
    }
}

/// Wraps `on_fatal` so that it runs only once. A failed write also stops Raft, and the first error
/// is the root cause.
fn report_first_error_only(on_fatal: FatalErrorHandler) -> FatalErrorHandler {
    let has_reported = AtomicBool::new(false);
    Arc::new(move |error| {
        if !has_reported.swap(true, Ordering::Relaxed) {
            on_fatal(error);
        }
    })
}

/// Leaves openraft only replication. Its timers for elections, heartbeats, snapshots and purges are
/// off, and the times below are merely limits of its calls.
///
/// This is a struct literal because `Config::default` runs a command-line parser.
#[expect(deprecated, reason = "a literal names every field, `send_snapshot_timeout` included")]
fn raft_config() -> Config {
    let call_timeout_ms = RAFT_CALL_TIMEOUT.as_millis() as u64;
    Config {
        cluster_name: "ottla".to_owned(),
        // The limit of a vote request, and openraft's own lease, which `responder.rs` overrides.
        election_timeout_min: call_timeout_ms,
        election_timeout_max: call_timeout_ms + 1,
        heartbeat_interval: call_timeout_ms,
        install_snapshot_timeout: call_timeout_ms,
        send_snapshot_timeout: 0,
        max_payload_entries: 1_024,
        replication_lag_threshold: 20_000,
        snapshot_policy: SnapshotPolicy::Never,
        snapshot_max_chunk_size: 1 << 20,
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 1,
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
    }
}

impl Journal for Quorum {
    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.member.gate.leadership()
    }

    fn check_ready(&self) -> Result<(), NotReadyError> {
        self.member.gate.check_ready()
    }

    fn has_lease(&self) -> bool {
        self.member.lease.is_held()
    }

    fn append(
        &self,
        epoch: i32,
        expected_base: Offset,
        batch: JournalBatch,
    ) -> Result<Offset, JournalError> {
        self.member.gate.append(epoch, expected_base, &batch)
    }

    fn committed(&self) -> watch::Receiver<Offset> {
        self.member.state.committed_in_leadership()
    }

    fn end_offset(&self) -> Offset {
        self.member.gate.end_offset()
    }

    fn start_offset(&self) -> Offset {
        self.member.state.start_offset()
    }

    fn batch_bytes_max(&self) -> usize {
        BATCH_BYTES_MAX
    }

    fn read(&self, from: Offset, bytes_max: usize) -> Result<Vec<JournalEntry>, JournalError> {
        self.member.state.read(from, bytes_max)
    }
}

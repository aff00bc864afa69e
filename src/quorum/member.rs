//! The state that the tasks of a running member share.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, watch};

use super::config::{Founding, MemberConfig, VoterSource};
use super::describe::QuorumLeader;
use super::frame::WalFrame;
use super::gate::ProposalGate;
use super::history::HistoryConflict;
use super::lease::Lease;
use super::log_store::{LogStore, SharedRaftLog};
use super::observers::Observers;
use super::origin::Origin;
use super::peers::Peers;
use super::promise::Promises;
use super::responder::{IncomingSnapshot, LeaderHint, LeaderProbe};
use super::state::CommittedState;
use super::types::{Raft, ReplicaKey, StoredMembership};
use super::writer::{WalWriter, WriteStall};
use ottla_base::env::Env;

pub(super) struct Member {
    pub key: ReplicaKey,
    pub env: Env,
    pub dir: PathBuf,
    pub may_found: bool,
    pub replacement_delay: Duration,

    pub raft: Raft,
    pub log: SharedRaftLog,
    pub state: Arc<CommittedState>,
    pub writer: WalWriter,
    pub stall: WriteStall,
    pub gate: Arc<ProposalGate>,
    pub peers: Arc<Peers>,
    pub lease: Arc<Lease>,
    pub promises: Promises,
    pub leader: watch::Sender<QuorumLeader>,

    /// Held while Raft works on a vote or on a leader's request. Raft queues without a limit, so
    /// this keeps requests from piling up behind a full disk.
    pub raft_turn: Arc<tokio::sync::Mutex<()>>,
    pub incoming_snapshot: Mutex<Option<IncomingSnapshot>>,
    pub leader_hint: Mutex<Option<LeaderHint>>,
    pub leader_probe: Mutex<LeaderProbe>,
    /// Whether this member asks to become a voter. Once it has been one it asks no more, so that it
    /// can be removed.
    pub wants_vote: AtomicBool,
    pub retired_nodes: Mutex<Vec<i32>>,

    /// Held while the leader changes the membership.
    pub membership_turn: Arc<tokio::sync::Mutex<()>>,
    /// The nodes that have asked the leader to become learners, with their addresses.
    pub applicants: Mutex<BTreeMap<ReplicaKey, String>>,
    pub observers: Mutex<Observers>,

    /// `history.rs` explains these three.
    pub is_verified: watch::Sender<bool>,
    pub conflict: watch::Sender<Option<HistoryConflict>>,
    pub on_later_history: Notify,
    /// The address of the last member that called this one by the key that it has given up.
    pub former_peer: Mutex<Option<String>>,

    is_stopped: watch::Sender<bool>,
}

impl Member {
    pub fn new(
        config: MemberConfig,
        raft: Raft,
        store: LogStore,
        stall: WriteStall,
        peers: Arc<Peers>,
        lease: Arc<Lease>,
    ) -> Arc<Self> {
        let LogStore { member: key, log, state, writer, vote_before_restart, .. } = store;
        let env = peers.env.clone();
        let auto_join = matches!(config.voters, VoterSource::Bootstrap { auto_join: true, .. });
        let clock = env.clock.clone();
        Arc::new(Self {
            key,
            env,
            dir: config.dir,
            may_found: config.founding != Founding::Never,
            replacement_delay: config.replacement_delay,
            gate: ProposalGate::new(stall.is_stalled.clone(), lease.clone()),
            promises: Promises::new(
                key,
                clock,
                log.clone(),
                lease.clone(),
                config.timeouts.promise(),
                vote_before_restart,
            ),
            raft,
            log,
            state,
            writer,
            stall,
            peers,
            lease,
            leader: watch::Sender::default(),
            raft_turn: Arc::default(),
            incoming_snapshot: Mutex::default(),
            leader_hint: Mutex::default(),
            leader_probe: Mutex::default(),
            wants_vote: AtomicBool::new(auto_join),
            retired_nodes: Mutex::default(),
            membership_turn: Arc::default(),
            applicants: Mutex::default(),
            observers: Mutex::default(),
            is_verified: watch::Sender::new(false),
            conflict: watch::Sender::default(),
            on_later_history: Notify::new(),
            former_peer: Mutex::default(),
            is_stopped: watch::Sender::new(false),
        })
    }

    /// The latest membership in the log. Raft goes by it even before it is committed.
    pub fn membership(&self) -> Arc<StoredMembership> {
        self.raft.metrics().borrow().membership_config.clone()
    }

    /// The term of the durable vote.
    pub fn term(&self) -> u64 {
        self.log.lock().vote.map_or(0, |vote| vote.leader_id.term)
    }

    pub fn is_writer_stalled(&self) -> bool {
        self.stall.is_stalled.load(Ordering::Relaxed)
    }

    pub fn is_disk_suspect(&self) -> bool {
        self.stall.is_disk_suspect.load(Ordering::Relaxed)
    }

    pub fn set_disk_suspect(&self, is_suspect: bool) {
        self.stall.is_disk_suspect.store(is_suspect, Ordering::Relaxed);
    }

    /// Writes the origin of the log ahead of whatever Raft appends next, whose fsync covers it.
    pub fn record_origin(&self, origin: Origin) {
        // The lock is held until the frame is queued, so that a rewrite of the file cannot miss it.
        let mut log = self.log.lock();
        if log.origin.replace(origin) != Some(origin) {
            let mut frames = Vec::new();
            WalFrame::Origin(origin).encode(&mut frames);
            let key = self.key;
            self.writer.submit(move |file| {
                file.header_owner = Some(key);
                // A failure is reported to `on_fatal` and fails the next write.
                drop(file.append(&frames, false));
            });
        }
        drop(log);
        self.peers.set_origin(Some(origin));
    }

    /// Runs `work` on the control runtime until it ends or the member stops.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let stopped = self.stopped();
        self.env.tasks.spawn_control(async move {
            tokio::select! {
                biased;
                () = stopped => {}
                () = work => {}
            }
        });
    }

    /// Completes when [`Member::stop`] has been called.
    pub fn stopped(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut is_stopped = self.is_stopped.subscribe();
        // An error means that the member is gone, which is as good.
        async move { drop(is_stopped.wait_for(|is_stopped| *is_stopped).await) }
    }

    /// Stops leading, voting and all tasks for good. Raft itself keeps running.
    pub fn stop(&self) {
        self.promises.stop();
        self.gate.stop();
        self.is_stopped.send_replace(true);
        self.leader.send_if_modified(|leader| {
            leader.address = None;
            leader.node_id.take().is_some()
        });
    }

    pub fn is_stopped(&self) -> bool {
        *self.is_stopped.borrow()
    }
}

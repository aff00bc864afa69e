//! The task that follows Raft's status. It begins and ends this member's leaderships, publishes who
//! leads, and triggers snapshots and purges. It never waits for Raft, which may be waiting for a
//! full disk.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::ServerState;

use super::config::FatalErrorHandler;
use super::describe::QuorumLeader;
use super::error::QuorumError;
use super::leader::{Leader, ResignReason};
use super::member::Member;
use super::types::{StoredMembership, Vote, is_voter, term_to_epoch};
use super::wal::payload_bytes;
use ottla_base::common::lock;
use ottla_base::env::Instant;

/// A snapshot is taken once this many payload bytes have been appended since the last one.
const SNAPSHOT_INTERVAL_BYTES: usize = 4 << 20;
/// A snapshot is also taken after this many entries, since startup has to replay them all.
const SNAPSHOT_INTERVAL_ENTRIES: u64 = 10_000;
/// This many entries are retained although a snapshot covers them, so that a member or a broker
/// that lags can catch up without the snapshot.
const RETAINED_ENTRIES_MAX: u64 = 10_000;
const RETAINED_BYTES_MAX: usize = 16 << 20;
/// The same where nobody else reads them, and they would only cost memory and startup time.
const RETAINED_ENTRIES_WITHOUT_READERS: u64 = 100;

pub(super) struct RaftMonitor {
    member: Arc<Member>,
    on_fatal: FatalErrorHandler,
    leader: Option<Leader>,
    /// What the previous run saw.
    status: RaftStatus,
    last_snapshot_trigger: SnapshotTrigger,
    /// The sink may have previewed the log up to here. Until that is applied, a snapshot would hold
    /// records beyond its own end, and each later startup would apply them twice.
    last_index_at_startup: u64,
    snapshot_interval_bytes: usize,
    retained_bytes_max: usize,
    is_first_run: bool,
}

/// The progress of the log at the time a snapshot was triggered.
struct SnapshotTrigger {
    applied_index: u64,
    appended_bytes: usize,
}

/// The parts of openraft's metrics that the monitor acts on.
#[derive(Default)]
pub(super) struct RaftStatus {
    vote: Vote,
    is_leader: bool,
    pub membership: Arc<StoredMembership>,
    /// The last entry of the log. openraft reports it only once it is synced.
    pub synced_index: Option<u64>,
    pub applied_index: Option<u64>,
    snapshot_index: u64,
}

impl RaftStatus {
    fn read(member: &Member) -> Result<Self, QuorumError> {
        let metrics = member.raft.metrics();
        let metrics = metrics.borrow();
        metrics.running_state.as_ref().map_err(QuorumError::raft)?;
        Ok(Self {
            vote: metrics.vote,
            is_leader: metrics.state == ServerState::Leader
                && metrics.vote == Vote::new_committed(metrics.current_term, member.key),
            membership: metrics.membership_config.clone(),
            synced_index: metrics.last_log_index,
            applied_index: metrics.last_applied.map(|id| id.index),
            snapshot_index: metrics.snapshot.map_or(0, |id| id.index),
        })
    }

    pub fn epoch(&self) -> i32 {
        term_to_epoch(self.vote.leader_id.term)
    }

    pub fn is_membership_applied(&self) -> bool {
        self.applied_index >= self.membership.log_id().map(|id| id.index)
    }
}

impl RaftMonitor {
    pub fn new(member: Arc<Member>, on_fatal: FatalErrorHandler, log_bytes_max: usize) -> Self {
        let log = member.log.lock();
        let covered = log.snapshot.as_ref().and_then(|meta| meta.last_log_id);
        let retained = log.entries.iter().take_while(|entry| Some(entry.log_id) <= covered);
        let last_snapshot_trigger =
            SnapshotTrigger { applied_index: 0, appended_bytes: retained.map(payload_bytes).sum() };
        let last_index_at_startup = log.last_log_id().map_or(0, |id| id.index);
        drop(log);
        // What the snapshot at startup covers was purged when it was taken.
        let snapshot_index = covered.map_or(0, |id| id.index);
        let status = RaftStatus { snapshot_index, ..RaftStatus::default() };
        Self {
            member,
            on_fatal,
            leader: None,
            status,
            last_snapshot_trigger,
            last_index_at_startup,
            snapshot_interval_bytes: SNAPSHOT_INTERVAL_BYTES.min(log_bytes_max),
            retained_bytes_max: RETAINED_BYTES_MAX.min(log_bytes_max),
            is_first_run: true,
        }
    }

    /// Runs until Raft fails.
    pub async fn run(mut self) {
        let member = self.member.clone();
        let mut metrics = member.raft.metrics();
        let failure = loop {
            metrics.borrow_and_update();
            let wake_at = match self.reconcile().await {
                Ok(wake_at) => wake_at,
                Err(error) => break error,
            };
            let timer = async {
                match wake_at {
                    Some(wake_at) => member.env.clock.sleep_until(wake_at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                changed = metrics.changed() => if changed.is_err() {
                    break QuorumError::raft("its task has ended");
                },
                () = member.gate.wake_monitor.notified() => {}
                () = member.lease.on_progress.notified() => {}
                () = timer => {}
            }
        };
        if !member.is_stopped() {
            member.stop();
            (self.on_fatal)(&failure);
        }
    }

    /// Acts on Raft's status. Returns when to run again even if nothing changes.
    ///
    /// # Errors
    /// Raft has stopped.
    pub async fn reconcile(&mut self) -> Result<Option<Instant>, QuorumError> {
        let status = RaftStatus::read(&self.member)?;
        let membership = status.membership.membership();
        let has_new_membership = status.membership.log_id() != self.status.membership.log_id();
        if has_new_membership {
            self.member.peers.set_membership(membership);
        }
        if has_new_membership || status.vote != self.status.vote {
            self.member.promises.wake_candidate.notify_one();
        }
        let leader_wake_at = self.lead(&status, has_new_membership);
        let promise_expiry = self.publish_leader(&status);
        if self.member.leader.borrow().node_id.is_some() && is_voter(membership, self.member.key) {
            self.member.wants_vote.store(false, Ordering::Relaxed);
        }
        self.maybe_trigger_snapshot(&status).await?;
        let is_first_run = std::mem::take(&mut self.is_first_run);
        if status.snapshot_index > self.status.snapshot_index {
            self.purge(&status, false).await?;
        } else if is_first_run && status.snapshot_index > 0 {
            // The previous run may have had more memory. Brokers have had no time to show up yet.
            self.purge(&status, true).await?;
        }
        self.status = status;
        Ok(leader_wake_at.or(promise_expiry))
    }

    /// Begins, continues or ends this member's leadership.
    fn lead(&mut self, status: &RaftStatus, has_new_membership: bool) -> Option<Instant> {
        let member = &self.member;
        let term = status.vote.leader_id.term;
        if let Some(deposed) = self.leader.take_if(|own| !status.is_leader || own.term != term) {
            member.resign(deposed.term, ResignReason::Deposed);
        }
        let is_new =
            self.leader.is_none() && status.is_leader && term > member.promises.resigned_term();
        if is_new {
            self.leader = Some(Leader::new(term));
        }
        let Some(leader) = &mut self.leader else {
            member.gate.close(status.epoch());
            return None;
        };
        if is_new || has_new_membership {
            member.lease.set_membership(term, status.membership.membership());
        }
        leader.poll(member, status).unwrap_or_else(|reason| {
            member.resign(term, reason);
            self.leader = None;
            None
        })
    }

    /// Publishes who leads. For a follower, returns when that knowledge expires.
    fn publish_leader(&self, status: &RaftStatus) -> Option<Instant> {
        let member = &self.member;
        let promise = member.promises.current_leader();
        let key = match member.gate.is_open_in_epoch(status.epoch()) {
            true => Some(member.key),
            false => promise.filter(|p| p.term == status.vote.leader_id.term).map(|p| p.leader),
        };
        let hint = member.current_hint();
        let hint = hint.filter(|hint| key.is_none() && hint.term >= status.vote.leader_id.term);
        let key = key.or(hint.map(|hint| hint.leader));
        let leader = QuorumLeader {
            epoch: hint.map_or(status.epoch(), |hint| term_to_epoch(hint.term)),
            node_id: key.map(|key| key.node_id),
            address: key.and_then(|key| member.peers.address(key)),
            voter_count: status.membership.membership().voter_ids().count(),
        };
        member.leader.send_if_modified(|published| {
            if *published == leader {
                return false;
            }
            let is_new = (published.epoch, published.node_id) != (leader.epoch, leader.node_id);
            if let Some(node_id) = leader.node_id.filter(|_| is_new && leader.voter_count > 1) {
                tracing::info!(epoch = leader.epoch, "node {node_id} leads the metadata quorum");
            }
            *published = leader;
            true
        });
        hint.map(|hint| hint.expires_at).or(promise.map(|promise| promise.expires_at))
    }

    async fn maybe_trigger_snapshot(&mut self, status: &RaftStatus) -> Result<(), QuorumError> {
        let previous = &self.last_snapshot_trigger;
        let applied_index = status.applied_index.unwrap_or(0);
        if applied_index < self.last_index_at_startup {
            return Ok(());
        }
        let appended_bytes = self.member.log.lock().appended_bytes;
        let new_entries =
            applied_index.saturating_sub(previous.applied_index.max(status.snapshot_index));
        let has_many_bytes =
            appended_bytes - previous.appended_bytes >= self.snapshot_interval_bytes;
        if new_entries >= SNAPSHOT_INTERVAL_ENTRIES || (has_many_bytes && new_entries > 0) {
            self.last_snapshot_trigger = SnapshotTrigger { applied_index, appended_bytes };
            self.member.raft.trigger().snapshot().await.map_err(QuorumError::raft)?;
        }
        Ok(())
    }

    /// Drops the entries that the new snapshot covers, but for those that others may still need.
    /// Members read the log, and brokers the committed batches, which are only in memory. At
    /// startup only the limit on bytes applies.
    async fn purge(&self, status: &RaftStatus, is_startup: bool) -> Result<(), QuorumError> {
        let member = &self.member;
        let has_members = status.membership.membership().nodes().nth(1).is_some();
        let has_observers = lock(&member.observers).has_any(member.env.clock.now());
        let last_purged = |has_readers: bool| {
            let retained =
                if has_readers { RETAINED_ENTRIES_MAX } else { RETAINED_ENTRIES_WITHOUT_READERS };
            status.snapshot_index.checked_sub(retained).filter(|_| !is_startup)
        };
        let up_to = status.snapshot_index;
        let excess = member.state.last_index_in_excess(up_to, self.retained_bytes_max);
        if let Some(index) = last_purged(has_members || has_observers).max(excess) {
            member.state.purge(index);
        }
        let excess = member.log.lock().last_index_in_excess(up_to, self.retained_bytes_max);
        match last_purged(has_members).max(excess) {
            Some(index) => member.raft.trigger().purge_log(index).await.map_err(QuorumError::raft),
            None => Ok(()),
        }
    }
}

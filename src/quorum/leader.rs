//! The duties of the leader: it keeps its lease with heartbeats, opens the proposal gate, and
//! resigns when it can no longer do its job. openraft alone would stay the leader for ever.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::lease::{FollowerAnswer, LEASE};
use super::member::Member;
use super::message::{Message, Request, Response};
use super::monitor::RaftStatus;
use super::peers::{CallError, CallOutcome, CallTarget};
use super::types::{has_sole_voter, is_majority, is_voter};
use ottla_base::common::lock;
use ottla_base::env::Instant;

pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// Unanswered heartbeats must leave connections for the follower's entries and votes.
const HEARTBEATS_IN_FLIGHT_MAX: usize = 4;
/// A leader resigns if its disk has been full for this long, or if one write takes this long.
const FULL_DISK_TIMEOUT: Duration = Duration::from_millis(400);
const SLOW_DISK_TIMEOUT: Duration = Duration::from_secs(5);
/// A leader that has resigned lets the others stand first.
const RESIGNED_DEFERRAL: Duration = Duration::from_millis(500);

/// Why a leadership ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum ResignReason {
    #[error("no majority of the voters has answered in time, or this process was paused")]
    LeaseEnded,
    #[error("another member has begun a later term")]
    Deposed,
    #[error("its disk is full or does not answer")]
    Disk,
    #[error("a majority of the voters cannot connect to its controller listener")]
    Unreachable,
    #[error("it is no longer a voter")]
    Removed,
    #[error("its removal from the voters is for the others to decide")]
    RemovalRequested,
    #[error("it is shutting down")]
    Shutdown,
}

/// The timers of one leadership.
pub(super) struct Leader {
    pub term: u64,
    next_heartbeat_at: Instant,
    heartbeat_slots: BTreeMap<CallTarget, Arc<Semaphore>>,
    stalled_since: Option<Instant>,
    /// The index of the last synced entry, and since when a later one has been waiting.
    unsynced_since: Option<(Option<u64>, Instant)>,
}

impl Leader {
    pub fn new(term: u64) -> Self {
        Self {
            term,
            next_heartbeat_at: Instant::default(),
            heartbeat_slots: BTreeMap::new(),
            stalled_since: None,
            unsynced_since: None,
        }
    }

    /// Does what is due, and returns when to be called again even if nothing changes. A leader
    /// without other members has no timers.
    pub fn poll(
        &mut self,
        member: &Arc<Member>,
        status: &RaftStatus,
    ) -> Result<Option<Instant>, ResignReason> {
        let membership = status.membership.membership();
        let now = member.env.clock.now();
        if member.lease.has_ended() {
            return Err(ResignReason::LeaseEnded);
        }
        if !is_voter(membership, member.key) && status.is_membership_applied() {
            return Err(ResignReason::Removed);
        }
        self.open_gate(member, status);
        let has_followers = membership.nodes().nth(1).is_some();
        if has_followers && now >= self.next_heartbeat_at {
            if !has_sole_voter(membership, member.key) {
                self.check_disk(member, status, now)?;
                check_reachable(member, status)?;
            }
            self.next_heartbeat_at = now + HEARTBEAT_INTERVAL;
            for target in member.peers.targets(membership.nodes().map(|(key, _)| *key)) {
                let slots = self.heartbeat_slots.entry(target.clone());
                let slots =
                    slots.or_insert_with(|| Arc::new(Semaphore::new(HEARTBEATS_IN_FLIGHT_MAX)));
                if let Ok(slot) = slots.clone().try_acquire_owned() {
                    member.spawn(member.clone().send_heartbeat(target, self.term, slot));
                }
            }
        }
        if has_followers || !lock(&member.applicants).is_empty() {
            member.maintain_membership(status);
        }
        Ok(has_followers.then_some(self.next_heartbeat_at))
    }

    /// Opens the gate once the whole log has reached the sink, and with it everything that earlier
    /// leaders committed.
    fn open_gate(&self, member: &Member, status: &RaftStatus) {
        let high_watermark = member.state.high_watermark();
        // The committed offset passes the gate's end only if an in-doubt proposal was committed
        // after all. The gate must then reopen at the new offset.
        let is_current = member.gate.is_open_in_epoch(status.epoch())
            && high_watermark <= member.gate.end_offset();
        if !is_current && status.applied_index == status.synced_index && member.lease.is_held() {
            member.mark_verified();
            member.state.begin_leadership(status.epoch());
            member.gate.open(status.epoch(), high_watermark);
        }
    }

    fn check_disk(
        &mut self,
        member: &Member,
        status: &RaftStatus,
        now: Instant,
    ) -> Result<(), ResignReason> {
        self.stalled_since = member.is_writer_stalled().then(|| self.stalled_since.unwrap_or(now));
        let is_writing = {
            let log = member.log.lock();
            // While a purge hangs, proposals do not even reach the log, so none shows as unsynced.
            log.is_being_rewritten || log.last_log_id().map(|id| id.index) > status.synced_index
        };
        let unchanged = self.unsynced_since.filter(|(index, _)| *index == status.synced_index);
        self.unsynced_since = is_writing.then(|| unchanged.unwrap_or((status.synced_index, now)));
        let is_full = self.stalled_since.is_some_and(|since| now - since >= FULL_DISK_TIMEOUT);
        let timeout = if member.is_disk_suspect() {
            FULL_DISK_TIMEOUT
        } else {
            SLOW_DISK_TIMEOUT.max(member.peers.timeouts.fetch)
        };
        let is_hung = self.unsynced_since.is_some_and(|(_, since)| now - since >= timeout);
        if is_full || is_hung { Err(ResignReason::Disk) } else { Ok(()) }
    }
}

/// Fails if the voters that cannot call the leader are enough to elect another.
fn check_reachable(member: &Member, status: &RaftStatus) -> Result<(), ResignReason> {
    let followers = member.lease.followers();
    let cannot_call = |key| {
        let heartbeat = followers.get(&key).and_then(|follower| follower.heartbeat);
        heartbeat.is_some_and(|heartbeat| heartbeat.cannot_call_leader)
    };
    match is_majority(status.membership.membership().get_joint_config(), cannot_call) {
        true => Err(ResignReason::Unreachable),
        false => Ok(()),
    }
}

impl Member {
    async fn send_heartbeat(
        self: Arc<Self>,
        target: CallTarget,
        term: u64,
        _slot: OwnedSemaphorePermit,
    ) {
        let Some(key) = target.key else { return };
        let asked_at = self.env.clock.now();
        let committed = self.state.last_applied();
        let request = Request::Heartbeat { term, committed };
        let heartbeat = match self.peers.call(&target, request, self.peers.timeouts.call()).await {
            Ok(Message { body: Response::Heartbeat(heartbeat), .. }) => heartbeat,
            Ok(_) => return self.report_silence(&target, term, &CallError::InvalidResponse),
            Err(error) => return self.report_silence(&target, term, &error),
        };
        let answer = FollowerAnswer {
            term,
            asked_at,
            committed,
            has_promised: heartbeat.has_promised,
            matched: None,
            heartbeat: Some(heartbeat),
        };
        self.lease.record_answer(key, &answer);
        if self.lease.set_reported_unreachable(key, false) {
            tracing::info!("controller {} answers again", key.node_id);
        }
        if heartbeat.needs_append {
            // The monitor reports it if Raft has stopped.
            let _ = self.raft.trigger().heartbeat().await;
        }
    }

    fn report_silence(&self, target: &CallTarget, term: u64, error: &CallError) {
        let now = self.env.clock.now();
        if let Some(key) = target.key
            && self.lease.follower(term, key).is_some_and(|follower| follower.silence(now) > LEASE)
            && self.lease.set_reported_unreachable(key, true)
        {
            let (node_id, address) = (key.node_id, &target.address);
            tracing::warn!("controller {node_id} at {address} does not follow, because {error}");
        }
    }

    /// Ends this member's leadership of `term`, and then releases the followers from their promises
    /// so that they need not wait to elect another. Returns the outcomes of those calls, or `None`
    /// if the leadership had ended before.
    pub fn resign(
        self: &Arc<Self>,
        term: u64,
        reason: ResignReason,
    ) -> Option<mpsc::UnboundedReceiver<CallOutcome>> {
        let followers = self.lease.followers();
        self.lease.end(term);
        self.gate.close(self.gate.epoch());
        if !self.promises.resign(term) {
            return None;
        }
        use ResignReason::{RemovalRequested, Removed, Shutdown};
        if matches!(reason, Shutdown | Removed | RemovalRequested) {
            tracing::info!("this node stops leading the metadata quorum, because {reason}");
        } else {
            tracing::warn!("this node stops leading the metadata quorum, because {reason}");
        }
        lock(&self.applicants).clear();
        lock(&self.observers).clear();
        if !matches!(reason, Shutdown | ResignReason::Deposed) {
            let member = self.clone();
            // The monitor reports it if Raft has stopped.
            self.spawn(async move { drop(member.enter_term(term + 1).await) });
        }
        let now = self.env.clock.now();
        let stored = self.membership();
        let membership = stored.membership();
        let candidates = followers.iter().filter(|(key, _)| is_voter(membership, **key));
        let best = candidates.max_by_key(|(_, peer)| (peer.is_alive(now), peer.matched));
        if best.is_some() {
            self.promises.defer(RESIGNED_DEFERRAL);
        }
        self.promises.wake_candidate.notify_one();
        let request = Request::Resign { term, successor: best.map_or(self.key, |(key, _)| *key) };
        Some(self.peers.call_all(self.peers.targets(followers.into_keys()), &request))
    }
}

//! A running member's answers to the requests of the others. The inbox has checked that the sender
//! belongs to this cluster and means this member.

use std::io::Cursor;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use openraft::Snapshot;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest};

use super::checkpoint;
use super::member::Member;
use super::message::{
    AppendRequest, HeartbeatResponse, HelloResponse, Refusal, Request, Response, Sender,
    SnapshotRequest,
};
use super::timeouts::PROMISE_MIN;
use super::types::{
    LogId, ReplicaKey, SnapshotMeta, Vote, empty_snapshot, has_sole_voter, is_voter,
};
use ottla_base::common::lock;
use ottla_base::env::Instant;

/// How long a request waits for Raft to finish the previous one.
const TURN_TIMEOUT: Duration = Duration::from_secs(1);
const SNAPSHOT_BYTES_MAX: usize = 1 << 30;
/// The head start of the successor that a leader names, and of a candidate that has our vote.
const SUCCESSOR_HEAD_START: Duration = Duration::from_millis(100);
const CANDIDATE_HEAD_START: Duration = Duration::from_millis(400);
/// A leader that nobody can call must resign before it fences the brokers, even with sessions of 3 s.
const PROBE_INTERVAL: Duration = Duration::from_millis(600);
const PROBE_FAILURES_MAX: u32 = 2;
/// No member misses this many elections. Terms are durable and end at 2³¹, so a single message with
/// the last one would leave the cluster without a leader for good.
const TERM_STEP_MAX: u64 = 1 << 24;

/// The chunks of a snapshot that have arrived so far.
pub(super) struct IncomingSnapshot {
    /// Two leaders' files of the same snapshot may differ, so their chunks must not be mixed.
    term: u64,
    meta: SnapshotMeta,
    content: Vec<u8>,
}

/// A follower's own calls to its leader. Raft does not need them, but brokers must be able to call
/// the leader, so one that can only call out has to give way.
#[derive(Default)]
pub(super) struct LeaderProbe {
    term: u64,
    next_at: Instant,
    failures: u32,
}

/// A leader that this member has heard from but could promise nothing, as when its disk is too full
/// for the vote. It tells this node's broker where to send requests, and counts for nothing else.
#[derive(Clone, Copy)]
pub(super) struct LeaderHint {
    pub leader: ReplicaKey,
    pub term: u64,
    pub expires_at: Instant,
}

impl Member {
    pub async fn respond(
        self: &Arc<Self>,
        sender: Sender,
        request: Request,
    ) -> Result<Response, Refusal> {
        if !matches!(request, Request::Hello) && self.peers.note_address(&sender) {
            self.gate.wake_monitor.notify_one();
        }
        let member = self.clone();
        match request {
            Request::Hello => Ok(Response::Hello(self.answer_hello(sender.key))),
            Request::Resign { term, successor } => {
                self.accept_resignation(sender.key, term, successor);
                Ok(Response::Done)
            }
            _ if self.is_stopped() => Err(Refusal::NotReady),
            Request::Join => {
                self.peers.on_member_return.notify_waiters();
                self.consider_applicant(sender);
                Ok(Response::Join { leader_address: self.leader.borrow().address.clone() })
            }
            Request::Heartbeat { term, committed } => {
                Ok(Response::Heartbeat(self.answer_heartbeat(sender.key, term, committed)))
            }
            Request::PreVote { last_log_id, resigned_term } => {
                self.peers.on_member_return.notify_waiters();
                self.promises.release(sender.key, resigned_term);
                let is_granted = self.grant_pre_vote(sender.key, last_log_id);
                let (resigned_term, voted_term) =
                    (self.promises.resigned_term(), self.voted_term());
                let committed = self.log.lock().committed_mark();
                Ok(Response::PreVote { is_granted, resigned_term, voted_term, committed })
            }
            Request::Vote { term, .. }
            | Request::Append(AppendRequest { term, .. })
            | Request::Snapshot(SnapshotRequest { term, .. })
                if term > self.term() + TERM_STEP_MAX =>
            {
                Err(Refusal::Inconsistent)
            }
            Request::Vote { term, last_log_id } => {
                self.in_turn(async move { member.vote(sender.key, term, last_log_id).await }).await
            }
            Request::Append(append) => {
                self.in_turn(async move { member.append(&sender, append).await }).await
            }
            Request::Snapshot(chunk) => {
                self.in_turn(async move { member.receive_chunk(&sender, chunk).await }).await
            }
        }
    }

    /// Runs `work` when Raft has finished the previous request, and to its end even if the caller
    /// gives up.
    async fn in_turn(
        &self,
        work: impl Future<Output = Result<Response, Refusal>> + Send + 'static,
    ) -> Result<Response, Refusal> {
        let clock = &self.env.clock;
        let turn = self.raft_turn.clone().lock_owned();
        let turn = clock.timeout_at(clock.deadline_in(TURN_TIMEOUT), turn).await;
        let turn = turn.ok_or(Refusal::NotReady)?;
        let task = self.env.tasks.spawn_control(async move {
            let _turn = turn;
            work.await
        });
        task.await.unwrap_or(Err(Refusal::NotReady))
    }

    fn answer_hello(&self, caller: ReplicaKey) -> HelloResponse {
        let has_cluster = self.log.lock().has_cluster();
        let last_log_id = self.log.lock().last_log_id();
        HelloResponse {
            has_log: last_log_id.is_some(),
            last_log_id,
            is_leader: self.gate.leading_epoch().is_some(),
            has_identity: true,
            has_leader: self.leader.borrow().node_id.is_some(),
            knows_caller: self.membership().membership().get_node(&caller).is_some(),
            may_found: self.may_found && !has_cluster,
        }
    }

    fn accept_resignation(&self, leader: ReplicaKey, term: u64, successor: ReplicaKey) {
        if successor == self.key {
            self.promises.cancel_deferral();
        } else {
            self.promises.defer(SUCCESSOR_HEAD_START);
        }
        self.promises.release(leader, term);
        lock(&self.leader_hint).take_if(|hint| hint.leader == leader && hint.term <= term);
        self.gate.wake_monitor.notify_one();
    }

    fn promise(&self, leader: ReplicaKey, term: u64) -> bool {
        let known_term = self.promises.current_leader().map(|promise| promise.term);
        let has_promised = self.promises.renew(leader, term);
        if has_promised && known_term != Some(term) {
            self.gate.wake_monitor.notify_one();
        }
        has_promised
    }

    fn answer_heartbeat(
        self: &Arc<Self>,
        leader: ReplicaKey,
        term: u64,
        committed: Option<LogId>,
    ) -> HeartbeatResponse {
        let has_promised = self.promise(leader, term);
        if has_promised {
            *lock(&self.leader_hint) = None;
        } else {
            self.note_leader(leader, term);
        }
        HeartbeatResponse {
            has_promised,
            promise_extension_ms: (self.peers.timeouts.promise() - PROMISE_MIN).as_millis() as u32,
            needs_append: !has_promised
                || !*self.is_verified.borrow()
                || self.state.last_applied() < committed,
            wants_vote: self.wants_vote.load(Ordering::Relaxed),
            cannot_call_leader: has_promised && self.probe_leader(leader, term),
            high_watermark: self.state.high_watermark(),
        }
    }

    fn note_leader(&self, leader: ReplicaKey, term: u64) {
        let own_term = self.term();
        let known_term = self.current_hint().map(|hint| hint.term);
        if term < own_term || term > own_term + TERM_STEP_MAX || Some(term) < known_term {
            return;
        }
        let expires_at = self.env.clock.deadline_in(self.peers.timeouts.promise());
        *lock(&self.leader_hint) = Some(LeaderHint { leader, term, expires_at });
        if known_term != Some(term) {
            self.gate.wake_monitor.notify_one();
        }
    }

    pub fn current_hint(&self) -> Option<LeaderHint> {
        let hint = *lock(&self.leader_hint);
        hint.filter(|hint| self.env.clock.now() < hint.expires_at)
    }

    /// Calls the leader if that is due. Returns whether the last calls have failed.
    fn probe_leader(self: &Arc<Self>, leader: ReplicaKey, term: u64) -> bool {
        let now = self.env.clock.now();
        let mut probe = lock(&self.leader_probe);
        if probe.term != term {
            *probe = LeaderProbe { term, next_at: now + PROBE_INTERVAL, failures: 0 };
        }
        if now >= probe.next_at {
            probe.next_at = now + PROBE_INTERVAL;
            let member = self.clone();
            self.spawn(async move {
                let Some(target) = member.peers.targets([leader]).pop() else { return };
                let result =
                    member.peers.call(&target, Request::Hello, member.peers.timeouts.call()).await;
                let mut probe = lock(&member.leader_probe);
                if probe.term == term {
                    probe.failures = if result.is_ok() { 0 } else { probe.failures + 1 };
                }
            });
        }
        probe.failures >= PROBE_FAILURES_MAX
    }

    /// The position by which a candidate's log is judged.
    ///
    /// A leader may fail after the final membership of a removal has reached only the member that
    /// it removes, which may be the leader itself. That member cannot stand any more, and its longer
    /// log would keep the others from ever winning. But nothing has been committed since without a
    /// majority of the remaining voters, and the candidate needs their votes too.
    fn judged_position(&self, candidate: ReplicaKey, claimed: Option<LogId>) -> Option<LogId> {
        let is_removed = claimed.is_some_and(|id| self.log.lock().removes_after(id, self.key));
        if is_removed || has_sole_voter(self.membership().membership(), candidate) {
            claimed.max(self.log.lock().last_log_id())
        } else {
            claimed
        }
    }

    fn voted_term(&self) -> u64 {
        let vote = self.log.lock().vote.unwrap_or_default().leader_id;
        vote.term.saturating_sub(u64::from(vote.voted_for.is_none()))
    }

    fn grant_pre_vote(&self, candidate: ReplicaKey, last_log_id: Option<LogId>) -> bool {
        let position = self.judged_position(candidate, last_log_id);
        let own_position = self.log.lock().last_log_id();
        if position < own_position {
            // The caller has no leader and would probably vote for this member.
            self.promises.wake_candidate.notify_one();
            return false;
        }
        let is_favoured = position > own_position
            || candidate < self.key
            || !is_voter(self.membership().membership(), self.key);
        !self.is_writer_stalled() && self.promises.grant_pre_vote(is_favoured)
    }

    async fn vote(
        &self,
        candidate: ReplicaKey,
        term: u64,
        last_log_id: Option<LogId>,
    ) -> Result<Response, Refusal> {
        let _voting = self.promises.begin_vote(candidate).ok_or(Refusal::Promised)?;
        let position = self.judged_position(candidate, last_log_id);
        let start = self.env.clock.now();
        let ask = || self.raft.vote(VoteRequest::new(Vote::new(term, candidate), position));
        let mut response = ask().await.map_err(|_| Refusal::NotReady)?;
        let was_elected_meanwhile = response.vote.leader_id.voted_for == Some(self.key)
            && response.vote.leader_id.term > self.promises.resigned_term();
        if response.vote.leader_id.term < term
            && position >= response.last_log_id
            && !was_elected_meanwhile
        {
            // Only openraft's own lease is in the way, and that ends with its term.
            self.enter_term(term).await.map_err(|_| Refusal::NotReady)?;
            response = ask().await.map_err(|_| Refusal::NotReady)?;
        }
        if response.vote_granted {
            let head_start = CANDIDATE_HEAD_START.max(self.peers.timeouts.election);
            self.promises.defer(head_start + self.time_for_syncs(start));
        }
        Ok(Response::Vote {
            is_granted: response.vote_granted,
            term: response.vote.leader_id.term,
            last_log_id: response.last_log_id,
        })
    }

    /// Checks that the sender can be the leader of `term`, and makes an empty log a copy of its.
    fn accept_leader(&self, sender: &Sender, term: u64) -> Result<Vote, Refusal> {
        let vote = Vote::new_committed(term, sender.key);
        let log = self.log.lock();
        // openraft panics if it meets two leaders of one term.
        let is_rival = |own: Vote| own.committed && own.leader_id.term == term && own != vote;
        let has_rival = log.vote.is_some_and(is_rival);
        let is_outdated = log.known_committed().is_some_and(|id| id.leader_id.term > term);
        let is_empty = log.last_log_id().is_none();
        drop(log);
        if has_rival && !*self.is_verified.borrow() && !is_empty {
            return Err(self.report_divergence(sender.key));
        }
        // An outdated leader is not told the later term. If it was deposed, its lease ends anyway.
        // If it leads a restored majority, this member must not depose it and win with another history.
        if has_rival || is_outdated {
            return Err(Refusal::Inconsistent);
        }
        if let Some(origin) = sender.origin.filter(|_| is_empty) {
            self.record_origin(origin);
        }
        Ok(vote)
    }

    async fn append(&self, sender: &Sender, request: AppendRequest) -> Result<Response, Refusal> {
        let has_diverged = self.log.lock().has_diverged_from(&request);
        let AppendRequest { term, previous, committed, entries, .. } = request;
        let last = entries.last().map(|entry| entry.log_id).or(previous);
        if committed.zip(last).is_some_and(|(id, last)| id < last && id.index > last.index) {
            // openraft orders by term first, and would commit an entry that does not exist.
            return Err(Refusal::Inconsistent);
        }
        let vote = self.accept_leader(sender, term)?;
        if has_diverged && term >= self.term() {
            return Err(self.report_divergence(sender.key));
        }
        // The rest of an earlier leader's snapshot will never come.
        lock(&self.incoming_snapshot).take_if(|snapshot| snapshot.term < term);
        let request =
            AppendEntriesRequest { vote, prev_log_id: previous, entries, leader_commit: committed };
        match self.raft.append_entries(request).await.map_err(|_| Refusal::NotReady)? {
            AppendEntriesResponse::HigherVote(own) => Ok(Response::HigherTerm(own.leader_id.term)),
            response => {
                let is_matching = response.is_success();
                if is_matching && last >= self.log.lock().known_committed() {
                    self.mark_verified();
                }
                Ok(Response::Append { is_matching, has_promised: self.promise(sender.key, term) })
            }
        }
    }

    async fn receive_chunk(
        &self,
        sender: &Sender,
        chunk: SnapshotRequest,
    ) -> Result<Response, Refusal> {
        let term = chunk.term;
        let vote = self.accept_leader(sender, term)?;
        if self.term() > term {
            return Ok(Response::HigherTerm(self.term()));
        }
        if chunk.meta.last_log_id.is_some_and(|id| self.log.lock().excludes(id)) {
            return Err(self.report_divergence(sender.key));
        }
        let snapshot = match self.add_chunk(chunk)? {
            Some(IncomingSnapshot { meta, content, .. }) => {
                // Raft would stop at a snapshot that it cannot install.
                let content = Bytes::from(content);
                checkpoint::decode(&content).map_err(|_| Refusal::Inconsistent)?;
                self.keep_unverified_log(meta.last_log_id).await;
                Snapshot { meta, snapshot: Box::new(Cursor::new(content.into())) }
            }
            // Raft learns of the leader with the first chunk, so that this member can promise it.
            None => empty_snapshot(),
        };
        let response = self.raft.install_full_snapshot(vote, snapshot).await;
        let own_term = response.map_err(|_| Refusal::NotReady)?.vote.leader_id.term;
        Ok(if own_term > term { Response::HigherTerm(own_term) } else { Response::Done })
    }

    /// Returns the snapshot once it is complete. A chunk may be repeated, but none left out.
    fn add_chunk(&self, chunk: SnapshotRequest) -> Result<Option<IncomingSnapshot>, Refusal> {
        let SnapshotRequest { term, meta, position, bytes, is_last } = chunk;
        let mut incoming = lock(&self.incoming_snapshot);
        let begun = incoming.take().filter(|begun| begun.term == term && begun.meta == meta);
        let mut snapshot = begun.unwrap_or(IncomingSnapshot { term, meta, content: Vec::new() });
        if position > snapshot.content.len() as u64
            || position as usize + bytes.len() > SNAPSHOT_BYTES_MAX
        {
            return Err(Refusal::Inconsistent);
        }
        snapshot.content.truncate(position as usize);
        snapshot.content.extend_from_slice(&bytes);
        *incoming = Some(snapshot);
        Ok(incoming.take_if(|_| is_last))
    }
}

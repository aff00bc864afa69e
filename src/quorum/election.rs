//! The task of a member that hears no leader. A voter stands for election, but raises the term only
//! after a majority has said that it would vote (pre-vote), so a member that was cut off does not
//! depose the leader when it returns. Every such member also tells the others where it is.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::error::Fatal;
use tokio::sync::watch;

use super::member::Member;
use super::message::{Message, Request, Response};
use super::network::LaterTerm;
use super::peers::{CallOutcome, CallTarget};
use super::promise::Stance;
use super::types::{ReplicaKey, empty_snapshot, is_majority, is_voter, vote_for_nobody};
use ottla_base::common::{RetryBackoff, lock};
use ottla_base::env::Instant;

/// Followers lose their leader at the same time, and wait up to this long so that one stands first.
const JITTER_MAX: Duration = Duration::from_millis(100);
const PRE_VOTE_INTERVAL_MAX: Duration = Duration::from_millis(100);
const JOIN_INTERVAL_MAX: Duration = Duration::from_millis(500);
/// The time for an election doubles up to this with each repetition, in case the network is too slow for it.
const ELECTION_TIMEOUT_MAX: Duration = Duration::from_secs(2);
/// An election takes this many syncs in a row after a member's own vote, until its winner is known.
const SYNCS_PER_ELECTION: u32 = 4;
/// A vote that took longer may have met a pause of the disk, and counts as this long.
const VOTE_TIME_MAX: Duration = Duration::from_secs(3);
/// For this long after the first answer since its start, a member stands only if every voter has
/// answered and none has commits that it lacks. After a restore or a recovery, any majority does not
/// have them all.
const ROLL_CALL: Duration = Duration::from_secs(2);
/// A first answer that comes later than this was not held up by a look-up or a login.
const FIRST_ANSWER_DELAY_MAX: Duration = Duration::from_secs(10);
/// After a refusal, a silent voter must not keep the member from asking again.
const PATIENCE_AFTER_REFUSAL: Duration = Duration::from_millis(500);

#[derive(Default)]
struct Attempts {
    backoff: RetryBackoff,
    election_timeout: Duration,
    next_join_at: Instant,
}

/// A pre-vote that a majority has granted.
struct PreVote {
    /// The latest term in which one of them has voted.
    voted_term: u64,
    /// How long the first answer took.
    round_trip: Duration,
}

impl Member {
    pub async fn run_elections(self: Arc<Self>) {
        let clock = &self.env.clock;
        let mut attempts = Attempts::default();
        let started_at = clock.now();
        loop {
            let wake_at = match self.promises.stance() {
                Stance::Lead => {
                    attempts = Attempts::default();
                    self.promises.wake_candidate.notified().await;
                    continue;
                }
                Stance::FollowUntil(expiry) => {
                    attempts = Attempts::default();
                    expiry + self.jitter(JITTER_MAX)
                }
                Stance::GiveWayUntil(deadline) => deadline + self.jitter(JITTER_MAX / 4),
                Stance::Stand => match self.seek_leader(&mut attempts, started_at).await {
                    Ok(delay) => clock.deadline_in(delay),
                    // The monitor reports that Raft has stopped.
                    Err(_) => return,
                },
            };
            if clock.timeout_at(wake_at, self.promises.wake_candidate.notified()).await.is_some() {
                attempts.backoff = RetryBackoff::default();
            }
        }
    }

    fn jitter(&self, jitter_max: Duration) -> Duration {
        Duration::from_micros(self.env.random.below(jitter_max.as_micros() as u64))
    }

    /// How long the syncs of the rest of an election may take, judged by this member's vote since `start`.
    pub fn time_for_syncs(&self, start: Instant) -> Duration {
        VOTE_TIME_MAX.min(self.env.clock.now() - start) * SYNCS_PER_ELECTION
    }

    /// Makes one attempt to get a leader. Returns the delay before the next.
    async fn seek_leader(
        self: &Arc<Self>,
        attempts: &mut Attempts,
        started_at: Instant,
    ) -> Result<Duration, Box<Fatal<ReplicaKey>>> {
        if !is_voter(self.membership().membership(), self.key) {
            self.announce();
            return Ok(attempts.backoff.next_delay(JOIN_INTERVAL_MAX));
        }
        let latest_start = started_at + FIRST_ANSWER_DELAY_MAX;
        let roll_call_start =
            self.peers.first_answer_at.get().map_or(latest_start, |at| latest_start.min(*at));
        let roll_call_end = roll_call_start + ROLL_CALL;
        let needs_all = self.env.clock.now() < roll_call_end && !*self.is_verified.borrow();
        if !self.is_writer_stalled()
            && let Some(PreVote { voted_term, round_trip }) = self.win_pre_vote(needs_all).await
            && let Some(sync_time) = self.stand_after(voted_term).await?
        {
            let doubled = ELECTION_TIMEOUT_MAX.min(attempts.election_timeout * 2);
            attempts.election_timeout = doubled.max(self.peers.timeouts.first_election());
            let timeout = attempts.election_timeout + sync_time + round_trip;
            self.promises.await_votes(timeout);
            self.promises.defer(timeout + self.jitter(attempts.election_timeout / 2));
            return Ok(Duration::ZERO);
        }
        // The others may have moved, or may have replaced this member while it was away.
        if self.env.clock.now() >= attempts.next_join_at {
            attempts.next_join_at = self.env.clock.deadline_in(JOIN_INTERVAL_MAX);
            self.announce();
        }
        Ok(attempts.backoff.next_delay(PRE_VOTE_INTERVAL_MAX))
    }

    async fn win_pre_vote(&self, needs_all: bool) -> Option<PreVote> {
        let stored = self.membership();
        let membership = stored.membership();
        let last_log_id = self.log.lock().last_log_id();
        let request =
            Request::PreVote { last_log_id, resigned_term: self.promises.resigned_term() };
        let targets = self.peers.targets(membership.voter_ids());
        let mut awaited_count = if needs_all { targets.len() } else { 0 };
        let mut outcomes = self.peers.call_all(targets, &request);
        let mut grants = BTreeSet::from([self.key]);
        let mut latest_term = 0;
        let clock = &self.env.clock;
        let (asked_at, mut round_trip) = (clock.now(), None);
        let mut deadline = clock.deadline_in(self.peers.timeouts.call());
        // While this member is bound it keeps listening, because its leader may release it.
        while !is_majority(membership.get_joint_config(), |key| grants.contains(&key))
            || self.promises.is_bound()
            || awaited_count > 0
        {
            if let Ok(Message { sender, body, .. }) =
                clock.timeout_at(deadline, outcomes.recv()).await??.result
                && let Response::PreVote { is_granted, resigned_term, voted_term, committed } = body
            {
                round_trip.get_or_insert(clock.now() - asked_at);
                self.promises.release(sender.key, resigned_term);
                if !is_granted {
                    deadline = deadline.min(clock.deadline_in(PATIENCE_AFTER_REFUSAL));
                }
                if committed.is_some_and(|mark| self.log.lock().lacks(mark)) {
                    // Raft compares only the last terms, which another history may have higher.
                    continue;
                }
                awaited_count = awaited_count.saturating_sub(1);
                grants.extend(is_granted.then_some(sender.key));
                latest_term = latest_term.max(voted_term);
            }
        }
        Some(PreVote { voted_term: latest_term, round_trip: round_trip.unwrap_or_default() })
    }

    /// Starts an election in a term after `term`, unless a leader or another candidate came first.
    /// Returns the time to allow for its further syncs.
    async fn stand_after(&self, term: u64) -> Result<Option<Duration>, Box<Fatal<ReplicaKey>>> {
        let _turn = self.raft_turn.lock().await;
        let Some(_voting) = self.promises.begin_vote(self.key) else { return Ok(None) };
        if term > self.term() {
            self.enter_term(term).await?;
        }
        let start = self.env.clock.now();
        self.raft.trigger().elect().await?;
        // Raft works in order, so the vote is durable when this returns.
        self.raft.with_raft_state(|_| ()).await?;
        Ok(Some(self.time_for_syncs(start)))
    }

    /// The addresses of the other contacts and voters.
    pub fn other_addresses(&self) -> BTreeSet<String> {
        let local = self.peers.local();
        let contacts = self.peers.voters.contacts().iter();
        let others = contacts.filter(|contact| contact.node_id != Some(self.key.node_id));
        let voters = self.peers.targets(self.membership().membership().voter_ids());
        let mut addresses: BTreeSet<String> = others.map(|other| other.address.clone()).collect();
        addresses.extend(voters.into_iter().map(|voter| voter.address));
        addresses.extend(lock(&self.former_peer).clone());
        addresses.remove(&local.address);
        addresses
    }

    /// Sends a Join to all contacts and voters, and to the leader that they name.
    pub fn announce(self: &Arc<Self>) {
        let mut addresses = self.other_addresses();
        if addresses.is_empty() {
            return;
        }
        let peers = self.peers.clone();
        self.spawn(async move {
            let targets = addresses.iter().map(|address| CallTarget::anybody_at(address));
            let mut outcomes = peers.call_all(targets, &Request::Join);
            while let Some(CallOutcome { result, .. }) = outcomes.recv().await {
                if let Ok(Message { body: Response::Join { leader_address }, .. }) = result
                    && let Some(address) = leader_address
                    && addresses.insert(address.clone())
                {
                    let leader = CallTarget::anybody_at(&address);
                    // If this fails, the next announcement tries again.
                    let _ = peers.call(&leader, Request::Join, peers.timeouts.call()).await;
                }
            }
        });
    }

    /// Ends each leadership of this member that a follower has answered from a later term.
    pub async fn enter_later_terms(self: Arc<Self>, mut terms: watch::Receiver<LaterTerm>) {
        while terms.changed().await.is_ok() {
            let LaterTerm { own, later } = *terms.borrow_and_update();
            let _turn = self.raft_turn.lock().await;
            // By now the durable vote may name another leader, whose promise depends on it.
            if self.term() == own && self.enter_term(later).await.is_err() {
                return;
            }
        }
    }

    /// Moves Raft to `term` without voting for anybody, which ends its leadership or its lease of
    /// an earlier term.
    ///
    /// openraft 0.9 has no call for this. But it adopts the vote that comes with a snapshot before
    /// it finds that an empty one is not worth installing.
    pub async fn enter_term(&self, term: u64) -> Result<(), Box<Fatal<ReplicaKey>>> {
        self.raft.install_full_snapshot(vote_for_nobody(term), empty_snapshot()).await?;
        Ok(())
    }
}

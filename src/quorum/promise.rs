//! A member's side of the lease, and so the rules for when it may vote or stand.
//!
//! A follower that answers its leader promises to help elect nobody, itself included, for
//! a time that it tells that leader. The promise ends early only if that leader says that it has resigned, or its
//! process has ended (`leader_watch.rs`). It must outlast a restart, so it is given only to the
//! leader in the durable vote, and a member that starts with such a vote assumes that it has just
//! promised.
//!
//! openraft has a lease of its own, which knows no resignation. `responder.rs` overrides it.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;

use super::lease::Lease;
use super::log_store::SharedRaftLog;
use super::timeouts::PROMISE_MIN;
use super::types::{ReplicaKey, Vote};
use ottla_base::common::lock;
use ottla_base::env::{Clock, Instant};

/// For this long after a member begins to stand, candidates give way to each other so that they do
/// not split the vote. Later they do not, since the one that is favoured may be unable to win.
const CONTEST: Duration = Duration::from_millis(250);

pub(super) struct Promises {
    local: ReplicaKey,
    clock: Clock,
    log: SharedRaftLog,
    lease: Arc<Lease>,
    length: Duration,
    state: Mutex<PromiseState>,
    /// Notified when this member may have to stand sooner than it planned.
    pub wake_candidate: Notify,
}

#[derive(Default)]
struct PromiseState {
    promise: Option<Promise>,
    /// The latest term whose leader has released this member from its promise.
    released_term: u64,
    /// The term of a leader whose process has ended, and until when its last requests may arrive.
    dead_leader: Option<(u64, Instant)>,
    /// This member will never lead in this term or an earlier one.
    resigned_term: u64,
    /// While a vote is on its way to the disk, no promise or pre-vote can be given.
    is_voting: bool,
    is_stopped: bool,
    /// This member lets others stand until then.
    deferred_until: Instant,
    /// This member waits for the votes of its own election until then.
    electing_until: Instant,
    /// When this member first stood since its last leader or election.
    standing_since: Option<Instant>,
    has_given_way: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Promise {
    pub leader: ReplicaKey,
    pub term: u64,
    pub expires_at: Instant,
    /// Whether the promise is only assumed, after a restart.
    is_assumed: bool,
}

/// What a member should do about elections at the moment.
pub(super) enum Stance {
    Lead,
    FollowUntil(Instant),
    GiveWayUntil(Instant),
    Stand,
}

/// Keeps a member from promising anything until its vote is durable or refused.
pub(super) struct VotingGuard<'a>(&'a Promises);

impl Drop for VotingGuard<'_> {
    fn drop(&mut self) {
        self.0.lock().is_voting = false;
    }
}

impl Promises {
    /// `vote_before_restart` is the durable vote, unless this member resumes its leadership.
    pub fn new(
        local: ReplicaKey,
        clock: Clock,
        log: SharedRaftLog,
        lease: Arc<Lease>,
        length: Duration,
        vote_before_restart: Option<Vote>,
    ) -> Self {
        let mut state = PromiseState::default();
        if let Some(vote) = vote_before_restart {
            let term = vote.leader_id.term;
            let leader = vote.leader_id.voted_for.filter(|key| vote.committed && *key != local);
            let expires_at = clock.deadline_in(length);
            state.promise =
                leader.map(|leader| Promise { leader, term, expires_at, is_assumed: true });
            state.resigned_term = term;
        }
        Self {
            local,
            clock,
            log,
            lease,
            length,
            state: Mutex::new(state),
            wake_candidate: Notify::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, PromiseState> {
        lock(&self.state)
    }

    fn binding_promise(&self, state: &PromiseState) -> Option<Promise> {
        state.promise.filter(|promise| self.clock.now() < promise.expires_at)
    }

    /// Whether this member has won an election, and has neither resigned nor been deposed.
    fn is_leading(&self, state: &PromiseState) -> bool {
        let is_own = |vote: Vote| {
            let term = vote.leader_id.term;
            vote == Vote::new_committed(term, self.local) && term > state.resigned_term
        };
        let vote = self.log.lock().vote;
        vote.is_some_and(is_own) || self.lease.is_held()
    }

    fn is_free(&self, state: &PromiseState) -> bool {
        !state.is_stopped && self.binding_promise(state).is_none() && !self.is_leading(state)
    }

    /// The promise to the leader that this member has lately heard from.
    pub fn current_leader(&self) -> Option<Promise> {
        self.binding_promise(&self.lock()).filter(|promise| !promise.is_assumed)
    }

    /// Renews the promise to the leader of `term`, if that is allowed.
    pub fn renew(&self, leader: ReplicaKey, term: u64) -> bool {
        let mut state = self.lock();
        let is_durable = self.log.lock().vote == Some(Vote::new_committed(term, leader));
        if !is_durable || state.is_voting || state.is_stopped || term <= state.released_term {
            return false;
        }
        if state.dead_leader.is_some_and(|(dead, until)| dead == term && self.clock.now() < until) {
            return false;
        }
        let expires_at = self.clock.deadline_in(self.length);
        state.promise = Some(Promise { leader, term, expires_at, is_assumed: false });
        state.forget_contest();
        true
    }

    /// Takes note that `member` leads no more in `resigned_term` or before. Returns whether that
    /// ended a promise.
    pub fn release(&self, member: ReplicaKey, resigned_term: u64) -> bool {
        let mut state = self.lock();
        let is_void =
            |promise: &mut Promise| promise.leader == member && promise.term <= resigned_term;
        let Some(promise) = state.promise.take_if(is_void) else { return false };
        state.released_term = promise.term;
        self.wake_candidate.notify_one();
        true
    }

    /// Ends the promise to a leader whose process has ended. If that was a wrong guess and no other
    /// is elected, the leader gets a new promise after a while.
    pub fn presume_dead(&self, leader: ReplicaKey, term: u64) {
        let mut state = self.lock();
        if state.promise.take_if(|it| it.leader == leader && it.term == term).is_some() {
            state.dead_leader = Some((term, self.clock.deadline_in(PROMISE_MIN)));
            self.wake_candidate.notify_one();
        }
    }

    pub fn resigned_term(&self) -> u64 {
        self.lock().resigned_term
    }

    /// Gives up this member's leadership of `term`. Returns `false` if it has done so already.
    pub fn resign(&self, term: u64) -> bool {
        let mut state = self.lock();
        let is_news = term > state.resigned_term;
        if is_news {
            state.resigned_term = term;
            state.forget_contest();
        }
        is_news
    }

    /// Keeps this member from standing for at least `delay`.
    pub fn defer(&self, delay: Duration) {
        let mut state = self.lock();
        state.deferred_until = state.deferred_until.max(self.clock.deadline_in(delay));
    }

    /// Gives this member's own election `timeout` to finish, in which it encourages no other to stand.
    pub fn await_votes(&self, timeout: Duration) {
        let mut state = self.lock();
        state.electing_until = self.clock.deadline_in(timeout);
        // After a split vote, the candidates give way to each other again.
        state.standing_since = None;
        state.has_given_way = false;
    }

    /// Lets this member stand at once, because the leader has named it as its successor.
    pub fn cancel_deferral(&self) {
        self.lock().deferred_until = Instant::default();
    }

    /// An assumed promise does not keep a member from asking for pre-votes, because the answers may
    /// release it.
    pub fn stance(&self) -> Stance {
        let mut state = self.lock();
        let now = self.clock.now();
        match self.binding_promise(&state) {
            _ if self.is_leading(&state) => Stance::Lead,
            Some(promise) if !promise.is_assumed => Stance::FollowUntil(promise.expires_at),
            _ if now < state.deferred_until => Stance::GiveWayUntil(state.deferred_until),
            _ => {
                state.standing_since.get_or_insert(now);
                Stance::Stand
            }
        }
    }

    /// Decides on the pre-vote of a candidate whose log is good enough. `is_favoured` says that the
    /// candidate should win if this member stands too.
    pub fn grant_pre_vote(&self, is_favoured: bool) -> bool {
        let mut state = self.lock();
        let now = self.clock.now();
        if !self.is_free(&state) || state.is_voting || now < state.electing_until {
            return false;
        }
        if !is_favoured && state.standing_since.is_some_and(|since| now - since < CONTEST) {
            self.wake_candidate.notify_one();
            return false;
        }
        // Of two that stand, only one gives way.
        let gives_way = is_favoured || state.standing_since.is_none();
        if gives_way && !std::mem::replace(&mut state.has_given_way, true) {
            state.deferred_until = state.deferred_until.max(now + CONTEST);
        }
        true
    }

    /// Begins a vote for `candidate`, unless that would break a promise or a lease.
    pub fn begin_vote(&self, candidate: ReplicaKey) -> Option<VotingGuard<'_>> {
        let mut state = self.lock();
        let gives_way = candidate == self.local && self.clock.now() < state.deferred_until;
        if gives_way || !self.is_free(&state) {
            return None;
        }
        state.is_voting = true;
        Some(VotingGuard(self))
    }

    /// Ends all voting and promising, for the shutdown.
    pub fn stop(&self) {
        self.lock().is_stopped = true;
    }

    /// Whether a leader may still rely on this member.
    pub fn is_bound(&self) -> bool {
        self.binding_promise(&self.lock()).is_some()
    }
}

impl PromiseState {
    fn forget_contest(&mut self) {
        self.deferred_until = Instant::default();
        self.electing_until = Instant::default();
        self.standing_since = None;
        self.has_given_way = false;
    }
}

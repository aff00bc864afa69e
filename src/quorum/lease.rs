//! The leader's side of the lease: what each follower has answered, and until when a majority has
//! promised not to elect anybody else. `promise.rs` is the followers' side.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;

use super::message::HeartbeatResponse;
use super::types::{LogId, Membership, ReplicaKey, is_majority, is_voter};
use ottla_base::common::lock;
use ottla_base::env::{Clock, Instant};

/// How long a leader relies on a promise, counted from when it asked. It is shorter than the
/// promise, so that clocks may run at different speeds.
pub(super) const LEASE: Duration = Duration::from_millis(900);
/// A new leader gives up if it has no lease after this long.
const FIRST_LEASE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Lease {
    local: ReplicaKey,
    clock: Clock,
    state: Mutex<LeaseState>,
    /// Notified when the lease begins or a follower becomes ready to vote.
    pub on_progress: Notify,
}

#[derive(Default)]
struct LeaseState {
    term: u64,
    phase: LeasePhase,
    /// One set of voters, or two while they are being changed. A majority of each is needed.
    voters: Vec<BTreeSet<ReplicaKey>>,
    followers: BTreeMap<ReplicaKey, FollowerProgress>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum LeasePhase {
    AwaitedUntil(Instant),
    HeldUntil(Instant),
    /// The only voter needs nobody's promise.
    Unlimited,
    /// A lease that has ended is never renewed in its term. The leader may have been paused, and
    /// whatever it has timed meanwhile must be counted anew, which a new leadership does.
    #[default]
    Ended,
}

/// What the leader knows of one follower in the current term.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct FollowerProgress {
    /// When the leader first knew of the follower.
    pub known_since: Instant,
    pub answered_at: Option<Instant>,
    /// When the leader asked for the follower's latest promise.
    promised_at: Option<Instant>,
    /// When the follower last had all that was committed.
    pub caught_up_at: Option<Instant>,
    /// The last entry that the follower is known to share with the leader.
    pub matched: Option<LogId>,
    pub heartbeat: Option<HeartbeatResponse>,
    pub is_reported_unreachable: bool,
}

impl FollowerProgress {
    pub fn silence(&self, now: Instant) -> Duration {
        now - self.answered_at.unwrap_or(self.known_since)
    }

    pub fn is_alive(&self, now: Instant) -> bool {
        self.answered_at.is_some_and(|at| now - at < LEASE)
    }

    /// Whether commits and the lease could depend on this follower from now on.
    pub fn is_ready_to_vote(&self, now: Instant) -> bool {
        self.caught_up_at.is_some_and(|at| now - at < LEASE)
            && self.promised_at.is_some_and(|at| now - at < LEASE / 2)
    }
}

/// A follower's answer to a request of the leader.
#[derive(Default)]
pub(super) struct FollowerAnswer {
    pub term: u64,
    pub asked_at: Instant,
    /// What was committed when the leader asked.
    pub committed: Option<LogId>,
    pub has_promised: bool,
    pub matched: Option<LogId>,
    pub heartbeat: Option<HeartbeatResponse>,
}

impl Lease {
    pub fn new(local: ReplicaKey, clock: Clock) -> Arc<Self> {
        Arc::new(Self { local, clock, state: Mutex::default(), on_progress: Notify::new() })
    }

    fn lock(&self) -> MutexGuard<'_, LeaseState> {
        lock(&self.state)
    }

    /// Whether nobody else can be the leader at this instant.
    pub fn is_held(&self) -> bool {
        match self.lock().phase {
            LeasePhase::Unlimited => true,
            LeasePhase::HeldUntil(expiry) => self.clock.now() < expiry,
            LeasePhase::AwaitedUntil(_) | LeasePhase::Ended => false,
        }
    }

    pub fn has_ended(&self) -> bool {
        self.lock().phase.has_ended(self.clock.now())
    }

    pub fn end(&self, term: u64) {
        let mut state = self.lock();
        if state.enter_term(term, self.clock.now()) {
            state.phase = LeasePhase::Ended;
        }
    }

    pub fn set_membership(&self, term: u64, membership: &Membership) {
        let now = self.clock.now();
        let mut state = self.lock();
        if !state.enter_term(term, now) {
            return;
        }
        state.voters.clone_from(membership.get_joint_config());
        state.followers.retain(|key, _| membership.get_node(key).is_some());
        for (key, _) in membership.nodes().filter(|(key, _)| **key != self.local) {
            let follower = state.follower_mut(*key, now);
            // A voter's earlier wish has been granted, and must not undo its removal.
            if let Some(heartbeat) = &mut follower.heartbeat {
                heartbeat.wants_vote &= !is_voter(membership, *key);
            }
        }
        state.renew(self.local, now);
    }

    pub fn record_answer(&self, key: ReplicaKey, answer: &FollowerAnswer) {
        let now = self.clock.now();
        let mut state = self.lock();
        if !state.enter_term(answer.term, now) {
            return;
        }
        let was_awaited = matches!(state.phase, LeasePhase::AwaitedUntil(_));
        let follower = state.follower_mut(key, now);
        let was_ready = follower.is_ready_to_vote(now);
        follower.answered_at = Some(now);
        follower.matched = follower.matched.max(answer.matched);
        follower.heartbeat = answer.heartbeat.or(follower.heartbeat);
        if answer.has_promised {
            follower.promised_at = follower.promised_at.max(Some(answer.asked_at));
        }
        if follower.matched.is_some() && follower.matched >= answer.committed {
            follower.caught_up_at = Some(now);
        }
        let has_become_ready = !was_ready && follower.is_ready_to_vote(now);
        state.renew(self.local, now);
        if has_become_ready || (was_awaited && answer.has_promised) {
            self.on_progress.notify_one();
        }
    }

    /// Sets whether the log has said that a follower is unreachable. Returns whether that changed.
    pub fn set_reported_unreachable(&self, key: ReplicaKey, is_reported: bool) -> bool {
        self.lock().followers.get_mut(&key).is_some_and(|follower| {
            std::mem::replace(&mut follower.is_reported_unreachable, is_reported) != is_reported
        })
    }

    /// The progress of a follower, if `term` is the latest one that this node has led.
    pub fn follower(&self, term: u64, key: ReplicaKey) -> Option<FollowerProgress> {
        let state = self.lock();
        state.followers.get(&key).copied().filter(|_| state.term == term)
    }

    pub fn followers(&self) -> BTreeMap<ReplicaKey, FollowerProgress> {
        self.lock().followers.clone()
    }
}

impl LeasePhase {
    fn has_ended(self, now: Instant) -> bool {
        match self {
            Self::AwaitedUntil(deadline) | Self::HeldUntil(deadline) => now >= deadline,
            Self::Unlimited => false,
            Self::Ended => true,
        }
    }
}

impl LeaseState {
    /// Starts afresh if `term` is new. Returns `false` if it is over.
    fn enter_term(&mut self, term: u64, now: Instant) -> bool {
        if term > self.term {
            let phase = LeasePhase::AwaitedUntil(now + FIRST_LEASE_TIMEOUT);
            *self = Self { term, phase, ..Self::default() };
        }
        term == self.term
    }

    fn follower_mut(&mut self, key: ReplicaKey, now: Instant) -> &mut FollowerProgress {
        let new = FollowerProgress { known_since: now, ..FollowerProgress::default() };
        self.followers.entry(key).or_insert(new)
    }

    fn renew(&mut self, local: ReplicaKey, now: Instant) {
        if self.phase.has_ended(now) {
            self.phase = LeasePhase::Ended;
            return;
        }
        if is_majority(&self.voters, |key| key == local) {
            self.phase = LeasePhase::Unlimited;
            return;
        }
        let promised_at = |key| self.followers.get(&key).and_then(|follower| follower.promised_at);
        let has_majority_since = |since: &Instant| {
            is_majority(&self.voters, |key| key == local || promised_at(key) >= Some(*since))
        };
        let times = self.followers.values().filter_map(|follower| follower.promised_at);
        let expiry = times.filter(has_majority_since).max().map(|since| since + LEASE);
        self.phase = match (expiry.filter(|expiry| now < *expiry), self.phase) {
            (Some(expiry), _) => LeasePhase::HeldUntil(expiry),
            (None, awaited @ LeasePhase::AwaitedUntil(_)) => awaited,
            (None, _) => LeasePhase::Ended,
        };
    }
}

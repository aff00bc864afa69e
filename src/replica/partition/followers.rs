//! What a leader knows of its followers, and the changes of the ISR that follow from it (Kafka:
//! `Replica` and the ISR half of `Partition`).
//!
//! Only the metadata image changes the ISR here. From the moment that an addition could reach the
//! controller until the partition epoch has moved on, the new member holds the high watermark back
//! as if it were in the ISR, because the controller may already be free to elect it.

use std::ops::Range;
use std::time::Duration;

use super::handover::{Handover, HandoverPhase};
use ottla_base::common::{BrokerId, NO_OFFSET, Offset};
use ottla_base::env::Instant;
use ottla_metadata::PartitionRegistration;

/// How long the high watermark waits for a follower that keeps up but has not reached it yet.
const JOIN_TIMEOUT: Duration = Duration::from_secs(1);
/// A slower follower gets the time for two of its fetches, if they come at least this often.
const JOINING_CYCLE_MAX: Duration = Duration::from_secs(4);
/// The pause before a proposal is repeated.
pub const PROPOSAL_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The broker epoch of a member that is in the ISR already. A restart would have removed it.
const ANY_BROKER_EPOCH: i64 = -1;

#[derive(Default)]
pub(super) struct Followers {
    followers: Vec<Follower>,
    /// The ISR of the image, with the leader.
    isr: Vec<BrokerId>,
    partition_epoch: i32,
    proposal: Option<Proposal>,
    pub handover: Handover,
}

pub(super) struct Follower {
    pub id: BrokerId,
    /// The bounds of the follower's log at its latest fetch in this leader epoch, or -1.
    pub end_offset: Offset,
    pub start_offset: Offset,
    membership: Membership,
    last_fetch: Instant,
    /// What the follower must have at its next fetch in order to keep up.
    target: Option<LeaderEnd>,
    /// The latest time at which the leader had nothing that this follower now lacks.
    last_caught_up: Instant,
}

/// Where the leader's log ended at an earlier fetch.
#[derive(Clone, Copy)]
struct LeaderEnd {
    offset: Offset,
    time: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Membership {
    /// The follower is not in the ISR, and the high watermark ignores it.
    Outside,
    /// The follower keeps up, and the high watermark waits for it until `deadline`. Under steady
    /// load it could otherwise never reach the high watermark, which it must to enter the ISR.
    Joining { deadline: Instant },
    /// The follower is in the ISR, or has been proposed for it.
    Member,
}

/// An ISR that the controller has been or will be asked for.
#[derive(Clone)]
pub(super) struct Proposal {
    pub isr: Vec<(BrokerId, i64)>,
    /// See [`super::IsrProposal::next_leader`].
    pub next_leader: Option<BrokerId>,
    /// When to send the proposal next, or `None` once the controller has accepted it.
    send_at: Option<Instant>,
}

/// One fetch of a follower whose log agrees with the leader's up to `end_offset`.
pub(super) struct FollowerProgress {
    pub id: BrokerId,
    pub end_offset: Offset,
    /// The records from `end_offset` to this one are on their way to the follower.
    pub sent_offset: Offset,
    pub start_offset: Offset,
    /// The follower's broker epoch, if the image allows it to join the ISR.
    pub eligible_epoch: Option<i64>,
    pub leader_end_offset: Offset,
    pub isr_entry_offset: Offset,
    /// The high watermark stands still then, while records with acks=1 may pile up above it.
    pub is_below_min_isr: bool,
    pub now: Instant,
}

/// What a partition's ISR needs of the ISR manager.
pub enum IsrStep<P> {
    Propose(P),
    /// Look again after [`PROPOSAL_RETRY_DELAY`].
    Wait,
    Settled,
}

impl Followers {
    pub fn apply_registration(
        &mut self,
        partition: &PartitionRegistration,
        leader: BrokerId,
        now: Instant,
    ) {
        if self.partition_epoch == partition.partition_epoch && !self.followers.is_empty() {
            return;
        }
        // Whatever was proposed for an earlier epoch has taken effect by now, or never will.
        self.partition_epoch = partition.partition_epoch;
        self.proposal = None;
        self.handover.phase = HandoverPhase::Idle;
        self.isr.clone_from(&partition.isr);
        self.followers.retain(|follower| partition.replicas.contains(&follower.id));
        for id in partition.replicas.iter().copied().filter(|id| *id != leader) {
            if self.get(id).is_none() {
                self.followers.push(Follower::new(id, now));
            }
        }
        for follower in &mut self.followers {
            let is_member = partition.isr.contains(&follower.id);
            follower.membership = if is_member { Membership::Member } else { Membership::Outside };
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Follower> {
        self.followers.iter()
    }

    pub fn get(&self, id: BrokerId) -> Option<&Follower> {
        self.iter().find(|follower| follower.id == id)
    }

    /// Whether `id` is in the ISR, or has been proposed for it.
    pub fn is_member(&self, id: BrokerId) -> bool {
        self.get(id).is_some_and(|it| it.membership == Membership::Member)
    }

    pub fn partition_epoch(&self) -> i32 {
        self.partition_epoch
    }

    /// The offset up to which the followers allow the high watermark to rise.
    pub fn replicated_offset(&self) -> Offset {
        let awaited = self.iter().filter(|follower| follower.membership != Membership::Outside);
        awaited.map(|follower| follower.end_offset).min().unwrap_or(Offset::MAX)
    }

    /// Whether `id` is in the ISR and has all of `log`.
    pub fn is_up_to_date(&self, id: BrokerId, log: &Range<Offset>) -> bool {
        self.isr.contains(&id) && self.get(id).is_some_and(|it| it.has_all_of(log))
    }

    /// Returns whether [`Self::next_step`] has something new to do.
    pub fn record_fetch(&mut self, progress: &FollowerProgress) -> bool {
        self.expire_joins(progress.now);
        let Some(follower) = self.followers.iter_mut().find(|it| it.id == progress.id) else {
            return false;
        };
        let cycle = progress.now - follower.last_fetch;
        let is_recent = cycle <= JOINING_CYCLE_MAX;
        let keeps_up = follower.record_fetch(progress);
        if follower.membership == Membership::Member {
            return matches!(self.handover.phase, HandoverPhase::CatchingUp { end_offset, .. } if follower.end_offset >= end_offset);
        }
        let Some(broker_epoch) = progress.eligible_epoch else {
            follower.membership = Membership::Outside;
            return false;
        };
        // A new member may lead at once, or end a reassignment that removes this log.
        let entry_offset = if progress.is_below_min_isr && !keeps_up {
            progress.leader_end_offset
        } else {
            progress.isr_entry_offset
        };
        if progress.end_offset >= entry_offset && self.proposal.is_none() {
            follower.membership = Membership::Member;
            follower.last_caught_up = progress.now;
            let mut isr = self.members(|_| true);
            isr.push((progress.id, broker_epoch));
            self.proposal = Some(Proposal { isr, next_leader: None, send_at: Some(progress.now) });
            return true;
        }
        let begins_to_join = keeps_up && is_recent && follower.membership == Membership::Outside;
        if begins_to_join {
            let deadline = progress.now + JOIN_TIMEOUT.max(2 * cycle);
            follower.membership = Membership::Joining { deadline };
        }
        begins_to_join
    }

    /// Proposes to remove the members that have lagged since before `cutoff`, and returns them.
    pub fn shrink_isr(
        &mut self,
        leader_end_offset: Offset,
        cutoff: Instant,
        now: Instant,
    ) -> Vec<BrokerId> {
        let is_lagging = |follower: &&Follower| {
            self.isr.contains(&follower.id)
                && follower.end_offset != leader_end_offset
                && follower.last_caught_up < cutoff
        };
        let lagging: Vec<BrokerId> = self.iter().filter(is_lagging).map(|it| it.id).collect();
        if lagging.is_empty() || self.proposal.is_some() {
            return Vec::new();
        }
        let isr = self.members(|id| !lagging.contains(id));
        self.proposal = Some(Proposal { isr, next_leader: None, send_at: Some(now) });
        lagging
    }

    /// Proposes an ISR without `leader`, unless another proposal is open. Returns whether it did.
    pub fn propose_resignation(&mut self, leader: BrokerId, now: Instant) -> bool {
        self.propose(self.members(|id| *id != leader), now)
    }

    /// Proposes the ISR as it is. Returns `false` if another proposal is under way.
    pub fn propose_unchanged(&mut self, now: Instant) -> bool {
        self.propose(self.members(|_| true), now)
    }

    /// Ends a handover. Any other proposal is replaced, because this one ends the partition epoch too.
    pub fn propose_leader(&mut self, id: BrokerId, now: Instant) {
        let isr = self.members(|_| true);
        self.proposal = Some(Proposal { isr, next_leader: Some(id), send_at: Some(now) });
    }

    fn propose(&mut self, isr: Vec<(BrokerId, i64)>, now: Instant) -> bool {
        let is_free = self.proposal.is_none();
        self.proposal.get_or_insert(Proposal { isr, next_leader: None, send_at: Some(now) });
        is_free
    }

    pub fn forget_offsets(&mut self) {
        for follower in &mut self.followers {
            follower.end_offset = NO_OFFSET;
            follower.target = None;
        }
    }

    /// Counts all lags from `now`. Call it after this broker was paused and served no fetches.
    pub fn reset_lag_timers(&mut self, now: Instant) {
        self.followers.iter_mut().for_each(|follower| follower.last_caught_up = now);
    }

    /// Stops waiting for the followers whose time to join is up. Returns whether any is left.
    fn expire_joins(&mut self, now: Instant) -> bool {
        let mut is_anyone_joining = false;
        for follower in &mut self.followers {
            match follower.membership {
                Membership::Joining { deadline } if deadline <= now => {
                    follower.membership = Membership::Outside;
                }
                Membership::Joining { .. } => is_anyone_joining = true,
                Membership::Outside | Membership::Member => {}
            }
        }
        is_anyone_joining
    }

    pub fn next_step(&mut self, now: Instant) -> IsrStep<Proposal> {
        let is_anyone_joining = self.expire_joins(now);
        match &mut self.proposal {
            Some(proposal) if proposal.send_at.is_some_and(|at| at <= now) => {
                proposal.send_at = Some(now + PROPOSAL_RETRY_DELAY);
                IsrStep::Propose(proposal.clone())
            }
            Some(Proposal { send_at: Some(_), .. }) => IsrStep::Wait,
            _ if is_anyone_joining => IsrStep::Wait,
            _ => IsrStep::Settled,
        }
    }

    pub fn on_proposal_accepted(&mut self) {
        self.proposal.iter_mut().for_each(|proposal| proposal.send_at = None);
    }

    /// An earlier copy of the proposal may still be on its way and be accepted. So it cannot be
    /// dropped, only be replaced by one without additions, which ends the partition epoch.
    pub fn on_member_ineligible(&mut self) {
        if let Some(proposal) = &mut self.proposal {
            proposal.isr.retain(|(_, broker_epoch)| *broker_epoch == ANY_BROKER_EPOCH);
        }
    }

    fn members(&self, stays: impl Fn(&BrokerId) -> bool) -> Vec<(BrokerId, i64)> {
        self.isr.iter().filter(|id| stays(id)).map(|id| (*id, ANY_BROKER_EPOCH)).collect()
    }
}

impl Follower {
    fn new(id: BrokerId, now: Instant) -> Self {
        Self {
            id,
            end_offset: NO_OFFSET,
            start_offset: NO_OFFSET,
            membership: Membership::Outside,
            last_fetch: now,
            target: None,
            last_caught_up: now,
        }
    }

    fn has_all_of(&self, log: &Range<Offset>) -> bool {
        self.end_offset == log.end && self.start_offset >= log.start
    }

    /// Returns whether the follower has all that the leader had at its previous fetch.
    fn record_fetch(&mut self, progress: &FollowerProgress) -> bool {
        let FollowerProgress { end_offset, leader_end_offset, now, .. } = *progress;
        let reached = self.target.take_if(|target| end_offset >= target.offset);
        if end_offset >= leader_end_offset {
            self.last_caught_up = now;
        } else if let Some(target) = reached {
            self.last_caught_up = self.last_caught_up.max(target.time);
        }
        self.end_offset = end_offset;
        self.start_offset = progress.start_offset;
        self.last_fetch = now;
        // A fetch that crosses records on the link is not yet the answer to them.
        let under_way = self.target.filter(|_| progress.sent_offset > end_offset);
        self.target = under_way.or(Some(LeaderEnd { offset: leader_end_offset, time: now }));
        reached.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each second, the leader gains ten records and the follower reports as many, but fifty fewer.
    fn last_caught_up_s(records_in_flight: Offset) -> u64 {
        let time = |second: i64| Instant(Duration::from_secs(second as u64));
        let mut follower = Follower::new(BrokerId(2), time(0));
        for second in 0..=20 {
            follower.record_fetch(&FollowerProgress {
                id: follower.id,
                end_offset: 10 * second,
                sent_offset: 10 * second + records_in_flight,
                start_offset: 0,
                eligible_epoch: None,
                leader_end_offset: 10 * second + 50,
                isr_entry_offset: 0,
                is_below_min_isr: false,
                now: time(second),
            });
        }
        follower.last_caught_up.0.as_secs()
    }

    #[test]
    fn a_follower_with_records_on_their_way_lags_by_the_time_that_they_take() {
        assert_eq!([0, 20, 50].map(last_caught_up_s), [0, 15, 15]);
    }
}

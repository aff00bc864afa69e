//! The timers of a shard. They are soft state: each new leader arms its own.

use std::collections::{BTreeMap, BTreeSet};

use super::types::{GroupId, MemberId};
use ottla_base::env::Instant;

/// Identifies a timer. Arming it again replaces its deadline.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupTimer {
    /// The session timeout of a member, in a group of any type.
    Session(GroupId, MemberId),
    /// The deadline for a member of a consumer or streams group to revoke partitions.
    Revocation(GroupId, MemberId),
    /// The deadline for a classic member of a consumer group to rejoin.
    ClassicJoin(GroupId, MemberId),
    /// The deadline for a classic member of a consumer group to send SyncGroup.
    ClassicSync(GroupId, MemberId),
    /// The end of a classic group's join phase.
    Join(GroupId),
    /// The deadline for all members of a classic group to send SyncGroup.
    Sync(GroupId),
    /// The end of a streams group's initial rebalance delay.
    InitialDelay(GroupId),
    /// The next scan for expired offsets.
    OffsetExpiry,
    /// The next batch of offsets that an opened bucket lowers.
    OffsetRewind,
}

impl GroupTimer {
    pub fn group_id(&self) -> Option<&GroupId> {
        match self {
            Self::Session(id, _)
            | Self::Revocation(id, _)
            | Self::ClassicJoin(id, _)
            | Self::ClassicSync(id, _)
            | Self::InitialDelay(id)
            | Self::Join(id)
            | Self::Sync(id) => Some(id),
            Self::OffsetExpiry | Self::OffsetRewind => None,
        }
    }
}

/// An expired timer, with the deadline that it had when it expired.
#[derive(Debug)]
pub struct TimerFired {
    pub timer: GroupTimer,
    pub deadline: Instant,
}

/// The armed timers of one shard.
#[derive(Debug, Default)]
pub struct GroupTimers {
    by_deadline: BTreeSet<(Instant, GroupTimer)>,
    deadlines: BTreeMap<GroupTimer, Instant>,
}

impl GroupTimers {
    pub fn arm(&mut self, timer: GroupTimer, deadline: Instant) {
        self.cancel(&timer);
        self.deadlines.insert(timer.clone(), deadline);
        self.by_deadline.insert((deadline, timer));
    }

    pub fn cancel(&mut self, timer: &GroupTimer) {
        if let Some((timer, deadline)) = self.deadlines.remove_entry(timer) {
            self.by_deadline.remove(&(deadline, timer));
        }
    }

    pub fn is_armed(&self, timer: &GroupTimer) -> bool {
        self.deadlines.contains_key(timer)
    }

    /// Disarms `timer` and returns `true`, unless it was cancelled or moved away from `deadline`
    /// after [`Self::expired`] returned it.
    pub fn fire(&mut self, timer: &GroupTimer, deadline: Instant) -> bool {
        let fires = self.deadlines.get(timer) == Some(&deadline);
        if fires {
            self.cancel(timer);
        }
        fires
    }

    /// Returns up to `limit` expired timers. They stay armed until [`Self::fire`] is called.
    pub fn expired(&self, now: Instant, limit: usize) -> Vec<(GroupTimer, Instant)> {
        let expired =
            self.by_deadline.iter().take_while(|(deadline, _)| *deadline <= now).take(limit);
        expired.map(|(deadline, timer)| (timer.clone(), *deadline)).collect()
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(ms: u64) -> Instant {
        Instant(Duration::from_millis(ms))
    }

    #[test]
    fn a_moved_or_cancelled_deadline_does_not_fire() {
        let mut timers = GroupTimers::default();
        let join = GroupTimer::Join("g".into());
        timers.arm(join.clone(), at(10));
        timers.arm(GroupTimer::OffsetExpiry, at(20));
        assert_eq!(timers.expired(at(15), 9), [(join.clone(), at(10))]);
        timers.arm(join.clone(), at(30));
        assert!(!timers.fire(&join, at(10)), "moved");
        assert_eq!(timers.next_deadline(), Some(at(20)));
        assert!(timers.fire(&GroupTimer::OffsetExpiry, at(20)));
        assert!(!timers.fire(&GroupTimer::OffsetExpiry, at(20)), "once");
        timers.cancel(&join);
        assert!(!timers.fire(&join, at(30)), "cancelled");
        assert_eq!(timers.next_deadline(), None);
    }
}

//! The partitions that the consumer reads, as its threads share them.
//!
//! # Invariants
//!
//! - `printed` moves only after the output was flushed, and nothing else is committed.
//! - A revoked partition is not printed again, and is given up only when no printing of it is under
//!   way. So its next owner repeats nothing.

use std::collections::BTreeMap;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ottla_base::common::{NO_OFFSET, TopicPartition, lock};
use uuid::Uuid;

use crate::admin::{EARLIEST, Position};

#[derive(Default)]
pub struct Assignment {
    state: Mutex<AssignmentState>,
    change: Condvar,
}

#[derive(Default)]
pub struct AssignmentState {
    pub claims: BTreeMap<TopicPartition, Claim>,
    claim_count: u64,
    pub printing: Option<Printing>,
    /// For how long the member has had no partition, up to its last assignment.
    pub join_time: Duration,
    /// Whether a topic was created anew, perhaps with other partitions, since the member looked.
    pub has_new_topic: bool,
    /// Whether there may be offsets to commit or a group to leave.
    pub needs_closing: bool,
    pub is_closing: bool,
}

/// One spell of owning a partition. What was fetched under an earlier `id` is dropped.
#[derive(Clone)]
pub struct Claim {
    pub id: u64,
    pub next_fetch: Start,
    pub printed: Option<Position>,
    pub is_revoked: bool,
    /// Only the router sets this, and only the fetcher of that broker clears it.
    pub route: Option<Route>,
    /// The replica that the leader has recommended for `client.rack`, for the next route.
    pub preferred_replica: Option<i32>,
    pub topic_id: Uuid,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    Position(Position),
    /// A timestamp for ListOffsets.
    Lookup(i64),
}

#[derive(Clone, Copy)]
pub struct Route {
    pub broker: i32,
    pub is_leader: bool,
    pub leader_epoch: i32,
    pub expiry: Instant,
}

pub struct Printing {
    pub claim_id: u64,
    pub start: Instant,
}

impl Claim {
    /// Where the next fetch begins. A claim with a route has been looked up.
    pub fn position(&self) -> Position {
        match self.next_fetch {
            Start::Position(position) => position,
            Start::Lookup(_) => NO_OFFSET.into(),
        }
    }

    /// Returns whether the topic was created anew. All its records are then younger than the claim,
    /// so it is read from its start. The id is nil while the topic does not exist.
    pub fn set_topic_id(&mut self, id: Uuid) -> bool {
        if id.is_nil() || id == self.topic_id {
            return false;
        }
        let is_new = !std::mem::replace(&mut self.topic_id, id).is_nil();
        if is_new {
            (self.next_fetch, self.printed) = (Start::Lookup(EARLIEST), Some(0.into()));
        } else if let Start::Position(position) = &mut self.next_fetch {
            // A commit does not tell which topic of this name its epoch belongs to.
            position.leader_epoch = -1;
        }
        is_new
    }
}

impl Assignment {
    /// For changes that no other thread waits for.
    pub fn lock(&self) -> MutexGuard<'_, AssignmentState> {
        lock(&self.state)
    }

    pub fn update<T>(&self, change: impl FnOnce(&mut AssignmentState) -> T) -> T {
        let result = change(&mut self.lock());
        self.change.notify_all();
        result
    }

    /// Waits until `filter` selects a claim, and returns all that it selects.
    pub fn await_claims(&self, filter: impl Fn(&Claim) -> bool) -> BTreeMap<TopicPartition, Claim> {
        let filter = |claim: &Claim| !claim.is_revoked && filter(claim);
        let state = self.change.wait_while(self.lock(), |it| !it.claims.values().any(filter));
        let mut claims = state.unwrap_or_else(PoisonError::into_inner).claims.clone();
        claims.retain(|_, claim| filter(claim));
        claims
    }

    /// Sleeps unless the consumer is closing, and returns whether it is.
    pub fn await_closing(&self, timeout: Duration) -> bool {
        let result = self.change.wait_timeout_while(self.lock(), timeout, |it| !it.is_closing);
        result.unwrap_or_else(PoisonError::into_inner).0.is_closing
    }
}

impl AssignmentState {
    pub fn add(&mut self, partition: TopicPartition, start: Start) {
        self.claim_count += 1;
        let claim = Claim {
            id: self.claim_count,
            next_fetch: start,
            printed: None,
            is_revoked: false,
            route: None,
            preferred_replica: None,
            topic_id: Uuid::nil(),
        };
        self.claims.insert(partition, claim);
    }

    /// Returns false if the partition is no longer owned.
    pub fn begin_printing(&mut self, partition: &TopicPartition, claim_id: u64) -> bool {
        let is_owned = self.claim(partition, claim_id).is_some_and(|claim| !claim.is_revoked);
        self.printing = is_owned.then(|| Printing { claim_id, start: Instant::now() });
        is_owned
    }

    pub fn end_printing(&mut self, partition: &TopicPartition, position: Option<Position>) {
        if let Some(claim) = self.printing.take().and_then(|it| self.claim(partition, it.claim_id))
        {
            claim.printed = position.or(claim.printed);
        }
    }

    pub fn claim(&mut self, partition: &TopicPartition, id: u64) -> Option<&mut Claim> {
        self.claims.get_mut(partition).filter(|claim| claim.id == id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_topic_that_was_created_anew_is_read_from_its_start() {
        let (mut state, partition) = (AssignmentState::default(), TopicPartition::new("t", 0));
        state.add(partition.clone(), Start::Position(3.into()));
        let claim = state.claim(&partition, 1).unwrap();
        claim.printed = Some(3.into());
        for id in [Uuid::from_u128(7), Uuid::nil(), Uuid::from_u128(7)] {
            assert!(!claim.set_topic_id(id));
            assert_eq!((claim.position(), claim.printed), (3.into(), Some(3.into())));
        }
        assert!(claim.set_topic_id(Uuid::from_u128(8)));
        assert_eq!((claim.next_fetch, claim.printed), (Start::Lookup(EARLIEST), Some(0.into())));
    }
}

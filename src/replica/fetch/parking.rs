//! Keeps the cost of a follower's fetch proportional to the partitions that are written to.
//!
//! A follower's session may have thousands of partitions and be fetched for every single record. So
//! a partition that it has all of is parked: left out of the fetches until the partition returns its
//! ticket. Parking also ends after a while, so that the leader keeps hearing of the follower and
//! nothing depends on a ticket but the latency.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::planner::FetchPartition;
use super::session::{CachedPartition, FetchSession};
use crate::common::{BrokerId, lock};
use crate::env::Instant;
use crate::replica::partition::{FetchWaiter, ParkingPosition, ReturnedTickets};
use crate::replica::topics::TopicRef;

/// How many partitions one fetch unparks ahead of their time, so that no fetch has to read all.
const EARLY_PARTITIONS_MAX: usize = 8;

/// Permits a follower's fetch to park partitions.
#[derive(Clone, Copy)]
pub struct ParkingParams {
    pub follower: BrokerId,
    pub duration_max: Duration,
}

pub(super) struct ParkedPartition {
    pub cached: CachedPartition,
    /// When the last fetch that included it began.
    since: Instant,
}

/// The partitions that a running fetch has left out.
pub struct ParkedPartitions {
    session: Arc<Mutex<FetchSession>>,
    epoch: i32,
    returned: Arc<ReturnedTickets>,
}

impl ParkedPartitions {
    /// `session` is the locked content of `shared`. Returns `None` if nothing is parked.
    pub(super) fn of(shared: &Arc<Mutex<FetchSession>>, session: &FetchSession) -> Option<Self> {
        let returned = session.returned.clone().filter(|_| !session.parked.is_empty())?;
        Some(Self { session: shared.clone(), epoch: session.epoch, returned })
    }

    /// A waiter that a returned ticket wakes too.
    pub(super) fn waiter(&self) -> FetchWaiter {
        FetchWaiter::with_notify(self.returned.notify.clone())
    }

    /// Adds the partitions whose tickets have come back to the session and to `partitions`.
    pub(super) fn unpark_into(&self, partitions: &mut Vec<FetchPartition>) {
        let mut session = lock(&self.session);
        if session.epoch != self.epoch {
            return;
        }
        for position in self.returned.take() {
            partitions.extend(session.unpark(position).cloned());
        }
    }
}

impl FetchSession {
    /// Unparks the partitions whose tickets have come back or whose time is up.
    pub(super) fn unpark_due(&mut self, params: Option<ParkingParams>, now: Instant) {
        let Some(returned) = &self.returned else { return };
        for position in returned.take() {
            self.unpark(position);
        }
        let duration_max = params.map_or(Duration::ZERO, |params| params.duration_max);
        for count in 0.. {
            let limit = if count < EARLY_PARTITIONS_MAX { duration_max / 2 } else { duration_max };
            match self.parked.first_key_value() {
                Some((&position, oldest)) if oldest.since + limit <= now => self.unpark(position),
                _ => break,
            };
        }
    }

    /// Moves the partition at `position` to the back of the serving order, if it is parked.
    pub(super) fn unpark(&mut self, position: u64) -> Option<&FetchPartition> {
        let parked = self.parked.remove(&position)?;
        let position = self.push_back(parked.cached);
        self.partitions.get(&position).map(|cached| &cached.request)
    }

    /// Parks those of the partitions at `positions` that `follower` has all of.
    pub(super) fn park(&mut self, positions: Vec<u64>, follower: BrokerId) {
        let returned = self.returned.get_or_insert_default().clone();
        for position in positions {
            let Some(cached) = self.partitions.get(&position) else { continue };
            if cached.try_park(follower, self.next_position, &returned)
                && let Some(cached) = self.partitions.remove(&position)
            {
                let position = self.assign_position(&cached);
                self.parked.insert(position, ParkedPartition { cached, since: self.last_used });
            }
        }
    }
}

impl CachedPartition {
    fn try_park(&self, follower: BrokerId, number: u64, returned: &Arc<ReturnedTickets>) -> bool {
        let TopicRef::Known(topic) = &self.request.topic else { return false };
        let position = ParkingPosition {
            follower,
            leader_epoch: self.request.current_leader_epoch,
            fetch_offset: self.request.fetch_offset,
            high_watermark: self.high_watermark,
        };
        let partition = topic.partition(self.request.partition);
        partition.is_ok_and(|partition| partition.park_follower(&position, number, returned))
    }
}

#[cfg(test)]
#[path = "parking_tests.rs"]
mod tests;

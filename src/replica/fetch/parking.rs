//! Keeps the cost of a follower's fetch proportional to the partitions that are written to.
//!
//! A follower's session may have thousands of partitions and be fetched for every single record. So
//! a partition whose records the follower all has is parked: the session leaves a ticket with it, and
//! skips it until an append or another change drops the ticket. Parking also ends after a while, so
//! that the leader keeps hearing of the follower and a lost wakeup would only cost latency.
//!
//! The fetch that acknowledges records parks their partition at once. The follower then learns the
//! high watermark with the next records or when the parking ends, unless it has asked to be told.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::planner::FetchPartition;
use super::session::{CachedPartition, FetchSession};
use crate::partition::{FetchWaiter, ParkingPosition, ReturnedTickets};
use crate::topics::TopicRef;
use ottla_base::common::{BrokerId, Offset, lock};
use ottla_base::env::Instant;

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
    follower: BrokerId,
    returned: Arc<ReturnedTickets>,
}

impl ParkedPartitions {
    /// `session` is the locked content of `shared`. Returns `None` if the fetch may not park.
    pub(super) fn of(
        shared: &Arc<Mutex<FetchSession>>,
        session: &mut FetchSession,
        params: Option<ParkingParams>,
    ) -> Option<Self> {
        let follower = params.filter(|params| !params.duration_max.is_zero())?.follower;
        let returned = session.returned.get_or_insert_default().clone();
        Some(Self { session: shared.clone(), epoch: session.epoch, follower, returned })
    }

    /// Parks those of `partitions` that the follower has all of, and removes them from the list.
    pub(super) fn park_from(&self, partitions: &mut Vec<FetchPartition>) {
        let mut session = lock(&self.session);
        if session.epoch != self.epoch || session.partitions.len() != partitions.len() {
            return;
        }
        let mut positions = Vec::from_iter(session.partitions.keys().copied()).into_iter();
        partitions.retain(|_| !positions.next().is_some_and(|at| session.try_park(at, self)));
    }

    /// A waiter that is also woken when a ticket of this session is dropped.
    pub(super) fn waiter(&self) -> FetchWaiter {
        FetchWaiter::with_notify(self.returned.notify.clone())
    }

    /// Adds the partitions whose tickets were dropped to the session and to `partitions`.
    pub(super) fn unpark_into(&self, partitions: &mut Vec<FetchPartition>) {
        let mut session = lock(&self.session);
        if session.epoch != self.epoch {
            return;
        }
        for position in self.returned.take() {
            partitions.extend(session.unpark(position).cloned());
        }
    }

    /// Like [`Self::unpark_into`], for the partitions whose high watermark the follower lacks.
    pub(super) fn unpark_uncommitted_into(&self, partitions: &mut Vec<FetchPartition>) {
        let mut session = lock(&self.session);
        if session.epoch != self.epoch {
            return;
        }
        let uncommitted = session.parked.iter().filter(|(_, parked)| {
            parked.cached.known_high_watermark() < parked.cached.request.fetch_offset
        });
        for position in Vec::from_iter(uncommitted.map(|(position, _)| *position)) {
            partitions.extend(session.unpark(position).cloned());
        }
    }
}

impl FetchSession {
    /// Unparks the partitions whose tickets were dropped or whose time is up.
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

    fn try_park(&mut self, position: u64, parking: &ParkedPartitions) -> bool {
        let Some(cached) = self.partitions.get_mut(&position) else { return false };
        let is_parked = cached.leave_ticket(self.next_position, parking);
        if is_parked && let Some(cached) = self.partitions.remove(&position) {
            let position = self.assign_position(&cached);
            self.parked.insert(position, ParkedPartition { cached, since: self.last_used });
        }
        is_parked
    }
}

impl CachedPartition {
    fn known_high_watermark(&self) -> Offset {
        match self.request.high_watermark {
            Offset::MAX => self.high_watermark,
            reported => reported,
        }
    }

    /// Parks the partition under the ticket `number` if it may be, and returns whether it is.
    fn leave_ticket(&mut self, number: u64, parking: &ParkedPartitions) -> bool {
        let is_acknowledgement = std::mem::take(&mut self.is_changed);
        let request = &self.request;
        let can_wait = is_acknowledgement && request.high_watermark == Offset::MAX;
        let TopicRef::Known(topic) = &request.topic else { return false };
        if topic.is_deleted() || !(can_wait || self.known_high_watermark() == request.fetch_offset)
        {
            return false;
        }
        let position = ParkingPosition {
            follower: parking.follower,
            leader_epoch: request.current_leader_epoch,
            fetch_offset: request.fetch_offset,
        };
        let partition = topic.partition(request.partition);
        partition.is_ok_and(|it| it.park_follower(&position, number, &parking.returned))
    }
}

#[cfg(test)]
#[path = "parking_tests.rs"]
mod tests;

//! Keeps the cost of a fetch in a session proportional to the partitions that are written to.
//!
//! A session may have thousands of partitions and be fetched for every single record. So a partition
//! that has no news for the client is parked: the session leaves a ticket with it
//! (`partition/tickets.rs`), and skips it until the ticket returns or the [`ParkingTerms`] change.
//!
//! A follower's parking also ends after a while, so that the leader keeps hearing of it. The fetch
//! that acknowledges records parks their partition at once. The follower then learns the high
//! watermark with the next records or when the parking ends, unless it has asked to be told.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use super::planner::{FetchParams, FetchPartition};
use super::session::{CachedPartition, FetchSession};
use crate::partition::{FetchReader, IsolationLevel, ReturnedTickets, Ticket};
use crate::topics::TopicRef;
use ottla_base::common::{Offset, lock};
use ottla_base::env::Instant;

/// How many partitions one fetch unparks ahead of their time, so that no fetch has to read all.
const EARLY_PARTITIONS_MAX: usize = 8;

/// What, besides the partitions, decides the result of a fetch.
#[derive(Clone, Copy, PartialEq)]
pub struct ParkingTerms {
    pub isolation: IsolationLevel,
    /// It changes with the clients' permissions.
    pub access_revision: u64,
}

/// How long a follower's partitions stay parked at most.
#[derive(Clone, Copy)]
pub struct ParkingLimits {
    /// While the follower lacks the high watermark of its last records.
    pub uncommitted: Duration,
    pub committed: Duration,
}

/// Positions, by when they were parked.
type AgeQueue = BTreeSet<(Instant, u64)>;

/// The part of a session that its fetches skip.
#[derive(Default)]
pub(super) struct Parking {
    /// Those of the latest fetch. Without terms, nothing is parked.
    terms: Option<ParkingTerms>,
    /// Whether partitions are also queued by age, as a follower's are.
    has_limits: bool,
    /// A key is the partition's position in the serving order, and the number of its ticket.
    partitions: BTreeMap<u64, ParkedPartition>,
    uncommitted: AgeQueue,
    committed: AgeQueue,
    returned: Arc<ReturnedTickets>,
}

struct ParkedPartition {
    cached: Box<CachedPartition>,
    /// When the last fetch that included it began.
    since: Instant,
}

impl Parking {
    pub fn partitions(&self) -> impl Iterator<Item = &CachedPartition> {
        self.partitions.values().map(|parked| &*parked.cached)
    }

    fn insert(&mut self, position: u64, parked: ParkedPartition) {
        if let Some(queue) = self.queue_of(&parked.cached) {
            queue.insert((parked.since, position));
        }
        self.partitions.insert(position, parked);
    }

    pub fn remove(&mut self, position: u64) -> Option<Box<CachedPartition>> {
        let parked = self.partitions.remove(&position)?;
        if let Some(queue) = self.queue_of(&parked.cached) {
            queue.remove(&(parked.since, position));
        }
        Some(parked.cached)
    }

    fn queue_of(&mut self, cached: &CachedPartition) -> Option<&mut AgeQueue> {
        let is_committed = cached.known_high_watermark() >= cached.request.fetch_offset;
        let queue = if is_committed { &mut self.committed } else { &mut self.uncommitted };
        self.has_limits.then_some(queue)
    }
}

fn due_positions(queue: &AgeQueue, limit: Duration, now: Instant) -> impl Iterator<Item = u64> {
    queue.iter().enumerate().map_while(move |(count, &(since, position))| {
        let limit = if count < EARLY_PARTITIONS_MAX { limit / 2 } else { limit };
        (since + limit <= now).then_some(position)
    })
}

/// The partitions that a running fetch has left out.
pub struct ParkedPartitions {
    session: Arc<Mutex<FetchSession>>,
    epoch: i32,
    pub(super) returned: Arc<ReturnedTickets>,
}

/// A later request of the session has begun, so this one is going to fail.
pub(super) struct StaleEpoch;

impl ParkedPartitions {
    /// `session` is the locked content of `shared`. Returns `None` if the fetch may not park.
    pub(super) fn of(shared: &Arc<Mutex<FetchSession>>, session: &FetchSession) -> Option<Self> {
        session.parking.terms?;
        let returned = session.parking.returned.clone();
        Some(Self { session: shared.clone(), epoch: session.epoch, returned })
    }

    fn lock_session(&self) -> Result<MutexGuard<'_, FetchSession>, StaleEpoch> {
        Some(lock(&self.session)).filter(|session| session.epoch == self.epoch).ok_or(StaleEpoch)
    }

    /// Parks the idle partitions of `fetch`, and removes them from it. Returns how many the session
    /// has parked in all.
    pub(super) fn park_from(&self, fetch: &mut FetchParams) -> Result<usize, StaleEpoch> {
        let mut session = self.lock_session()?;
        let mut requests = std::mem::take(&mut fetch.partitions);
        requests.retain(|request| !session.try_park(request, fetch));
        fetch.partitions = requests;
        Ok(session.parking.partitions.len())
    }

    /// Adds the parked partitions whose tickets have returned to `running`.
    pub(super) fn unpark_changed(
        &self,
        running: &mut Vec<FetchPartition>,
    ) -> Result<(), StaleEpoch> {
        // After a failure, the wakeup belongs to the later request.
        let mut session = self.lock_session().inspect_err(|_| self.returned.notify.notify_one())?;
        session.unpark_into(self.returned.take(), running);
        Ok(())
    }

    /// Adds the parked partitions whose high watermark a follower lacks to `running`.
    pub(super) fn unpark_uncommitted(&self, running: &mut Vec<FetchPartition>) {
        let Ok(mut session) = self.lock_session() else { return };
        let positions = session.parking.uncommitted.iter().map(|(_, position)| *position).collect();
        session.unpark_into(positions, running);
    }
}

impl FetchSession {
    /// Unparks the partitions that a new fetch on these `terms` has to read.
    pub(super) fn unpark_due(
        &mut self,
        terms: Option<ParkingTerms>,
        limits: Option<ParkingLimits>,
        due_at: Option<Instant>,
    ) {
        if self.parking.terms != terms || self.parking.has_limits != limits.is_some() {
            self.unpark_all();
        }
        self.parking.terms = terms;
        self.parking.has_limits = limits.is_some();
        let mut positions = self.parking.returned.take();
        if let Some((limits, now)) = limits.zip(due_at) {
            positions.extend(due_positions(&self.parking.uncommitted, limits.uncommitted, now));
            positions.extend(due_positions(&self.parking.committed, limits.committed, now));
        }
        for position in positions {
            self.unpark(position);
        }
    }

    /// This also makes all of the session's tickets obsolete.
    #[cold]
    pub(super) fn unpark_all(&mut self) {
        let Parking { terms, has_limits, .. } = self.parking;
        let empty = Parking { terms, has_limits, ..Parking::default() };
        let parked = std::mem::replace(&mut self.parking, empty).partitions;
        self.partitions.extend(parked.into_iter().map(|(position, it)| (position, it.cached)));
    }

    /// The partition keeps its place in the serving order, as an idle one does in Kafka. Returns
    /// `None` if it was not parked.
    pub(super) fn unpark(&mut self, position: u64) -> Option<&FetchPartition> {
        let cached = self.parking.remove(position)?;
        Some(&self.partitions.entry(position).or_insert(cached).request)
    }

    fn unpark_into(&mut self, positions: Vec<u64>, running: &mut Vec<FetchPartition>) {
        running.extend(positions.into_iter().filter_map(|position| self.unpark(position).cloned()));
        running.sort_by_key(|request| request.position);
    }

    fn try_park(&mut self, request: &FetchPartition, fetch: &FetchParams) -> bool {
        let position = request.position;
        let Some(cached) = self.partitions.get_mut(&position) else { return false };
        let TopicRef::Known(topic) = &request.topic else { return false };
        if !cached.take_may_be_idle(fetch) || topic.is_deleted() {
            return false;
        }
        let Ok(partition) = topic.partition(request.partition) else { return false };
        let ticket = Ticket::new(&self.parking.returned, position);
        let params = request.read_params(fetch, 0);
        let is_parked = partition.park(&params, cached.sent, request.reported_offset(), ticket);
        if is_parked && let Some(mut cached) = self.partitions.remove(&position) {
            // The topic may have been created since the client named it.
            if !cached.request.topic.is_same(&request.topic) {
                cached.request.topic = request.topic.clone();
            }
            self.parking.insert(position, ParkedPartition { cached, since: self.last_used });
        }
        is_parked
    }
}

impl CachedPartition {
    fn known_high_watermark(&self) -> Offset {
        match self.request.high_watermark {
            Offset::MAX => self.sent.high_watermark,
            reported => reported,
        }
    }

    /// Whether the session knows of nothing that the client has yet to learn. Clears `is_changed`.
    fn take_may_be_idle(&mut self, fetch: &FetchParams) -> bool {
        let is_acknowledgement = std::mem::take(&mut self.is_changed);
        let request = &self.request;
        match (&fetch.reader, fetch.isolation) {
            (FetchReader::Follower(_), _) => {
                is_acknowledgement && request.high_watermark == Offset::MAX
                    || self.known_high_watermark() == request.fetch_offset
            }
            (FetchReader::Repair, _) => false,
            (_, IsolationLevel::ReadUncommitted) => {
                request.fetch_offset >= self.sent.high_watermark
            }
            (_, IsolationLevel::ReadCommitted) => true,
        }
    }
}

#[cfg(test)]
#[path = "parking_tests.rs"]
mod tests;

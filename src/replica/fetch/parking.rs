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
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::planner::{FetchParams, FetchPartition};
use super::session::{CachedPartition, FetchSession};
use crate::partition::{FetchReader, IsolationLevel, ReturnedTickets, Ticket};
use crate::topics::TopicRef;
use ottla_base::common::{Offset, lock};
use ottla_base::env::Instant;
use ottla_base::invariant;

/// How many partitions one fetch unparks ahead of their time, so that no fetch has to read all.
const EARLY_PARTITIONS_MAX: usize = 8;

/// What, besides the partitions, decides the result of a fetch.
#[derive(Clone, Copy, PartialEq)]
pub struct ParkingTerms {
    pub isolation: IsolationLevel,
    /// It changes with the clients' permissions.
    pub access_revision: u64,
    /// Present for a follower.
    pub duration_max: Option<Duration>,
}

impl ParkingTerms {
    /// A follower shortens its wait while it backs off from a partition, which changes no result.
    fn without_duration(self) -> Self {
        Self { duration_max: self.duration_max.and(Some(Duration::ZERO)), ..self }
    }
}

/// The part of a session that its fetches skip.
#[derive(Default)]
pub(super) struct Parking {
    /// Those of the latest fetch. Without terms, nothing is parked.
    terms: Option<ParkingTerms>,
    /// A key is the partition's position in the serving order, and the number of its ticket.
    partitions: BTreeMap<u64, ParkedPartition>,
    /// A follower's positions, by when they were parked.
    by_age: BTreeSet<(Instant, u64)>,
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
        if self.terms.is_some_and(|terms| terms.duration_max.is_some()) {
            self.by_age.insert((parked.since, position));
        }
        self.partitions.insert(position, parked);
    }

    pub fn remove(&mut self, position: u64) -> Option<Box<CachedPartition>> {
        let parked = self.partitions.remove(&position)?;
        self.by_age.remove(&(parked.since, position));
        Some(parked.cached)
    }
}

/// The partitions that a running fetch has left out.
pub struct ParkedPartitions {
    session: Arc<Mutex<FetchSession>>,
    epoch: i32,
    pub(super) returned: Arc<ReturnedTickets>,
    /// The positions of the partitions that the fetch reads, in its order, which is ascending.
    pub(super) read_positions: Vec<u64>,
}

/// A later request of the session has begun, so this one is going to fail.
pub(super) struct StaleEpoch;

impl ParkedPartitions {
    /// `session` is the locked content of `shared`. Returns `None` if the fetch may not park.
    pub(super) fn of(shared: &Arc<Mutex<FetchSession>>, session: &FetchSession) -> Option<Self> {
        session.parking.terms?;
        let returned = session.parking.returned.clone();
        Some(Self {
            session: shared.clone(),
            epoch: session.epoch,
            returned,
            read_positions: Vec::new(),
        })
    }

    /// Parks the idle partitions of `fetch`, and removes them from it. Returns how many the session
    /// has parked in all.
    pub(super) fn park_from(&mut self, fetch: &mut FetchParams) -> Result<usize, StaleEpoch> {
        let mut session = lock(&self.session);
        if session.epoch != self.epoch {
            return Err(StaleEpoch);
        }
        if session.partitions.len() == fetch.partitions.len() {
            let mut positions = Vec::from_iter(session.partitions.keys().copied()).into_iter();
            let mut requests = std::mem::take(&mut fetch.partitions);
            requests.retain(|request| {
                !positions.next().is_some_and(|at| session.try_park(at, request, fetch))
            });
            fetch.partitions = requests;
            self.read_positions.extend(session.partitions.keys());
        } else {
            // Some are denied. Their errors are put back by index, so no other may leave the list.
            self.read_positions
                .extend(fetch.partitions.iter().filter_map(|it| session.position_of(it)));
        }
        invariant!(
            self.read_positions.len() == fetch.partitions.len(),
            "a fetch reads outside its session"
        );
        Ok(session.parking.partitions.len())
    }

    /// Takes the returned tickets. A parked partition is added to `partitions`, and the index of any
    /// other to `due`.
    pub(super) fn take_tickets(
        &mut self,
        partitions: &mut Vec<FetchPartition>,
        due: &mut Vec<usize>,
    ) -> Result<(), StaleEpoch> {
        let mut session = lock(&self.session);
        if session.epoch != self.epoch {
            // The wakeup was meant for the later request.
            self.returned.notify.notify_one();
            return Err(StaleEpoch);
        }
        for position in self.returned.take() {
            match self.read_positions.binary_search(&position) {
                Ok(index) => due.push(index),
                Err(_) => self.read_positions.extend(session.unpark_to_back(position, partitions)),
            }
        }
        Ok(())
    }

    /// Adds the parked partitions whose high watermark the follower lacks to `partitions`.
    pub(super) fn unpark_uncommitted_into(&mut self, partitions: &mut Vec<FetchPartition>) {
        let mut session = lock(&self.session);
        if session.epoch != self.epoch {
            return;
        }
        let uncommitted = session.parking.partitions.iter().filter(|(_, parked)| {
            parked.cached.known_high_watermark() < parked.cached.request.fetch_offset
        });
        for position in Vec::from_iter(uncommitted.map(|(position, _)| *position)) {
            self.read_positions.extend(session.unpark_to_back(position, partitions));
        }
    }
}

impl FetchSession {
    /// Unparks the partitions that a new fetch on these `terms` has to read.
    pub(super) fn unpark_due(&mut self, terms: Option<ParkingTerms>, now: Instant) {
        let mut positions = self.parking.returned.take();
        let lasting_terms = terms.map(ParkingTerms::without_duration);
        if self.parking.terms != lasting_terms {
            self.parking.terms = lasting_terms;
            positions = self.parking.partitions.keys().copied().collect();
        }
        positions.into_iter().for_each(|position| self.unpark(position));
        let Some(duration_max) = terms.and_then(|terms| terms.duration_max) else { return };
        for count in 0.. {
            let limit = if count < EARLY_PARTITIONS_MAX { duration_max / 2 } else { duration_max };
            match self.parking.by_age.first() {
                Some(&(since, position)) if since + limit <= now => self.unpark(position),
                _ => break,
            }
        }
    }

    /// The partition keeps its place in the serving order, as an idle one does in Kafka.
    pub(super) fn unpark(&mut self, position: u64) {
        if let Some(cached) = self.parking.remove(position) {
            self.partitions.insert(position, cached);
        }
    }

    /// A running fetch can only grow at its end, because its results are matched by their order.
    /// Returns the new position.
    fn unpark_to_back(&mut self, position: u64, running: &mut Vec<FetchPartition>) -> Option<u64> {
        let cached = self.parking.remove(position)?;
        running.push(cached.request.clone());
        Some(self.push_back(cached))
    }

    fn try_park(&mut self, position: u64, request: &FetchPartition, fetch: &FetchParams) -> bool {
        let Some(cached) = self.partitions.get_mut(&position) else { return false };
        let TopicRef::Known(topic) = &request.topic else { return false };
        if !cached.take_may_be_idle(fetch) || topic.is_deleted() {
            return false;
        }
        let Ok(partition) = topic.partition(request.partition) else { return false };
        let ticket = Ticket::new(&self.parking.returned, position);
        let is_parked = partition.park(&request.read_params(fetch, 0), cached.sent, ticket);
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

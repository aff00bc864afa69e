//! Leaves the idle partitions of a share session out of its fetches, as `fetch/parking.rs` does.
//!
//! A parked partition has a ticket with its replica, for new records, and one with its share
//! partition, for released ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::fetch::FetchSource;
use super::manager::{SessionState, ShareCall, TopicIdPartition};
use crate::fetch::ParkingTerms;
use crate::partition::{ReturnedTickets, Ticket};

#[derive(Default)]
pub(super) struct Parking {
    /// Those of the latest fetch. Without terms, nothing is parked.
    terms: Option<ParkingTerms>,
    /// The partitions that the next fetch reads.
    pub active: BTreeSet<TopicIdPartition>,
    /// The others, by the numbers of their tickets.
    sources: BTreeMap<u64, FetchSource>,
    ticket_count: u64,
    returned: Arc<ReturnedTickets>,
}

impl Parking {
    /// `None` if nothing is parked.
    pub fn returned_tickets(&self) -> Option<Arc<ReturnedTickets>> {
        (!self.sources.is_empty()).then(|| self.returned.clone())
    }

    /// Unparks and returns the partitions whose tickets have come back.
    pub fn unpark_changed(&mut self) -> Vec<FetchSource> {
        let numbers = self.returned.take().into_iter();
        let sources = Vec::from_iter(numbers.filter_map(|number| self.sources.remove(&number)));
        self.active.extend(sources.iter().map(|source| source.id));
        sources
    }
}

impl SessionState {
    /// This also makes all of the session's tickets obsolete, and keeps a running fetch from parking.
    pub fn unpark_all(&mut self) {
        self.parking = Parking::default();
        self.parking.active.extend(self.partitions.keys());
    }

    /// Unparks the partitions that a new fetch on these `terms` has to read.
    pub fn unpark_due(&mut self, terms: Option<ParkingTerms>) {
        if self.parking.terms != terms {
            self.unpark_all();
            self.parking.terms = terms;
        }
        self.parking.unpark_changed();
    }

    /// Parks a partition for which a fetch on these `terms` has had no error, if it is idle.
    pub fn try_park(&mut self, call: &ShareCall, source: FetchSource, terms: ParkingTerms) {
        let parking = &mut self.parking;
        // Another request may have changed the session during the fetch.
        if parking.terms != Some(terms) || !parking.active.contains(&source.id) {
            return;
        }
        parking.ticket_count += 1;
        let ticket = Ticket::new(&parking.returned, parking.ticket_count);
        if source.share.park(call, self.partitions.len(), ticket) {
            parking.active.remove(&source.id);
            parking.sources.insert(parking.ticket_count, source);
        }
    }
}

//! How a fetch learns that a partition has changed. It leaves a ticket under the lock with which it
//! has read, and need not read again until the partition returns the ticket.
//!
//! No change has to remember the tickets: whoever releases the lock compares the state with the
//! [`ReplicaSnapshot`] that the tickets were left on. A fetch or a session that ends does not collect its tickets
//! either, which would take each lock again. They are dropped when their room is needed, or by
//! housekeeping.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::mem::{replace, take};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use tokio::sync::Notify;

use super::snapshot::ReplicaSnapshot;
use super::state::PartitionState;
use ottla_base::common::lock;

/// Where the tickets of one fetch, or of one fetch session, come back.
#[derive(Default)]
pub struct ReturnedTickets {
    numbers: Mutex<Vec<u64>>,
    pub notify: Notify,
}

impl ReturnedTickets {
    pub fn take(&self) -> Vec<u64> {
        take(&mut *lock(&self.numbers))
    }
}

/// Of an owner's tickets for one partition, only that with the highest number is sure to return.
#[derive(Clone)]
pub struct Ticket {
    owner: Weak<ReturnedTickets>,
    number: u64,
}

impl Ticket {
    pub fn new(owner: &Arc<ReturnedTickets>, number: u64) -> Self {
        Self { owner: Arc::downgrade(owner), number }
    }

    fn has_owner(&self) -> bool {
        self.owner.strong_count() > 0
    }

    fn give_back(self) {
        if let Some(owner) = self.owner.upgrade() {
            lock(&owner.numbers).push(self.number);
            owner.notify.notify_one();
        }
    }
}

/// The offset whose change returns a ticket. A truncation or any other change returns all.
#[derive(Clone, Copy)]
pub(super) enum WatchedOffset {
    /// The last stable offset moves only with this one, or with the log's start.
    HighWatermark,
    LogEnd,
}

/// Tickets that return together.
#[derive(Default)]
pub struct TicketList(Vec<Ticket>);

impl TicketList {
    pub fn push(&mut self, ticket: Ticket) {
        if self.0.len() == self.0.capacity() {
            drop_obsolete(&mut self.0);
        }
        self.0.push(ticket);
    }

    pub fn drop_ownerless(&mut self) {
        self.0.retain(Ticket::has_owner);
        self.0.shrink_to(4 * self.0.len());
    }

    pub fn give_back(self) {
        self.0.into_iter().for_each(Ticket::give_back);
    }
}

/// The tickets that a partition holds.
#[derive(Default)]
pub(super) struct Tickets {
    /// It is current while there are any.
    snapshot: Option<ReplicaSnapshot>,
    at_high_watermark: TicketList,
    at_log_end: TicketList,
}

impl Tickets {
    pub fn leave(state: &mut PartitionState, offset: WatchedOffset, ticket: Ticket) {
        let mut tickets = state.tickets.take().unwrap_or_default();
        if tickets.count() == 0 {
            tickets.snapshot = ReplicaSnapshot::take(state);
        }
        match offset {
            WatchedOffset::HighWatermark => tickets.at_high_watermark.push(ticket),
            WatchedOffset::LogEnd => tickets.at_log_end.push(ticket),
        }
        state.tickets = Some(tickets);
    }

    /// Releases the lock, and then returns the tickets that a change under it concerns.
    #[inline(never)]
    pub fn unlock(mut state: MutexGuard<'_, PartitionState>) {
        let snapshot = ReplicaSnapshot::take(&state);
        let Some(tickets) = state.tickets.as_mut().filter(|it| it.snapshot != snapshot) else {
            return;
        };
        let change = replace(&mut tickets.snapshot, snapshot).zip(snapshot);
        let progress = change.filter(|(before, after)| before.has_only_advanced_to(after));
        let at_log_end = progress
            .is_none_or(|(before, after)| before.end_offset != after.end_offset)
            .then(|| take(&mut tickets.at_log_end));
        let at_high_watermark = progress
            .is_none_or(|(before, after)| before.high_watermark != after.high_watermark)
            .then(|| take(&mut tickets.at_high_watermark));
        drop(state);
        at_log_end.into_iter().chain(at_high_watermark).for_each(TicketList::give_back);
    }

    /// The consumers' tickets, for a change that no snapshot shows.
    pub fn take_of_consumers(&mut self) -> TicketList {
        take(&mut self.at_high_watermark)
    }

    pub fn drop_ownerless(&mut self) {
        self.at_high_watermark.drop_ownerless();
        self.at_log_end.drop_ownerless();
    }

    #[inline]
    pub fn count(&self) -> usize {
        self.at_high_watermark.0.len() + self.at_log_end.0.len()
    }
}

/// Keeps one ticket for each owner that still exists.
fn drop_obsolete(list: &mut Vec<Ticket>) {
    list.retain(Ticket::has_owner);
    if list.len() > 1 {
        // Sorting by address would make the order of wakeups differ between runs of a simulation.
        list.sort_by_key(|ticket| Reverse(ticket.number));
        let mut owners = BTreeSet::new();
        list.retain(|ticket| owners.insert(ticket.owner.as_ptr()));
    }
    // With room for as many again, each ticket pays for a constant share of this.
    list.reserve(list.len());
}

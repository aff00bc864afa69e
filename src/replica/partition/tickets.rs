//! How a fetch learns that a partition has changed. It leaves a ticket under the lock with which it
//! has read, and need not read again until the partition returns the ticket.
//!
//! No change has to remember the tickets: whoever releases the lock compares the state with the
//! [`View`] that the tickets were left on. A fetch or a session that ends does not collect its tickets
//! either, which would take each lock again. They are dropped when their room is needed.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::mem::take;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use tokio::sync::Notify;

use super::state::PartitionState;
use ottla_base::common::{LeaderEpoch, Offset, lock};

/// Where the tickets of one fetch, or of one fetch session, come back.
#[derive(Default)]
pub struct ReturnedTickets {
    numbers: Mutex<Vec<u64>>,
    pub notify: Notify,
}

impl ReturnedTickets {
    /// The numbers, in ascending order.
    pub fn take(&self) -> Vec<u64> {
        let mut numbers = take(&mut *lock(&self.numbers));
        numbers.sort_unstable();
        numbers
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

    fn give_back(self) {
        if let Some(owner) = self.owner.upgrade() {
            lock(&owner.numbers).push(self.number);
            owner.notify.notify_one();
        }
    }
}

/// The offset whose change returns a ticket. A truncation or a new [`Standing`] returns all.
#[derive(Clone, Copy)]
pub(super) enum WatchedOffset {
    /// The last stable offset moves only with this one, or with the log's start.
    HighWatermark,
    LogEnd,
}

/// All that decides the result of a read at the end of a partition.
#[derive(Clone, Copy, Default, PartialEq)]
struct View {
    high_watermark: Offset,
    log_end: Offset,
    /// `None` without a log.
    standing: Option<Standing>,
}

#[derive(Clone, Copy, PartialEq)]
struct Standing {
    log_start: Offset,
    leader_epoch: LeaderEpoch,
    partition_epoch: i32,
    resignation_count: u32,
    is_leader: bool,
    is_damaged: bool,
}

impl View {
    fn of(state: &PartitionState) -> Self {
        let Some(log) = state.log() else { return Self::default() };
        let role = state.role();
        let standing = Standing {
            log_start: log.start_offset(),
            leader_epoch: role.leader_epoch,
            partition_epoch: role.partition.partition_epoch,
            resignation_count: state.resignation_count(),
            is_leader: role.is_leader,
            is_damaged: state.damaged_from().is_some(),
        };
        Self {
            high_watermark: state.high_watermark(),
            log_end: log.end_offset(),
            standing: Some(standing),
        }
    }
}

/// The tickets that a partition holds.
#[derive(Default)]
pub(super) struct Tickets {
    view: View,
    at_high_watermark: Vec<Ticket>,
    at_log_end: Vec<Ticket>,
}

impl Tickets {
    pub fn leave(state: &mut PartitionState, offset: WatchedOffset, ticket: Ticket) {
        let mut tickets = state
            .tickets
            .take()
            .unwrap_or_else(|| Box::new(Self { view: View::of(state), ..Self::default() }));
        let list = match offset {
            WatchedOffset::HighWatermark => &mut tickets.at_high_watermark,
            WatchedOffset::LogEnd => &mut tickets.at_log_end,
        };
        if list.len() == list.capacity() {
            drop_obsolete(list);
        }
        list.push(ticket);
        state.tickets = Some(tickets);
    }

    /// Releases the lock, and then returns the tickets that a change under it concerns.
    #[inline(never)]
    pub fn unlock(mut state: MutexGuard<'_, PartitionState>) {
        let view = View::of(&state);
        let Some(tickets) = state.tickets.as_mut().filter(|it| it.view != view) else { return };
        let before = std::mem::replace(&mut tickets.view, view);
        let is_general = before.standing != view.standing || before.log_end > view.log_end;
        let at_log_end =
            (is_general || before.log_end != view.log_end).then(|| take(&mut tickets.at_log_end));
        let at_high_watermark = (is_general || before.high_watermark != view.high_watermark)
            .then(|| take(&mut tickets.at_high_watermark));
        drop(state);
        at_log_end.into_iter().flatten().for_each(Ticket::give_back);
        at_high_watermark.into_iter().flatten().for_each(Ticket::give_back);
    }

    #[cfg(test)]
    pub fn count(&self) -> usize {
        self.at_high_watermark.len() + self.at_log_end.len()
    }
}

/// Keeps one ticket for each owner that still exists.
fn drop_obsolete(list: &mut Vec<Ticket>) {
    list.retain(|ticket| ticket.owner.strong_count() > 0);
    if list.len() > 1 {
        // Sorting by address would make the order of wakeups differ between runs of a simulation.
        list.sort_by_key(|ticket| Reverse(ticket.number));
        let mut owners = BTreeSet::new();
        list.retain(|ticket| owners.insert(ticket.owner.as_ptr()));
    }
    // With room for as many again, each ticket pays for a constant share of this.
    list.reserve(list.len());
}

//! A partition's side of parking (`fetch/parking.rs`). The fetch session of a follower that has all
//! records leaves a ticket here, and skips the partition until the ticket is dropped.

use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use super::Partition;
use ottla_base::common::{BrokerId, LeaderEpoch, Offset, lock};
use ottla_base::env::try_lock;

/// The numbers of one fetch session's dropped tickets, whose partitions it has to read again.
#[derive(Default)]
pub struct ReturnedTickets {
    numbers: Mutex<Vec<u64>>,
    /// Wakes the session's waiting fetch whenever a ticket is dropped.
    pub notify: Arc<Notify>,
}

impl ReturnedTickets {
    pub fn take(&self) -> Vec<u64> {
        std::mem::take(&mut lock(&self.numbers))
    }
}

/// Dropping a ticket unparks its partition, so none stays parked when a leadership ends.
pub(super) struct ParkingTicket {
    number: u64,
    returned: Arc<ReturnedTickets>,
}

impl Drop for ParkingTicket {
    fn drop(&mut self) {
        lock(&self.returned.numbers).push(self.number);
        self.returned.notify.notify_one();
    }
}

/// The position of the fetch that parks a partition.
pub struct ParkingPosition {
    pub follower: BrokerId,
    pub leader_epoch: Option<LeaderEpoch>,
    pub fetch_offset: Offset,
}

impl Partition {
    /// Parks the partition under the ticket `number` if the follower is in the ISR and has nothing
    /// to fetch. Returns whether it is parked.
    pub(crate) fn park_follower(
        &self,
        position: &ParkingPosition,
        number: u64,
        returned: &Arc<ReturnedTickets>,
    ) -> bool {
        // The caller holds its session's lock, and a partition that is in use is hardly idle.
        let Some(state) = try_lock(&self.state) else { return false };
        self.run_locked(state, |state, _| {
            let Ok(log) = state.leader_log_in_epoch(position.leader_epoch) else { return false };
            let offsets = log.start_offset()..log.end_offset();
            let ticket = || ParkingTicket { number, returned: returned.clone() };
            position.fetch_offset == offsets.end
                && state
                    .followers_mut()
                    .is_some_and(|it| it.park(position.follower, &offsets, ticket))
        })
    }
}

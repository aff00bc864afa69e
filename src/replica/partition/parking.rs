//! A partition's side of parking: a follower that has everything leaves a ticket here, and its fetch
//! session does not look at the partition again until the ticket comes back.

use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use super::Partition;
use ottla_base::common::{BrokerId, LeaderEpoch, Offset, lock};

/// The tickets that have come back to one fetch session.
#[derive(Default)]
pub struct ReturnedTickets {
    numbers: Mutex<Vec<u64>>,
    /// Notified for each of them.
    pub notify: Arc<Notify>,
}

impl ReturnedTickets {
    pub fn take(&self) -> Vec<u64> {
        std::mem::take(&mut lock(&self.numbers))
    }
}

/// It comes back when it is dropped, so no end of a leadership can forget to return it.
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

/// What a follower has fetched.
pub struct ParkingPosition {
    pub follower: BrokerId,
    pub leader_epoch: Option<LeaderEpoch>,
    pub fetch_offset: Offset,
}

impl Partition {
    /// Takes the ticket `number` if the follower is in the ISR and has nothing to fetch. Returns
    /// whether that is so.
    pub(crate) fn park_follower(
        &self,
        position: &ParkingPosition,
        number: u64,
        returned: &Arc<ReturnedTickets>,
    ) -> bool {
        self.with_state(|state, _| {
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

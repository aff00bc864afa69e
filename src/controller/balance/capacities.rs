//! What the moves under way leave of each broker's space and bandwidth.

use std::collections::BTreeMap;

use super::plan::PlanSpace;
use super::requests::{DiskReports, LogSize};
use ottla_base::common::{BrokerId, IntoBTree};

/// How many copies a broker may send and receive at once, however large they are.
const LARGE_COPIES_MAX: usize = 8;
/// It may have more, as long as the throttle lets them all through in this time. That is two steps.
const WINDOW_SECONDS: u64 = 2;
/// Even an empty replica has to be created and admitted to the ISR.
const COPIES_MAX: usize = 400;

#[derive(Clone, Copy, Default)]
struct Capacity {
    space: PlanSpace,
    copy_count: usize,
    copy_bytes: u64,
}

pub(super) struct Capacities {
    by_broker: BTreeMap<BrokerId, Capacity>,
    window_bytes: u64,
}

impl Capacities {
    pub fn new(reports: &DiskReports, bytes_per_second: u64) -> Self {
        let capacities = reports
            .iter()
            .map(|(id, it)| (*id, Capacity { space: it.space, ..Capacity::default() }));
        Self {
            by_broker: capacities.into_btree_map(),
            window_bytes: bytes_per_second.saturating_mul(WINDOW_SECONDS),
        }
    }

    fn of(&self, id: BrokerId) -> Capacity {
        self.by_broker.get(&id).copied().unwrap_or_default()
    }

    pub fn space(&self, id: BrokerId) -> PlanSpace {
        self.of(id).space
    }

    pub fn fits(&self, id: BrokerId, size: LogSize) -> bool {
        size.kept_bytes() < self.space(id).replica_bytes_max
    }

    pub fn is_busy(&self, id: BrokerId, size: LogSize) -> bool {
        let Capacity { copy_count, copy_bytes, .. } = self.of(id);
        let is_window_full = copy_bytes.saturating_add(size.size_bytes) > self.window_bytes;
        copy_count >= if is_window_full { LARGE_COPIES_MAX } else { COPIES_MAX }
    }

    pub fn take_room(&mut self, id: BrokerId, size: LogSize) {
        self.by_broker.entry(id).or_default().space.take(size.kept_bytes());
    }

    pub fn count_copy(&mut self, leader: BrokerId, new: BrokerId, size: LogSize) {
        for id in [leader, new] {
            let capacity = self.by_broker.entry(id).or_default();
            capacity.copy_count += 1;
            capacity.copy_bytes = capacity.copy_bytes.saturating_add(size.size_bytes);
        }
    }
}

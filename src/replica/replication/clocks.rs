//! The wall clocks of the other brokers. A follower lets records expire by its leader's clock, so
//! that its own, if it is wrong, deletes nothing that the leader keeps.

use std::collections::BTreeMap;
use std::sync::Mutex;

use ottla_base::common::{BrokerId, lock};
use ottla_base::env::{Clock, Instant};

pub struct BrokerClocks {
    clock: Clock,
    /// Each broker's wall time, and when it became known here.
    readings: Mutex<BTreeMap<BrokerId, (i64, Instant)>>,
}

impl BrokerClocks {
    pub(crate) fn new(clock: &Clock) -> Self {
        Self { clock: clock.clone(), readings: Mutex::default() }
    }

    pub fn record(&self, broker: BrokerId, wall_ms: i64) {
        lock(&self.readings).insert(broker, (wall_ms, self.clock.now()));
    }

    /// It is a little behind that broker's clock.
    pub(crate) fn wall_ms(&self, broker: BrokerId) -> Option<i64> {
        let (wall_ms, known_at) = *lock(&self.readings).get(&broker)?;
        Some(wall_ms.saturating_add((self.clock.now() - known_at).as_millis() as i64))
    }
}

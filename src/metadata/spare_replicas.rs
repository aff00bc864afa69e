//! Which partitions could not lose another replica and still take writes with `acks=all`.

use crate::image::Image;
use ottla_base::common::BrokerId;

impl Image {
    /// How many partitions have no spare replica in sync while that of `broker` lags. Those that never have
    /// one do not count, and neither do those without a leader, which no replica can catch up with.
    /// `lost_leaders` have dropped the broker from their ISRs, although its image may not show that.
    pub fn count_awaiting(
        &self,
        broker: BrokerId,
        default_min_isr: usize,
        lost_leaders: &[BrokerId],
    ) -> usize {
        let lagging = self.topics().partitions().filter(|(.., it)| {
            it.leader.is_some_and(|id| lost_leaders.contains(&id) || !it.isr.contains(&broker))
                && it.replicas.contains(&broker)
                && !it.adding_replicas.contains(&broker)
        });
        let awaiting = lagging.filter(|(topic, _, it)| {
            let factor = it.replicas.len() - it.adding_replicas.len();
            let others = it.isr.iter().filter(|id| **id != broker).count();
            (others..factor).contains(&self.min_isr(&topic.name, it, default_min_isr))
        });
        awaiting.count()
    }
}

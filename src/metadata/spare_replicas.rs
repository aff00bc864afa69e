//! Which partitions could not lose another replica and still take writes with `acks=all`.

use crate::image::Image;
use ottla_base::common::BrokerId;

impl Image {
    /// The topic's own `min.insync.replicas`, or else `default`.
    pub fn min_isr(&self, topic: &str, default: usize) -> usize {
        let own = self.topic_configs(topic).and_then(|it| it.get("min.insync.replicas"));
        own.and_then(|it| it.trim().parse().ok()).unwrap_or(default)
    }

    /// How many partitions have no spare replica in sync while that of `broker` lags. Those that never have
    /// one do not count, and neither do those without a leader, which no replica can catch up with.
    pub fn count_awaiting(&self, broker: BrokerId, default_min_isr: usize) -> usize {
        let lagging = self.topics().partitions().filter(|(.., it)| {
            it.leader.is_some()
                && it.replicas.contains(&broker)
                && !it.isr.contains(&broker)
                && !it.adding_replicas.contains(&broker)
        });
        let awaiting = lagging.filter(|(topic, _, it)| {
            let factor = it.replicas.len() - it.adding_replicas.len();
            (it.isr.len()..factor).contains(&self.min_isr(&topic.name, default_min_isr))
        });
        awaiting.count()
    }
}

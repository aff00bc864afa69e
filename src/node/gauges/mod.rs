//! Node-wide metrics that are read at scrape time. This file has those of the broker role,
//! `controller.rs` those of the controller role, and `process.rs` and `idle.rs` those of any node.

mod controller;
mod idle;
mod process;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_base::common::BrokerId;
use ottla_base::telemetry::{Metrics, MetricsPage, ScrapedMetric};
use ottla_broker::Broker;
use ottla_metadata::{Image, MetadataDelta, PartitionRegistration};
use ottla_net::MemoryPool;
use ottla_replica::count_partitions_with_late_transactions;

pub use controller::register_controller;
pub use process::register_process;

/// The values of Kafka's `BrokerState` metric.
const RUNNING: i64 = 3;
const STOPPING: i64 = 7;

pub fn register_broker(broker: &Arc<Broker>, frames: MemoryPool, draining: Arc<AtomicBool>) {
    let metrics = broker.metrics.clone();
    let id = broker.id;
    broker.applied_metadata.subscribe(move |delta: &MetadataDelta| {
        // The first delta replays the existing image, so it has no changes to count.
        if !delta.is_initial() {
            let changes = delta
                .changed_partitions()
                .filter_map(|change| Some((change.before?, change.after)));
            let is_active = |id| delta.after.broker(id).is_some_and(|it| it.is_active());
            for (before, after) in changes {
                count_change(&metrics, id, before, after, &is_active);
            }
        }
    });
    // The broker owns the metrics, so a strong reference would be a cycle.
    let weak = Arc::downgrade(broker);
    broker.metrics.on_scrape(move |page| {
        let Some(broker) = weak.upgrade() else { return };
        let is_stopping = draining.load(Ordering::Relaxed);
        page.put(ScrapedMetric::BrokerState, if is_stopping { STOPPING } else { RUNNING });
        page.put(ScrapedMetric::RequestMemory, frames.used_bytes());
        page.put(ScrapedMetric::MemoryCeilingReached, u8::from(broker.headroom.is_refusing()));
        page.put(ScrapedMetric::RegistryLoadFailed, u8::from(broker.registry_failure().is_some()));
        let timeout_ms = broker.config.load().txn.max_timeout_ms;
        let now_ms = broker.env.clock.wall_ms();
        let late =
            count_partitions_with_late_transactions(&broker.replicas.topics, timeout_ms, now_ms);
        page.put(ScrapedMetric::LateTransactions, late);
        measure_metadata(page, &broker);
        broker.client_metrics.write_metrics(page, broker.env.clock.now());
        broker.request_counters.report_metrics(page);
        broker.groups.count_groups().write_metrics(page);
        broker.share_persister.coordinator().write_metrics(page);
    });
}

/// As in Kafka, a shrink counts only if the leader has dropped a follower. The controller removes
/// those that stop, are fenced or are reassigned.
fn count_change(
    metrics: &Metrics,
    id: BrokerId,
    before: &PartitionRegistration,
    after: &PartitionRegistration,
    is_active: &dyn Fn(BrokerId) -> bool,
) {
    if before.leader == Some(id) && after.leader == Some(id) {
        let is_dropped = |id: &BrokerId| {
            !after.isr.contains(id) && after.replicas.contains(id) && is_active(*id)
        };
        metrics.isr_shrinks.inc_by(before.isr.iter().any(is_dropped).into());
        metrics.isr_expands.inc_by(after.isr.iter().any(|id| !before.isr.contains(id)).into());
    }
}

fn measure_metadata(page: &mut MetricsPage, broker: &Broker) {
    let image = broker.image();
    let is_reassigning = |partition: &PartitionRegistration| {
        partition.leader == Some(broker.id) && partition.is_reassigning()
    };
    page.put(ScrapedMetric::Reassigning, count_partitions(&image, &is_reassigning));
    page.put(ScrapedMetric::MetadataAppliedOffset, image.end_offset - 1);
    if broker.local_controller.is_some() {
        return;
    }
    // A broker without a controller receives only committed records, and applies them at once.
    let leader = broker.controller.leader().borrow().clone();
    let state = if leader.node_id.is_some() { "observer" } else { "unattached" };
    measure_leader(page, state, leader.node_id, leader.epoch);
    page.put(ScrapedMetric::QuorumHighWatermark, image.end_offset);
    page.put(ScrapedMetric::QuorumEndOffset, image.end_offset);
    page.put(ScrapedMetric::MetadataVersion, image.feature_level("metadata.version"));
}

fn measure_leader(page: &mut MetricsPage, state: &str, leader: Option<i32>, epoch: i32) {
    page.put_labelled(ScrapedMetric::QuorumState, &[state], 1);
    page.put(ScrapedMetric::QuorumLeader, leader.unwrap_or(-1));
    page.put(ScrapedMetric::CurrentController, leader.unwrap_or(-1));
    page.put(ScrapedMetric::QuorumEpoch, epoch);
}

fn count_partitions(image: &Image, predicate: &dyn Fn(&PartitionRegistration) -> bool) -> usize {
    let partitions = image.topics().iter().flat_map(|topic| topic.partitions.values());
    partitions.filter(|partition| predicate(partition)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_of_in_sync_replicas_are_counted() {
        let led = |leader, isr: &[i32]| PartitionRegistration {
            leader: Some(BrokerId(leader)),
            replicas: [1, 2, 3].map(BrokerId).into_iter().collect(),
            isr: isr.iter().copied().map(BrokerId).collect(),
            ..PartitionRegistration::default()
        };
        for (after, expected) in [
            (led(1, &[2, 1]), [0, 0]),
            (led(1, &[1]), [1, 0]),
            (led(1, &[1, 2, 3]), [0, 1]),
            (led(2, &[2]), [0, 0]),
        ] {
            let metrics = Metrics::new();
            count_change(&metrics, BrokerId(1), &led(1, &[1, 2]), &after, &|_| true);
            let counters = [metrics.isr_shrinks, metrics.isr_expands];
            assert_eq!(counters.map(|counter| counter.get()), expected, "{after:?}");
        }

        let metrics = Metrics::new();
        count_change(&metrics, BrokerId(1), &led(1, &[1, 2]), &led(1, &[1]), &|_| false);
        assert_eq!(metrics.isr_shrinks.get(), 0, "the follower is stopping");
    }
}

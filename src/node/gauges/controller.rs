//! The metrics of a controller and of its member of the quorum. As in Kafka, a standby controller
//! reports the cluster too, and a broker without the controller role does not.

use std::sync::Arc;

use ottla_base::machine::Journal as _;
use ottla_base::telemetry::{Metrics, MetricsPage, ScrapedMetric};
use ottla_broker::ControllerApis;
use ottla_metadata::{Image, MetadataDelta, PartitionRegistration};
use ottla_quorum::ReplicaDescription;

/// The values of Kafka's `BrokerRegistrationState` metric.
const FENCED: u8 = 10;
const IN_CONTROLLED_SHUTDOWN: u8 = 20;
const ACTIVE: u8 = 30;

pub fn register_controller(metrics: &Metrics, apis: &Arc<ControllerApis>) {
    let unclean_elections = metrics.unclean_elections.clone();
    let elr_elections = metrics.elr_elections.clone();
    apis.committed_metadata.subscribe(move |delta: &MetadataDelta| {
        // The first delta replays the existing image, so it has no changes to count.
        if !delta.is_initial() {
            let unclean = delta.changed_partitions().filter(|change| {
                change.before.is_some_and(|before| is_unclean_election(before, change.after))
            });
            unclean_elections.inc_by(unclean.count() as u64);
            let from_elr = delta.changed_partitions().filter(|change| {
                let elected = change.before.zip(change.after.leader);
                elected.is_some_and(|(before, leader)| before.elr.contains(&leader))
            });
            elr_elections.inc_by(from_elr.count() as u64);
        }
    });
    // A scrape must not keep a stopped controller and its files alive.
    let weak = Arc::downgrade(apis);
    metrics.on_scrape(move |page| {
        let Some(apis) = weak.upgrade() else { return };
        let image = apis.committed_metadata.image();
        measure_brokers(page, &image);
        measure_partitions(page, &image);
        measure_quorum(page, &apis);
        page.put(ScrapedMetric::ControllerAppliedOffset, image.end_offset - 1);
        page.put(ScrapedMetric::MetadataVersion, image.feature_level("metadata.version"));
        page.put(ScrapedMetric::TimedOutHeartbeats, apis.handle.expired_session_count());
        if !apis.config.load().node.has_broker_role() {
            apis.request_counters.report_metrics(page);
        }
    });
}

/// Whether the new leader may lack committed records. A sole replica has all that there are.
fn is_unclean_election(before: &PartitionRegistration, after: &PartitionRegistration) -> bool {
    after.replicas.len() > 1 && after.leader.is_some_and(|id| !before.is_electable(id))
}

fn measure_brokers(page: &mut MetricsPage, image: &Image) {
    let alive = image.alive_brokers().count();
    page.put(ScrapedMetric::ActiveBrokers, alive);
    page.put(ScrapedMetric::FencedBrokers, image.brokers().count() - alive);
    let leaving = image.brokers().filter(|broker| broker.in_controlled_shutdown).count();
    page.put(ScrapedMetric::ControlledShutdownBrokers, leaving);
    for broker in image.brokers() {
        let state = match (broker.is_fenced, broker.in_controlled_shutdown) {
            (true, _) => FENCED,
            (false, true) => IN_CONTROLLED_SHUTDOWN,
            (false, false) => ACTIVE,
        };
        page.put_labelled(ScrapedMetric::BrokerRegistrationState, &[&broker.id.to_string()], state);
    }
}

fn measure_partitions(page: &mut MetricsPage, image: &Image) {
    let count = |predicate: &dyn Fn(&PartitionRegistration) -> bool| {
        super::count_partitions(image, predicate)
    };
    page.put(ScrapedMetric::Topics, image.topics().len());
    page.put(ScrapedMetric::ClusterPartitions, count(&|_| true));
    page.put(ScrapedMetric::OfflinePartitions, count(&|partition| partition.leader.is_none()));
    let imbalance = count(&|partition| partition.leader.as_ref() != partition.replicas.first());
    page.put(ScrapedMetric::PreferredReplicaImbalance, imbalance);
}

fn measure_quorum(page: &mut MetricsPage, apis: &ControllerApis) {
    let quorum = apis.quorum.describe();
    let is_this_node = |voter: &ReplicaDescription| voter.key.node_id == apis.id.0;
    let state = match quorum.leader_id {
        _ if quorum.is_leader => "leader",
        None => "unattached",
        Some(_) if quorum.voters.iter().any(is_this_node) => "follower",
        Some(_) => "observer",
    };
    super::measure_leader(page, state, quorum.leader_id, quorum.epoch);
    let high_watermark = apis.quorum.high_watermark();
    // Only a leader knows the offsets of uncommitted records.
    let end_offset = if quorum.is_leader { apis.quorum.end_offset() } else { high_watermark };
    page.put(ScrapedMetric::ActiveController, u8::from(quorum.is_leader));
    page.put(ScrapedMetric::QuorumHighWatermark, high_watermark);
    page.put(ScrapedMetric::QuorumEndOffset, end_offset);
    page.put(ScrapedMetric::MetadataCommittedOffset, high_watermark - 1);
    page.put(ScrapedMetric::QuorumVoters, quorum.voters.len());
    if quorum.is_leader {
        page.put(ScrapedMetric::QuorumObservers, quorum.observers.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::common::BrokerId;

    #[test]
    fn an_election_is_unclean_if_another_replica_may_have_more_records() {
        let before = PartitionRegistration {
            isr: vec![BrokerId(1)],
            elr: vec![BrokerId(2)],
            ..PartitionRegistration::default()
        };
        for (leader, replicas, is_unclean) in
            [(1, 1..=3, false), (2, 1..=3, false), (3, 1..=3, true), (3, 3..=3, false)]
        {
            let after = PartitionRegistration {
                leader: Some(BrokerId(leader)),
                replicas: replicas.map(BrokerId).collect(),
                ..PartitionRegistration::default()
            };
            assert_eq!(is_unclean_election(&before, &after), is_unclean, "{after:?}");
        }
    }
}

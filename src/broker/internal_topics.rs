//! Gives the coordinators' topics three replicas where there are three brokers, unless the operator
//! has set their replication factor (decision D19).

use std::sync::Arc;
use std::time::Duration;

use super::Broker;
use super::convert::wire_str;
use super::forwarding::forward;
use super::handlers::Call;
use ottla_base::common::BrokerId;
use ottla_config::BrokerConfig;
use ottla_metadata::{
    ConfigResourceType, GROUP_TOPIC, Image, PartitionRegistration, SCHEMAS_TOPIC, SHARE_TOPIC,
    TXN_TOPIC, TopicImage,
};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::reassignments::{ReassignablePartition, ReassignableTopic};
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, IncrementalAlterConfigsRequest,
};

const FACTOR: usize = 3;
pub(super) const MIN_ISR_KEY: &str = "min.insync.replicas";
/// The pause after a request, so that one that keeps failing does not occupy the controller.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The replication factor that the internal topic `name` should have now, or `None` if it is set.
pub(super) fn automatic_factor(name: &str, config: &BrokerConfig, image: &Image) -> Option<usize> {
    let key = match name {
        GROUP_TOPIC => "offsets.topic.replication.factor",
        SCHEMAS_TOPIC if config.ottla.registry => "offsets.topic.replication.factor",
        TXN_TOPIC => "transaction.state.log.replication.factor",
        SHARE_TOPIC => "share.coordinator.state.topic.replication.factor",
        _ => return None,
    };
    let is_automatic = image.has_replication() && !config.is_explicit(key);
    is_automatic.then(|| usable_brokers(image).len().clamp(1, FACTOR))
}

/// The `min.insync.replicas` that the topic `name` should have with `factor` automatic replicas, or
/// `None` to leave it. This is Kafka's default, which needs three replicas to survive the loss of one.
pub(super) fn automatic_min_isr(
    name: &str,
    factor: usize,
    config: &BrokerConfig,
) -> Option<&'static str> {
    let key = match name {
        TXN_TOPIC => "transaction.state.log.min.isr",
        SHARE_TOPIC => "share.coordinator.state.topic.min.isr",
        _ => return None,
    };
    (!config.is_explicit(key) && factor >= FACTOR).then_some("2")
}

fn usable_brokers(image: &Image) -> Vec<BrokerId> {
    let usable = image.brokers().filter(|broker| broker.is_active() && !broker.is_cordoned());
    let marks = image.node_marks();
    usable.map(|broker| broker.id).filter(|id| !marks.is_retired(*id)).collect()
}

fn has_grown(topic: &TopicImage) -> bool {
    topic.partitions.values().all(|it| it.replicas.len() - it.adding_replicas.len() >= FACTOR)
}

impl Broker {
    /// Adds replicas to the internal partitions that this broker leads, until the future is dropped.
    pub async fn grow_internal_topics(self: Arc<Self>) {
        let mut applied = self.applied_metadata.applied_offset();
        let mut seen_growths = [(TXN_TOPIC, false), (SHARE_TOPIC, false)];
        loop {
            let plans = seen_growths.each_mut().map(|(name, seen)| self.plan_min_isr(name, seen));
            if let Some(request) = plans.into_iter().flatten().next() {
                forward(&self, &Call::internal(request, 1)).await;
                self.env.clock.sleep(RETRY_PAUSE).await;
                continue;
            }
            let topics = [GROUP_TOPIC, TXN_TOPIC, SHARE_TOPIC, SCHEMAS_TOPIC]
                .into_iter()
                .filter_map(|name| self.plan_growth(name));
            let topics: Vec<_> = topics.collect();
            if topics.is_empty() {
                // The sender lives in `self`, so waiting cannot fail.
                let _ = applied.changed().await;
                continue;
            }
            let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
            // The next image tells what has become of it.
            forward(&self, &Call::internal(request, 0)).await;
            self.env.clock.sleep(RETRY_PAUSE).await;
        }
    }

    /// Raises the minimum ISR of the topic `name` when that has grown. A minimum of 1 on a
    /// topic that this broker has not seen growing with it is an operator's choice. All brokers keep
    /// track, because any may lead the first partition by then.
    fn plan_min_isr(
        &self,
        name: &str,
        has_seen_growth: &mut bool,
    ) -> Option<IncrementalAlterConfigsRequest> {
        let image = self.image();
        let topic = image.topic(name)?;
        let min_isr = image.topic_configs(name).and_then(|configs| configs.get(MIN_ISR_KEY));
        if min_isr.is_none_or(|value| value != "1") {
            *has_seen_growth = false;
            return None;
        }
        if !has_grown(topic) {
            *has_seen_growth = true;
            return None;
        }
        if !*has_seen_growth || topic.partition(0)?.leader != Some(self.id) {
            return None;
        }
        let config = self.config.load();
        let factor = automatic_factor(name, &config, &image)?;
        let value = automatic_min_isr(name, factor, &config)?;
        let edit = AlterableConfig::default()
            .with_name(wire_str(MIN_ISR_KEY))
            .with_value(Some(wire_str(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(ConfigResourceType::Topic as i8)
            .with_resource_name(wire_str(name))
            .with_configs(vec![edit]);
        Some(IncrementalAlterConfigsRequest::default().with_resources(vec![resource]))
    }

    fn plan_growth(&self, name: &str) -> Option<ReassignableTopic> {
        let image = self.image();
        let topic = image.topic(name)?;
        if !image.has_several_brokers() || has_grown(topic) {
            return None;
        }
        let factor = automatic_factor(name, &self.config.load(), &image)?;
        let partitions = topic.partitions.iter().filter_map(|(index, partition)| {
            let is_due = partition.leader == Some(self.id)
                && partition.replicas.len() < factor
                && !partition.is_reassigning();
            let replicas = is_due.then(|| grown_replicas(&image, *index, partition, factor))?;
            Some(ReassignablePartition { partition_index: *index, replicas: Some(replicas) })
        });
        let partitions: Vec<_> = partitions.collect();
        (!partitions.is_empty()).then(|| ReassignableTopic { name: wire_str(name), partitions })
    }
}

/// Adds brokers from racks that have no replica yet first, and for each partition other ones.
fn grown_replicas(
    image: &Image,
    index: i32,
    partition: &PartitionRegistration,
    factor: usize,
) -> Vec<i32> {
    let rack = |id: BrokerId| image.broker(id).and_then(|broker| broker.rack.as_deref());
    let mut candidates = usable_brokers(image);
    candidates.retain(|id| !partition.replicas.contains(id));
    let start = index as usize % candidates.len().max(1);
    candidates.rotate_left(start);
    let mut replicas = partition.replicas.clone();
    while replicas.len() < factor && !candidates.is_empty() {
        let is_in_new_rack = |id: &BrokerId| replicas.iter().all(|other| rack(*other) != rack(*id));
        let position = candidates.iter().position(is_in_new_rack).unwrap_or(0);
        replicas.push(candidates.remove(position));
    }
    replicas.into_iter().map(|id| id.0).collect()
}

//! Gives topics three replicas as brokers join, unless somebody has chosen their number (D19). The
//! coordinators' topics go by this broker's settings, and the others by their `wanted_replicas`.

use std::sync::Arc;
use std::time::Duration;

use super::Broker;
use super::convert::wire_str;
use super::forwarding::forward;
use super::handlers::Call;
use ottla_base::common::BrokerId;
use ottla_config::BrokerConfig;
use ottla_metadata::{
    ConfigResourceType, DEFAULT_REPLICATION_FACTOR, GROUP_TOPIC, Image, MIN_ISR_KEY, SCHEMAS_TOPIC,
    SHARE_TOPIC, TXN_TOPIC, TopicImage,
};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::reassignments::{ReassignablePartition, ReassignableTopic};
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, IncrementalAlterConfigsRequest,
};

const FACTOR: usize = DEFAULT_REPLICATION_FACTOR as usize;
/// The pause after each look at all partitions, so that neither that nor a request that keeps failing
/// occupies a node.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// This many reassignments fit one batch of the metadata log.
const PARTITIONS_PER_REQUEST_MAX: usize = 1_000;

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
    let is_throwaway = image.is_throwaway();
    let usable = image.brokers().filter(|broker| {
        broker.is_active() && !broker.is_cordoned() && broker.is_throwaway() == is_throwaway
    });
    let marks = image.node_marks();
    usable.map(|broker| broker.id).filter(|id| !marks.is_retired(*id)).collect()
}

fn has_grown(topic: &TopicImage) -> bool {
    topic.partitions.values().all(|it| it.replicas.len() - it.adding_replicas.len() >= FACTOR)
}

impl Broker {
    /// Adds replicas to the partitions that this broker leads, until the future is dropped.
    pub async fn grow_topics(self: Arc<Self>) {
        let mut applied = self.applied_metadata.applied_offset();
        let mut seen_growths = [(TXN_TOPIC, false), (SHARE_TOPIC, false)];
        loop {
            let plans = seen_growths.each_mut().map(|(name, seen)| self.plan_min_isr(name, seen));
            if let Some(request) = plans.into_iter().flatten().next() {
                forward(&self, &Call::internal(request, 1)).await;
                self.env.clock.sleep(RETRY_PAUSE).await;
                continue;
            }
            let topics = self.plan_growth();
            if topics.is_empty() {
                self.env.clock.sleep(RETRY_PAUSE).await;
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

    fn plan_growth(&self) -> Vec<ReassignableTopic> {
        let (image, config) = (self.image(), self.config.load());
        let brokers = usable_brokers(&image);
        let mut room = if brokers.len() > 1 { PARTITIONS_PER_REQUEST_MAX } else { 0 };
        let topics = image.topics().iter().filter_map(|topic| {
            let internal_factor = automatic_factor(&topic.name, &config, &image);
            let partitions = topic.partitions.iter().filter_map(|(index, partition)| {
                let factor = internal_factor.unwrap_or(partition.wanted_replicas as usize);
                // A replica that is still being added may never catch up, so the next does not wait.
                let is_due = partition.leader == Some(self.id)
                    && partition.replicas.len() < factor
                    && partition.removing_replicas.is_empty()
                    && brokers.iter().any(|id| !partition.replicas.contains(id));
                let replicas = is_due.then(|| grown_replicas(&image, topic, *index, factor))?;
                Some(ReassignablePartition { partition_index: *index, replicas: Some(replicas) })
            });
            let partitions = Vec::from_iter(partitions.take(room));
            room -= partitions.len();
            (!partitions.is_empty())
                .then(|| ReassignableTopic { name: wire_str(&topic.name), partitions })
        });
        topics.collect()
    }
}

/// Adds brokers from racks that have no replica yet first, and for each partition other ones.
fn grown_replicas(image: &Image, topic: &TopicImage, index: i32, factor: usize) -> Vec<i32> {
    let partition = &topic.partitions[&index];
    let rack = |id: BrokerId| image.broker(id).and_then(|broker| broker.rack.as_deref());
    let mut candidates = usable_brokers(image);
    candidates.retain(|id| !partition.replicas.contains(id));
    // Topics of one partition must not all go to the same brokers.
    let start = (usize::from(topic.id.0.as_bytes()[0]) + index as usize) % candidates.len().max(1);
    candidates.rotate_left(start);
    let mut replicas = partition.replicas.clone();
    while replicas.len() < factor && !candidates.is_empty() {
        let is_in_new_rack = |id: &BrokerId| replicas.iter().all(|other| rack(*other) != rack(*id));
        let position = candidates.iter().position(is_in_new_rack).unwrap_or(0);
        replicas.push(candidates.remove(position));
    }
    replicas.into_iter().map(|id| id.0).collect()
}

//! `kafka-topics --describe`: prints topics and their partitions.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponsePartition as PartitionState;
use kafka_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, DescribeTopicPartitionsRequest};

use super::{HEALTH_FILTERS, existing_topics, visible_topics};
use crate::admin::{
    Admin, ConfigEntry, Reassignments, RequestTarget, ResourceType, Topics, topic_name,
};
use crate::options::Options;
use crate::{Exception, Output, ToolError, ToolResult, java};
use ottla_base::common::{TopicPartition, format_uuid, parse_uuid};
use ottla_config::ConfigSource;

/// The details needed to print partitions, beyond those in the Metadata response.
struct TopicReport<'a> {
    options: &'a Options,
    live_brokers: Vec<i32>,
    /// The source of eligible leader replicas. Empty with `--topic-id`, where Kafka's tool omits
    /// them.
    states: BTreeMap<TopicPartition, PartitionState>,
    reassignments: Reassignments,
}

pub(super) fn describe(options: &Options, admin: &mut Admin, out: &mut Output) -> ToolResult {
    let (topics, states) = match topic_by_id(options, admin)? {
        Some(topics) => (topics, BTreeMap::new()),
        None => {
            let topics = existing_topics(options, admin)?;
            let page_size = options.number("partition-size-limit-per-response")?.unwrap_or(2000);
            let states = default_if_unavailable(partition_states(admin, &topics, page_size))?;
            (topics, states)
        }
    };
    let report = TopicReport {
        options,
        live_brokers: admin.cluster()?.nodes.iter().map(|node| node.id).collect(),
        states,
        reassignments: default_if_unavailable(admin.reassignments())?,
    };
    let mut names: Vec<&str> = topics.keys().map(String::as_str).collect();
    java::sort_in_sized_hash_order(&mut names, topics.len(), |name| java::string_hash(name));
    for (name, configs) in names.iter().zip(admin.describe_configs(ResourceType::Topic, &names)?) {
        report.print_topic(name, &topics[*name], configs?, out)?;
    }
    Ok(())
}

/// `None` unless a `--topic-id` other than zero is given.
fn topic_by_id(options: &Options, admin: &mut Admin) -> ToolResult<Option<Topics>> {
    let Some(text) = options.value("topic-id")? else { return Ok(None) };
    let id = parse_uuid(text).map_err(ToolError::illegal_argument)?;
    if id.is_nil() {
        return Ok(None);
    }
    let mut topics = visible_topics(options, admin)?;
    topics.retain(|_, topic| topic.topic_id == id);
    if topics.is_empty() && !options.has("if-exists") {
        let message = format!("TopicId '{}' does not exist as expected", format_uuid(id));
        return Err(ToolError::illegal_argument(message));
    }
    Ok(Some(topics))
}

fn partition_states(
    admin: &mut Admin,
    topics: &Topics,
    page_size: i32,
) -> Result<BTreeMap<TopicPartition, PartitionState>, Exception> {
    let names = topics.keys().map(|name| TopicRequest::default().with_name(topic_name(name)));
    let mut request = DescribeTopicPartitionsRequest::default()
        .with_topics(names.collect())
        .with_response_partition_limit(page_size.max(1));
    let mut states = BTreeMap::new();
    while !request.topics.is_empty() {
        let response = admin.call(RequestTarget::Any, &request)?;
        for topic in response.topics {
            Exception::check(topic.error_code, None)?;
            let name = topic.name.unwrap_or_default();
            for state in topic.partitions {
                states.insert(TopicPartition::new(name.as_str(), state.partition_index), state);
            }
        }
        let Some(next) = response.next_cursor else { break };
        request.topics.retain(|topic| topic.name >= next.topic_name);
        let cursor = Cursor::default().with_topic_name(next.topic_name);
        request.cursor = Some(cursor.with_partition_index(next.partition_index));
    }
    Ok(states)
}

/// Omits details whose API the broker lacks or the user is not authorized to call.
fn default_if_unavailable<T: Default>(result: Result<T, Exception>) -> Result<T, Exception> {
    result.or_else(|error| if error.is_api_unavailable() { Ok(T::default()) } else { Err(error) })
}

impl TopicReport<'_> {
    fn print_topic(
        &self,
        name: &str,
        topic: &MetadataResponseTopic,
        mut configs: Vec<ConfigEntry>,
        out: &mut Output,
    ) -> ToolResult {
        let min_isr = configs.iter().find(|entry| entry.name.as_str() == "min.insync.replicas");
        let min_isr = min_isr.and_then(|entry| entry.value.as_ref()?.parse().ok()).unwrap_or(1);
        java::sort_in_hash_order(&mut configs, |entry| java::string_hash(&entry.name));
        configs.retain(|entry| entry.config_source != ConfigSource::Default as i8);

        let is_unfiltered = self.options.count(HEALTH_FILTERS) == 0;
        let only_overrides = self.options.has("topics-with-overrides");
        if is_unfiltered && !(only_overrides && configs.is_empty()) {
            write!(out, "Topic: {name}")?;
            if !topic.topic_id.is_nil() {
                write!(out, "\tTopicId: {}", format_uuid(topic.topic_id))?;
            }
            let count = topic.partitions.len();
            let factor = topic.partitions.first().map_or(0, |it| self.replication_factor(name, it));
            let setting =
                |it: &ConfigEntry| format!("{}={}", it.name, it.value.as_deref().unwrap_or("null"));
            let configs = java::join(configs.iter().map(setting), ",");
            writeln!(
                out,
                "\tPartitionCount: {count}\tReplicationFactor: {factor}\tConfigs: {configs}"
            )?;
        }
        for partition in &topic.partitions {
            if !only_overrides && (is_unfiltered || self.is_reported(name, partition, min_isr)) {
                self.print_partition(name, partition, out)?;
            }
        }
        Ok(())
    }

    fn is_reported(
        &self,
        topic: &str,
        partition: &MetadataResponsePartition,
        min_isr: usize,
    ) -> bool {
        let has = |option| self.options.has(option);
        let in_sync = partition.isr_nodes.len();
        let is_leaderless = self.leader(partition).is_none();
        (has("under-replicated-partitions") && in_sync < self.replication_factor(topic, partition))
            || (has("under-min-isr-partitions") && (is_leaderless || in_sync < min_isr))
            || (has("at-min-isr-partitions") && in_sync == min_isr)
            || (has("unavailable-partitions") && is_leaderless)
    }

    fn leader(&self, partition: &MetadataResponsePartition) -> Option<i32> {
        Some(partition.leader_id.0).filter(|id| self.live_brokers.contains(id))
    }

    /// Replicas that a reassignment is still adding do not count.
    fn replication_factor(&self, topic: &str, partition: &MetadataResponsePartition) -> usize {
        let reassignment =
            self.reassignments.get(&TopicPartition::new(topic, partition.partition_index));
        let is_new = |id| reassignment.is_some_and(|it| it.adding_replicas.contains(id));
        partition.replica_nodes.iter().filter(|id| !is_new(*id)).count()
    }

    fn print_partition(
        &self,
        topic: &str,
        partition: &MetadataResponsePartition,
        out: &mut Output,
    ) -> ToolResult {
        let key = TopicPartition::new(topic, partition.partition_index);
        let leader = self.leader(partition).map_or("none".to_owned(), |id| id.to_string());
        write!(out, "\tTopic: {topic}\tPartition: {}\tLeader: {leader}", key.partition)?;
        write!(out, "\tReplicas: {}", format_ids(&partition.replica_nodes))?;
        write!(out, "\tIsr: {}", format_ids(&partition.isr_nodes))?;
        if let Some(reassignment) = self.reassignments.get(&key) {
            write!(out, "\tAdding Replicas: {}", format_ids(&reassignment.adding_replicas))?;
            write!(out, "\tRemoving Replicas: {}", format_ids(&reassignment.removing_replicas))?;
        }
        let Some(state) = self.states.get(&key) else {
            return writeln!(out, "\tElr: N/A\tLastKnownElr: N/A");
        };
        write!(out, "\tElr: {}", format_ids(state.eligible_leader_replicas.iter().flatten()))?;
        writeln!(out, "\tLastKnownElr: {}", format_ids(state.last_known_elr.iter().flatten()))
    }
}

fn format_ids<'a>(brokers: impl IntoIterator<Item = &'a BrokerId>) -> String {
    java::join(brokers.into_iter().map(|broker| broker.0), ",")
}

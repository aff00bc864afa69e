//! Which partitions the console consumer reads, and where it starts in them.
//!
//! Java's consumer commits its position in every partition, and librdkafka only where it has read a
//! record. A group that started at the end would then miss what arrives before its next run. So the
//! first positions are looked up here, and handed to librdkafka to be committed.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo, Timestamp};
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext, RebalanceProtocol};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::types::RDKafkaRespErr;
use rdkafka::{Offset, TopicPartitionList};
use regex::Regex;

use super::options::ConsumerSource;
use crate::client::ClientError;
use crate::client::properties::ClientProperties;
use crate::console::monitor::{ClientMonitor, exception};
use crate::console::{log, metadata};
use crate::{Exception, ToolResult};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const INTERNAL_TOPICS: &[&str] =
    &["__consumer_offsets", "__transaction_state", "__share_group_state"];

pub type ConsoleConsumer = BaseConsumer<ClientMonitor<ConsumerPolicy>>;

pub struct ConsumerPolicy {
    pub commits: bool,
    /// The lookups to try in order for a partition with no committed offset. A numeric offset is a
    /// timestamp.
    resets: Vec<Offset>,
    excludes_internal_topics: bool,
    metadata_max_age: Duration,
}

impl ConsumerPolicy {
    pub fn new(properties: &ClientProperties) -> ToolResult<Self> {
        let resets = match properties.get("auto.offset.reset").unwrap_or("latest") {
            "earliest" => vec![Offset::Beginning],
            "latest" => vec![Offset::End],
            "none" => Vec::new(),
            other => {
                let reason = "The value must be either 'earliest', 'latest', 'none' or of the \
                              format 'by_duration:<PnDTnHnMn.nS.>'.";
                let invalid = || ClientError::invalid_value("auto.offset.reset", other, reason);
                vec![Offset::Offset(start_time(other).ok_or_else(invalid)?), Offset::End]
            }
        };
        Ok(Self {
            commits: properties.flag("enable.auto.commit").unwrap_or(true),
            resets,
            excludes_internal_topics: properties.flag("exclude.internal.topics").unwrap_or(true),
            metadata_max_age: metadata::max_age(properties)?,
        })
    }
}

fn start_time(reset: &str) -> Option<i64> {
    let span: Span = reset.strip_prefix("by_duration:")?.parse().ok()?;
    let age = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    let age = i64::try_from(age.as_millis()).ok().filter(|age| *age >= 0)?;
    Some((Timestamp::now().as_millisecond() - age).max(0))
}

/// Blocks until the topic exists. For a pattern it looks for new topics until the process ends.
pub fn subscribe(consumer: &ConsoleConsumer, source: &ConsumerSource) -> Result<(), Exception> {
    let result = match source {
        ConsumerSource::Topic(topic) => {
            metadata::await_partitions(consumer.client(), topic)?;
            consumer.subscribe(&[topic])
        }
        ConsumerSource::Partition { topic, partition, offset } => {
            if !metadata::await_partitions(consumer.client(), topic)?.contains(partition) {
                log("WARN", format!("{topic}-{partition} does not exist or has no leader."));
            }
            let mut partitions = TopicPartitionList::new();
            partitions
                .add_partition_offset(topic, *partition, *offset)
                .and_then(|()| consumer.assign(&partitions))
        }
        ConsumerSource::Pattern(pattern) => follow_pattern(consumer, pattern),
    };
    result.map_err(|error| exception(&error))
}

/// Matches topic names here, because librdkafka's patterns use a different dialect from Java's and
/// also match internal topics.
fn follow_pattern(consumer: &ConsoleConsumer, pattern: &Regex) -> KafkaResult<()> {
    let policy = &consumer.context().role;
    let is_hidden = |name: &str| policy.excludes_internal_topics && INTERNAL_TOPICS.contains(&name);
    let mut subscription: Vec<String> = Vec::new();
    loop {
        let metadata = metadata::fetch(consumer.client(), None);
        let mut names: Vec<&str> = metadata.topics().iter().map(|topic| topic.name()).collect();
        names.retain(|name| pattern.is_match(name) && !is_hidden(name));
        names.sort_unstable();
        if names != subscription {
            match names[..] {
                [] => consumer.unsubscribe(),
                _ => consumer.subscribe(&names)?,
            }
            subscription = names.into_iter().map(str::to_owned).collect();
        }
        std::thread::sleep(policy.metadata_max_age);
    }
}

impl ConsumerContext for ClientMonitor<ConsumerPolicy> {
    fn rebalance(
        &self,
        consumer: &ConsoleConsumer,
        event: RDKafkaRespErr,
        partitions: &mut TopicPartitionList,
    ) {
        let is_incremental =
            matches!(consumer.rebalance_protocol(), RebalanceProtocol::Cooperative);
        let result = if event == RDKafkaRespErr::RD_KAFKA_RESP_ERR__ASSIGN_PARTITIONS {
            // If the lookup fails, librdkafka keeps retrying on its own.
            let positions =
                initial_positions(consumer, partitions).unwrap_or_else(|_| partitions.clone());
            let result = if is_incremental {
                consumer.incremental_assign(&positions)
            } else {
                consumer.assign(&positions)
            };
            store_positions(consumer, &positions);
            result
        } else if is_incremental {
            consumer.incremental_unassign(partitions)
        } else {
            consumer.unassign()
        };
        if let Err(error) = result {
            self.fail(exception(&error));
        }
    }

    fn commit_callback(&self, result: KafkaResult<()>, _: &TopicPartitionList) {
        match result {
            Ok(()) | Err(KafkaError::ConsumerCommit(RDKafkaErrorCode::NoOffset)) => {}
            Err(error) => log("WARN", format!("Offset commit failed: {}", exception(&error))),
        }
    }
}

fn initial_positions(
    consumer: &ConsoleConsumer,
    partitions: &TopicPartitionList,
) -> KafkaResult<TopicPartitionList> {
    let mut positions = consumer.committed_offsets(partitions.clone(), LOOKUP_TIMEOUT)?;
    for reset in &consumer.context().role.resets {
        let mut queries = TopicPartitionList::new();
        for position in positions.elements() {
            position.error()?;
            if position.offset() == Offset::Invalid {
                queries.add_partition_offset(position.topic(), position.partition(), *reset)?;
            }
        }
        if queries.count() == 0 {
            break;
        }
        for result in consumer.offsets_for_times(queries, LOOKUP_TIMEOUT)?.elements() {
            result.error()?;
            if let offset @ Offset::Offset(_) = result.offset() {
                positions.set_partition_offset(result.topic(), result.partition(), offset)?;
            }
        }
    }
    Ok(positions)
}

/// Stores the resolved positions for the next commit.
pub fn store_positions(consumer: &ConsoleConsumer, positions: &TopicPartitionList) {
    let mut resolved = positions.to_topic_map();
    resolved.retain(|_, offset| matches!(offset, Offset::Offset(_)));
    // This fails only for partitions that were reassigned, which their new owner commits.
    let _ =
        TopicPartitionList::from_topic_map(&resolved).and_then(|it| consumer.store_offsets(&it));
}

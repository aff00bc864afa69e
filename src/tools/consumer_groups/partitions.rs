//! The partitions that `--topic` names, their leaders and the ends of their logs.

use std::collections::{BTreeMap, BTreeSet};

use super::unchecked_call;
use crate::admin::Admin;
use crate::options::Options;
use crate::{Exception, ToolResult, java};
use ottla_base::common::{Offset, TopicPartition};

pub type Offsets = BTreeMap<TopicPartition, Offset>;

/// The values of `--topic`.
#[derive(Default)]
pub struct TopicSelection<'a> {
    /// Explicit partitions, from values such as `orders:0,1`.
    pub partitions: Vec<TopicPartition>,
    pub whole_topics: Vec<&'a str>,
}

impl<'a> TopicSelection<'a> {
    pub fn parse(options: &'a Options) -> ToolResult<Self> {
        let mut selection = Self::default();
        for value in options.values("topic") {
            if !value.contains(':') {
                selection.whole_topics.push(value);
                continue;
            }
            let [topic, indexes] = java::split(value, ':')[..] else {
                return Err(options.usage_error(format!(
                    "Invalid topic arg '{value}', expected topic name and partitions"
                )));
            };
            for index in java::split(indexes, ',') {
                let index = index.parse().map_err(|_| {
                    options.usage_error(format!(
                        "Invalid partition '{index}' specified in topic arg '{value}''"
                    ))
                })?;
                selection.partitions.push(TopicPartition::new(topic, index));
            }
        }
        Ok(selection)
    }
}

/// Every partition of these topics with its leader, if it has one. All topics must exist.
pub fn fetch_leaders<'a>(
    admin: &mut Admin,
    topics: impl IntoIterator<Item = &'a str>,
) -> Result<BTreeMap<TopicPartition, Option<i32>>, Exception> {
    let names = Vec::from_iter(BTreeSet::from_iter(topics));
    let mut leaders = BTreeMap::new();
    for (name, topic) in admin.describe_topics(&names)? {
        Exception::check(topic.error_code, None)?;
        for row in topic.partitions {
            let leader = Some(row.leader_id.0).filter(|id| *id >= 0);
            leaders.insert(TopicPartition::new(name.as_str(), row.partition_index), leader);
        }
    }
    Ok(leaders)
}

/// Looks up the offset at `timestamp` in every partition, and fails if any lookup does.
pub fn offsets_at(
    admin: &mut Admin,
    partitions: &[TopicPartition],
    timestamp: i64,
) -> Result<Offsets, Exception> {
    let offsets = admin.list_offsets(partitions, timestamp).into_iter();
    offsets.map(|(partition, offset)| Ok((partition, offset.map_err(unchecked_call)?))).collect()
}

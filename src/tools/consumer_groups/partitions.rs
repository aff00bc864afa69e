//! The partitions that `--topic` names, their leaders and the ends of their logs.

use std::collections::{BTreeMap, BTreeSet};

use super::{GroupKind, unchecked_call};
use crate::admin::{Admin, partitions_in};
use crate::input::warn_of_failed_topics;
use crate::options::Options;
use crate::{Exception, ToolResult, java};
use ottla_base::common::{IntoBTree, Offset, TopicPartition};

pub type Offsets = BTreeMap<TopicPartition, Offset>;

/// The values of `--topic`.
#[derive(Default)]
pub struct TopicSelection<'a> {
    /// Explicit partitions, from values such as `orders:0,1`.
    pub partitions: Vec<TopicPartition>,
    pub whole_topics: Vec<&'a str>,
}

impl<'a> TopicSelection<'a> {
    pub fn parse(kind: GroupKind, options: &'a Options) -> ToolResult<Self> {
        let mut selection = Self::default();
        for value in options.values(kind.topic_option()) {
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
    let topics = admin.describe_topics(&names)?;
    warn_of_failed_topics(&topics);
    topics.values().try_for_each(|topic| Exception::check(topic.error_code, None))?;
    let leaders = partitions_in(&topics).map(|(partition, it)| (partition, it.leader_id.0));
    Ok(leaders.map(|(partition, id)| (partition, (id >= 0).then_some(id))).into_btree_map())
}

/// Looks up the offset at `timestamp` in every partition, and fails if any lookup does.
pub fn offsets_at(
    admin: &mut Admin,
    partitions: &[TopicPartition],
    timestamp: i64,
) -> Result<Offsets, Exception> {
    let offsets = admin.list_offsets(partitions, timestamp).into_iter();
    offsets
        .map(|(partition, offset)| Ok((partition, offset.map_err(unchecked_call)?)))
        .try_into_btree_map()
}

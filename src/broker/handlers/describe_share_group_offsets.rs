//! DescribeShareGroupOffsets (key 90): the start offsets of share partitions (KIP-932). v1 adds their
//! lag (KIP-1226).

use std::collections::BTreeMap;

use super::{Call, Handler};
use crate::Broker;
use crate::convert::optional_arc_str;
use crate::group_errors::{ErrorFields, default_error, group_error};
use crate::repeats::RepeatBudget;
use crate::share_state::{list_end_offsets, state_error};
use ottla_base::common::{CompactSort, IntoBTree, NO_OFFSET, Offset, TopicId, TopicPartition};
use ottla_coordinator::group::GroupId;
use ottla_coordinator::group::consumer::AssignedTopic;
use ottla_coordinator::share::{
    ShareStateError, ShareStateParams, ShareStateResult, StateOperation,
};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequestGroup as RequestedGroup,
    DescribeShareGroupOffsetsResponseGroup as GroupResult,
    DescribeShareGroupOffsetsResponsePartition as PartitionResult,
    DescribeShareGroupOffsetsResponseTopic as TopicResult,
};
use ottla_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
};
use ottla_protocol::records::share_state::SharePartitionKey;

impl Handler for DescribeShareGroupOffsetsRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let mut groups = Vec::with_capacity(call.request.groups.len());
        let mut budget = RepeatBudget::default();
        for requested in &call.request.groups {
            let result = match budget.admit(&&requested.group_id) {
                Ok(()) => describe_group(broker, requested).await,
                Err(refusal) => Err((refusal.code, optional_arc_str(refusal.message.as_ref()))),
            };
            let mut group = GroupResult::default().with_group_id(requested.group_id.clone());
            match result {
                Ok(topics) => group.topics = topics,
                Err(fields) => (group.error_code, group.error_message) = fields,
            }
            let bytes = group.topics.iter().map(topic_bytes).sum();
            groups.push(budget.charge(&requested.group_id, group, bytes));
        }
        DescribeShareGroupOffsetsResponse::default().with_groups(groups)
    }
}

fn topic_bytes(topic: &TopicResult) -> usize {
    size_of_val(topic) + topic.topic_name.len() + size_of_val(&topic.partitions[..])
}

async fn describe_group(
    broker: &Broker,
    requested: &RequestedGroup,
) -> Result<Vec<TopicResult>, ErrorFields> {
    if !broker.has_share_groups() {
        return Err((ErrorCode::UnsupportedVersion as i16, None));
    }
    let id = &requested.group_id;
    let mut topics = match &requested.topics {
        None => broker.groups.share_partitions(id).await.map_err(|error| group_error(&error))?,
        Some(topics) => Vec::from_iter(topics.iter().map(|topic| AssignedTopic {
            id: broker.image().topics().id(&topic.topic_name).unwrap_or_default(),
            name: topic.topic_name.clone(),
            partitions: topic.partitions.clone(),
        })),
    };
    // As in Kafka, unknown topics come last.
    topics.compact_sort_by_key(|topic| topic.id == TopicId::NONE);
    let summaries = read_summaries(broker, id, &topics).await;
    let end_offsets = list_end_offsets(broker, summaries.keys().cloned().collect()).await;
    Ok(Vec::from_iter(topics.into_iter().map(|topic| {
        let partitions = Vec::from_iter(topic.partitions.iter().map(|&index| {
            let name = TopicPartition::new(topic.name.clone(), index);
            let end_offset = end_offsets.get(&name).copied();
            let end_offset = end_offset.unwrap_or(Err(ErrorCode::LeaderNotAvailable as i16));
            describe_partition(summaries.get(&name), end_offset).with_partition_index(index)
        }));
        TopicResult { topic_name: topic.name, topic_id: topic.id.0, partitions }
    })))
}

/// Reads each partition that exists once.
async fn read_summaries(
    broker: &Broker,
    group_id: &GroupId,
    topics: &[AssignedTopic],
) -> BTreeMap<TopicPartition, ShareStateResult> {
    let (image, mut reads) = (broker.image(), BTreeMap::new());
    for topic in topics.iter().filter(|_| !group_id.is_empty()) {
        let count = image.topics().by_id(topic.id).map_or(0, |it| it.partition_count());
        for &partition in topic.partitions.iter().filter(|it| (0..count).contains(*it)) {
            let key =
                SharePartitionKey { group_id: group_id.clone(), topic_id: topic.id, partition };
            let params = ShareStateParams { key, operation: StateOperation::ReadSummary };
            reads.insert(TopicPartition::new(topic.name.clone(), partition), params);
        }
    }
    let (names, operations): (Vec<_>, Vec<_>) = reads.into_iter().unzip();
    let results = (*broker.share_persister).clone().call_all(operations).await;
    names.into_iter().zip(results).into_btree_map()
}

fn describe_partition(
    summary: Option<&ShareStateResult>,
    end_offset: Result<Offset, i16>,
) -> PartitionResult {
    let mut entry = PartitionResult::default().with_start_offset(NO_OFFSET);
    match summary {
        None | Some(Err(ShareStateError::UnknownPartition)) => {}
        // Kafka says that there is no offset, which would look like a group that has not started.
        Some(Err(error)) => (entry.error_code, entry.error_message) = state_error(*error),
        Some(Ok(stored)) => {
            let (start, finished) =
                (stored.state.start_offset, stored.state.delivery_complete_count);
            (entry.start_offset, entry.leader_epoch) = (start, stored.leader_epoch);
            match end_offset {
                _ if start == NO_OFFSET || finished == -1 => {}
                Ok(end) => entry.lag = end.saturating_sub(start).saturating_sub(finished.into()),
                Err(code) => (entry.error_code, entry.error_message) = default_error(code),
            }
        }
    }
    entry
}

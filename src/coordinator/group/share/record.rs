//! [`ShareChange`], and its conversion to and from Kafka's share group records.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::state::{Share, ShareSubscription, StateTopic, StateTopics};
use crate::group::membership::{CurrentAssignment, GroupChange, GroupEpoch, TargetEpoch};
use crate::group::types::GroupId;
use ottla_base::common::{IntoBTree, TopicId};
use ottla_protocol::records::share_group::{self as stored, ShareGroupRecord};

pub type ShareChange = GroupChange<Share>;

impl ShareChange {
    /// An upper bound on the size of key and value, excluding the group id, without encoding them.
    pub fn size_bytes_max(&self) -> usize {
        const LENGTH_BYTES: usize = 3;
        let topic_bytes = |partition_count: usize| 24 + 4 * partition_count;
        match self {
            Self::Epoch(_) | Self::TargetEpoch(_) | Self::Detail(None) => 0,
            Self::Member(id, None) | Self::Target(id, None) | Self::Current(id, None) => id.len(),
            Self::Member(id, Some(member)) => {
                let texts = [id, &member.client_id, &member.client_host].into_iter();
                let texts = texts.chain(&member.rack_id).chain(member.topics.iter());
                texts.map(|text| LENGTH_BYTES + text.len()).sum()
            }
            Self::Target(id, Some(target)) => {
                id.len() + target.values().map(|it| topic_bytes(it.len())).sum::<usize>()
            }
            Self::Current(id, Some(current)) => {
                id.len() + current.assigned.values().map(|it| topic_bytes(it.len())).sum::<usize>()
            }
            Self::Detail(Some(topics)) => {
                let sizes = topics.values().map(|topic| {
                    let counts = [topic.initializing.len(), topic.initialized.len()];
                    let repeat = if counts.contains(&0) { 1 } else { 2 };
                    repeat * (topic.name.len() + topic_bytes(counts[0] + counts[1]))
                });
                sizes.sum()
            }
        }
    }

    pub fn to_stored(&self, group_id: &GroupId) -> ShareGroupRecord {
        let group_id = group_id.clone();
        match self.clone() {
            Self::Epoch(epoch) => ShareGroupRecord::Metadata(
                stored::ShareGroupMetadataKey { group_id },
                epoch.map(|GroupEpoch { epoch, metadata_hash, .. }| {
                    stored::ShareGroupMetadataValue { epoch, metadata_hash }
                }),
            ),
            Self::Member(member_id, member) => ShareGroupRecord::MemberMetadata(
                stored::ShareGroupMemberMetadataKey { group_id, member_id },
                member.map(|member| stored::ShareGroupMemberMetadataValue {
                    rack_id: member.rack_id.clone(),
                    client_id: member.client_id.clone(),
                    client_host: member.client_host.clone(),
                    subscribed_topic_names: member.topics.iter().cloned().collect(),
                }),
            ),
            Self::TargetEpoch(target) => ShareGroupRecord::TargetMetadata(
                stored::ShareGroupTargetAssignmentMetadataKey { group_id },
                target.map(|target| stored::ShareGroupTargetAssignmentMetadataValue {
                    assignment_epoch: target.epoch,
                    assignment_timestamp: target.timestamp_ms,
                }),
            ),
            Self::Target(member_id, target) => ShareGroupRecord::TargetMember(
                stored::ShareGroupTargetAssignmentMemberKey { group_id, member_id },
                target.map(|target| stored::ShareGroupTargetAssignmentMemberValue {
                    topic_partitions: Vec::from_iter(target.iter().map(|(id, partitions)| {
                        let partitions = partitions.iter().copied().collect();
                        stored::TopicPartition { topic_id: id.0, partitions }
                    })),
                }),
            ),
            Self::Current(member_id, current) => ShareGroupRecord::CurrentMember(
                stored::ShareGroupCurrentMemberAssignmentKey { group_id, member_id },
                current.map(|current| stored::ShareGroupCurrentMemberAssignmentValue {
                    member_epoch: current.epoch,
                    previous_member_epoch: current.previous_epoch,
                    state: current.state as i8,
                    assigned_partitions: Vec::from_iter(current.assigned.iter().map(|(id, it)| {
                        let partitions = it.keys().copied().collect();
                        stored::TopicPartitions { topic_id: id.0, partitions }
                    })),
                }),
            ),
            Self::Detail(topics) => ShareGroupRecord::StatePartitionMetadata(
                stored::ShareGroupStatePartitionMetadataKey { group_id },
                topics.as_deref().map(topics_to_stored),
            ),
        }
    }

    pub fn from_stored(record: ShareGroupRecord) -> (GroupId, Self) {
        match record {
            ShareGroupRecord::Metadata(key, value) => {
                let epoch =
                    value.map(|stored::ShareGroupMetadataValue { epoch, metadata_hash }| {
                        GroupEpoch { epoch, metadata_hash, details: () }
                    });
                (key.group_id, Self::Epoch(epoch))
            }
            ShareGroupRecord::MemberMetadata(key, value) => {
                let member = value.map(|value| ShareSubscription {
                    rack_id: value.rack_id,
                    client_id: value.client_id,
                    client_host: value.client_host,
                    topics: Arc::new(value.subscribed_topic_names.into_iter().collect()),
                });
                (key.group_id, Self::Member(key.member_id, member.map(Arc::new)))
            }
            ShareGroupRecord::TargetMetadata(key, value) => {
                let epoch = value.map(|value| TargetEpoch {
                    epoch: value.assignment_epoch,
                    timestamp_ms: value.assignment_timestamp,
                });
                (key.group_id, Self::TargetEpoch(epoch))
            }
            ShareGroupRecord::TargetMember(key, value) => {
                let to_entry = |topic: stored::TopicPartition| {
                    (TopicId(topic.topic_id), BTreeSet::from_iter(topic.partitions))
                };
                let target =
                    value.map(|it| it.topic_partitions.into_iter().map(to_entry).into_btree_map());
                (key.group_id, Self::Target(key.member_id, target.map(Arc::new)))
            }
            ShareGroupRecord::CurrentMember(key, value) => {
                let to_entry = |topic: stored::TopicPartitions| {
                    (TopicId(topic.topic_id), topic.partitions.iter().map(|it| (*it, 0)).collect())
                };
                let current = value.map(|value| CurrentAssignment {
                    epoch: value.member_epoch,
                    previous_epoch: value.previous_member_epoch,
                    assigned: value.assigned_partitions.into_iter().map(to_entry).into_btree_map(),
                    ..CurrentAssignment::default()
                });
                (key.group_id, Self::Current(key.member_id, current.map(Arc::new)))
            }
            ShareGroupRecord::StatePartitionMetadata(key, value) => {
                (key.group_id, Self::Detail(value.map(topics_from_stored).map(Arc::new)))
            }
        }
    }
}

fn topics_to_stored(topics: &StateTopics) -> stored::ShareGroupStatePartitionMetadataValue {
    let mut value = stored::ShareGroupStatePartitionMetadataValue::default();
    for (&TopicId(topic_id), topic) in topics {
        let to_info = |partitions: &BTreeSet<i32>| {
            (!partitions.is_empty()).then(|| stored::TopicPartitionsInfo {
                topic_id,
                topic_name: topic.name.clone(),
                partitions: partitions.iter().copied().collect(),
            })
        };
        value.initializing_topics.extend(to_info(&topic.initializing));
        value.initialized_topics.extend(to_info(&topic.initialized));
        let info = stored::TopicInfo { topic_id, topic_name: topic.name.clone() };
        value.deleting_topics.extend(topic.is_deleting().then_some(info));
    }
    value
}

/// Kafka can leave a topic in several lists. A deletion then outranks only an initialization.
fn topics_from_stored(value: stored::ShareGroupStatePartitionMetadataValue) -> StateTopics {
    let mut topics = StateTopics::new();
    let named = |name| StateTopic { name, ..StateTopic::default() };
    for info in value.initializing_topics {
        let topic = topics.entry(TopicId(info.topic_id)).or_insert(named(info.topic_name));
        topic.initializing.extend(info.partitions);
    }
    for info in value.deleting_topics {
        topics.insert(TopicId(info.topic_id), named(info.topic_name));
    }
    for info in value.initialized_topics {
        let topic = topics.entry(TopicId(info.topic_id)).or_insert(named(info.topic_name));
        topic.initialized.extend(info.partitions);
    }
    topics
}

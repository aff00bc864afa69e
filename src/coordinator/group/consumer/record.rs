//! [`ConsumerChange`], and its conversion to and from Kafka's consumer group records.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::state::{Consumer, MemberSubscription, ResolvedRegex};
use crate::group::membership::{
    CurrentAssignment, GroupChange, GroupEpoch, MemberState, OwnedPartitions, TargetEpoch,
};
use crate::group::types::GroupId;
use ottla_base::common::{IntoBTree, TopicId};
use ottla_protocol::records::consumer_group::{self as stored, ConsumerGroupRecord};

pub type ConsumerChange = GroupChange<Consumer>;

/// The records that only consumer groups have. A `None` value is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsumerDetail {
    /// Written by Kafka before 4.1. Its content is ignored because the image has the same data.
    PartitionMetadata {
        exists: bool,
    },
    Regex(Arc<str>, Option<Arc<ResolvedRegex>>),
}

impl ConsumerChange {
    /// An upper bound on the size of key and value, excluding the group id, without encoding them.
    pub fn size_bytes_max(&self) -> usize {
        const LENGTH_BYTES: usize = 5;
        const UUID_BYTES: usize = 16;
        let string_bytes =
            |text: &Option<Arc<str>>| LENGTH_BYTES + text.as_ref().map_or(0, |text| text.len());
        match self {
            Self::Epoch(_)
            | Self::Detail(ConsumerDetail::PartitionMetadata { .. })
            | Self::TargetEpoch(_) => 0,
            Self::Member(id, subscription) => {
                let subscription = subscription.as_ref().map_or(0, |subscription| {
                    let topics = subscription.topics.iter().map(|topic| LENGTH_BYTES + topic.len());
                    let classic = subscription
                        .classic
                        .iter()
                        .flat_map(|classic| &classic.supported_protocols);
                    let protocols =
                        classic.map(|p| 2 * LENGTH_BYTES + p.name.len() + p.metadata.len());
                    let names =
                        [&subscription.instance_id, &subscription.rack_id, &subscription.assignor];
                    let names: usize = names.into_iter().map(string_bytes).sum();
                    let client = subscription.client_id.len() + subscription.client_host.len();
                    let sum = topics.sum::<usize>() + protocols.sum::<usize>();
                    names + client + subscription.regex.len() + sum
                });
                id.len() + subscription
            }
            Self::Target(id, target) => {
                let topics = target.iter().flat_map(|target| target.values());
                id.len()
                    + topics.map(|p| UUID_BYTES + 2 * LENGTH_BYTES + 4 * p.len()).sum::<usize>()
            }
            Self::Current(id, current) => {
                let owned =
                    current.iter().flat_map(|c| c.assigned.values().chain(c.revoking.values()));
                id.len() + owned.map(|p| UUID_BYTES + 4 * LENGTH_BYTES + 8 * p.len()).sum::<usize>()
            }
            Self::Detail(ConsumerDetail::Regex(regex, resolved)) => {
                let topics = resolved.iter().flat_map(|resolved| &resolved.topics);
                regex.len() + topics.map(|topic| LENGTH_BYTES + topic.len()).sum::<usize>()
            }
        }
    }

    pub fn to_stored(&self, group_id: &GroupId) -> ConsumerGroupRecord {
        let group_id = group_id.clone();
        match self {
            Self::Epoch(epoch) => ConsumerGroupRecord::Metadata(
                stored::ConsumerGroupMetadataKey { group_id },
                epoch.map(|e| stored::ConsumerGroupMetadataValue {
                    epoch: e.epoch,
                    metadata_hash: e.metadata_hash,
                }),
            ),
            Self::Detail(ConsumerDetail::PartitionMetadata { exists }) => {
                ConsumerGroupRecord::PartitionMetadata(
                    stored::ConsumerGroupPartitionMetadataKey { group_id },
                    exists.then(stored::ConsumerGroupPartitionMetadataValue::default),
                )
            }
            Self::Member(member_id, subscription) => ConsumerGroupRecord::MemberMetadata(
                stored::ConsumerGroupMemberMetadataKey { group_id, member_id: member_id.clone() },
                subscription.as_deref().map(Into::into),
            ),
            Self::TargetEpoch(epoch) => ConsumerGroupRecord::TargetMetadata(
                stored::ConsumerGroupTargetAssignmentMetadataKey { group_id },
                epoch.map(|e| stored::ConsumerGroupTargetAssignmentMetadataValue {
                    assignment_epoch: e.epoch,
                    assignment_timestamp: e.timestamp_ms,
                }),
            ),
            Self::Target(member_id, target) => {
                let member_id = member_id.clone();
                let value = target.as_deref().map(|target| {
                    let topics = target.iter().map(|(topic, partitions)| stored::TopicPartition {
                        topic_id: topic.0,
                        partitions: partitions.iter().copied().collect(),
                    });
                    let topic_partitions = topics.collect();
                    stored::ConsumerGroupTargetAssignmentMemberValue { topic_partitions }
                });
                let key = stored::ConsumerGroupTargetAssignmentMemberKey { group_id, member_id };
                ConsumerGroupRecord::TargetMember(key, value)
            }
            Self::Current(member_id, current) => {
                let member_id = member_id.clone();
                let key = stored::ConsumerGroupCurrentMemberAssignmentKey { group_id, member_id };
                ConsumerGroupRecord::CurrentMember(key, current.as_deref().map(Into::into))
            }
            Self::Detail(ConsumerDetail::Regex(regex, resolved)) => {
                let regular_expression = regex.clone();
                let key =
                    stored::ConsumerGroupRegularExpressionKey { group_id, regular_expression };
                let value = resolved.as_deref().map(|resolved| {
                    let topics = resolved.topics.iter().cloned().collect();
                    let version = resolved.version;
                    let timestamp = resolved.timestamp_ms;
                    stored::ConsumerGroupRegularExpressionValue { topics, version, timestamp }
                });
                ConsumerGroupRecord::RegularExpression(key, value)
            }
        }
    }

    pub fn from_stored(record: ConsumerGroupRecord) -> (GroupId, Self) {
        match record {
            ConsumerGroupRecord::Metadata(key, value) => {
                let epoch = value.map(|value| GroupEpoch {
                    epoch: value.epoch,
                    metadata_hash: value.metadata_hash,
                    details: (),
                });
                (key.group_id, Self::Epoch(epoch))
            }
            ConsumerGroupRecord::PartitionMetadata(key, value) => (
                key.group_id,
                Self::Detail(ConsumerDetail::PartitionMetadata { exists: value.is_some() }),
            ),
            ConsumerGroupRecord::MemberMetadata(key, value) => {
                let subscription = value.map(|value| Arc::new(value.into()));
                (key.group_id, Self::Member(key.member_id, subscription))
            }
            ConsumerGroupRecord::TargetMetadata(key, value) => {
                let epoch = value.map(|value| TargetEpoch {
                    epoch: value.assignment_epoch,
                    timestamp_ms: value.assignment_timestamp,
                });
                (key.group_id, Self::TargetEpoch(epoch))
            }
            ConsumerGroupRecord::TargetMember(key, value) => {
                let target = value.map(|value| {
                    let topics = value.topic_partitions.into_iter();
                    let topics =
                        topics.map(|t| (TopicId(t.topic_id), t.partitions.into_iter().collect()));
                    Arc::new(topics.into_btree_map())
                });
                (key.group_id, Self::Target(key.member_id, target))
            }
            ConsumerGroupRecord::CurrentMember(key, value) => {
                let current = value.map(|value| Arc::new(value.into()));
                (key.group_id, Self::Current(key.member_id, current))
            }
            ConsumerGroupRecord::RegularExpression(key, value) => {
                let resolved = value.map(|value| ResolvedRegex {
                    topics: value.topics.into_iter().collect(),
                    version: value.version,
                    timestamp_ms: value.timestamp,
                });
                (
                    key.group_id,
                    Self::Detail(ConsumerDetail::Regex(
                        key.regular_expression,
                        resolved.map(Arc::new),
                    )),
                )
            }
        }
    }
}

impl From<&MemberSubscription> for stored::ConsumerGroupMemberMetadataValue {
    fn from(subscription: &MemberSubscription) -> Self {
        Self {
            instance_id: subscription.instance_id.clone(),
            rack_id: subscription.rack_id.clone(),
            client_id: subscription.client_id.clone(),
            client_host: subscription.client_host.clone(),
            subscribed_topic_names: subscription.topics.iter().cloned().collect(),
            subscribed_topic_regex: Some(subscription.regex.clone()),
            rebalance_timeout_ms: subscription.rebalance_timeout_ms,
            server_assignor: subscription.assignor.clone(),
            classic_member_metadata: subscription.classic.clone(),
        }
    }
}

impl From<stored::ConsumerGroupMemberMetadataValue> for MemberSubscription {
    fn from(value: stored::ConsumerGroupMemberMetadataValue) -> Self {
        Self {
            instance_id: value.instance_id,
            rack_id: value.rack_id,
            client_id: value.client_id,
            client_host: value.client_host,
            topics: value.subscribed_topic_names.into_iter().collect(),
            regex: value.subscribed_topic_regex.unwrap_or_default(),
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            assignor: value.server_assignor,
            classic: value.classic_member_metadata,
        }
    }
}

impl From<&CurrentAssignment> for stored::ConsumerGroupCurrentMemberAssignmentValue {
    fn from(current: &CurrentAssignment) -> Self {
        Self {
            member_epoch: current.epoch,
            previous_member_epoch: current.previous_epoch,
            state: current.state as i8,
            assigned_partitions: owned_to_stored(&current.assigned),
            partitions_pending_revocation: owned_to_stored(&current.revoking),
        }
    }
}

impl From<stored::ConsumerGroupCurrentMemberAssignmentValue> for CurrentAssignment {
    fn from(value: stored::ConsumerGroupCurrentMemberAssignmentValue) -> Self {
        let state = match value.state {
            0 => MemberState::Stable,
            1 => MemberState::Unrevoked,
            2 => MemberState::Unreleased,
            _ => MemberState::Unknown,
        };
        // Kafka before 4.3 did not store assignment epochs; they default to the member epoch.
        let epoch = value.member_epoch.max(0);
        Self {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state,
            assigned: owned_from_stored(value.assigned_partitions, epoch),
            revoking: owned_from_stored(value.partitions_pending_revocation, epoch),
        }
    }
}

fn owned_to_stored(owned: &OwnedPartitions) -> Vec<stored::TopicPartitions> {
    let topics = owned.iter().map(|(topic, partitions)| stored::TopicPartitions {
        topic_id: topic.0,
        partitions: partitions.keys().copied().collect(),
        assignment_epochs: Some(partitions.values().copied().collect()),
    });
    topics.collect()
}

fn owned_from_stored(topics: Vec<stored::TopicPartitions>, epoch: i32) -> OwnedPartitions {
    let topics = topics.into_iter().map(|topic| {
        let count = topic.partitions.len();
        let epochs = topic.assignment_epochs.filter(|epochs| epochs.len() == count);
        let epochs = epochs.unwrap_or_else(|| vec![epoch; count]);
        let partitions: BTreeMap<i32, i32> = topic.partitions.into_iter().zip(epochs).collect();
        (TopicId(topic.topic_id), partitions)
    });
    topics.into_btree_map()
}

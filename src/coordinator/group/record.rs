//! [`GroupRecord`], and its conversion to and from Kafka's record format in `__consumer_offsets`.

use std::sync::Arc;

use super::consumer::ConsumerChange;
use super::share::ShareChange;
use super::state::{CommittedOffset, GroupMetadata, OffsetKey};
use super::streams::StreamsChange;
use super::types::GroupId;
use crate::expect_encoded;
use ottla_base::common::{NO_TIMESTAMP, TopicId};
use ottla_base::machine::{JournalRecord, Record};
use ottla_protocol::records::group as stored;

/// One change to the replicated state. A `None` value is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupRecord {
    Group { group_id: GroupId, value: Option<Arc<GroupMetadata>> },
    Consumer { group_id: GroupId, change: ConsumerChange },
    Share { group_id: GroupId, change: ShareChange },
    Streams { group_id: GroupId, change: StreamsChange },
    Offset { key: OffsetKey, value: Option<CommittedOffset> },
}

/// The longest string that a record can hold, given its two-byte length prefix.
pub const NAME_BYTES_MAX: usize = i16::MAX as usize;

impl GroupRecord {
    pub fn group(group_id: GroupId, metadata: GroupMetadata) -> Self {
        Self::Group { group_id, value: Some(Arc::new(metadata)) }
    }

    pub fn group_tombstone(group_id: GroupId) -> Self {
        Self::Group { group_id, value: None }
    }

    pub fn offset_tombstone(key: OffsetKey) -> Self {
        Self::Offset { key, value: None }
    }

    /// Whether the record can change the response to an OffsetFetch for the group `id`.
    pub fn affects_offset_fetch(&self, id: &GroupId) -> bool {
        match self {
            Self::Offset { key, .. } => key.group_id == *id,
            Self::Streams { group_id, .. } | Self::Consumer { group_id, .. } => group_id == id,
            Self::Group { .. } | Self::Share { .. } => false,
        }
    }

    /// An upper bound on the record's size in a batch, computed without encoding it.
    pub fn size_bytes_max(&self) -> usize {
        /// Covers the framing in the batch, the fixed-size fields and the length prefixes.
        const RECORD_OVERHEAD_BYTES: usize = 30 + 64;
        const MEMBER_OVERHEAD_BYTES: usize = 32;
        let string_bytes = |text: &Option<Arc<str>>| text.as_ref().map_or(0, |text| text.len());
        RECORD_OVERHEAD_BYTES
            + match self {
                Self::Offset { key, value } => {
                    let metadata = value.as_ref().map_or(0, |value| value.metadata.len());
                    key.group_id.len() + key.topic.len() + metadata
                }
                Self::Consumer { group_id, change } => group_id.len() + change.size_bytes_max(),
                Self::Share { group_id, change } => group_id.len() + change.size_bytes_max(),
                Self::Streams { group_id, change } => group_id.len() + change.size_bytes_max(),
                Self::Group { group_id, value: None } => group_id.len(),
                Self::Group { group_id, value: Some(value) } => {
                    let members = value.members.iter().map(|member| {
                        MEMBER_OVERHEAD_BYTES
                            + member.member_id.len()
                            + string_bytes(&member.group_instance_id)
                            + member.client_id.len()
                            + member.client_host.len()
                            + member.subscription.len()
                            + member.assignment.len()
                    });
                    let names = [&value.protocol_type, &value.protocol_name, &value.leader];
                    let names = names.into_iter().map(string_bytes);
                    group_id.len() + names.sum::<usize>() + members.sum::<usize>()
                }
            }
    }

    fn to_stored(&self) -> stored::GroupRecord {
        match self {
            Self::Group { group_id, value } => {
                let key = stored::GroupMetadataKey { group: group_id.clone() };
                stored::GroupRecord::GroupMetadata(key, value.as_deref().map(Into::into))
            }
            Self::Consumer { group_id, change } => {
                stored::GroupRecord::Consumer(change.to_stored(group_id))
            }
            Self::Share { group_id, change } => {
                stored::GroupRecord::Share(change.to_stored(group_id))
            }
            Self::Streams { group_id, change } => {
                stored::GroupRecord::Streams(change.to_stored(group_id))
            }
            Self::Offset { key, value } => {
                let key = stored::OffsetCommitKey {
                    group: key.group_id.clone(),
                    topic: key.topic.clone(),
                    partition: key.partition,
                };
                stored::GroupRecord::OffsetCommit(key, value.as_ref().map(Into::into))
            }
        }
    }
}

impl Record for GroupRecord {
    fn encode(&self) -> JournalRecord {
        expect_encoded(self.to_stored().encode())
    }

    fn decode(record: &JournalRecord) -> Result<Option<Self>, String> {
        let Some(key) = &record.key else { return Err("the record has no key".to_owned()) };
        let decoded = stored::GroupRecord::decode(key, record.value.as_deref());
        Ok(match decoded.map_err(|error| error.to_string())? {
            stored::GroupRecord::GroupMetadata(key, value) => {
                let value = value.map(|value| Arc::new(value.into()));
                Some(Self::Group { group_id: key.group, value })
            }
            stored::GroupRecord::OffsetCommit(key, value) => {
                let key = OffsetKey::new(key.group, key.topic, key.partition);
                Some(Self::Offset { key, value: value.map(Into::into) })
            }
            stored::GroupRecord::Consumer(record) => {
                let (group_id, change) = ConsumerChange::from_stored(record);
                Some(Self::Consumer { group_id, change })
            }
            stored::GroupRecord::Share(record) => {
                let (group_id, change) = ShareChange::from_stored(record);
                Some(Self::Share { group_id, change })
            }
            stored::GroupRecord::Streams(record) => {
                let (group_id, change) = StreamsChange::from_stored(record);
                Some(Self::Streams { group_id, change })
            }
            stored::GroupRecord::Unknown { .. } => None,
        })
    }
}

impl From<&CommittedOffset> for stored::OffsetCommitValue {
    fn from(value: &CommittedOffset) -> Self {
        Self {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.clone(),
            commit_timestamp: value.commit_timestamp_ms,
            expire_timestamp: value.expire_timestamp_ms.unwrap_or(NO_TIMESTAMP),
            topic_id: value.topic_id.0,
        }
    }
}

impl From<stored::OffsetCommitValue> for CommittedOffset {
    fn from(value: stored::OffsetCommitValue) -> Self {
        Self {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata,
            commit_timestamp_ms: value.commit_timestamp,
            expire_timestamp_ms: optional_timestamp(value.expire_timestamp),
            topic_id: TopicId(value.topic_id),
        }
    }
}

impl From<&GroupMetadata> for stored::GroupMetadataValue {
    fn from(metadata: &GroupMetadata) -> Self {
        Self {
            protocol_type: metadata.protocol_type.clone().unwrap_or_default(),
            generation: metadata.generation_id,
            protocol: metadata.protocol_name.clone(),
            leader: metadata.leader.clone(),
            current_state_timestamp: metadata.state_timestamp_ms.unwrap_or(NO_TIMESTAMP),
            members: metadata.members.clone(),
        }
    }
}

impl From<stored::GroupMetadataValue> for GroupMetadata {
    fn from(mut value: stored::GroupMetadataValue) -> Self {
        // Record version 0 has no rebalance timeout; the session timeout serves as both.
        for member in value.members.iter_mut().filter(|member| member.rebalance_timeout == -1) {
            member.rebalance_timeout = member.session_timeout;
        }
        Self {
            protocol_type: Some(value.protocol_type).filter(|text| !text.is_empty()),
            generation_id: value.generation,
            protocol_name: value.protocol,
            leader: value.leader,
            state_timestamp_ms: optional_timestamp(value.current_state_timestamp),
            members: value.members,
        }
    }
}

/// Kafka stores an absent timestamp as -1.
fn optional_timestamp(timestamp_ms: i64) -> Option<i64> {
    (timestamp_ms != NO_TIMESTAMP).then_some(timestamp_ms)
}

//! Records of `__consumer_offsets` in Kafka 4.4's format; other tools read this topic, so the bytes
//! are a contract. A key starts with the record type, a value with its version, two bytes each.

use bytes::{Bytes, BytesMut};

use super::RecordSchemas;
use super::consumer_group::{self, ConsumerGroupRecord};
use super::share_group::{self, ShareGroupRecord};
use super::streams_group::{self, StreamsGroupRecord};
use crate::codec::{WireFormat, WireValue};
use crate::dsl::messages;
#[cfg(any(test, feature = "testing"))]
use crate::schema::{HasMessageSchema, MessageSchema};
use crate::wire::{DecodeError, EncodeError, MessageCodec};

/// The record types, which prefix each key.
const LEGACY_OFFSET_COMMIT: i16 = 0;
const OFFSET_COMMIT: i16 = 1;
const GROUP_METADATA: i16 = 2;

/// The value versions that Kafka 4.4 writes. An offset with an explicit expiry uses the only
/// version that has that field.
const OFFSET_COMMIT_VERSION: i16 = 4;
const OFFSET_COMMIT_VERSION_WITH_EXPIRY: i16 = 1;
const GROUP_METADATA_VERSION: i16 = 3;

/// A record of `__consumer_offsets`. A value of `None` is a tombstone.
#[derive(Debug, Clone, PartialEq)]
pub enum GroupRecord {
    OffsetCommit(OffsetCommitKey, Option<OffsetCommitValue>),
    GroupMetadata(GroupMetadataKey, Option<GroupMetadataValue>),
    Consumer(ConsumerGroupRecord),
    Share(ShareGroupRecord),
    Streams(StreamsGroupRecord),
    /// A record type that Kafka 4.4 does not define. Replay skips it.
    Unknown {
        kind: i16,
    },
}

impl GroupRecord {
    /// Encodes the key and value of the log record.
    ///
    /// # Errors
    /// [`EncodeError`] if a field is too long or the record is [`GroupRecord::Unknown`].
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        match self {
            Self::OffsetCommit(key, value) => {
                let has_expiry = value.as_ref().is_some_and(|it| it.expire_timestamp != -1);
                let version = if has_expiry {
                    OFFSET_COMMIT_VERSION_WITH_EXPIRY
                } else {
                    OFFSET_COMMIT_VERSION
                };
                encode_record(OFFSET_COMMIT, key, value, version)
            }
            Self::GroupMetadata(key, value) => {
                encode_record(GROUP_METADATA, key, value, GROUP_METADATA_VERSION)
            }
            Self::Consumer(record) => record.encode(),
            Self::Share(record) => record.encode(),
            Self::Streams(record) => record.encode(),
            Self::Unknown { kind } => {
                Err(EncodeError::Version { message: "GroupRecord", version: *kind })
            }
        }
    }

    /// Decodes a record of any version written by Ottla or Kafka.
    ///
    /// # Errors
    /// [`DecodeError`] if the record is corrupt or its value is newer than Kafka 4.4's.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError> {
        if let Some(record) = ConsumerGroupRecord::decode(key, value)? {
            return Ok(Self::Consumer(record));
        }
        if let Some(record) = ShareGroupRecord::decode(key, value)? {
            return Ok(Self::Share(record));
        }
        if let Some(record) = StreamsGroupRecord::decode(key, value)? {
            return Ok(Self::Streams(record));
        }
        let (mut key, kind) = split_prefix(key)?;
        let value = value.map(split_prefix).transpose()?;
        match kind {
            LEGACY_OFFSET_COMMIT => {
                let key = LegacyOffsetCommitKey::decode(&mut key, 0)?;
                let value: Option<LegacyOffsetCommitValue> = decode_value(value)?;
                Ok(Self::OffsetCommit(key.into(), value.map(Into::into)))
            }
            OFFSET_COMMIT => {
                Ok(Self::OffsetCommit(OffsetCommitKey::decode(&mut key, 0)?, decode_value(value)?))
            }
            GROUP_METADATA => Ok(Self::GroupMetadata(
                GroupMetadataKey::decode(&mut key, 0)?,
                decode_value(value)?,
            )),
            kind => Ok(Self::Unknown { kind }),
        }
    }
}

/// Encodes a key behind its record type, and a value behind its version.
pub(super) fn encode_record(
    kind: i16,
    key: &impl MessageCodec,
    value: &Option<impl MessageCodec>,
    version: i16,
) -> Result<(Bytes, Option<Bytes>), EncodeError> {
    let value = value.as_ref().map(|value| encode_with_prefix(version, value, version));
    Ok((encode_with_prefix(kind, key, 0)?, value.transpose()?))
}

pub(super) fn decode_value<T: MessageCodec>(
    value: Option<(Bytes, i16)>,
) -> Result<Option<T>, DecodeError> {
    value.map(|(mut bytes, version)| T::decode(&mut bytes, version)).transpose()
}

pub(super) fn encode_with_prefix(
    prefix: i16,
    message: &impl MessageCodec,
    version: i16,
) -> Result<Bytes, EncodeError> {
    let mut out = BytesMut::with_capacity(64);
    out.extend_from_slice(&prefix.to_be_bytes());
    message.encode(&mut out, version)?;
    Ok(out.freeze())
}

/// Splits off the two-byte type or version. The rest is copied so that replayed state does not keep
/// the whole batch in memory.
pub(super) fn split_prefix(record: &[u8]) -> Result<(Bytes, i16), DecodeError> {
    let mut bytes = Bytes::copy_from_slice(record);
    let prefix = i16::read(&mut bytes, WireFormat { version: 0, flexible: false })?;
    Ok((bytes, prefix))
}

/// The key and value schemas of the record type `kind`.
pub fn schemas_for_type(kind: i16) -> Option<RecordSchemas> {
    match kind {
        LEGACY_OFFSET_COMMIT => {
            Some(RecordSchemas::new::<LegacyOffsetCommitKey, LegacyOffsetCommitValue>())
        }
        OFFSET_COMMIT => Some(RecordSchemas::new::<OffsetCommitKey, OffsetCommitValue>()),
        GROUP_METADATA => Some(RecordSchemas::new::<GroupMetadataKey, GroupMetadataValue>()),
        _ => consumer_group::schemas_for_type(kind)
            .or_else(|| share_group::schemas_for_type(kind))
            .or_else(|| streams_group::schemas_for_type(kind)),
    }
}

impl From<LegacyOffsetCommitKey> for OffsetCommitKey {
    fn from(key: LegacyOffsetCommitKey) -> Self {
        Self { group: key.group, topic: key.topic, partition: key.partition }
    }
}

impl From<LegacyOffsetCommitValue> for OffsetCommitValue {
    fn from(value: LegacyOffsetCommitValue) -> Self {
        Self {
            offset: value.offset,
            metadata: value.metadata,
            commit_timestamp: value.commit_timestamp,
            ..Self::default()
        }
    }
}

/// The schemas of the records above.
#[cfg(any(test, feature = "testing"))]
pub(crate) const MESSAGES: &[&MessageSchema] = &[
    &OffsetCommitKey::MESSAGE,
    &OffsetCommitValue::MESSAGE,
    &GroupMetadataKey::MESSAGE,
    &GroupMetadataValue::MESSAGE,
    &LegacyOffsetCommitKey::MESSAGE,
    &LegacyOffsetCommitValue::MESSAGE,
];

messages! {
    /// Key type 1: the group and partition of a committed offset.
    struct OffsetCommitKey "0" flexible "none" {
        group: text, "0";
        topic: text, "0";
        partition: int32, "0";
    }

    /// A committed offset.
    struct OffsetCommitValue "0-4" flexible "4+" {
        offset: int64, "0+";
        leader_epoch: int32, "3+" = -1;
        metadata: text, "0+";
        commit_timestamp: int64, "0+";
        expire_timestamp: int64, "1" = -1;
        topic_id: uuid, "4+", tag 0;
    }

    /// Key type 2: a group.
    struct GroupMetadataKey "0" flexible "none" {
        group: text, "0";
    }

    /// A classic group at the end of a rebalance.
    struct GroupMetadataValue "0-4" flexible "4+" {
        protocol_type: text, "0+";
        generation: int32, "0+";
        protocol: text, "0+", null "0+";
        leader: text, "0+", null "0+";
        current_state_timestamp: int64, "2+" = -1;
        members: [MemberMetadata], "0+";
    }

    /// A member of a classic group. `subscription` is its metadata for the selected protocol.
    #[derive(Eq)]
    struct MemberMetadata {
        member_id: text, "0+";
        group_instance_id: text, "3+", null "3+" = None;
        client_id: text, "0+";
        client_host: text, "0+";
        rebalance_timeout: int32, "1+" = -1;
        session_timeout: int32, "0+";
        subscription: bytes, "0+";
        assignment: bytes, "0+";
    }

    /// Key type 0, as written by Kafka 0.8. Ottla only reads it.
    struct LegacyOffsetCommitKey "0" flexible "none" {
        group: text, "0";
        topic: text, "0";
        partition: int32, "0";
    }

    /// A committed offset under key type 0. Ottla only reads it.
    struct LegacyOffsetCommitValue "0" flexible "none" {
        offset: int64, "0";
        metadata: text, "0";
        commit_timestamp: int64, "0";
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip(record: GroupRecord) -> (Bytes, Option<Bytes>) {
        let (key, value) = record.encode().unwrap();
        assert_eq!(GroupRecord::decode(&key, value.as_deref()), Ok(record));
        (key, value)
    }

    #[test]
    fn an_offset_is_written_in_version_4_and_with_an_expiry_in_version_1() {
        let key = OffsetCommitKey { group: "g".into(), topic: "t".into(), partition: 2 };
        let value = OffsetCommitValue {
            offset: 9,
            metadata: "m".into(),
            commit_timestamp: 5,
            ..Default::default()
        };
        let (bytes, tombstone) = round_trip(GroupRecord::OffsetCommit(key.clone(), None));
        assert_eq!(&bytes[..], b"\0\x01\0\x01g\0\x01t\0\0\0\x02");
        assert_eq!(tombstone, None);
        let (_, bytes) = round_trip(GroupRecord::OffsetCommit(key.clone(), Some(value.clone())));
        let expected = b"\0\x04\0\0\0\0\0\0\0\x09\xff\xff\xff\xff\x02m\0\0\0\0\0\0\0\x05\0";
        assert_eq!(bytes.as_deref(), Some(&expected[..]));
        let value = OffsetCommitValue { expire_timestamp: 6, ..value };
        let (_, bytes) = round_trip(GroupRecord::OffsetCommit(key, Some(value)));
        assert_eq!(bytes.unwrap()[..2], [0, 1]);
    }

    #[test]
    fn a_group_is_written_in_version_3() {
        let key = GroupMetadataKey { group: "g".into() };
        let member = MemberMetadata { member_id: "m".into(), ..Default::default() };
        let value = GroupMetadataValue {
            protocol_type: "consumer".into(),
            protocol: None,
            members: vec![MemberMetadata { group_instance_id: Some("i".into()), ..member }],
            ..Default::default()
        };
        let (key, value) = round_trip(GroupRecord::GroupMetadata(key, Some(value)));
        assert_eq!((&key[..], &value.unwrap()[..2]), (&b"\0\x02\0\x01g"[..], &[0, 3][..]));
    }

    #[test]
    fn legacy_offset_commits_and_unknown_record_types_are_decoded() {
        let key = b"\0\0\0\x01g\0\x01t\0\0\0\x02";
        let value = b"\0\0\0\0\0\0\0\0\0\x09\0\x01m\0\0\0\0\0\0\0\x05";
        let Ok(GroupRecord::OffsetCommit(key, Some(value))) = GroupRecord::decode(key, Some(value))
        else {
            panic!("an offset commit is expected");
        };
        assert_eq!((&*key.topic, value.offset, value.leader_epoch), ("t", 9, -1));
        let unknown = GroupRecord::decode(b"\0\x63\0\x01g", None);
        assert_eq!(unknown, Ok(GroupRecord::Unknown { kind: 99 }));
    }
}

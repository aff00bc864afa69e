//! Kafka's "consumer" protocol, which members of classic groups embed in JoinGroup and SyncGroup.
//! Each message starts with a two-byte version. Newer versions are read as the latest known one.

use bytes::Bytes;

use super::group::{encode_with_prefix, split_prefix};
use crate::dsl::messages;
#[cfg(any(test, feature = "testing"))]
use crate::schema::{HasMessageSchema, MessageSchema};
use crate::wire::{DecodeError, EncodeError, MessageCodec};

const LATEST_VERSION: i16 = 3;

impl ConsumerProtocolSubscription {
    /// Parses a member's metadata and returns the subscription with its version.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are not a subscription.
    pub fn parse(metadata: &[u8]) -> Result<(Self, i16), DecodeError> {
        let (mut bytes, version) = split_prefix(metadata)?;
        Ok((Self::decode(&mut bytes, version.clamp(0, LATEST_VERSION))?, version))
    }

    /// Encodes the subscription in the latest version.
    ///
    /// # Errors
    /// [`EncodeError`] if a topic name is too long.
    pub fn to_bytes(&self) -> Result<Bytes, EncodeError> {
        encode_with_prefix(LATEST_VERSION, self, LATEST_VERSION)
    }
}

impl ConsumerProtocolAssignment {
    /// Parses a member's assignment.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are not an assignment.
    pub fn parse(assignment: &[u8]) -> Result<Self, DecodeError> {
        let (mut bytes, version) = split_prefix(assignment)?;
        Self::decode(&mut bytes, version.clamp(0, LATEST_VERSION))
    }

    /// Encodes the assignment for a member whose subscription used `version`.
    ///
    /// # Errors
    /// [`EncodeError`] if a topic name is too long.
    pub fn to_bytes(&self, version: i16) -> Result<Bytes, EncodeError> {
        let version = version.clamp(0, LATEST_VERSION);
        encode_with_prefix(version, self, version)
    }
}

/// The schemas of the messages below.
#[cfg(any(test, feature = "testing"))]
pub(crate) const MESSAGES: &[&MessageSchema] =
    &[&ConsumerProtocolSubscription::MESSAGE, &ConsumerProtocolAssignment::MESSAGE];

messages! {
    /// The topics that a consumer subscribes to and the partitions that it owns.
    struct ConsumerProtocolSubscription "0-3" flexible "none" {
        topics: [text], "0+";
        user_data: bytes, "0+", null "0+" = None;
        owned_partitions: [TopicPartition], "1+";
        generation_id: int32, "2+" = -1;
        rack_id: text, "3+", null "3+" = None;
    }

    /// Partitions of a topic.
    struct TopicPartition {
        topic: text, "0+";
        partitions: [int32], "0+";
    }

    /// The partitions assigned to a consumer.
    struct ConsumerProtocolAssignment "0-3" flexible "none" {
        assigned_partitions: [TopicPartition], "0+";
        user_data: bytes, "0+", null "0+" = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_versions_are_read_as_the_newest_known() {
        let metadata = b"\0\x09\0\0\0\x01\0\x01t\xff\xff\xff\xff\0\0\0\0\xff\xff\xff\xff\0\x01rnew";
        let (subscription, version) = ConsumerProtocolSubscription::parse(metadata).unwrap();
        assert_eq!((version, &*subscription.topics[0]), (9, "t"));
        assert_eq!(subscription.rack_id.as_deref(), Some("r"));
        let partitions = vec![TopicPartition { topic: "t".into(), partitions: vec![1] }];
        let assignment =
            ConsumerProtocolAssignment { assigned_partitions: partitions, user_data: None };
        let bytes = assignment.to_bytes(version).unwrap();
        assert_eq!(&bytes[..], b"\0\x03\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x01\xff\xff\xff\xff");
        assert_eq!(ConsumerProtocolAssignment::parse(&bytes), Ok(assignment));
        assert!(ConsumerProtocolSubscription::parse(b"\0").is_err());
    }
}

//! Records of consumer groups (KIP-848) in `__consumer_offsets`, in Kafka 4.4's format.

use bytes::Bytes;

use super::table::coordinator_records;
use crate::codec::{self, WireFormat, WireValue};
use crate::dsl::{describe, messages};
use crate::wire::{DecodeError, EncodeError, WireOutput};
use ottla_base::common::varint;

coordinator_records! {
    ConsumerGroupRecord;
    /// The group's epoch.
    3 Metadata(ConsumerGroupMetadataKey, ConsumerGroupMetadataValue);
    /// Topics and racks as stored by Kafka before 4.1. Ottla only reads and deletes this record.
    4 PartitionMetadata(ConsumerGroupPartitionMetadataKey, ConsumerGroupPartitionMetadataValue);
    /// A member's client details and subscription.
    5 MemberMetadata(ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue);
    /// The group epoch that the target assignment was computed for.
    6 TargetMetadata(
        ConsumerGroupTargetAssignmentMetadataKey,
        ConsumerGroupTargetAssignmentMetadataValue
    );
    /// A member's target assignment.
    7 TargetMember(ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue);
    /// A member's current assignment.
    8 CurrentMember(
        ConsumerGroupCurrentMemberAssignmentKey,
        ConsumerGroupCurrentMemberAssignmentValue
    );
    /// The topics that a regular expression resolves to.
    16 RegularExpression(ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue);
}

/// The additional metadata of a member that uses the classic protocol.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClassicMemberMetadata {
    pub session_timeout_ms: i32,
    /// In order of preference.
    pub supported_protocols: Vec<ClassicProtocol>,
}

describe! {
    own ClassicMemberMetadata {
        session_timeout_ms: int32, "0+";
        supported_protocols: [ClassicProtocol], "0+";
    }
}

/// This is written by hand because a nullable struct in a tagged field encodes null as the varint 0
/// instead of the byte -1.
impl WireValue for ClassicMemberMetadata {
    fn read(bytes: &mut Bytes, format: WireFormat) -> Result<Self, DecodeError> {
        let session_timeout_ms = i32::read(bytes, format)?;
        let supported_protocols = Vec::read(bytes, format)?;
        codec::read_tagged_fields(bytes, |_, _| Ok(()))?;
        Ok(Self { session_timeout_ms, supported_protocols })
    }

    fn write<O: WireOutput>(&self, out: &mut O, format: WireFormat) -> Result<(), EncodeError> {
        self.session_timeout_ms.write(out, format)?;
        self.supported_protocols.write(out, format)?;
        codec::TaggedFieldWriter::default().finish(out);
        Ok(())
    }

    fn read_nullable(bytes: &mut Bytes, format: WireFormat) -> Result<Option<Self>, DecodeError> {
        match codec::read_varint(bytes)? {
            0 => Ok(None),
            _ => Self::read(bytes, format).map(Some),
        }
    }

    fn write_nullable<O: WireOutput>(
        value: Option<&Self>,
        out: &mut O,
        format: WireFormat,
    ) -> Result<(), EncodeError> {
        varint::write_u32(out.buffer(), u32::from(value.is_some()));
        value.map_or(Ok(()), |value| value.write(out, format))
    }
}

messages! {
    /// Key type 3.
    struct ConsumerGroupMetadataKey "0" flexible "none" {
        group_id: text, "0";
    }

    /// The group's epoch, and a hash of its topics' partitions and racks (KIP-1101).
    struct ConsumerGroupMetadataValue "0" flexible "0+" {
        epoch: int32, "0+";
        metadata_hash: int64, "0+", tag 0 = 0;
    }

    /// Key type 4.
    struct ConsumerGroupPartitionMetadataKey "0" flexible "none" {
        group_id: text, "0";
    }

    /// The topics of a group.
    struct ConsumerGroupPartitionMetadataValue "0" flexible "0+" {
        topics: [TopicMetadata], "0+";
    }

    /// A topic and its partitions.
    struct TopicMetadata {
        topic_id: uuid, "0+";
        topic_name: text, "0+";
        num_partitions: int32, "0+";
        partition_metadata: [PartitionMetadata], "0+";
    }

    /// A partition and the racks of its replicas.
    struct PartitionMetadata {
        partition: int32, "0+";
        racks: [text], "0+";
    }

    /// Key type 5.
    struct ConsumerGroupMemberMetadataKey "0" flexible "none" {
        group_id: text, "0";
        member_id: text, "0";
    }

    /// A member's subscription.
    struct ConsumerGroupMemberMetadataValue "0" flexible "0+" {
        instance_id: text, "0+", null "0+";
        rack_id: text, "0+", null "0+";
        client_id: text, "0+";
        client_host: text, "0+";
        subscribed_topic_names: [text], "0+";
        subscribed_topic_regex: text, "0+", null "0+";
        rebalance_timeout_ms: int32, "0+" = -1;
        server_assignor: text, "0+", null "0+";
        classic_member_metadata: ClassicMemberMetadata, "0+", null "0+", tag 0 = None;
    }

    /// A protocol of a classic member.
    #[derive(Eq)]
    struct ClassicProtocol {
        name: text, "0+";
        metadata: bytes, "0+";
    }

    /// Key type 6.
    struct ConsumerGroupTargetAssignmentMetadataKey "0" flexible "none" {
        group_id: text, "0";
    }

    /// The epoch and time at which the target assignment was computed.
    struct ConsumerGroupTargetAssignmentMetadataValue "0" flexible "0+" {
        assignment_epoch: int32, "0+";
        assignment_timestamp: int64, "0+", tag 0 = 0;
    }

    /// Key type 7.
    struct ConsumerGroupTargetAssignmentMemberKey "0" flexible "none" {
        group_id: text, "0";
        member_id: text, "0";
    }

    /// The partitions in a member's target assignment.
    struct ConsumerGroupTargetAssignmentMemberValue "0" flexible "0+" {
        topic_partitions: [TopicPartition], "0+";
    }

    /// Partitions of a topic.
    struct TopicPartition {
        topic_id: uuid, "0+";
        partitions: [int32], "0+";
    }

    /// Key type 8.
    struct ConsumerGroupCurrentMemberAssignmentKey "0" flexible "none" {
        group_id: text, "0";
        member_id: text, "0";
    }

    /// The partitions that a member owns, and those that it must revoke.
    struct ConsumerGroupCurrentMemberAssignmentValue "0" flexible "0+" {
        member_epoch: int32, "0+";
        previous_member_epoch: int32, "0+";
        state: int8, "0+";
        assigned_partitions: [TopicPartitions], "0+";
        partitions_pending_revocation: [TopicPartitions], "0+";
    }

    /// Partitions of a topic, each with the epoch in which it was assigned to the member.
    struct TopicPartitions {
        topic_id: uuid, "0+";
        partitions: [int32], "0+";
        assignment_epochs: [int32], "0+", null "0+", tag 0 = None;
    }

    /// Key type 16.
    struct ConsumerGroupRegularExpressionKey "0" flexible "none" {
        group_id: text, "0";
        regular_expression: text, "0";
    }

    /// The matching topics, with the metadata image version and the time of the resolution.
    struct ConsumerGroupRegularExpressionValue "0" flexible "0+" {
        topics: [text], "0+";
        version: int64, "0+";
        timestamp: int64, "0+";
    }
}

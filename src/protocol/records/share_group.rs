//! Records of share groups (KIP-932) in `__consumer_offsets`, in Kafka 4.4's format.

use super::table::coordinator_records;
use crate::dsl::messages;

coordinator_records! {
    ShareGroupRecord;
    10 MemberMetadata(ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue);
    11 Metadata(ShareGroupMetadataKey, ShareGroupMetadataValue);
    12 TargetMetadata(ShareGroupTargetAssignmentMetadataKey, ShareGroupTargetAssignmentMetadataValue);
    13 TargetMember(ShareGroupTargetAssignmentMemberKey, ShareGroupTargetAssignmentMemberValue);
    14 CurrentMember(ShareGroupCurrentMemberAssignmentKey, ShareGroupCurrentMemberAssignmentValue);
    15 StatePartitionMetadata(ShareGroupStatePartitionMetadataKey, ShareGroupStatePartitionMetadataValue);
}

messages! {
    struct ShareGroupMemberMetadataKey "0" flexible "none" {
        group_id: text, "0";
        member_id: text, "0";
    }

    struct ShareGroupMemberMetadataValue "0" flexible "0+" {
        rack_id: text, "0+", null "0+";
        client_id: text, "0+";
        client_host: text, "0+";
        subscribed_topic_names: [text], "0+";
    }

    struct ShareGroupMetadataKey "0" flexible "none" {
        group_id: text, "0";
    }

    struct ShareGroupMetadataValue "0" flexible "0+" {
        epoch: int32, "0+";
        metadata_hash: int64, "0+";
    }

    struct ShareGroupTargetAssignmentMetadataKey "0" flexible "none" {
        group_id: text, "0";
    }

    struct ShareGroupTargetAssignmentMetadataValue "0" flexible "0+" {
        assignment_epoch: int32, "0+";
        assignment_timestamp: int64, "0+", tag 0;
    }

    struct ShareGroupTargetAssignmentMemberKey "0" flexible "none" {
        group_id: text, "0";
        member_id: text, "0";
    }

    struct ShareGroupTargetAssignmentMemberValue "0" flexible "0+" {
        topic_partitions: [TopicPartition], "0+";
    }

    struct TopicPartition {
        topic_id: uuid, "0+";
        partitions: [int32], "0+";
    }

    struct ShareGroupCurrentMemberAssignmentKey "0" flexible "none" {
        group_id: text, "0";
        member_id: text, "0";
    }

    struct ShareGroupCurrentMemberAssignmentValue "0" flexible "0+" {
        member_epoch: int32, "0+";
        previous_member_epoch: int32, "0+";
        state: int8, "0+";
        assigned_partitions: [TopicPartitions], "0+";
    }

    struct TopicPartitions {
        topic_id: uuid, "0+";
        partitions: [int32], "0+";
    }

    struct ShareGroupStatePartitionMetadataKey "0" flexible "none" {
        group_id: text, "0";
    }

    struct ShareGroupStatePartitionMetadataValue "0" flexible "0+" {
        initializing_topics: [TopicPartitionsInfo], "0+";
        initialized_topics: [TopicPartitionsInfo], "0+";
        deleting_topics: [TopicInfo], "0+";
    }

    struct TopicPartitionsInfo {
        topic_id: uuid, "0+";
        topic_name: text, "0+";
        partitions: [int32], "0+";
    }

    struct TopicInfo {
        topic_id: uuid, "0+";
        topic_name: text, "0+";
    }
}

//! Records of streams groups (KIP-1071) in `__consumer_offsets`, in Kafka 4.4's format.

use super::table::coordinator_records;
use crate::dsl::messages;
use crate::messages::streams_group_heartbeat::{Endpoint, KeyValue, Subtopology, TaskIds};

coordinator_records! {
    StreamsGroupRecord;
    17 Metadata(StreamsGroupMetadataKey, StreamsGroupMetadataValue);
    19 MemberMetadata(StreamsGroupMemberMetadataKey, StreamsGroupMemberMetadataValue);
    20 TargetMetadata(StreamsGroupTargetAssignmentMetadataKey, StreamsGroupTargetAssignmentMetadataValue);
    21 TargetMember(StreamsGroupTargetAssignmentMemberKey, StreamsGroupTargetAssignmentMemberValue);
    22 CurrentMember(StreamsGroupCurrentMemberAssignmentKey, StreamsGroupCurrentMemberAssignmentValue);
    23 Topology(StreamsGroupTopologyKey, StreamsGroupTopologyValue);
}

messages! {
    struct StreamsGroupMetadataKey "0" flexible "none" {
        group_id: text, "0";
    }

    struct StreamsGroupMetadataValue "0" flexible "0+" {
        epoch: int32, "0+";
        metadata_hash: int64, "0+";
        validated_topology_epoch: int32, "0+", tag 0 = -1;
        last_assignment_configs: [KeyValue], "0+", null "0+", tag 1 = None;
        stored_description_topology_epoch: int32, "0+", tag 2 = -1;
        failed_description_topology_epoch: int32, "0+", tag 3 = -1;
    }

    struct StreamsGroupMemberMetadataKey "0" flexible "none" {
        group_id: text, "0";
        member_id: text, "0";
    }

    struct StreamsGroupMemberMetadataValue "0" flexible "0+" {
        instance_id: text, "0+", null "0+";
        rack_id: text, "0+", null "0+";
        client_id: text, "0+";
        client_host: text, "0+";
        rebalance_timeout_ms: int32, "0+" = -1;
        topology_epoch: int32, "0+";
        process_id: text, "0+";
        user_endpoint: Endpoint, "0+", null "0+" = None;
        client_tags: [KeyValue], "0+";
    }

    struct StreamsGroupTargetAssignmentMetadataKey "0" flexible "none" {
        group_id: text, "0";
    }

    struct StreamsGroupTargetAssignmentMetadataValue "0" flexible "0+" {
        assignment_epoch: int32, "0+";
        assignment_timestamp: int64, "0+", tag 0;
    }

    struct StreamsGroupTargetAssignmentMemberKey "0" flexible "none" {
        group_id: text, "0";
        member_id: text, "0";
    }

    struct StreamsGroupTargetAssignmentMemberValue "0" flexible "0+" {
        active_tasks: [TaskIds], "0+";
        standby_tasks: [TaskIds], "0+";
        warmup_tasks: [TaskIds], "0+";
    }

    struct TasksWithEpochs {
        subtopology_id: text, "0+";
        partitions: [int32], "0+";
        assignment_epochs: [int32], "0+", null "0+", tag 0 = None;
    }

    struct StreamsGroupCurrentMemberAssignmentKey "0" flexible "none" {
        group_id: text, "0";
        member_id: text, "0";
    }

    struct StreamsGroupCurrentMemberAssignmentValue "0" flexible "0+" {
        member_epoch: int32, "0+";
        previous_member_epoch: int32, "0+";
        state: int8, "0+";
        active_tasks: [TasksWithEpochs], "0+";
        standby_tasks: [TasksWithEpochs], "0+";
        warmup_tasks: [TasksWithEpochs], "0+";
        active_tasks_pending_revocation: [TasksWithEpochs], "0+";
        standby_tasks_pending_revocation: [TasksWithEpochs], "0+";
        warmup_tasks_pending_revocation: [TasksWithEpochs], "0+";
    }

    struct StreamsGroupTopologyKey "0" flexible "none" {
        group_id: text, "0";
    }

    struct StreamsGroupTopologyValue "0" flexible "0+" {
        epoch: int32, "0+";
        subtopologies: [Subtopology], "0+";
    }
}

impl Eq for StreamsGroupMemberMetadataValue {}
impl Eq for StreamsGroupTopologyValue {}
impl Eq for KeyValue {}

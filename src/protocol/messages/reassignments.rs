//! AlterPartitionReassignments and ListPartitionReassignments (keys 45 and 46).

use crate::dsl::messages;

messages! {
    struct AlterPartitionReassignmentsRequest "0-1" flexible "0+" {
        timeout_ms: int32, "0+" = 60000;
        allow_replication_factor_change: bool, "1+" = true;
        topics: [ReassignableTopic], "0+";
    }

    struct ReassignableTopic {
        name: string, "0+";
        partitions: [ReassignablePartition], "0+";
    }

    struct ReassignablePartition {
        partition_index: int32, "0+";
        replicas: [int32], "0+", null "0+" = None;
    }

    struct AlterPartitionReassignmentsResponse "0-1" flexible "0+" {
        throttle_time_ms: int32, "0+";
        allow_replication_factor_change: bool, "1+" = true;
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
        responses: [ReassignableTopicResponse], "0+";
    }

    struct ReassignableTopicResponse {
        name: string, "0+";
        partitions: [ReassignablePartitionResponse], "0+";
    }

    struct ReassignablePartitionResponse {
        partition_index: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
    }

    struct ListPartitionReassignmentsRequest "0" flexible "0+" {
        timeout_ms: int32, "0+" = 60000;
        topics: [ListPartitionReassignmentsTopics], "0+", null "0+" = None;
    }

    struct ListPartitionReassignmentsTopics {
        name: string, "0+";
        partition_indexes: [int32], "0+";
    }

    struct ListPartitionReassignmentsResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
        topics: [OngoingTopicReassignment], "0+";
    }

    struct OngoingTopicReassignment {
        name: string, "0+";
        partitions: [OngoingPartitionReassignment], "0+";
    }

    struct OngoingPartitionReassignment {
        partition_index: int32, "0+";
        replicas: [int32], "0+";
        adding_replicas: [int32], "0+";
        removing_replicas: [int32], "0+";
    }
}

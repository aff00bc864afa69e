//! ElectLeaders (key 43).

use crate::dsl::messages;

messages! {
    struct ElectLeadersRequest "0-2" flexible "2+" {
        election_type: int8, "1+";
        topic_partitions: [TopicPartitions], "0+", null "0+";
        timeout_ms: int32, "0+" = 60000;
    }

    struct TopicPartitions {
        topic: string, "0+";
        partitions: [int32], "0+";
    }

    struct ElectLeadersResponse "0-2" flexible "2+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "1+";
        replica_election_results: [ReplicaElectionResult], "0+";
    }

    struct ReplicaElectionResult {
        topic: string, "0+";
        partition_result: [PartitionResult], "0+";
    }

    struct PartitionResult {
        partition_id: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
    }
}

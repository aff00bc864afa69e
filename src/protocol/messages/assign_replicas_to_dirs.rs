//! AssignReplicasToDirs (key 73), with which a broker reports the log directory of its replicas
//! (KIP-858).

use crate::dsl::messages;

messages! {
    struct AssignReplicasToDirsRequest "0" flexible "0+" {
        broker_id: int32, "0+";
        broker_epoch: int64, "0+" = -1;
        directories: [DirectoryData], "0+";
    }

    struct DirectoryData {
        id: uuid, "0+";
        topics: [TopicData], "0+";
    }

    struct TopicData {
        topic_id: uuid, "0+";
        partitions: [PartitionData], "0+";
    }

    struct PartitionData {
        partition_index: int32, "0+";
    }

    struct AssignReplicasToDirsResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        directories: [DirectoryResponse], "0+";
    }

    struct DirectoryResponse {
        id: uuid, "0+";
        topics: [TopicResponse], "0+";
    }

    struct TopicResponse {
        topic_id: uuid, "0+";
        partitions: [PartitionResponse], "0+";
    }

    struct PartitionResponse {
        partition_index: int32, "0+";
        error_code: int16, "0+";
    }
}

//! FetchSnapshot (key 59), with which a broker downloads a checkpoint of the metadata (KIP-630).

use crate::dsl::messages;

messages! {
    struct FetchSnapshotRequest "0-1" flexible "0+" {
        cluster_id: string, "0+", null "0+", tag 0 = None;
        replica_id: int32, "0+" = -1;
        max_bytes: int32, "0+" = i32::MAX;
        topics: [TopicSnapshot], "0+";
    }

    struct TopicSnapshot {
        name: string, "0+";
        partitions: [PartitionSnapshot], "0+";
    }

    struct PartitionSnapshot {
        partition: int32, "0+";
        current_leader_epoch: int32, "0+";
        snapshot_id: SnapshotId, "0+";
        position: int64, "0+";
        replica_directory_id: uuid, "1+", tag 0;
    }

    struct SnapshotId {
        end_offset: int64, "0+";
        epoch: int32, "0+";
    }

    struct FetchSnapshotResponse "0-1" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        topics: [TopicSnapshotResponse], "0+";
        node_endpoints: [NodeEndpoint], "1+", tag 0;
    }

    struct TopicSnapshotResponse {
        name: string, "0+";
        partitions: [PartitionSnapshotResponse], "0+";
    }

    struct PartitionSnapshotResponse {
        index: int32, "0+";
        error_code: int16, "0+";
        snapshot_id: SnapshotId, "0+";
        current_leader: LeaderIdAndEpoch, "0+", tag 0;
        size: int64, "0+";
        position: int64, "0+";
        unaligned_records: records, "0+";
    }

    struct LeaderIdAndEpoch {
        leader_id: int32, "0+";
        leader_epoch: int32, "0+";
    }

    struct NodeEndpoint {
        node_id: int32, "1+";
        host: string, "1+";
        port: uint16, "1+";
    }
}

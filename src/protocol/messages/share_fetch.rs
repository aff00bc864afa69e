//! ShareFetch (key 78).

use crate::dsl::messages;

messages! {
    struct ShareFetchRequest "1-2" flexible "0+" {
        group_id: string, "0+", null "0+" = None;
        member_id: string, "0+", null "0+";
        share_session_epoch: int32, "0+";
        max_wait_ms: int32, "0+";
        min_bytes: int32, "0+";
        max_bytes: int32, "0+" = 0x7fffffff;
        max_records: int32, "1+";
        batch_size: int32, "1+";
        share_acquire_mode: int8, "2+";
        is_renew_ack: bool, "2+";
        topics: [FetchTopic], "0+";
        forgotten_topics_data: [ForgottenTopic], "0+";
    }

    struct FetchTopic {
        topic_id: uuid, "0+";
        partitions: [FetchPartition], "0+";
    }

    struct FetchPartition {
        partition_index: int32, "0+";
        partition_max_bytes: int32, "0";
        acknowledgement_batches: [AcknowledgementBatch], "0+";
    }

    struct AcknowledgementBatch {
        first_offset: int64, "0+";
        last_offset: int64, "0+";
        acknowledge_types: [int8], "0+";
    }

    struct ForgottenTopic {
        topic_id: uuid, "0+";
        partitions: [int32], "0+";
    }

    struct ShareFetchResponse "1-2" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+" = None;
        acquisition_lock_timeout_ms: int32, "1+";
        responses: [ShareFetchableTopicResponse], "0+";
        node_endpoints: [NodeEndpoint], "0+";
    }

    struct ShareFetchableTopicResponse {
        topic_id: uuid, "0+";
        partitions: [PartitionData], "0+";
    }

    struct PartitionData {
        partition_index: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+" = None;
        acknowledge_error_code: int16, "0+";
        acknowledge_error_message: string, "0+", null "0+" = None;
        current_leader: LeaderIdAndEpoch, "0+";
        records: stored, "0+", null "0";
        acquired_records: [AcquiredRecords], "0+";
    }

    struct LeaderIdAndEpoch {
        leader_id: int32, "0+";
        leader_epoch: int32, "0+";
    }

    struct AcquiredRecords {
        first_offset: int64, "0+";
        last_offset: int64, "0+";
        delivery_count: int16, "0+";
    }

    struct NodeEndpoint {
        node_id: int32, "0+";
        host: string, "0+";
        port: int32, "0+";
        rack: string, "0+", null "0+" = None;
    }
}

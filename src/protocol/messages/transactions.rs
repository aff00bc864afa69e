//! WriteTxnMarkers and TxnOffsetCommit (keys 27 and 28).

use crate::dsl::messages;

messages! {
    struct WriteTxnMarkersRequest "1-2" flexible "1+" {
        markers: [WritableTxnMarker], "0+";
    }

    struct WritableTxnMarker {
        producer_id: int64, "0+";
        producer_epoch: int16, "0+";
        transaction_result: bool, "0+";
        topics: [WritableTxnMarkerTopic], "0+";
        coordinator_epoch: int32, "0+";
        transaction_version: int8, "2+";
    }

    struct WritableTxnMarkerTopic {
        name: string, "0+";
        partition_indexes: [int32], "0+";
    }

    struct WriteTxnMarkersResponse "1-2" flexible "1+" {
        markers: [WritableTxnMarkerResult], "0+";
    }

    struct WritableTxnMarkerResult {
        producer_id: int64, "0+";
        topics: [WritableTxnMarkerTopicResult], "0+";
    }

    struct WritableTxnMarkerTopicResult {
        name: string, "0+";
        partitions: [WritableTxnMarkerPartitionResult], "0+";
    }

    struct WritableTxnMarkerPartitionResult {
        partition_index: int32, "0+";
        error_code: int16, "0+";
        // Ottla's own: the marker is below this. Only a broker with a bucket tells it.
        end_offset: int64, "1+", tag 20000 = -1;
    }

    struct TxnOffsetCommitRequest "0-6" flexible "3+" {
        transactional_id: string, "0+";
        group_id: string, "0+";
        producer_id: int64, "0+";
        producer_epoch: int16, "0+";
        generation_id_or_member_epoch: int32, "3+" = -1;
        member_id: string, "3+";
        group_instance_id: string, "3+", null "3+" = None;
        topics: [TxnOffsetCommitRequestTopic], "0+";
    }

    struct TxnOffsetCommitRequestTopic {
        name: string, "0-5";
        topic_id: uuid, "6+";
        partitions: [TxnOffsetCommitRequestPartition], "0+";
    }

    struct TxnOffsetCommitRequestPartition {
        partition_index: int32, "0+";
        committed_offset: int64, "0+";
        committed_leader_epoch: int32, "2+" = -1;
        committed_metadata: string, "0+", null "0+";
    }

    struct TxnOffsetCommitResponse "0-6" flexible "3+" {
        throttle_time_ms: int32, "0+";
        topics: [TxnOffsetCommitResponseTopic], "0+";
    }

    struct TxnOffsetCommitResponseTopic {
        name: string, "0-5";
        topic_id: uuid, "6+";
        partitions: [TxnOffsetCommitResponsePartition], "0+";
    }

    struct TxnOffsetCommitResponsePartition {
        partition_index: int32, "0+";
        error_code: int16, "0+";
    }
}

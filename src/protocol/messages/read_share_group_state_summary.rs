//! ReadShareGroupStateSummary (key 87).

use crate::dsl::messages;

messages! {
    struct ReadShareGroupStateSummaryRequest "0-1" flexible "0+" {
        group_id: text, "0+";
        topics: [ReadStateSummaryData], "0+";
    }

    struct ReadStateSummaryData {
        topic_id: uuid, "0+";
        partitions: [PartitionData], "0+";
    }

    struct PartitionData {
        partition: int32, "0+";
        leader_epoch: int32, "0+";
    }

    struct ReadShareGroupStateSummaryResponse "0-1" flexible "0+" {
        results: [ReadStateSummaryResult], "0+";
    }

    struct ReadStateSummaryResult {
        topic_id: uuid, "0+";
        partitions: [PartitionResult], "0+";
    }

    struct PartitionResult {
        partition: int32, "0+";
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
        state_epoch: int32, "0+";
        leader_epoch: int32, "0+";
        start_offset: int64, "0+";
        delivery_complete_count: int32, "1+" = -1;
    }
}

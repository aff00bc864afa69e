//! ReadShareGroupState (key 84).

use crate::dsl::messages;
use crate::records::share_state::StateBatch;

messages! {
    struct ReadShareGroupStateRequest "0" flexible "0+" {
        group_id: text, "0+";
        topics: [ReadStateData], "0+";
    }

    struct ReadStateData {
        topic_id: uuid, "0+";
        partitions: [PartitionData], "0+";
    }

    struct PartitionData {
        partition: int32, "0+";
        leader_epoch: int32, "0+";
    }

    struct ReadShareGroupStateResponse "0" flexible "0+" {
        results: [ReadStateResult], "0+";
    }

    struct ReadStateResult {
        topic_id: uuid, "0+";
        partitions: [PartitionResult], "0+";
    }

    struct PartitionResult {
        partition: int32, "0+";
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
        state_epoch: int32, "0+";
        start_offset: int64, "0+";
        state_batches: [StateBatch], "0+";
    }
}

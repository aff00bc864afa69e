//! WriteShareGroupState (key 85).

use crate::dsl::messages;
use crate::records::share_state::StateBatch;

messages! {
    struct WriteShareGroupStateRequest "0-1" flexible "0+" {
        group_id: text, "0+";
        topics: [WriteStateData], "0+";
    }

    struct WriteStateData {
        topic_id: uuid, "0+";
        partitions: [PartitionData], "0+";
    }

    struct PartitionData {
        partition: int32, "0+";
        state_epoch: int32, "0+";
        leader_epoch: int32, "0+";
        start_offset: int64, "0+";
        delivery_complete_count: int32, "1+" = -1;
        state_batches: [StateBatch], "0+";
    }

    struct WriteShareGroupStateResponse "0-1" flexible "0+" {
        results: [WriteStateResult], "0+";
    }

    struct WriteStateResult {
        topic_id: uuid, "0+";
        partitions: [PartitionResult], "0+";
    }

    struct PartitionResult {
        partition: int32, "0+";
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
    }
}

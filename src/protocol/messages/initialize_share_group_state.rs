//! InitializeShareGroupState (key 83).

use crate::dsl::messages;

messages! {
    struct InitializeShareGroupStateRequest "0" flexible "0+" {
        group_id: text, "0+";
        topics: [InitializeStateData], "0+";
    }

    struct InitializeStateData {
        topic_id: uuid, "0+";
        partitions: [PartitionData], "0+";
    }

    /// `keeps_state` is Ottla's own field: a share partition that has a state stays as it is.
    struct PartitionData {
        partition: int32, "0+";
        state_epoch: int32, "0+";
        start_offset: int64, "0+";
        keeps_state: bool, "0+", tag 20000;
    }

    struct InitializeShareGroupStateResponse "0" flexible "0+" {
        results: [InitializeStateResult], "0+";
    }

    struct InitializeStateResult {
        topic_id: uuid, "0+";
        partitions: [PartitionResult], "0+";
    }

    struct PartitionResult {
        partition: int32, "0+";
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
    }
}

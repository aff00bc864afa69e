//! DeleteShareGroupState (key 86).

use crate::dsl::messages;

messages! {
    struct DeleteShareGroupStateRequest "0" flexible "0+" {
        group_id: text, "0+";
        topics: [DeleteStateData], "0+";
    }

    struct DeleteStateData {
        topic_id: uuid, "0+";
        partitions: [PartitionData], "0+";
    }

    struct PartitionData {
        partition: int32, "0+";
    }

    struct DeleteShareGroupStateResponse "0" flexible "0+" {
        results: [DeleteStateResult], "0+";
    }

    struct DeleteStateResult {
        topic_id: uuid, "0+";
        partitions: [PartitionResult], "0+";
    }

    struct PartitionResult {
        partition: int32, "0+";
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
    }
}

//! AlterShareGroupOffsets (key 91).

use crate::dsl::messages;

messages! {
    struct AlterShareGroupOffsetsRequest "0" flexible "0+" {
        group_id: text, "0+";
        topics: [AlterShareGroupOffsetsRequestTopic], "0+";
    }

    struct AlterShareGroupOffsetsRequestTopic {
        topic_name: text, "0+";
        partitions: [AlterShareGroupOffsetsRequestPartition], "0+";
    }

    struct AlterShareGroupOffsetsRequestPartition {
        partition_index: int32, "0+";
        start_offset: int64, "0+";
    }

    struct AlterShareGroupOffsetsResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
        responses: [AlterShareGroupOffsetsResponseTopic], "0+";
    }

    struct AlterShareGroupOffsetsResponseTopic {
        topic_name: text, "0+";
        topic_id: uuid, "0+";
        partitions: [AlterShareGroupOffsetsResponsePartition], "0+";
    }

    struct AlterShareGroupOffsetsResponsePartition {
        partition_index: int32, "0+";
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
    }
}

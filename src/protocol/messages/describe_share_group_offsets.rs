//! DescribeShareGroupOffsets (key 90).

use crate::dsl::messages;

messages! {
    struct DescribeShareGroupOffsetsRequest "0-1" flexible "0+" {
        groups: [DescribeShareGroupOffsetsRequestGroup], "0+";
    }

    struct DescribeShareGroupOffsetsRequestGroup {
        group_id: text, "0+";
        topics: [DescribeShareGroupOffsetsRequestTopic], "0+", null "0+";
    }

    struct DescribeShareGroupOffsetsRequestTopic {
        topic_name: text, "0+";
        partitions: [int32], "0+";
    }

    struct DescribeShareGroupOffsetsResponse "0-1" flexible "0+" {
        throttle_time_ms: int32, "0+";
        groups: [DescribeShareGroupOffsetsResponseGroup], "0+";
    }

    struct DescribeShareGroupOffsetsResponseGroup {
        group_id: text, "0+";
        topics: [DescribeShareGroupOffsetsResponseTopic], "0+";
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
    }

    struct DescribeShareGroupOffsetsResponseTopic {
        topic_name: text, "0+";
        topic_id: uuid, "0+";
        partitions: [DescribeShareGroupOffsetsResponsePartition], "0+";
    }

    struct DescribeShareGroupOffsetsResponsePartition {
        partition_index: int32, "0+";
        start_offset: int64, "0+";
        leader_epoch: int32, "0+";
        lag: int64, "1+" = -1;
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
    }
}

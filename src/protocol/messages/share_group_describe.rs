//! ShareGroupDescribe (key 77).

use crate::dsl::messages;

messages! {
    struct ShareGroupDescribeRequest "1" flexible "0+" {
        group_ids: [text], "0+";
        include_authorized_operations: bool, "0+";
    }

    struct ShareGroupDescribeResponse "1" flexible "0+" {
        throttle_time_ms: int32, "0+";
        groups: [DescribedGroup], "0+";
    }

    struct DescribedGroup {
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
        group_id: text, "0+";
        group_state: text, "0+";
        group_epoch: int32, "0+";
        assignment_epoch: int32, "0+";
        assignor_name: text, "0+";
        members: [Member], "0+";
        authorized_operations: int32, "0+" = -2147483648;
    }

    struct Member {
        member_id: text, "0+";
        rack_id: text, "0+", null "0+" = None;
        member_epoch: int32, "0+";
        client_id: text, "0+";
        client_host: text, "0+";
        subscribed_topic_names: [text], "0+";
        assignment: Assignment, "0+";
    }

    struct Assignment {
        topic_partitions: [TopicPartitions], "0+";
    }

    struct TopicPartitions {
        topic_id: uuid, "0+";
        topic_name: text, "0+";
        partitions: [int32], "0+";
    }
}

//! ShareGroupHeartbeat (key 76).

use crate::dsl::messages;

messages! {
    struct ShareGroupHeartbeatRequest "1" flexible "0+" {
        group_id: text, "0+";
        member_id: text, "0+";
        member_epoch: int32, "0+";
        rack_id: text, "0+", null "0+" = None;
        subscribed_topic_names: [text], "0+", null "0+" = None;
    }

    struct ShareGroupHeartbeatResponse "1" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
        member_id: text, "0+", null "0+" = None;
        member_epoch: int32, "0+";
        heartbeat_interval_ms: int32, "0+";
        assignment: Assignment, "0+", null "0+" = None;
    }

    struct Assignment {
        topic_partitions: [TopicPartitions], "0+";
    }

    struct TopicPartitions {
        topic_id: uuid, "0+";
        partitions: [int32], "0+";
    }
}

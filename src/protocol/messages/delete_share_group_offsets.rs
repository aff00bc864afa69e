//! DeleteShareGroupOffsets (key 92).

use crate::dsl::messages;

messages! {
    struct DeleteShareGroupOffsetsRequest "0" flexible "0+" {
        group_id: text, "0+";
        topics: [DeleteShareGroupOffsetsRequestTopic], "0+";
    }

    struct DeleteShareGroupOffsetsRequestTopic {
        topic_name: text, "0+";
    }

    struct DeleteShareGroupOffsetsResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
        responses: [DeleteShareGroupOffsetsResponseTopic], "0+";
    }

    struct DeleteShareGroupOffsetsResponseTopic {
        topic_name: text, "0+";
        topic_id: uuid, "0+";
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
    }
}

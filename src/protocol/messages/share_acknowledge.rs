//! ShareAcknowledge (key 79).

pub use super::share_fetch::{AcknowledgementBatch, LeaderIdAndEpoch, NodeEndpoint};
use crate::dsl::messages;

messages! {
    struct ShareAcknowledgeRequest "1-2" flexible "0+" {
        group_id: string, "0+", null "0+" = None;
        member_id: string, "0+", null "0+";
        share_session_epoch: int32, "0+";
        is_renew_ack: bool, "2+";
        topics: [AcknowledgeTopic], "0+";
    }

    struct AcknowledgeTopic {
        topic_id: uuid, "0+";
        partitions: [AcknowledgePartition], "0+";
    }

    struct AcknowledgePartition {
        partition_index: int32, "0+";
        acknowledgement_batches: [AcknowledgementBatch], "0+";
    }

    struct ShareAcknowledgeResponse "1-2" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+" = None;
        acquisition_lock_timeout_ms: int32, "2+";
        responses: [ShareAcknowledgeTopicResponse], "0+";
        node_endpoints: [NodeEndpoint], "0+";
    }

    struct ShareAcknowledgeTopicResponse {
        topic_id: uuid, "0+";
        partitions: [PartitionData], "0+";
    }

    struct PartitionData {
        partition_index: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+" = None;
        current_leader: LeaderIdAndEpoch, "0+";
    }
}

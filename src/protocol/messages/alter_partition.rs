//! AlterPartition (key 56), with which a partition's leader changes its ISR (KIP-497).

use crate::dsl::messages;

messages! {
    struct AlterPartitionRequest "2-3" flexible "0+" {
        broker_id: int32, "0+";
        broker_epoch: int64, "0+" = -1;
        topics: [TopicData], "0+";
    }

    struct TopicData {
        topic_id: uuid, "2+";
        partitions: [PartitionData], "0+";
    }

    /// `next_leader` is Ottla's own field, with which a leader ends a handover.
    struct PartitionData {
        partition_index: int32, "0+";
        leader_epoch: int32, "0+";
        new_isr: [int32], "0-2";
        new_isr_with_epochs: [BrokerState], "3+";
        leader_recovery_state: int8, "1+";
        partition_epoch: int32, "0+";
        next_leader: int32, "3+", tag 20000 = -1;
    }

    struct BrokerState {
        broker_id: int32, "3+";
        broker_epoch: int64, "3+" = -1;
    }

    struct AlterPartitionResponse "2-3" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        topics: [TopicResponse], "0+";
    }

    struct TopicResponse {
        topic_id: uuid, "2+";
        partitions: [PartitionResponse], "0+";
    }

    struct PartitionResponse {
        partition_index: int32, "0+";
        error_code: int16, "0+";
        leader_id: int32, "0+";
        leader_epoch: int32, "0+";
        isr: [int32], "0+";
        leader_recovery_state: int8, "1+";
        partition_epoch: int32, "0+";
    }
}

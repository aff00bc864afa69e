//! Schemas of the transaction APIs.

use crate::dsl::schemas;

schemas! {
    add_partitions_to_txn_request:
    struct AddPartitionsToTxnRequest "0-5" flexible "3+" {
        transactions: [AddPartitionsToTxnTransaction], "4+";
        v3_and_below_transactional_id: string, "0-3";
        v3_and_below_producer_id: int64, "0-3";
        v3_and_below_producer_epoch: int16, "0-3";
        v3_and_below_topics: [AddPartitionsToTxnTopic], "0-3";
    }

    struct AddPartitionsToTxnTransaction {
        transactional_id: string, "4+";
        producer_id: int64, "4+";
        producer_epoch: int16, "4+";
        verify_only: bool, "4+";
        topics: [AddPartitionsToTxnTopic], "4+";
    }

    struct AddPartitionsToTxnTopic {
        name: string, "0+";
        partitions: [int32], "0+";
    }
}

schemas! {
    add_partitions_to_txn_response:
    struct AddPartitionsToTxnResponse "0-5" flexible "3+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "4+";
        results_by_transaction: [AddPartitionsToTxnResult], "4+";
        results_by_topic_v3_and_below: [AddPartitionsToTxnTopicResult], "0-3";
    }

    struct AddPartitionsToTxnResult {
        transactional_id: string, "4+";
        topic_results: [AddPartitionsToTxnTopicResult], "4+";
    }

    struct AddPartitionsToTxnTopicResult {
        name: string, "0+";
        results_by_partition: [AddPartitionsToTxnPartitionResult], "0+";
    }

    struct AddPartitionsToTxnPartitionResult {
        partition_index: int32, "0+";
        partition_error_code: int16, "0+";
    }
}

schemas! {
    add_offsets_to_txn_request:
    struct AddOffsetsToTxnRequest "0-4" flexible "3+" {
        transactional_id: string, "0+";
        producer_id: int64, "0+";
        producer_epoch: int16, "0+";
        group_id: string, "0+";
    }
}

schemas! {
    add_offsets_to_txn_response:
    struct AddOffsetsToTxnResponse "0-4" flexible "3+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
    }
}

schemas! {
    end_txn_request:
    struct EndTxnRequest "0-5" flexible "3+" {
        transactional_id: string, "0+";
        producer_id: int64, "0+";
        producer_epoch: int16, "0+";
        committed: bool, "0+";
    }
}

schemas! {
    end_txn_response:
    struct EndTxnResponse "0-5" flexible "3+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        producer_id: int64, "5+" = -1;
        producer_epoch: int16, "5+" = -1;
    }
}

schemas! {
    describe_transactions_request:
    struct DescribeTransactionsRequest "0" flexible "0+" {
        transactional_ids: [string], "0+";
    }
}

schemas! {
    describe_transactions_response:
    struct DescribeTransactionsResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        transaction_states: [TransactionState], "0+";
    }

    struct TransactionState {
        error_code: int16, "0+";
        transactional_id: string, "0+";
        transaction_state: string, "0+";
        transaction_timeout_ms: int32, "0+";
        transaction_start_time_ms: int64, "0+";
        producer_id: int64, "0+";
        producer_epoch: int16, "0+";
        topics: [TopicData], "0+";
    }

    struct TopicData {
        topic: string, "0+";
        partitions: [int32], "0+";
    }
}

schemas! {
    list_transactions_request:
    struct ListTransactionsRequest "0-2" flexible "0+" {
        state_filters: [string], "0+";
        producer_id_filters: [int64], "0+";
        duration_filter: int64, "1+" = -1;
        transactional_id_pattern: string, "2+", null "2+" = null;
    }
}

schemas! {
    list_transactions_response:
    struct ListTransactionsResponse "0-2" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        unknown_state_filters: [string], "0+";
        transaction_states: [TransactionState], "0+";
    }

    struct TransactionState {
        transactional_id: string, "0+";
        producer_id: int64, "0+";
        transaction_state: string, "0+";
    }
}

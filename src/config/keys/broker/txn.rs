//! Broker keys of transactions and their coordinator.

use std::time::Duration;

use crate::keys::table::config_keys;

config_keys! {
    /// Settings of transactions (KIP-98, KIP-890) and `__transaction_state`.
    TxnKeys;

    /// Maximum transaction timeout that a producer may request.
    max_timeout_ms: i32 = "900000", AtLeast(1);
        key "transaction.max.timeout.ms", dynamic ReadOnly;
    /// Interval between checks for timed-out transactions.
    abort_interval_ms: i32 = "10000", AtLeast(1);
        key "transaction.abort.timed.out.transaction.cleanup.interval.ms", dynamic ReadOnly;
    /// Interval between checks for expired transactional ids.
    expire_interval_ms: i32 = "3600000", AtLeast(1);
        key "transaction.remove.expired.transaction.cleanup.interval.ms", dynamic ReadOnly;
    /// How long a transactional id is retained after its last transaction.
    id_expiration_ms: i32 = "604800000", AtLeast(1);
        key "transactional.id.expiration.ms", dynamic ReadOnly;
    /// Partition count of `__transaction_state`. Do not change it once the topic exists.
    state_log_num_partitions: i32 = "50", AtLeast(1);
        key "transaction.state.log.num.partitions", dynamic ReadOnly;
    /// Replication factor of `__transaction_state`. If it is not set, the topic grows to three
    /// replicas as brokers join.
    state_log_replication_factor: i16 = "3", AtLeast(1);
        key "transaction.state.log.replication.factor", dynamic ReadOnly;
    /// `min.insync.replicas` of `__transaction_state`. If it is not set, it becomes 2 once the
    /// topic has three replicas.
    state_log_min_isr: i32 = "2", AtLeast(1);
        key "transaction.state.log.min.isr", dynamic ReadOnly;
    /// Segment size of `__transaction_state`.
    state_log_segment_bytes: i32 = "104857600", AtLeast(1);
        key "transaction.state.log.segment.bytes", dynamic ReadOnly;
    /// Whether a partition verifies a transaction with the coordinator before its first write.
    partition_verification_enable: bool = "true", Any;
        key "transaction.partition.verification.enable", dynamic ClusterWide;
    /// Delay between attempts to add a partition while the previous transaction is completing.
    add_retry_backoff: Duration = "20", AtLeast(1);
        key "add.partitions.to.txn.retry.backoff.ms", dynamic ReadOnly;
    /// Total time to retry adding a partition while the previous transaction is completing.
    add_retry_backoff_max: Duration = "100", AtLeast(0);
        key "add.partitions.to.txn.retry.backoff.max.ms", dynamic ReadOnly;
}

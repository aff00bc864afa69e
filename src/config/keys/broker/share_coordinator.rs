//! Broker keys of the share coordinator.

use crate::keys::table::config_keys;

config_keys! {
    /// Settings of the share coordinator (KIP-932) and `__share_group_state`.
    ShareCoordinatorKeys;

    /// Age at which a share partition's snapshot is written again, so that the log can be pruned.
    cold_snapshot_interval_ms: i32 = "300000", AtLeast(1);
        key "share.coordinator.cold.partition.snapshot.interval.ms", dynamic ReadOnly, internal;
    /// Number of a share partition's updates between two snapshots.
    updates_per_snapshot: i32 = "500", Between(0, 500);
        key "share.coordinator.snapshot.update.records.per.snapshot", dynamic ReadOnly;
    /// Id of the codec that compresses `__share_group_state`.
    state_topic_compression_codec: i32 = "0", Any;
        key "share.coordinator.state.topic.compression.codec", dynamic ReadOnly;
    /// `min.insync.replicas` of `__share_group_state`. If it is not set, it becomes 2 once the
    /// topic has three replicas.
    state_topic_min_isr: i16 = "2", AtLeast(1);
        key "share.coordinator.state.topic.min.isr", dynamic ReadOnly;
    /// Partition count of `__share_group_state`. Do not change it once the topic exists.
    state_topic_num_partitions: i32 = "50", AtLeast(1);
        key "share.coordinator.state.topic.num.partitions", dynamic ReadOnly;
    /// Interval between deletions of the obsolete records of `__share_group_state`.
    state_topic_prune_interval_ms: i32 = "300000", AtLeast(1);
        key "share.coordinator.state.topic.prune.interval.ms", dynamic ReadOnly, internal;
    /// Replication factor of `__share_group_state`. If it is not set, the topic grows to three
    /// replicas as brokers join.
    state_topic_replication_factor: i16 = "3", AtLeast(1);
        key "share.coordinator.state.topic.replication.factor", dynamic ReadOnly;
    /// Segment size of `__share_group_state`.
    state_topic_segment_bytes: i32 = "104857600", AtLeast(1);
        key "share.coordinator.state.topic.segment.bytes", dynamic ReadOnly;
    /// How long a broker tries to read or write a share partition's state.
    write_timeout_ms: i32 = "5000", AtLeast(1);
        key "share.coordinator.write.timeout.ms", dynamic ReadOnly;
}

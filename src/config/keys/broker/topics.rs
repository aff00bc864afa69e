//! Broker keys of topic management. Per-topic settings are in `config/keys/topic.rs`.

use crate::keys::table::config_keys;

config_keys! {
    /// Settings of topic creation, topic deletion and replica checkpoints.
    TopicKeys;

    /// Default partition count of new topics.
    num_partitions: i32 = "1", AtLeast(1);
        key "num.partitions", dynamic ReadOnly;
    /// Default replication factor of new topics. If no node sets it, a topic grows to three replicas
    /// as brokers join.
    default_replication_factor: i32 = "1", Any;
        key "default.replication.factor", dynamic ReadOnly;
    /// Whether a Metadata request may create a missing topic.
    auto_create_topics_enable: bool = "true", Any;
        key "auto.create.topics.enable", dynamic ReadOnly;
    /// Whether topics can be deleted.
    delete_topic_enable: bool = "true", Any;
        key "delete.topic.enable", dynamic ReadOnly;
    /// How often high watermarks are written to disk, in milliseconds.
    replica_high_watermark_checkpoint_interval_ms: i64 = "5000", Any;
        key "replica.high.watermark.checkpoint.interval.ms", dynamic ReadOnly;
}

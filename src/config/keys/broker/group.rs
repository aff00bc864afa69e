//! Broker keys of groups and their committed offsets.

use crate::keys::table::config_keys;
use crate::keys::value::MigrationPolicy;

config_keys! {
    /// Settings of classic groups, consumer groups (KIP-848) and `__consumer_offsets`.
    GroupKeys;

    /// How long the first member of an empty group waits for others, in milliseconds.
    initial_rebalance_delay_ms: i32 = "3000", Any;
        key "group.initial.rebalance.delay.ms", dynamic ReadOnly;
    /// Minimum session timeout that a classic member may request.
    min_session_timeout_ms: i32 = "6000", Any;
        key "group.min.session.timeout.ms", dynamic ReadOnly;
    /// Maximum session timeout that a classic member may request.
    max_session_timeout_ms: i32 = "1800000", Any;
        key "group.max.session.timeout.ms", dynamic ReadOnly;
    /// Maximum number of members in a classic group.
    max_size: i32 = "2147483647", AtLeast(1);
        key "group.max.size", dynamic ReadOnly;
    /// Largest metadata string of a committed offset, in bytes.
    offset_metadata_max_bytes: i32 = "4096", Any;
        key "offset.metadata.max.bytes", dynamic ReadOnly;
    /// Interval between checks for expired offsets.
    offsets_retention_check_interval_ms: i64 = "600000", AtLeast(1);
        key "offsets.retention.check.interval.ms", dynamic ReadOnly;
    /// How long offsets are retained after their group becomes empty or unsubscribes from the
    /// topic.
    offsets_retention_minutes: i32 = "10080", AtLeast(1);
        key "offsets.retention.minutes", dynamic ReadOnly;
    /// Partition count of `__consumer_offsets`. Do not change it once the topic exists.
    offsets_topic_num_partitions: i32 = "50", AtLeast(1);
        key "offsets.topic.num.partitions", dynamic ReadOnly;
    /// Replication factor of `__consumer_offsets`.
    offsets_topic_replication_factor: i16 = "3", AtLeast(1);
        key "offsets.topic.replication.factor", dynamic ReadOnly;
    /// Segment size of `__consumer_offsets`.
    offsets_topic_segment_bytes: i32 = "104857600", AtLeast(1);
        key "offsets.topic.segment.bytes", dynamic ReadOnly;
    /// Compression of the offsets topic's batches: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.
    offsets_topic_compression_codec: i32 = "0", Any;
        key "offsets.topic.compression.codec", dynamic ReadOnly;
    /// Minimum time between two assignments of a consumer group.
    consumer_assignment_interval_ms: i32 = "1000", AtLeast(0);
        key "group.consumer.assignment.interval.ms", dynamic ClusterWide;
    /// Enabled group protocols. The cluster's feature levels must allow them too.
    rebalance_protocols: Vec<String> =
        "classic,consumer,streams", SomeOf(&["consumer", "classic", "share", "streams"]);
        key "group.coordinator.rebalance.protocols", dynamic ReadOnly;
    /// Assignors that members may request. The first is the default.
    consumer_assignors: Vec<String> = "uniform,range", NotEmptyList;
        key "group.consumer.assignors", dynamic ReadOnly;
    /// Heartbeat interval for members of a consumer group.
    consumer_heartbeat_interval_ms: i32 = "5000", AtLeast(1);
        key "group.consumer.heartbeat.interval.ms", dynamic ReadOnly;
    /// Longest assignment interval that a group may set, in milliseconds.
    consumer_max_assignment_interval_ms: i32 = "15000", AtLeast(0);
        key "group.consumer.max.assignment.interval.ms", dynamic ReadOnly;
    /// Longest heartbeat interval that a group may set, in milliseconds.
    consumer_max_heartbeat_interval_ms: i32 = "15000", AtLeast(1);
        key "group.consumer.max.heartbeat.interval.ms", dynamic ReadOnly;
    /// Longest session timeout that a group may set, in milliseconds.
    consumer_max_session_timeout_ms: i32 = "60000", AtLeast(1);
        key "group.consumer.max.session.timeout.ms", dynamic ReadOnly;
    /// Maximum number of members in a consumer group.
    consumer_max_size: i32 = "2147483647", AtLeast(1);
        key "group.consumer.max.size", dynamic ReadOnly;
    /// Allowed online conversions of groups: classic to consumer (`upgrade`), consumer to classic
    /// (`downgrade`), `bidirectional` or `disabled`.
    consumer_migration_policy: MigrationPolicy =
        "bidirectional", OneOfAnyCase(MigrationPolicy::NAMES);
        key "group.consumer.migration.policy", dynamic ReadOnly;
    /// Shortest assignment interval that a group may set, in milliseconds.
    consumer_min_assignment_interval_ms: i32 = "0", AtLeast(0);
        key "group.consumer.min.assignment.interval.ms", dynamic ReadOnly;
    /// Shortest heartbeat interval that a group may set, in milliseconds.
    consumer_min_heartbeat_interval_ms: i32 = "5000", AtLeast(1);
        key "group.consumer.min.heartbeat.interval.ms", dynamic ReadOnly;
    /// Shortest session timeout that a group may set, in milliseconds.
    consumer_min_session_timeout_ms: i32 = "45000", AtLeast(1);
        key "group.consumer.min.session.timeout.ms", dynamic ReadOnly;
    /// Interval at which subscribed regular expressions are resolved again.
    consumer_regex_refresh_interval_ms: i32 = "600000", AtLeast(10_000);
        key "group.consumer.regex.refresh.interval.ms", dynamic ReadOnly, internal;
    /// How long a member of a consumer group may go without a heartbeat.
    consumer_session_timeout_ms: i32 = "45000", AtLeast(1);
        key "group.consumer.session.timeout.ms", dynamic ReadOnly;
}

/// The Java class name and the short name of each built-in assignor.
const ASSIGNOR_CLASSES: [(&str, &str); 2] = [
    ("org.apache.kafka.coordinator.group.assignor.UniformAssignor", "uniform"),
    ("org.apache.kafka.coordinator.group.assignor.RangeAssignor", "range"),
];

impl GroupKeys {
    /// Replaces the class names of built-in assignors with their short names.
    pub(crate) fn normalize_assignor_names(&mut self) {
        for assignor in &mut self.consumer_assignors {
            if let Some((_, name)) = ASSIGNOR_CLASSES.iter().find(|(class, _)| class == assignor) {
                *assignor = (*name).to_owned();
            }
        }
    }
}

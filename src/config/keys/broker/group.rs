//! Broker keys of groups and their committed offsets.

use crate::keys::group_settings::GroupType;
use crate::keys::table::config_keys;
use crate::keys::value::{ClassName, MigrationPolicy};

config_keys! {
    /// Settings of groups and of `__consumer_offsets`.
    GroupKeys {
        /// The types of group for which the operator has set the heartbeat interval or its minimum.
        fixed_heartbeats: Vec<GroupType>,
    };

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
    /// topic. If it is not set, they last as long as the topic's records, from a week to a year.
    offsets_retention_minutes: i32 = "10080", AtLeast(1);
        key "offsets.retention.minutes", dynamic ReadOnly;
    /// Partition count of `__consumer_offsets`. Do not change it once the topic exists.
    offsets_topic_num_partitions: i32 = "50", AtLeast(1);
        key "offsets.topic.num.partitions", dynamic ReadOnly;
    /// Replication factor of `__consumer_offsets`. If it is not set, the topic grows to three
    /// replicas as brokers join.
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

    /// Minimum time between two assignments of a share group.
    share_assignment_interval_ms: i32 = "1000", AtLeast(0);
        key "group.share.assignment.interval.ms", dynamic ClusterWide;
    /// Heartbeat interval for members of a share group.
    share_heartbeat_interval_ms: i32 = "5000", AtLeast(1);
        key "group.share.heartbeat.interval.ms", dynamic ReadOnly;
    /// How long a member of a share group may go without a heartbeat.
    share_session_timeout_ms: i32 = "45000", AtLeast(1);
        key "group.share.session.timeout.ms", dynamic ReadOnly;
    /// Maximum number of members in a share group.
    share_max_size: i32 = "200", Between(1, 1000);
        key "group.share.max.size", dynamic ReadOnly;
    /// Shortest assignment interval that a share group may set, in milliseconds.
    share_min_assignment_interval_ms: i32 = "0", AtLeast(0);
        key "group.share.min.assignment.interval.ms", dynamic ReadOnly;
    /// Shortest heartbeat interval that a share group may set, in milliseconds.
    share_min_heartbeat_interval_ms: i32 = "5000", AtLeast(1);
        key "group.share.min.heartbeat.interval.ms", dynamic ReadOnly;
    /// Shortest session timeout that a share group may set, in milliseconds.
    share_min_session_timeout_ms: i32 = "45000", AtLeast(1);
        key "group.share.min.session.timeout.ms", dynamic ReadOnly;
    /// Longest assignment interval that a share group may set, in milliseconds.
    share_max_assignment_interval_ms: i32 = "15000", AtLeast(0);
        key "group.share.max.assignment.interval.ms", dynamic ReadOnly;
    /// Longest heartbeat interval that a share group may set, in milliseconds.
    share_max_heartbeat_interval_ms: i32 = "15000", AtLeast(1);
        key "group.share.max.heartbeat.interval.ms", dynamic ReadOnly;
    /// Longest session timeout that a share group may set, in milliseconds.
    share_max_session_timeout_ms: i32 = "60000", AtLeast(1);
        key "group.share.max.session.timeout.ms", dynamic ReadOnly;
    /// How long a member of a share group has to acknowledge a record, in milliseconds.
    share_record_lock_duration_ms: i32 = "30000", Between(1000, 3600000);
        key "group.share.record.lock.duration.ms", dynamic ReadOnly;
    /// Shortest lock duration that a share group may set, in milliseconds.
    share_min_record_lock_duration_ms: i32 = "15000", Between(1000, 30000);
        key "group.share.min.record.lock.duration.ms", dynamic ReadOnly;
    /// Longest lock duration that a share group may set, in milliseconds.
    share_max_record_lock_duration_ms: i32 = "60000", Between(30000, 3600000);
        key "group.share.max.record.lock.duration.ms", dynamic ReadOnly;
    /// Maximum number of times that a record is delivered to a share group.
    share_delivery_count_limit: i32 = "5", Between(2, 10);
        key "group.share.delivery.count.limit", dynamic ReadOnly;
    /// Lowest limit on deliveries that a share group may set.
    share_min_delivery_count_limit: i32 = "2", Between(2, 5);
        key "group.share.min.delivery.count.limit", dynamic ReadOnly;
    /// Highest limit on deliveries that a share group may set.
    share_max_delivery_count_limit: i32 = "10", Between(5, 25);
        key "group.share.max.delivery.count.limit", dynamic ReadOnly;
    /// Maximum number of records per partition that a share group may have in flight.
    share_partition_max_record_locks: i32 = "2000", Between(100, 10000);
        key "group.share.partition.max.record.locks", dynamic ReadOnly;
    /// Lowest limit on records in flight that a share group may set.
    share_min_partition_max_record_locks: i32 = "100", Between(100, 2000);
        key "group.share.min.partition.max.record.locks", dynamic ReadOnly;
    /// Highest limit on records in flight that a share group may set.
    share_max_partition_max_record_locks: i32 = "4000", Between(2000, 10000);
        key "group.share.max.partition.max.record.locks", dynamic ReadOnly;
    /// Maximum number of share sessions on this broker.
    share_max_share_sessions: i32 = "2000", AtLeast(1);
        key "group.share.max.share.sessions", dynamic ReadOnly;
    /// Whether a share group's dead-letter topic is created if it is missing.
    deadletterqueue_auto_create_topics_enable: bool = "false", Any;
        key "errors.deadletterqueue.auto.create.topics.enable", dynamic ClusterWide;
    /// What the name of a dead-letter topic must begin with.
    deadletterqueue_topic_name_prefix: String = "dlq.", Any;
        key "errors.deadletterqueue.topic.name.prefix", dynamic ClusterWide;

    /// Minimum time between two assignments of a streams group.
    streams_assignment_interval_ms: i32 = "1000", AtLeast(0);
        key "group.streams.assignment.interval.ms", dynamic ClusterWide;
    /// Heartbeat interval for members of a streams group.
    streams_heartbeat_interval_ms: i32 = "5000", AtLeast(1);
        key "group.streams.heartbeat.interval.ms", dynamic ReadOnly;
    /// How long a member of a streams group may go without a heartbeat.
    streams_session_timeout_ms: i32 = "45000", AtLeast(1);
        key "group.streams.session.timeout.ms", dynamic ReadOnly;
    /// Maximum number of members in a streams group.
    streams_max_size: i32 = "2147483647", AtLeast(1);
        key "group.streams.max.size", dynamic ReadOnly;
    /// Shortest assignment interval that a streams group may set, in milliseconds.
    streams_min_assignment_interval_ms: i32 = "0", AtLeast(0);
        key "group.streams.min.assignment.interval.ms", dynamic ReadOnly;
    /// Shortest heartbeat interval that a streams group may set, in milliseconds.
    streams_min_heartbeat_interval_ms: i32 = "5000", AtLeast(1);
        key "group.streams.min.heartbeat.interval.ms", dynamic ReadOnly;
    /// Shortest session timeout that a streams group may set, in milliseconds.
    streams_min_session_timeout_ms: i32 = "45000", AtLeast(1);
        key "group.streams.min.session.timeout.ms", dynamic ReadOnly;
    /// Longest assignment interval that a streams group may set, in milliseconds.
    streams_max_assignment_interval_ms: i32 = "15000", AtLeast(0);
        key "group.streams.max.assignment.interval.ms", dynamic ReadOnly;
    /// Longest heartbeat interval that a streams group may set, in milliseconds.
    streams_max_heartbeat_interval_ms: i32 = "15000", AtLeast(1);
        key "group.streams.max.heartbeat.interval.ms", dynamic ReadOnly;
    /// Longest session timeout that a streams group may set, in milliseconds.
    streams_max_session_timeout_ms: i32 = "60000", AtLeast(1);
        key "group.streams.max.session.timeout.ms", dynamic ReadOnly;
    /// How long the first member of an empty streams group waits for others, in milliseconds.
    streams_initial_rebalance_delay_ms: i32 = "3000", AtLeast(0);
        key "group.streams.initial.rebalance.delay.ms", dynamic ReadOnly;
    /// Standby replicas of each stateful task.
    streams_num_standby_replicas: i32 = "0", AtLeast(0);
        key "group.streams.num.standby.replicas", dynamic ReadOnly;
    /// Largest number of standby replicas that a streams group may set.
    streams_max_standby_replicas: i32 = "2", AtLeast(0);
        key "group.streams.max.standby.replicas", dynamic ReadOnly;
    /// Interval at which members of a streams group report the offsets of their tasks.
    streams_task_offset_interval_ms: i32 = "60000", AtLeast(1);
        key "group.streams.task.offset.interval.ms", dynamic ReadOnly, internal;
    /// Shortest interval for task offsets that a streams group may set, in milliseconds.
    streams_min_task_offset_interval_ms: i32 = "15000", AtLeast(1);
        key "group.streams.min.task.offset.interval.ms", dynamic ReadOnly, internal;
    /// Offsets that a task may be behind and still count as caught up.
    streams_acceptable_recovery_lag: i64 = "10000", AtLeast(0);
        key "group.streams.acceptable.recovery.lag", dynamic ReadOnly, internal;
    /// Client tags whose absence is reported to a member. They do not change the assignment.
    streams_rack_aware_assignment_tags: Vec<String> = "", Any;
        key "group.streams.rack.aware.assignment.tags", dynamic ReadOnly;
    /// If any class is named, descriptions of topologies are kept in memory. It is not loaded.
    streams_topology_description_plugin_class: Option<ClassName> = null, Any;
        key "group.streams.topology.description.plugin.class", dynamic ReadOnly;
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

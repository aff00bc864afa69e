//! The topic keys of Kafka 4.4, each declared together with the broker key that supplies its
//! default.
//!
//! The doc comment of a key is sent to clients by DescribeConfigs.

use super::broker::LogKeys;
use super::dialect::{KeyDialect, TIMESTAMP_DIFFERENCE};
use super::key::ConfigKey;
use super::table::{RawConfig, read_typed, row};
use super::tiering::{BucketUse, URL_KEY};
use super::value::{CleanupPolicy, CompressionType, TimestampType};
use crate::ConfigMap;
use crate::error::ConfigError;
use crate::stored::IgnoredSetting;
use ottla_base::common::BrokerId;

/// From when a record's age counts for `retention.ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetentionStart {
    Timestamp,
    /// Its arrival, unless its timestamp is later. This applies while nobody has set a retention.
    Arrival,
}

/// Declares [`TopicConfig`]. A row names its broker default in one of two ways:
///
/// - `same "k"` also declares the broker key `k`, with the same type, bounds, default and doc.
/// - `broker "k" by f` refers to a key in [`LogKeys`] that has its own unit or default. `f` derives
///   the topic's default from that key and its synonyms.
macro_rules! topic_keys {
    ($(
        $(#[doc = $doc:literal])+
        $field:ident: $type:ty = $default:tt, $validator:expr;
            key $name:literal
                $(, same $same:literal)? $(, broker $first:literal by $by:expr)?
                $(, flag $internal:ident)?;
    )+) => {
        /// A topic's effective configuration: its overrides, else the broker's values, else Kafka's
        /// defaults.
        #[derive(Debug, Clone, PartialEq)]
        pub struct TopicConfig {
            $($(#[doc = $doc])+ pub $field: $type,)+
            /// The stored settings that could not be applied.
            pub ignored_settings: Vec<IgnoredSetting>,
            pub dialect: KeyDialect,
            /// Whether the node has `ottla.remote.url`.
            pub has_remote_store: bool,
            pub bucket_use: BucketUse,
            pub retention_start: RetentionStart,
            /// Nobody has set `min.insync.replicas`, so it counts only for some partitions. The
            /// metadata tells that.
            pub has_default_min_isr: bool,
            /// Only Kafka 3 has this key.
            pub message_timestamp_difference_max_ms: i64,
        }

        impl TopicConfig {
            /// Every topic key of Kafka 4.4.
            pub const KEYS: &'static [ConfigKey] = &[
                $(row!(
                    $type, $name, $default, $validator, ReadOnly,
                    topic_keys!(@first $($same)? $($first)?), [$($internal)?], $($doc),+
                ),)+
            ];

            /// Pairs of key name and field name.
            #[cfg(any(test, feature = "testing"))]
            pub(crate) const FIELDS: &'static [(&'static str, &'static str)] =
                &[$(($name, stringify!($field)),)+];

            /// The broker keys that are defaults of topic keys.
            pub const BROKER_KEYS: &'static [&'static [ConfigKey]] = &[
                $(topic_keys!(@broker [$type, $default, $validator, $($doc),+] $($same)?),)+
            ];

            /// Reads the defaults for topics from the broker's configuration.
            pub(crate) fn from_broker(
                raw: &dyn RawConfig,
                log: &LogKeys,
            ) -> Result<Self, ConfigError> {
                Ok(Self {
                    $($field: topic_keys!(
                        @default raw, log,
                        [$type, topic_keys!(@name $name $($same)?), $default, $validator]
                        $($by)?
                    ),)+
                    ignored_settings: Vec::new(),
                    dialect: KeyDialect::of(raw),
                    has_remote_store: raw.raw_value(URL_KEY).is_some(),
                    bucket_use: BucketUse::TieringOnly,
                    retention_start: RetentionStart::Arrival,
                    has_default_min_isr: false,
                    message_timestamp_difference_max_ms: i64::MAX,
                })
            }

            /// The value of `name`, if its default is derived from several broker keys.
            pub(crate) fn derived_value(&self, name: &str) -> Option<i64> {
                $($(
                    if name == $name {
                        let _: fn(&LogKeys) -> i64 = $by;
                        return Some(self.$field);
                    }
                )?)+
                None
            }

            /// Formats the value of `name` for log messages.
            pub(crate) fn display_value(&self, name: &str) -> Option<String> {
                match name {
                    $($name => Some(format!("{:?}", self.$field)),)+
                    _ => None,
                }
            }

            /// Parses and sets one value. Fails if the key is unknown or the value is invalid.
            pub(crate) fn set(&mut self, name: &str, text: &str) -> Result<(), ConfigError> {
                match name {
                    $($name => {
                        const KEY: ConfigKey = row!(
                            $type, $name, $default, $validator, ReadOnly, None, [], $($doc),+
                        );
                        self.$field = read_typed(&self.dialect.adapt(&KEY), &SingleValue(text))?;
                    })+
                    _ => self.set_removed_key(name, text)?,
                }
                if name == "retention.ms" {
                    self.retention_start = RetentionStart::Timestamp;
                }
                self.ignored_settings.retain(|ignored| ignored.name != name);
                Ok(())
            }
        }
    };
    (@broker [$($row:tt)+]) => { &[] };
    (@broker [$type:ty, $default:tt, $validator:expr, $($doc:literal),+] $same:literal) => {
        &[row!($type, $same, $default, $validator, ClusterWide, None, [], $($doc),+)]
    };
    (@first) => { None };
    (@first $name:literal) => { Some($name) };
    (@name $name:literal) => { $name };
    (@name $name:literal $same:literal) => { $same };
    (@default $raw:ident, $log:ident, [$type:ty, $name:expr, $default:tt, $validator:expr]) => {{
        const KEY: ConfigKey = row!($type, $name, $default, $validator, ReadOnly, None, [], "");
        read_typed(&KeyDialect::of($raw).adapt(&KEY), $raw)?
    }};
    (@default $raw:ident, $log:ident, [$($row:tt)+] $by:expr) => { $by($log) };
}

topic_keys! {
    /// `delete` removes old segments by age and size, and `compact` retains the newest record of
    /// each key. They can be combined, and an empty list retains everything.
    cleanup_policy: CleanupPolicy = "delete", ListOf(CleanupPolicy::NAMES);
        key "cleanup.policy", same "log.cleanup.policy";
    /// Compression level if `compression.type` is gzip. -1 selects the library's default.
    compression_gzip_level: i32 = "-1", GzipLevel;
        key "compression.gzip.level", same "compression.gzip.level";
    /// Compression level if `compression.type` is lz4.
    compression_lz4_level: i32 = "9", Between(1, 17);
        key "compression.lz4.level", same "compression.lz4.level";
    /// Codec of stored batches. `producer` keeps the producer's codec.
    compression_type: CompressionType = "producer", OneOf(CompressionType::NAMES);
        key "compression.type", same "compression.type";
    /// Compression level if `compression.type` is zstd.
    compression_zstd_level: i32 = "3", Between(-131_072, 22);
        key "compression.zstd.level", same "compression.zstd.level";
    /// How long a compacted topic retains tombstones. A consumer that reads from the beginning must
    /// finish within this time.
    delete_retention_ms: i64 = "86400000", AtLeast(0);
        key "delete.retention.ms", same "log.cleaner.delete.retention.ms";
    /// Whether share groups may write records to this topic that they could not deliver.
    errors_deadletterqueue_group_enable: bool = "false", Any;
        key "errors.deadletterqueue.group.enable";
    /// How long a deleted segment's files stay on disk, in milliseconds.
    file_delete_delay_ms: i64 = "60000", AtLeast(0);
        key "file.delete.delay.ms", same "log.segment.delete.delay.ms";
    /// Number of records after which the log is synced. 1 syncs before every acknowledgement.
    flush_messages: i64 = "9223372036854775807", AtLeast(1);
        key "flush.messages", same "log.flush.interval.messages";
    /// The log is synced to disk when its oldest unsynced record is this old, in milliseconds.
    flush_ms: i64 = "9223372036854775807", AtLeast(0);
        key "flush.ms", broker "log.flush.interval.ms" by LogKeys::topic_flush_ms;
    /// Replicas whose followers copy under the replication quota: `partition:broker,…`, or `*`.
    follower_replication_throttled_replicas: Vec<String> = "", ThrottledReplicas;
        key "follower.replication.throttled.replicas";
    /// Minimum number of log bytes between two index entries.
    index_interval_bytes: i32 = "4096", AtLeast(0);
        key "index.interval.bytes", same "log.index.interval.bytes";
    /// Overrides `segment.bytes` without its lower bound. Meant for tests.
    internal_segment_bytes: Option<i32> = null, Any;
        key "internal.segment.bytes", flag internal;
    /// Replicas whose leaders send under the replication quota: `partition:broker,…`, or `*`.
    leader_replication_throttled_replicas: Vec<String> = "", ThrottledReplicas;
        key "leader.replication.throttled.replicas";
    /// Bytes of a partition kept on local disk when older segments are in remote storage; -2: as
    /// `retention.bytes`.
    local_retention_bytes: i64 = "-2", AtLeast(-2);
        key "local.retention.bytes", same "log.local.retention.bytes";
    /// Milliseconds that segments stay on local disk when they are in remote storage; -2: as
    /// `retention.ms`.
    local_retention_ms: i64 = "-2", AtLeast(-2);
        key "local.retention.ms", same "log.local.retention.ms";
    /// Maximum time before a record in a compacted topic is compacted.
    max_compaction_lag_ms: i64 = "9223372036854775807", AtLeast(1);
        key "max.compaction.lag.ms", same "log.cleaner.max.compaction.lag.ms";
    /// Largest single record after decompression that is accepted, in bytes.
    max_decompressed_message_bytes: i32 = "2147483639", Between(1, 2_147_483_639);
        key "max.decompressed.message.bytes", same "max.decompressed.message.bytes";
    /// Largest record batch a producer may send, in bytes after compression.
    max_message_bytes: i32 = "1048588", AtLeast(0);
        key "max.message.bytes", same "message.max.bytes";
    /// How far a record's timestamp may be ahead of the broker's clock.
    message_timestamp_after_max_ms: i64 = "3600000", AtLeast(0);
        key "message.timestamp.after.max.ms", same "log.message.timestamp.after.max.ms";
    /// How far a record's timestamp may be behind the broker's clock.
    message_timestamp_before_max_ms: i64 = "9223372036854775807", AtLeast(0);
        key "message.timestamp.before.max.ms", same "log.message.timestamp.before.max.ms";
    /// Whether records carry the producer's time (`CreateTime`) or the broker's (`LogAppendTime`).
    message_timestamp_type: TimestampType = "CreateTime", OneOf(TimestampType::NAMES);
        key "message.timestamp.type", same "log.message.timestamp.type";
    /// Uncompacted fraction of a log at which compaction starts.
    min_cleanable_dirty_ratio: f64 = "0.5", BetweenDoubles(0.0, 1.0);
        key "min.cleanable.dirty.ratio", same "log.cleaner.min.cleanable.ratio";
    /// Minimum time before a record in a compacted topic may be compacted.
    min_compaction_lag_ms: i64 = "0", AtLeast(0);
        key "min.compaction.lag.ms", same "log.cleaner.min.compaction.lag.ms";
    /// Minimum number of in-sync replicas, including the leader, for a write with `acks=all`.
    /// If nobody sets it, it is 2 with three replicas.
    min_insync_replicas: i32 = "1", AtLeast(1);
        key "min.insync.replicas", same "min.insync.replicas";
    /// Whether disk space is preallocated for the active segment.
    preallocate: bool = "false", Any;
        key "preallocate", same "log.preallocate";
    /// Bytes of newer local data after which a segment may be copied to remote storage; 0: at
    /// once, -1: derived from the local retention.
    remote_copy_lag_bytes: i64 = "-1", AtLeast(-1);
        key "remote.copy.lag.bytes", same "log.remote.copy.lag.bytes";
    /// Age in milliseconds after which a segment may be copied to remote storage; 0: at once, -1:
    /// derived from the local retention.
    remote_copy_lag_ms: i64 = "0", AtLeast(-1);
        key "remote.copy.lag.ms", same "log.remote.copy.lag.ms";
    /// Whether copying to remote storage is stopped.
    remote_log_copy_disable: bool = "false", Any;
        key "remote.log.copy.disable";
    /// Whether remote data is deleted when remote storage is switched off for the topic.
    remote_log_delete_on_disable: bool = "false", Any;
        key "remote.log.delete.on.disable";
    /// Whether old segments go to remote storage.
    remote_storage_enable: bool = "false", Any;
        key "remote.storage.enable";
    /// Partition size above which old segments are deleted, or -1 for no limit.
    retention_bytes: i64 = "-1", Any;
        key "retention.bytes", same "log.retention.bytes";
    /// Age of its newest record at which a segment is deleted, or -1 for never. If nobody sets it,
    /// a record's age counts from its arrival if that is later than its timestamp.
    retention_ms: i64 = "604800000", AtLeast(-1);
        key "retention.ms", broker "log.retention.ms" by LogKeys::topic_retention_ms;
    /// Maximum size of a segment.
    segment_bytes: i32 = "1073741824", AtLeast(1 << 20);
        key "segment.bytes", same "log.segment.bytes";
    /// Largest size of a segment's index files, in bytes.
    segment_index_bytes: i32 = "10485760", AtLeast(4);
        key "segment.index.bytes", same "log.index.size.max.bytes";
    /// Maximum random reduction of `segment.ms`, so that segments do not all roll at once.
    segment_jitter_ms: i64 = "0", AtLeast(0);
        key "segment.jitter.ms", broker "log.roll.jitter.ms" by LogKeys::topic_segment_jitter_ms;
    /// Age of its first record at which a segment is rolled.
    segment_ms: i64 = "604800000", AtLeast(1);
        key "segment.ms", broker "log.roll.ms" by LogKeys::topic_segment_ms;
    /// Whether an out-of-sync replica may become leader as a last resort, which can lose records.
    unclean_leader_election_enable: bool = "false", Any;
        key "unclean.leader.election.enable", same "unclean.leader.election.enable";
}

/// Looks up a topic key by name.
pub fn key(name: &str) -> Option<&'static ConfigKey> {
    TopicConfig::KEYS.iter().find(|key| key.name == name)
}

/// The topic key whose default comes from the broker key `name`.
pub(crate) fn key_for_broker_synonym(name: &str) -> Option<&'static str> {
    TopicConfig::KEYS.iter().find(|key| key.broker_synonym == Some(name)).map(|key| key.name)
}

/// Validates a single value for CreateTopics and AlterConfigs. Errors have Kafka's messages.
pub fn validate(name: &str, value: &str) -> Result<(), ConfigError> {
    KeyDialect::Kafka4.validate(name, value)
}

impl KeyDialect {
    /// Like [`validate`], by this dialect's rules.
    pub fn validate(self, name: &str, value: &str) -> Result<(), ConfigError> {
        self.topic_key(name)?.parse(value).map(drop)
    }

    /// # Errors
    /// There is no such key.
    pub fn topic_key(self, name: &str) -> Result<ConfigKey, ConfigError> {
        let key = key(name).or_else(|| self.own_keys().iter().find(|key| key.name == name));
        key.map(|key| self.adapt(key)).ok_or_else(|| unknown_key_error(name))
    }
}

fn unknown_key_error(name: &str) -> ConfigError {
    ConfigError::UnknownName { resource: "topic", name: name.to_owned() }
}

impl Default for TopicConfig {
    /// Kafka's defaults.
    fn default() -> Self {
        crate::BrokerConfig::default().topic_defaults
    }
}

/// A source that returns the same text for any key.
struct SingleValue<'a>(&'a str);

impl RawConfig for SingleValue<'_> {
    fn raw_value(&self, _: &str) -> Option<&str> {
        Some(self.0)
    }
}

/// Whether one of the `….replication.throttled.replicas` lists names a replica.
pub fn is_throttled_replica(list: &[String], partition: i32, broker: BrokerId) -> bool {
    let names_replica = |entry: &str| {
        let (index, id) = entry.split_once(':')?;
        Some(index.trim().parse() == Ok(partition) && id.trim().parse() == Ok(broker.0))
    };
    list.iter().any(|entry| entry == "*" || names_replica(entry) == Some(true))
}

impl TopicConfig {
    /// Applies the overrides that a client requests to these broker defaults. For stored overrides,
    /// use [`TopicConfig::with_stored`].
    ///
    /// # Errors
    /// Fails on an unknown key, an invalid value, or conflicting values.
    pub fn with_overrides<'a>(
        &self,
        overrides: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, ConfigError> {
        let mut config = self.clone();
        for (name, text) in overrides {
            config.set(name, text)?;
        }
        config.check()?;
        Ok(config)
    }

    /// Like [`TopicConfig::with_overrides`], for a map of overrides.
    pub fn resolve(broker_default: &Self, overrides: &ConfigMap) -> Result<Self, ConfigError> {
        broker_default
            .with_overrides(overrides.iter().map(|(name, value)| (name.as_str(), value.as_str())))
    }

    /// How long a record stays, unless the log's size or a later record displaces it.
    pub fn record_lifetime_ms(&self) -> i64 {
        let expires =
            self.cleanup_policy.delete && self.retention_ms >= 0 && !self.retains_all_records();
        if expires { self.retention_ms } else { i64::MAX }
    }

    /// The size at which a segment rolls.
    pub fn segment_size_bytes(&self) -> i32 {
        self.internal_segment_bytes.unwrap_or(self.segment_bytes)
    }

    /// The age at which a segment rolls. The active segment is never compacted, so in a compacted
    /// topic it must roll within `max.compaction.lag.ms`.
    pub fn segment_age_ms(&self) -> i64 {
        match self.cleanup_policy.compact {
            true => self.segment_ms.min(self.max_compaction_lag_ms),
            false => self.segment_ms,
        }
    }

    /// Applies the broker's defaults of the keys that only this dialect has.
    pub(crate) fn with_removed_keys(mut self, broker: &dyn RawConfig) -> Result<Self, ConfigError> {
        for key in self.dialect.own_keys() {
            if let Some(text) = key.broker_synonym.and_then(|name| broker.raw_value(name)) {
                self.set_removed_key(key.name, text)?;
            }
        }
        Ok(self)
    }

    fn set_removed_key(&mut self, name: &str, text: &str) -> Result<(), ConfigError> {
        let key = self.dialect.topic_key(name)?;
        if name != TIMESTAMP_DIFFERENCE.name {
            return key.parse(text).map(drop);
        }
        self.message_timestamp_difference_max_ms = read_typed(&key, &SingleValue(text))?;
        Ok(())
    }

    /// How far a record's timestamp may be behind the broker's clock.
    pub fn timestamp_before_max_ms(&self) -> i64 {
        self.or_timestamp_difference(self.message_timestamp_before_max_ms)
    }

    /// How far a record's timestamp may be ahead of the broker's clock.
    pub fn timestamp_after_max_ms(&self) -> i64 {
        self.or_timestamp_difference(self.message_timestamp_after_max_ms)
    }

    fn or_timestamp_difference(&self, limit_ms: i64) -> i64 {
        if limit_ms == i64::MAX { self.message_timestamp_difference_max_ms } else { limit_ms }
    }

    fn check(&self) -> Result<(), ConfigError> {
        let min_lag_ms = self.min_compaction_lag_ms;
        let max_lag_ms = self.max_compaction_lag_ms;
        if min_lag_ms > max_lag_ms {
            return Err(ConfigError::rule(format!(
                "conflict topic config setting min.compaction.lag.ms ({min_lag_ms}) > \
                 max.compaction.lag.ms ({max_lag_ms})"
            )));
        }
        if self.remote_storage_enable { self.check_tiering() } else { Ok(()) }
    }
}

/// The broker keys that the topic table declares, in table order.
pub(crate) fn broker_keys() -> impl Iterator<Item = &'static ConfigKey> {
    TopicConfig::BROKER_KEYS.iter().flat_map(|keys| keys.iter())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overrides_take_precedence_over_table_defaults() {
        let default = TopicConfig::default();
        assert_eq!((default.retention_ms, default.segment_ms), (604_800_000, 604_800_000));
        assert_eq!((default.flush_ms, default.segment_jitter_ms), (i64::MAX, 0));
        let config = default
            .with_overrides([("retention.ms", "-1"), ("cleanup.policy", "compact")])
            .unwrap();
        assert_eq!(config.retention_ms, -1);
        assert_eq!(config.cleanup_policy, CleanupPolicy { delete: false, compact: true });
        assert_eq!(config.segment_bytes, default.segment_bytes);
    }

    #[test]
    fn a_segment_rolls_before_its_records_must_be_compacted() {
        #[rustfmt::skip] // columns
        let table = [
            // cleanup.policy  segment.ms  max.compaction.lag.ms  age
            ("compact",        "10000",    "100",                 100),
            ("compact,delete", "10000",    "100",                 100),
            ("compact",        "10000",    "20000",               10_000),
            ("delete",         "10000",    "100",                 10_000),
        ];
        for (policy, segment_ms, lag_ms, age_ms) in table {
            let overrides = [
                ("cleanup.policy", policy),
                ("segment.ms", segment_ms),
                ("max.compaction.lag.ms", lag_ms),
            ];
            let config = TopicConfig::default().with_overrides(overrides).unwrap();
            assert_eq!(config.segment_age_ms(), age_ms, "{overrides:?}");
        }
    }
}

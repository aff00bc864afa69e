//! The group keys of Kafka 4.4, their broker defaults, and Kafka's validation rules for them.
//!
//! The doc comment of a key is sent to clients by DescribeConfigs.

use super::broker::BrokerConfig;
use super::key::{ConfigKey, ConfigValue};
use super::table::row;
use crate::ConfigMap;
use crate::error::ConfigError;
use crate::stored::{IgnoredSetting, SettingFallback};

/// Declares the group keys. With `broker "k"`, the broker key `k` supplies the default instead of
/// the row.
macro_rules! group_keys {
    ($(
        $(#[doc = $doc:literal])+
        $name:literal: $type:ty = $default:tt, $validator:expr
            $(, broker $broker:literal)? $(, flag $internal:ident)?;
    )+) => {
        /// Every group key of Kafka 4.4, in the order in which Kafka validates them.
        pub(crate) const KEYS: &[ConfigKey] = &[
            $(row!(
                $type, $name, $default, $validator, ReadOnly,
                group_keys!(@broker $($broker)?), [$($internal)?], $($doc),+
            ),)+
        ];
    };
    (@broker) => { None };
    (@broker $name:literal) => { Some($name) };
}

group_keys! {
    /// How long a member of a consumer group may go without a heartbeat.
    "consumer.session.timeout.ms": i32 = "45000", AtLeast(1),
        broker "group.consumer.session.timeout.ms";
    /// Heartbeat interval for members of a consumer group.
    "consumer.heartbeat.interval.ms": i32 = "5000", AtLeast(1),
        broker "group.consumer.heartbeat.interval.ms";
    /// Minimum time between two assignments of a consumer group.
    "consumer.assignment.interval.ms": i32 = "1000", AtLeast(0),
        broker "group.consumer.assignment.interval.ms";
    /// Whether a consumer group's assignments are computed on a background thread.
    "consumer.assignor.offload.enable": bool = "true", Any,
        broker "group.consumer.assignor.offload.enable", flag internal;
    /// How long a member of a share group may go without a heartbeat.
    "share.session.timeout.ms": i32 = "45000", AtLeast(1),
        broker "group.share.session.timeout.ms";
    /// Heartbeat interval for members of a share group.
    "share.heartbeat.interval.ms": i32 = "5000", AtLeast(1),
        broker "group.share.heartbeat.interval.ms";
    /// How long a member of a share group has to acknowledge a record, in milliseconds.
    "share.record.lock.duration.ms": i32 = "30000", AtLeast(1000),
        broker "group.share.record.lock.duration.ms";
    /// Maximum number of times that a record is delivered to a share group.
    "share.delivery.count.limit": i32 = "5", AtLeast(2),
        broker "group.share.delivery.count.limit";
    /// Maximum number of records per partition that a share group may lock at once.
    "share.partition.max.record.locks": i32 = "2000", AtLeast(100),
        broker "group.share.partition.max.record.locks";
    /// Where a share group begins in a partition that it has not read: `earliest`, `latest`, or
    /// `by_duration:PnDTnHnMn.nS` before now.
    "share.auto.offset.reset": String = "latest", ShareOffsetReset;
    /// Whether a share group gets records of transactions that are open or were aborted.
    "share.isolation.level": String = "read_uncommitted",
        OneOf(&["read_committed", "read_uncommitted"]);
    /// Whether members of a share group may renew a record's lock.
    "share.renew.acknowledge.enable": bool = "true", Any;
    /// Minimum time between two assignments of a share group.
    "share.assignment.interval.ms": i32 = "1000", AtLeast(0),
        broker "group.share.assignment.interval.ms";
    /// Whether a share group's assignments are computed on a background thread.
    "share.assignor.offload.enable": bool = "true", Any,
        broker "group.share.assignor.offload.enable", flag internal;
    /// How long a member of a streams group may go without a heartbeat.
    "streams.session.timeout.ms": i32 = "45000", AtLeast(1),
        broker "group.streams.session.timeout.ms";
    /// Heartbeat interval for members of a streams group.
    "streams.heartbeat.interval.ms": i32 = "5000", AtLeast(1),
        broker "group.streams.heartbeat.interval.ms";
    /// Standby replicas of each task.
    "streams.num.standby.replicas": i32 = "0", AtLeast(0),
        broker "group.streams.num.standby.replicas";
    /// How long the first member of an empty streams group waits for others, in milliseconds.
    "streams.initial.rebalance.delay.ms": i32 = "3000", AtLeast(0),
        broker "group.streams.initial.rebalance.delay.ms";
    /// Minimum time between two assignments of a streams group.
    "streams.assignment.interval.ms": i32 = "1000", AtLeast(0),
        broker "group.streams.assignment.interval.ms";
    /// Whether a streams group's assignments are computed on a background thread.
    "streams.assignor.offload.enable": bool = "true", Any,
        broker "group.streams.assignor.offload.enable", flag internal;
    /// Interval at which members report the offsets of their tasks.
    "streams.task.offset.interval.ms": i32 = "60000", AtLeast(1),
        broker "group.streams.task.offset.interval.ms", flag internal;
    /// Maximum number of warm-up replicas.
    "streams.num.warmup.replicas": i32 = "2", AtLeast(0),
        broker "group.streams.num.warmup.replicas", flag internal;
    /// Client tags that members are asked to have. Standby tasks are not placed by them.
    "streams.rack.aware.assignment.tags": Vec<String> = "", Any,
        broker "group.streams.rack.aware.assignment.tags";
    /// Offsets that a client may be behind and still count as caught up.
    "streams.acceptable.recovery.lag": i64 = "10000", AtLeast(0),
        broker "group.streams.acceptable.recovery.lag", flag internal;
    /// Task assignor, one of `group.streams.assignors`. Defaults to the first.
    "streams.assignor.name": Option<String> = null, Any, broker "group.streams.assignors";
    /// Dead-letter topic for records that a share group could not process, or empty for none.
    "errors.deadletterqueue.topic.name": String = "", Any;
    /// Whether the dead-letter topic receives the whole record instead of only its metadata.
    "errors.deadletterqueue.copy.record.enable": bool = "false", Any;
}

/// The group keys that the broker bounds, in Kafka's order of validation. The bounds of `TYPE.NAME`
/// and `TYPE.num.NAME` are those of `group.TYPE.min.NAME` and `group.TYPE.max.NAME` that exist.
const BOUNDED_KEYS: &[&str] = &[
    "consumer.heartbeat.interval.ms",
    "consumer.session.timeout.ms",
    "consumer.assignment.interval.ms",
    "share.heartbeat.interval.ms",
    "share.session.timeout.ms",
    "share.record.lock.duration.ms",
    "share.delivery.count.limit",
    "share.partition.max.record.locks",
    "share.assignment.interval.ms",
    "streams.heartbeat.interval.ms",
    "streams.session.timeout.ms",
    "streams.num.standby.replicas",
    "streams.assignment.interval.ms",
    "streams.task.offset.interval.ms",
    "streams.num.warmup.replicas",
];

const RACK_TAGS_KEY: &str = "streams.rack.aware.assignment.tags";
const STREAMS_ASSIGNOR_KEY: &str = "streams.assignor.name";
const DLQ_TOPIC_KEY: &str = "errors.deadletterqueue.topic.name";

/// Looks up a group key by name.
pub(crate) fn key(name: &str) -> Option<&'static ConfigKey> {
    KEYS.iter().find(|key| key.name == name)
}

/// Validates a single value, regardless of other keys. Errors have Kafka's messages.
pub fn validate_group_setting(name: &str, value: &str) -> Result<(), ConfigError> {
    let unknown = || ConfigError::UnknownName { resource: "group", name: name.to_owned() };
    key(name).ok_or_else(unknown)?.parse(value).map(drop)
}

/// Returns the stored settings of a group that are unknown or invalid.
pub fn ignored_group_settings(overrides: &ConfigMap) -> Vec<IgnoredSetting> {
    let to_ignored = |(name, value): (&String, &String)| {
        let reason = validate_group_setting(name, value).err()?.to_string();
        let fallback = match key(name) {
            Some(_) => SettingFallback::Value("the broker's default".to_owned()),
            None => SettingFallback::NoEffect,
        };
        Some(IgnoredSetting { name: name.clone(), value: value.clone(), reason, fallback })
    };
    overrides.iter().filter_map(to_ignored).collect()
}

impl BrokerConfig {
    /// Validates a group's complete set of overrides for AlterConfigs and IncrementalAlterConfigs.
    ///
    /// # Errors
    /// The error has Kafka's message. Kafka responds with `INVALID_CONFIG`.
    pub fn check_group(&self, values: &ConfigMap) -> Result<(), ConfigError> {
        if let Some(name) = values.keys().find(|name| key(name).is_none()) {
            return Err(ConfigError::UnknownName { resource: "group", name: name.clone() });
        }
        check_tags(values)?;
        let mut parsed = Vec::new();
        for key in KEYS {
            if let Some(text) = values.get(key.name) {
                parsed.push((key.name, key.parse(text)?));
            }
        }
        self.check_bounds(&parsed)?;
        self.check_assignor(&parsed)?;
        for group_type in ["consumer", "share", "streams"] {
            self.check_session_timeout(group_type, &parsed)?;
        }
        match find_value(&parsed, DLQ_TOPIC_KEY) {
            Some(ConfigValue::Text(topic)) if topic.starts_with("__") => Err(ConfigError::rule(
                format!("{DLQ_TOPIC_KEY}: DLQ topic name must not start with '__'"),
            )),
            _ => Ok(()),
        }
    }

    fn check_bounds(&self, parsed: &[(&str, ConfigValue)]) -> Result<(), ConfigError> {
        for name in BOUNDED_KEYS {
            let Some(ConfigValue::Int(value)) = find_value(parsed, name) else { continue };
            let (kind, rest) = name.split_once('.').unwrap_or_default();
            let rest = rest.trim_start_matches("num.");
            let [min, max] =
                ["min", "max"].map(|end| self.int_value(&format!("group.{kind}.{end}.{rest}")));
            if min.is_none_or(|min| min <= *value) && max.is_none_or(|max| *value <= max) {
                continue;
            }
            let bound = match (min, max) {
                (Some(min), Some(max)) => format!("in the range {min} to {max} inclusive."),
                (Some(min), None) => format!("greater than or equal to {min}"),
                (None, Some(max)) => format!("less than or equal to {max}"),
                (None, None) => continue,
            };
            return Err(ConfigError::rule(format!("{name} must be {bound}")));
        }
        Ok(())
    }

    fn check_assignor(&self, parsed: &[(&str, ConfigValue)]) -> Result<(), ConfigError> {
        let Some(ConfigValue::Text(name)) = find_value(parsed, STREAMS_ASSIGNOR_KEY) else {
            return Ok(());
        };
        let registered = match self.broker_value("group.streams.assignors") {
            Some(ConfigValue::List(names)) => names,
            _ => Vec::new(),
        };
        if registered.contains(name) {
            return Ok(());
        }
        Err(ConfigError::rule(format!(
            "{STREAMS_ASSIGNOR_KEY} '{name}' is not a registered task assignor. Registered \
             assignors are: [{}].",
            registered.join(", ")
        )))
    }

    /// The session timeout must exceed the heartbeat interval.
    fn check_session_timeout(
        &self,
        group_type: &str,
        parsed: &[(&str, ConfigValue)],
    ) -> Result<(), ConfigError> {
        let session = format!("{group_type}.session.timeout.ms");
        let heartbeat = format!("{group_type}.heartbeat.interval.ms");
        let group_value = |name: &str| match find_value(parsed, name) {
            Some(ConfigValue::Int(value)) => Some(*value),
            _ => None,
        };
        let group_session = group_value(&session);
        let group_heartbeat = group_value(&heartbeat);
        if group_session.is_none() && group_heartbeat.is_none() {
            return Ok(());
        }
        let broker = |name: &str| self.int_value(&format!("group.{name}"));
        let session_ms = group_session.or_else(|| broker(&session));
        let heartbeat_ms = group_heartbeat.or_else(|| broker(&heartbeat));
        match session_ms > heartbeat_ms {
            true => Ok(()),
            false => Err(ConfigError::rule(format!("{session} must be greater than {heartbeat}"))),
        }
    }
}

fn find_value<'a>(parsed: &'a [(&str, ConfigValue)], name: &str) -> Option<&'a ConfigValue> {
    parsed.iter().find(|(key_name, _)| *key_name == name).map(|(_, value)| value)
}

/// Kafka checks the raw text for duplicate tags before it parses any value.
fn check_tags(values: &ConfigMap) -> Result<(), ConfigError> {
    let text = values.get(RACK_TAGS_KEY).map_or("", |text| text.trim());
    let mut tags: Vec<_> = text.split(',').map(str::trim).collect();
    tags.sort_unstable();
    match tags.windows(2).any(|pair| pair[0] == pair[1]) {
        true => {
            Err(ConfigError::rule(format!("{RACK_TAGS_KEY} must not contain duplicate tag keys.")))
        }
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_stored_group_settings_are_reported() {
        let overrides = [
            ("consumer.colour", "red"),
            ("consumer.session.timeout.ms", "soon"),
            ("share.isolation.level", "read_committed"),
        ];
        let overrides = overrides.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let messages: Vec<_> =
            ignored_group_settings(&overrides.into()).iter().map(ToString::to_string).collect();
        let expected = [
            "consumer.colour=red: Unknown group config name: consumer.colour; it has no effect",
            "consumer.session.timeout.ms=soon: Invalid value soon for configuration \
             consumer.session.timeout.ms: Not a number of type INT; using the broker's default \
             instead",
        ];
        assert_eq!(messages, expected);
    }
}

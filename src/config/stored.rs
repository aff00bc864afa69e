//! Applies stored settings that were validated by another version of Ottla, or by Kafka.
//!
//! An unusable setting is ignored without affecting the others. If it controls deletion, no records
//! are deleted.

use std::fmt;

use crate::keys::key::{ConfigKey, ConfigValue, Validator};
use crate::keys::topic::{self, TopicConfig};

/// A key controls deletion if one of its dot-separated parts is in this list.
const DELETION_KEY_PARTS: &[&str] = &["retention", "cleanup", "compaction"];

/// A stored setting that cannot be applied as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IgnoredSetting {
    pub name: String,
    /// The stored value, or a placeholder if it may be sensitive.
    pub value: String,
    pub reason: String,
    pub fallback: SettingFallback,
}

/// The behaviour that replaces an ignored setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SettingFallback {
    /// Nothing acts on it, as on an unknown key.
    NoEffect,
    /// The nearest allowed value, or the value that applies without the setting.
    Value(String),
    /// It is unclear which records may be deleted, so none are.
    RetainAllRecords,
    /// It is unclear who may connect to an added listener, so nobody can.
    ClosedListener,
}

impl fmt::Display for SettingFallback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoEffect => f.write_str("it has no effect"),
            Self::Value(value) => write!(f, "using {value} instead"),
            Self::ClosedListener => f.write_str("its listener stays closed until it is corrected"),
            Self::RetainAllRecords => {
                f.write_str("nothing is deleted or compacted until it is corrected or removed")
            }
        }
    }
}

impl fmt::Display for IgnoredSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, value, reason, fallback } = self;
        write!(f, "{name}={}: {reason}; {fallback}", ottla_base::common::hide_in_value(value))
    }
}

/// Whether a key, known or not, controls which records are deleted.
pub(super) fn controls_deletion(name: &str) -> bool {
    name.split('.').any(|part| DELETION_KEY_PARTS.contains(&part))
}

impl ConfigKey {
    /// Returns the nearest allowed value for an out-of-range number. Numbers below 1 are not
    /// clamped, because they may have had a special meaning in another version.
    fn clamp_to_range(&self, text: &str) -> Option<String> {
        let stored = text.trim().parse::<i64>().ok().filter(|stored| *stored > 0)?;
        let nearest = match self.validator {
            Validator::AtLeast(min) => stored.max(min),
            Validator::Between(min, max) => stored.clamp(min, max),
            _ => return None,
        };
        (nearest != stored).then(|| ConfigValue::Int(nearest).render())
    }
}

impl TopicConfig {
    /// Applies a topic's stored overrides to these broker defaults. This never fails: unusable
    /// settings are listed in [`TopicConfig::ignored_settings`].
    pub fn with_stored<'a>(&self, stored: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let mut config = self.clone();
        for (name, text) in stored {
            let Err(error) = config.set(name, text) else { continue };
            let nearest = topic::key(name).and_then(|key| key.clamp_to_range(text));
            let fallback = match nearest {
                Some(nearest) if config.set(name, &nearest).is_ok() => {
                    SettingFallback::Value(nearest)
                }
                _ if controls_deletion(name) => SettingFallback::RetainAllRecords,
                _ => config
                    .display_value(name)
                    .map_or(SettingFallback::NoEffect, SettingFallback::Value),
            };
            config.ignore_setting(name, text, error.to_string(), fallback);
        }
        if config.remote_storage_enable && !config.has_remote_store {
            config.remote_storage_enable = false;
            let reason = "remote storage needs ottla.remote.url".to_owned();
            let fallback = SettingFallback::Value("false".to_owned());
            config.ignore_setting("remote.storage.enable", "true", reason, fallback);
        }
        if config.remote_storage_enable && std::mem::take(&mut config.cleanup_policy.compact) {
            let reason = "a topic with remote storage cannot be compacted".to_owned();
            config.ignore_setting("cleanup.policy", "compact", reason, SettingFallback::NoEffect);
        }
        config
    }

    /// Takes `delete` out of the policy of the schema registry's topic.
    pub fn keep_schemas(&mut self) {
        if !std::mem::take(&mut self.cleanup_policy.delete) {
            return;
        }
        let reason =
            "retention would delete the schemas of the registry; set cleanup.policy=compact";
        self.ignore_setting(
            "cleanup.policy",
            "delete",
            reason.to_owned(),
            SettingFallback::NoEffect,
        );
    }

    pub(super) fn ignore_setting(
        &mut self,
        name: &str,
        text: &str,
        reason: String,
        fallback: SettingFallback,
    ) {
        let name = name.to_owned();
        let value = text.to_owned();
        self.ignored_settings.push(IgnoredSetting { name, value, reason, fallback });
    }

    /// Whether the cleaner may compact the topic's logs.
    pub fn is_compacted(&self) -> bool {
        self.cleanup_policy.compact && !self.retains_all_records()
    }

    /// Whether deletion and compaction are suspended because a setting that controls them is
    /// unusable.
    pub fn retains_all_records(&self) -> bool {
        self.ignored_settings
            .iter()
            .any(|ignored| ignored.fallback == SettingFallback::RetainAllRecords)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RETAIN_ALL: SettingFallback = SettingFallback::RetainAllRecords;

    fn value(text: &str) -> SettingFallback {
        SettingFallback::Value(text.to_owned())
    }

    #[test]
    fn invalid_stored_setting_does_not_affect_the_others() {
        #[rustfmt::skip] // columns
        let table = [
            // Settings that Kafka 3.x accepts.
            ("message.downconversion.enable",           "false",   SettingFallback::NoEffect),
            ("message.format.version",                  "2.8-IV1", SettingFallback::NoEffect),
            ("message.timestamp.difference.max.ms",     "1000",    SettingFallback::NoEffect),
            ("segment.bytes",                           "14",      value("1048576")),
            // Settings from any other source.
            ("a.key.of.a.later.version",                "",        SettingFallback::NoEffect),
            ("a.later.retention.rule",                  "x",       RETAIN_ALL),
            ("compression.type",                        "brotli",  value("Producer")),
            ("compression.lz4.level",                   "40",      value("17")),
            ("max.message.bytes",                       "-7",      value("1048588")),
            ("min.cleanable.dirty.ratio",               "9",       value("0.5")),
            ("flush.messages",                          "0",       value("9223372036854775807")),
            ("remote.storage.enable",                   "true",    value("false")),
            // Settings that control deletion.
            ("retention.ms",                            "7 days",  RETAIN_ALL),
            ("retention.ms",                            "-5",      RETAIN_ALL),
            ("retention.bytes",                         "1g",      RETAIN_ALL),
            ("cleanup.policy",                          "archive", RETAIN_ALL),
            ("delete.retention.ms",                     "",        RETAIN_ALL),
            ("min.compaction.lag.ms",                   "-1",      RETAIN_ALL),
            ("max.compaction.lag.ms",                   "0",       RETAIN_ALL),
        ];
        for (name, text, fallback) in table {
            let overrides = [("preallocate", "true"), (name, text), ("segment.ms", "77")];
            let config = TopicConfig::default().with_stored(overrides);
            assert_eq!((config.preallocate, config.segment_ms), (true, 77), "{name}");
            let [ignored] = &config.ignored_settings[..] else {
                panic!("{name}: {:?}", config.ignored_settings)
            };
            assert_eq!(
                (&*ignored.name, &*ignored.value, &ignored.fallback),
                (name, text, &fallback)
            );
            assert_eq!(config.retains_all_records(), fallback == RETAIN_ALL, "{name}");
        }
    }

    #[test]
    fn valid_stored_settings_apply_like_requested_ones() {
        let overrides =
            [("retention.ms", "-1"), ("cleanup.policy", "compact"), ("segment.ms", " 5 ")];
        let default = TopicConfig::default();
        assert_eq!(default.with_stored(overrides), default.with_overrides(overrides).unwrap());
    }

    #[test]
    fn topic_override_supersedes_an_invalid_broker_retention() {
        let mut default = TopicConfig::default();
        default.ignore_setting(
            "retention.ms",
            "x",
            String::new(),
            SettingFallback::RetainAllRecords,
        );
        assert!(default.with_stored([("retention.bytes", "1")]).retains_all_records());
        assert!(!default.with_stored([("retention.ms", "1")]).retains_all_records());
        assert!(default.with_stored([("retention.ms", "y")]).retains_all_records());
    }
}

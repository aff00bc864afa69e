//! Stored settings meet a version that did not check them: an older or a newer one, or Kafka. What
//! cannot be read costs itself alone, and where it decides over deletion nothing is deleted.

use std::fmt;

use super::key::{ConfigKey, ConfigValue, Validator};
use super::topic::{self, SingleValue, TopicConfig};

/// Parts of the names of settings that say which records may go.
const DELETION_KEY_PARTS: &[&str] = &["retention", "cleanup", "compaction"];

/// A stored setting that does not hold as it stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IgnoredSetting {
    pub name: String,
    /// As stored, but for secrets.
    pub value: String,
    pub reason: String,
    pub fallback: SettingFallback,
}

/// What holds in the place of a setting that was left out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SettingFallback {
    /// Nobody here asks for it.
    NoEffect,
    /// The nearest value allowed, or what holds without the setting.
    Value(String),
    /// Which records may go is not known, so that none goes.
    RetainAllRecords,
}

impl fmt::Display for SettingFallback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoEffect => f.write_str("it has no effect"),
            Self::Value(value) => write!(f, "{value} holds"),
            Self::RetainAllRecords => {
                f.write_str("nothing is deleted or compacted until it is set anew or removed")
            }
        }
    }
}

impl fmt::Display for IgnoredSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, value, reason, fallback: instead } = self;
        write!(f, "{name}={value}: {reason}; {instead}")
    }
}

/// Whether a setting of this name, known or not, says which records may go.
pub(super) fn controls_deletion(name: &str) -> bool {
    name.split('.').any(|part| DELETION_KEY_PARTS.contains(&part))
}

impl ConfigKey {
    /// For a number that other versions allow: the nearest one allowed now. Numbers below one may
    /// have had a meaning of their own.
    fn clamp_to_range(&self, text: &str) -> Option<String> {
        let wanted = text.trim().parse::<i64>().ok().filter(|wanted| *wanted > 0)?;
        let nearest = match self.validator {
            Validator::AtLeast(least) => wanted.max(least),
            Validator::Between(least, most) => wanted.clamp(least, most),
            _ => return None,
        };
        (nearest != wanted).then(|| ConfigValue::Int(nearest).render())
    }
}

impl TopicConfig {
    /// This broker default with a topic's stored values over it. Never fails: what cannot be read
    /// is in [`TopicConfig::left_out`].
    pub fn with_stored<'a>(&self, stored: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let mut config = self.clone();
        for (name, text) in stored {
            let Err(error) = config.set(name, &SingleValue(text)) else { continue };
            let nearest = topic::key(name).and_then(|key| key.clamp_to_range(text));
            let instead = match nearest {
                Some(nearest) if config.set(name, &SingleValue(&nearest)).is_ok() => {
                    SettingFallback::Value(nearest)
                }
                _ if controls_deletion(name) => SettingFallback::RetainAllRecords,
                _ => config.shown(name).map_or(SettingFallback::NoEffect, SettingFallback::Value),
            };
            config.ignore_setting(name, text, error.to_string(), instead);
        }
        if config.remote_storage_enable {
            config.remote_storage_enable = false;
            let reason = "there is no remote storage here".to_owned();
            let instead = SettingFallback::Value("false".to_owned());
            config.ignore_setting("remote.storage.enable", "true", reason, instead);
        }
        config
    }

    pub(super) fn ignore_setting(
        &mut self,
        name: &str,
        text: &str,
        reason: String,
        instead: SettingFallback,
    ) {
        let (name, value) = (name.to_owned(), text.to_owned());
        self.left_out.push(IgnoredSetting { name, value, reason, fallback: instead });
    }

    /// Whether the cleaner may work on the topic's logs.
    pub fn is_compacted(&self) -> bool {
        self.cleanup_policy.compact && !self.retains_all_records()
    }

    /// Whether a setting that says which records may go cannot be read: then none may.
    pub fn retains_all_records(&self) -> bool {
        self.left_out.iter().any(|left| left.fallback == SettingFallback::RetainAllRecords)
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
            // Of Kafka 3.x.
            ("message.downconversion.enable",           "false",   SettingFallback::NoEffect),
            ("message.format.version",                  "2.8-IV1", SettingFallback::NoEffect),
            ("message.timestamp.difference.max.ms",     "1000",    SettingFallback::NoEffect),
            ("segment.bytes",                           "14",      value("1048576")),
            // Of whoever else.
            ("a.key.of.a.later.version",                "",        SettingFallback::NoEffect),
            ("a.later.retention.rule",                  "x",       RETAIN_ALL),
            ("compression.type",                        "brotli",  value("Producer")),
            ("compression.lz4.level",                   "40",      value("17")),
            ("max.message.bytes",                       "-7",      value("1048588")),
            ("min.cleanable.dirty.ratio",               "9",       value("0.5")),
            ("flush.messages",                          "0",       value("9223372036854775807")),
            ("remote.storage.enable",                   "true",    value("false")),
            // What says which records may go.
            ("retention.ms",                            "7 days",  RETAIN_ALL),
            ("retention.ms",                            "-5",      RETAIN_ALL),
            ("retention.bytes",                         "1g",      RETAIN_ALL),
            ("cleanup.policy",                          "archive", RETAIN_ALL),
            ("delete.retention.ms",                     "",        RETAIN_ALL),
            ("min.compaction.lag.ms",                   "-1",      RETAIN_ALL),
            ("max.compaction.lag.ms",                   "0",       RETAIN_ALL),
        ];
        for (name, text, instead) in table {
            let own = [("preallocate", "true"), (name, text), ("segment.ms", "77")];
            let config = TopicConfig::default().with_stored(own);
            assert_eq!((config.preallocate, config.segment_ms), (true, 77), "{name}");
            let [left] = &config.left_out[..] else { panic!("{name}: {:?}", config.left_out) };
            assert_eq!((&*left.name, &*left.value, &left.fallback), (name, text, &instead));
            assert_eq!(config.retains_all_records(), instead == RETAIN_ALL, "{name}");
        }
    }

    #[test]
    fn valid_stored_settings_apply_like_requested_ones() {
        let own = [("retention.ms", "-1"), ("cleanup.policy", "compact"), ("segment.ms", " 5 ")];
        let default = TopicConfig::default();
        assert_eq!(default.with_stored(own), default.with_overrides(own).unwrap());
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

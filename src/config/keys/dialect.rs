//! Where the topic keys of Kafka 3 differ from those of Kafka 4, for `--as-kafka` (KIP-1030).

use super::key::{ConfigKey, DefaultValue, Validator};
use super::table::{RawConfig, row};

const UNLIMITED: &str = "9223372036854775807";

/// Stands in for each of the two newer limits of timestamps while that is unlimited.
pub(crate) const TIMESTAMP_DIFFERENCE: ConfigKey = row!(
    i64,
    "message.timestamp.difference.max.ms",
    "9223372036854775807",
    AtLeast(0),
    ReadOnly,
    Some("log.message.timestamp.difference.max.ms"),
    [],
    "How far a record's timestamp may differ from the broker's clock."
);

const REMOVED_KEYS: &[ConfigKey] = &[
    TIMESTAMP_DIFFERENCE,
    row!(
        String,
        "message.format.version",
        "3.0-IV1",
        NotEmpty,
        ReadOnly,
        Some("log.message.format.version"),
        [],
        "It has no effect."
    ),
    row!(
        bool,
        "message.downconversion.enable",
        "true",
        Any,
        ReadOnly,
        Some("log.message.downconversion.enable"),
        [],
        "It has no effect."
    ),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyDialect {
    Kafka3,
    Kafka4,
}

impl KeyDialect {
    pub(crate) fn of(broker: &dyn RawConfig) -> Self {
        match broker.raw_value("ottla.test.as.kafka") {
            Some(release) if release.trim().starts_with("3.") => Self::Kafka3,
            _ => Self::Kafka4,
        }
    }

    /// A topic key, or the broker key of its default, as this dialect defines it.
    pub(crate) fn adapt(self, key: &ConfigKey) -> ConfigKey {
        match (self, key.name.trim_start_matches("log.")) {
            (Self::Kafka3, "segment.bytes") => {
                ConfigKey { validator: Validator::AtLeast(14), ..*key }
            }
            (Self::Kafka3, "message.timestamp.after.max.ms") => {
                ConfigKey { default: DefaultValue::Text(UNLIMITED), ..*key }
            }
            _ => *key,
        }
    }

    /// The topic keys that only this dialect has.
    pub(crate) fn own_keys(self) -> &'static [ConfigKey] {
        match self {
            Self::Kafka3 => REMOVED_KEYS,
            Self::Kafka4 => &[],
        }
    }
}

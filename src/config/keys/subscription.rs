//! The keys of a subscription to clients' metrics (KIP-714).

use super::key::ConfigKey;
use super::table::{RawConfig, read_typed, row};
use crate::{ConfigError, ConfigMap};

#[rustfmt::skip] // columns
pub(crate) const KEYS: &[ConfigKey; 3] = &[
    row!(Vec<String>, "metrics",     "",       Any, ReadOnly, None, [], "Prefixes of the names of the metrics to push, or `*` for all."),
    row!(i32,         "interval.ms", "300000", Any, ReadOnly, None, [], "Time between two pushes of a client, in milliseconds."),
    row!(Vec<String>, "match",       "",       Any, ReadOnly, None, [], "Conditions of the form `attribute=regex` that a client must all meet."),
];

impl RawConfig for ConfigMap {
    fn raw_value(&self, name: &str) -> Option<&str> {
        self.get(name).map(String::as_str)
    }
}

/// A subscription's values, of which only the types are checked.
pub struct SubscriptionConfig {
    pub metrics: Vec<String>,
    pub interval_ms: i32,
    pub conditions: Vec<String>,
}

impl SubscriptionConfig {
    pub fn has_key(name: &str) -> bool {
        KEYS.iter().any(|key| key.name == name)
    }

    /// # Errors
    /// A value is not of its key's type.
    pub fn read(settings: &ConfigMap) -> Result<Self, ConfigError> {
        let [metrics, interval, conditions] = KEYS;
        Ok(Self {
            metrics: read_typed(metrics, settings)?,
            interval_ms: read_typed(interval, settings)?,
            conditions: read_typed(conditions, settings)?,
        })
    }
}

//! The configuration: every key of Kafka 4.4 and Ottla's own, declared once in tables.
//! Lives here: the tables ([`TopicConfig`], the families of [`BrokerConfig`]), the sources of
//! static values, Kafka's rules and messages for values, what DescribeConfigs says.
//! May not live here: I/O other than reading what a start's settings refer to, defaults or bounds
//! said a second time, what a value does.

use std::collections::BTreeMap;

mod broker;
mod changes;
mod describe;
mod duration;
mod dynamic;
mod encoding;
mod error;
mod group;
mod image;
mod key;
mod known;
mod legacy;
mod listeners;
mod load;
mod notices;
mod properties;
mod providers;
mod rules;
mod source;
mod stored;
mod table;
#[cfg(test)]
mod tests;
pub mod topic;
mod value;
mod variables;

#[cfg(test)]
pub(crate) use broker::key_fields;
pub use broker::{
    BrokerConfig, CleanerKeys, GroupKeys, LogKeys, NetworkKeys, NodeKeys, OttlaKeys, TopicKeys,
    TxnKeys, honoured_keys,
};
pub use describe::{ConfigEntry, ConfigSource, ConfigSynonym, describe_cluster_default};
pub use duration::parse as parse_iso_duration;
pub use dynamic::DynamicScope;
pub use encoding::decode as decode_text;
pub use error::ConfigError;
pub use group::{
    GroupSettings, ignored_settings as ignored_group_settings, validate as validate_group_setting,
};
pub use key::{
    ConfigKey, ConfigType, ConfigValue, DefaultValue, KeySupport, UpdateMode, Validator,
};
pub use known::{broker_key, broker_keys, nearest_broker_key};
pub use legacy::METADATA_DIR_NAME;
pub use listeners::{EndPoint, Listeners, SecurityProtocol};
pub use load::{StartupSources, load};
pub use notices::ConfigWarnings;
pub use rules::MEMORY_BYTES_MIN;
pub use source::{ConfigOrigin, StaticConfig};
pub use stored::{IgnoredSetting, SettingFallback};
pub use topic::TopicConfig;
pub use value::{CleanupPolicy, CompressionType, MigrationPolicy, TimestampType};
pub use variables::{key_for_variable, strip_quotes};

/// Config values by name, as the metadata image keeps them for one resource.
pub type ConfigMap = BTreeMap<String, String>;

/// The settings of a properties file in any common encoding; `path` is for messages.
///
/// # Errors
/// [`ConfigError::At`] for a file that is not text.
pub fn read_properties(path: &str, bytes: &[u8]) -> Result<ConfigMap, ConfigError> {
    let lines = properties::parse(&encoding::decode(path, bytes)?);
    Ok(lines.into_iter().map(|(_, key, value)| (key, value)).collect())
}

/// Fuzz target: any bytes as the lines of `server.properties`.
#[cfg(any(test, feature = "internals"))]
pub(crate) fn fuzz_properties(data: &[u8]) {
    let Ok(text) = encoding::decode("server.properties", data) else { return };
    let lines = text.lines().count();
    assert!(properties::parse(&text).iter().all(|(line, _, _)| *line <= lines + 1));
}

//! Configuration: every key of Kafka 4.4 and Ottla's own, with Kafka's validation rules and
//! messages.
//!
//! Each key is declared once, in a table with its type, default, bounds and documentation:
//!
//! - `broker/`, `topic` and `group` declare the keys behind [`BrokerConfig`], [`TopicConfig`] and
//!   [`GroupSettings`]. `known/` declares the remaining broker keys, grouped by why they have no
//!   effect.
//! - `table` has the macros, `key` parses values, and `value` converts them to field types.
//! - `describe` builds DescribeConfigs entries, and `reference` generates the tables of
//!   `docs/settings.md`.
//!
//! At startup, [`load()`] merges the file (`encoding`, `properties`), the environment (`variables`)
//! and the arguments into a `static_config`. It resolves `providers`, applies `container_image`
//! conventions (with `bitnami`), expands the security `switches` and their `accounts`, validates
//! the result (`rules`, `roles`, `listeners`, `security_rules`) and collects `warnings`.
//! `per_listener` resolves a listener's own TLS and SASL settings, and `local_cluster` derives the
//! settings of each node of `--brokers`.
//!
//! Dynamic values come from the metadata log. `dynamic` and `changes` validate a requested change,
//! and `stored` handles stored values that this version cannot use. Other modules see one live
//! [`BrokerConfig`]. State that is derived from it (listeners, threads, log settings) subscribes to
//! changes as `node/reconfigure.rs` describes.
//!
//! # Invariants
//!
//! - A change to how settings are parsed must never move a node away from its data; see `legacy`.
//! - The value of a password is never shown, nor that of an unknown key, which may be one.
//! - Every honoured key has a reader outside this module, and every dynamic one has a subscriber.
//!   Tests enforce both.
//!
//! To add a key, add its row, its reader and, if it is dynamic, its subscriber. To honour one of
//! Kafka's keys, move its row from `known/` to `broker/`. Then run the tests with `UPDATE_DOCS=1`
//! to regenerate the reference.
//!
//! This module does not act on values, and does no I/O except reading the files that startup
//! settings refer to.

use std::collections::BTreeMap;

mod accounts;
mod bitnami;
mod broker;
mod changes;
mod container_image;
mod describe;
mod duration;
mod dynamic;
mod encoding;
mod error;
mod group;
mod key;
mod known;
mod legacy;
mod listeners;
mod load;
mod local_cluster;
mod per_listener;
mod properties;
mod providers;
#[cfg(test)]
mod reference;
mod roles;
mod rules;
mod security_rules;
mod static_config;
mod stored;
mod switches;
mod table;
#[cfg(test)]
mod tests;
pub mod topic;
mod value;
mod variables;
mod warnings;

pub use broker::{
    BrokerConfig, CleanerKeys, GroupKeys, ReplicationKeys, SaslKeys, SslKeys, TxnKeys,
};
#[cfg(any(test, feature = "testing"))]
pub use broker::{honoured_keys, key_fields};
pub use describe::{ConfigEntry, ConfigSource, describe_cluster_default};
pub use duration::parse as parse_iso_duration;
pub use dynamic::DynamicScope;
pub use encoding::decode as decode_text;
pub use error::ConfigError;
pub use group::{GroupSettings, ignored_group_settings, validate_group_setting};
pub(crate) use key::KeySupport;
#[cfg(any(test, feature = "testing"))]
pub use key::Validator;
pub use key::{ConfigKey, ConfigType, UpdateMode};
pub use known::{broker_key, may_be_secret};
pub use legacy::{KAFKA_METADATA_DIR_NAME, METADATA_DIR_NAME};
pub use listeners::{EndPoint, SecurityProtocol};
pub use load::{StartupSources, load};
pub use local_cluster::{LOCAL_PEER_HOST, LocalNodePorts};
pub use per_listener::HTTP_LISTENER;
pub use properties::format_line as format_property;
pub use roles::Voter;
pub use rules::MEMORY_BYTES_MIN;
pub use static_config::ConfigOrigin;
#[cfg(test)]
use static_config::StaticConfig;
pub use stored::IgnoredSetting;
pub use topic::{TopicConfig, is_throttled_replica};
pub use value::{ClientAuth, CompressionType, MigrationPolicy, TimestampType};
pub use variables::{key_for_variable, strip_quotes};
pub use warnings::ConfigWarnings;

/// The raw config values of one resource by key name, as stored in the metadata image.
pub type ConfigMap = BTreeMap<String, String>;

/// Parses a properties file in any supported encoding. `path` is used only in error messages.
///
/// # Errors
/// Fails if the file is not text.
pub fn read_properties(path: &str, bytes: &[u8]) -> Result<ConfigMap, ConfigError> {
    let lines = properties::parse(&encoding::decode(path, bytes)?);
    Ok(lines.into_iter().map(|(_, key, value)| (key, value)).collect())
}

/// Fuzz target that parses arbitrary bytes as `server.properties`.
#[cfg(any(test, feature = "testing"))]
pub fn fuzz_properties(data: &[u8]) {
    let Ok(text) = encoding::decode("server.properties", data) else { return };
    let lines = text.lines().count();
    assert!(properties::parse(&text).iter().all(|(line, _, _)| *line <= lines + 1));
}

//! Configuration: every key of Kafka 4.4 and Ottla's own, with Kafka's validation rules and
//! messages.
//!
//! - `keys/` declares each key once, for [`BrokerConfig`], [`TopicConfig`] and [`GroupSettings`], and
//!   `validation/` has the rules between keys. `access/` sees to it that nothing is dropped which
//!   narrows who gets in.
//! - `startup/` has [`load()`], which merges all sources into a `static_config`. In the container
//!   image it applies `image/`.
//! - `properties` reads files, `accounts` handles users with passwords, and
//!   `per_listener` resolves a listener's own TLS and SASL settings.
//! - `describe` builds DescribeConfigs entries, in the order of `describe_order`. `warnings` says
//!   which settings have no effect.
//!
//! Dynamic values come from the metadata log, and `stored` handles those that this version cannot
//! use. Other crates see one live [`BrokerConfig`]. State that is derived from it (listeners,
//! threads, log settings) subscribes to changes as `node/reconfigure.rs` describes.
//!
//! # Invariants
//!
//! - A change to how settings are parsed must never move a node away from its data; see
//!   `startup/existing_data.rs`.
//! - The value of a password is never shown, nor that of an unknown key, which may be one.
//! - Every honoured key has a reader outside this crate, and every dynamic one has a subscriber.
//!   Tests enforce both.
//!
//! To add a key, add its row, its reader and, if it is dynamic, its subscriber. To honour one of
//! Kafka's keys, move its row from `keys/known/` to `keys/broker/`. Then run the tests with
//! `UPDATE_DOCS=1` to regenerate the reference.
//!
//! This crate does not act on values, and does no I/O except reading the files that startup
//! settings refer to.

use std::collections::BTreeMap;

mod access;
mod accounts;
mod describe;
mod describe_order;
mod error;
mod image;
mod keys;
pub mod lookup;
mod per_listener;
mod properties;
mod startup;
mod static_config;
mod stored;
#[cfg(test)]
mod tests;
mod validation;
mod warnings;

pub use access::changes::check_direct_change;
pub use access::console::ConsoleAccess;
pub use describe::{ConfigEntry, ConfigSource, describe_cluster_default, describe_subscription};
pub use error::ConfigError;
pub use image::zookeeper_broker::ZooKeeperConnect;
pub use keys::broker::{
    BrokerConfig, CleanerKeys, GroupKeys, RemoteKeys, ReplicationKeys, SaslKeys,
    ShareCoordinatorKeys, SslKeys, TxnKeys,
};
#[cfg(any(test, feature = "testing"))]
pub use keys::broker::{honoured_keys, key_fields};
pub use keys::dialect::KeyDialect;
pub use keys::duration::parse as parse_iso_duration;
pub use keys::group::{ignored_group_settings, validate_group_setting};
pub use keys::group_settings::{GroupSettings, GroupType};
pub(crate) use keys::key::KeySupport;
#[cfg(any(test, feature = "testing"))]
pub use keys::key::Validator;
pub use keys::key::{ConfigKey, ConfigType, UpdateMode};
pub use keys::known::{broker_key, may_be_secret, nearest_broker_key};
pub use keys::moment::Moment;
pub use keys::share_settings::{ShareOffsetReset, ShareSettings};
pub use keys::streams_settings::StreamsSettings;
pub use keys::subscription::SubscriptionConfig;
pub use keys::tiering::{BucketMode, BucketUse};
pub use keys::topic::RetentionStart;
pub use keys::topic::{self, TopicConfig, is_throttled_replica};
pub use keys::value::{
    ClientAuth, CompressionType, EtagStyle, MigrationPolicy, RestoredAccess, S3Checksum,
    S3Encryption, StoreCredentials, TimestampType,
};
pub use per_listener::HTTP_LISTENER;
pub use properties::{
    PropertyLine, format_line as format_property, parse as parse_properties,
    read as read_properties,
};
pub use startup::existing_data::{KAFKA_METADATA_DIR_NAME, METADATA_DIR_NAME};
pub use startup::load::load;
pub use startup::local_cluster::{LOCAL_PEER_HOST, LocalNodePorts};
pub use startup::sources::StartupSources;
pub use startup::throwaway::ThrowawayReason;
pub use startup::variables::strip_quotes;
pub use static_config::ConfigOrigin;
#[cfg(test)]
use static_config::StaticConfig;
pub use stored::IgnoredSetting;
pub use validation::dynamic::DynamicScope;
pub use validation::listeners::{EndPoint, SecurityProtocol};
pub use validation::roles::{Voter, ZOOKEEPER_LISTENER};
pub use validation::rules::MEMORY_BYTES_MIN;
pub use warnings::ConfigWarnings;

/// The raw config values of one resource by key name, as stored in the metadata image.
pub type ConfigMap = BTreeMap<String, String>;

/// Fuzz target that parses arbitrary bytes as `server.properties`.
#[cfg(any(test, feature = "testing"))]
pub fn fuzz_properties(data: &[u8]) {
    let Ok(settings) = properties::read("server.properties", data) else { return };
    let lines = data.iter().filter(|byte| matches!(byte, b'\n' | b'\r')).count();
    assert!(settings.iter().all(|(line, _, _)| *line <= lines + 1));
}

//! The registry of all broker keys of Kafka 4.4.
//!
//! Honoured keys have typed fields in `config/keys/broker/`. The others are declared here, so that a
//! configuration written for Kafka still starts and the operator learns which keys have no effect.
//! `not_implemented`, `security` and `tuning` hold them in one table per reason, and `suggest`
//! finds the key that a misspelt name was meant to be.

mod not_implemented;
mod security;
mod suggest;
mod tuning;

use std::sync::LazyLock;

use hashbrown::HashMap;
pub use suggest::nearest_broker_key;

use super::broker::honoured_keys;
use super::key::ConfigKey;
use crate::per_listener::{MECHANISM_ONLY_KEYS, is_per_mechanism};

/// The key that lists the providers, and the prefix of their own settings.
pub(crate) const PROVIDERS_KEY: &str = "config.providers";

/// Declares a table of keys that have no typed field. The table's doc comment is the reason shown
/// in the operator's warning and in DescribeConfigs.
macro_rules! untyped_keys {
    (
        #[doc = $doc:literal] $table:ident, $support:ident;
        $($name:literal: $kind:ident = $default:tt, $validator:expr, $dynamic:ident
            $(, $flag:ident $($reason:literal)?)?;)+
    ) => {
        #[doc = $doc]
        pub(crate) const $table: &[$crate::ConfigKey] = &[
            $($crate::ConfigKey {
                name: $name,
                config_type: $crate::ConfigType::$kind,
                default: $crate::keys::table::default_value!($default),
                validator: {
                    use $crate::keys::key::Validator::*;
                    $validator
                },
                update_mode: $crate::UpdateMode::$dynamic,
                support: $crate::keys::known::key_support!($support $($flag $($reason)?)?),
                is_internal: $crate::keys::table::is_internal!($($flag)?),
                broker_synonym: None,
                doc: $doc,
            },)+
        ];
    };
}

macro_rules! key_support {
    ($support:ident) => {
        $crate::KeySupport::$support
    };
    ($support:ident internal) => {
        $crate::KeySupport::$support
    };
    ($support:ident rejected $reason:literal) => {
        $crate::KeySupport::Rejected($reason)
    };
}

pub(crate) use {key_support, untyped_keys};

untyped_keys! {
    /// Providers of the variables in static values, separated by commas.
    PROVIDERS, Honoured;

    "config.providers": List = "", Any, ClusterWide;
}

/// The limits that a listener can override with the prefix `listener.name.<name>.`.
pub(crate) const LISTENER_KEYS: [&str; 2] = ["max.connections", "max.connection.creation.rate"];

/// The throttle keys, which Kafka defines separately and describes without a default.
pub(crate) const THROTTLE_KEYS: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// Settings of Kafka's built-in authorizer, which are not among Kafka's broker keys.
pub(crate) const AUTHORIZER_KEYS: &[&str] = &["super.users", "allow.everyone.if.no.acl.found"];

/// Every broker key of Kafka 4.4 and Ottla's own.
pub fn broker_keys() -> impl Iterator<Item = &'static ConfigKey> {
    let others = [
        not_implemented::FEATURES,
        tuning::TIERED_STORAGE,
        tuning::TIERED_STORAGE_SWITCH,
        not_implemented::CLUSTER,
        not_implemented::POLICIES,
        tuning::SOCKET_BUFFERS,
        tuning::SNAPSHOTS,
        PROVIDERS,
        security::KERBEROS,
        security::CLASSES,
        security::JAVA_TLS,
        security::LOGIN_TIMING,
        security::SCOPES,
        security::ASSERTIONS,
        tuning::TUNING,
    ];
    honoured_keys().chain(others.into_iter().flatten())
}

static BY_NAME: LazyLock<HashMap<&'static str, &'static ConfigKey>> =
    LazyLock::new(|| broker_keys().map(|key| (key.name, key)).collect());

/// Looks up a broker key by name, ignoring the prefix of a listener or of one of its mechanisms.
pub fn broker_key(name: &str) -> Option<&'static ConfigKey> {
    BY_NAME.get(strip_listener_prefix(name)).copied()
}

/// Whether the value of `name` must not be shown. An unknown key may be a misspelt password.
pub fn may_be_secret(name: &str) -> bool {
    broker_key(name).is_none_or(ConfigKey::is_sensitive)
}

/// The key as DescribeConfigs knows it. Kafka has no type for the authorizer's keys, nor for most
/// keys behind the prefix of a mechanism, and so hides their values.
pub(crate) fn described_key(name: &str) -> Option<&'static ConfigKey> {
    let key = broker_key(name).filter(|key| !AUTHORIZER_KEYS.contains(&key.name))?;
    let has_mechanism = split_listener_prefix(name).is_some_and(|(_, rest)| rest != key.name);
    let is_typed = MECHANISM_ONLY_KEYS.contains(&key.name) || key.name.starts_with("connections.");
    (!has_mechanism || is_typed).then_some(key)
}

/// Splits `listener.name.<listener>.<rest>` into the listener and the rest.
pub(crate) fn split_listener_prefix(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix("listener.name.")?.split_once('.')
}

/// Removes the prefix `listener.name.<listener>.[<mechanism>.]`, if there is one.
pub(crate) fn strip_listener_prefix(name: &str) -> &str {
    let Some((_, rest)) = split_listener_prefix(name) else { return name };
    let without_mechanism = rest.split_once('.').map(|(_, key)| key);
    without_mechanism.filter(|key| is_per_mechanism(key)).unwrap_or(rest)
}

/// Whether `name` belongs to a plug-in of Kafka's tiered storage. Such a key is in no table, but is
/// not a typo.
pub(crate) fn is_plugin_key(name: &str) -> bool {
    name.starts_with("rsm.config.") || name.starts_with("rlmm.config.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_is_in_two_tables() {
        let mut names: Vec<_> = broker_keys().map(|key| key.name).collect();
        names.sort_unstable();
        let duplicates: Vec<_> = names.windows(2).filter(|pair| pair[0] == pair[1]).collect();
        assert!(duplicates.is_empty(), "{duplicates:?}");
    }
}

//! [`BrokerConfig`], the node's effective configuration.
//!
//! Each submodule declares one family of honoured keys. This file combines them and layers dynamic
//! values over static ones. The doc comment of a key is sent to clients by DescribeConfigs.

mod cleaner;
mod group;
mod log;
mod network;
mod node;
mod ottla;
mod quota;
mod remote;
mod replication;
mod sasl;
mod security;
mod share_coordinator;
mod ssl;
mod topics;
mod txn;

use std::fmt;
use std::sync::Arc;

use ottla_base::common::hide_in_value;

pub use cleaner::CleanerKeys;
pub use group::GroupKeys;
pub use log::LogKeys;
pub use network::NetworkKeys;
pub use node::NodeKeys;
use ottla::OttlaKeys;
pub use quota::QuotaKeys;
pub use remote::RemoteKeys;
pub use replication::ReplicationKeys;
pub use sasl::SaslKeys;
pub use security::SecurityKeys;
pub use share_coordinator::ShareCoordinatorKeys;
pub use ssl::SslKeys;
pub use topics::TopicKeys;
pub use txn::TxnKeys;

use super::group_settings::GroupType;
use super::key::{ConfigKey, ConfigValue};
use super::known;
use super::table::RawConfig;
use super::topic::{self, TopicConfig};
use crate::error::ConfigError;
use crate::properties::format_line;
use crate::static_config::StaticConfig;
use crate::stored::{self, IgnoredSetting, SettingFallback};
use crate::validation::changes;
use crate::validation::dynamic::{self, DynamicScope};
use crate::validation::listeners::Listeners;
use crate::validation::rules;
use crate::validation::security_rules;
use crate::warnings::ConfigWarnings;
use crate::{ConfigMap, access};

/// The node's effective configuration, including dynamic values. It is immutable: a change creates
/// a new instance.
#[derive(Debug, Clone, PartialEq)]
pub struct BrokerConfig {
    pub node: NodeKeys,
    pub network: NetworkKeys,
    pub log: LogKeys,
    pub cleaner: CleanerKeys,
    pub topics: TopicKeys,
    pub replication: ReplicationKeys,
    pub group: GroupKeys,
    pub txn: TxnKeys,
    pub share_coordinator: ShareCoordinatorKeys,
    /// The static values without a listener's prefix; see [`BrokerConfig::listener_ssl`].
    pub ssl: SslKeys,
    /// The static values without a listener's prefix; see [`BrokerConfig::listener_sasl`].
    pub sasl: SaslKeys,
    pub security: SecurityKeys,
    pub quota: QuotaKeys,
    pub remote: RemoteKeys,
    pub ottla: OttlaKeys,
    /// The configuration of a topic without overrides.
    pub topic_defaults: TopicConfig,
    /// The parsed and validated listeners.
    pub listeners: Listeners,
    pub(crate) layers: ConfigLayers,
}

/// A broker's raw values by source, in descending order of precedence.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct ConfigLayers {
    pub per_broker: Arc<ConfigMap>,
    pub cluster: Arc<ConfigMap>,
    pub statics: Arc<StaticConfig>,
}

/// A dynamic broker setting from the metadata log.
#[derive(Clone, Copy)]
struct DynamicValue<'a> {
    scope: DynamicScope,
    name: &'a str,
    value: &'a str,
}

/// Shows only names, because the raw values include passwords.
impl fmt::Debug for ConfigLayers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfigLayers")
            .field("per_broker", &self.per_broker.keys())
            .field("cluster", &self.cluster.keys())
            .field("statics", &self.statics)
            .finish()
    }
}

impl RawConfig for ConfigLayers {
    fn raw_value(&self, name: &str) -> Option<&str> {
        let dynamic = self.per_broker.get(name).or_else(|| self.cluster.get(name));
        dynamic.map(String::as_str).or_else(|| self.statics.raw_value(name))
    }
}

impl ConfigLayers {
    fn without_dynamic(&self) -> Self {
        Self { statics: self.statics.clone(), ..Self::default() }
    }

    fn insert(&mut self, setting: DynamicValue<'_>) {
        let values = Arc::make_mut(self.dynamic_mut(setting.scope));
        values.insert(setting.name.to_owned(), setting.value.to_owned());
    }

    fn dynamic_mut(&mut self, scope: DynamicScope) -> &mut Arc<ConfigMap> {
        match scope {
            DynamicScope::Cluster => &mut self.cluster,
            DynamicScope::Broker => &mut self.per_broker,
        }
    }

    fn is_explicit(&self, name: &str) -> bool {
        self.per_broker.contains_key(name)
            || self.cluster.contains_key(name)
            || self.statics.is_explicit(name)
    }
}

/// Every honoured broker key.
pub fn honoured_keys() -> impl Iterator<Item = &'static ConfigKey> {
    let families = [
        NodeKeys::KEYS,
        NetworkKeys::KEYS,
        LogKeys::KEYS,
        CleanerKeys::KEYS,
        TopicKeys::KEYS,
        ReplicationKeys::KEYS,
        GroupKeys::KEYS,
        TxnKeys::KEYS,
        ShareCoordinatorKeys::KEYS,
        SslKeys::KEYS,
        SaslKeys::KEYS,
        SecurityKeys::KEYS,
        QuotaKeys::KEYS,
        RemoteKeys::KEYS,
        OttlaKeys::KEYS,
    ];
    families.into_iter().flatten().chain(topic::broker_keys())
}

/// The key name and field name of each honoured broker and topic key.
#[cfg(any(test, feature = "testing"))]
pub fn key_fields() -> impl Iterator<Item = (&'static str, &'static str)> {
    let families = [
        NodeKeys::FIELDS,
        NetworkKeys::FIELDS,
        LogKeys::FIELDS,
        CleanerKeys::FIELDS,
        TopicKeys::FIELDS,
        ReplicationKeys::FIELDS,
        GroupKeys::FIELDS,
        TxnKeys::FIELDS,
        ShareCoordinatorKeys::FIELDS,
        SslKeys::FIELDS,
        SaslKeys::FIELDS,
        SecurityKeys::FIELDS,
        QuotaKeys::FIELDS,
        RemoteKeys::FIELDS,
        OttlaKeys::FIELDS,
        TopicConfig::FIELDS,
    ];
    families.into_iter().flatten().copied()
}

impl BrokerConfig {
    /// Parses and validates static values. They must already include Ottla's defaults, which `load`
    /// adds.
    ///
    /// # Errors
    /// Returns the error of the first invalid value.
    pub fn from_statics(statics: StaticConfig) -> Result<Self, ConfigError> {
        Self::from_layers(ConfigLayers { statics: Arc::new(statics), ..ConfigLayers::default() })
    }

    /// Formats the static settings as a properties file, passwords included.
    pub fn static_properties(&self) -> String {
        self.format_statics(|_, _| false)
    }

    /// Like [`Self::static_properties`], but each setting that may be a secret is only a comment.
    pub fn printable_properties(&self) -> String {
        self.format_statics(|name, value| {
            known::may_be_secret(name) || hide_in_value(value) != value
        })
    }

    /// Some defaults are omitted, because they would count as explicitly requested when read back: a
    /// port of Ottla's own would have to be free, and an internal topic would keep one replica.
    fn format_statics(&self, is_hidden: fn(&str, &str) -> bool) -> String {
        let statics = &self.layers.statics;
        let omitted_prefixes =
            ["ottla.", "offsets.topic.", "transaction.state.log.", "share.coordinator."];
        let is_printed = |name: &str| {
            statics.is_explicit(name) || !omitted_prefixes.iter().any(|it| name.starts_with(it))
        };
        let printed = statics.iter().filter(|(name, _, _)| is_printed(name));
        let line = |(name, value, _)| match is_hidden(name, value) {
            true => format!("# {}", format_line(name, "[hidden]")),
            false => format_line(name, value),
        };
        printed.map(line).collect()
    }

    fn from_layers(layers: ConfigLayers) -> Result<Self, ConfigError> {
        let mut node = NodeKeys::read(&layers)?;
        node.normalize_bootstrap_servers()?;
        let log = LogKeys::read(&layers)?;
        let mut group = GroupKeys::read(&layers)?;
        group.normalize_assignor_names();
        group.fixed_heartbeats = Vec::from_iter(GroupType::ALL.into_iter().filter(|kind| {
            let is_set =
                |min| layers.is_explicit(&format!("group.{kind}.{min}heartbeat.interval.ms"));
            is_set("") || is_set("min.")
        }));
        let is_map_explicit = layers.is_explicit("listener.security.protocol.map");
        let mut config = Self {
            listeners: Listeners::from_keys(&node, is_map_explicit)?,
            node,
            network: NetworkKeys::read(&layers)?,
            cleaner: CleanerKeys::read(&layers)?,
            topics: TopicKeys::read(&layers)?,
            replication: ReplicationKeys::read(&layers)?,
            group,
            txn: TxnKeys::read(&layers)?,
            share_coordinator: ShareCoordinatorKeys::read(&layers)?,
            ssl: SslKeys::read(&*layers.statics)?,
            sasl: SaslKeys::read(&*layers.statics)?,
            security: SecurityKeys::read(&*layers.statics)?,
            quota: QuotaKeys::read(&layers)?,
            remote: RemoteKeys::read(&layers)?,
            ottla: OttlaKeys::read(&layers)?,
            topic_defaults: TopicConfig::from_broker(&layers, &log)?.with_removed_keys(&layers)?,
            log,
            layers,
        };
        config.topic_defaults.bucket_use = config.remote.bucket_use()?;
        if ["ms", "minutes", "hours"]
            .iter()
            .any(|unit| config.is_explicit(&format!("log.retention.{unit}")))
        {
            config.topic_defaults.retention_start = super::topic::RetentionStart::Timestamp;
        }
        rules::check(&config)?;
        security_rules::check(&config)?;
        access::check(&config)?;
        // A stored map must not lay open a listener that the operator has secured since.
        if config.layers.per_broker.contains_key("listener.security.protocol.map")
            && let Some(statics) = config.layers.statics.preview_listeners()
        {
            config.listeners.check_same_protocols(&statics).map_err(changes::invalid_change)?;
        }
        Ok(config)
    }

    /// Combines the static values with stored dynamic ones: `cluster` for all brokers, and
    /// `per_broker` for this one.
    ///
    /// A value that is invalid, conflicts with others or belongs to a read-only key is ignored and
    /// returned. This never fails, because another version may have stored the value.
    pub fn with_dynamic(
        &self,
        cluster: &ConfigMap,
        per_broker: &ConfigMap,
    ) -> (Self, Vec<IgnoredSetting>) {
        let scopes = [(DynamicScope::Cluster, cluster), (DynamicScope::Broker, per_broker)];
        let mut valid = Vec::new();
        let mut rejected = Vec::new();
        for (scope, values) in scopes {
            for (name, value) in values {
                let setting = DynamicValue { scope, name, value };
                match scope.check_stored_value(name, value, self.topic_defaults.dialect) {
                    Ok(()) => valid.push(setting),
                    Err(error) => rejected.push((setting, error)),
                }
            }
        }
        let mut layers = self.layers.without_dynamic();
        valid.iter().for_each(|setting| layers.insert(*setting));
        let mut config = match Self::from_layers(layers) {
            Ok(config) => config,
            // The values are valid individually, but conflict with each other.
            Err(_) => self.with_compatible_values(valid, &mut rejected),
        };
        let ignored = rejected
            .iter()
            .map(|(setting, error)| config.ignore_setting(*setting, error))
            .collect();
        (config, ignored)
    }

    /// Applies the values one at a time, skipping those that make the configuration invalid.
    /// Skipped values may depend on later ones, so they are retried until a pass makes no progress.
    fn with_compatible_values<'a>(
        &self,
        mut pending: Vec<DynamicValue<'a>>,
        rejected: &mut Vec<(DynamicValue<'a>, ConfigError)>,
    ) -> Self {
        let mut config =
            Self::from_layers(self.layers.without_dynamic()).unwrap_or_else(|_| self.clone());
        loop {
            let mut skipped = Vec::new();
            for &setting in &pending {
                let mut layers = config.layers.clone();
                layers.insert(setting);
                match Self::from_layers(layers) {
                    Ok(updated) => config = updated,
                    Err(error) => skipped.push((setting, error)),
                }
            }
            if skipped.len() == pending.len() {
                rejected.extend(skipped);
                return config;
            }
            pending = skipped.into_iter().map(|(setting, _)| setting).collect();
        }
    }

    /// Determines the fallback for a rejected value. If the setting controls deletion, topics that
    /// do not override it retain all their records.
    fn ignore_setting(&mut self, setting: DynamicValue<'_>, error: &ConfigError) -> IgnoredSetting {
        let DynamicValue { scope, name, value } = setting;
        let key = known::broker_key(name);
        let is_secret = known::may_be_secret(name);
        let value = if is_secret { "[hidden]" } else { value };
        let is_overridden =
            scope == DynamicScope::Cluster && self.layers.per_broker.contains_key(name);
        let fallback = match stored::controls_deletion(name) && !is_overridden {
            true => {
                let topic_key = topic::key_for_broker_synonym(name).unwrap_or(name);
                let fallback = SettingFallback::RetainAllRecords;
                self.topic_defaults.ignore_setting(topic_key, value, error.to_string(), fallback);
                SettingFallback::RetainAllRecords
            }
            false if scope == DynamicScope::Broker && self.close_listener_of(name) => {
                SettingFallback::ClosedListener
            }
            false => {
                let effective = self.raw_value(name).or(key.and_then(ConfigKey::default_text));
                let text =
                    if is_secret { "the previous value" } else { effective.unwrap_or("null") };
                SettingFallback::Value(text.to_owned())
            }
        };
        IgnoredSetting {
            name: name.to_owned(),
            value: value.to_owned(),
            reason: error.to_string(),
            fallback,
        }
    }

    /// The configured text of a broker key, without falling back to the table's default.
    pub(crate) fn raw_value(&self, name: &str) -> Option<&str> {
        self.layers.raw_value(name)
    }

    /// The effective value of any broker key, including those without a typed field.
    pub(crate) fn broker_value(&self, name: &str) -> Option<ConfigValue> {
        let key = known::broker_key(name)?;
        key.parse(self.raw_value(name).or(key.default_text())?).ok()
    }

    pub(crate) fn int_value(&self, name: &str) -> Option<i64> {
        match self.broker_value(name) {
            Some(ConfigValue::Int(value)) => Some(value),
            _ => None,
        }
    }

    /// The listener's override of an integer key, or else the broker's value.
    pub(crate) fn listener_int_value(&self, listener: &str, name: &str) -> Option<i64> {
        self.listener_override(listener, name).or_else(|| self.int_value(name))
    }

    /// The value of `name` that is set for this listener alone.
    fn listener_override(&self, listener: &str, name: &str) -> Option<i64> {
        let key = format!("listener.name.{}.{name}", listener.to_lowercase());
        self.raw_value(&key).and_then(|text| text.trim().parse().ok())
    }

    /// The name of each listener with its `max.connections` and `max.connection.creation.rate`.
    /// The broker-wide values are for clients, so a controller listener does not inherit them.
    pub fn listener_limits(&self) -> impl Iterator<Item = (&str, [i64; 2])> {
        self.listeners.client.iter().chain(&self.listeners.controller).map(|listener| {
            let limit = |name| match self.listeners.controller.contains(listener) {
                true => self.listener_override(&listener.name, name).unwrap_or(i32::MAX.into()),
                false => self.listener_int_value(&listener.name, name).unwrap_or(i64::MAX),
            };
            (listener.name.as_str(), known::LISTENER_KEYS.map(limit))
        })
    }

    /// The warnings about dynamic values that have changed since `before`.
    pub fn warnings_since(&self, before: &Self) -> ConfigWarnings {
        let mut warnings = ConfigWarnings::default();
        let names = self.layers.per_broker.keys().chain(self.layers.cluster.keys());
        for name in names.filter(|name| self.raw_value(name) != before.raw_value(name)) {
            warnings.add_unless_honoured(name, known::broker_key(name));
        }
        warnings
    }

    /// Whether the operator has set `name`, as opposed to a default applying.
    pub fn is_explicit(&self, name: &str) -> bool {
        self.layers.is_explicit(name)
    }

    /// Validates an AlterConfigs or IncrementalAlterConfigs change. `values` is the complete set
    /// for `scope` after the change; the other scope stays as it is.
    ///
    /// # Errors
    /// The error has Kafka's message. Kafka responds with `INVALID_REQUEST`.
    pub fn check_dynamic(
        &self,
        scope: DynamicScope,
        values: &ConfigMap,
    ) -> Result<(), ConfigError> {
        dynamic::check(scope, values, self.topic_defaults.dialect)?;
        let mut layers = self.layers.clone();
        let before = std::mem::replace(layers.dynamic_mut(scope), Arc::new(values.clone()));
        dynamic::check_duplicates(&before, values)?;
        access::changes::check(self, &before, values)?;
        let after = Self::from_layers(layers).map_err(dynamic::to_alter_error)?;
        access::changes::check_trust_stores(self, &after)?;
        changes::check(self, &after)
    }
}

impl Default for BrokerConfig {
    /// The configuration of a node started without any settings.
    fn default() -> Self {
        let mut statics = StaticConfig::default();
        statics.apply_ottla_defaults();
        match Self::from_statics(statics) {
            Ok(config) => config,
            Err(error) => ottla_base::common::broken_invariant(
                concat!(file!(), ":", line!()),
                "the default configuration is valid",
                &error.to_string(),
            ),
        }
    }
}

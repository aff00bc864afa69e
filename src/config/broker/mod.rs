//! The configuration of the node: one family of keys per file, read together into
//! [`BrokerConfig`].

mod cleaner;
mod group;
mod log;
mod network;
mod node;
mod ottla;
mod topics;
mod txn;

use std::sync::Arc;

pub use cleaner::CleanerKeys;
pub use group::GroupKeys;
pub use log::LogKeys;
pub use network::NetworkKeys;
pub use node::NodeKeys;
pub use ottla::OttlaKeys;
pub use topics::TopicKeys;
pub use txn::TxnKeys;

use super::ConfigMap;
use super::changes;
use super::dynamic::{self, DynamicScope};
use super::error::ConfigError;
use super::key::ConfigKey;
use super::known;
use super::listeners::Listeners;
use super::notices::ConfigWarnings;
use super::rules;
use super::source::StaticConfig;
use super::stored::{self, IgnoredSetting, SettingFallback};
use super::table::RawConfig;
use super::topic::{self, TopicConfig};

/// Every value that this node runs by, dynamic ones included. Immutable: a change makes a new one.
#[derive(Debug, Clone, PartialEq)]
pub struct BrokerConfig {
    pub node: NodeKeys,
    pub network: NetworkKeys,
    pub log: LogKeys,
    pub cleaner: CleanerKeys,
    pub topics: TopicKeys,
    pub group: GroupKeys,
    pub txn: TxnKeys,
    pub ottla: OttlaKeys,
    /// What a topic without values of its own gets.
    pub topic_defaults: TopicConfig,
    /// The listeners, parsed and checked.
    pub listeners: Listeners,
    pub(in crate::config) layers: ConfigLayers,
}

/// The values of one broker by source, strongest first.
#[derive(Debug, Clone, Default, PartialEq)]
pub(in crate::config) struct ConfigLayers {
    pub per_broker: Arc<ConfigMap>,
    pub cluster: Arc<ConfigMap>,
    pub statics: Arc<StaticConfig>,
}

/// A dynamic value that is left out: level, name, value and why.
type RejectedValue<'a> = (DynamicScope, &'a String, &'a String, ConfigError);

impl RawConfig for ConfigLayers {
    fn raw_value(&self, name: &str) -> Option<&str> {
        let dynamic = self.per_broker.get(name).or_else(|| self.cluster.get(name));
        dynamic.map(String::as_str).or_else(|| self.statics.raw_value(name))
    }
}

impl ConfigLayers {
    fn dynamic_mut(&mut self, level: DynamicScope) -> &mut Arc<ConfigMap> {
        match level {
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
        GroupKeys::KEYS,
        TxnKeys::KEYS,
        OttlaKeys::KEYS,
    ];
    families.into_iter().flatten().chain(topic::broker_keys())
}

/// The field of each honoured key, those of topics included.
#[cfg(test)]
pub(crate) fn key_fields() -> impl Iterator<Item = (&'static str, &'static str)> {
    let families = [
        NodeKeys::FIELDS,
        NetworkKeys::FIELDS,
        LogKeys::FIELDS,
        CleanerKeys::FIELDS,
        TopicKeys::FIELDS,
        GroupKeys::FIELDS,
        TxnKeys::FIELDS,
        OttlaKeys::FIELDS,
        TopicConfig::FIELDS,
    ];
    families.into_iter().flatten().copied()
}

impl BrokerConfig {
    /// Reads and checks static values; those that only Ottla has a default for must be in them
    /// (`load` sees to it).
    ///
    /// # Errors
    /// [`ConfigError`] for the first value that is wrong.
    pub fn from_statics(statics: StaticConfig) -> Result<Self, ConfigError> {
        Self::from_layers(ConfigLayers { statics: Arc::new(statics), ..ConfigLayers::default() })
    }

    /// The static settings as a file of properties. Defaults of Ottla's own keys are left out, because
    /// a port that is written down counts as one that was asked for.
    pub fn static_properties(&self) -> String {
        let statics = &self.layers.statics;
        let is_shown = |name: &str| statics.is_explicit(name) || !name.starts_with("ottla.");
        let shown = statics.iter().filter(|(name, _, _)| is_shown(name));
        shown.map(|(name, value, _)| super::properties::format_line(name, value)).collect()
    }

    fn from_layers(layers: ConfigLayers) -> Result<Self, ConfigError> {
        let node = NodeKeys::read(&layers)?;
        let log = LogKeys::read(&layers)?;
        let mut group = GroupKeys::read(&layers)?;
        group.normalize_assignor_names();
        let config = Self {
            listeners: Listeners::from_keys(
                &node,
                layers.is_explicit("listener.security.protocol.map"),
            )?,
            node,
            network: NetworkKeys::read(&layers)?,
            cleaner: CleanerKeys::read(&layers)?,
            topics: TopicKeys::read(&layers)?,
            group,
            txn: TxnKeys::read(&layers)?,
            ottla: OttlaKeys::read(&layers)?,
            topic_defaults: TopicConfig::of_broker(&layers, &log)?,
            log,
            layers,
        };
        rules::check(&config, &|name| config.layers.is_explicit(name))?;
        Ok(config)
    }

    /// The static values with these dynamic ones: `cluster` for all brokers, `own` for this one. A
    /// value that is wrong, that does not fit the others, or whose key may not change at run time,
    /// is left out and returned: it may come from a newer or an older version.
    pub fn with_dynamic(
        &self,
        cluster: &ConfigMap,
        own: &ConfigMap,
    ) -> (Self, Vec<IgnoredSetting>) {
        let levels = [(DynamicScope::Cluster, cluster), (DynamicScope::Broker, own)];
        let mut refused: Vec<RejectedValue<'_>> = Vec::new();
        let mut layers =
            ConfigLayers { statics: self.layers.statics.clone(), ..ConfigLayers::default() };
        for (level, values) in levels {
            let mut usable = ConfigMap::new();
            for (name, value) in values {
                match level.check_stored_value(name, value) {
                    Ok(()) => drop(usable.insert(name.clone(), value.clone())),
                    Err(error) => refused.push((level, name, value, error)),
                }
            }
            *layers.dynamic_mut(level) = Arc::new(usable);
        }
        let mut config = match Self::from_layers(layers.clone()) {
            Ok(config) => config,
            // Each value is right alone, but not together with the others.
            Err(_) => self.with_compatible_values(&layers, levels, &mut refused),
        };
        let left_out = refused.into_iter().map(|refused| config.ignore_setting(refused)).collect();
        (config, left_out)
    }

    /// Takes in one value after the other, those that wait for another one again, as long as that
    /// makes a configuration.
    fn with_compatible_values<'a>(
        &self,
        usable: &ConfigLayers,
        levels: [(DynamicScope, &'a ConfigMap); 2],
        refused: &mut Vec<RejectedValue<'a>>,
    ) -> Self {
        let is_usable = |level: DynamicScope, name: &String| match level {
            DynamicScope::Cluster => usable.cluster.contains_key(name),
            DynamicScope::Broker => usable.per_broker.contains_key(name),
        };
        let all = levels.into_iter().flat_map(|(level, values)| {
            values.iter().map(move |(name, value)| (level, name, value))
        });
        let mut waiting: Vec<_> = all.filter(|(level, name, _)| is_usable(*level, name)).collect();
        let fixed =
            ConfigLayers { statics: self.layers.statics.clone(), ..ConfigLayers::default() };
        let mut config = Self::from_layers(fixed).unwrap_or_else(|_| self.clone());
        loop {
            let (before, mut errors) = (waiting.len(), Vec::new());
            waiting.retain(|(level, name, value)| {
                let mut layers = config.layers.clone();
                Arc::make_mut(layers.dynamic_mut(*level)).insert((*name).clone(), (*value).clone());
                match Self::from_layers(layers) {
                    Ok(with_it) => config = with_it,
                    Err(error) => {
                        errors.push(error);
                        return true;
                    }
                }
                false
            });
            if waiting.len() == before {
                let left = waiting.into_iter().zip(errors);
                refused
                    .extend(left.map(|((level, name, value), error)| (level, name, value, error)));
                return config;
            }
        }
    }

    /// Says what holds instead. Where that was to say which records may go, none goes of topics
    /// that do not say it themselves.
    fn ignore_setting(&mut self, (level, name, value, error): RejectedValue<'_>) -> IgnoredSetting {
        let key = known::broker_key(name);
        let is_secret = key.is_none_or(ConfigKey::is_sensitive);
        let value = if is_secret { "[hidden]" } else { value };
        let is_overruled =
            level == DynamicScope::Cluster && self.layers.per_broker.contains_key(name);
        let instead = match stored::controls_deletion(name) && !is_overruled {
            true => {
                let of_topic = topic::key_for_broker_synonym(name).unwrap_or(name);
                let instead = SettingFallback::RetainAllRecords;
                self.topic_defaults.ignore_setting(of_topic, value, error.to_string(), instead);
                SettingFallback::RetainAllRecords
            }
            false => {
                let stands = self.raw_value(name).or(key.and_then(ConfigKey::default_text));
                let shown =
                    if is_secret { "what was set before" } else { stands.unwrap_or("null") };
                SettingFallback::Value(shown.to_owned())
            }
        };
        IgnoredSetting {
            name: name.clone(),
            value: value.to_owned(),
            reason: error.to_string(),
            fallback: instead,
        }
    }

    /// What is set for a broker key.
    pub(in crate::config) fn raw_value(&self, name: &str) -> Option<&str> {
        self.layers.raw_value(name)
    }

    /// The number that holds for one listener: its own, else the broker's.
    pub(in crate::config) fn listener_int_value(&self, listener: &str, name: &str) -> Option<i64> {
        let own = self.raw_value(&format!("listener.name.{}.{name}", listener.to_lowercase()));
        own.and_then(|text| text.trim().parse().ok()).or_else(|| self.int_value(name))
    }

    /// The name of each listener with its `max.connections` and `max.connection.creation.rate`.
    pub fn listener_limits(&self) -> impl Iterator<Item = (&str, [i64; 2])> {
        self.listeners.client.iter().chain(&self.listeners.controller).map(|listener| {
            let limit = |name| self.listener_int_value(&listener.name, name).unwrap_or(i64::MAX);
            (listener.name.as_str(), known::LISTENER_KEYS.map(limit))
        })
    }

    /// What is to be said of the dynamic values that are new since `before`.
    pub fn warnings_since(&self, before: &Self) -> ConfigWarnings {
        let mut notices = ConfigWarnings::default();
        let names = self.layers.per_broker.keys().chain(self.layers.cluster.keys());
        for name in names.filter(|name| self.raw_value(name) != before.raw_value(name)) {
            notices.add_unless_honoured(name, known::broker_key(name));
        }
        notices
    }

    /// Whether someone, not Ottla, has set `name`.
    pub fn is_explicit(&self, name: &str) -> bool {
        self.layers.is_explicit(name)
    }

    /// Checks what AlterConfigs and IncrementalAlterConfigs would make of one level: `values` are
    /// all of that level after the change, those of the other level stay.
    ///
    /// # Errors
    /// [`ConfigError`] with Kafka's text; Kafka answers INVALID_REQUEST.
    pub fn check_dynamic(
        &self,
        level: DynamicScope,
        values: &ConfigMap,
    ) -> Result<(), ConfigError> {
        dynamic::check(level, values)?;
        let mut layers = self.layers.clone();
        let before = std::mem::replace(layers.dynamic_mut(level), Arc::new(values.clone()));
        dynamic::check_duplicates(&before, values)?;
        let after = Self::from_layers(layers).map_err(dynamic::to_alter_error)?;
        changes::check(self, &after)
    }
}

impl Default for BrokerConfig {
    /// What Ottla is without any setting.
    fn default() -> Self {
        let mut statics = StaticConfig::default();
        statics.apply_ottla_defaults();
        match Self::from_statics(statics) {
            Ok(config) => config,
            Err(error) => crate::common::broken_invariant(
                concat!(file!(), ":", line!()),
                "the defaults are a configuration",
                &error.to_string(),
            ),
        }
    }
}

//! What DescribeConfigs says of topics, groups and brokers. Source: answers of Apache Kafka 4.4.

use super::ConfigMap;
use super::broker::BrokerConfig;
use super::group;
use super::key::{ConfigKey, ConfigType, ConfigValue};
use super::known;
use super::table::RawConfig;
use super::topic::TopicConfig;

/// Where a described value comes from; the number is `config_source` on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigSource {
    DynamicTopic = 1,
    DynamicBroker = 2,
    DynamicDefaultBroker = 3,
    StaticBroker = 4,
    Default = 5,
    DynamicGroup = 8,
}

/// A value that stands, or would stand without the ones before it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSynonym {
    pub name: String,
    /// `None`: null, as for what is sensitive.
    pub value: Option<String>,
    pub source: ConfigSource,
}

/// One entry of a DescribeConfigs answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    pub name: String,
    pub value: Option<String>,
    pub source: ConfigSource,
    /// `None`: the key is unknown.
    pub config_type: Option<ConfigType>,
    pub is_read_only: bool,
    pub is_sensitive: bool,
    /// Strongest first.
    pub synonyms: Vec<ConfigSynonym>,
    pub doc: Option<&'static str>,
}

/// Keys that stand for each other, strongest first. Every other key stands for itself.
const SYNONYM_CHAINS: &[&[&str]] = &[
    &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
    &["log.roll.ms", "log.roll.hours"],
    &["log.roll.jitter.ms", "log.roll.jitter.hours"],
    &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"],
];

fn synonym_chain(name: &str) -> Vec<&str> {
    if let Some(chain) = SYNONYM_CHAINS.iter().find(|chain| chain.contains(&name)) {
        return chain.to_vec();
    }
    match known::strip_listener_prefix(name) {
        plain if plain == name => vec![name],
        plain => vec![name, plain],
    }
}

/// The row of a topic or a group: the first synonym is where its value comes from.
fn alterable_entry(
    key: &ConfigKey,
    value: Option<String>,
    synonyms: Vec<ConfigSynonym>,
) -> ConfigEntry {
    ConfigEntry {
        name: key.name.to_owned(),
        value,
        source: synonyms.first().map_or(ConfigSource::Default, |synonym| synonym.source),
        config_type: Some(key.config_type),
        is_read_only: false,
        is_sensitive: key.is_sensitive(),
        synonyms,
        doc: Some(key.doc.trim()),
    }
}

impl BrokerConfig {
    /// The rows of a topic with the values `overrides` of its own: a wrong one is shown as it is
    /// stored, so that it can be corrected, one that nobody knows is not, as in Kafka.
    /// - `names`: those asked for; empty: all.
    pub fn describe_topic(&self, overrides: &ConfigMap, names: &[&str]) -> Vec<ConfigEntry> {
        let shown = TopicConfig::KEYS.iter().filter(|key| {
            let is_asked = names.is_empty() || names.contains(&key.name);
            is_asked && (!key.is_internal || overrides.contains_key(key.name))
        });
        shown.map(|key| self.topic_entry(key, overrides)).collect()
    }

    fn topic_entry(&self, key: &ConfigKey, overrides: &ConfigMap) -> ConfigEntry {
        let mut synonyms = Vec::new();
        let own = overrides.get(key.name).map(|text| canonical_value(key, text));
        if let Some(value) = &own {
            synonyms.push(ConfigSynonym {
                name: key.name.to_owned(),
                value: Some(value.clone()),
                source: ConfigSource::DynamicTopic,
            });
        }
        if let Some(first) = key.broker_synonym {
            synonyms.extend(self.synonyms(first));
        }
        let inherited = || match (self.topic_defaults.derived(key.name), key.broker_synonym) {
            (Some(number), _) => Some(number.to_string()),
            (None, Some(broker)) => {
                let text = self.layers.raw_value(broker).or(key.default_text());
                text.map(|text| canonical_value(key, text))
            }
            (None, None) => key.default_text().map(|text| canonical_value(key, text)),
        };
        alterable_entry(key, own.or_else(inherited), synonyms)
    }

    /// The rows of a group, which need not exist, with the values `own`.
    /// - `names`: those asked for; empty: all.
    pub fn describe_group(&self, own: &ConfigMap, names: &[&str]) -> Vec<ConfigEntry> {
        let is_set = |key: &ConfigKey| {
            own.contains_key(key.name)
                || key.broker_synonym.is_some_and(|name| self.is_explicit(name))
        };
        let shown = group::KEYS.iter().filter(|key| {
            let is_asked = names.is_empty() || names.contains(&key.name);
            is_asked && (!key.is_internal || is_set(key))
        });
        shown.map(|key| self.group_entry(key, own)).collect()
    }

    fn group_entry(&self, key: &ConfigKey, own: &ConfigMap) -> ConfigEntry {
        // Kafka has no typed values of internal keys at hand.
        let as_shown =
            |text: &String| if key.is_internal { text.clone() } else { canonical_value(key, text) };
        let own = own.get(key.name).map(as_shown);
        let one = |value: String, source| ConfigSynonym {
            name: key.name.to_owned(),
            value: Some(value),
            source,
        };
        let mut synonyms = Vec::new();
        synonyms.extend(own.clone().map(|value| one(value, ConfigSource::DynamicGroup)));
        let default = key.default_text().map(str::to_owned);
        match key.broker_synonym {
            Some(name) => synonyms.extend(self.synonyms(name)),
            None => synonyms.extend(default.clone().map(|it| one(it, ConfigSource::Default))),
        }
        let inherited = || match self.broker_value(key.broker_synonym?)? {
            // `streams.assignor.name`: the first of the broker's assignors.
            ConfigValue::List(names) if key.config_type == ConfigType::String => {
                names.into_iter().next()
            }
            value => Some(value.render()),
        };
        alterable_entry(key, own.or_else(inherited).or(default), synonyms)
    }

    /// The rows of this broker: every key of Kafka, and whatever else is set.
    /// - `names`: those asked for; empty: all.
    pub fn describe_broker(&self, names: &[&str]) -> Vec<ConfigEntry> {
        let layers = &self.layers;
        let is_own = |name: &str| name.starts_with("ottla.");
        let mut shown: Vec<&str> = known::broker_keys()
            .filter(|key| !key.is_internal && !is_own(key.name))
            .map(|key| key.name)
            .chain(layers.per_broker.keys().chain(layers.cluster.keys()).map(String::as_str))
            .chain(layers.statics.iter().map(|(name, _, _)| name))
            .filter(|name| names.is_empty() || names.contains(name))
            .collect();
        shown.sort_unstable();
        shown.dedup();
        shown.into_iter().map(|name| self.broker_entry(name)).collect()
    }

    fn broker_entry(&self, name: &str) -> ConfigEntry {
        let key = known::broker_key(name);
        let synonyms = self.synonyms(name);
        let text = self.layers.raw_value(name).or(key.and_then(ConfigKey::default_text));
        ConfigEntry {
            name: name.to_owned(),
            value: text.and_then(|text| visible_value(key, text)),
            source: synonyms.first().map_or(ConfigSource::Default, |synonym| synonym.source),
            config_type: key.map(|key| key.config_type),
            is_read_only: key.is_none_or(|key| key.name != name || !key.is_dynamic()),
            is_sensitive: key.is_none_or(ConfigKey::is_sensitive),
            synonyms,
            doc: key.map(|key| key.doc.trim()),
        }
    }

    /// The values of `name` and of the keys that stand in for it, by source; nothing before the
    /// first value of `name` itself.
    fn synonyms(&self, name: &str) -> Vec<ConfigSynonym> {
        let layers = &self.layers;
        let chain = synonym_chain(name);
        let mut synonyms = Vec::new();
        let own = |name: &str| layers.per_broker.get(name).cloned();
        let cluster = |name: &str| layers.cluster.get(name).cloned();
        let fixed = |name: &str| layers.statics.raw_value(name).map(str::to_owned);
        // A prefixed key has no default: the plain one's follows.
        let default = |name: &str| {
            let key = known::broker_key(name).filter(|key| key.name == name)?;
            key.default_text().filter(|_| !known::THROTTLE_KEYS.contains(&name)).map(str::to_owned)
        };
        let mut add = |source: ConfigSource, values: &dyn Fn(&str) -> Option<String>| {
            for name in &chain {
                if let Some(text) = values(name) {
                    let is_open = known::broker_key(name).is_some_and(|key| !key.is_sensitive());
                    // As written: only what stands in the end is in its type's form.
                    let value = is_open.then_some(text);
                    synonyms.push(ConfigSynonym { name: (*name).to_owned(), value, source });
                }
            }
        };
        add(ConfigSource::DynamicBroker, &own);
        add(ConfigSource::DynamicDefaultBroker, &cluster);
        add(ConfigSource::StaticBroker, &fixed);
        add(ConfigSource::Default, &default);
        let first = synonyms.iter().position(|synonym| synonym.name == name);
        synonyms.split_off(first.unwrap_or(synonyms.len()))
    }
}

/// The rows of the resource with the empty name: the dynamic values for all brokers.
/// - `names`: those asked for; empty: all.
pub fn describe_cluster_default(cluster: &ConfigMap, names: &[&str]) -> Vec<ConfigEntry> {
    let asked =
        cluster.iter().filter(|(name, _)| names.is_empty() || names.contains(&name.as_str()));
    let source = ConfigSource::DynamicDefaultBroker;
    asked
        .map(|(name, text)| {
            let key = known::broker_key(name);
            let value = visible_value(key, text);
            ConfigEntry {
                name: name.clone(),
                value: value.clone(),
                source,
                config_type: key.map(|key| key.config_type),
                is_read_only: key.is_none_or(|key| key.name != name || !key.is_dynamic()),
                is_sensitive: key.is_none_or(ConfigKey::is_sensitive),
                synonyms: vec![ConfigSynonym { name: name.clone(), value, source }],
                doc: key.map(|key| key.doc.trim()),
            }
        })
        .collect()
}

/// A value as it may be shown: not at all where it is, or may be, a secret.
fn visible_value(key: Option<&ConfigKey>, text: &str) -> Option<String> {
    let key = key.filter(|key| !key.is_sensitive())?;
    Some(canonical_value(key, text))
}

/// `text` in its type's own form; what does not parse is shown as it is.
fn canonical_value(key: &ConfigKey, text: &str) -> String {
    key.parse(text).map_or_else(|_| text.to_owned(), |parsed| parsed.render())
}

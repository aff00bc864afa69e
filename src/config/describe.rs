//! Builds the DescribeConfigs entries of every type of resource. The behaviour follows recorded
//! responses of Apache Kafka 4.4. Also names the static values that stored ones override.

use super::ConfigMap;
use crate::describe_order::{
    BROKER_BUCKETS, GROUP_BUCKETS, SUBSCRIPTION_BUCKETS, TOPIC_BUCKETS, position,
};
use crate::keys::broker::BrokerConfig;
use crate::keys::group;
use crate::keys::key::{ConfigKey, ConfigType, ConfigValue};
use crate::keys::known;
use crate::keys::subscription;
use crate::keys::table::RawConfig;
use crate::keys::topic::TopicConfig;
use crate::static_config::ConfigOrigin;
use ottla_base::common::{CompactSort, hide_in_value, java_hash, sort_in_hash_order};

/// Where a value comes from. The discriminant is `config_source` on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigSource {
    DynamicTopic = 1,
    DynamicBroker = 2,
    DynamicDefaultBroker = 3,
    StaticBroker = 4,
    Default = 5,
    DynamicClientMetrics = 7,
    DynamicGroup = 8,
}

/// A candidate for an entry's value. It applies unless a synonym of higher precedence exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSynonym {
    pub name: String,
    /// `None` is sent as null, for example for a sensitive value.
    pub value: Option<String>,
    pub source: ConfigSource,
}

/// One entry of a DescribeConfigs response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    pub name: String,
    pub value: Option<String>,
    pub source: ConfigSource,
    /// `None` if the key is unknown.
    pub config_type: Option<ConfigType>,
    pub is_read_only: bool,
    pub is_sensitive: bool,
    /// The synonyms in descending order of precedence.
    pub synonyms: Vec<ConfigSynonym>,
    pub doc: Option<&'static str>,
}

impl ConfigEntry {
    /// Shows `value` for the key `name`, as a default that depends on the cluster.
    pub fn show_default(entries: &mut [Self], name: &str, value: impl ToString) {
        let Some(entry) = entries.iter_mut().find(|it| it.name == name) else { return };
        let (value, source) = (Some(value.to_string()), ConfigSource::Default);
        entry.synonyms =
            vec![ConfigSynonym { name: name.to_owned(), value: value.clone(), source }];
        entry.value = value;
        entry.source = source;
    }
}

/// Keys that are synonyms of each other, in descending order of precedence.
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
        unprefixed if unprefixed == name => vec![name],
        unprefixed => vec![name, unprefixed],
    }
}

/// Builds the entry of a key that is not a broker's. Its source is that of the first synonym.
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

fn in_order<'a>(
    keys: impl Iterator<Item = &'a ConfigKey>,
    buckets: usize,
) -> impl Iterator<Item = &'a ConfigKey> {
    let mut keys: Vec<_> = keys.collect();
    keys.compact_sort_by_key(|key| position(key.name, !key.is_internal, buckets));
    keys.into_iter()
}

impl BrokerConfig {
    /// Describes the keys in `names`, or all keys if it is empty, for a topic with `overrides`.
    ///
    /// As in Kafka, an invalid value is returned as stored, so that it can be corrected, and an
    /// unknown key is omitted.
    pub fn describe_topic(&self, overrides: &ConfigMap, names: &[&str]) -> Vec<ConfigEntry> {
        let dialect = self.topic_defaults.dialect;
        let visible = TopicConfig::KEYS.iter().chain(dialect.own_keys()).filter(|key| {
            let is_requested = names.is_empty() || names.contains(&key.name);
            is_requested && (!key.is_internal || overrides.contains_key(key.name))
        });
        in_order(visible, TOPIC_BUCKETS)
            .map(|key| self.topic_entry(&dialect.adapt(key), overrides))
            .collect()
    }

    fn topic_entry(&self, key: &ConfigKey, overrides: &ConfigMap) -> ConfigEntry {
        let mut synonyms = Vec::new();
        let override_value = overrides.get(key.name).map(|text| canonical_value(key, text));
        if let Some(value) = &override_value {
            synonyms.push(ConfigSynonym {
                name: key.name.to_owned(),
                value: Some(value.clone()),
                source: ConfigSource::DynamicTopic,
            });
        }
        if let Some(broker_key) = key.broker_synonym {
            synonyms.extend(self.synonyms(broker_key));
        }
        let inherited = || match (self.topic_defaults.derived_value(key.name), key.broker_synonym) {
            (Some(number), _) => Some(number.to_string()),
            (None, Some(broker)) => {
                let text = self.layers.raw_value(broker).or(key.default_text());
                text.map(|text| canonical_value(key, text))
            }
            (None, None) => key.default_text().map(|text| canonical_value(key, text)),
        };
        alterable_entry(key, override_value.or_else(inherited), synonyms)
    }

    /// Describes the keys in `names`, or all keys if it is empty, for a group with `overrides`. The
    /// group need not exist.
    pub fn describe_group(&self, overrides: &ConfigMap, names: &[&str]) -> Vec<ConfigEntry> {
        let is_set = |key: &ConfigKey| {
            overrides.contains_key(key.name)
                || key.broker_synonym.is_some_and(|name| self.is_explicit(name))
        };
        let visible = group::KEYS.iter().filter(|key| {
            let is_requested = names.is_empty() || names.contains(&key.name);
            is_requested && (!key.is_internal || is_set(key))
        });
        in_order(visible, GROUP_BUCKETS).map(|key| self.group_entry(key, overrides)).collect()
    }

    fn group_entry(&self, key: &ConfigKey, overrides: &ConfigMap) -> ConfigEntry {
        // Kafka has no parsed values for internal keys, so it returns them verbatim.
        let normalize =
            |text: &String| if key.is_internal { text.clone() } else { canonical_value(key, text) };
        let override_value = overrides.get(key.name).map(normalize);
        let synonym = |value: String, source| ConfigSynonym {
            name: key.name.to_owned(),
            value: Some(value),
            source,
        };
        let mut synonyms = Vec::new();
        synonyms
            .extend(override_value.clone().map(|value| synonym(value, ConfigSource::DynamicGroup)));
        let default = key.default_text().map(str::to_owned);
        match key.broker_synonym {
            Some(name) => synonyms.extend(self.synonyms(name)),
            None => {
                synonyms.extend(default.clone().map(|text| synonym(text, ConfigSource::Default)))
            }
        }
        let inherited = || match self.broker_value(key.broker_synonym?)? {
            // `streams.assignor.name` defaults to the first of the broker's assignors.
            ConfigValue::List(names) if key.config_type == ConfigType::String => {
                names.into_iter().next()
            }
            value => Some(value.render()),
        };
        alterable_entry(key, override_value.or_else(inherited).or(default), synonyms)
    }

    /// Describes this broker's keys in `names`. If that is empty, describes all of Kafka's public
    /// keys and any other key that is set.
    pub fn describe_broker(&self, names: &[&str]) -> Vec<ConfigEntry> {
        let layers = &self.layers;
        let is_public = |key: &ConfigKey| !key.is_internal && !key.name.starts_with("ottla.");
        let mut visible: Vec<&str> = known::broker_keys()
            .filter(|key| is_public(key))
            .map(|key| key.name)
            .chain(layers.per_broker.keys().chain(layers.cluster.keys()).map(String::as_str))
            .chain(layers.statics.iter().map(|(name, _, _)| name))
            .filter(|name| names.is_empty() || names.contains(name))
            .collect();
        visible.compact_sort_by_key(|name| {
            let key = known::described_key(name).filter(|key| key.name == *name);
            position(name, key.is_some_and(is_public), BROKER_BUCKETS)
        });
        visible.dedup();
        let entry = |name| {
            let default = known::described_key(name).and_then(|key| self.default_text(key));
            broker_entry(name, layers.raw_value(name).or(default), self.synonyms(name))
        };
        visible.into_iter().map(entry).collect()
    }

    fn default_text(&self, key: &ConfigKey) -> Option<&'static str> {
        self.topic_defaults.dialect.adapt(key).default_text()
    }

    /// The values of `name` and its synonyms, ordered by source. The list starts at the first value
    /// of `name` itself.
    fn synonyms(&self, name: &str) -> Vec<ConfigSynonym> {
        let layers = &self.layers;
        let chain = synonym_chain(name);
        let mut synonyms = Vec::new();
        // A listener-prefixed key has no default of its own; the unprefixed key supplies it.
        let default = |name: &str| {
            let key = known::described_key(name).filter(|key| key.name == name)?;
            self.default_text(key)
                .filter(|_| !known::THROTTLE_KEYS.contains(&name))
                .map(str::to_owned)
        };
        let mut add = |source: ConfigSource, values: &dyn Fn(&str) -> Option<String>| {
            for name in &chain {
                if let Some(text) = values(name) {
                    let key = known::described_key(name);
                    let is_visible = key.is_some_and(|key| !key.is_sensitive());
                    // Synonyms are returned verbatim. Only the entry's value is normalized.
                    let value = is_visible.then_some(text);
                    synonyms.push(ConfigSynonym { name: (*name).to_owned(), value, source });
                }
            }
        };
        add(ConfigSource::DynamicBroker, &|name| layers.per_broker.get(name).cloned());
        add(ConfigSource::DynamicDefaultBroker, &|name| layers.cluster.get(name).cloned());
        add(ConfigSource::StaticBroker, &|name| layers.statics.raw_value(name).map(str::to_owned));
        add(ConfigSource::Default, &default);
        let first = synonyms.iter().position(|synonym| synonym.name == name);
        synonyms.split_off(first.unwrap_or(synonyms.len()))
    }
}

/// Describes the cluster-wide dynamic values (the broker resource with an empty name). A non-empty
/// `names` restricts the result to those keys.
pub fn describe_cluster_default(cluster: &ConfigMap, names: &[&str]) -> Vec<ConfigEntry> {
    let mut all: Vec<_> = cluster.iter().collect();
    sort_in_hash_order(&mut all, |(name, _)| java_hash(name));
    let requested =
        all.into_iter().filter(|(name, _)| names.is_empty() || names.contains(&name.as_str()));
    let source = ConfigSource::DynamicDefaultBroker;
    let entry = |(name, text): (&String, &String)| {
        let value = visible_value(known::described_key(name), text);
        broker_entry(name, Some(text), vec![ConfigSynonym { name: name.clone(), value, source }])
    };
    requested.map(entry).collect()
}

/// Describes the keys in `names`, or all keys if it is empty, for a subscription to clients' metrics.
pub fn describe_subscription(settings: &ConfigMap, names: &[&str]) -> Vec<ConfigEntry> {
    let keys = subscription::KEYS.iter().filter(|it| names.is_empty() || names.contains(&it.name));
    let entry = |key: &ConfigKey| {
        let value = settings.get(key.name).map(|text| canonical_value(key, text));
        let source = ConfigSource::DynamicClientMetrics;
        let synonym = ConfigSynonym { name: key.name.to_owned(), value: value.clone(), source };
        let synonyms = Vec::from_iter(value.is_some().then_some(synonym));
        alterable_entry(key, value.or(key.default_text().map(str::to_owned)), synonyms)
    };
    in_order(keys, SUBSCRIPTION_BUCKETS).map(entry).collect()
}

fn broker_entry(name: &str, text: Option<&str>, synonyms: Vec<ConfigSynonym>) -> ConfigEntry {
    let key = known::described_key(name);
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

/// The value that clients may see, or `None` if the key is sensitive or unknown.
fn visible_value(key: Option<&ConfigKey>, text: &str) -> Option<String> {
    let key = key.filter(|key| !key.is_sensitive())?;
    Some(canonical_value(key, text))
}

/// Normalizes `text` for the key's type. Text that does not parse is returned unchanged.
fn canonical_value(key: &ConfigKey, text: &str) -> String {
    key.parse(text).map_or_else(|_| text.to_owned(), |parsed| parsed.render())
}

impl BrokerConfig {
    /// A sentence for each value of the operator that has no effect because a different one is
    /// stored in the metadata log. None of them shows a value that may be a secret. The stored value of
    /// the key `derived` is about to follow the operator's.
    pub fn describe_overridden(&self, derived: Option<&str>) -> Vec<String> {
        let statics = &self.layers.statics;
        let explicit =
            statics.iter().filter(|(name, ..)| statics.is_explicit(name) && derived != Some(name));
        explicit
            .filter_map(|(name, text, origin)| self.describe_override(name, text, origin))
            .collect()
    }

    fn describe_override(&self, name: &str, text: &str, origin: &ConfigOrigin) -> Option<String> {
        let chain = synonym_chain(name);
        let own_rank = chain.iter().position(|synonym| *synonym == name)?;
        let (stored_name, stored, entity) =
            chain[..=own_rank].iter().find_map(|synonym| {
                match self.layers.per_broker.get(*synonym) {
                    Some(stored) => {
                        Some((*synonym, stored, format!("-name {}", self.node.node_id)))
                    }
                    None => {
                        Some((*synonym, self.layers.cluster.get(*synonym)?, "-default".to_owned()))
                    }
                }
            })?;
        let parse = |text| known::broker_key(name).and_then(|key| key.parse(text).ok());
        let is_equal = stored == text || parse(text).is_some_and(|it| Some(it) == parse(stored));
        if stored_name == name && is_equal {
            return None;
        }
        let is_secret = known::may_be_secret(name)
            || [text, stored].iter().any(|value| hide_in_value(value) != *value);
        // The origin of an argument repeats its value.
        let (place, value) = match is_secret {
            true => (String::new(), "[hidden]".to_owned()),
            false => (format!(" ({origin})"), stored.escape_debug().to_string()),
        };
        Some(format!(
            "`{name}`{place} has no effect, because the cluster stores `{stored_name}={value}`; \
             change that with `kafka-configs --entity-type brokers --entity{entity} --alter`"
        ))
    }
}

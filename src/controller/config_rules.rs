//! Implements [`ConfigRules`] with the key tables of the `config` crate.

use std::sync::{Arc, Mutex};

use super::config::{ConfigRules, ProposedConfigs};
use super::error::{ControllerError, InvalidConfigError, InvalidRequestError};
use ottla_base::common::{BrokerId, CompactSort, IntoBTree, lock};
use ottla_config::{
    BrokerConfig, ConfigEntry, ConfigError, ConfigMap, ConfigType, DynamicScope, TopicConfig,
    broker_key, topic, validate_group_setting,
};
use ottla_metadata::{
    ConfigResource, ConfigResourceType, Configs, Image, SCHEMAS_TOPIC, is_internal_topic,
};
use ottla_security::client_metrics::{Subscription, SubscriptionError};

/// Validates configs against this node's configuration, as Kafka's controller does.
pub struct KafkaConfigRules {
    node_id: BrokerId,
    /// Dynamic values are not included; they come from the image.
    static_config: BrokerConfig,
    /// The last result of [`Self::effective_config`], cached because dynamic values rarely change.
    cache: Mutex<Option<CachedConfig>>,
}

/// An effective configuration and the dynamic values that it was built from.
struct CachedConfig {
    cluster_overrides: Option<Arc<Configs>>,
    broker_overrides: Option<Arc<Configs>>,
    config: Arc<BrokerConfig>,
}

fn is_same_arc(a: &Option<Arc<Configs>>, b: Option<&Arc<Configs>>) -> bool {
    a.as_ref().map(Arc::as_ptr) == b.map(Arc::as_ptr)
}

fn dynamic_scope(broker: &ConfigResource) -> DynamicScope {
    if broker.name.is_empty() { DynamicScope::Cluster } else { DynamicScope::Broker }
}

/// Whether a stored setting is valid in isolation.
fn is_valid_setting(
    resource: &ConfigResource,
    name: &str,
    value: &str,
    defaults: &TopicConfig,
) -> bool {
    let TopicConfig { dialect, has_remote_store, .. } = *defaults;
    match resource.kind {
        ConfigResourceType::Topic => {
            let plain = TopicConfig { has_remote_store, ..TopicConfig::default() };
            plain.with_overrides([(name, value)]).is_ok()
        }
        ConfigResourceType::Broker => {
            dynamic_scope(resource).check_stored_value(name, value, dialect).is_ok()
        }
        ConfigResourceType::Group => validate_group_setting(name, value).is_ok(),
        ConfigResourceType::ClientMetrics => {
            Subscription::parse(&[(name.to_owned(), value.to_owned())].into()).is_ok()
        }
        ConfigResourceType::BrokerLogger => true,
    }
}

fn validate_subscription(settings: &ConfigMap) -> Result<(), ControllerError> {
    Subscription::parse(settings).map(drop).map_err(|error| match error {
        SubscriptionError::UnknownKey(_) | SubscriptionError::Interval(_) => {
            InvalidRequestError::Subscription(error.to_string()).into()
        }
        SubscriptionError::Pattern(_) | SubscriptionError::Value(_) => {
            InvalidConfigError::Value(error.to_string()).into()
        }
    })
}

impl KafkaConfigRules {
    /// `config` is the static configuration, without dynamic values.
    pub fn new(config: BrokerConfig) -> Self {
        Self {
            node_id: BrokerId(config.node.node_id),
            static_config: config,
            cache: Mutex::default(),
        }
    }

    fn effective_config(&self, image: &Image) -> Arc<BrokerConfig> {
        let cluster = image.configs(&ConfigResource::all_brokers());
        let broker = image.configs(&ConfigResource::broker(self.node_id));
        let mut cache = lock(&self.cache);
        if let Some(cache) = &*cache
            && is_same_arc(&cache.cluster_overrides, cluster)
            && is_same_arc(&cache.broker_overrides, broker)
        {
            return cache.config.clone();
        }
        let values = |configs: Option<&Arc<Configs>>| configs.cloned().unwrap_or_default();
        // Invalid values are ignored here; they were reported when they entered the image.
        let config = Arc::new(self.static_config.with_dynamic(&values(cluster), &values(broker)).0);
        *cache = Some(CachedConfig {
            cluster_overrides: cluster.cloned(),
            broker_overrides: broker.cloned(),
            config: config.clone(),
        });
        config
    }

    fn validate_topic(
        &self,
        image: &Image,
        topic: &str,
        settings: &ConfigMap,
    ) -> Result<(), ConfigError> {
        for name in settings.keys() {
            self.static_config.topic_defaults.dialect.topic_key(name)?;
        }
        let config = TopicConfig::resolve(&self.effective_config(image).topic_defaults, settings)?;
        // Their state must load while the store is away.
        if config.remote_storage_enable && (is_internal_topic(topic) || topic == SCHEMAS_TOPIC) {
            let reason = format!("Topic {topic} cannot be configured with remote log storage.");
            return Err(ConfigError::Rule { reason, hint: None });
        }
        if config.has_remote_store && image.is_tiered(topic) {
            config.check_after_tiering()?;
        }
        Ok(())
    }

    /// Looks up a key that has the same name for topics and brokers: first in the topic's
    /// overrides, then in this broker's, then in the cluster's.
    fn dynamic_value<'a>(
        &self,
        image: &'a Image,
        overrides: Option<&'a Configs>,
        key: &str,
    ) -> Option<&'a str> {
        let lookup = |resource| image.configs(&resource)?.get(key);
        overrides
            .and_then(|overrides| overrides.get(key))
            .or_else(|| lookup(ConfigResource::broker(self.node_id)))
            .or_else(|| lookup(ConfigResource::all_brokers()))
            .map(String::as_str)
    }
}

impl ConfigRules for KafkaConfigRules {
    fn list_default(&self, kind: ConfigResourceType, name: &str) -> Option<String> {
        let (key, entries) = match kind {
            ConfigResourceType::Topic => {
                (topic::key(name)?, self.static_config.describe_topic(&ConfigMap::new(), &[name]))
            }
            ConfigResourceType::Broker => {
                (broker_key(name)?, self.static_config.describe_broker(&[name]))
            }
            ConfigResourceType::BrokerLogger
            | ConfigResourceType::ClientMetrics
            | ConfigResourceType::Group => {
                return None;
            }
        };
        let value = entries.into_iter().next().and_then(|entry| entry.value);
        let default = || key.default_text().unwrap_or_default().to_owned();
        (key.config_type == ConfigType::List).then(|| value.unwrap_or_else(default))
    }

    fn validate(
        &self,
        resource: &ConfigResource,
        proposed: &ProposedConfigs<'_>,
    ) -> Result<(), ControllerError> {
        // A request may have 100 000 keys. Searching their list for each would take minutes.
        let set_keys = proposed.set_keys.iter().into_btree_set();
        let defaults = &self.static_config.topic_defaults;
        let dialect = defaults.dialect;
        // An invalid setting written by another version must not block unrelated changes.
        let is_checked = |(name, value): &(&String, &String)| {
            set_keys.contains(name) || is_valid_setting(resource, name, value, defaults)
        };
        let settings = proposed.settings.iter().filter(is_checked);
        let settings: ConfigMap =
            settings.map(|(name, value)| (name.clone(), value.clone())).into_btree_map();
        match resource.kind {
            ConfigResourceType::Topic => self
                .validate_topic(proposed.image, &resource.name, &settings)
                .map_err(|error| InvalidConfigError::Value(error.to_string()).into()),
            ConfigResourceType::Broker => {
                let scope = dynamic_scope(resource);
                let checked = if proposed.is_for_other_node {
                    settings
                        .iter()
                        .try_for_each(|(key, value)| scope.check_stored_value(key, value, dialect))
                } else {
                    self.effective_config(proposed.image).check_dynamic(scope, &settings)
                };
                checked.map_err(|error| InvalidRequestError::BrokerConfig(error.to_string()).into())
            }
            ConfigResourceType::ClientMetrics => validate_subscription(&settings),
            ConfigResourceType::Group => self
                .effective_config(proposed.image)
                .check_group(&settings)
                .map_err(|error| InvalidConfigError::Value(error.to_string()).into()),
            // Logger resources are rejected before validation.
            ConfigResourceType::BrokerLogger => Ok(()),
        }
    }

    fn describe_topic(&self, image: &Image, overrides: &Configs) -> Vec<ConfigEntry> {
        let mut entries = self.effective_config(image).describe_topic(overrides, &[]);
        // Unlike DescribeConfigs, Kafka's CreateTopics sorts them.
        entries.compact_sort_by(|left, right| left.name.cmp(&right.name));
        entries
    }

    fn min_insync_replicas(&self, image: &Image) -> usize {
        let value = self
            .dynamic_value(image, None, "min.insync.replicas")
            .and_then(|text| text.trim().parse().ok());
        value.unwrap_or_else(|| {
            self.static_config.topic_defaults.min_insync_replicas.max(1) as usize
        })
    }

    fn is_unclean_election_enabled(&self, image: &Image, overrides: Option<&Configs>) -> bool {
        let value = self.dynamic_value(image, overrides, "unclean.leader.election.enable");
        value.map_or(self.static_config.topic_defaults.unclean_leader_election_enable, |text| {
            text.trim().eq_ignore_ascii_case("true")
        })
    }
}

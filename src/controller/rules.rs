//! The config room's tables as the controller's [`ConfigRules`].

use std::sync::{Arc, Mutex, PoisonError};

use super::error::{ControllerError, InvalidConfigError, InvalidRequestError};
use super::world::{ConfigRules, ProposedConfigs};
use crate::common::BrokerId;
use crate::config::{
    BrokerConfig, ConfigEntry, ConfigError, ConfigMap, ConfigType, DynamicScope, TopicConfig,
    broker_key, topic, validate_group_setting,
};
use crate::metadata::{ConfigResource, ConfigResourceType, Configs, Image};

/// Judges by the configuration of this node, as Kafka's controller does by its own.
pub struct KafkaConfigRules {
    node_id: BrokerId,
    /// Static values only: dynamic ones come from the image.
    static_config: BrokerConfig,
    /// What [`KafkaRules::now`] made last, since dynamic values seldom change.
    cache: Mutex<Option<CachedConfig>>,
}

/// A configuration with the dynamic values it was made of.
struct CachedConfig {
    cluster_overrides: Option<Arc<Configs>>,
    broker_overrides: Option<Arc<Configs>>,
    config: Arc<BrokerConfig>,
}

fn is_same_arc(a: &Option<Arc<Configs>>, b: Option<&Arc<Configs>>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) => Arc::ptr_eq(a, b),
        (None, None) => true,
        _ => false,
    }
}

fn config_level(broker: &ConfigResource) -> DynamicScope {
    if broker.name.is_empty() { DynamicScope::Cluster } else { DynamicScope::Broker }
}

/// Whether a stored setting is right by itself.
fn is_valid_setting(resource: &ConfigResource, name: &str, value: &str) -> bool {
    match resource.kind {
        ConfigResourceType::Topic => TopicConfig::default().with_overrides([(name, value)]).is_ok(),
        ConfigResourceType::Broker => {
            config_level(resource).check_stored_value(name, value).is_ok()
        }
        ConfigResourceType::Group => validate_group_setting(name, value).is_ok(),
        ConfigResourceType::ClientMetrics | ConfigResourceType::BrokerLogger => true,
    }
}

impl KafkaConfigRules {
    /// `config`: as read at the start, without dynamic values.
    pub fn new(config: BrokerConfig) -> Self {
        Self {
            node_id: BrokerId(config.node.node_id),
            static_config: config,
            cache: Mutex::default(),
        }
    }

    fn effective_config(&self, image: &Image) -> Arc<BrokerConfig> {
        let (all, one) = (ConfigResource::all_brokers(), ConfigResource::broker(self.node_id));
        let (cluster, own) = (image.configs(&all), image.configs(&one));
        let mut last = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(last) = &*last
            && is_same_arc(&last.cluster_overrides, cluster)
            && is_same_arc(&last.broker_overrides, own)
        {
            return last.config.clone();
        }
        let none = ConfigMap::new();
        let values = |of: Option<&Arc<Configs>>| of.map_or(none.clone(), |of| (**of).clone());
        // What is refused here was told when it came into the image.
        let config = Arc::new(self.static_config.with_dynamic(&values(cluster), &values(own)).0);
        let (cluster, own) = (cluster.cloned(), own.cloned());
        *last = Some(CachedConfig {
            cluster_overrides: cluster,
            broker_overrides: own,
            config: config.clone(),
        });
        config
    }

    fn validate_topic(&self, image: &Image, settings: &ConfigMap) -> Result<(), ConfigError> {
        for name in settings.keys().filter(|name| topic::key(name).is_none()) {
            topic::validate(name, "")?;
        }
        TopicConfig::resolve(&self.effective_config(image).topic_defaults, settings).map(|_| ())
    }

    /// The value of a key that brokers and topics share a name for, the topic's own first.
    fn dynamic_value<'a>(
        &self,
        image: &'a Image,
        own: Option<&'a Configs>,
        key: &str,
    ) -> Option<&'a str> {
        let of = |resource| image.configs(&resource)?.get(key);
        own.and_then(|own| own.get(key))
            .or_else(|| of(ConfigResource::broker(self.node_id)))
            .or_else(|| of(ConfigResource::all_brokers()))
            .map(String::as_str)
    }
}

impl ConfigRules for KafkaConfigRules {
    fn list_default(&self, kind: ConfigResourceType, name: &str) -> Option<String> {
        let (key, rows) = match kind {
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
        let value = rows.into_iter().next().and_then(|row| row.value);
        let default = || key.default_text().unwrap_or_default().to_owned();
        (key.config_type == ConfigType::List).then(|| value.unwrap_or_else(default))
    }

    fn validate(
        &self,
        resource: &ConfigResource,
        proposed: &ProposedConfigs<'_>,
    ) -> Result<(), ControllerError> {
        let first = proposed.set_keys.first();
        // A row that another version wrote must not stand in the way of every change.
        let is_checked = |(name, value): &(&String, &String)| {
            proposed.set_keys.contains(name) || is_valid_setting(resource, name, value)
        };
        let settings = proposed.settings.iter().filter(is_checked);
        let settings: ConfigMap =
            settings.map(|(name, value)| (name.clone(), value.clone())).collect();
        let broker = |level| {
            let checked = self.effective_config(proposed.image).check_dynamic(level, &settings);
            checked.map_err(|error| InvalidRequestError::BrokerConfig(error.to_string()).into())
        };
        match resource.kind {
            ConfigResourceType::Topic => self
                .validate_topic(proposed.image, &settings)
                .map_err(|error| InvalidConfigError::Value(error.to_string()).into()),
            ConfigResourceType::Broker => broker(config_level(resource)),
            // Nothing here reads them yet, so that no key is known.
            ConfigResourceType::ClientMetrics => first.map_or(Ok(()), |key| {
                let text = format!("Unknown client metrics configuration: {key}");
                Err(InvalidRequestError::BrokerConfig(text).into())
            }),
            ConfigResourceType::Group => self
                .effective_config(proposed.image)
                .check_group(&settings)
                .map_err(|error| InvalidConfigError::Value(error.to_string()).into()),
            // Refused before: there are no loggers of Kafka's names.
            ConfigResourceType::BrokerLogger => Ok(()),
        }
    }

    fn describe_topic(&self, image: &Image, own: &Configs) -> Vec<ConfigEntry> {
        self.effective_config(image).describe_topic(own, &[])
    }

    fn min_insync_replicas(&self, image: &Image, own: Option<&Configs>) -> usize {
        let set = self
            .dynamic_value(image, own, "min.insync.replicas")
            .and_then(|text| text.trim().parse().ok());
        set.unwrap_or_else(|| self.static_config.topic_defaults.min_insync_replicas.max(1) as usize)
    }

    fn is_unclean_election_enabled(&self, image: &Image, own: Option<&Configs>) -> bool {
        let set = self.dynamic_value(image, own, "unclean.leader.election.enable");
        set.map_or(self.static_config.topic_defaults.unclean_leader_election_enable, |text| {
            text.trim().eq_ignore_ascii_case("true")
        })
    }
}

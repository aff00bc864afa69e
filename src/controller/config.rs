//! The controller's own configuration, and the interface through which it validates configs.

use std::sync::Arc;
use std::time::Duration;

use super::bootstrap::supported_features;
use super::config_rules::KafkaConfigRules;
use super::error::ControllerError;
use super::restore_topics::DeletedTopics;
use super::security::TokenConfig;
use ottla_base::common::BrokerId;
use ottla_base::env::LetterCase;
use ottla_config::{BrokerConfig, ConfigEntry};
use ottla_metadata::{ConfigResource, ConfigResourceType, Configs, FeatureRange, Image};

/// The signals of one command that stops several brokers arrive within this time.
const SHUTDOWN_WINDOW: Duration = Duration::from_millis(200);

/// The static settings that the controller's decisions depend on.
pub struct ControllerConfig {
    /// `node.id`.
    pub node_id: BrokerId,
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `default.replication.factor`, if it is set.
    pub default_replication_factor: Option<i32>,
    /// `delete.topic.enable`.
    pub is_deletion_enabled: bool,
    /// `leader.imbalance.check.interval.seconds`, unless `auto.leader.rebalance.enable` is off.
    pub rebalance_interval: Option<Duration>,
    /// Neither of these two settings is given.
    pub returns_leaders_early: bool,
    /// `broker.session.timeout.ms`.
    pub session_timeout: Duration,
    /// How long a broker that asks to shut down waits for others that do so with it.
    pub shutdown_window: Duration,
    /// The broker in this process, if this node is the only voter. Its session cannot expire before
    /// its first heartbeat, so it need not send any.
    pub local_broker: Option<BrokerId>,
    pub features: Vec<FeatureRange>,
    pub tokens: TokenConfig,
    pub rules: Arc<dyn ConfigRules>,
    /// `None` without `--test`.
    pub deleted_topics: Option<Arc<DeletedTopics>>,
    /// That of this node's disks, which the brokers' are likely to resemble.
    pub letter_case: LetterCase,
}

impl ControllerConfig {
    /// `config` is the static configuration; dynamic values come from the image.
    pub fn new(config: &BrokerConfig, local_broker: Option<BrokerId>) -> Self {
        let timeout = config.node.broker_session_timeout;
        let replication = &config.replication;
        let seconds = replication.leader_imbalance_check_interval_seconds.min(i32::MAX.into());
        let interval = Duration::from_secs(seconds as u64);
        Self {
            node_id: BrokerId(config.node.node_id),
            num_partitions: config.topics.num_partitions,
            default_replication_factor: config.own_replication_factor(),
            is_deletion_enabled: config.topics.delete_topic_enable,
            rebalance_interval: replication.auto_leader_rebalance_enable.then_some(interval),
            returns_leaders_early: !config.is_explicit("auto.leader.rebalance.enable")
                && !config.is_explicit("leader.imbalance.check.interval.seconds"),
            session_timeout: timeout,
            shutdown_window: SHUTDOWN_WINDOW,
            local_broker,
            features: supported_features(config),
            tokens: TokenConfig::new(config),
            rules: Arc::new(KafkaConfigRules::new(config.clone())),
            deleted_topics: None,
            letter_case: LetterCase::Significant,
        }
    }

    /// The `default.replication.factor` of this node, or else of the brokers, if any has set it.
    pub(super) fn chosen_replication_factor(&self, image: &Image) -> Option<i32> {
        self.default_replication_factor.or_else(|| image.stated_replication_factor())
    }
}

/// Validates config keys and values, and resolves their defaults.
pub trait ConfigRules: Send + Sync + 'static {
    /// The static default of a key of type LIST, or `None` if the key is unknown or has another
    /// type. Kafka uses its built-in default instead, so in Kafka an APPEND can enable deletion
    /// for a topic that was only compacted.
    fn list_default(&self, kind: ConfigResourceType, key: &str) -> Option<String>;

    /// Validates the settings that `resource` would have after a change.
    ///
    /// # Errors
    /// The first violation, with Kafka's message and error class:
    /// [`Value`](super::InvalidConfigError::Value) for a topic or group,
    /// [`BrokerConfig`](super::InvalidRequestError::BrokerConfig) for a broker.
    fn validate(
        &self,
        resource: &ConfigResource,
        proposed: &ProposedConfigs<'_>,
    ) -> Result<(), ControllerError>;

    /// The effective configs of a topic with `overrides`, ordered by name.
    fn describe_topic(&self, image: &Image, overrides: &Configs) -> Vec<ConfigEntry>;

    /// The `min.insync.replicas` that a topic inherits.
    fn min_insync_replicas(&self, image: &Image) -> usize;

    /// The effective `unclean.leader.election.enable` of a topic with `overrides`.
    fn is_unclean_election_enabled(&self, image: &Image, overrides: Option<&Configs>) -> bool;
}

/// The settings that a resource would have after a change.
#[derive(Debug, Clone, Copy)]
pub struct ProposedConfigs<'a> {
    pub settings: &'a Configs,
    /// The keys that the request sets, in request order.
    pub set_keys: &'a [String],
    pub image: &'a Image,
    /// These are broker settings that need not fit this node's static configuration, so each can
    /// only be checked by itself.
    pub is_for_other_node: bool,
}

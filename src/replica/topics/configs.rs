//! Keeps each topic's effective config in line with the metadata and the broker's defaults.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::lifecycle::ReplicaLifecycle;
use super::topic::Topic;
use crate::partition::flushes_every_append;
use ottla_base::common::lock;
use ottla_config::{BucketUse, IgnoredSetting, TopicConfig};
use ottla_metadata::{
    ConfigResourceType, Image, MetadataDelta, SCHEMAS_TOPIC, TXN_TOPIC, is_internal_topic,
};

/// The state of groups, transactions and schemas is always backed up. A node that only
/// reads a bucket downloads that state, and treats all other topics as tiered ones without a cleanup.
fn settle_bucket_use(config: &mut TopicConfig, topic: &str) {
    let is_state = is_internal_topic(topic) || topic == SCHEMAS_TOPIC;
    match config.bucket_use {
        BucketUse::ReadOnly if !is_state => {
            config.remote_storage_enable = true;
            config.cleanup_policy.delete = false;
            config.cleanup_policy.compact = false;
        }
        BucketUse::ReadOnly => {}
        _ if is_state && config.has_remote_store => config.bucket_use = BucketUse::Backup,
        _ => {}
    }
}

fn is_flushed_by_override(image: &Image, topic: &str) -> bool {
    let value = image.topic_configs(topic).and_then(|it| it.get("flush.messages"));
    value.is_some_and(|it| it.trim().parse().is_ok_and(|count: i64| count <= 1))
}

/// Whether every append to `__transaction_state` is flushed, because a transaction may need that of
/// a follower. A sole broker flushes only for the transactions that have a flushed topic (D52).
fn flushes_txn_state(image: &Image) -> bool {
    let mut topics = image.configs_of(ConfigResourceType::Topic);
    image.has_several_brokers() && topics.any(|(it, _)| is_flushed_by_override(image, &it.name))
}

/// Whether [`flushes_txn_state`] may have changed. This does not look at all topics.
fn affects_txn_flushes(delta: &MetadataDelta) -> bool {
    let is_switched = |topic: &str| {
        is_flushed_by_override(&delta.before, topic) != is_flushed_by_override(&delta.after, topic)
    };
    delta.before.has_several_brokers() != delta.after.has_several_brokers()
        || delta.changed_configs().any(|it| is_switched(&it.name))
}

impl ReplicaLifecycle {
    /// The topics whose config may change with `delta`.
    pub(super) fn reconfigured_topics(&self, delta: &MetadataDelta) -> Vec<Arc<Topic>> {
        let mut topics: Vec<Arc<Topic>> = Vec::new();
        let has_new_origin = delta.before.min_isr_origin() != delta.after.min_isr_origin();
        if self.has_new_defaults.swap(false, Ordering::Relaxed) || has_new_origin {
            topics.extend(self.topics.snapshot().iter().cloned());
        } else {
            for resource in delta.changed_configs() {
                if matches!(resource.kind, ConfigResourceType::Topic) {
                    topics.extend(self.topics.by_name(&resource.name).as_deref().cloned());
                }
            }
            if let Some(name) = delta.after.schemas_topic().xor(delta.before.schemas_topic()) {
                topics.extend(self.topics.by_name(name).as_deref().cloned());
            }
            if affects_txn_flushes(delta) {
                topics.extend(self.topics.by_name(TXN_TOPIC).as_deref().cloned());
            }
        }
        topics.retain(|topic| !topic.is_deleted());
        topics
    }

    /// One delta can change both an ISR and its minimum size. A leader that paired the old one of
    /// either with the new one of the other could commit records that an eligible replica lacks. So
    /// the higher minimum holds until the roles have been applied. Returns the configs that lower it.
    pub(super) fn reconfigure_ahead_of_roles(
        &self,
        topics: &[Arc<Topic>],
        image: &Image,
    ) -> Vec<(Arc<Topic>, TopicConfig)> {
        let mut configs = Vec::new();
        for topic in topics {
            let config = self.resolve_config(&topic.name, image, &topic.config().ignored_settings);
            if !flushes_every_append(&config) {
                lock(&self.flushed_topics).remove(topic.id);
            }
            configs.push(config);
        }
        if !topics.is_empty() {
            self.store_flushed_topics();
        }
        let mut deferred = Vec::new();
        for (topic, mut config) in topics.iter().zip(configs) {
            let old = topic.config();
            let exempts_more = config.has_default_min_isr
                && !old.has_default_min_isr
                && old.min_insync_replicas > 1;
            if config.min_insync_replicas < old.min_insync_replicas || exempts_more {
                deferred.push((topic.clone(), config.clone()));
                config.min_insync_replicas =
                    config.min_insync_replicas.max(old.min_insync_replicas);
                config.has_default_min_isr &= old.has_default_min_isr;
            }
            self.reconfigure_topic(topic, config);
        }
        deferred
    }

    pub(super) fn reconfigure_topic(&self, topic: &Topic, config: TopicConfig) {
        topic.set_config(config);
        for partition in topic.local_partitions() {
            partition.reconfigure();
            self.flush_if_waiting(&partition);
        }
    }

    /// Applies a topic's overrides to the broker's defaults, and warns about each ignored setting
    /// that is not in `reported`.
    pub(super) fn resolve_config(
        &self,
        topic: &str,
        image: &Image,
        reported: &[IgnoredSetting],
    ) -> TopicConfig {
        let defaults = self.topics.defaults();
        let overrides = image.topic_configs(topic).into_iter().flat_map(|it| it.iter());
        let mut config = defaults.with_stored(overrides.map(|(key, value)| (&**key, &**value)));
        // This broker may lead the topic for the registry of others.
        if self.schemas_topic.or_else(|| image.schemas_topic()) == Some(topic) {
            config.keep_schemas();
        }
        settle_bucket_use(&mut config, topic);
        config.has_default_min_isr = image.has_default_min_isr(topic);
        if topic == TXN_TOPIC && flushes_txn_state(image) {
            config.flush_messages = 1;
        }
        for ignored in &config.ignored_settings {
            if !reported.contains(ignored) && !defaults.ignored_settings.contains(ignored) {
                let IgnoredSetting { name: key, value, reason, fallback } = ignored;
                tracing::warn!(topic, key, value, reason, %fallback, "topic setting ignored");
            }
        }
        config
    }
}

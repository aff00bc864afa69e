//! The settings of topics that the broker creates automatically on first use.

use super::request::NewTopic;
use ottla_base::common::TopicName;
use ottla_config::BrokerConfig;
use ottla_metadata::{GROUP_TOPIC, SCHEMAS_TOPIC, SHARE_TOPIC, TXN_TOPIC};

impl NewTopic {
    /// Describes the topic `name` for automatic creation. Internal topics get their dedicated
    /// settings, and all others the broker's defaults. If two creations race, the second fails with
    /// [`TopicExists`](super::ControllerError::TopicExists), which the caller should treat as
    /// success.
    pub fn for_auto_creation(name: impl Into<TopicName>, config: &BrokerConfig) -> Self {
        let name = name.into();
        let share = &config.share_coordinator;
        match &*name {
            GROUP_TOPIC => Self {
                partitions: config.group.offsets_topic_num_partitions,
                replication_factor: config.group.offsets_topic_replication_factor,
                configs: to_owned_configs(&[
                    ("compression.type", "producer"),
                    ("cleanup.policy", "compact"),
                    ("segment.bytes", &config.group.offsets_topic_segment_bytes.to_string()),
                ]),
                ..Self::with_defaults(name)
            },
            TXN_TOPIC => Self {
                partitions: config.txn.state_log_num_partitions,
                replication_factor: config.txn.state_log_replication_factor,
                configs: to_owned_configs(&[
                    ("unclean.leader.election.enable", "false"),
                    ("compression.type", "uncompressed"),
                    ("cleanup.policy", "compact"),
                    ("min.insync.replicas", &config.txn.state_log_min_isr.to_string()),
                    ("segment.bytes", &config.txn.state_log_segment_bytes.to_string()),
                ]),
                ..Self::with_defaults(name)
            },
            SHARE_TOPIC => Self {
                partitions: share.state_topic_num_partitions,
                replication_factor: share.state_topic_replication_factor,
                configs: to_owned_configs(&[
                    ("compression.type", "producer"),
                    ("cleanup.policy", "delete"),
                    ("min.insync.replicas", &share.state_topic_min_isr.to_string()),
                    ("segment.bytes", &share.state_topic_segment_bytes.to_string()),
                    ("retention.ms", "-1"),
                    // Unlike in Kafka, the broker's `log.retention.bytes` must not delete state.
                    ("retention.bytes", "-1"),
                ]),
                ..Self::with_defaults(name)
            },
            SCHEMAS_TOPIC if config.ottla.registry => Self {
                partitions: 1,
                replication_factor: config.group.offsets_topic_replication_factor,
                configs: to_owned_configs(&[
                    ("cleanup.policy", "compact"),
                    ("unclean.leader.election.enable", "false"),
                    // An id that a power loss took would be given to another schema.
                    ("flush.messages", "1"),
                ]),
                ..Self::with_defaults(name)
            },
            _ => Self::with_defaults(name),
        }
    }
}

fn to_owned_configs(configs: &[(&str, &str)]) -> Vec<(String, Option<String>)> {
    configs.iter().map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned()))).collect()
}

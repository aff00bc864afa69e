//! The controller: one `Machine` over the metadata log, which decides every change of topics,
//! configs, brokers, producer ids and feature levels.
//! Lives here: Kafka's rules for those changes with Kafka's messages, replica placement, the
//! records that carry a change, what a fresh cluster starts with, the in-process [`Handle`].
//! May not live here: request and response types of the wire, Kafka error codes (`broker::border`
//! maps [`Refusal`]), which config values are right (`config`, through [`ConfigRules`]), sockets,
//! the clock.
//! Invariant: each item of a request is judged alone; a refused item leaves no record behind.

mod alter_configs;
mod assign_directories;
mod auto_create;
mod bootstrap;
mod brokers;
mod cordon;
mod create_partitions;
mod create_topics;
mod delete_topics;
mod election;
mod error;
mod fail_directories;
mod handle;
mod machine;
mod names;
mod placement;
mod producer_ids;
mod request;
mod rules;
#[cfg(test)]
mod tests;
mod update_features;
mod world;

pub use alter_configs::{ConfigOperation, parse_node_id};
pub use bootstrap::{
    FEATURES, FeatureLevels, GROUP_FEATURE, METADATA_FEATURE, SupportedFeature, bootstrap,
    default_feature_levels, encode_metadata_batch,
};
pub use cordon::supports_cordons;
pub use create_topics::PARTITIONS_MAX;
pub use error::{
    BrokerRequestError, ControllerError, FeatureLevelError, FeatureUpdateError, InvalidConfigError,
    InvalidRequestError, PartitionCountError, PlacementError, ReplicaAssignmentError,
    SizeLimitError, TopicNameError,
};
pub use handle::{ControllerHandle, ControllerRequest, new_runtime};
pub use machine::{Controller, ControllerSoftState};
pub use names::check as check_topic_name;
pub use producer_ids::{ProducerIdAllocator, ProducerIdError};
pub use request::*;
pub use rules::KafkaConfigRules;
pub use world::{ConfigRules, ControllerConfig, ProposedConfigs};

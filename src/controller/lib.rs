//! The controller: the `Machine` over the metadata log. It decides every change to topics, configs,
//! brokers, producer ids, feature levels, rights and quotas, with Kafka's rules and error messages.
//!
//! A handler submits a typed request to the [`ControllerHandle`]. The request's
//! [`ControllerRequest::plan`] turns it into metadata records and a response. The runtime appends
//! the records to the quorum, and the handle returns the response once this node has applied
//! them.
//!
//! # Files
//! - `machine.rs`: the [`Controller`] and the [`ControllerRequest`] trait. `handle.rs`: its
//!   in-process client.
//! - `request.rs`, `error.rs`: the parameters, results and errors of all requests.
//! - Topics: `create_topics.rs`, `create_partitions.rs`, `delete_topics.rs`, `auto_create.rs`,
//!   `topic_name.rs`, `placement.rs`; `restore_topics.rs` for a test's snapshot; `mirror.rs`.
//! - Configs: `alter_configs.rs`, `config_rules.rs`, `min_isr.rs`; `config.rs` has the controller's
//!   own settings.
//! - Nodes: `registration.rs`, `brokers.rs`, `sessions.rs`, `producer_ids.rs`, `schema_ids.rs`.
//! - Leaders and replicas: `election.rs`, `partition_change.rs`, `alter_partition.rs`,
//!   `elect_leaders.rs`, `handover.rs`, `reassign_partitions.rs`.
//! - Partitions without an eligible replica: `log_reports.rs`, `best_log.rs`, `wait_warnings.rs`.
//! - Log directories: `assign_directories.rs`, `fail_directories.rs`, `cordon.rs`.
//! - The claim to the remote store: `remote.rs`.
//! - Leaders that give way, and their return: `health.rs`, `leader_returns.rs`.
//! - The planner and the balancer: `balance/`.
//! - ACLs, SCRAM credentials, delegation tokens and client quotas: `security/`.
//! - Features, and new or recovered clusters: `update_features.rs`, `bootstrap.rs`, `recovery.rs`.
//!
//! To add a request, define its parameters in `request.rs` and implement [`ControllerRequest`].
//!
//! # Invariants
//! Each topic or resource in a request is validated independently, and a rejected one produces no
//! records.
//!
//! A change of a broker may affect more partitions than fit in one batch. What is left of it can
//! always be derived from the image, so that it survives a change of the active controller.
//!
//! Wire types, Kafka error codes (`broker` maps [`ControllerError`] to them), the definition of
//! valid config values (`config`, reached through `ConfigRules`), sockets and the clock do not
//! belong here.

mod alter_configs;
mod alter_partition;
mod assign_directories;
mod auto_create;
mod balance;
mod best_log;
mod bootstrap;
mod brokers;
mod config;
mod config_rules;
mod cordon;
mod create_partitions;
mod create_topics;
mod delete_topics;
mod elect_leaders;
mod election;
mod error;
mod fail_directories;
mod handle;
mod handover;
mod health;
mod leader_returns;
mod log_reports;
mod machine;
mod min_isr;
mod mirror;
mod mirror_cuts;
mod partition_change;
mod placement;
mod producer_ids;
mod reassign_partitions;
mod recovery;
mod registration;
mod remote;
mod request;
mod restore_metadata;
mod restore_topics;
mod schema_ids;
pub mod security;
mod sessions;
#[cfg(test)]
mod tests;
mod topic_name;
mod update_features;
mod wait_warnings;

pub use alter_configs::{ConfigOperation, parse_node_id};
pub use balance::{
    Balancer, BalancerInput, BalancerStatus, DiskReport, LogSize, PlanBroker, PlanPartition,
    PlanScope, PlanSpace, ReadDiskReportsParams, plan_replicas,
};
pub use bootstrap::{
    FEATURES, FeatureLevels, GROUP_FEATURE, KRAFT_FEATURE, METADATA_FEATURE, SHARE_FEATURE,
    bootstrap, default_feature_levels, encode_metadata_batch, supported_features,
};
pub use config::ControllerConfig;
pub use cordon::supports_cordons;
pub use create_topics::PARTITIONS_MAX;
pub(crate) use error::PartitionCountError;
pub use error::{
    BrokerRequestError, ControllerError, InvalidConfigError, InvalidRequestError, OldReleaseError,
    PartitionRequestError, PlacementError,
};
pub use handle::{ControllerHandle, new_runtime};
pub use log_reports::EPOCH_MARGIN;
pub use machine::{Controller, ControllerRequest};
pub use min_isr::describe_topic_configs;
pub use mirror::{MirrorChange, MirrorTopicsParams, needs_higher_epoch};
pub use mirror_cuts::CutMirrorsParams;
pub use recovery::{recovery_records, skip_producer_ids};
pub use registration::supports_controller_registration;
pub use request::*;
pub use restore_metadata::RestoreMetadataParams;
pub use restore_topics::{DeletedTopics, RestoreTopicsParams, RestoredTopic};
pub use topic_name::{check_topic_name, topic_collision_key};

//! The cluster's metadata as an immutable [`Image`], and its publication to the rest of the broker.
//!
//! # Files
//! - `image.rs`: the [`Image`] of nodes, topics, configs and features, and its lookups.
//! - `apply.rs`: how each metadata record changes an image.
//! - `record.rs`: the reverse conversion, from an image to snapshot records, and record encoding.
//! - `security.rs`: all of the above for ACLs, SCRAM credentials, delegation tokens and quotas.
//! - `defaults.rs`: the replicas and the minimum ISR where nobody has set them.
//! - `deleted_topics.rs`: the ids of the topics that were deleted last.
//! - `delta.rs`: [`MetadataDelta`], the difference between two images.
//! - `log_report.rs`: the [`LogReport`] of a replica, on which elections depend.
//! - `release.rs`: the [`Release`] that a node runs, and the oldest that may run beside this one.
//! - `remote.rs`: the cluster's claim to its remote store.
//! - `schema_ids.rs`: the highest ids of the schema registry.
//! - `publisher.rs`: the [`Publisher`], which applies committed records and notifies its
//!   subscribers in a fixed order.
//!
//! # Invariants
//! Applying an image's own records to an empty image reproduces that image.
//!
//! Deciding on changes (`controller`), storing the records (`quorum`) and reacting to changes (the
//! subscribers) do not belong here.

mod apply;
mod defaults;
mod deleted_topics;
mod delta;
mod image;
mod log_report;
mod node_marks;
mod publisher;
mod record;
mod release;
mod remote;
mod schema_ids;
mod security;
#[cfg(test)]
mod security_tests;
mod spare_replicas;
#[cfg(test)]
mod tests;

pub use defaults::{
    DEFAULT_MIN_ISR, DEFAULT_REPLICATION_FACTOR, MIN_ISR_KEY, MinIsrOrigin, StatedSetting,
    THROWAWAY_FEATURE,
};
pub use delta::{MetadataDelta, PartitionChange};
pub use image::{
    AUTOMATIC_FEATURES, BACKUP_FEATURE, BrokerRegistration, ConfigResource, ConfigResourceType,
    Configs, ControllerRegistration, Endpoint, FeatureRange, GROUP_TOPIC, Image, LOST_DIRECTORY_ID,
    METADATA_TOPIC, METADATA_TOPIC_ID, MIRROR_FEATURE, PartitionRegistration, REMOTE_FEATURE,
    REPLICATION_FEATURE, SCHEMAS_TOPIC, SECURITY_FEATURE, SHARE_TOPIC, STREAMS_FEATURE,
    TXN_FEATURE, TXN_TOPIC, TopicImage, TopicsImage, is_internal_topic,
};
pub use log_report::{LogCompleteness, LogReport};
pub use node_marks::{MAINTENANCE_KEY, MARK_KEYS, NodeMarks, RETIRED_KEY, parse_node_ids};
pub use publisher::{MetadataSubscriber, PublishError, Publisher};
pub use release::{PREVIOUS_RELEASE, RELEASE_FEATURE, Release};
pub use remote::{READ_ONLY_GENERATION, REMOTE_STORAGE_KEY, folder_id_of};
pub use schema_ids::{HIGHEST_SCHEMA_ID_KEY, SCHEMA_ID_GAP};
pub use security::{acl_record, credential_record, is_understood, quota_record, token_record};

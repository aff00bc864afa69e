//! The broker's table of topics, which follows the metadata image.
//!
//! - `topic.rs`: one [`Topic`] with its config and its partitions.
//! - `table.rs`: [`TopicTable`], in which requests look up topics without taking a lock.
//! - `lifecycle.rs`: [`ReplicaLifecycle`], the table's only writer. It creates, updates and removes
//!   replicas as the image changes. `configs.rs` does its part for their configs.
//! - `refused_mirrors.rs`: the topics that the mirror tool could not add.
//!
//! A topic is identified by its id: one that is deleted and recreated under the same name shares
//! nothing with its predecessor. Where a log is stored is decided in `log_dirs`.

mod configs;
mod lifecycle;
mod refused_mirrors;
mod table;
mod topic;

pub use lifecycle::ReplicaLifecycle;
pub(super) use refused_mirrors::RefusedMirrors;
pub(super) use table::TopicTable;
pub use topic::{Topic, TopicRef};

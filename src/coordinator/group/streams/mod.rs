//! Streams groups (KIP-1071), on the common `membership/`. Members send the topology of their Kafka
//! Streams application, and are assigned its tasks: one for each partition of each subtopology.
//!
//! - `heartbeat.rs`, `types.rs`, `validation.rs`: the heartbeat, its parameters and their checks.
//! - `topology.rs`: a topology and its limits. `resolution.rs` derives its tasks and internal topics.
//! - `assignment.rs`: the steps towards a new assignment. `assignor.rs` is a pure function.
//! - `tasks.rs`: the roles in which a member holds tasks.
//! - `state.rs`, `record.rs`: what this kind adds to a group's state, and the format of its records.
//! - `watch.rs`: the soft state, with the endpoints for interactive queries.
//! - `describe.rs`: StreamsGroupDescribe, and the description of the processors (KIP-1331).
//!
//! A task is active on at most one member. The members of a process share a state directory, so at
//! most one of them holds a task in any role.

mod assignment;
mod assignor;
mod describe;
mod heartbeat;
mod record;
mod resolution;
mod state;
mod tasks;
mod topology;
mod types;
mod validation;
mod watch;

#[cfg(test)]
pub(super) use describe::DescribeStreamsGroup;
pub use describe::{StreamsGroupDescription, TopologyDescriptionParams};
pub(super) use record::StreamsChange;
pub(super) use state::Streams;
pub(super) use tasks::TaskRole;
pub use types::{StatusCode, StreamsHeartbeatParams, StreamsHeartbeatResult};
pub(super) use watch::StreamsWatch;

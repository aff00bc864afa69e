//! Consumer groups (KIP-848), on the common `membership/`. A member receives a partition only after
//! its previous owner has revoked it or been fenced.
//!
//! - `heartbeat.rs`, `types.rs`: the heartbeat, with its parameters and result.
//! - `assignment.rs`: its steps towards a new assignment. `assignor/` has pure functions.
//! - `state.rs`, `record.rs`: what this kind adds to a group's state, and the format of its records.
//! - `regex.rs`: subscriptions by regular expression, resolved outside the shard's lock.
//! - `classic_members.rs`: members that still use the classic protocol.
//! - `migration.rs`: converts a whole group from and to a classic group.
//! - `describe.rs`: ConsumerGroupDescribe.

mod assignment;
mod assignor;
mod classic_members;
mod describe;
mod heartbeat;
mod migration;
mod record;
mod regex;
mod state;
mod types;

pub(super) use describe::with_topic_names;
pub use describe::{
    AssignedTopic, ConsumerGroupDescription, ConsumerMemberDescription, DescribeConsumerGroup,
};
pub use heartbeat::validate_heartbeat;
pub use record::ConsumerChange;
pub use regex::{StoreResolvedRegexes, resolve_regexes};
pub use state::ConsumerGroup;
pub use types::{ConsumerHeartbeatParams, ConsumerHeartbeatResult};

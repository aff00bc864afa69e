//! Consumer groups (KIP-848). Members report their subscription and owned partitions in heartbeats.
//! The coordinator computes a target assignment and moves each member towards it incrementally.
//!
//! A decision works on a cheap copy of the group, to which each record is applied as it is produced
//! (`draft.rs`). A heartbeat (`heartbeat.rs`) updates the member's subscription and then runs the
//! three steps in `assignment.rs`:
//!
//! 1. Bump the group epoch if a subscription or a subscribed topic has changed
//!    (`metadata_hash.rs`).
//! 2. Compute a new target assignment, at most once per interval (`assignor/`, pure functions).
//! 3. Move the member one step towards its target (`reconcile.rs`, also pure).
//!
//! The other files:
//!
//! - `types.rs`, `error.rs`: the heartbeat's parameters, result and errors.
//! - `state.rs`, `record.rs`: the replicated state of a group and the records that change it.
//! - `fence.rs`: removes members that leave or time out.
//! - `regex.rs`: subscriptions by regular expression, resolved outside the shard's lock.
//! - `classic_members.rs`: members that still use the classic protocol.
//! - `migration.rs`: converts a whole group from and to a classic group.
//! - `offsets.rs`: validates the sender of an offset commit or fetch.
//! - `describe.rs`: ConsumerGroupDescribe.
//!
//! A member receives a partition only after its previous owner has revoked it or been fenced. A
//! draft is written completely or not at all, and no request is ever parked. Code common to all
//! group types belongs in the parent module.

mod assignment;
mod assignor;
mod classic_members;
mod describe;
mod draft;
mod error;
mod fence;
mod heartbeat;
mod metadata_hash;
mod migration;
mod offsets;
mod reconcile;
mod record;
mod regex;
mod state;
mod types;

pub use assignment::TopicWatches;
pub use describe::{
    AssignedTopic, ConsumerGroupDescription, ConsumerMemberDescription, DescribeConsumerGroup,
};
pub use error::ConsumerGroupError;
pub use heartbeat::validate_heartbeat;
pub use migration::tombstones;
pub use record::ConsumerChange;
pub use regex::{StoreResolvedRegexes, resolve_regexes};
pub use state::{Assignment, ConsumerGroup};
pub use types::{ConsumerHeartbeatParams, ConsumerHeartbeatResult, JOIN_EPOCH};
#[cfg(test)]
pub use types::{LEAVE_EPOCH, STATIC_LEAVE_EPOCH};

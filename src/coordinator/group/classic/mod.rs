//! The classic rebalance protocol (KIP-62, KIP-345, KIP-394, KIP-814). The coordinator collects the
//! members and elects one as the leader, which computes the assignment on the client side.
//!
//! A join, a leave or a timeout moves the group to `PreparingRebalance`, where JoinGroup requests
//! are parked. When all members have joined or the time is up, the next generation starts in
//! `CompletingRebalance`, where SyncGroup requests are parked. The leader's SyncGroup writes the
//! group's record and makes it `Stable`. A generation without members is `Empty`.
//!
//! - `group.rs`: the in-memory state of a group and its members.
//! - `join.rs`, `sync.rs`, `heartbeat.rs`, `leave.rs`: one request each.
//! - `rebalance.rs`: the state transitions and timeouts.
//! - `subscription.rs`: parses the topics from a consumer's metadata.
//!
//! A group with members is always loaded in [`ClassicGroups`] and has exactly one leader. A member
//! has at most one parked join and one parked sync. Classic requests to a consumer group are handed
//! over to `consumer/classic_members.rs`.

mod group;
mod heartbeat;
mod join;
mod leave;
mod rebalance;
mod subscription;
mod sync;

pub use group::{ClassicGroup, ClassicGroups, ClassicMember};
#[cfg(test)]
pub use join::JoinTicket;
pub use subscription::{CONSUMER_PROTOCOL_TYPE, parse_topics};
#[cfg(test)]
pub use sync::SyncTicket;

//! The group coordinator: classic, consumer, share and streams groups, and committed offsets.
//!
//! A group id hashes to a partition of `__consumer_offsets`. Each such partition on this broker has
//! a *shard*: a [`Runtime`](ottla_base::machine::Runtime) that runs a
//! [`GroupMachine`](state::GroupMachine) and uses the partition's log as its journal.
//!
//! # The path of a heartbeat
//!
//! 1. The broker's handler calls [`GroupCoordinator::heartbeat`] (classic protocol) or
//!    [`GroupCoordinator::consumer_heartbeat`], which submits the parameters to the group's shard.
//! 2. The runtime locks the shard and decides the request by calling its
//!    [`GroupRequest`](decider::GroupRequest) implementation, in `classic/heartbeat.rs` or
//!    `consumer/heartbeat.rs`.
//! 3. Both renew the member's session timer. A consumer heartbeat that changes the group also adds
//!    [`GroupRecord`](record::GroupRecord)s to the decision; a classic heartbeat never does.
//! 4. The runtime encodes the records (`record.rs`), appends them to the journal
//!    (`replica::PartitionJournal`) and replays them into the machine (`state.rs`).
//! 5. The response is released once everything appended so far is committed (D1).
//!
//! All other requests take the same path, except OffsetFetch, which only reads the state. To add
//! one, implement `GroupRequest` next to its logic and submit it from a method of the coordinator.
//!
//! # Files
//!
//! - `coordinator.rs`: the API for handlers; routing; starting shards as the metadata changes.
//! - `types.rs`, `error.rs`: the parameters, results and errors of that API.
//! - `machine.rs`, `decider.rs`, `timers.rs`: the `Machine` implementation and its building blocks.
//! - `state.rs`, `record.rs`: the replicated state and the records that change it.
//! - `classic/`: the classic protocol, in which a member computes the assignment.
//! - `membership/`: what the other kinds have in common. `consumer/`, `share/` and `streams/` add their own.
//! - `kafka_replay.rs`: the order of tombstones that Kafka needs after an export.
//! - `offsets/`: committing, fetching, deleting and expiring offsets.
//! - `describe.rs`, `delete.rs`: describing, listing and deleting groups.
//! - `ahead.rs`: expires offsets and members at once, when a test lets time pass.
//! - `events.rs`, `metrics.rs`: log lines, counters and gauges.
//! - `overview.rs`, `history.rs`: groups of all kinds in one shape, and their last rebalances.
//! - `tests/`: unit tests and, in `tests/sim/`, a simulation with slow journals and failovers.
//!
//! # Invariants
//!
//! - Offsets, the other kinds of group and the last completed generation of each classic group are
//!   replicated, and change only by replaying records.
//! - Classic rebalances in progress, parked requests and timers are soft state. After a failover a
//!   classic group resumes from its last record, as in Kafka.
//! - A group id has one type at a time, and keeps its offsets when the type changes.
//!
//! Decisions do no I/O and take the time from their `Context`. Wire messages, Kafka's error codes
//! and authorization belong in `broker`.

mod ahead;
mod classic;
pub mod consumer;
mod coordinator;
mod decider;
mod delete;
mod describe;
mod error;
mod events;
mod history;
mod kafka_replay;
mod machine;
mod membership;
mod metrics;
mod offsets;
mod overview;
mod record;
pub mod share;
mod state;
pub mod streams;
#[cfg(test)]
mod tests;
mod timers;
mod types;

pub use coordinator::{GroupCoordinator, GroupEffectHandler};
pub use error::{GroupClientError, GroupError, RetriableGroupError};
pub use events::RebalanceReason;
pub use history::Rebalance;
pub use kafka_replay::KafkaReplay;
pub use membership::{Assignment, MembershipError};
pub use offsets::GroupOffset;
pub use overview::{GroupOverview, GroupPartition, MemberOverview};
pub use types::{
    ClassicGroupDescription, ClassicGroupState, ClassicMemberDescription, FetchedOffset,
    FetchedTopicOffsets, GroupId, HeartbeatParams, JoinGroupError, JoinParams, JoinProtocol,
    JoinResult, LeaveParams, LeavingMember, ListGroupsParams, MemberLeaveResult,
    OffsetCommitParams, OffsetCommitPartition, OffsetCommitTopic, OffsetDeleteParams,
    OffsetFetchParams, OffsetFetchTopic, OffsetTopicResult, OffsetTransaction, SyncParams,
};

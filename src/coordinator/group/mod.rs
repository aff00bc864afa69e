//! The classic consumer group coordinator (JoinGroup, SyncGroup, Heartbeat, LeaveGroup; KIP-62,
//! KIP-345, KIP-394, KIP-814) and the offsets of all groups: one [`Machine`](crate::machine::Machine)
//! over each partition of `__consumer_offsets`, and the [`GroupCoordinator`] that routes to those
//! that this broker leads.
//! Lives here: the states of a group, who may move them, which protocol and which leader it gets,
//! when members, pending ids and offsets expire, what is in its records.
//! May not live here: sockets, files, the clock (time comes in `Context`), Kafka's error codes
//! (`broker::border` maps [`GroupError`]), who may do what (`broker::dispatch`).
//! Replicated ([`Groups`]): offsets and the last finished generation. Soft: a rebalance under way,
//! parked joins and syncs, deadlines; a new coordinator starts from a stable or empty group, as
//! Kafka's does.

mod census;
mod commit;
pub mod consumer;
mod coordinator;
mod delete;
mod describe;
mod error;
mod events;
mod join;
mod leave;
mod live;
mod machine;
mod offsets;
mod other;
mod rebalance;
mod record;
mod state;
mod subscription;
mod sync;
#[cfg(test)]
mod tests;
mod timers;
mod types;

pub use coordinator::{GroupCoordinator, GroupEffectHandler};
pub use error::{GroupClientError, GroupError, RetriableGroupError};
pub use types::{
    ClassicGroupDescription, ClassicGroupState, ClassicMemberDescription, FetchedOffset,
    FetchedTopicOffsets, GroupId, HeartbeatParams, JoinGroupError, JoinParams, JoinProtocol,
    JoinResult, LeaveParams, LeavingMember, ListGroupsParams, MemberLeaveResult,
    OffsetCommitParams, OffsetCommitPartition, OffsetCommitTopic, OffsetDeleteParams,
    OffsetFetchParams, OffsetFetchTopic, OffsetTopicResult, OffsetTransaction, SyncParams,
};

//! Consumer groups of the next generation (KIP-848): members tell what they want and have, the
//! coordinator assigns and leads each of them there step by step.
//! Lives here: a group's replicated state, the assignors, the steps between two assignments, who
//! is fenced, classic members in such a group and its conversion from and to a classic one.
//! Other kinds of groups (share, streams) are to stand beside this one, as
//! [`Kept`](super::state::Kept) says.

mod assignor;
mod change;
mod classic;
mod convert;
mod describe;
mod fence;
mod hash;
mod heartbeat;
mod offsets;
mod reconcile;
mod regex;
mod state;
mod step;
mod types;

pub use change::ConsumerChange;
pub use convert::tombstones;
pub use describe::{
    AssignedTopic, ConsumerGroupDescription, ConsumerMemberDescription, DescribeConsumerGroup,
};
pub use heartbeat::validate_heartbeat;
pub use regex::{StoreResolvedRegexes, resolve_regexes};
pub use state::{Assignment, ConsumerGroup};
pub use step::TopicWatches;
pub use types::{ConsumerGroupError, ConsumerHeartbeatParams, ConsumerHeartbeatResult, JOIN_EPOCH};
#[cfg(test)]
pub use types::{LEAVE_EPOCH, STATIC_LEAVE_EPOCH};

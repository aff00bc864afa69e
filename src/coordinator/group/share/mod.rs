//! Share groups (KIP-932), on the common `membership/`. Members share partitions, so each takes its
//! target at once. Their offsets are the share coordinator's (`coordinator/share/`).
//!
//! - `heartbeat.rs`, `assignor.rs`, `describe.rs`: the members and their partitions.
//! - `state.rs`, `record.rs`: what this kind adds to a group's state, and the format of its records.
//! - `sync.rs`: has the share coordinator initialize and delete what the group's record says.
//! - `offsets.rs`: altering and deleting offsets. `replace.rs`: a test's reset and restore.
//!
//! # Invariants
//! - Only initialized partitions are assigned.
//! - A partition is recorded here before it has a state, and until that is deleted, so a new
//!   coordinator can finish either.
//! - The calls to the share coordinator for one group take turns.

mod assignor;
mod describe;
mod heartbeat;
mod offsets;
mod record;
mod replace;
mod state;
mod sync;

pub use describe::{ShareGroupDescription, ShareMemberDescription};
pub use heartbeat::ShareHeartbeatParams;
pub(super) use record::ShareChange;
pub(super) use state::Share;
pub use sync::ShareStateCaller;
pub(super) use sync::{ResumeShareSyncs, ShareSyncs};

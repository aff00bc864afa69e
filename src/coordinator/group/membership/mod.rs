//! What consumer, share and streams groups have in common (KIP-848): members report to the
//! coordinator in heartbeats, and it computes a target assignment and moves each member towards it.
//!
//! A [`Group`] (`group.rs`) is generic over its [`GroupKind`] (`kind.rs`), and changes only by a
//! [`GroupChange`] (`change.rs`). Code for groups of any kind sees an [`AnyGroup`] (`any_group.rs`).
//! A decision works on a cheap copy, to which each record is applied as it is produced (`draft.rs`).
//! Each kind's heartbeat takes these steps, with its own in between:
//!
//! 1. Find or admit the member, and check its epoch (`members.rs`).
//! 2. Bump the group epoch if a member or a topic has changed (`epochs.rs`, `metadata_hash.rs`).
//! 3. Compute a new target assignment, at most once per interval (`epochs.rs`).
//! 4. Move the member one step towards its target (`reconcile.rs`).
//! 5. Renew its session (`fence.rs`, which also removes members), and say when it is to return
//!    (`pacing.rs`).
//!
//! `offsets.rs` validates the sender of an offset commit or fetch, and `error.rs` has the errors.
//! A draft is written completely or not at all, and no request is ever parked.

mod any_group;
mod change;
mod draft;
mod epochs;
mod error;
mod fence;
mod group;
mod kind;
mod members;
mod metadata_hash;
mod offsets;
mod pacing;
mod reconcile;

pub use any_group::AnyGroup;
pub use change::GroupChange;
pub use draft::GroupDraft;
pub use epochs::GroupWatches;
pub use error::{MembershipError, not_found_error, unknown_member_error};
pub use group::{
    Assignment, CurrentAssignment, FIRST_EPOCH, Group, GroupEpoch, Member, MemberState,
    OwnedPartitions, TargetEpoch, without_epochs,
};
pub use kind::{GroupKind, MemberMetadata};
pub use members::{JOIN_EPOCH, LEAVE_EPOCH, STATIC_LEAVE_EPOCH, Sender, validate_instance_owner};
pub use metadata_hash::hash_topics;
pub use pacing::HeartbeatPace;
pub use reconcile::Reconciler;

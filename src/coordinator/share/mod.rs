//! The share coordinator (KIP-932). It stores which records of each share partition are finished, and
//! how often the others were delivered. Each partition of `__share_group_state` is a shard.
//!
//! - `coordinator.rs`: routes an operation to its shard. `types.rs`: operations, results and errors.
//! - `operations.rs`: decides them. `batches.rs`: merges ranges of records.
//! - `machine.rs`: the state and its records. `sweep.rs`: cold snapshots, deleted topics, pruning.
//!
//! # Invariants
//! - The topic is not compacted. Its log begins at or before the latest snapshot of every key.
//! - A write can be repeated, and never takes a start offset, a count or a record's state back.
//!
//! Locks and deliveries belong to the partition's leader, and members to `group/share/`.

mod batches;
mod coordinator;
mod machine;
mod operations;
mod sweep;
#[cfg(test)]
mod tests;
mod types;

pub use coordinator::ShareCoordinator;
pub(crate) use machine::{ShareMachine, ShareRecord};
pub use types::{
    ShareStateError, ShareStateParams, ShareStateResult, StateOperation, StoredShareState,
};

//! Committed offsets, for groups of every type.
//!
//! - `api.rs`: the coordinator's offset methods, which resolve topics outside the shard's lock.
//! - `commit.rs`: OffsetCommit, TxnOffsetCommit and transaction markers.
//! - `delete.rs`: OffsetDelete, and the cleanup after a topic is deleted.
//! - `expiry.rs`: retention.
//! - `replace.rs`: a test's reset, snapshot and restore.
//! - `rewind.rs`: the offsets of an opened bucket.
//!
//! A transactional commit is pending, and invisible to OffsetFetch, until its commit marker is
//! replayed. An offset with a pending commit never expires. The offsets themselves are stored in
//! `../state.rs`; the member epoch checks of consumer groups are in `../consumer/offsets.rs`.

mod api;
mod commit;
mod delete;
mod expiry;
mod replace;
mod rewind;

pub use delete::DeleteTopicOffsets;
pub use expiry::BeginExpiry;
pub use replace::GroupOffset;

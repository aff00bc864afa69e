//! The metadata quorum: a log of Kafka metadata records, replicated with openraft and exposed to
//! the controller through the `Journal` trait. For now this node is the only voter.
//!
//! # The path of a batch
//!
//! 1. `Journal::append` (`node.rs`) queues the batch in the proposal gate (`gate.rs`), which is
//!    open only while this node leads. The proposer task groups queued batches into one Raft entry,
//!    so that they share an fsync.
//! 2. openraft appends the entry to the log store (`log_store.rs`), and the writer (`writer.rs`)
//!    syncs it to the write-ahead log (WAL).
//! 3. Once the entry is committed, the state machine (`state_machine.rs`) applies it to the
//!    committed state (`state.rs`), which passes the records to the `CommitSink` and then advances
//!    the committed offset.
//!
//! # Other files
//!
//! - `monitor.rs`: the task that opens and closes the gate and triggers elections and snapshots.
//! - `wal.rs`, `frame.rs`: loading and recovery of the WAL, and its file format (decision D3).
//! - `checkpoint.rs`: the file format of snapshots, which is Kafka's.
//! - `batches.rs`: conversion between journal records and Kafka record batches.
//! - `types.rs`, `network.rs`: openraft's type configuration, and a transport without peers.
//!
//! # Invariants
//!
//! - An *offset* counts records and an *index* counts Raft entries. The leader *epoch* is the Raft
//!   term. Only offsets and epochs pass through the `Journal` trait.
//! - Each batch carries the epoch and base offset that the controller decided it for. A batch that
//!   is committed in another term or at another offset is stale, and every member skips it.
//! - A failed write or fsync terminates the process. A full disk or a resource shortage only stalls
//!   the writer.
//! - No other module refers to openraft.
//!
//! The meaning of the records does not belong here; see `metadata` and `controller`.

mod batches;
mod checkpoint;
mod error;
mod frame;
#[cfg(any(test, feature = "internals"))]
pub(crate) mod fuzz;
mod gate;
mod log_store;
mod monitor;
mod network;
mod node;
mod state;
mod state_machine;
mod types;
mod wal;
mod writer;

#[cfg(test)]
mod crash_tests;
#[cfg(test)]
mod openraft_tests;
#[cfg(test)]
mod shortage_tests;
#[cfg(test)]
mod tests;

pub use checkpoint::BootstrapCheckpoint;
pub use error::{QuorumError, exit_on_fatal_error};
pub use frame::WalFrameSummary;
pub use node::{Quorum, QuorumConfig, QuorumStorage};
pub use wal::FILE_NAME as LOG_FILE_NAME;
pub use writer::WalWriteMode;

//! The metadata quorum: a log of Kafka metadata records, replicated among the controllers with
//! openraft and exposed to the controller through the `Journal` trait.
//!
//! # The start of a member
//!
//! 1. `QuorumStorage` (`storage.rs`) locks and reads the directory.
//! 2. A node without a log says hello to its contacts until it finds or founds a cluster
//!    (`discovery.rs`, `founding.rs`). The node then makes the cluster id durable.
//! 3. `Quorum::open` (`node.rs`) starts Raft and three tasks around one `Member` (`member.rs`): the
//!    monitor (`monitor.rs`), the proposer (`gate.rs`) and the elections (`election.rs`).
//!
//! # The path of a batch
//!
//! 1. `Journal::append` queues the batch in the proposal gate (`gate.rs`), which is open only while
//!    this node leads. The proposer groups queued batches into one Raft entry, so that they share
//!    an fsync.
//! 2. openraft appends the entry to the log store (`log_store.rs`), and the writer (`writer.rs`)
//!    syncs it to the write-ahead log (WAL).
//! 3. It goes to the followers through `network.rs` and `peers.rs`, and arrives through `inbox.rs`
//!    and `responder.rs`.
//! 4. Once the entry is committed, the state machine (`state_machine.rs`) applies it to the
//!    committed state (`state.rs`), which passes the records to the `CommitSink` and then advances
//!    the committed offset. Brokers that are no members fetch it from there (`observers.rs`).
//!
//! # Other files
//!
//! - `leader.rs`, `lease.rs`, `promise.rs`: heartbeats and resignation, and the two sides of the
//!   lease. openraft 0.9 has no pre-vote and no way to step down, so all timers are ours.
//! - `leader_watch.rs`: ends a promise when the leader's process has ended.
//! - `process_watch.rs`: notices that, also for the controller's watch on brokers.
//! - `membership.rs`: learners, voters and their addresses.
//! - `rivals.rs`: stops a sole voter whose configured voters have a cluster of their own.
//! - `origin.rs`, `divergence.rs`, `history.rs`: the id of a history, the signs of a log that has
//!   another, and what its member does then. `recovery.rs` begins one after the loss of a majority.
//! - `config.rs`, `timeouts.rs`, `describe.rs`: what the node tells the quorum, and what it can ask.
//! - `message.rs`, `codec.rs`: the messages between members, and their format.
//! - `wal.rs`, `frame.rs`: loading and recovery of the WAL, and its file format. The records are
//!   Kafka's, but the framing and the directory are not, so that Kafka cannot take it for its own.
//! - `checkpoint.rs`: the file format of snapshots, which is Kafka's.
//! - `stored_log.rs`: reading the log of a stopped member, for tools.
//! - `batches.rs`: conversion between journal records and Kafka record batches.
//! - `types.rs`: openraft's type configuration.
//!
//! # Invariants
//!
//! - An *offset* counts records and an *index* counts Raft entries. The leader *epoch* is the Raft
//!   term. Only offsets and epochs pass through the `Journal` trait.
//! - Each batch carries the epoch and base offset that the controller decided it for. A batch that
//!   is committed in another term or at another offset is stale, and every member skips it.
//! - A member is a node id and a directory id. It answers only what is addressed to both, and only
//!   within its cluster. A node with a wiped disk is a new member, and never votes for the old one.
//! - No member cuts what it knows to be committed. It sets its whole log aside instead.
//! - A leader serves only while a majority has promised to elect nobody else, which is checked
//!   against the clock each time. Only a sole voter ever resumes a leadership that was interrupted.
//! - A sole voter that neither has nor awaits other members has no timers and sends nothing.
//! - A failed write or fsync terminates the process. A full disk or a resource shortage only stalls
//!   the writer, and makes a leader resign.
//! - No other crate refers to openraft.
//!
//! The meaning of the records does not belong here; see `metadata` and `controller`.

mod batches;
mod checkpoint;
mod codec;
mod config;
mod describe;
mod discovery;
mod divergence;
mod election;
mod error;
mod founding;
mod frame;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
mod gate;
mod history;
mod inbox;
mod leader;
mod leader_watch;
mod lease;
mod log_store;
mod member;
mod membership;
mod message;
mod monitor;
mod network;
mod node;
mod observers;
mod origin;
mod peers;
mod process_watch;
mod promise;
mod recovery;
mod responder;
mod rivals;
mod state;
mod state_machine;
mod storage;
mod stored_log;
mod timeouts;
mod types;
mod wal;
mod writer;

#[cfg(test)]
mod cluster_tests;
#[cfg(test)]
mod crash_tests;
#[cfg(test)]
mod openraft_tests;
#[cfg(test)]
mod purge_tests;
#[cfg(test)]
mod shortage_tests;
#[cfg(test)]
mod sweep_tests;
#[cfg(test)]
mod tests;

pub use batches::decode_batches;
pub use checkpoint::{CheckpointId, KafkaCheckpoint, decode_checkpoint};
pub use config::{Contact, Founding, MemberConfig, QuorumConfig, VoterSource};
pub use describe::{QuorumDescription, QuorumLeader, ReplicaDescription};
pub use discovery::Discovery;
pub use error::{QuorumError, exit_on_fatal_error};
pub use frame::WalFrameSummary;
pub use history::last_set_aside_log;
pub use inbox::QuorumInbox;
pub use membership::VoterChangeError;
pub use node::Quorum;
pub use observers::{FetchSnapshotError, MetadataFetchParams};
pub use peers::{ConnectionEnd, QuorumTransport, TransportFuture};
pub use process_watch::ProcessWatch;
pub use recovery::{PeerFinding, RecoveryRefusal};
pub use storage::QuorumStorage;
pub use stored_log::StoredLog;
pub use timeouts::QuorumTimeouts;
pub use types::ReplicaKey;
pub use wal::FILE_NAME as LOG_FILE_NAME;
pub use writer::WalWriteMode;

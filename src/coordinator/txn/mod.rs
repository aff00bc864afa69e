//! The transaction coordinator (KIP-98, KIP-360, KIP-890). Each partition of `__transaction_state`
//! has a machine that stores its transactions in Kafka's record format (`protocol/records/txn.rs`).
//!
//! A transaction ends in two phases. EndTxn writes a PrepareCommit or PrepareAbort record and
//! responds. Once that record is committed, markers are written to the transaction's partitions
//! through the [`MarkerWriter`], and then the Complete record is written.
//!
//! A machine performs no I/O, so it cannot allocate a producer id. When it needs one, for a new
//! transactional id or because the epochs are exhausted, it says so in its response, and the
//! [`TxnCoordinator`] resubmits the request with an id.
//!
//! # Files
//! - `coordinator.rs`: the API, which routes each request to the machine for its transactional id.
//! - `types.rs`, `error.rs`: parameters, results and errors.
//! - `machine.rs`: the `Machine` implementation, the request trait and helpers for decisions.
//! - `state.rs`, `record.rs`: the replicated state and its records. `packed_map.rs` holds idle ids.
//! - `init_producer_id.rs`, `add_partitions.rs`, `end_txn.rs`, `describe.rs`: the requests.
//! - `sweep.rs`: transaction timeouts and the expiry of idle ids. `ahead.rs`: both at once, when a
//!   test lets time pass.
//! - `settle.rs`: ends transactions for a test's reset, snapshot and restore.
//! - `rewind.rs`: what a restore from the bucket leaves of the ids.
//! - `markers.rs`: batches, sends and retries markers.
//!
//! # Invariants
//! - A prepared transaction completes with the prepared result, and no other transaction with its
//!   id starts before that.
//! - Every new leader resends the markers of all prepared transactions.
//! - A transaction with a flushed topic has its state flushed before that topic gets its records,
//!   and its decision before any answer or marker.
//!
//! Appending markers to partitions ([`MarkerWriter`]), allocating producer ids
//! ([`ProducerIdSource`]) and Kafka's error codes do not belong here.

mod add_partitions;
mod adopt;
mod ahead;
mod coordinator;
mod describe;
mod end_txn;
mod error;
mod init_producer_id;
mod machine;
mod markers;
mod packed_map;
mod record;
mod rewind;
mod settle;
mod state;
mod sweep;
#[cfg(test)]
mod tests;
mod types;

pub use adopt::AdoptTxnParams;
pub use coordinator::{ProducerIdSource, TxnCoordinator};
pub use error::{RetriableTxnError, TxnCoordinatorError, TxnError};
pub use markers::{MarkerResult, MarkerWriter, StateFlush};
pub use rewind::TxnRewind;
pub use types::{
    AddPartitionsParams, EndTxnParams, IdleProducer, InitProducerIdParams, ProducerIdAndEpoch,
    TransactionVersion, TxnDescription, TxnFilter, TxnListing, TxnMarkers, TxnState,
    VerifyPartitionsParams, partitions_by_topic,
};

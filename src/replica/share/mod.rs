//! The leaders' half of share groups (KIP-932): hands out records under locks, and takes their
//! acknowledgements. `docs/reference/share-groups.md` describes the behaviour.
//!
//! - `manager.rs` keeps the sessions. `acknowledge.rs` and `fetch.rs` serve their requests, and
//!   `parking.rs` leaves out their idle partitions.
//! - `table.rs` has the share partitions, and expires their locks.
//! - `partition.rs` is one of them. It keeps its `states.rs` in step with the share coordinator,
//!   which it reaches through `persister.rs`. `dead_letters.rs` passes on what the group gives up.
//! - `context.rs` says what they need of the broker, and `error.rs` what can fail.
//!
//! # Invariants
//! - An acknowledgement succeeds only when it is stored. Locks are never stored.
//! - A share partition serves one leader epoch, and delivers nothing before its start is stored.
//! - Mutexes are taken in the order: all sessions, a session, the table, a share partition, its
//!   replica. None is held during a call of the persister.

mod acknowledge;
mod context;
mod dead_letters;
mod error;
mod fetch;
mod manager;
mod parking;
mod partition;
mod persister;
mod states;
mod table;
#[cfg(test)]
mod tests;

pub use acknowledge::{Acknowledgement, Acknowledgements};
pub use context::{DeadLetterFuture, ShareHost};
pub use error::{AcknowledgementError, ShareError, ShareSessionError};
pub use fetch::{ShareDelivery, ShareFetchParams};
pub(crate) use manager::ShareManager;
pub use manager::{
    FINAL_EPOCH, ShareAccessCheck, ShareCall, ShareConnection, ShareSessionKey, TopicIdPartition,
};
pub use persister::{PersisterError, PersisterFuture, SharePersister};
pub use states::AcquireLimit;

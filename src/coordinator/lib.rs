//! The group, transaction and share coordinators. Each runs one `Machine` (a shard) per partition of
//! its internal topic, and routes a request to a shard by the hash of the id that it is about.
//!
//! - `group/`: groups and committed offsets, stored in `__consumer_offsets`.
//! - `txn/`: transactions, stored in `__transaction_state`.
//! - `share/`: the state of share partitions, stored in `__share_group_state`.
//! - `shards.rs`: starts and stops shards as replicas come and go.
//! - `rewind.rs`: lowers the positions of groups in a restore.
//! - `hash.rs`: maps an id to a partition exactly as Kafka does.
//! - `pattern/`: the regular expressions that clients send to a coordinator.
//!
//! A shard serves requests only while this broker leads its partition. Files, sockets, wire
//! requests and Kafka's error codes do not belong here.

pub mod group;
mod hash;
mod pattern;
mod rewind;
mod shards;
pub mod share;
pub mod txn;

use bytes::Bytes;

use ottla_base::machine::JournalRecord;
use ottla_protocol::wire::EncodeError;

pub use pattern::check_subscription_pattern;
#[cfg(any(test, feature = "testing"))]
pub use pattern::fuzz as fuzz_patterns;
pub use rewind::PositionRewind;
pub use shards::JournalProvider;

/// Unwraps an encoded record. Encoding cannot fail, because values that would not fit in a record
/// are rejected before the record is built.
fn expect_encoded(encoded: Result<(Bytes, Option<Bytes>), EncodeError>) -> JournalRecord {
    match encoded {
        Ok((key, value)) => JournalRecord { key: Some(key), value },
        Err(error) => ottla_base::common::broken_invariant(
            concat!(file!(), ":", line!()),
            "a validated record can be encoded",
            &error.to_string(),
        ),
    }
}

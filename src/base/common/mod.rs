//! Small types and helpers that every module may use.
//!
//! - `address`: `host:port` as text.
//! - `backoff`: growing pauses between retries.
//! - `encoding`: the bytes of a user's file as text.
//! - `failure`: an error that ends the program.
//! - `handover`: one value for a thread that blocks.
//! - `ids`: newtypes for ids and epochs, and Kafka's UUID format.
//! - `invariant`: the `invariant!` macro.
//! - `java_hash`: the order of Java's hash tables, and the partition of a key.
//! - `lock`: a mutex without poisoning.
//! - `millis`: a duration from Kafka's milliseconds.
//! - `ordering`: sorting and collecting that are cheap to compile.
//! - `secret`: values that must not be printed. `redaction`: secrets within other text.
//! - `sharded`: counters and references that threads write without disturbing each other.
//! - `text`: a client's text in the log.
//! - `token_bucket`: rate limiting.
//! - `txn_end`, `verification_guard`: transaction types that coordinators and partitions share.
//! - `varint`: Kafka's variable-length integers.
//!
//! I/O, clocks, and anything that interprets records or requests do not belong here.

mod address;
mod backoff;
mod encoding;
mod epoch_starts;
mod failure;
mod handover;
mod ids;
mod invariant;
mod java_hash;
mod lock;
mod millis;
mod ordering;
mod redaction;
mod secret;
mod sharded;
mod text;
mod token_bucket;
mod txn_end;
pub mod varint;
mod verification_guard;

pub use address::{HostAndPort, format_address, is_loopback_host};
pub use backoff::{RetryBackoff, doubled_delay};
pub use encoding::{EncodingError, TextDecoder, decode_properties, decode_text};
pub use epoch_starts::EpochStarts;
pub use failure::Failure;
pub use handover::handover;
pub use ids::{
    BrokerId, LeaderEpoch, NO_OFFSET, NO_TIMESTAMP, Offset, ProducerEpoch, ProducerId,
    TOPIC_NAME_BYTES_MAX, TopicId, TopicName, TopicPartition, TransactionalId, format_uuid,
    parse_uuid,
};
pub use invariant::broken_invariant;
pub use java_hash::{
    java_bucket, java_hash, key_partition, sort_in_hash_order, sort_in_sized_hash_order,
};
pub use lock::lock;
#[cfg(any(test, feature = "testing"))]
pub use lock::locks_of;
#[cfg(any(test, feature = "testing"))]
pub(crate) use lock::note_lock;
pub use millis::{millis, parse_duration_ms};
pub use ordering::{CompactSort, IntoBTree};
pub use redaction::{hide_after_name, hide_argument, hide_in_value, hide_secrets};
pub use secret::{Secret, is_same_secret};
pub use sharded::{LocalArc, Sharded, ShardedArc, ShardedCounter};
pub(crate) use sharded::{SHARDS, ShardedPermit, ShardedPermits, WIDE_SHARDS};
pub use text::{format_java_float, quoted, truncate_chars};
pub use token_bucket::{Quota, TokenBucket};
pub use txn_end::TxnEnd;
pub use verification_guard::VerificationGuard;

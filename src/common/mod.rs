//! What every room shares: ids and epochs, byte helpers, the `invariant!` macro.
//! May not live here: I/O, time, anything that knows of a topic's data or a request.

mod ids;
mod invariant;
mod proof;
mod token_bucket;
mod txn_end;
pub mod varint;

pub use ids::{
    BrokerId, LeaderEpoch, NO_OFFSET, NO_TIMESTAMP, Offset, ParseUuidError, ProducerEpoch,
    ProducerId, TopicId, TopicName, TopicPartition, TransactionalId, format_uuid, parse_uuid,
};
pub use invariant::broken_invariant;
pub(crate) use invariant::invariant;
pub use proof::VerificationGuard;
pub use token_bucket::{Quota, TokenBucket};
pub use txn_end::TxnEnd;

//! The coordinators, each a `Machine` over a led partition.

pub mod group;
mod hash;
mod pattern;
mod shards;
pub mod txn;

use bytes::Bytes;

use crate::machine::JournalRecord;
use crate::protocol::wire::EncodeError;

pub use hash::{java_hash, partition_for};
pub use pattern::check_subscription_pattern;
#[cfg(any(test, feature = "internals"))]
pub(crate) use pattern::fuzz as fuzz_patterns;
pub use shards::JournalProvider;

/// A decided record on its way into a journal. What fits no record was refused before the decision.
fn expect_encoded(encoded: Result<(Bytes, Option<Bytes>), EncodeError>) -> JournalRecord {
    match encoded {
        Ok((key, value)) => JournalRecord { key: Some(key), value },
        Err(error) => crate::common::broken_invariant(
            concat!(file!(), ":", line!()),
            "a decided record can be written",
            &error.to_string(),
        ),
    }
}

/// A machine's answer of another kind than the question: our own mistake.
fn mismatched(answer: &impl std::fmt::Debug) -> ! {
    crate::common::broken_invariant(
        concat!(file!(), ":", line!()),
        "the answer is of the question's kind",
        &format!("{answer:?}"),
    )
}

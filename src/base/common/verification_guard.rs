//! The guard that ties a transactional append to its verification (KIP-890).

/// Evidence, checked at append time, that the partition is part of the producer's transaction. A
/// marker written between verification and append invalidates it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VerificationGuard {
    /// The batch is not transactional, or verification is disabled.
    NotRequired,
    /// The token that the log issued when verification began. `None` means that the log already had
    /// the producer's transaction open, in which case it must still be open at the append.
    Required(Option<u64>),
}

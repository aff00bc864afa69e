/// Shows an append that the batch's partition is part of the producer's transaction (KIP-890).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VerificationGuard {
    /// The batch is not transactional, or verification is disabled.
    NotRequired,
    /// The token that the log issued when verification began. `None` means that the log already had
    /// the producer's transaction open, in which case it must still be open at the append.
    Required(Option<u64>),
}

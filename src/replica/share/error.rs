//! Why a request of a share consumer fails, as a whole or for one partition.

use super::persister::PersisterError;
use crate::error::ReplicaError;

/// Fails a whole request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ShareSessionError {
    #[error("the member has no share session on this broker")]
    NotFound,
    #[error("the share session is in another epoch")]
    InvalidEpoch,
    #[error("there is no room for the share session")]
    LimitReached,
}

/// Fails one partition.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ShareError {
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    #[error(transparent)]
    Persister(#[from] PersisterError),
    #[error(transparent)]
    Acknowledgement(#[from] AcknowledgementError),
    #[error("the group has not fetched the partition from this leader")]
    NotLoaded,
}

/// Why none of a partition's acknowledgements were applied. Applications see these messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AcknowledgementError {
    #[error("The ranges or the types of the acknowledgements are invalid.")]
    Malformed,
    #[error("The acknowledgement is past the acquired records.")]
    PastEnd,
    #[error("The record is not acquired by this member. Its lock may have expired.")]
    NotAcquired,
    #[error("Renewing acquisition locks is not enabled for the group.")]
    RenewalDisabled,
}

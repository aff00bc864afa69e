//! The operations of the share coordinator, with their results and errors.

use ottla_base::common::{NO_OFFSET, Offset};
use ottla_base::machine::{NotReadyError, SubmitError};
use ottla_protocol::records::share_state::{SharePartitionKey, ShareState};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareStateParams {
    pub key: SharePartitionKey,
    pub operation: StateOperation,
}

/// What the keys 83 to 87 do to one share partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StateOperation {
    /// Forgets all states and counts. With `keeps_state` it only creates a missing share partition,
    /// so that a late copy of the request cannot bring finished records back.
    Initialize {
        state_epoch: i32,
        start_offset: Offset,
        keeps_state: bool,
    },
    /// Also stores the leader epoch, which fences the earlier leaders.
    Read {
        leader_epoch: i32,
    },
    Write {
        leader_epoch: i32,
        change: ShareState,
    },
    Delete,
    /// Reads all but the batches, and fences nobody.
    ReadSummary,
}

/// Operations that read nothing give the default.
pub type ShareStateResult = Result<StoredShareState, ShareStateError>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredShareState {
    pub leader_epoch: i32,
    pub state: ShareState,
}

impl Default for StoredShareState {
    /// What Kafka reports of a share partition that is not initialized.
    fn default() -> Self {
        let state = ShareState {
            state_epoch: 0,
            start_offset: NO_OFFSET,
            delivery_complete_count: -1,
            batches: Vec::new(),
        };
        Self { leader_epoch: 0, state }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ShareStateError {
    /// Also for a share partition that is not initialized. The message is Kafka's.
    #[error("{0}")]
    InvalidRequest(&'static str),
    #[error("the partition has a later leader")]
    FencedLeaderEpoch,
    #[error("the share partition has a later state epoch")]
    FencedStateEpoch,
    #[error("no such topic or partition")]
    UnknownPartition,
    #[error("the state does not fit a batch of __share_group_state; raise its max.message.bytes")]
    TooLarge,
    #[error("the share coordinator is reading its partition")]
    Loading,
    #[error("another broker coordinates this share partition")]
    NotCoordinator,
    #[error("the share coordinator is not available")]
    NotAvailable,
}

impl From<SubmitError> for ShareStateError {
    fn from(error: SubmitError) -> Self {
        match error {
            SubmitError::Loading => Self::Loading,
            SubmitError::NotReady(
                NotReadyError::NotLeader | NotReadyError::Storage | NotReadyError::DiskStalled,
            )
            | SubmitError::Interrupted => Self::NotCoordinator,
            SubmitError::NotReady(_) | SubmitError::ProducerRejected(_) => Self::NotAvailable,
        }
    }
}

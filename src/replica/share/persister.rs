//! How the leader of a share partition reaches its durable state, which the share coordinator keeps.

use std::pin::Pin;

use ottla_base::common::LeaderEpoch;
use ottla_protocol::records::share_state::{SharePartitionKey, ShareState};

pub type PersisterFuture<T> = Pin<Box<dyn Future<Output = Result<T, PersisterError>> + Send>>;

/// Each call retries for some seconds while the coordinator loads or moves. Calls for one key are
/// in order only if the caller awaits each before the next.
pub trait SharePersister: Send + Sync + 'static {
    /// Also stores `leader_epoch`, which fences the earlier leaders.
    fn read(&self, key: &SharePartitionKey, epoch: LeaderEpoch) -> PersisterFuture<ShareState>;

    /// Merges `change` into the state, and resolves when that is committed.
    fn write(
        &self,
        key: &SharePartitionKey,
        epoch: LeaderEpoch,
        change: ShareState,
    ) -> PersisterFuture<()>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PersisterError {
    #[error("the share partition is not initialized, or has been deleted")]
    Uninitialized,
    #[error("the partition has a later leader")]
    FencedLeaderEpoch,
    #[error("the offsets of the share partition have been reset")]
    FencedStateEpoch,
    #[error("the share coordinator does not know the partition")]
    UnknownPartition,
    /// A write may or may not have been stored.
    #[error("the share coordinator is not available")]
    Unavailable,
}

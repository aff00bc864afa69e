//! What a node does with the bucket as a whole (D48, D49). The partitions' objects belong to `replica`.
//!
//! - `owner.rs`: the active controller keeps the bucket, and uploads the metadata of `snapshot.rs`.
//!   `purge.rs` removes the deleted topics.
//! - `restore.rs`: it takes over another cluster's bucket, and writes what `plan.rs` makes of it.
//!   `takeover.rs` does that for one partition, and `rewind.rs` takes the coordinators back. `--open`
//!   does the same without changing the bucket.
//! - `startup.rs`: a broker waits for all that before it opens its logs.

mod owner;
mod plan;
mod purge;
mod restore;
mod rewind;
mod snapshot;
mod startup;
mod takeover;
#[cfg(test)]
mod tests;

use std::time::Duration;

use ottla_base::machine::SubmitError;
use ottla_config::Moment;
use ottla_controller::ControllerError;
use ottla_remote::{RemoteError, StoreError};

pub use owner::BucketOwner;
pub use startup::{restored_cluster_id, wait_for_bucket, wait_for_restore};

const RETRY_PAUSE: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
enum BucketError {
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error(
        "the bucket belongs to the cluster {cluster_id} in generation {generation}, or to another copy \
         of its disks; each cluster needs a prefix of its own in ottla.remote.url. If that cluster is \
         gone for good, ottla.remote.restore.generation={generation} restores it here, as of any \
         ottla.remote.restore.point that is still set"
    )]
    Taken { cluster_id: String, generation: i64 },
    #[error(
        "a restore has taken the bucket from this cluster. If that was a trial, stop it, and start all \
         nodes here with ottla.remote.restore.generation={generation} and \
         ottla.remote.restore.point=generation-{own_generation}"
    )]
    Overtaken { generation: i64, own_generation: i64 },
    #[error(
        "the bucket lacks the object `cluster`; check ottla.remote.url and any endpoint. If the bucket \
         is gone for good, start all nodes with ottla.remote.replace.generation={0} to go on with an \
         empty one, which gives up all evicted records and restore points"
    )]
    Lost(i64),
    #[error(
        "{count} partition(s) have lost objects, first {first}. Put those back, or choose another \
         restore point. To go on without their records, add ottla.remote.skip.lost.records=true: \
         transactions may then be incomplete, deleted keys may return, and a partition without its \
         manifest is empty. `ottla tools bucket verify` lists all that is lost"
    )]
    LostRecords { count: usize, first: String },
    #[error(
        "these directories have records from after {0}, so a restore to it needs empty ones; move \
         them away, or leave ottla.remote.restore.point out"
    )]
    MomentWithDisks(Moment),
    #[error(
        "the data directory is of another ottla.remote.restore.point, or of before a restore; give a new one"
    )]
    OpenedMoment,
    #[error(
        "a restore with another ottla.remote.restore.point has been interrupted; repeat that, or \
         begin anew from generation {0} on empty directories"
    )]
    OtherMoment(i64),
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error(transparent)]
    Inactive(#[from] SubmitError),
    #[error(
        "the active controller has yet to restore the metadata; it needs the same settings, and its log has any error"
    )]
    RestorePending,
    #[error("this controller is no longer active, and cannot tell whether the bucket has more")]
    Deposed,
    #[error("the metadata cannot be encoded: {0}")]
    Encoding(String),
    #[error("the bucket has no metadata, because its cluster never uploaded any")]
    NoSnapshot,
    #[error("the directories have the topic `{0}` of another cluster; give empty ones")]
    ForeignTopic(String),
    #[error(
        "the cluster has ACLs, which nothing would enforce; set authorizer.class.name as it had it"
    )]
    NoAuthorizer,
}

impl From<StoreError> for BucketError {
    fn from(error: StoreError) -> Self {
        Self::Remote(error.into())
    }
}

impl BucketError {
    fn taken(owner: ottla_remote::Owner) -> Self {
        Self::Taken { cluster_id: owner.cluster_id, generation: owner.generation }
    }

    fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Remote(RemoteError::Store(StoreError::Unavailable(_) | StoreError::Conflict))
                | Self::Inactive(_)
                | Self::RestorePending
        )
    }
}

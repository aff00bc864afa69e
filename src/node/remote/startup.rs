//! What a starting node needs of the bucket. A cluster that has taken its bucket needs nothing.

use std::time::Duration;

use super::restore::Restore;
use super::{BucketError, RETRY_PAUSE, WARNING_INTERVAL};
use crate::controller_link::{ControllerLink, catch_up};
use crate::{NodeContext, NodeError};
use ottla_base::telemetry::RateLimit;
use ottla_remote::{Bucket, RemoteError};
use ottla_replica::RemoteStorage;

/// A restore that takes longer gets a warning.
const RESTORE_PATIENCE: Duration = Duration::from_secs(10);
const RESTORE_POLL: Duration = Duration::from_millis(20);

/// Repeats `attempt` until it succeeds, or until only the operator can help.
async fn insist<T, F>(context: &NodeContext, attempt: impl Fn() -> F) -> Result<T, NodeError>
where
    F: Future<Output = Result<T, BucketError>>,
{
    let (clock, warnings) = (&context.env.clock, RateLimit::once_per(WARNING_INTERVAL));
    loop {
        let error = match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) if error.is_transient() => error,
            Err(error) => {
                return Err(NodeError::Remote(format!("cannot use ottla.remote.url: {error}")));
            }
        };
        if let Some(error) = context.restore_failure.get() {
            return Err(NodeError::Remote(format!(
                "cannot restore from ottla.remote.url: {error}"
            )));
        }
        if warnings.try_acquire(clock.now().0).is_some() {
            tracing::warn!(%error, "the first start with ottla.remote.url waits for the store");
        }
        clock.sleep(RETRY_PAUSE).await;
    }
}

/// The id for a cluster that is founded to restore or to read the bucket.
pub async fn restored_cluster_id(context: &NodeContext) -> Result<Option<String>, NodeError> {
    let Some(bucket) =
        context.bucket.as_ref().filter(|_| context.config.remote.starts_from_bucket())
    else {
        return Ok(None);
    };
    let attempt = || async { Ok(bucket.owner().await?.0.ok_or(RemoteError::NoOwner)?.cluster_id) };
    insist(context, attempt).await.map(Some)
}

/// Waits for the store until the cluster has taken or restored its bucket, and refuses an unfit one.
pub async fn wait_for_bucket(
    context: &NodeContext,
    link: &ControllerLink,
) -> Result<(), NodeError> {
    let Some(bucket) = &context.bucket else { return Ok(()) };
    let keys = &context.config.remote;
    match link.local.as_ref().filter(|_| keys.read_only) {
        Some(apis) => insist(context, || Restore { apis, bucket }.open()).await?,
        None => insist(context, || check_ownership(context, link, bucket)).await?,
    }
    if keys.starts_from_bucket() {
        catch_up(&link.client).await;
    }
    Ok(())
}

/// Waits a while for the partitions that catch up with the bucket. The start is refused if that would cost
/// records of the disks, so that the operator chooses before clients write.
pub async fn wait_for_restore(
    context: &NodeContext,
    remote: &RemoteStorage,
) -> Result<(), NodeError> {
    remote.wait_for_leaders().await;
    let Some(generation) = context.config.remote.restore_generation else { return Ok(()) };
    let partitions = remote.find_local_records().await;
    let Some(first) = partitions.first() else { return Ok(()) };
    Err(NodeError::Remote(format!(
        "{} partition(s), first {first}, have records on these disks that the bucket has deleted or \
         replaced. No record was changed. To keep the disks' records, start without \
         ottla.remote.restore.generation; those partitions then lack the bucket's later records and are \
         not uploaded, and their groups need a reset. To give them up, start all nodes with ottla.remote.restore.generation={} and \
         ottla.remote.restore.discard.local.records=true",
        partitions.len(),
        generation + 1
    )))
}

async fn check_ownership(
    context: &NodeContext,
    link: &ControllerLink,
    bucket: &Bucket,
) -> Result<(), BucketError> {
    let (clock, metadata) = (&context.env.clock, &link.committed_metadata);
    let restored = context.config.remote.restore_generation;
    let is_owner = || metadata.image().remote().generation > restored.unwrap_or(0);
    if !is_owner() {
        let result = match (bucket.owner().await?.0, restored) {
            (Some(owner), Some(generation)) if owner.allows_restore(generation) => {
                let deadline = clock.deadline_in(RESTORE_PATIENCE);
                while !is_owner()
                    && context.restore_failure.get().is_none()
                    && clock.now() < deadline
                {
                    clock.sleep(RESTORE_POLL).await;
                }
                Err(BucketError::RestorePending)
            }
            (Some(owner), _) => {
                // This cluster's own token is committed before the bucket has it.
                catch_up(&link.client).await;
                Err(BucketError::taken(owner))
            }
            (None, Some(_)) => Err(RemoteError::NoOwner.into()),
            (None, None) => {
                bucket.probe(context.incarnation_id).await?;
                bucket.check_unused().await.map_err(Into::into)
            }
        };
        if !is_owner() {
            return result;
        }
    }
    restored.map_or(Ok(()), |_| super::plan::check_authorizer(&metadata.image(), &context.config))
}

//! The last uploads of a broker that stops. Its successors may be stopping too, and may never learn how
//! much it has committed, so each broker uploads its own records. A later leader's stamp ends that.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::job::{Job, JobProgress, Urgency};
use super::{RemoteStorage, TierError};
use crate::partition::Partition;
use ottla_base::reached;
use ottla_remote::{ManifestChange, RemoteError, retry};

/// A store that refuses at once delays the stop only by these.
const PAUSES: [Duration; 5] = [
    Duration::from_millis(50),
    Duration::from_millis(200),
    Duration::from_millis(750),
    Duration::from_secs(1),
    Duration::from_secs(2),
];
/// For a quota, or the cleaner.
const WAIT_STEP: Duration = Duration::from_millis(100);

impl RemoteStorage {
    /// Call this when no more records come. It logs what `ottla.remote.shutdown.timeout.ms` has left undone.
    pub async fn finish_uploads(&self) {
        let clock = &self.env.clock;
        let deadline = clock.deadline_in(self.config.load().remote.shutdown_timeout);
        let partitions =
            self.topics.responsive_partitions().filter(|it| it.unfinished_lead().is_some());
        let mut uploads = FuturesUnordered::from_iter(partitions.map(|partition| async move {
            let is_transient = |error: &TierError| !matches!(error, TierError::NotOwner);
            let result =
                retry(clock, &PAUSES, is_transient, || self.finish_partition(&partition)).await;
            result.map_err(|error| format!("{}: {error}", partition.name()))
        }));
        let (mut unfinished_count, mut cause) = (uploads.len(), None);
        while let Some(Some(result)) = clock.timeout_at(deadline, uploads.next()).await {
            unfinished_count -= usize::from(result.is_ok());
            cause = cause.or(result.err());
        }
        if unfinished_count > 0 {
            let cause =
                cause.unwrap_or_else(|| "ottla.remote.shutdown.timeout.ms has passed".to_owned());
            tracing::warn!(
                partitions = unfinished_count,
                cause,
                "the broker stops with records that the bucket lacks"
            );
        }
    }

    async fn finish_partition(&self, partition: &Arc<Partition>) -> Result<(), TierError> {
        while let Some((term, epoch)) = partition.unfinished_lead() {
            let log = self.log_in(partition, term);
            let _turn = log.turn.lock().await;
            let _permit = self.job_permits.acquire().await;
            let job = Job { storage: self, log: &log, urgency: Urgency::Shutdown(epoch) };
            match Box::pin(job.run()).await {
                Ok(JobProgress::More) => {}
                Ok(JobProgress::Done) | Err(TierError::Remote(RemoteError::Fenced)) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

impl Job<'_> {
    /// Evictions and sweeps are left to the next start.
    pub(super) async fn finish_uploads(
        &self,
        change: &mut ManifestChange<'_>,
    ) -> Result<JobProgress, TierError> {
        reached!("upload at a stop");
        let progress = self.change_manifest(change).await?;
        let status = self.status().await?;
        let is_lacking =
            change.manifest().end_offset.max(status.local_start) < status.uploadable_end;
        if is_lacking && progress == JobProgress::Done {
            self.storage.env.clock.sleep(WAIT_STEP).await;
        }
        Ok(if is_lacking { JobProgress::More } else { JobProgress::Done })
    }
}

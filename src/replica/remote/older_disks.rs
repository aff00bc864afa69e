//! A cluster that takes its bucket back with older disks may have records that the bucket has deleted or
//! replaced since. Getting those back may be why the disks were put back, so both sides keep what they
//! have until the operator chooses.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};

use super::compare::{Conflict, Purpose, Step};
use super::job::{Job, Urgency};
use super::{JOBS_MAX, RemoteStorage};
use crate::partition::Partition;
use ottla_base::common::TopicPartition;
use ottla_remote::{Cleanup, Manifest};
use ottla_storage::{DiskError, Log};

/// A store that is away does not hold up a start for longer.
const CHECK_TIME_MAX: Duration = Duration::from_secs(10);

/// Whether the log has records below the bucket's start that its own retention would keep.
pub(super) fn has_deleted_records(
    log: &Log,
    manifest: &Manifest,
    cleanup: Cleanup,
    now_ms: i64,
) -> Result<bool, DiskError> {
    let end_offset = manifest.start_offset.min(log.end_offset());
    let is_displaced = (0..=manifest.size_bytes() as i64).contains(&cleanup.retention_bytes);
    if end_offset <= log.start_offset().max(log.local_start_offset()) || is_displaced {
        return Ok(false);
    }
    let newest_ms = log.segment_largest_timestamp(log.segment_base_for(end_offset - 1))?;
    let expiry_ms = now_ms.saturating_sub(cleanup.retention_ms);
    Ok(cleanup.retention_ms < 0 || newest_ms.is_none_or(|it| it >= expiry_ms))
}

impl RemoteStorage {
    /// The partitions that keep records of their disks against the bucket.
    pub async fn find_local_records(&self) -> Vec<TopicPartition> {
        let (clock, mut found) = (&self.env.clock, Vec::new());
        let deadline = clock.deadline_in(CHECK_TIME_MAX);
        let partitions = Vec::from_iter(self.topics.responsive_partitions());
        let mut checks =
            stream::iter(partitions).map(|it| self.name_if_kept(it)).buffer_unordered(JOBS_MAX);
        while let Some(Some(name)) = clock.timeout_at(deadline, checks.next()).await {
            found.extend(name);
        }
        found
    }

    async fn name_if_kept(&self, partition: Arc<Partition>) -> Option<TopicPartition> {
        // Most restores begin on empty disks, which need no look at the bucket.
        let has_records = partition.with_log(|log| log.end_offset() > 0).ok()?;
        let log = self.log_of(&partition).filter(|_| has_records)?;
        let manifest = Arc::new(log.folder.manifest().await.ok()?);
        let job = Job { storage: self, log: &log, urgency: Urgency::Routine };
        let is_kept =
            job.compare(&manifest, Purpose::Follow).await.ok()? == Step::Stop(Conflict::OlderDisk);
        is_kept.then(|| TopicPartition::new(partition.topic.clone(), partition.index))
    }
}

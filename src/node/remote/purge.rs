//! Deleted topics: when they were deleted, and their removal from the bucket once no restore point has them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;

use super::owner::Claim;
use ottla_base::common::{TopicId, lock};
use ottla_base::env::Instant;
use ottla_broker::ControllerApis;
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_remote::{Bucket, Deletion, Keeping, RemoteError, SnapshotFolder};

/// A deleted topic's folder must stay empty for this long, since an upload may be under way.
const PURGE_PATIENCE: Duration = Duration::from_secs(600);

pub(super) struct TopicPurge {
    apis: Arc<ControllerApis>,
    bucket: Bucket,
    /// The deleted topics that the metadata may forget.
    purged: Mutex<BTreeSet<TopicId>>,
    /// When this node has learned of each deletion.
    deletion_times: Mutex<BTreeMap<TopicId, i64>>,
}

/// What one term of a controller knows of the deleted topics.
#[derive(Default)]
struct Progress {
    empty_since: BTreeMap<TopicId, Instant>,
    /// The time of the oldest point, with the topics that were deleted before it.
    oldest: Option<(i64, BTreeSet<TopicId>)>,
}

impl TopicPurge {
    pub fn new(apis: &Arc<ControllerApis>, bucket: &Bucket) -> Self {
        let (purged, deletion_times) = Default::default();
        Self { apis: apis.clone(), bucket: bucket.clone(), purged, deletion_times }
    }

    pub async fn time_deletions(&self) {
        let metadata = &self.apis.committed_metadata;
        let (mut applied, mut known) = (metadata.applied_offset(), metadata.image());
        while applied.changed().await.is_ok() {
            let image = metadata.image();
            let (old, new) = (&known.remote().deleted_topics, &image.remote().deleted_topics);
            if !old.ptr_eq(new) {
                let (mut times, now_ms) =
                    (lock(&self.deletion_times), self.apis.env.clock.wall_ms());
                times.retain(|id, _| new.contains(id));
                times.extend(new.iter().filter(|id| !old.contains(*id)).map(|id| (*id, now_ms)));
            }
            known = image;
        }
    }

    pub fn deletions_since(&self, since_ms: i64) -> Vec<Deletion> {
        let times = lock(&self.deletion_times);
        let new = times.iter().filter(|(_, ms)| since_ms <= **ms);
        new.map(|(id, ms)| Deletion::new(*id, *ms)).collect()
    }

    pub fn take_purged_topics(&self) -> Vec<TopicId> {
        Vec::from_iter(std::mem::take(&mut *lock(&self.purged)))
    }

    /// A topic is purged only after a token that follows its deletion has reached the bucket.
    pub async fn run(&self, mut claims: watch::Receiver<Option<Arc<Claim>>>) {
        let (mut progress, mut has_surveyed) = (Progress::default(), false);
        while claims.changed().await.is_ok() {
            let Some(claim) = claims.borrow_and_update().clone() else { continue };
            if !has_surveyed {
                has_surveyed = self.report_kept_objects().await.is_ok();
            }
            if let Err(error) = self.purge(&claim, &mut progress).await {
                tracing::warn!(%error, "deleted topics stay in the bucket for now");
            }
        }
    }

    /// Names what only an operator removes.
    async fn report_kept_objects(&self) -> Result<(), RemoteError> {
        let mut folders = self.bucket.topics().await?;
        let image = self.apis.committed_metadata.image();
        let present = image.folder_ids();
        let is_known = |id| present.contains(&id) || image.remote().deleted_topics.contains(&id);
        folders.retain(|(_, id)| !id.is_some_and(is_known));
        if image.remote().generation > 1
            && let generations = self.bucket.generation_numbers().await?
            && !generations.is_empty()
        {
            tracing::info!(
                ?generations,
                "the bucket keeps what it had before a restore, until `ottla tools bucket purge`"
            );
        }
        if let Some((first, _)) = folders.first() {
            tracing::warn!(
                count = folders.len(),
                ?first,
                "folders in the bucket's `topics/` belong to no known topic, and are left untouched"
            );
        }
        Ok(())
    }

    /// The deleted topics that no point has.
    async fn find_expired(
        &self,
        claim: &Claim,
        progress: &mut Progress,
    ) -> Result<BTreeSet<TopicId>, RemoteError> {
        if claim.owner.points.is_none() {
            return Ok(claim.image.remote().deleted_topics.iter().copied().collect());
        }
        let oldest = self.bucket.oldest_owner(&claim.owner).await?;
        // A restore may have brought back what was deleted before it.
        if oldest.version <= claim.owner.restored_version {
            return Ok(BTreeSet::new());
        }
        if let Some((_, ids)) = progress.oldest.as_ref().filter(|it| it.0 == oldest.since_ms) {
            return Ok(ids.clone());
        }
        let mut ids = BTreeSet::new();
        for record in self.bucket.read_snapshot(&oldest.snapshot, SnapshotFolder::Metadata).await? {
            if let MetadataRecord::RemoteState(state) = record {
                ids.extend(state.deleted_topics.into_iter().map(TopicId));
            }
        }
        progress.oldest = Some((oldest.since_ms, ids.clone()));
        Ok(ids)
    }

    async fn purge(&self, claim: &Claim, progress: &mut Progress) -> Result<(), RemoteError> {
        let deleted = &claim.image.remote().deleted_topics;
        progress.empty_since.retain(|id, _| deleted.contains(id));
        if deleted.is_empty() {
            return Ok(());
        }
        let expired = self.find_expired(claim, progress).await?;
        let present =
            BTreeSet::from_iter(self.bucket.topics().await?.into_iter().filter_map(|it| it.1));
        for id in deleted {
            let (now, image) = (self.apis.env.clock.now(), self.apis.committed_metadata.image());
            if !image.remote().deleted_topics.contains(id) || lock(&self.purged).contains(id) {
                continue;
            }
            if present.contains(id)
                && (!expired.contains(id)
                    || self.bucket.purge_topic(*id, Keeping::All(None)).await? > 0)
            {
                progress.empty_since.remove(id);
            }
            if *progress.empty_since.entry(*id).or_insert(now) + PURGE_PATIENCE <= now {
                lock(&self.purged).insert(*id);
            }
        }
        Ok(())
    }
}

//! Taking a bucket and keeping it (D48).
//!
//! The active controller commits a random token to the metadata log, and then swaps it into the object
//! `cluster`. Of two clusters with the same disks only one can do that, and the other stops writing.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use uuid::Uuid;

use super::purge::TopicPurge;
use super::restore::Restore;
use super::snapshot::snapshot_records;
use super::{BucketError, RETRY_PAUSE, WARNING_INTERVAL};
use crate::NodeContext;
use ottla_base::common::{Offset, lock};
use ottla_base::env::Instant;
use ottla_base::machine::Journal;
use ottla_base::telemetry::{RateLimit, ScrapedMetric};
use ottla_broker::ControllerApis;
use ottla_controller::{ReadImageParams, RenewRemoteTokenParams, RestoreMetadataParams};
use ottla_metadata::Image;
use ottla_protocol::records::metadata::RemoteStateRecord;
use ottla_remote::{
    Bucket, BucketFormat, Keeping, Owner, Points, Precondition, RemoteError, SnapshotDraft,
    StoreError, retry, swap_time,
};

const SNAPSHOT_RETRY_PAUSE: Duration = Duration::from_secs(5);
const SNAPSHOT_CHECK_INTERVALS: u64 = 10;
const STOP_PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];
/// The brokers that stop try their uploads for a little longer.
const STOP_TOKEN_WAIT: Duration = Duration::from_secs(3);
const POINTS_RETENTION_MS: i64 = 3 * 24 * 3600 * 1000;

/// What a swap has put into the bucket.
pub(super) struct Claim {
    pub image: Arc<Image>,
    pub owner: Owner,
    time: Instant,
    /// Why the bucket still has an earlier snapshot.
    snapshot_failure: Option<StoreError>,
}

/// How the bucket's metadata compares with an image.
enum StoredMetadata {
    Older,
    /// It is the same, or a successor has uploaded newer metadata under the same token.
    UpToDate,
    /// It is under the image's token, but from a release that notes no offset.
    Unknown,
    /// It is under a token that the image lacks.
    Foreign,
}

impl StoredMetadata {
    fn compare(owner: &Owner, image: &Image) -> Self {
        let remote = image.remote();
        if !remote.knows_token(&owner.token) {
            return Self::Foreign;
        }
        if owner.snapshot_offset == 0 && owner.has_token(remote.pending_token) {
            return Self::Unknown;
        }
        if owner.snapshot_offset < image.end_offset { Self::Older } else { Self::UpToDate }
    }
}

/// A snapshot under an earlier token precedes the pending one, even if it came from disks with a longer log.
fn inherited_offset(owner: &Owner, image: &Image) -> Offset {
    let remote = image.remote();
    if owner.has_token(remote.pending_token) {
        return owner.snapshot_offset;
    }
    owner.snapshot_offset.min(remote.pending_offset)
}

fn is_same_state(draft: &SnapshotDraft, owner: &Owner) -> bool {
    draft.equals(&owner.snapshot) && !owner.is_half_restored()
}

/// A broker trusts only a token that is newer than its registration.
fn is_token_awaited(image: &Image) -> bool {
    let remote = image.remote();
    remote.confirmed_token.is_nil() || image.brokers().any(|it| it.epoch >= remote.pending_offset)
}

/// A controller's work on the bucket.
pub struct BucketOwner {
    apis: Arc<ControllerApis>,
    bucket: Bucket,
    /// The last token that this controller has put into the bucket.
    claim: tokio::sync::watch::Sender<Option<Arc<Claim>>>,
    /// The token that was pending at this controller's last renewal, and the one that was to follow it.
    own_tokens: Mutex<Vec<Uuid>>,
    purge: TopicPurge,
    warnings: RateLimit,
    started: Instant,
    /// Whether this controller has replaced the snapshot and deleted all earlier ones. It does so once in
    /// any case, which brings back a lost part.
    is_snapshot_settled: AtomicBool,
    restore_failure: Arc<OnceLock<String>>,
    snapshot_errors: Arc<AtomicU64>,
}

impl BucketOwner {
    /// Returns `None` unless the node may write to a bucket.
    pub fn new(context: &NodeContext, apis: &Arc<ControllerApis>) -> Option<Arc<Self>> {
        let bucket = context.bucket.clone().filter(|_| !context.config.remote.read_only)?;
        let owner = Self {
            started: apis.env.clock.now(),
            apis: apis.clone(),
            purge: TopicPurge::new(apis, &bucket),
            bucket,
            claim: Default::default(),
            own_tokens: Mutex::default(),
            is_snapshot_settled: AtomicBool::new(false),
            restore_failure: context.restore_failure.clone(),
            snapshot_errors: Arc::default(),
            warnings: RateLimit::once_per(WARNING_INTERVAL),
        };
        let errors = owner.snapshot_errors.clone();
        context.metrics.on_scrape(move |page| {
            page.put(ScrapedMetric::RemoteMetadataErrors, errors.load(Ordering::Relaxed))
        });
        Some(Arc::new(owner))
    }

    pub async fn run(self: Arc<Self>) {
        tokio::select! {
            biased;
            () = self.purge.time_deletions() => {}
            () = self.own_while_active() => {}
        }
    }

    async fn own_while_active(&self) {
        let mut leadership = self.apis.quorum.leadership();
        while leadership.wait_for(|it| it.is_leader).await.is_ok() {
            // A long purge must not keep a broker waiting for its token.
            tokio::select! {
                biased;
                _ = leadership.changed() => drop(self.purge.take_purged_topics()),
                () = self.purge.run(self.claim.subscribe()) => {}
                () = self.keep_renewing() => {}
            }
        }
    }

    /// Uploads the last changes of the metadata, if this controller was the last to keep the bucket. A new
    /// token would need the quorum, which may have stopped.
    pub async fn finish_uploads(&self) {
        let clock = &self.apis.env.clock;
        let timeout = self.apis.config.load().remote.shutdown_timeout;
        let deadline = clock.deadline_in(timeout);
        // The last uploads of a broker that has just started need a new token, and so this voter.
        let mut applied = self.apis.committed_metadata.applied_offset();
        let renewal = applied.wait_for(|_| !is_token_awaited(&self.image()));
        clock.timeout_at(clock.deadline_in(STOP_TOKEN_WAIT.min(timeout / 2)), renewal).await;
        let attempts =
            retry(clock, &STOP_PAUSES, BucketError::is_transient, || self.replace_snapshot());
        let cause = match clock.timeout_at(deadline, attempts).await {
            Some(Ok(())) => return,
            Some(Err(error)) => error.to_string(),
            None => "ottla.remote.shutdown.timeout.ms has passed".to_owned(),
        };
        tracing::warn!(cause, "the controller stops with metadata that the bucket may lack");
    }

    /// A renewal may be under way or may have failed, so the bucket can have either token.
    async fn replace_snapshot(&self) -> Result<(), BucketError> {
        let leadership = self.apis.quorum.leadership();
        let (first_leadership, image) = (*leadership.borrow(), self.image());
        let remote = image.remote();
        let is_uploaded = self.claim.borrow().as_ref().is_some_and(|it| {
            it.image.end_offset == image.end_offset && it.snapshot_failure.is_none()
        });
        if is_uploaded || !lock(&self.own_tokens).contains(&remote.pending_token) {
            return Ok(());
        }
        let (owner, precondition) = self.bucket.owner().await?;
        let owner = owner.ok_or(RemoteError::NoOwner)?;
        let last_leadership = *leadership.borrow();
        let is_active = last_leadership.is_leader;
        let is_renewed = self.image().remote().pending_token != remote.pending_token;
        match StoredMetadata::compare(&owner, &image) {
            StoredMetadata::Older => {}
            StoredMetadata::UpToDate => return Ok(()),
            // No controller has more than the active one, unless its image is from before its election.
            StoredMetadata::Unknown if is_active && last_leadership == first_leadership => {}
            StoredMetadata::Unknown => return Err(BucketError::Deposed),
            StoredMetadata::Foreign if is_renewed => return Err(StoreError::Conflict.into()),
            StoredMetadata::Foreign if is_active => return Err(BucketError::taken(owner)),
            // A deposed controller may not have heard of its successor's token.
            StoredMetadata::Foreign => return Ok(()),
        }
        let claim = self.swap(image, Some(owner), precondition).await?;
        claim.snapshot_failure.map_or(Ok(()), |error| Err(error.into()))
    }

    fn image(&self) -> Arc<Image> {
        self.apis.committed_metadata.image()
    }

    fn claimed_image(&self) -> Option<Arc<Image>> {
        self.claim.borrow().as_ref().map(|it| it.image.clone())
    }

    async fn keep_renewing(&self) {
        let (clock, mut applied) =
            (&self.apis.env.clock, self.apis.committed_metadata.applied_offset());
        loop {
            let owned = match self.renew().await {
                Ok(Some(image)) => image,
                // Disks from long before that swap know its token too, and must not get the bucket.
                Ok(None) => continue,
                Err(error) => {
                    self.pause_after(error).await;
                    continue;
                }
            };
            let (start, remote) = (clock.now(), owned.remote());
            let has_other_topics = |image: Arc<Image>| {
                image.remote().deleted_topics.len() > remote.deleted_topics.len()
                    || image.topics().len() != owned.topics().len()
            };
            let mut interval = self.apis.config.load().remote.upload_interval;
            if !self.is_snapshot_settled.load(Ordering::Relaxed) {
                interval = interval.min(SNAPSHOT_RETRY_PAUSE);
            }
            let deadline = clock.deadline_in(interval);
            clock
                .timeout_at(
                    deadline,
                    applied.wait_for(|_| {
                        is_token_awaited(&self.image()) || has_other_topics(self.image())
                    }),
                )
                .await;
            if !is_token_awaited(&self.image()) {
                clock.sleep_until(deadline.min(start + RETRY_PAUSE)).await;
            }
        }
    }

    async fn pause_after(&self, error: BucketError) {
        let clock = &self.apis.env.clock;
        if matches!(error, BucketError::Inactive(_)) {
            return clock.sleep(RETRY_PAUSE / 10).await;
        }
        // At first the own broker has yet to register, or is about to end the process with this error.
        let is_news =
            self.image().remote().generation > 0 || self.started + RETRY_PAUSE < clock.now();
        if is_news && self.warnings.try_acquire(clock.now().0).is_some() {
            tracing::warn!(%error, "cannot confirm that this cluster owns its bucket");
        }
        clock.sleep(RETRY_PAUSE).await;
    }

    /// Returns the image whose new token the bucket now has, or `None` if it had to get an earlier one first.
    async fn renew(&self) -> Result<Option<Arc<Image>>, BucketError> {
        let new_token = self.apis.env.random.uuid();
        *lock(&self.own_tokens) = vec![self.image().remote().pending_token, new_token];
        let (mut owner, mut precondition) = self.bucket.owner().await?;
        if let Some(generation) = self.apis.config.load_full().remote.restore_generation {
            let found = owner.clone().ok_or(RemoteError::NoOwner)?;
            if found.allows_restore(generation) {
                Box::pin(self.restore(generation, found, precondition)).await?;
                (owner, precondition) = self.bucket.owner().await?;
            }
        }
        let image = self.image();
        let remote = image.remote();
        match &owner {
            None if remote.generation == 0 => {
                self.bucket.probe(self.apis.env.random.uuid()).await?;
                self.bucket.check_unused().await?;
            }
            Some(it) if it.has_token(remote.pending_token) => {}
            // The last swap may still land, so no other token may take its place.
            None if remote.confirmed_token.is_nil() => {
                return self.swap(image, owner, precondition).await.map(|_| None);
            }
            Some(it) if it.has_token(remote.confirmed_token) => {
                return self.swap(image, owner, precondition).await.map(|_| None);
            }
            None => {
                return self.replace_bucket(image, new_token, precondition).await.map(|()| None);
            }
            Some(it)
                if (1..it.generation).contains(&remote.generation) && it.restored_version > 0 =>
            {
                let (generation, own_generation) = (it.generation, remote.generation);
                return Err(BucketError::Overtaken { generation, own_generation });
            }
            Some(it) => return Err(BucketError::taken(it.clone())),
        }
        let landed_token = remote.pending_token;
        let purged_topics = self.purge.take_purged_topics();
        let params = RenewRemoteTokenParams { landed_token, new_token, purged_topics };
        self.apis.handle.submit(params).await??;
        let image = Some(self.image()).filter(|it| it.remote().pending_token == new_token);
        let claim = self.swap(image.ok_or(StoreError::Conflict)?, owner, precondition).await?;
        let image = claim.image.clone();
        self.claim.send_replace(Some(Arc::new(claim)));
        Ok(Some(image))
    }

    /// Takes an empty bucket as at the cluster's first start, if the operator has given the old one up.
    async fn replace_bucket(
        &self,
        image: Arc<Image>,
        pending_token: Uuid,
        precondition: Precondition,
    ) -> Result<(), BucketError> {
        let (random, generation) = (&self.apis.env.random, image.remote().generation);
        if self.apis.config.load().remote.replace_generation != Some(generation) {
            return Err(BucketError::Lost(generation));
        }
        self.bucket.probe(random.uuid()).await?;
        self.bucket.check_unused().await?;
        let record = RemoteStateRecord {
            generation: generation + 1,
            pending_token,
            pending_offset: image.end_offset,
            ..Default::default()
        };
        self.apis.handle.submit(RestoreMetadataParams { records: &[record.into()] }).await?;
        tracing::warn!(generation = generation + 1, "an empty bucket replaces the lost one");
        let image = Some(self.image()).filter(|it| it.remote().pending_token == pending_token);
        self.swap(image.ok_or(StoreError::Conflict)?, None, precondition).await.map(drop)
    }

    async fn restore(
        &self,
        generation: i64,
        owner: Owner,
        precondition: Precondition,
    ) -> Result<(), BucketError> {
        let image = self.apis.handle.submit(ReadImageParams).await?;
        // A deposed controller may have begun the restore again after this one had finished it.
        let is_overtaken = owner.is_restoring && !owner.has_token(image.remote().confirmed_token);
        if image.remote().generation > generation && !is_overtaken {
            return Ok(());
        }
        let result =
            Restore { apis: &self.apis, bucket: &self.bucket }.run(owner, precondition).await;
        if let Some(error) = result.as_ref().err().filter(|it| !it.is_transient()) {
            self.restore_failure.get_or_init(|| error.to_string());
            // The node's broker ends the process with this error.
            if !self.apis.config.load().node.has_broker_role() {
                tracing::error!(%error, "cannot restore from ottla.remote.url");
            }
            self.apis.env.clock.sleep(WARNING_INTERVAL).await;
        }
        result
    }

    /// A node that merely lacks a setting must not end the points, so only an explicit one shortens them.
    fn points(&self, image: &Image, previous: &Owner) -> Option<Points> {
        let keys = &self.apis.config.load().remote;
        let has_backup = keys.backup || image.node_with_backup().is_some();
        let default_ms = if has_backup { POINTS_RETENTION_MS } else { 0 };
        let previous_ms = previous.points.map_or(0, |it| it.retention_ms);
        let retention_ms = keys.points_retention_ms.unwrap_or(default_ms.max(previous_ms));
        let clock = &self.apis.env.clock;
        let elapsed =
            self.claim.borrow().as_ref().map_or(keys.upload_interval, |it| clock.now() - it.time);
        Points::renewed(previous.points, retention_ms, clock.wall_ms(), elapsed.as_millis() as i64)
    }

    async fn swap(
        &self,
        image: Arc<Image>,
        previous: Option<Owner>,
        precondition: Precondition,
    ) -> Result<Claim, BucketError> {
        let (env, remote, source) = (&self.apis.env, image.remote(), image.clone());
        let previous = previous.unwrap_or_default();
        let draft = env.tasks.spawn_blocking(move || SnapshotDraft::new(snapshot_records(&source)));
        let draft = draft.await.map_err(|error| BucketError::Encoding(error.to_string()))?;
        let draft = draft.map_err(|error| BucketError::Encoding(error.to_string()))?;
        let is_checked = previous.version.is_multiple_of(SNAPSHOT_CHECK_INTERVALS);
        if is_checked && self.bucket.has_snapshot(&previous.snapshot).await == Ok(false) {
            tracing::warn!("the bucket has lost a part of the metadata, which is uploaded again");
            self.is_snapshot_settled.store(false, Ordering::Relaxed);
        }
        let is_current =
            is_same_state(&draft, &previous) && self.is_snapshot_settled.load(Ordering::Relaxed);
        let written_ms = swap_time(previous.written_ms, env.clock.wall_ms());
        let mut owner = Owner {
            cluster_id: self.apis.cluster_id.to_string(),
            generation: remote.generation,
            token: remote.pending_token.into(),
            token_offset: remote.pending_offset,
            version: previous.version + 1,
            is_restoring: false,
            restored_moment: String::new(),
            format: BucketFormat::CommittedRecords.into(),
            points: self.points(&image, &previous),
            written_ms,
            since_ms: previous.since_ms.min(written_ms),
            snapshot_offset: inherited_offset(&previous, &image),
            ..previous.clone()
        };
        let mut failure = None;
        if !is_current {
            self.is_snapshot_settled.store(false, Ordering::Relaxed);
            // Without a new token, brokers would neither upload nor free a full bucket.
            failure = self.put_snapshot(draft, &image, &previous, &mut owner).await.err();
            self.snapshot_errors.fetch_add(u64::from(failure.is_some()), Ordering::Relaxed);
        }
        if failure.is_none() {
            owner.snapshot_offset = image.end_offset;
        }
        // The earlier metadata does not fit the partitions that have gone back.
        if let Some(error) = failure.take_if(|_| previous.is_half_restored()) {
            return Err(error.into());
        }
        self.bucket.swap_owner(&owner, precondition).await?;
        if !is_current || (is_checked && owner.kept_version > 0) {
            let sweep = self.bucket.sweep_snapshots(&owner, Keeping::All(owner.points)).await;
            self.is_snapshot_settled.store(sweep.is_ok() && failure.is_none(), Ordering::Relaxed);
        }
        if let Some(error) =
            failure.as_ref().filter(|_| self.warnings.try_acquire(env.clock.now().0).is_some())
        {
            tracing::error!(%error, "cannot back up the metadata, so a restore would get an older state");
        }
        Ok(Claim { image, owner, time: env.clock.now(), snapshot_failure: failure })
    }

    /// Gives `owner` a new snapshot, and keeps the `previous` one if that is to be a point.
    async fn put_snapshot(
        &self,
        draft: SnapshotDraft,
        image: &Image,
        previous: &Owner,
        owner: &mut Owner,
    ) -> Result<(), StoreError> {
        let is_changed = !is_same_state(&draft, previous);
        let is_kept = is_changed && self.is_point(image, previous, owner).await?;
        if is_kept {
            let deletions = self.purge.deletions_since(previous.since_ms);
            let point = Owner { deletions, ..previous.clone() };
            self.bucket.keep_point(&point, owner.written_ms).await?;
        }
        let random = &self.apis.env.random;
        owner.snapshot = self.bucket.put_snapshot(draft, previous.version, random).await?;
        if is_changed {
            owner.since_ms = owner.written_ms;
        }
        if is_kept {
            owner.kept_version = previous.version;
        }
        Ok(())
    }

    /// Each upload interval has one point, and so has the last state of a topic with records in the bucket.
    async fn is_point(
        &self,
        image: &Image,
        previous: &Owner,
        owner: &Owner,
    ) -> Result<bool, StoreError> {
        if owner.points.is_none() || previous.points.is_none() {
            return Ok(false);
        }
        let interval_ms = self.apis.config.load().remote.upload_interval.as_millis() as i64;
        let is_same_interval = previous.since_ms / interval_ms == owner.written_ms / interval_ms
            && !previous.is_half_restored();
        let Some(claimed) = self.claimed_image().filter(|_| is_same_interval) else {
            return Ok(true);
        };
        // Without a point before its deletion, even a topic that `claimed` lacks would be purged at once.
        for id in &image.remote().deleted_topics {
            if !claimed.remote().deleted_topics.contains(id)
                && !self.bucket.partitions(*id).await?.is_empty()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

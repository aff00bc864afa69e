//! Taking a bucket and keeping it (D48).
//!
//! The active controller commits a random token to the metadata log, and then swaps it into the object
//! `cluster`. Of two clusters with the same disks only one can do that, and the other stops writing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use super::restore::Restore;
use super::snapshot::snapshot_records;
use super::{BucketError, RETRY_PAUSE, WARNING_INTERVAL};
use crate::NodeContext;
use ottla_base::common::{TopicId, lock};
use ottla_base::env::Instant;
use ottla_base::machine::Journal;
use ottla_base::telemetry::{RateLimit, ScrapedMetric};
use ottla_broker::ControllerApis;
use ottla_controller::{ReadImageParams, RenewRemoteTokenParams};
use ottla_metadata::{Image, REMOTE_FEATURE};
use ottla_remote::{
    Bucket, BucketFormat, Owner, Precondition, RemoteError, SnapshotDraft, StoreError, retry,
};

const SNAPSHOT_RETRY_PAUSE: Duration = Duration::from_secs(5);
const SNAPSHOT_CHECK_INTERVALS: u64 = 10;
const STOP_PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];
/// A deleted topic's folder must stay empty for this long, since an upload may be under way.
const PURGE_PATIENCE: Duration = Duration::from_secs(600);

/// A controller's work on the bucket.
pub struct BucketOwner {
    apis: Arc<ControllerApis>,
    bucket: Bucket,
    /// The image whose token this controller has last put into the bucket.
    owning_image: tokio::sync::watch::Sender<Option<Arc<Image>>>,
    /// The deleted topics that the metadata may forget.
    purged: Mutex<BTreeSet<TopicId>>,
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
        let (owning_image, purged) = Default::default();
        let owner = Self {
            started: apis.env.clock.now(),
            apis: apis.clone(),
            bucket,
            owning_image,
            purged,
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
        let mut leadership = self.apis.quorum.leadership();
        while leadership.wait_for(|it| it.is_leader).await.is_ok() {
            // A long purge must not keep a broker waiting for its token.
            tokio::select! {
                biased;
                _ = leadership.changed() => lock(&self.purged).clear(),
                () = self.keep_purging() => {}
                () = self.keep_renewing() => {}
            }
        }
    }

    /// Uploads the last changes of the metadata, if the bucket's token is this controller's. A new token
    /// would need the quorum, which may have stopped.
    pub async fn finish_uploads(&self) {
        let clock = &self.apis.env.clock;
        let deadline = clock.deadline_in(self.apis.config.load().remote.shutdown_timeout);
        let attempts =
            retry(clock, &STOP_PAUSES, BucketError::is_transient, || self.replace_snapshot());
        let cause = match clock.timeout_at(deadline, attempts).await {
            Some(Ok(())) => return,
            Some(Err(error)) => error.to_string(),
            None => "ottla.remote.shutdown.timeout.ms has passed".to_owned(),
        };
        tracing::warn!(cause, "the controller stops with metadata that the bucket may lack");
    }

    async fn replace_snapshot(&self) -> Result<(), BucketError> {
        let (image, owned) = (self.image(), self.owning_image.borrow().clone());
        let Some(owned) = owned.filter(|it| it.end_offset < image.end_offset) else {
            return Ok(());
        };
        let (owner, precondition) = self.bucket.owner().await?;
        if owner.as_ref().is_some_and(|it| it.has_token(owned.remote().pending_token)) {
            self.swap(image, owner, precondition).await?;
        }
        Ok(())
    }

    fn image(&self) -> Arc<Image> {
        self.apis.committed_metadata.image()
    }

    async fn keep_renewing(&self) {
        let (clock, mut applied) =
            (&self.apis.env.clock, self.apis.committed_metadata.applied_offset());
        loop {
            let owned = match self.renew().await {
                Ok(image) => image,
                Err(error) => {
                    self.pause_after(error).await;
                    continue;
                }
            };
            let (start, remote) = (clock.now(), owned.remote());
            // A broker trusts only a token that is newer than its registration.
            let is_awaited = |image: Arc<Image>| {
                remote.confirmed_token.is_nil()
                    || image.brokers().any(|it| it.epoch >= remote.pending_offset)
            };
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
                    applied
                        .wait_for(|_| is_awaited(self.image()) || has_other_topics(self.image())),
                )
                .await;
            if !is_awaited(self.image()) {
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

    /// Returns the image whose pending token the bucket now has.
    async fn renew(&self) -> Result<Arc<Image>, BucketError> {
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
                return self.swap(image, owner, precondition).await;
            }
            Some(it) if it.has_token(remote.confirmed_token) => {
                return self.swap(image, owner, precondition).await;
            }
            None => return Err(RemoteError::NoOwner.into()),
            Some(it) => return Err(BucketError::taken(it.clone())),
        }
        let (landed_token, new_token) = (remote.pending_token, self.apis.env.random.uuid());
        let purged_topics = Vec::from_iter(std::mem::take(&mut *lock(&self.purged)));
        let params = RenewRemoteTokenParams { landed_token, new_token, purged_topics };
        self.apis.handle.submit(params).await??;
        let image = Some(self.image()).filter(|it| it.remote().pending_token == new_token);
        let image = self.swap(image.ok_or(StoreError::Conflict)?, owner, precondition).await?;
        self.owning_image.send_replace(Some(image.clone()));
        Ok(image)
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

    async fn swap(
        &self,
        image: Arc<Image>,
        previous: Option<Owner>,
        precondition: Precondition,
    ) -> Result<Arc<Image>, BucketError> {
        let (env, remote, source) = (&self.apis.env, image.remote(), image.clone());
        let previous = previous.unwrap_or_default();
        let format =
            previous.format().max(BucketFormat::of_level(image.feature_level(REMOTE_FEATURE)));
        let Owner { version, mut snapshot, .. } = previous;
        let draft = env.tasks.spawn_blocking(move || SnapshotDraft::new(snapshot_records(&source)));
        let draft = draft.await.map_err(|error| BucketError::Encoding(error.to_string()))?;
        let draft = draft.map_err(|error| BucketError::Encoding(error.to_string()))?;
        let mut failure = None;
        if version % SNAPSHOT_CHECK_INTERVALS == 0
            && self.bucket.has_snapshot(&snapshot).await == Ok(false)
        {
            tracing::warn!("the bucket has lost a part of the metadata, which is uploaded again");
            self.is_snapshot_settled.store(false, Ordering::Relaxed);
        }
        let is_current =
            draft.equals(&snapshot) && self.is_snapshot_settled.load(Ordering::Relaxed);
        if !is_current {
            self.is_snapshot_settled.store(false, Ordering::Relaxed);
            // Without a new token, brokers would neither upload nor free a full bucket.
            match self.bucket.put_snapshot(draft, version, &env.random).await {
                Ok(new) => snapshot = new,
                Err(error) => {
                    self.snapshot_errors.fetch_add(1, Ordering::Relaxed);
                    failure = Some(error);
                }
            }
        }
        let owner = Owner {
            cluster_id: self.apis.cluster_id.to_string(),
            generation: remote.generation,
            token: remote.pending_token.into(),
            token_offset: remote.pending_offset,
            version: version + 1,
            snapshot,
            is_restoring: false,
            format: format.into(),
        };
        self.bucket.swap_owner(&owner, precondition).await?;
        if !is_current {
            let sweep = self.bucket.sweep_snapshots(&owner).await;
            self.is_snapshot_settled.store(sweep.is_ok() && failure.is_none(), Ordering::Relaxed);
        }
        if let Some(error) =
            failure.filter(|_| self.warnings.try_acquire(env.clock.now().0).is_some())
        {
            tracing::error!(%error, "cannot back up the metadata, so a restore would get an older state");
        }
        Ok(image)
    }

    /// A topic is purged only after a token that follows its deletion has reached the bucket.
    async fn keep_purging(&self) {
        let mut images = self.owning_image.subscribe();
        let (mut empty_since, mut has_surveyed) = (BTreeMap::new(), false);
        while images.changed().await.is_ok() {
            let image = images.borrow_and_update().clone().unwrap_or_default();
            if !has_surveyed {
                has_surveyed = self.report_unknown_folders().await.is_ok();
            }
            if let Err(error) = self.purge(&image, &mut empty_since).await {
                tracing::warn!(%error, "deleted topics stay in the bucket for now");
            }
        }
    }

    async fn report_unknown_folders(&self) -> Result<(), StoreError> {
        let mut folders = self.bucket.topics().await?;
        let image = self.image();
        let is_known =
            |id| image.topics().by_id(id).is_some() || image.remote().deleted_topics.contains(&id);
        folders.retain(|(_, id)| !id.is_some_and(is_known));
        if let Some((first, _)) = folders.first() {
            tracing::warn!(
                count = folders.len(),
                ?first,
                "folders in the bucket's `topics/` belong to no known topic, and are left untouched"
            );
        }
        Ok(())
    }

    async fn purge(
        &self,
        image: &Image,
        empty_since: &mut BTreeMap<TopicId, Instant>,
    ) -> Result<(), StoreError> {
        let deleted = &image.remote().deleted_topics;
        empty_since.retain(|id, _| deleted.contains(id));
        if deleted.is_empty() {
            return Ok(());
        }
        let present =
            BTreeSet::from_iter(self.bucket.topics().await?.into_iter().filter_map(|it| it.1));
        for id in deleted {
            let now = self.apis.env.clock.now();
            let is_deleted = self.image().remote().deleted_topics.contains(id);
            if !is_deleted || lock(&self.purged).contains(id) {
                continue;
            }
            if present.contains(id) && self.bucket.purge_topic(*id).await? > 0 {
                empty_since.remove(id);
            }
            if *empty_since.entry(*id).or_insert(now) + PURGE_PATIENCE <= now {
                lock(&self.purged).insert(*id);
            }
        }
        Ok(())
    }
}

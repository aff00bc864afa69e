//! Taking a bucket and keeping it (D48).
//!
//! The active controller commits a random token to the metadata log, and then swaps it into the object
//! `cluster`. Of two clusters with the same disks only one can do that, and the other stops writing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::controller_link::{ControllerLink, catch_up};
use super::{NodeContext, NodeError};
use ottla_base::common::{TopicId, lock};
use ottla_base::env::Instant;
use ottla_base::machine::{Journal, SubmitError};
use ottla_base::telemetry::RateLimit;
use ottla_broker::ControllerApis;
use ottla_controller::{ControllerError, RenewRemoteTokenParams};
use ottla_metadata::Image;
use ottla_remote::{Bucket, Owner, Precondition, RemoteError, StoreError};

const RETRY_PAUSE: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// A deleted topic's folder must stay empty for this long, since an upload may be under way.
const PURGE_PATIENCE: Duration = Duration::from_secs(600);

#[derive(Debug, thiserror::Error)]
enum OwnerError {
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(
        "the bucket belongs to the cluster {} in generation {}, or to another copy of its disks; \
         each cluster needs a prefix of its own in ottla.remote.url", .0.cluster_id, .0.generation
    )]
    Taken(Owner),
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error(transparent)]
    Inactive(#[from] SubmitError),
}

/// Until a cluster has taken its bucket, a broker waits for the store and refuses one that is unfit.
pub async fn check_first_use(
    context: &NodeContext,
    link: &ControllerLink,
) -> Result<(), NodeError> {
    let Some(bucket) = &context.bucket else { return Ok(()) };
    let (env, warnings) = (&context.env, RateLimit::once_per(WARNING_INTERVAL));
    let is_first_use = || link.committed_metadata.image().remote().generation == 0;
    while is_first_use() {
        let error = match bucket.owner().await {
            Ok((Some(owner), _)) => {
                // This cluster's own token is committed before the bucket has it.
                catch_up(&link.client).await;
                OwnerError::Taken(owner)
            }
            Ok((None, _)) => match bucket.probe(context.incarnation_id).await {
                Ok(()) => break,
                Err(error) => RemoteError::Store(error).into(),
            },
            Err(error) => error.into(),
        };
        match error {
            OwnerError::Remote(RemoteError::Store(
                StoreError::Unavailable(_) | StoreError::Conflict,
            )) => {}
            _ if is_first_use() => {
                return Err(NodeError::Remote(format!("cannot use ottla.remote.url: {error}")));
            }
            _ => break,
        }
        if warnings.try_acquire(env.clock.now().0).is_some() {
            tracing::warn!(%error, "the first start with ottla.remote.url waits for the store");
        }
        env.clock.sleep(RETRY_PAUSE).await;
    }
    Ok(())
}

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
}

impl BucketOwner {
    pub async fn run(apis: Arc<ControllerApis>, bucket: Bucket) {
        let (owning_image, purged) = Default::default();
        let owner = Self {
            started: apis.env.clock.now(),
            apis,
            bucket,
            owning_image,
            purged,
            warnings: RateLimit::once_per(WARNING_INTERVAL),
        };
        let mut leadership = owner.apis.quorum.leadership();
        while leadership.wait_for(|it| it.is_leader).await.is_ok() {
            // A long purge must not keep a broker waiting for its token.
            tokio::select! {
                biased;
                _ = leadership.changed() => lock(&owner.purged).clear(),
                () = owner.keep_purging() => {}
                () = owner.keep_renewing() => {}
            }
        }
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
            let has_deletion = |image: Arc<Image>| {
                image.remote().deleted_topics.len() > remote.deleted_topics.len()
            };
            let deadline = clock.deadline_in(self.apis.config.load().remote.upload_interval);
            clock
                .timeout_at(
                    deadline,
                    applied.wait_for(|_| is_awaited(self.image()) || has_deletion(self.image())),
                )
                .await;
            if !is_awaited(self.image()) {
                clock.sleep_until(deadline.min(start + RETRY_PAUSE)).await;
            }
        }
    }

    async fn pause_after(&self, error: OwnerError) {
        let clock = &self.apis.env.clock;
        if matches!(error, OwnerError::Inactive(_)) {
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
    async fn renew(&self) -> Result<Arc<Image>, OwnerError> {
        let (owner, precondition) = self.bucket.owner().await?;
        let image = self.image();
        let remote = image.remote();
        match owner {
            None if remote.generation == 0 => {
                self.bucket.probe(self.apis.env.random.uuid()).await?
            }
            Some(owner) if owner.has_token(remote.pending_token) => {}
            // The last swap may still land, so no other token may take its place.
            None if remote.confirmed_token.is_nil() => return self.swap(image, precondition).await,
            Some(owner) if owner.has_token(remote.confirmed_token) => {
                return self.swap(image, precondition).await;
            }
            None => return Err(RemoteError::NoOwner.into()),
            Some(owner) => return Err(OwnerError::Taken(owner)),
        }
        let (landed_token, new_token) = (remote.pending_token, self.apis.env.random.uuid());
        let purged_topics = Vec::from_iter(std::mem::take(&mut *lock(&self.purged)));
        let params = RenewRemoteTokenParams { landed_token, new_token, purged_topics };
        self.apis.handle.submit(params).await??;
        let image = Some(self.image()).filter(|it| it.remote().pending_token == new_token);
        let image = self.swap(image.ok_or(StoreError::Conflict)?, precondition).await?;
        self.owning_image.send_replace(Some(image.clone()));
        Ok(image)
    }

    async fn swap(
        &self,
        image: Arc<Image>,
        precondition: Precondition,
    ) -> Result<Arc<Image>, OwnerError> {
        let remote = image.remote();
        let owner = Owner {
            cluster_id: self.apis.cluster_id.to_string(),
            generation: remote.generation,
            token: remote.pending_token.into(),
            token_offset: remote.pending_offset,
        };
        self.bucket.swap_owner(&owner, precondition).await?;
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

//! Whether this broker may change the bucket, or rely on it.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;

use super::TierError;
use ottla_base::common::lock;
use ottla_base::env::{Clock, Instant};
use ottla_metadata::{Image, Publisher};
use ottla_remote::{Bucket, Points, RemoteError};

/// The jobs that begin within this time share one request.
const ANSWER_LIFETIME: Duration = Duration::from_secs(1);
/// A new token may reach the bucket before it reaches this broker.
const METADATA_WAIT: Duration = Duration::from_secs(2);

pub(super) struct Ownership {
    clock: Clock,
    bucket: Bucket,
    metadata: Arc<Publisher>,
    broker_epoch: i64,
    answer: Mutex<Option<(Instant, Result<i64, TierError>)>>,
    points: std::sync::Mutex<Option<Points>>,
}

impl Ownership {
    pub fn new(
        clock: &Clock,
        bucket: &Bucket,
        metadata: Arc<Publisher>,
        broker_epoch: i64,
    ) -> Self {
        Self {
            clock: clock.clone(),
            bucket: bucket.clone(),
            metadata,
            broker_epoch,
            answer: Mutex::default(),
            points: Default::default(),
        }
    }

    /// The owner's rule, as of the last answer.
    pub fn points(&self) -> Option<Points> {
        *lock(&self.points)
    }

    /// Returns the bucket's generation.
    pub async fn check(&self) -> Result<i64, TierError> {
        let mut answer = self.answer.lock().await;
        if let Some((_, result)) = answer.as_ref().filter(|(expiry, _)| self.clock.now() < *expiry)
        {
            return result.clone();
        }
        let result = self.ask().await;
        let lifetime = if matches!(result, Err(TierError::Postponed)) {
            ANSWER_LIFETIME / 10
        } else {
            ANSWER_LIFETIME
        };
        *answer = Some((self.clock.deadline_in(lifetime), result.clone()));
        result
    }

    /// Like [`Self::check`], but without an earlier answer.
    pub async fn ask(&self) -> Result<i64, TierError> {
        let earlier = self.metadata.image();
        if earlier.remote().confirmed_token.is_nil() {
            return Err(TierError::Postponed);
        }
        let owner = self.bucket.owner().await?.0.ok_or(RemoteError::NoOwner)?;
        let knows_token = |image: &Image| image.remote().knows_token(&owner.token);
        let is_known = || knows_token(&earlier) || knows_token(&self.metadata.image());
        let mut applied = self.metadata.applied_offset();
        let deadline = self.clock.deadline_in(METADATA_WAIT);
        if self.clock.timeout_at(deadline, applied.wait_for(|_| is_known())).await.is_none() {
            return Err(TierError::NotOwner);
        }
        // A copy of the disks knows every token from before this broker's start.
        if owner.token_offset <= self.broker_epoch {
            return Err(TierError::Postponed);
        }
        *lock(&self.points) = owner.points;
        Ok(owner.generation)
    }
}

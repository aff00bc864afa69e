//! In an unclean election the bucket wins. The new leader stamps the manifest, so that no earlier one
//! can add to it, and makes its own log continue it. A damaged sole replica does the same.

use super::TierError;
use super::job::{Job, continues, history_of};
use crate::partition::{FetchPosition, Truncation};
use crate::replication::PendingTruncation;
use ottla_base::common::Offset;
use ottla_remote::{Manifest, ManifestChange};
use ottla_storage::{LocalBase, Log};

/// Up to where `log` is known to have the same records as the bucket.
fn common_end(log: &Log, manifest: &Manifest) -> Offset {
    let mut epoch_end = manifest.end_offset;
    for (epoch, start) in manifest.epochs().rev() {
        let own_end = log.end_offset_for_epoch(epoch).map_or(0, |(_, end)| end.min(epoch_end));
        if log.epoch_for_offset(own_end - 1) == Some(epoch) {
            return own_end;
        }
        epoch_end = start;
    }
    0
}

impl Job<'_> {
    pub(super) async fn reconcile(&self, mut change: ManifestChange<'_>) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        let manifest = change.landed().clone();
        let comparison = storage.with_log(log, move |log, _| {
            Ok((!continues(log, &manifest)).then(|| {
                (log.history().map_or(0, |it| it.start_offset), common_end(log, &manifest))
            }))
        });
        let Some((start_offset, common_end)) = comparison.await? else {
            change.swap().await?;
            self.adopt(change.landed()).await?;
            let bucket_end = change.manifest().end_offset;
            self.flush(move |log| log.durable_until() >= bucket_end).await?;
            return self.lead(change).await;
        };
        change.abort_open_txns().await?;
        change.swap().await?;
        let position = self.position().await?;
        if common_end < position.end_offset {
            let (partition, truncation) = (log.partition.clone(), Truncation::To(common_end));
            storage
                .follower
                .truncate(vec![PendingTruncation { partition, position, truncation }])
                .await;
        }
        let position = self.position().await?;
        if common_end < position.end_offset {
            return Err(TierError::Postponed);
        }
        let mut history = history_of(change.manifest());
        history.start_offset = history.start_offset.max(start_offset.min(common_end));
        let base = LocalBase::without_producers(history, change.manifest().epochs());
        let (partition, now_ms) = (log.partition.clone(), storage.env.clock.wall_ms());
        storage
            .on_disk(partition.dir_index(), move || partition.skip_to(position, &base, now_ms))
            .await?;
        self.lead(change).await
    }

    async fn position(&self) -> Result<FetchPosition, TierError> {
        let (partition, epoch) = (self.log.partition.clone(), self.log.term.leader_epoch);
        let position = self
            .storage
            .on_disk(partition.dir_index(), move || Ok(partition.reconciling_position(epoch)));
        position.await?.ok_or(TierError::Postponed)
    }

    async fn lead(&self, change: ManifestChange<'_>) -> Result<(), TierError> {
        let (partition, epoch) = (self.log.partition.clone(), self.log.term.leader_epoch);
        let (bucket_end, now) = (change.manifest().end_offset, self.storage.env.clock.now());
        if self.position().await?.end_offset < bucket_end {
            return Err(TierError::Postponed);
        }
        let leading = self.storage.on_disk(partition.dir_index(), move || {
            partition.lead_after_reconciling(epoch, bucket_end, now);
            partition.store_state()
        });
        leading.await
    }
}

//! The gap before an epoch in a backup. The bucket takes an epoch to begin at its first remaining batch,
//! but it may have begun anywhere in that gap. An elected replica's records there may be uncommitted.

use std::sync::Arc;

use super::TierError;
use super::job::Job;
use super::reconcile::common_end;
use super::stand_in::{LOSS_PAUSES, is_lost_object};
use ottla_base::common::Offset;
use ottla_protocol::batch::batches;
use ottla_remote::{Manifest, retry};
use ottla_storage::Reliance;

impl Job<'_> {
    /// From where the log's records lie in such a gap, and are not known to be committed.
    pub(super) async fn doubtful_from(
        &self,
        manifest: &Arc<Manifest>,
    ) -> Result<Offset, TierError> {
        let Self { storage, log, .. } = self;
        let partition = log.partition.clone();
        // A tiered log that is behind keeps none of its records.
        if !partition.was_replicated() || log.mode().is_tiered() {
            return Ok(Offset::MAX);
        }
        let high_watermark =
            storage.on_disk(partition.dir_index(), move || Ok(partition.high_watermark())).await?;
        let compared = manifest.clone();
        let comparison = storage.with_log(log, move |log, _| {
            let common_end = common_end(log, &compared);
            let common_epoch = log.epoch_for_offset(common_end - 1);
            let next_epoch = compared.epochs().find(|(epoch, _)| Some(*epoch) > common_epoch);
            // A crash leaves an old high watermark. A reliance without an epoch may be a guess.
            let Reliance { until, epoch } = log.reliance();
            let certain_end = high_watermark.max(epoch.map_or(0, |_| until));
            Ok(next_epoch
                .filter(|_| certain_end < common_end)
                .map(|(_, start)| (certain_end, start)))
        });
        let Some((certain_end, epoch_start)) = comparison.await? else { return Ok(Offset::MAX) };
        Ok(self.find_gap_start(manifest, epoch_start).await?.max(certain_end))
    }

    /// Where the bucket's batches below `offset` end. A lost chunk counts as one without a gap, because
    /// the log may be the last to have its records.
    async fn find_gap_start(
        &self,
        manifest: &Manifest,
        offset: Offset,
    ) -> Result<Offset, TierError> {
        let attempt = || self.read_current_chunk(manifest, offset - 1);
        let read = match retry(&self.storage.env.clock, &LOSS_PAUSES, is_lost_object, attempt).await
        {
            Err(loss) if is_lost_object(&loss) => None,
            result => result?,
        };
        let Some((chunk, _memory)) = read else { return Ok(offset) };
        let headers = batches(&chunk.batches).flatten().map(|(header, _)| header);
        let last = headers.take_while(|it| it.base_offset < offset).last();
        // The chunk before this one ends with a batch.
        Ok(last.map_or(chunk.base_offset, |it| it.next_offset()))
    }
}

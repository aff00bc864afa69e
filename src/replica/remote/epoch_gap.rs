//! The gap before an epoch in a backup. The bucket takes an epoch to begin at its first remaining batch,
//! but it may have begun anywhere in that gap. An elected replica's records there may never have been
//! committed, or an earlier election may have lost them.

use std::sync::Arc;

use super::TierError;
use super::job::Job;
use super::reconcile::common_end;
use super::stand_in::{LOSS_PAUSES, is_lost_object};
use ottla_base::common::Offset;
use ottla_protocol::batch::batches;
use ottla_remote::{Manifest, retry};

impl Job<'_> {
    /// From where the log's records lie in such a gap.
    pub(super) async fn doubtful_from(
        &self,
        manifest: &Arc<Manifest>,
    ) -> Result<Offset, TierError> {
        let Self { storage, log, .. } = self;
        // A tiered log that is behind keeps none of its records.
        if !log.partition.was_replicated() || log.mode().is_tiered() {
            return Ok(Offset::MAX);
        }
        let compared = manifest.clone();
        let comparison = storage.with_log(log, move |log, _| {
            let common_end = common_end(log, &compared);
            let common_epoch = log.epoch_for_offset(common_end - 1);
            let next_epoch = compared.epochs().find(|(epoch, _)| Some(*epoch) > common_epoch);
            Ok(next_epoch.filter(|_| common_end > 0).map(|(_, start)| (common_end, start)))
        });
        let Some((common_end, epoch_start)) = comparison.await? else { return Ok(Offset::MAX) };
        let attempt = || self.find_gap_start(manifest, common_end, epoch_start);
        match retry(&storage.env.clock, &LOSS_PAUSES, is_lost_object, attempt).await {
            // The log may be the last to have the records of a lost chunk.
            Err(loss) if is_lost_object(&loss) => Ok(Offset::MAX),
            result => result,
        }
    }

    /// Where the bucket's batches below `epoch_start` end, or the largest offset if they reach `common_end`.
    async fn find_gap_start(
        &self,
        manifest: &Manifest,
        common_end: Offset,
        epoch_start: Offset,
    ) -> Result<Offset, TierError> {
        // Each chunk ends with a batch, so a download that is under way reads none twice.
        let known = self.log.folder.known_chunk(manifest, epoch_start - 1);
        if known.is_some_and(|(entry, _)| entry.base_offset >= common_end) {
            return Ok(Offset::MAX);
        }
        let read = self.read_current_chunk(manifest, epoch_start - 1).await?;
        let Some((chunk, _memory)) = read else { return Ok(Offset::MAX) };
        let headers = batches(&chunk.batches).flatten().map(|(header, _)| header);
        let last = headers.take_while(|it| it.base_offset < epoch_start).last();
        Ok(last.map_or(chunk.base_offset, |it| it.next_offset()))
    }
}

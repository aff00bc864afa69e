//! What a download puts in the place of a chunk that the bucket has lost. A repair must not leave less
//! to read than there was, so the records that it has cut come back, and the log goes on after the rest.

use bytes::Bytes;

use super::TierError;
use super::job::Job;
use ottla_base::common::{LeaderEpoch, Offset};
use ottla_base::reached;
use ottla_protocol::batch::{BatchBuilder, BatchHeader, build_empty_batch};
use ottla_remote::{Manifest, RemoteError};

/// A batch without records that ends at `end_offset`, as compaction leaves them.
fn empty_batch(manifest: &Manifest, end_offset: Offset, now_ms: i64) -> Bytes {
    let epoch = manifest.epoch_for_offset(end_offset - 1).unwrap_or(LeaderEpoch::NONE);
    let mut builder = BatchBuilder::new(end_offset - 1).leader_epoch(epoch);
    builder.push(now_ms, None, None, &[]);
    let header = BatchHeader::parse(&builder.build()).expect("a batch that was just built");
    build_empty_batch(&header).1
}

impl Job<'_> {
    /// Returns batches from `offset` on. A restore fails with `loss` instead, because its operator can
    /// put the object back, and nobody relies on the partition yet.
    pub(super) async fn stand_in_for_chunk(
        &self,
        manifest: &Manifest,
        offset: Offset,
        loss: RemoteError,
    ) -> Result<Bytes, TierError> {
        let Self { storage, log, .. } = self;
        let partition = log.partition.clone();
        let is_restoring =
            storage.on_disk(partition.dir_index(), move || Ok(partition.is_behind_restore()));
        if is_restoring.await? || storage.config.load().remote.read_only {
            return Err(loss.into());
        }
        let end_offset = log.folder.known_chunk(manifest, offset).map(|it| it.0.end_offset);
        let end_offset = end_offset.ok_or(TierError::Postponed)?;
        let compared = manifest.clone();
        let own = storage.with_log(log, move |log, _| {
            let is_same = |header: &BatchHeader| {
                compared.epoch_for_offset(header.base_offset) == Some(header.leader_epoch)
            };
            log.read_cut_records(offset..end_offset, is_same)
        });
        let own = own.await?;
        reached!("stand-in for a lost chunk");
        let partition = log.partition.name();
        if !own.is_empty() {
            tracing::warn!(%partition, offset, %loss, "a download goes on with the log's own records");
            return Ok(own.into());
        }
        tracing::error!(
            %partition, from = offset, to = end_offset, %loss,
            "records are neither on the disk nor in the bucket, and the log goes on without them"
        );
        Ok(empty_batch(manifest, end_offset, storage.env.clock.wall_ms()))
    }
}

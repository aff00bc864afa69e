//! What a download puts in the place of a chunk that the bucket has lost. A repair must not leave less
//! to read than there was, so the records that it has cut come back, and the log goes on after the rest.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use super::TierError;
use super::job::Job;
use ottla_base::common::{LeaderEpoch, Offset, ProducerId, TxnEnd};
use ottla_base::reached;
use ottla_protocol::batch::{BatchBuilder, BatchHeader, build_empty_batch};
use ottla_remote::{Manifest, RemoteError};

/// An object counts as lost only if it still is after each of these.
pub(super) const LOSS_PAUSES: [Duration; 3] =
    [Duration::from_millis(100), Duration::from_secs(1), Duration::from_secs(4)];

pub(super) fn is_lost_object(error: &TierError) -> bool {
    matches!(error, TierError::Remote(RemoteError::Missing(_) | RemoteError::Unreadable { .. }))
}

fn epoch_at(manifest: &Manifest, offset: Offset) -> LeaderEpoch {
    manifest.epoch_for_offset(offset).unwrap_or(LeaderEpoch::NONE)
}

/// A batch without records, as compaction leaves them.
fn empty_batch(manifest: &Manifest, offset: Offset, now_ms: i64) -> Bytes {
    let mut builder = BatchBuilder::new(offset).leader_epoch(epoch_at(manifest, offset));
    builder.push(now_ms, None, None, &[]);
    let header = BatchHeader::parse(&builder.build()).expect("a batch that was just built");
    build_empty_batch(&header).1
}

impl Job<'_> {
    /// Brings the log to the end of its next chunk. A restore fails with `loss` instead, because its
    /// operator can put the object back, and nobody relies on the partition yet.
    pub(super) async fn stand_in_for_chunk(
        &self,
        manifest: &Manifest,
        loss: TierError,
    ) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        let partition = log.partition.clone();
        let is_restoring =
            storage.on_disk(partition.dir_index(), move || Ok(partition.is_behind_restore()));
        if is_restoring.await? || storage.config.load().remote.read_only {
            return Err(loss);
        }
        let mut from = self.position().await?.end_offset;
        let to = log.folder.known_chunk(manifest, from).ok_or(TierError::Postponed)?.0.end_offset;
        reached!("stand-in for a lost chunk");
        tracing::error!(
            partition = %log.partition.name(), from, to, %loss,
            "a download goes on with what the log itself had of these offsets; any other records \
             there are lost, and keys that they had deleted may return"
        );
        while from < to {
            let mut batches = self.read_own_batches(manifest, from..to).await?;
            if batches.is_empty() {
                batches = self.bridge_gap(manifest, from..to).await?;
            }
            self.append(batches, manifest).await?;
            match self.position().await?.end_offset {
                end if end > from => from = end,
                _ => return Err(TierError::Postponed),
            }
        }
        Ok(())
    }

    async fn read_own_batches(
        &self,
        manifest: &Manifest,
        offsets: Range<Offset>,
    ) -> Result<Bytes, TierError> {
        let manifest = manifest.clone();
        let reading = self.storage.with_log(self.log, move |log, _| {
            log.read_cut_records(offsets, |it| {
                epoch_at(&manifest, it.base_offset) == it.leader_epoch
            })
        });
        Ok(reading.await?.into())
    }

    /// Batches that end with `gap`. The markers of the open transactions may have been there, and one
    /// too many does no harm if it has the right outcome.
    async fn bridge_gap(
        &self,
        manifest: &Manifest,
        gap: Range<Offset>,
    ) -> Result<Bytes, TierError> {
        let open = self.storage.with_log(self.log, |log, _| {
            Ok(Vec::from_iter(log.producers().with_open_txns().map(|(id, it)| (id, it.clone()))))
        });
        let now_ms = self.storage.env.clock.wall_ms();
        let mut free = gap;
        let mut batches = Vec::new();
        for (producer_id, producer) in open.await? {
            let first_offset = producer.txn_first_offset.expect("an open transaction");
            let Some(commit) = self.is_committed(manifest, producer_id, first_offset).await? else {
                continue;
            };
            let Some(offset) = free.next() else { break };
            let end = TxnEnd {
                producer_id,
                producer_epoch: producer.epoch,
                commit,
                coordinator_epoch: producer.coordinator_epoch,
                transaction_version: 0,
                expected_last_offset: None,
            };
            batches.push(
                BatchBuilder::marker(offset, &end, now_ms)
                    .leader_epoch(epoch_at(manifest, offset))
                    .build(),
            );
        }
        batches.extend(free.next_back().map(|offset| empty_batch(manifest, offset, now_ms)));
        Ok(batches.concat().into())
    }

    /// The outcome of the producer's transaction at `offset`, if the bucket knows it.
    async fn is_committed(
        &self,
        manifest: &Manifest,
        producer_id: ProducerId,
        offset: Offset,
    ) -> Result<Option<bool>, TierError> {
        if manifest.is_txn_open(producer_id, offset) {
            return Ok(None);
        }
        match self.read_chunk(manifest, offset).await {
            Err(error) if is_lost_object(&error) => Ok(None),
            result => Ok(result?.map(|(chunk, _memory)| {
                let mut own =
                    chunk.aborted_txns.iter().filter(|it| it.producer_id == producer_id.0);
                !own.any(|it| (it.first_offset..it.marker_offset).contains(&offset))
            })),
        }
    }
}

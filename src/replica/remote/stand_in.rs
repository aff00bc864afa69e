//! What a download puts in the place of chunks that it cannot get. A repair must not leave less
//! to read than there was, so the records that it has cut come back, and the log goes on after the rest.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use super::job::{Job, JobProgress};
use super::{RemoteLog, TierError};
use ottla_base::common::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TxnEnd};
use ottla_base::reached;
use ottla_protocol::batch::{BatchBuilder, BatchHeader, build_empty_batch};
use ottla_remote::Manifest;
use ottla_storage::CompactedAgainst;

/// An object counts as lost only if it still is after each of these.
pub(super) const LOSS_PAUSES: [Duration; 3] =
    [Duration::from_millis(100), Duration::from_secs(1), Duration::from_secs(4)];

pub(super) fn is_lost_object(error: &TierError) -> bool {
    matches!(error, TierError::Remote(cause) if cause.is_loss())
}

fn epoch_at(manifest: &Manifest, offset: Offset) -> LeaderEpoch {
    manifest.epoch_for_offset(offset).unwrap_or(LeaderEpoch::NONE)
}

/// A batch without records, as compaction leaves them.
pub(super) fn empty_batch(manifest: &Manifest, offset: Offset, now_ms: i64) -> Bytes {
    let mut builder = BatchBuilder::new(offset).leader_epoch(epoch_at(manifest, offset));
    builder.push(now_ms, None, None, &[]);
    let header = BatchHeader::parse(&builder.build()).expect("a batch that was just built");
    build_empty_batch(&header).1
}

impl Job<'_> {
    pub(super) async fn is_restoring(&self) -> Result<bool, TierError> {
        self.with_partition(|it| Ok(it.is_restoring())).await
    }

    /// Ends a download whose topic or folder has left the bucket.
    pub(super) async fn take_back_own_records(&self) -> Result<JobProgress, TierError> {
        let mut from = self.position().await?.end_offset;
        let to = self.in_term(|log| log.unreturned_end()).await?.unwrap_or(from);
        let partition = self.log.partition.name();
        tracing::warn!(
            %partition, from, to,
            "a log does without its backup, and takes back what it had of these offsets; where that lacks \
             tombstones or markers, deleted keys may return and transactions may hang"
        );
        loop {
            let reading = self.storage.with_log(self.log, move |log, _| {
                log.read_cut_records(from..to, |it| Some(it.leader_epoch) >= log.last_epoch())
            });
            self.append_of_copy(reading.await?.into(), 0, CompactedAgainst::assumed(to).into())
                .await?;
            match self.position().await?.end_offset {
                end if end > from => from = end,
                end => return self.lead(end).await,
            }
        }
    }

    /// Brings the log to the end of its next chunk. A restore fails with `loss` instead, because its
    /// operator can put the object back or agree to skip it, and nobody relies on the partition yet.
    pub(super) async fn stand_in_for_chunk(
        &self,
        manifest: &Manifest,
        loss: TierError,
    ) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        let has_own_records = self.in_term(|log| log.unreturned_end().is_some()).await?;
        let keys = &storage.config.load_full().remote;
        let mut from = self.position().await?.end_offset;
        let to = log.folder.known_chunk(manifest, from).ok_or(TierError::Postponed)?.0.end_offset;
        if !keys.skips_lost_records
            && (keys.read_only || (self.is_restoring().await? && !has_own_records))
        {
            return Err(loss.into_lost_chunk(to));
        }
        reached!("stand-in for a lost chunk");
        tracing::error!(
            partition = %log.partition.name(), from, to, %loss,
            "a download goes on with what the log itself had of these offsets; any other records \
             there are lost, and keys that they had deleted may return"
        );
        while from < to {
            let known = manifest.clone();
            let reading = storage.with_log(log, move |log, _| {
                log.read_cut_records(from..to, |it| {
                    epoch_at(&known, it.base_offset) == it.leader_epoch
                })
            });
            let mut batches = Bytes::from(reading.await?);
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

    /// Batches that end with `gap`. The markers of the open transactions may have been there, and one
    /// too many does no harm if it has the right outcome.
    async fn bridge_gap(
        &self,
        manifest: &Manifest,
        gap: Range<Offset>,
    ) -> Result<Bytes, TierError> {
        let open = self.in_term(|log| {
            Vec::from_iter(log.producers().with_open_txns().map(|(id, it)| (id, it.clone())))
        });
        let now_ms = self.storage.env.clock.wall_ms();
        let mut free = gap.clone();
        let mut batches = Vec::new();
        for (producer_id, producer) in open.await? {
            let first_offset = producer.txn_first_offset.expect("an open transaction");
            if manifest.is_txn_open(producer_id, first_offset) {
                continue;
            }
            let outcome = self.is_committed(manifest, producer_id, first_offset..gap.start);
            let commit = match outcome.await? {
                Some(commit) => commit,
                None if self.may_go_on(producer_id, producer.epoch, gap.end).await? => continue,
                None => {
                    let partition = self.log.partition.name();
                    tracing::error!(%partition, producer_id = producer_id.0, first_offset, "aborting a transaction whose outcome is lost");
                    false
                }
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

    /// The outcome of the producer's transaction that is open throughout `offsets`. Each chunk there has it.
    async fn is_committed(
        &self,
        manifest: &Manifest,
        producer_id: ProducerId,
        offsets: Range<Offset>,
    ) -> Result<Option<bool>, TierError> {
        let RemoteLog { partition, folder, .. } = self.log;
        let mut offset = offsets.start.max(manifest.start_offset);
        while offset < offsets.end {
            match self.storage.read_chunk(partition, folder, manifest, offset).await {
                Err(error) if is_lost_object(&error) => {}
                result => {
                    let Some((chunk, _memory)) = result? else { break };
                    let mut own =
                        chunk.aborted_txns.iter().filter(|it| it.producer_id == producer_id.0);
                    return Ok(Some(
                        !own.any(|it| (it.first_offset..it.marker_offset).contains(&offset)),
                    ));
                }
            }
            offset = folder.known_chunk(manifest, offset).map_or(offsets.end, |it| it.0.end_offset);
        }
        Ok(None)
    }

    /// Whether the log's own records after a gap suggest that the producer's marker was not in it. They
    /// begin with one, or with the same epoch, which each marker raises from transaction version 2 on.
    async fn may_go_on(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        gap_end: Offset,
    ) -> Result<bool, TierError> {
        let reading = self.storage.with_log(self.log, move |log, _| {
            log.read_cut_records(gap_end..Offset::MAX, |it| it.producer_id == producer_id)
        });
        let next = BatchHeader::parse(&reading.await?);
        Ok(next.is_ok_and(|it| it.is_control() || it.producer_epoch == epoch))
    }
}

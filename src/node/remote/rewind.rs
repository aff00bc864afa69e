//! Taking the coordinators' state in the bucket back to where the other partitions end there.

use std::collections::BTreeMap;

use super::plan::RestorePlan;
use ottla_base::common::{LeaderEpoch, Offset, ProducerId, TopicPartition, TransactionalId};
use ottla_base::machine::JournalRecord;
use ottla_coordinator::PositionRewind;
use ottla_coordinator::txn::TxnRewind;
use ottla_metadata::TXN_TOPIC;
use ottla_protocol::batch::BatchBuilder;
use ottla_remote::{Manifest, ManifestChange, PartitionFolder, RemoteError, Transaction};

/// The appended records go into chunks of about this size.
const CHUNK_BYTES: usize = 4 << 20;

/// Where the partitions end that a restore has taken over so far, and what it had to abort there.
#[derive(Default)]
pub(super) struct UploadedEnds {
    offsets: BTreeMap<TopicPartition, Offset>,
    aborted_txns: BTreeMap<ProducerId, AbortedTxn>,
}

#[derive(Default)]
struct AbortedTxn {
    transactional_id: Option<TransactionalId>,
    /// Each partition with the transaction's first offset there.
    starts: Vec<String>,
}

impl UploadedEnds {
    pub fn add_partition(
        &mut self,
        name: TopicPartition,
        end_offset: Offset,
        aborted: &[Transaction],
    ) {
        for txn in aborted {
            let entry = self.aborted_txns.entry(ProducerId(txn.producer_id)).or_default();
            entry.starts.push(format!("{name}@{}", txn.first_offset));
        }
        self.offsets.insert(name, end_offset);
    }

    /// No commit that reaches beyond a lost object counts as whole.
    pub fn note_losses(&mut self, first_offsets: BTreeMap<TopicPartition, Offset>) {
        for (name, offset) in first_offsets {
            self.offsets.entry(name).and_modify(|end| *end = offset.min(*end));
        }
    }

    pub fn add_txn_ids(&mut self, ids: Vec<(ProducerId, TransactionalId)>) {
        for (producer_id, id) in ids {
            self.aborted_txns.entry(producer_id).and_modify(|it| it.transactional_id = Some(id));
        }
    }

    pub fn log_aborted_txns(&self) {
        for (producer_id, txn) in &self.aborted_txns {
            tracing::warn!(
                transactional_id = txn.transactional_id.as_deref(),
                producer_id = producer_id.0,
                from = txn.starts.join(","),
                "the restore has aborted a transaction whose end is not in the bucket"
            );
        }
    }
}

/// The rewind of one partition of an internal topic.
pub(super) struct ShardRewind<'a> {
    pub plan: &'a RestorePlan<'a>,
    pub folder: &'a PartitionFolder,
    pub now_ms: i64,
}

impl ShardRewind<'_> {
    /// Returns the transactional ids that the shard knows for the aborted transactions.
    pub async fn run(
        &self,
        topic: &str,
        change: &mut ManifestChange<'_>,
    ) -> Result<Vec<(ProducerId, TransactionalId)>, RemoteError> {
        let (ends, mut txn_ids) = (&self.plan.ends, Vec::new());
        if let Some(mut rewind) = PositionRewind::new(topic, &self.plan.target) {
            self.replay(change.manifest(), &mut |record| rewind.replay(record)).await?;
            self.append(change, rewind.into_records(self.now_ms)).await?;
        } else if topic == TXN_TOPIC {
            let uploaded_end =
                |topic: &str, index| ends.offsets.get(&TopicPartition::new(topic, index)).copied();
            let mut rewind = TxnRewind::new(&uploaded_end);
            self.replay(change.manifest(), &mut |record| rewind.replay(record)).await?;
            for id in rewind.ids_with_lost_commits() {
                tracing::warn!(
                    transactional_id = &**id,
                    "a committed transaction has not come back whole"
                );
            }
            let aborted = rewind.producer_ids().filter(|it| ends.aborted_txns.contains_key(&it.1));
            txn_ids.extend(aborted.map(|(id, producer_id)| (producer_id, id.clone())));
            self.append(change, rewind.into_records()).await?;
        }
        Ok(txn_ids)
    }

    async fn replay(
        &self,
        manifest: &Manifest,
        sink: &mut (dyn FnMut(&JournalRecord) + Send),
    ) -> Result<(), RemoteError> {
        let mut offset = manifest.start_offset;
        while let Some((entry, _)) = self.folder.known_chunk(manifest, offset) {
            match self.folder.read_at(manifest, offset).await {
                Err(error) if error.is_loss() && self.plan.config.remote.skips_lost_records => {}
                chunk => chunk?.replay(sink),
            }
            // The read has brought the page that `entry` may have stood for.
            offset = self.folder.known_chunk(manifest, offset).map_or(entry, |it| it.0).end_offset;
        }
        Ok(())
    }

    async fn append(
        &self,
        change: &mut ManifestChange<'_>,
        records: Vec<JournalRecord>,
    ) -> Result<(), RemoteError> {
        let epoch = LeaderEpoch(change.manifest().stamp.leader_epoch);
        let mut chunk = Vec::new();
        for (JournalRecord { key, value }, offset) in
            records.into_iter().zip(change.manifest().end_offset..)
        {
            let mut batch = BatchBuilder::new(offset).leader_epoch(epoch);
            batch.push(self.now_ms, key.as_deref(), value.as_deref(), &[]);
            chunk.extend_from_slice(&batch.build());
            if chunk.len() >= CHUNK_BYTES {
                change.append(std::mem::take(&mut chunk).into()).await?;
            }
        }
        change.append(chunk.into()).await?;
        change.commit().await.map(drop)
    }
}

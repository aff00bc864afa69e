//! The bucket as the last source for the repair of a segment.

use tokio::sync::SemaphorePermit;

use super::stand_in::is_lost_object;
use super::{RemoteStorage, TierError};
use crate::partition::Partition;
use crate::repair::ReplicaRecords;
use ottla_base::common::Offset;
use ottla_base::reached;
use ottla_protocol::batch::batches;
use ottla_remote::{Chunk, Manifest, PartitionFolder};

impl RemoteStorage {
    /// Answers as another replica would, with the rest of the chunk that has `offset`.
    pub(crate) async fn read_for_repair(
        &self,
        partition: &Partition,
        offset: Offset,
    ) -> Option<ReplicaRecords> {
        match self.read_rest_of_chunk(partition, offset).await {
            Ok(records) => Some(records),
            Err(error) if is_lost_object(&error) => Some(ReplicaRecords::default()),
            Err(_) => None,
        }
    }

    async fn read_rest_of_chunk(
        &self,
        partition: &Partition,
        offset: Offset,
    ) -> Result<ReplicaRecords, TierError> {
        // Another owner may have uploaded other records under the same offsets and epochs.
        self.ownership.check().await?;
        let folder = self.bucket.partition(partition.folder_id, partition.index);
        let manifest = folder.manifest().await?;
        let chunk = self.read_chunk(partition, &folder, &manifest, offset).await?;
        let Some((Chunk { batches: chunk, .. }, _memory)) = chunk else {
            return Ok(ReplicaRecords::default());
        };
        reached!("read of the bucket for a repair");
        let earlier = batches(&chunk).flatten().take_while(|(it, _)| it.last_offset() < offset);
        let earlier_bytes: usize = earlier.map(|(_, batch)| batch.len()).sum();
        Ok(ReplicaRecords {
            batches: chunk.slice(earlier_bytes..),
            high_watermark: manifest.end_offset,
            purged_below: manifest.compaction.purged_below,
            start_offset: manifest.start_offset,
        })
    }

    /// The first chunk that ends after `offset`, and the memory that it takes.
    pub(super) async fn read_chunk(
        &self,
        partition: &Partition,
        folder: &PartitionFolder,
        manifest: &Manifest,
        offset: Offset,
    ) -> Result<Option<(Chunk, SemaphorePermit<'_>)>, TierError> {
        let Some(entry) = folder.find_chunk(manifest, offset, i64::MIN).await? else {
            return Ok(None);
        };
        let memory = self.reserve_memory(entry.size_bytes as usize).await;
        let chunk = folder.read(manifest, &entry).await?;
        self.count(partition, |counts| {
            counts.fetch_requests += 1;
            counts.fetch_bytes += entry.size_bytes;
        });
        Ok(Some((chunk, memory)))
    }
}

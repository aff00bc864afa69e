//! The bucket as the last source for the repair of a segment.

use super::stand_in::is_lost_object;
use super::{RemoteStorage, TierError};
use crate::partition::Partition;
use crate::repair::ReplicaRecords;
use ottla_base::common::Offset;
use ottla_base::reached;
use ottla_protocol::batch::batches;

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
        let Some(entry) = folder.find_chunk(&manifest, offset, i64::MIN).await? else {
            return Ok(ReplicaRecords::default());
        };
        let size_bytes = self.chunk_bytes.min(entry.size_bytes as usize);
        let _memory = self.upload_memory.acquire_many(size_bytes as u32).await;
        let chunk = folder.read(&manifest, &entry).await?.batches;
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
}

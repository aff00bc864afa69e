//! Appends the batches that `ottla tools mirror` has fetched from another cluster.

use std::time::Duration;

use super::ReplicaWriter;
use super::acks::{AckTracker, PartitionAppendResult};
use crate::error::ReplicaError;
use crate::partition::MirrorAppendParams;
use ottla_base::common::{NO_OFFSET, NO_TIMESTAMP};
use ottla_storage::StorageError;

impl ReplicaWriter {
    /// Waits like `acks=all`. Returns one result per append, in order.
    pub async fn append_mirrored(
        &self,
        appends: &[MirrorAppendParams],
        timeout: Duration,
    ) -> Vec<PartitionAppendResult> {
        let mut acks = AckTracker::default();
        let mut results = Vec::with_capacity(appends.len());
        for (index, params) in appends.iter().enumerate() {
            results.push(PartitionAppendResult {
                result: self.append_to_copy(index, params, &mut acks),
                base_offset: params.position.end_offset,
                log_append_time_ms: NO_TIMESTAMP,
                log_start_offset: NO_OFFSET,
            });
            if !params.batches.is_empty() {
                tokio::task::yield_now().await;
            }
        }
        acks.finish(self, results, timeout).wait().await
    }

    fn append_to_copy(
        &self,
        index: usize,
        params: &MirrorAppendParams,
        acks: &mut AckTracker,
    ) -> Result<(), ReplicaError> {
        let partition = &params.partition;
        let appended =
            partition.append_mirrored(params, self.env.clock.wall_ms(), &mut acks.notify)?;
        if let Some(scope) = appended.due_flush {
            self.log_dirs.schedule_flush(partition, scope);
        }
        if let Some(error) = appended.error {
            if let StorageError::Disk(error) = &error {
                self.log_dirs.handle_copy_error(partition, error);
            }
            return Err(ReplicaError::from_storage_error(error));
        }
        acks.pending.extend(appended.pending_ack.map(|ack| (index, ack)));
        if appended.offset_count > 0
            && let Some(topic) = self.topics.by_id(partition.topic_id)
        {
            topic.counters.messages_in.inc_by(appended.offset_count);
            topic.counters.bytes_in.inc_by(params.batches.len() as u64);
        }
        Ok(())
    }
}

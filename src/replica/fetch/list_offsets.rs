//! Serves ListOffsets, and keeps lookups that read files off the connection's thread.

use std::sync::Arc;

use super::ReplicaReader;
use crate::error::ReplicaError;
use crate::partition::{ListedOffset, OffsetRequester, OffsetSpec, Partition};
use ottla_base::common::LeaderEpoch;

/// One partition of a ListOffsets request.
pub struct ListOffsetParams {
    pub partition: Arc<Partition>,
    pub spec: OffsetSpec,
    pub requester: OffsetRequester,
    pub current_leader_epoch: Option<LeaderEpoch>,
}

impl ReplicaReader {
    /// Serves ListOffsets and returns one result per partition, in request order.
    ///
    /// Lookups by timestamp run on the disk readers, because they read files (after startup, the
    /// time index of every segment). A request without such lookups completes on its first poll.
    pub async fn list_offsets(
        &self,
        requests: Vec<ListOffsetParams>,
    ) -> Vec<Result<ListedOffset, ReplicaError>> {
        let is_by_time = |request: &ListOffsetParams| {
            matches!(request.spec, OffsetSpec::MaxTimestamp | OffsetSpec::AtOrAfter(_))
        };
        let reads_files = requests.iter().any(is_by_time);
        let list_one = |request: ListOffsetParams| {
            request.partition.list_offset(
                request.spec,
                request.requester,
                request.current_leader_epoch,
            )
        };
        if !reads_files {
            return requests.into_iter().map(list_one).collect();
        }
        let mut listed = Vec::with_capacity(requests.len());
        let mut requests = requests.into_iter().peekable();
        while let Some(disk) = requests.peek().map(|request| request.partition.disk().clone()) {
            let next = || requests.next_if(|request| Arc::ptr_eq(request.partition.disk(), &disk));
            let chunk = Vec::from_iter(std::iter::from_fn(next));
            let failures = vec![Err(ReplicaError::Offline); chunk.len()];
            let list_all = move || chunk.into_iter().map(list_one).collect();
            listed
                .extend(Box::pin(self.disk_readers.run(&disk, list_all)).await.unwrap_or(failures));
        }
        if listed.iter().any(|result| matches!(result, Err(ReplicaError::Corrupt))) {
            self.log_dirs.report_corruption();
        }
        listed
    }
}

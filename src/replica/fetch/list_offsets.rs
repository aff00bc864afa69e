//! Serves ListOffsets, and keeps lookups that read files off the connection's thread.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};

use super::ReplicaReader;
use crate::error::{ReplicaError, RetriableReplicaError};
use crate::partition::{ListedOffset, OffsetRequester, OffsetSpec, Partition};
use ottla_base::common::LeaderEpoch;

const REMOTE_LOOKUPS_MAX: usize = 64;

/// One partition of a ListOffsets request.
pub struct ListOffsetParams {
    pub partition: Arc<Partition>,
    pub spec: OffsetSpec,
    pub requester: OffsetRequester,
    pub current_leader_epoch: Option<LeaderEpoch>,
}

impl ReplicaReader {
    /// Serves ListOffsets and returns one result per partition, in request order.
    pub async fn list_offsets(
        &self,
        requests: Vec<ListOffsetParams>,
    ) -> Vec<Result<ListedOffset, ReplicaError>> {
        self.list_offsets_within(requests, None).await
    }

    /// Like [`Self::list_offsets`], with the client's `timeout` for the bucket (KIP-1075).
    pub async fn list_offsets_within(
        &self,
        requests: Vec<ListOffsetParams>,
        timeout: Option<Duration>,
    ) -> Vec<Result<ListedOffset, ReplicaError>> {
        let Some(remote) = self.remote.get() else {
            return self.list_local_offsets(requests).await;
        };
        let deadline = self.clock.deadline_in(timeout.unwrap_or(remote.lookup_timeout()));
        let lookups = Vec::from_iter(requests.iter().map(|it| (it.partition.clone(), it.spec)));
        let results = self.list_local_offsets(requests).await.into_iter().zip(lookups);
        let results = results.map(|(local, (partition, spec))| async move {
            if matches!(spec, OffsetSpec::Latest | OffsetSpec::Earliest | OffsetSpec::EarliestLocal)
            {
                return local;
            }
            let lookup = Box::pin(remote.list_offset(&partition, spec, local?));
            self.clock.timeout_at(deadline, lookup).await.ok_or(RetriableReplicaError::TimedOut)?
        });
        stream::iter(results).buffered(REMOTE_LOOKUPS_MAX).collect().boxed().await
    }

    /// Lookups by timestamp run on the disk readers, because they read files (after startup, the
    /// time index of every segment). A request without such lookups completes on its first poll.
    async fn list_local_offsets(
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

//! Writes transaction markers. The group coordinator writes those for `__consumer_offsets`, because
//! a marker there also commits or discards the transaction's offsets. All others go to the replicas
//! directly.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;

use crate::error_mapping;
use ottla_base::common::{Offset, TopicPartition, TxnEnd, millis};
use ottla_base::env::Env;
use ottla_config::BrokerConfig;
use ottla_coordinator::group::{GroupCoordinator, GroupError, RetriableGroupError};
use ottla_metadata::GROUP_TOPIC;
use ottla_protocol::error::ErrorCode;
use ottla_replica::{Replicas, RetriableReplicaError};

/// Writes markers to the partitions on this broker.
#[derive(Clone)]
pub struct LocalMarkerWriter {
    pub env: Env,
    pub config: Arc<ArcSwap<BrokerConfig>>,
    pub replicas: Arc<Replicas>,
    pub groups: Arc<GroupCoordinator>,
}

impl LocalMarkerWriter {
    /// Writes one marker per partition and returns the error codes in the same order.
    pub async fn write(&self, partition_markers: Vec<(TopicPartition, TxnEnd)>) -> Vec<ErrorCode> {
        let timeout_ms = self.config.load().network.request_timeout_ms;
        let timeout = millis(timeout_ms);
        let mut codes = vec![ErrorCode::None; partition_markers.len()];
        let mut offset_writes = Vec::new();
        let mut replica_writes = Vec::new();
        for (index, (partition, marker)) in partition_markers.into_iter().enumerate() {
            let replica = self.replicas.topics.partition(&partition.topic, partition.partition);
            if replica.is_some() && (marker.producer_id.0 < 0 || marker.producer_epoch.0 < 0) {
                // Kafka has no more specific code for this either.
                codes[index] = ErrorCode::UnknownServerError;
                continue;
            }
            if *partition.topic == *GROUP_TOPIC && replica.is_some() {
                let write = self.write_offsets_marker(partition.partition, marker, timeout);
                offset_writes.push((index, write));
            } else {
                let replica = replica.ok_or(RetriableReplicaError::UnknownPartition.into());
                replica_writes.push((index, (replica, marker)));
            }
        }
        let (indexes, replica_writes): (Vec<usize>, Vec<_>) = replica_writes.into_iter().unzip();
        let outcomes = self.replicas.writer.write_markers(replica_writes, timeout).await;
        for (index, outcome) in indexes.into_iter().zip(outcomes) {
            codes[index] =
                outcome.result.as_ref().err().map_or(ErrorCode::None, error_mapping::replica_code);
        }
        for (index, write) in offset_writes {
            codes[index] = write.await;
        }
        codes
    }

    /// A bound for the markers that were written to `partition`, which only a restore has a use for.
    pub fn marker_end(&self, topic: &str, partition: i32) -> Option<Offset> {
        self.replicas.reader.remote.get()?;
        Some(self.replicas.topics.partition(topic, partition)?.high_watermark())
    }

    fn write_offsets_marker(
        &self,
        partition: i32,
        marker: TxnEnd,
        timeout: Duration,
    ) -> impl Future<Output = ErrorCode> + Send + use<> {
        let clock = self.env.clock.clone();
        let write = self.groups.end_transaction(partition, marker);
        let deadline = clock.deadline_in(timeout);
        async move {
            match clock.timeout_at(deadline, write).await {
                None => ErrorCode::RequestTimedOut,
                Some(Ok(())) => ErrorCode::None,
                // The sender of a marker addresses partition leaders, not group coordinators.
                Some(Err(GroupError::Retriable(
                    RetriableGroupError::NotCoordinator
                    | RetriableGroupError::NotAvailable
                    | RetriableGroupError::Loading,
                ))) => ErrorCode::NotLeaderOrFollower,
                Some(Err(error)) => error_mapping::group_code(&error),
            }
        }
    }
}

//! Where the ends of transactions are written: partitions of groups' offsets by their coordinator,
//! all others by the replicas of this broker.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use imbl::OrdSet;

use super::border;
use crate::common::{TopicPartition, TxnEnd};
use crate::config::BrokerConfig;
use crate::coordinator::group::{GroupCoordinator, GroupError, RetriableGroupError as GroupNotNow};
use crate::coordinator::txn::{MarkerWriter, PartitionsToRetry, TxnMarkers};
use crate::env::Env;
use crate::metadata::{GROUP_TOPIC, Publisher};
use crate::protocol::error::ErrorCode;
use crate::replica::{Replicas, RetriableReplicaError};

/// The rooms that keep partitions.
#[derive(Clone)]
pub struct LocalMarkerWriter {
    pub env: Env,
    pub config: Arc<ArcSwap<BrokerConfig>>,
    pub publisher: Arc<Publisher>,
    pub replicas: Arc<Replicas>,
    pub groups: Arc<GroupCoordinator>,
}

impl LocalMarkerWriter {
    /// What became of each end in its partition, in order.
    pub async fn write(&self, ends: Vec<(TopicPartition, TxnEnd)>) -> Vec<ErrorCode> {
        let timeout_ms = self.config.load().network.request_timeout_ms;
        let timeout = Duration::from_millis(timeout_ms.max(0) as u64);
        let mut codes = vec![ErrorCode::None; ends.len()];
        let (mut of_groups, mut of_others) = (Vec::new(), Vec::new());
        for (at, (partition, end)) in ends.into_iter().enumerate() {
            if end.producer_id.0 < 0 || end.producer_epoch.0 < 0 {
                // Kafka has no better word for it either.
                codes[at] = ErrorCode::UnknownServerError;
                continue;
            }
            let found = self.replicas.partition(&partition.topic, partition.partition);
            if *partition.topic == *GROUP_TOPIC && found.is_some() {
                of_groups.push((at, self.write_offsets_marker(partition.partition, end, timeout)));
            } else {
                of_others
                    .push((at, (found.ok_or(RetriableReplicaError::UnknownPartition.into()), end)));
            }
        }
        let (places, of_others): (Vec<usize>, Vec<_>) = of_others.into_iter().unzip();
        let outcomes = self.replicas.write_markers(of_others, timeout).await;
        for (at, outcome) in places.into_iter().zip(outcomes) {
            codes[at] = outcome.result.as_ref().err().map_or(ErrorCode::None, border::replica_code);
        }
        for (at, ended) in of_groups {
            codes[at] = ended.await;
        }
        codes
    }

    fn write_offsets_marker(
        &self,
        partition: i32,
        end: TxnEnd,
        timeout: Duration,
    ) -> impl Future<Output = ErrorCode> + Send + use<> {
        let (clock, ended) = (self.env.clock.clone(), self.groups.end_transaction(partition, end));
        let deadline = clock.deadline_in(timeout);
        async move {
            match clock.timeout_at(deadline, ended).await {
                None => ErrorCode::RequestTimedOut,
                Some(Ok(())) => ErrorCode::None,
                // Whoever owes markers looks for leaders, not for coordinators of groups.
                Some(Err(GroupError::Retriable(
                    GroupNotNow::NotCoordinator | GroupNotNow::NotAvailable | GroupNotNow::Loading,
                ))) => ErrorCode::NotLeaderOrFollower,
                Some(Err(error)) => border::group_code(&error),
            }
        }
    }

    /// Whether the end is written, or will never have to be: the partition is gone, or its
    /// producer has gone on.
    fn is_done(&self, partition: &TopicPartition, code: ErrorCode) -> bool {
        match code {
            ErrorCode::None | ErrorCode::InvalidProducerEpoch => true,
            ErrorCode::UnknownTopicOrPartition => {
                let image = self.publisher.image();
                let topic = image.topic(&partition.topic);
                topic.and_then(|topic| topic.partition(partition.partition)).is_none()
            }
            _ => false,
        }
    }
}

impl MarkerWriter for LocalMarkerWriter {
    fn write(
        &self,
        markers: Arc<[TxnMarkers]>,
    ) -> Pin<Box<dyn Future<Output = PartitionsToRetry> + Send>> {
        let this = self.clone();
        Box::pin(async move {
            let ends = markers.iter().flat_map(|one| {
                let end = to_marker(one);
                one.partitions.iter().map(move |partition| (partition.clone(), end))
            });
            let mut codes = Self::write(&this, ends.collect()).await.into_iter();
            let left = markers.iter().map(|one| {
                let left = one.partitions.iter().zip(&mut codes);
                let left = left.filter(|(partition, code)| !this.is_done(partition, *code));
                left.map(|(partition, _)| partition.clone()).collect::<OrdSet<_>>()
            });
            left.collect()
        })
    }
}

fn to_marker(markers: &TxnMarkers) -> TxnEnd {
    TxnEnd {
        producer_id: markers.producer.id,
        producer_epoch: markers.producer.epoch,
        commit: markers.commit,
        coordinator_epoch: markers.coordinator_epoch,
        transaction_version: markers.client_version.0,
    }
}

//! OffsetForLeaderEpoch (key 23): returns the end offset of a leader epoch, which clients use to
//! detect truncation (KIP-320).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::current_epoch;
use crate::error_mapping;
use ottla_base::common::{LeaderEpoch, NO_OFFSET};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use ottla_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use ottla_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use ottla_replica::{IsolationLevel, OffsetRequester};

impl Handler for OffsetForLeaderEpochRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let requester = match call.request.replica_id.0 {
            0.. => OffsetRequester::Replica,
            _ => IsolationLevel::ReadUncommitted.into(),
        };
        let topics = call.request.topics.iter().map(|topic| {
            let partitions = topic
                .partitions
                .iter()
                .map(|requested| epoch_end_offset(broker, &topic.topic, requested, requester));
            OffsetForLeaderTopicResult::default()
                .with_topic(topic.topic.clone())
                .with_partitions(partitions.collect())
        });
        OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
    }
}

fn epoch_end_offset(
    broker: &Broker,
    topic: &str,
    requested: &OffsetForLeaderPartition,
    requester: OffsetRequester,
) -> EpochEndOffset {
    let current = current_epoch(requested.current_leader_epoch);
    let partition = broker.replica(topic, requested.partition);
    let result = partition.and_then(|partition| {
        partition.offset_for_leader_epoch(LeaderEpoch(requested.leader_epoch), requester, current)
    });
    let undefined = (LeaderEpoch::NONE, NO_OFFSET);
    let (code, (epoch, offset)) = match result {
        Ok(result) => (ErrorCode::None, result.unwrap_or(undefined)),
        Err(error) => (error_mapping::replica_code(&error), undefined),
    };
    EpochEndOffset::default()
        .with_error_code(code as i16)
        .with_partition(requested.partition)
        .with_leader_epoch(epoch.0)
        .with_end_offset(offset)
}

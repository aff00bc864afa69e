//! The responses to ShareFetch and ShareAcknowledge, and the codes of their errors.

use std::collections::BTreeMap;

use crate::Broker;
use crate::error_mapping::{Outcome, replica_code};
use crate::leader_hints::LeaderHints;
use ottla_net::ListenerInfo;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::share_acknowledge::{self, ShareAcknowledgeTopicResponse};
use ottla_protocol::messages::share_fetch::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use ottla_protocol::messages::{ShareAcknowledgeResponse, ShareFetchResponse};
use ottla_replica::share::{
    AcknowledgementError, PersisterError, ShareDelivery, ShareError, ShareSessionError,
    TopicIdPartition,
};

type PartitionResults<T> = Vec<(TopicIdPartition, Result<T, ShareError>)>;

pub fn session_code(error: ShareSessionError) -> ErrorCode {
    match error {
        ShareSessionError::NotFound => ErrorCode::ShareSessionNotFound,
        ShareSessionError::InvalidEpoch => ErrorCode::InvalidShareSessionEpoch,
        ShareSessionError::LimitReached => ErrorCode::ShareSessionLimitReached,
    }
}

fn outcome_of(error: &ShareError) -> Outcome {
    use AcknowledgementError::{Malformed, NotAcquired, PastEnd, RenewalDisabled};
    use PersisterError::{
        FencedLeaderEpoch, FencedStateEpoch, Unavailable, Uninitialized, UnknownPartition,
    };
    let code = match error {
        ShareError::Replica(error) => return Outcome::bare(replica_code(error)),
        ShareError::Acknowledgement(Malformed) => return Outcome::bare(ErrorCode::InvalidRequest),
        ShareError::Acknowledgement(PastEnd) => ErrorCode::InvalidRequest,
        ShareError::Acknowledgement(NotAcquired | RenewalDisabled) => ErrorCode::InvalidRecordState,
        ShareError::Persister(FencedLeaderEpoch | FencedStateEpoch) => {
            ErrorCode::NotLeaderOrFollower
        }
        ShareError::Persister(Unavailable) => ErrorCode::CoordinatorNotAvailable,
        ShareError::Persister(Uninitialized | UnknownPartition) | ShareError::NotLoaded => {
            ErrorCode::UnknownTopicOrPartition
        }
    };
    Outcome::new(code, &error.to_string())
}

/// Java's `poll` throws for the codes that are replaced here, though the next fetch may well succeed.
fn fetch_outcome_of(error: &ShareError) -> Outcome {
    use ottla_replica::{ReplicaClientError::SegmentDeleted, ReplicaError::Client};
    match error {
        ShareError::Persister(PersisterError::Unavailable)
        | ShareError::Replica(Client(SegmentDeleted)) => {
            Outcome::new(ErrorCode::OffsetNotAvailable, &error.to_string())
        }
        _ => outcome_of(error),
    }
}

/// Clients read the leader only with these codes. The field's default would name broker 0.
fn leader_for(error: &ShareError, code: i16, leaders: &mut LeaderHints<'_>) -> LeaderIdAndEpoch {
    if ![ErrorCode::NotLeaderOrFollower as i16, ErrorCode::FencedLeaderEpoch as i16].contains(&code)
    {
        return LeaderIdAndEpoch::default();
    }
    let known = if let ShareError::Replica(it) = error { leaders.record_leader(it) } else { None };
    let (leader_id, leader_epoch) = known.unwrap_or((-1, -1));
    LeaderIdAndEpoch { leader_id, leader_epoch }
}

fn endpoints_of(leaders: &LeaderHints<'_>) -> Vec<NodeEndpoint> {
    let nodes = leaders.endpoints().into_iter();
    nodes
        .map(|it| NodeEndpoint { node_id: it.id, host: it.host, port: it.port, rack: it.rack })
        .collect()
}

/// `results` are sorted by topic.
pub fn acknowledge_response(
    broker: &Broker,
    listener: &ListenerInfo,
    results: PartitionResults<()>,
) -> ShareAcknowledgeResponse {
    let mut leaders = LeaderHints::new(broker, listener);
    let topics = results.chunk_by(|a, b| a.0.topic_id == b.0.topic_id).map(|topic| {
        let partitions = topic.iter().map(|(id, result)| {
            let data = share_acknowledge::PartitionData::default().with_partition_index(id.index);
            let Err(error) = result else { return data };
            let Outcome { code, message } = outcome_of(error);
            let leader = leader_for(error, code, &mut leaders);
            data.with_error_code(code).with_error_message(message).with_current_leader(leader)
        });
        let response =
            ShareAcknowledgeTopicResponse::default().with_partitions(partitions.collect());
        response.with_topic_id(topic[0].0.topic_id.0)
    });
    let response = ShareAcknowledgeResponse::default().with_responses(topics.collect());
    response.with_node_endpoints(endpoints_of(&leaders))
}

pub fn fetch_response(
    broker: &Broker,
    listener: &ListenerInfo,
    fetched: PartitionResults<ShareDelivery>,
    acknowledged: PartitionResults<()>,
) -> ShareFetchResponse {
    let mut leaders = LeaderHints::new(broker, listener);
    let mut partitions = BTreeMap::<TopicIdPartition, PartitionData>::new();
    for (id, result) in acknowledged {
        let data = partitions.entry(id).or_default();
        if let Err(Outcome { code, message }) = result.as_ref().map_err(outcome_of) {
            (data.acknowledge_error_code, data.acknowledge_error_message) = (code, message);
        }
    }
    for (id, result) in fetched {
        let data = partitions.entry(id).or_default();
        match result {
            Ok(ShareDelivery { records, acquired }) => {
                data.records = Some(records);
                data.acquired_records.extend(acquired.iter().map(|range| AcquiredRecords {
                    first_offset: range.offsets.start,
                    last_offset: range.offsets.end - 1,
                    delivery_count: range.delivery_count,
                }));
            }
            Err(error) => {
                let Outcome { code, message } = fetch_outcome_of(&error);
                (data.error_code, data.error_message) = (code, message);
                data.current_leader = leader_for(&error, code, &mut leaders);
            }
        }
    }
    let mut topics: Vec<ShareFetchableTopicResponse> = Vec::new();
    for (id, data) in partitions {
        let (topic_id, data) = (id.topic_id.0, data.with_partition_index(id.index));
        match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(data),
            None => topics.push(ShareFetchableTopicResponse { topic_id, partitions: vec![data] }),
        }
    }
    ShareFetchResponse::default().with_responses(topics).with_node_endpoints(endpoints_of(&leaders))
}

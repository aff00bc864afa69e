//! ElectLeaders (key 43): elects preferred leaders (KIP-183). v1 adds unclean elections (KIP-460).

use std::time::Duration;

use super::{Call, Handler};
use crate::convert::{arc_str, wire_str};
use crate::error_mapping::Outcome;
use crate::forwarding::ForwardedHandler;
use crate::{ControllerApis, error_mapping};
use ottla_base::common::millis;
use ottla_controller::{ElectLeadersParams, ElectLeadersResult, PartitionResults};
use ottla_protocol::StrBytes;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::elect_leaders::{PartitionResult, ReplicaElectionResult};
use ottla_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};

const ROUND_PAUSE: Duration = Duration::from_millis(50);

impl Handler<ControllerApis> for ElectLeadersRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let topics = request.topic_partitions.as_ref().map(|topics| {
            topics.iter().map(|it| (arc_str(&it.topic), it.partitions.clone())).collect::<Vec<_>>()
        });
        if topics.as_ref().is_some_and(Vec::is_empty) {
            return ElectLeadersResponse::default();
        }
        let clock = &controller.env.clock;
        // An unclean election waits for the brokers' reports, and a preferred one for the handover.
        let wait_end = clock.deadline_in(millis(request.timeout_ms) / 2);
        let mut elected = Default::default();
        loop {
            let params = ElectLeadersParams {
                election_type: request.election_type,
                topics: topics.clone(),
                may_wait: clock.now() < wait_end,
                elected,
            };
            let outcome = controller.submit_within(params, Some(request.timeout_ms)).await;
            elected = match error_mapping::response_or_failure(outcome) {
                Ok(ElectLeadersResult::Unfinished { elected }) => elected,
                Ok(ElectLeadersResult::Finished(results)) => {
                    let results = results.iter().map(to_topic_result).collect();
                    return ElectLeadersResponse::default().with_replica_election_results(results);
                }
                Err(Outcome { code, message }) => return error_response(request, code, message),
            };
            clock.sleep(ROUND_PAUSE).await;
        }
    }
}

impl ForwardedHandler for ElectLeadersRequest {
    fn error_response(call: &Call<Self>, code: ErrorCode) -> Self::Response {
        error_response(&call.request, code as i16, None)
    }
}

/// Fails the request and, because v0 has no code for that, each of its partitions.
pub fn error_response(
    request: &ElectLeadersRequest,
    error_code: i16,
    message: Option<StrBytes>,
) -> ElectLeadersResponse {
    let topics = request.topic_partitions.iter().flatten().map(|topic| {
        let partitions = topic.partitions.iter().map(|index| {
            PartitionResult::default()
                .with_partition_id(*index)
                .with_error_code(error_code)
                .with_error_message(message.clone())
        });
        ReplicaElectionResult::default()
            .with_topic(topic.topic.clone())
            .with_partition_result(partitions.collect())
    });
    ElectLeadersResponse::default()
        .with_error_code(error_code)
        .with_replica_election_results(topics.collect())
}

fn to_topic_result(results: &PartitionResults) -> ReplicaElectionResult {
    let partitions = results.partitions.iter().map(|(index, result)| {
        let Outcome { code, message } = Outcome::of(result);
        PartitionResult::default()
            .with_partition_id(*index)
            .with_error_code(code)
            .with_error_message(message)
    });
    ReplicaElectionResult::default()
        .with_topic(wire_str(&results.topic))
        .with_partition_result(partitions.collect())
}

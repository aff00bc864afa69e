//! AlterPartitionReassignments (key 45): moves partitions to other brokers, or cancels that
//! (KIP-455). v1 can forbid a change of the replication factor (KIP-860).

use super::{Call, Handler};
use crate::convert::{arc_str, wire_str};
use crate::error_mapping::Outcome;
use crate::forwarding::{ForwardedHandler, forward};
use crate::partition_memory::PartitionMemoryError;
use crate::{Broker, ControllerApis, error_mapping};
use ottla_base::common::BrokerId;
use ottla_controller::{PartitionResults, ReassignPartitionsParams, Reassignment};
use ottla_protocol::StrBytes;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::reassignments::{
    ReassignablePartition, ReassignablePartitionResponse, ReassignableTopicResponse,
};
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};

impl Handler<ControllerApis> for AlterPartitionReassignmentsRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        if request.topics.is_empty() {
            return AlterPartitionReassignmentsResponse::default();
        }
        let topics = request.topics.iter().map(|topic| {
            (arc_str(&topic.name), topic.partitions.iter().map(to_reassignment).collect())
        });
        let may_change_factor = request.allow_replication_factor_change;
        let params = ReassignPartitionsParams { topics: topics.collect(), may_change_factor };
        let outcome = controller.submit_within(params, Some(request.timeout_ms)).await;
        match error_mapping::response_or_failure(outcome) {
            Ok(results) => AlterPartitionReassignmentsResponse::default()
                .with_allow_replication_factor_change(may_change_factor)
                .with_error_message(None)
                .with_responses(results.iter().map(to_topic_response).collect()),
            Err(Outcome { code, message }) => error_response(request, code, message),
        }
    }
}

impl ForwardedHandler for AlterPartitionReassignmentsRequest {
    fn error_response(call: &Call<Self>, code: ErrorCode) -> Self::Response {
        error_response(&call.request, code as i16, None)
    }

    /// A plan that does not fit is rejected as a whole, since a part of it may be worse than none.
    async fn handle_on_broker(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let Err(shortage) = broker.check_reassignments(&call.request.topics) else {
            return forward(broker, call).await;
        };
        let message = Some(wire_str(&shortage.to_string()));
        error_response(&call.request, PartitionMemoryError::CODE as i16, message)
    }
}

/// Fails the request and each of its partitions.
pub fn error_response(
    request: &AlterPartitionReassignmentsRequest,
    error_code: i16,
    error_message: Option<StrBytes>,
) -> AlterPartitionReassignmentsResponse {
    let responses = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            ReassignablePartitionResponse::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error_code)
                .with_error_message(error_message.clone())
        });
        ReassignableTopicResponse::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    let responses = responses.collect();
    AlterPartitionReassignmentsResponse::default()
        .with_error_code(error_code)
        .with_error_message(error_message)
        .with_responses(responses)
}

fn to_reassignment(partition: &ReassignablePartition) -> Reassignment {
    let replicas =
        partition.replicas.as_ref().map(|ids| ids.iter().copied().map(BrokerId).collect());
    Reassignment { index: partition.partition_index, replicas }
}

fn to_topic_response(results: &PartitionResults) -> ReassignableTopicResponse {
    let partitions = results.partitions.iter().map(|(index, result)| {
        let Outcome { code, message } = Outcome::of(result);
        let has_message = code != ErrorCode::NoReassignmentInProgress as i16;
        ReassignablePartitionResponse::default()
            .with_partition_index(*index)
            .with_error_code(code)
            .with_error_message(message.filter(|_| has_message))
    });
    ReassignableTopicResponse::default()
        .with_name(wire_str(&results.topic))
        .with_partitions(partitions.collect())
}

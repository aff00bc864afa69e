//! CreatePartitions (key 37): adds partitions to existing topics (KIP-195).

use super::{Call, Handler};
use crate::convert::{arc_str, wire_str};
use crate::duplicates::any_occurs_once;
use crate::error_mapping;
use crate::forwarding::{ForwardedHandler, forward};
use crate::partition_memory::PartitionMemoryError;
use crate::throttling::throttle_time_ms;
use crate::{Broker, ControllerApis};
use ottla_base::common::BrokerId;
use ottla_controller::{
    ControllerError, CreatePartitionsParams, CreatePartitionsResult, NewPartitions,
};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use ottla_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse, TopicName};

/// The first version that knows THROTTLING_QUOTA_EXCEEDED (KIP-599).
const STRICT_QUOTA_VERSION: i16 = 3;

impl Handler<ControllerApis> for CreatePartitionsRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let quota = controller.mutation_quota(call, STRICT_QUOTA_VERSION);
        let params = CreatePartitionsParams {
            topics: request.topics.iter().map(to_params).collect(),
            validate_only: request.validate_only,
            quota: quota.clone(),
        };
        let has_work = any_occurs_once(params.topics.iter().map(|topic| &topic.name));
        match controller.submit_within(params, has_work.then_some(request.timeout_ms)).await {
            Ok(results) => CreatePartitionsResponse::default()
                .with_throttle_time_ms(throttle_time_ms(quota.throttle_time()))
                .with_results(results.iter().map(topic_result).collect()),
            Err(error) => Self::error_response(call, error_mapping::controller_call_code(&error)),
        }
    }
}

impl ForwardedHandler for CreatePartitionsRequest {
    fn error_response(call: &Call<Self>, code: ErrorCode) -> Self::Response {
        let results = call.request.topics.iter().map(|topic| topic_error(topic, code));
        CreatePartitionsResponse::default().with_results(results.collect())
    }

    async fn handle_on_broker(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let topics: Vec<_> = call.request.topics.iter().map(to_params).collect();
        let reservation = broker.reserve_partitions(&topics);
        drop(topics);
        let Err(shortage) = &reservation else { return forward(broker, call).await };
        let mut rest = call.with_request(call.request.clone());
        let grows = |topic: &mut CreatePartitionsTopic| {
            broker.added_partition_count(&to_params(topic)).is_some()
        };
        let over_quota = rest.request.topics.extract_if(.., grows).map(|topic| {
            topic_error(&topic, PartitionMemoryError::CODE)
                .with_error_message(Some(wire_str(&shortage.to_string())))
        });
        let over_quota: Vec<_> = over_quota.collect();
        let mut response = forward(broker, &rest).await;
        response.results.extend(over_quota);
        response
    }
}

fn topic_error(topic: &CreatePartitionsTopic, code: ErrorCode) -> CreatePartitionsTopicResult {
    CreatePartitionsTopicResult::default()
        .with_name(topic.name.clone())
        .with_error_code(code as i16)
}

fn to_params(topic: &CreatePartitionsTopic) -> NewPartitions {
    let assignments = topic.assignments.as_ref().map(|assignments| {
        let brokers = assignments.iter();
        brokers
            .map(|assignment| assignment.broker_ids.iter().map(|id| BrokerId(id.0)).collect())
            .collect()
    });
    NewPartitions { name: arc_str(&topic.name), count: topic.count, assignments }
}

fn topic_result(result: &CreatePartitionsResult) -> CreatePartitionsTopicResult {
    let response =
        CreatePartitionsTopicResult::default().with_name(TopicName(wire_str(&result.name)));
    match &result.result {
        Ok(()) => response,
        Err(error) => {
            // Kafka sends no message for an unknown topic in this API.
            let message =
                (*error != ControllerError::UnknownTopic).then(|| wire_str(&error.to_string()));
            response
                .with_error_code(error_mapping::controller_code(error) as i16)
                .with_error_message(message)
        }
    }
}

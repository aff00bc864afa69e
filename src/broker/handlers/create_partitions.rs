//! CreatePartitions (key 37): adds partitions to existing topics (KIP-195).

use super::{Call, Handler};
use crate::broker::Broker;
use crate::broker::convert::{arc_str, wire_str};
use crate::broker::duplicates::any_occurs_once;
use crate::broker::error_mapping;
use crate::broker::partition_memory::PartitionMemoryError;
use crate::common::BrokerId;
use crate::controller::{
    ControllerError, CreatePartitionsParams, CreatePartitionsResult, NewPartitions,
};
use crate::protocol::messages::create_partitions_request::CreatePartitionsTopic;
use crate::protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use crate::protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse, TopicName};

pub struct Api;

impl Handler for Api {
    type Request = CreatePartitionsRequest;

    async fn handle(
        broker: &Broker,
        call: &Call<CreatePartitionsRequest>,
    ) -> CreatePartitionsResponse {
        let request = &call.request;
        let mut params = CreatePartitionsParams {
            topics: request.topics.iter().map(to_params).collect(),
            validate_only: request.validate_only,
        };
        let reservation = broker.reserve_partitions(&params.topics);
        let mut over_quota = Vec::new();
        if let Err(shortage) = &reservation {
            let grows = |topic: &mut NewPartitions| broker.added_partition_count(topic).is_some();
            over_quota.extend(params.topics.extract_if(.., grows).map(|topic| {
                CreatePartitionsTopicResult::default()
                    .with_name(TopicName(wire_str(&topic.name)))
                    .with_error_code(PartitionMemoryError::CODE as i16)
                    .with_error_message(Some(wire_str(&shortage.to_string())))
            }));
        }
        let has_work = any_occurs_once(params.topics.iter().map(|topic| &topic.name));
        let timeout_ms = broker.topics_timeout_ms(request.timeout_ms, has_work);
        let results = match broker.call_controller(params, timeout_ms).await {
            Ok(results) => results.iter().map(topic_result).chain(over_quota).collect(),
            Err(error) => {
                let code = error_mapping::controller_call_code(&error) as i16;
                let to_error = |topic: &CreatePartitionsTopic| {
                    let name = topic.name.clone();
                    CreatePartitionsTopicResult::default().with_name(name).with_error_code(code)
                };
                request.topics.iter().map(to_error).collect()
            }
        };
        CreatePartitionsResponse::default().with_results(results)
    }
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

//! CreatePartitions (key 37): more partitions for topics that exist (KIP-195).

use super::{Call, Handler};
use crate::broker::Broker;
use crate::broker::border;
use crate::broker::memory::PartitionMemoryError;
use crate::broker::mentions::has_unique;
use crate::broker::shape::{arc_str, wire_str};
use crate::common::BrokerId;
use crate::controller::{
    ControllerError, CreatePartitionsParams, CreatePartitionsResult, NewPartitions,
};
use crate::protocol::messages::create_partitions_request::CreatePartitionsTopic;
use crate::protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use crate::protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse, TopicName};
use crate::security::{Access, Operation, Resource};

pub struct Api;

impl Handler for Api {
    type Request = CreatePartitionsRequest;

    fn access(request: &CreatePartitionsRequest) -> Access<'_> {
        let topics = request.topics.iter().map(|topic| Resource::Topic(&topic.name));
        Access::each(topics, Operation::Alter)
    }

    async fn handle(
        broker: &Broker,
        call: &Call<CreatePartitionsRequest>,
    ) -> CreatePartitionsResponse {
        let request = &call.request;
        let mut ask = CreatePartitionsParams {
            topics: request.topics.iter().map(to_params).collect(),
            validate_only: request.validate_only,
        };
        let reservation = broker.reserve_partitions(&ask.topics);
        let mut refusals = Vec::new();
        if let Err(shortage) = &reservation {
            let grows = |topic: &mut NewPartitions| broker.added_partition_count(topic).is_some();
            refusals.extend(ask.topics.extract_if(.., grows).map(|topic| {
                CreatePartitionsTopicResult::default()
                    .with_name(TopicName(wire_str(&topic.name)))
                    .with_error_code(PartitionMemoryError::CODE as i16)
                    .with_error_message(Some(wire_str(&shortage.to_string())))
            }));
        }
        let has_work = has_unique(ask.topics.iter().map(|topic| &topic.name));
        let timeout_ms = broker.topics_timeout_ms(request.timeout_ms, has_work);
        let results = match broker.call_controller(ask, timeout_ms).await {
            Ok(results) => results.iter().map(topic_result).chain(refusals).collect(),
            Err(error) => {
                let code = border::controller_call_code(&error) as i16;
                let refuse = |topic: &CreatePartitionsTopic| {
                    let name = topic.name.clone();
                    CreatePartitionsTopicResult::default().with_name(name).with_error_code(code)
                };
                request.topics.iter().map(refuse).collect()
            }
        };
        CreatePartitionsResponse::default().with_results(results)
    }
}

fn to_params(topic: &CreatePartitionsTopic) -> NewPartitions {
    let assignments = topic.assignments.as_ref().map(|assignments| {
        let brokers = assignments.iter();
        brokers.map(|one| one.broker_ids.iter().map(|id| BrokerId(id.0)).collect()).collect()
    });
    NewPartitions { name: arc_str(&topic.name), count: topic.count, assignments }
}

fn topic_result(result: &CreatePartitionsResult) -> CreatePartitionsTopicResult {
    let shaped =
        CreatePartitionsTopicResult::default().with_name(TopicName(wire_str(&result.name)));
    match &result.result {
        Ok(()) => shaped,
        Err(refusal) => {
            // Kafka has no words for this one here.
            let message =
                (*refusal != ControllerError::UnknownTopic).then(|| wire_str(&refusal.to_string()));
            shaped
                .with_error_code(border::controller_code(refusal) as i16)
                .with_error_message(message)
        }
    }
}

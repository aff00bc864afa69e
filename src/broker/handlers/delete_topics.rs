//! DeleteTopics (key 20): deletes topics by name or, since v6, by id (KIP-516). v5 adds an error
//! message.

use super::{Call, Handler};
use crate::convert::{arc_str, wire_str};
use crate::duplicates::any_occurs_once;
use crate::error_mapping;
use crate::forwarding::{ForwardedHandler, forward};
use crate::throttling::throttle_time_ms;
use crate::{Broker, ControllerApis};
use ottla_base::common::TopicId;
use ottla_controller::{ControllerError, DeleteTopicResult, DeleteTopicsParams, TopicReference};
use ottla_metadata::SCHEMAS_TOPIC;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::delete_topics_response::DeletableTopicResult;
use ottla_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};

/// The first version that knows THROTTLING_QUOTA_EXCEEDED (KIP-599).
const STRICT_QUOTA_VERSION: i16 = 5;

impl Handler<ControllerApis> for DeleteTopicsRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let version = call.header.version;
        let topics = topic_references(request, version);
        let has_work = controller.config.load().topics.delete_topic_enable
            && any_occurs_once(topics.iter().filter(|topic| topic.is_well_formed()));
        let quota = controller.mutation_quota(call, STRICT_QUOTA_VERSION);
        let params = DeleteTopicsParams { topics, quota: quota.clone() };
        match controller.submit_within(params, has_work.then_some(request.timeout_ms)).await {
            Ok(results) => {
                let responses = results.iter().map(|result| topic_result(result, version));
                DeleteTopicsResponse::default()
                    .with_throttle_time_ms(throttle_time_ms(quota.throttle_time()))
                    .with_responses(responses.collect())
            }
            Err(error) => Self::error_response(call, error_mapping::controller_call_code(&error)),
        }
    }
}

impl ForwardedHandler for DeleteTopicsRequest {
    fn error_response(call: &Call<Self>, code: ErrorCode) -> Self::Response {
        let topics = topic_references(&call.request, call.header.version);
        let responses = topics.iter().map(|topic| {
            DeletableTopicResult::default()
                .with_name(topic.name.as_deref().map(|name| TopicName(wire_str(name))))
                .with_topic_id(topic.id.0)
                .with_error_code(code as i16)
        });
        DeleteTopicsResponse::default().with_responses(responses.collect())
    }

    /// Settings that were written for ZooKeeper forbid deletions on the brokers.
    async fn handle_on_broker(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let config = broker.config.load_full();
        if config.node.replaces_zookeeper() && !config.topics.delete_topic_enable {
            let error = ControllerError::DeletionDisabled;
            return Self::error_response(call, error_code_for_version(&error, call.header.version));
        }
        // The registry may be on only in other brokers.
        if !config.ottla.registry && broker.image().schemas_topic().is_none() {
            return forward(broker, call).await;
        }
        let schemas_id = broker.image().topics().id(SCHEMAS_TOPIC);
        let rest = without_schemas(&call.request, schemas_id);
        if rest == call.request {
            return forward(broker, call).await;
        }
        // The controller may have other settings, and know nothing of the registry.
        // The source of a closed mirror still has the schemas.
        let is_copy = broker.image().topic(SCHEMAS_TOPIC).is_some_and(|it| it.is_closed());
        if !config.ottla.registry_delete_topic_enable && !is_copy {
            let mut response = forward(broker, &call.with_request(rest)).await;
            response.responses.push(refuse_schemas(schemas_id, call.header.version));
            return response;
        }
        Box::pin(broker.save_schema_ids_before_deletion()).await;
        let response = forward(broker, call).await;
        let mut deleted = response.responses.iter().filter(|it| it.error_code == 0);
        if deleted.any(|it| it.name.as_ref().is_some_and(|name| broker.is_schemas_topic(name))) {
            tracing::warn!("{SCHEMAS_TOPIC} was deleted, so older records have lost their schemas");
        }
        response
    }
}

fn without_schemas(request: &DeleteTopicsRequest, id: Option<TopicId>) -> DeleteTopicsRequest {
    let is_schemas = |name: &TopicName| name.as_str() == SCHEMAS_TOPIC;
    let mut rest = request.clone();
    rest.topic_names.retain(|name| !is_schemas(name));
    rest.topics
        .retain(|it| !it.name.as_ref().is_some_and(is_schemas) && Some(TopicId(it.topic_id)) != id);
    rest
}

fn refuse_schemas(id: Option<TopicId>, version: i16) -> DeletableTopicResult {
    let code = error_code_for_version(&ControllerError::DeletionDisabled, version);
    let message = "This topic holds the schemas of the registry. To delete them all, set ottla.registry.delete.topic.enable=true.";
    // Versions before 5, which librdkafka sends, have no message.
    tracing::warn!(topic = SCHEMAS_TOPIC, "a deletion is refused. {message}");
    DeletableTopicResult::default()
        .with_name(Some(TopicName(wire_str(SCHEMAS_TOPIC))))
        .with_topic_id(id.unwrap_or(TopicId::NONE).0)
        .with_error_code(code as i16)
        .with_error_message(Some(wire_str(message)))
}

fn topic_references(request: &DeleteTopicsRequest, version: i16) -> Vec<TopicReference> {
    if version < 6 {
        let names = request.topic_names.iter();
        let references =
            names.map(|name| TopicReference { name: Some(arc_str(name)), id: TopicId::NONE });
        return references.collect();
    }
    let references = request.topics.iter().map(|topic| TopicReference {
        name: topic.name.as_ref().map(|name| arc_str(name)),
        id: TopicId(topic.topic_id),
    });
    references.collect()
}

/// Clients know TOPIC_DELETION_DISABLED since v3.
fn error_code_for_version(error: &ControllerError, version: i16) -> ErrorCode {
    match error_mapping::controller_code(error) {
        ErrorCode::TopicDeletionDisabled if version < 3 => ErrorCode::InvalidRequest,
        code => code,
    }
}

fn topic_result(result: &DeleteTopicResult, version: i16) -> DeletableTopicResult {
    let response = DeletableTopicResult::default()
        .with_name(result.name.as_deref().map(|name| TopicName(wire_str(name))))
        .with_topic_id(result.id.0);
    match &result.result {
        Ok(()) => response,
        Err(error) => response
            .with_error_code(error_code_for_version(error, version) as i16)
            .with_error_message(Some(wire_str(&error.to_string()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disabled_deletion_has_its_own_error_code_since_v3() {
        let codes = [1, 2, 3, 6]
            .map(|version| error_code_for_version(&ControllerError::DeletionDisabled, version));
        let old = ErrorCode::InvalidRequest;
        let new = ErrorCode::TopicDeletionDisabled;
        assert_eq!(codes, [old, old, new, new]);
        assert_eq!(
            error_code_for_version(&ControllerError::UnknownTopic, 1),
            ErrorCode::UnknownTopicOrPartition
        );
    }
}

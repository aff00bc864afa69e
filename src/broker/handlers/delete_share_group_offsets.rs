//! DeleteShareGroupOffsets (key 92): deletes what a share group without members has stored about
//! some topics (KIP-932).

use indexmap::IndexSet;

use super::{Call, Handler};
use crate::Broker;
use crate::group_errors::{ErrorFields, default_error, group_error};
use ottla_base::common::CompactSort;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::delete_share_group_offsets::DeleteShareGroupOffsetsResponseTopic as TopicResult;
use ottla_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};

impl Handler for DeleteShareGroupOffsetsRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let response = DeleteShareGroupOffsetsResponse::default();
        match delete_offsets(broker, &call.request).await {
            Ok(topics) => response.with_responses(topics),
            Err((code, message)) => response.with_error_code(code).with_error_message(message),
        }
    }
}

async fn delete_offsets(
    broker: &Broker,
    request: &DeleteShareGroupOffsetsRequest,
) -> Result<Vec<TopicResult>, ErrorFields> {
    if !broker.has_share_groups() {
        return Err(default_error(ErrorCode::UnsupportedVersion as i16));
    }
    let image = broker.image();
    let names: IndexSet<_> = request.topics.iter().map(|topic| &topic.topic_name).collect();
    let ids = names.iter().filter_map(|name| image.topics().id(name)).collect();
    let stored = broker.groups.delete_share_offsets(&request.group_id, &ids).await;
    let Some(stored) = stored.map_err(|error| group_error(&error))? else { return Ok(Vec::new()) };
    let (code, unknown_message) = default_error(ErrorCode::UnknownTopicOrPartition as i16);
    let mut results = Vec::from_iter(names.into_iter().map(|name| {
        let result = TopicResult::default().with_topic_name(name.clone());
        let message = match image.topics().id(name) {
            Some(id) if stored.contains(&id) => return result.with_topic_id(id.0),
            Some(_) => Some("There is no offset information to delete.".into()),
            None => unknown_message.clone(),
        };
        result.with_error_code(code).with_error_message(message)
    }));
    // As in Kafka, failures come last.
    results.compact_sort_by_key(|result| result.error_code);
    Ok(results)
}

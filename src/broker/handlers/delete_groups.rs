//! DeleteGroups (key 42): deletes empty groups and their offsets. v3 adds an error message
//! (KIP-1331).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::{arc_str, wire_str};
use crate::error_mapping;
use ottla_protocol::messages::delete_groups::DeletableGroupResult;
use ottla_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

impl Handler for DeleteGroupsRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let ids = call.request.groups_names.iter().map(|name| arc_str(name)).collect();
        let deleted = broker.groups.delete_groups(ids).await;
        let results = deleted.into_iter().map(|(id, outcome)| {
            DeletableGroupResult::default()
                .with_group_id(wire_str(&id))
                .with_error_code(error_mapping::group_result_code(&outcome))
                // Kafka sends a message only when a plugin fails (KIP-1331).
                .with_error_message(None)
        });
        DeleteGroupsResponse::default().with_results(results.collect())
    }
}

//! ListGroups (key 16): lists the groups that this broker coordinates. v4 filters by state
//! (KIP-518), v5 by type (KIP-848).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::wire_str;
use crate::error_mapping;
use ottla_coordinator::group::ListGroupsParams;
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_protocol::messages::{GroupId, ListGroupsRequest, ListGroupsResponse};

impl Handler for ListGroupsRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let names = |filter: &[ottla_protocol::StrBytes]| {
            filter.iter().map(ToString::to_string).collect::<Vec<String>>()
        };
        let states = names(&call.request.states_filter);
        let types = names(&call.request.types_filter);
        match broker.groups.list_groups(&ListGroupsParams { states, types }).await {
            Ok(groups) => {
                let groups = groups.iter().map(|group| {
                    ListedGroup::default()
                        .with_group_id(GroupId(wire_str(&group.group_id)))
                        .with_protocol_type(wire_str(&group.protocol_type))
                        .with_group_state(wire_str(group.state))
                        .with_group_type(wire_str(group.group_type))
                });
                ListGroupsResponse::default().with_groups(groups.collect())
            }
            Err(error) => ListGroupsResponse::default()
                .with_error_code(error_mapping::group_code(&error) as i16),
        }
    }
}

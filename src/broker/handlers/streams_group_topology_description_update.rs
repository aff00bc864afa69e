//! StreamsGroupTopologyDescriptionUpdate (key 93): a member describes the processors of its
//! topology, after a heartbeat has asked it to (KIP-1331).

use bytes::BytesMut;

use super::{Call, Handler};
use crate::Broker;
use crate::error_mapping::group_code;
use crate::group_errors::error_message;
use ottla_coordinator::group::streams::TopologyDescriptionParams;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{
    StreamsGroupTopologyDescriptionUpdateRequest, streams_group_describe as described,
    streams_group_topology_description_update as sent,
};
use ottla_protocol::wire::MessageCodec;

const REQUEST_BYTES_MAX: usize = 1 << 20;
/// Source, processor and sink.
const NODE_TYPES: [i8; 3] = [1, 2, 3];

impl Handler for StreamsGroupTopologyDescriptionUpdateRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let failure = |code: ErrorCode, message| {
            Self::Response::default().with_error_code(code as i16).with_error_message(message)
        };
        if !broker.has_streams_groups() {
            return failure(ErrorCode::UnsupportedVersion, None);
        }
        if broker.config.load().group.streams_topology_description_plugin_class.is_none() {
            let message = "The broker has no streams group topology description plugin configured.";
            return failure(ErrorCode::UnsupportedVersion, Some(message.into()));
        }
        let params = match to_params(&call.request) {
            Ok(params) => params,
            Err(message) => return failure(ErrorCode::InvalidRequest, Some(message.into())),
        };
        match broker.groups.store_topology_description(params).await {
            Ok(()) => Self::Response::default(),
            Err(error) => failure(group_code(&error), error_message(&error)),
        }
    }
}

fn to_params(
    request: &StreamsGroupTopologyDescriptionUpdateRequest,
) -> Result<TopologyDescriptionParams, String> {
    let mut bytes = BytesMut::new();
    if request.encode(&mut bytes, 0).is_err() || bytes.len() > REQUEST_BYTES_MAX {
        return Err(format!("The description is larger than {REQUEST_BYTES_MAX} bytes."));
    }
    let mut description = described::TopologyDescription::default();
    for subtopology in &request.topology_description.subtopologies {
        description.subtopologies.push(described::TopologyDescriptionSubtopology {
            subtopology_id: subtopology.subtopology_id.clone(),
            nodes: subtopology.nodes.iter().map(to_node).collect::<Result<_, _>>()?,
        });
    }
    for store in &request.topology_description.global_stores {
        description.global_stores.push(described::TopologyDescriptionGlobalStore {
            source: to_node(&store.source)?,
            processor: to_node(&store.processor)?,
        });
    }
    Ok(TopologyDescriptionParams {
        group_id: request.group_id.clone(),
        member_id: request.member_id.clone(),
        topology_epoch: request.topology_epoch,
        description,
    })
}

fn to_node(
    node: &sent::TopologyDescriptionNode,
) -> Result<described::TopologyDescriptionNode, String> {
    if !NODE_TYPES.contains(&node.node_type) {
        return Err(format!("Unknown topology node type: {}", node.node_type));
    }
    Ok(described::TopologyDescriptionNode {
        name: node.name.clone(),
        node_type: node.node_type,
        source_topics: node.source_topics.clone(),
        sink_topic: node.sink_topic.clone(),
        stores: node.stores.clone(),
        successors: node.successors.clone(),
    })
}

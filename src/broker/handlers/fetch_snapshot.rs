//! FetchSnapshot (key 59): returns a part of the metadata snapshot that a Fetch has named (KIP-630).
//! v1 adds the leader's endpoint (KIP-853). As in Fetch, the request's leader epoch is ignored.

use super::fetch_metadata::RESPONSE_BYTES_MAX;
use super::{Call, Handler};
use crate::convert::wire_str;
use crate::voters::leader_hint;
use crate::{ControllerApis, error_mapping};
use ottla_metadata::METADATA_TOPIC;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::fetch_snapshot::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionSnapshot, PartitionSnapshotResponse,
    TopicSnapshotResponse,
};
use ottla_protocol::messages::{FetchSnapshotRequest, FetchSnapshotResponse};
use ottla_quorum::CheckpointId;

impl Handler<ControllerApis> for FetchSnapshotRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let error_response =
            |code: ErrorCode| FetchSnapshotResponse::default().with_error_code(code as i16);
        if !controller.accepts_cluster_id(request.cluster_id.as_deref()) {
            return error_response(ErrorCode::InconsistentClusterId);
        }
        let [topic] = &request.topics[..] else { return error_response(ErrorCode::InvalidRequest) };
        let [requested] = &topic.partitions[..] else {
            return error_response(ErrorCode::InvalidRequest);
        };
        let result = match *topic.name == *METADATA_TOPIC && requested.partition == 0 {
            true => read_chunk(controller, requested, request.max_bytes).await,
            false => Err(ErrorCode::UnknownTopicOrPartition),
        };
        let leader = leader_hint(controller);
        let failure =
            |code: ErrorCode| PartitionSnapshotResponse::default().with_error_code(code as i16);
        let hint =
            LeaderIdAndEpoch::default().with_leader_id(leader.id).with_leader_epoch(leader.epoch);
        let partition = result
            .unwrap_or_else(failure)
            .with_index(requested.partition)
            .with_current_leader(hint);
        let node_endpoints = leader.endpoint.iter().map(|endpoint| {
            NodeEndpoint::default()
                .with_node_id(leader.id)
                .with_host(wire_str(&endpoint.host))
                .with_port(endpoint.port)
        });
        let topic = TopicSnapshotResponse::default().with_name(wire_str(&topic.name));
        FetchSnapshotResponse::default()
            .with_topics(vec![topic.with_partitions(vec![partition])])
            .with_node_endpoints(node_endpoints.collect())
    }
}

async fn read_chunk(
    controller: &ControllerApis,
    requested: &PartitionSnapshot,
    max_bytes: i32,
) -> Result<PartitionSnapshotResponse, ErrorCode> {
    let snapshot_id = requested.snapshot_id.clone();
    let id = CheckpointId { end_offset: snapshot_id.end_offset, epoch: snapshot_id.epoch };
    // A negative position becomes one beyond the end, which the quorum rejects.
    let position = requested.position as u64;
    let bytes_max = max_bytes.clamp(1, RESPONSE_BYTES_MAX) as usize;
    let chunk = controller.quorum.fetch_snapshot(id, position, bytes_max).await;
    let chunk = chunk.map_err(|error| error_mapping::fetch_snapshot_code(&error))?;
    Ok(PartitionSnapshotResponse::default()
        .with_snapshot_id(snapshot_id)
        .with_size(chunk.size as i64)
        .with_position(requested.position)
        .with_unaligned_records(chunk.bytes))
}

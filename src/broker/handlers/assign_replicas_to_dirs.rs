//! AssignReplicasToDirs (key 73): records which log directory holds each of a broker's replicas
//! (KIP-858).

use super::{Call, Handler};
use crate::{ControllerApis, Role, error_mapping};
use ottla_base::common::{BrokerId, TopicId};
use ottla_controller::AssignDirectoriesParams;
use ottla_metadata::Image;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::assign_replicas_to_dirs::{
    DirectoryData, DirectoryResponse, PartitionResponse, TopicResponse,
};
use ottla_protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};

/// The most assignments in one decision. A larger request takes several.
const ASSIGNMENTS_MAX: usize = 2_000;

impl Handler<ControllerApis> for AssignReplicasToDirsRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        if let Err(code) = assign(controller, request).await {
            return AssignReplicasToDirsResponse::default().with_error_code(code as i16);
        }
        let image = controller.image();
        let broker = BrokerId(request.broker_id);
        let directories = request.directories.iter().map(|dir| dir_response(&image, broker, dir));
        AssignReplicasToDirsResponse::default().with_directories(directories.collect())
    }
}

/// Submits at least once, so that even an empty request has its broker epoch checked.
async fn assign(
    controller: &ControllerApis,
    request: &AssignReplicasToDirsRequest,
) -> Result<(), ErrorCode> {
    let mut remaining = Vec::new();
    for dir in &request.directories {
        for topic in &dir.topics {
            let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
            remaining.extend(indexes.map(|index| (TopicId(topic.topic_id), index, dir.id)));
        }
    }
    let mut remaining = remaining.into_iter();
    loop {
        let params = AssignDirectoriesParams {
            broker: BrokerId(request.broker_id),
            broker_epoch: request.broker_epoch,
            replicas: remaining.by_ref().take(ASSIGNMENTS_MAX).collect(),
        };
        error_mapping::node_result(controller.submit(params).await)?;
        if remaining.len() == 0 {
            return Ok(());
        }
    }
}

/// Tells from the resulting metadata why the controller skipped an assignment.
fn dir_response(image: &Image, broker: BrokerId, dir: &DirectoryData) -> DirectoryResponse {
    let topics = dir.topics.iter().map(|requested| {
        let topic = image.topics().by_id(TopicId(requested.topic_id));
        let partitions = requested.partitions.iter().map(|requested| {
            let partition_index = requested.partition_index;
            let code = match topic.map(|topic| topic.partition(partition_index)) {
                None => ErrorCode::UnknownTopicId,
                Some(None) => ErrorCode::UnknownTopicOrPartition,
                Some(Some(it)) if !it.replicas.contains(&broker) => ErrorCode::NotLeaderOrFollower,
                Some(Some(_)) => ErrorCode::None,
            };
            PartitionResponse::default()
                .with_partition_index(partition_index)
                .with_error_code(code as i16)
        });
        TopicResponse::default()
            .with_topic_id(requested.topic_id)
            .with_partitions(partitions.collect())
    });
    DirectoryResponse::default().with_id(dir.id).with_topics(topics.collect())
}

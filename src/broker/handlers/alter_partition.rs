//! AlterPartition (key 56): changes the ISRs of a leader's partitions (KIP-497). v3 adds the
//! members' broker epochs (KIP-903).

use super::{Call, Handler};
use crate::{ControllerApis, error_mapping};
use ottla_base::common::{BrokerId, LeaderEpoch, TopicId};
use ottla_controller::{AlterPartitionParams, AlteredPartition, IsrChange};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::alter_partition::{PartitionData, PartitionResponse, TopicResponse};
use ottla_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};

impl Handler<ControllerApis> for AlterPartitionRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let changes = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| to_change(TopicId(topic.topic_id), partition))
        });
        let params = AlterPartitionParams {
            broker: BrokerId(request.broker_id),
            broker_epoch: request.broker_epoch,
            changes: changes.collect(),
        };
        let mut results = match error_mapping::node_result(controller.submit(params).await) {
            Ok(results) => results.into_iter(),
            Err(code) => {
                return AlterPartitionResponse::default().with_error_code(code as i16);
            }
        };
        let topics = request.topics.iter().map(|topic| {
            let partitions =
                topic.partitions.iter().zip(&mut results).map(|(requested, result)| {
                    let response = to_response(request.broker_id, result);
                    response.with_partition_index(requested.partition_index)
                });
            TopicResponse::default()
                .with_topic_id(topic.topic_id)
                .with_partitions(partitions.collect())
        });
        AlterPartitionResponse::default().with_topics(topics.collect())
    }
}

/// Each version fills only one of the two lists.
fn to_change(topic_id: TopicId, partition: &PartitionData) -> IsrChange {
    let plain = partition.new_isr.iter().map(|id| (BrokerId(*id), -1));
    let with_epochs = partition.new_isr_with_epochs.iter();
    IsrChange {
        topic_id,
        index: partition.partition_index,
        leader_epoch: LeaderEpoch(partition.leader_epoch),
        partition_epoch: partition.partition_epoch,
        isr: plain.chain(with_epochs.map(|it| (BrokerId(it.broker_id), it.broker_epoch))).collect(),
        is_recovering: partition.leader_recovery_state == 1,
        next_leader: (partition.next_leader >= 0).then_some(BrokerId(partition.next_leader)),
    }
}

fn to_response(leader_id: i32, result: Result<AlteredPartition, ErrorCode>) -> PartitionResponse {
    match result {
        Ok(partition) => PartitionResponse::default()
            .with_leader_id(leader_id)
            .with_leader_epoch(partition.leader_epoch.0)
            .with_isr(partition.isr.iter().map(|id| id.0).collect())
            .with_leader_recovery_state(partition.is_recovering.into())
            .with_partition_epoch(partition.partition_epoch),
        Err(code) => PartitionResponse::default().with_error_code(code as i16),
    }
}

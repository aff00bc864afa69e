//! AlterReplicaLogDirs (key 34): moves replicas between this broker's log directories (KIP-113).

use std::collections::BTreeMap;

use super::{Call, Handler};
use crate::Broker;
use crate::error_mapping;
use ottla_base::common::TopicPartition;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use ottla_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName,
};

pub struct Api;

impl Handler for Api {
    type Request = AlterReplicaLogDirsRequest;

    async fn handle(
        broker: &Broker,
        call: &Call<AlterReplicaLogDirsRequest>,
    ) -> AlterReplicaLogDirsResponse {
        // If a partition is listed twice, the last directory wins.
        let mut destinations: BTreeMap<(TopicName, i32), String> = BTreeMap::new();
        for dir in &call.request.dirs {
            for topic in &dir.topics {
                for index in &topic.partitions {
                    destinations.insert((topic.name.clone(), *index), dir.path.to_string());
                }
            }
        }
        let replicas = broker.replicas.clone();
        let task = broker.env.tasks.spawn_blocking(move || {
            let outcomes = destinations.into_iter().map(|((topic, index), path)| {
                let outcome =
                    replicas.lifecycle.move_replica(&TopicPartition::new(&**topic, index), &path);
                let code =
                    outcome.err().map_or(ErrorCode::None, |error| error_mapping::move_code(&error));
                (topic, index, code)
            });
            outcomes.collect::<Vec<_>>()
        });
        let mut results: Vec<AlterReplicaLogDirTopicResult> = Vec::new();
        let outcomes = match task.await {
            Ok(outcomes) => outcomes,
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        };
        for (topic, index, code) in outcomes {
            if results.last().is_none_or(|last| last.topic_name != topic) {
                results.push(AlterReplicaLogDirTopicResult::default().with_topic_name(topic));
            }
            let partition = AlterReplicaLogDirPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(code as i16);
            if let Some(last) = results.last_mut() {
                last.partitions.push(partition);
            }
        }
        AlterReplicaLogDirsResponse::default().with_results(results)
    }
}

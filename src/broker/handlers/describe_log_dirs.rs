//! DescribeLogDirs (key 35): lists the logs in each of this broker's log directories. v4 adds the
//! volume's size (KIP-827), v5 whether the directory is cordoned (KIP-1066).

use std::collections::HashSet;

use super::{Call, Handler};
use crate::Broker;
use crate::convert::wire_str;
use ottla_base::common::TopicPartition;
use ottla_controller::supports_cordons;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use ottla_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use ottla_replica::{LogDescription, LogDirDescription};

impl Handler for DescribeLogDirsRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let filter: Option<HashSet<TopicPartition>> = call.request.topics.as_ref().map(|topics| {
            let to_partition = |topic: &str, index: &i32| TopicPartition::new(topic, *index);
            let all = topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(move |index| to_partition(&topic.topic, index))
            });
            all.collect()
        });
        let replicas = broker.replicas.clone();
        let wants_set_aside = call.request.wants_set_aside;
        let task = broker.env.tasks.spawn_blocking(move || {
            let paths = wants_set_aside.then(|| replicas.log_dirs.set_aside_paths());
            (replicas.log_dirs.describe(filter.as_ref()), paths)
        });
        let (mut dirs, paths) =
            task.await.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        if !call.request.wants_evictable {
            let logs = dirs.iter_mut().flat_map(|it| &mut it.online).flat_map(|it| &mut it.logs);
            logs.for_each(|it| it.evictable_bytes = 0);
        }
        let has_cordons = supports_cordons(&broker.image());
        let results = dirs.into_iter().map(|dir| dir_result(dir, has_cordons)).collect();
        let paths = paths.iter().flatten().map(|it| wire_str(it)).collect();
        DescribeLogDirsResponse::default()
            .with_results(results)
            .with_set_aside_paths(paths)
            .with_knows_set_aside(wants_set_aside)
    }
}

fn dir_result(dir: LogDirDescription, has_cordons: bool) -> DescribeLogDirsResult {
    let result = DescribeLogDirsResult::default().with_log_dir(wire_str(&dir.path));
    let Some(online) = dir.online else {
        return result.with_error_code(ErrorCode::KafkaStorageError as i16);
    };
    let bytes = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
    // The logs are sorted, so the partitions of a topic are adjacent.
    let topics = online.logs.chunk_by(|a, b| a.partition.topic == b.partition.topic).map(|logs| {
        DescribeLogDirsTopic::default()
            .with_name(wire_str(&logs[0].partition.topic))
            .with_partitions(logs.iter().map(partition_result).collect())
    });
    result
        .with_topics(topics.collect())
        .with_is_cordoned(has_cordons && online.is_cordoned)
        .with_total_bytes(bytes(online.space.total_bytes))
        .with_usable_bytes(bytes(online.space.usable_bytes))
}

fn partition_result(log: &LogDescription) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition::default()
        .with_partition_index(log.partition.partition)
        .with_partition_size(i64::try_from(log.size_bytes).unwrap_or(i64::MAX))
        .with_evictable_bytes(i64::try_from(log.evictable_bytes).unwrap_or(i64::MAX))
        .with_offset_lag(log.offset_lag)
        .with_is_future_key(log.is_future)
}

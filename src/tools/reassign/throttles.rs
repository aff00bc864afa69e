//! Sets and removes the configs that limit the traffic of a reassignment.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};

use super::{Assignment, Directories, broker_ids};
use crate::admin::{Admin, Reassignments, ResourceType, str_bytes};
use crate::{Exception, ToolResult, java};
use ottla_base::common::TopicPartition;

const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const DIRECTORY_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";

/// The brokers that have a partition's records, and those that are to copy them.
pub struct PartitionMove {
    sources: Vec<i32>,
    destinations: Vec<i32>,
}

/// The moves that will be in progress once `proposed` is submitted.
pub fn moves(
    ongoing: &Reassignments,
    current: &Assignment,
    proposed: &Assignment,
) -> BTreeMap<TopicPartition, PartitionMove> {
    let mut moves = BTreeMap::new();
    for (partition, reassignment) in ongoing {
        let destinations = broker_ids(&reassignment.adding_replicas);
        let mut sources = broker_ids(&reassignment.replicas);
        sources.retain(|id| !destinations.contains(id));
        moves.insert(partition.clone(), PartitionMove { sources, destinations });
    }
    for (partition, replicas) in proposed {
        let sources = match moves.remove(partition) {
            Some(PartitionMove { sources, .. }) => sources,
            None => current.get(partition).cloned().unwrap_or_default(),
        };
        let destinations = replicas.iter().copied().filter(|id| !sources.contains(id)).collect();
        moves.insert(partition.clone(), PartitionMove { sources, destinations });
    }
    moves
}

/// Limits the traffic between brokers to `rate` bytes per second.
pub fn limit_replication(
    admin: &mut Admin,
    moves: &BTreeMap<TopicPartition, PartitionMove>,
    rate: i64,
) -> ToolResult {
    let mut lists: BTreeMap<&str, [BTreeSet<String>; 2]> = BTreeMap::new();
    let mut brokers: BTreeSet<i32> = BTreeSet::new();
    for (partition, PartitionMove { sources, destinations }) in moves {
        let [leaders, followers] = lists.entry(&*partition.topic).or_default();
        leaders.extend(sources.iter().map(|id| format!("{}:{id}", partition.partition)));
        followers.extend(destinations.iter().map(|id| format!("{}:{id}", partition.partition)));
        brokers.extend(sources.iter().chain(destinations));
    }
    for (topic, [leaders, followers]) in lists {
        let changes = vec![
            set(LEADER_REPLICAS, &java::join(leaders, ",")),
            set(FOLLOWER_REPLICAS, &java::join(followers, ",")),
        ];
        alter(admin, ResourceType::Topic, topic, changes)?;
    }
    let rate = rate.to_string();
    alter_brokers(admin, &brokers, &[set(LEADER_RATE, &rate), set(FOLLOWER_RATE, &rate)])
}

/// Limits the traffic between the directories of each broker in `targets`.
pub fn limit_directory_moves(admin: &mut Admin, targets: &Directories, rate: i64) -> ToolResult {
    let brokers: BTreeSet<i32> = targets.keys().map(|replica| replica.broker).collect();
    alter_brokers(admin, &brokers, &[set(DIRECTORY_RATE, &rate.to_string())])
}

pub fn clear_brokers(admin: &mut Admin, brokers: &BTreeSet<i32>) -> ToolResult {
    alter_brokers(admin, brokers, &[LEADER_RATE, FOLLOWER_RATE, DIRECTORY_RATE].map(delete))
}

pub fn clear_topic(admin: &mut Admin, topic: &str) -> ToolResult {
    alter(
        admin,
        ResourceType::Topic,
        topic,
        vec![delete(LEADER_REPLICAS), delete(FOLLOWER_REPLICAS)],
    )
}

fn set(key: &str, value: &str) -> AlterableConfig {
    AlterableConfig::default().with_name(str_bytes(key)).with_value(Some(str_bytes(value)))
}

fn delete(key: &str) -> AlterableConfig {
    const DELETE: i8 = 1;
    AlterableConfig::default()
        .with_name(str_bytes(key))
        .with_config_operation(DELETE)
        .with_value(None)
}

/// Skips the brokers that are down, because only a broker itself accepts its configs. Moving
/// replicas off a lost broker must not wait for that broker.
fn alter_brokers(
    admin: &mut Admin,
    brokers: &BTreeSet<i32>,
    changes: &[AlterableConfig],
) -> ToolResult {
    for node in admin.cluster()?.nodes {
        if brokers.contains(&node.id) {
            alter(admin, ResourceType::Broker, &node.id.to_string(), changes.to_vec())?;
        }
    }
    Ok(())
}

fn alter(
    admin: &mut Admin,
    resource_type: ResourceType,
    name: &str,
    changes: Vec<AlterableConfig>,
) -> ToolResult {
    let resource = AlterConfigsResource::default()
        .with_resource_type(resource_type as i8)
        .with_resource_name(str_bytes(name))
        .with_configs(changes);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = admin.call_with_retries(resource_type.target(name), &request, |response| {
        response.responses.first().map(|result| result.error_code)
    })?;
    for result in response.responses {
        Exception::check(result.error_code, result.error_message.as_deref())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::BrokerId;
    use kafka_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;

    use super::*;

    #[test]
    fn a_replica_that_is_still_being_added_is_no_source() {
        let partition = TopicPartition::new("orders", 0);
        let reassignment = OngoingPartitionReassignment::default()
            .with_replicas(vec![BrokerId(2), BrokerId(1)])
            .with_adding_replicas(vec![BrokerId(2)]);
        let ongoing = Reassignments::from([(partition.clone(), reassignment)]);
        let current = Assignment::from([(partition.clone(), vec![2, 1])]);
        let proposed = Assignment::from([(partition.clone(), vec![2, 3])]);
        let planned = moves(&ongoing, &current, &proposed);
        assert_eq!(planned[&partition].sources, [1]);
        assert_eq!(planned[&partition].destinations, [2, 3]);
    }
}

//! Sets and removes the configs that limit the traffic of a reassignment.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::incremental_alter_configs_request::AlterableConfig;

use super::{Assignment, Directories, broker_ids};
use crate::admin::{Admin, Reassignments, RequestTarget, ResourceType, delete_config, set_config};
use crate::{ToolResult, java};
use ottla_base::common::TopicPartition;

const LEADER_RATE: &str = "leader.replication.throttled.rate";
pub const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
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

/// A list that no request can hold becomes `*`. Replicas that are in sync are never throttled.
fn replica_list(entries: BTreeSet<String>) -> String {
    let list = java::join(entries, ",");
    if list.len() > i16::MAX as usize { "*".to_owned() } else { list }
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
        let changes = [
            set_config(LEADER_REPLICAS, &replica_list(leaders)),
            set_config(FOLLOWER_REPLICAS, &replica_list(followers)),
        ];
        admin.alter_configs(RequestTarget::Any, ResourceType::Topic, topic, &changes)?;
    }
    let rate = rate.to_string();
    alter_brokers(
        admin,
        &brokers,
        &[set_config(LEADER_RATE, &rate), set_config(FOLLOWER_RATE, &rate)],
    )
}

/// Limits the traffic between the directories of each broker in `targets`.
pub fn limit_directory_moves(admin: &mut Admin, targets: &Directories, rate: i64) -> ToolResult {
    let brokers: BTreeSet<i32> = targets.keys().map(|replica| replica.broker).collect();
    alter_brokers(admin, &brokers, &[set_config(DIRECTORY_RATE, &rate.to_string())])
}

pub fn clear_brokers(admin: &mut Admin, brokers: &BTreeSet<i32>) -> ToolResult {
    alter_brokers(admin, brokers, &[LEADER_RATE, FOLLOWER_RATE, DIRECTORY_RATE].map(delete_config))
}

pub fn clear_topic(admin: &mut Admin, topic: &str) -> ToolResult {
    let changes = [LEADER_REPLICAS, FOLLOWER_REPLICAS].map(delete_config);
    Ok(admin.alter_configs(RequestTarget::Any, ResourceType::Topic, topic, &changes)?)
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
            let (target, name) = (RequestTarget::Node(node.id), node.id.to_string());
            admin.alter_configs(target, ResourceType::Broker, &name, changes)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::BrokerId;
    use kafka_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;

    use super::*;

    #[test]
    fn thousands_of_replicas_are_throttled_by_a_wildcard() {
        let list = |count| replica_list((0..count).map(|index| format!("{index}:1")).collect());
        assert_eq!([list(2), list(9_000)], ["0:1,1:1", "*"]);
    }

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

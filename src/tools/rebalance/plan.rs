//! Calls the controller's planner, and spreads a broker's replicas over its disks.

use std::collections::BTreeMap;

use crate::Exception;
use crate::reassign::Assignment;
use ottla_base::common::{BrokerId, IntoBTree, TopicPartition};
use ottla_controller::{PlanBroker, PlanPartition, PlanScope, plan_replicas};

/// Brokers, each with its rack.
pub type Racks = BTreeMap<i32, Option<String>>;

pub(super) fn to_plan_partition<'a>(
    partition: &'a TopicPartition,
    ids: &[i32],
) -> PlanPartition<'a> {
    let replicas = ids.iter().copied().map(BrokerId).collect();
    PlanPartition {
        topic: &partition.topic,
        replicas,
        factor: ids.len(),
        size_bytes: 0,
        is_pinned: false,
    }
}

fn open_broker(id: i32, rack: Option<&str>) -> PlanBroker<'_> {
    PlanBroker { id: BrokerId(id), rack, room_bytes: Some(u64::MAX) }
}

/// Plans the replicas of each partition, whatever their sizes.
pub fn spread_partitions(current: &Assignment, brokers: &Racks) -> Result<Assignment, Exception> {
    let brokers =
        Vec::from_iter(brokers.iter().map(|(id, rack)| open_broker(*id, rack.as_deref())));
    let partitions = Vec::from_iter(current.iter().map(|(it, ids)| to_plan_partition(it, ids)));
    plan_completely(current, &brokers, &partitions, PlanScope::Even)
}

/// Fails unless each of the `partitions`, which are those of `current`, gets all its replicas.
pub(super) fn plan_completely(
    current: &Assignment,
    brokers: &[PlanBroker<'_>],
    partitions: &[PlanPartition<'_>],
    scope: PlanScope,
) -> Result<Assignment, Exception> {
    let known = brokers.iter().map(|it| it.id).into_btree_set();
    let plans = current.keys().zip(partitions).zip(plan_replicas(brokers, partitions, scope));
    let rows = plans.map(|((name, partition), ids)| {
        let (factor, count) = (partition.factor, ids.iter().filter(|id| known.contains(id)).count());
        if count == factor || partition.is_pinned {
            return Ok((name.clone(), ids.iter().map(|id| id.0).collect()));
        }
        let others = if count < known.len() { " The others are down, retired, in maintenance, cordoned or too full." } else { "" };
        Err(Exception::new(
            "org.apache.kafka.common.errors.InvalidReplicationFactorException",
            format!("The replication factor {factor} of {name} cannot be reached because only {count} broker(s) can be used.{others}"),
        ))
    });
    rows.collect()
}

/// Chooses one of `disks`, which must not be 0, for each replica of a broker. `current` has the
/// disk that each is on, if that is one of `disks`. Disks are given and returned as indexes.
pub fn spread_over_disks(current: &[Option<usize>], disks: usize) -> Vec<usize> {
    let places = Vec::from_iter((0..disks as i32).map(|disk| open_broker(disk, None)));
    let any = TopicPartition::new("", 0);
    let replicas = Vec::from_iter(
        current.iter().map(|it| to_plan_partition(&any, &[it.map_or(-1, |it| it as i32)])),
    );
    plan_replicas(&places, &replicas, PlanScope::Even).iter().map(|it| it[0].0 as usize).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_few_brokers_are_an_error() {
        let current = Assignment::from([(TopicPartition::new("orders", 0), vec![1, 2])]);
        let error = spread_partitions(&current, &Racks::from([(1, None)])).unwrap_err();
        assert!(error.message.contains("only 1 broker"), "{error}");
    }

    #[test]
    fn new_replicas_fill_the_empty_disk_before_any_replica_moves() {
        assert_eq!(spread_over_disks(&[None, Some(0), None, Some(0)], 2), [1, 0, 1, 0]);
        let planned = spread_over_disks(&[Some(0); 6], 3);
        assert_eq!([0, 1, 2].map(|disk| planned.iter().filter(|it| **it == disk).count()), [2; 3]);
    }
}

//! Calls the controller's planner, and spreads a broker's replicas over its disks.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::Exception;
use crate::reassign::Assignment;
use ottla_base::common::{BrokerId, CompactSort, IntoBTree, TopicPartition};
use ottla_controller::{PlanBroker, PlanPartition, PlanScope, PlanSpace, plan_replicas};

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
        offline: Vec::new(),
        factor: ids.len(),
        size_bytes: 0,
        is_pinned: false,
    }
}

fn open_broker(id: i32, rack: Option<&str>) -> PlanBroker<'_> {
    PlanBroker { id: BrokerId(id), rack, space: Some(PlanSpace::UNLIMITED) }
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
    rows.try_into_btree_map()
}

/// A replica of one broker.
pub(super) struct DiskItem {
    /// The index of the disk that it is on, if that may keep it.
    pub disk: Option<usize>,
    pub size_bytes: u64,
}

/// Chooses a disk for each of a broker's replicas, or `None` for one that fits on none.
pub(super) fn spread_over_disks(
    items: &[DiskItem],
    disks: &[PlanSpace],
    scope: PlanScope,
) -> Vec<Option<usize>> {
    let places = (0..).map(BrokerId).zip(disks);
    let places = Vec::from_iter(places.map(|(id, space)| PlanBroker {
        id,
        rack: None,
        space: Some(*space),
    }));
    // The large ones choose first, while there is room.
    let mut order = Vec::from_iter(0..items.len());
    order.compact_sort_by_key(|index| Reverse(items[*index].size_bytes));
    let any = TopicPartition::new("", 0);
    let replicas = Vec::from_iter(order.iter().map(|index| PlanPartition {
        size_bytes: items[*index].size_bytes,
        ..to_plan_partition(&any, &[items[*index].disk.map_or(-1, |it| it as i32)])
    }));
    let mut chosen = vec![None; items.len()];
    for (index, ids) in order.into_iter().zip(plan_replicas(&places, &replicas, scope)) {
        chosen[index] = usize::try_from(ids[0].0).ok();
    }
    chosen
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
        let spread = |current: &[Option<usize>], disk_count| {
            let items =
                Vec::from_iter(current.iter().map(|&disk| DiskItem { disk, size_bytes: 0 }));
            spread_over_disks(&items, &vec![PlanSpace::UNLIMITED; disk_count], PlanScope::Even)
        };
        assert_eq!(spread(&[None, Some(0), None, Some(0)], 2), [1, 0, 1, 0].map(Some));
        let planned = spread(&[Some(0); 6], 3);
        assert_eq!(
            [0, 1, 2].map(|disk| planned.iter().filter(|it| **it == Some(disk)).count()),
            [2; 3]
        );
    }

    #[test]
    fn a_new_replica_gets_a_disk_that_it_fits_on_or_none() {
        let spread = |sizes: &[u64]| {
            let items =
                Vec::from_iter(sizes.iter().map(|&size_bytes| DiskItem { disk: None, size_bytes }));
            spread_over_disks(&items, &[PlanSpace::new(0, 32); 2], PlanScope::Necessary)
        };
        assert_eq!(spread(&[10, 10, 20, 20]).iter().flatten().count(), 4);
        assert_ne!(spread(&[1, 20, 1, 20])[1], spread(&[1, 20, 1, 20])[3]);
        assert_eq!(spread(&[20, 20, 20]), [Some(0), Some(1), None]);
        assert_eq!(spread(&[40]), [None]);
    }
}

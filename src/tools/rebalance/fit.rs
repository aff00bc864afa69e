//! Finds a plan whose replicas also fit into the single directories of their brokers.

use super::layout::{Disks, Layout};
use super::plan::{DiskItem, plan_completely, spread_over_disks};
use crate::admin::Replica;
use crate::reassign::directories::Locations;
use crate::reassign::{Assignment, Directories};
use crate::{ToolError, ToolResult};
use ottla_base::common::TopicPartition;
use ottla_controller::{PlanBroker, PlanPartition, PlanScope};

const ATTEMPTS_MAX: usize = 20;

#[derive(Default)]
struct DirectoryPlan {
    /// For the replicas that are not in the right one.
    directories: Directories,
    /// The size of the new replicas that have got one.
    placed_bytes: u64,
    /// A replica that fits into none.
    misfit: Option<TopicPartition>,
}

/// A broker whose directories cannot take its share gets less in the next attempt.
pub(super) fn plan_to_fit(
    layout: &Layout,
    brokers: &mut [PlanBroker<'_>],
    partitions: &[PlanPartition<'_>],
    scope: PlanScope,
) -> ToolResult<(Assignment, Directories)> {
    let mut failure = None;
    for _ in 0..ATTEMPTS_MAX {
        let planned = plan_completely(&layout.current, brokers, partitions, scope)
            .map_err(|error| ToolError::Message(failure.take().unwrap_or(error.message)))?;
        let mut directories = Directories::new();
        failure = None;
        for (&id, disks) in layout.disks.iter().filter(|(_, it)| !it.paths.is_empty()) {
            let own = plan_directories(layout, &planned, id, disks, scope);
            directories.extend(own.directories);
            let Some(partition) = own.misfit else { continue };
            failure = Some(format!("No directory of broker {id} has room for {partition}."));
            let spaces = brokers.iter_mut().filter(|it| it.id.0 == id).flat_map(|it| &mut it.space);
            spaces.for_each(|it| it.room_bytes = it.room_bytes.min(own.placed_bytes + 1));
        }
        if failure.is_none() {
            return Ok((planned, directories));
        }
    }
    Err(ToolError::Message(failure.unwrap_or_default()))
}

fn plan_directories(
    layout: &Layout,
    planned: &Assignment,
    broker: i32,
    disks: &Disks,
    scope: PlanScope,
) -> DirectoryPlan {
    let Locations { current, future } = &layout.locations;
    let is_new = |replica: &Replica| !layout.current[&replica.partition].contains(&broker);
    let disk_of = |replica: &Replica| {
        let path = future.get(replica).or(current.get(replica))?;
        disks.paths.iter().position(|it| it == path)
    };
    let own = planned.iter().filter(|(_, ids)| ids.contains(&broker));
    let own = own.map(|(partition, _)| Replica { broker, partition: partition.clone() });
    // One that is in no directory is offline, or has yet to be created by an earlier move.
    let may_move = |replica: &Replica| scope == PlanScope::Even && current.contains_key(replica);
    let own = Vec::from_iter(own.filter(|it| is_new(it) || may_move(it) || disk_of(it).is_some()));
    let items = Vec::from_iter(own.iter().map(|replica| {
        let size = layout.size(&replica.partition);
        // A copy between directories evicts nothing until it is complete.
        let size_bytes = if is_new(replica) { size.kept_bytes() } else { size.size_bytes };
        DiskItem { disk: disk_of(replica), size_bytes }
    }));
    let (mut plan, chosen) =
        (DirectoryPlan::default(), spread_over_disks(&items, &disks.spaces, scope));
    for ((replica, item), disk) in own.into_iter().zip(items).zip(chosen) {
        let Some(path) = disk.map(|it| &disks.paths[it]) else {
            plan.misfit = Some(replica.partition);
            continue;
        };
        plan.placed_bytes += if is_new(&replica) { item.size_bytes } else { 0 };
        let is_placed = match current.get(&replica) {
            Some(old) => old == path || scope != PlanScope::Even,
            None => disks.paths.len() == 1,
        };
        if !is_placed {
            plan.directories.insert(replica, path.clone());
        }
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::super::plan::to_plan_partition;
    use super::*;
    use ottla_base::common::BrokerId;
    use ottla_controller::{LogSize, PlanSpace};

    /// Empties broker 9 of four partitions of 20 bytes, and returns how many each of the others gets.
    fn drain(rooms: &[&[u64]]) -> ToolResult<Vec<usize>> {
        let mut layout = Layout::default();
        for partition in (0..4).map(|index| TopicPartition::new("t", index)) {
            layout.sizes.insert(partition.clone(), LogSize { size_bytes: 20, evictable_bytes: 0 });
            layout.current.insert(partition, vec![9]);
        }
        for (id, rooms) in (0..).zip(rooms) {
            let paths = (0..rooms.len()).map(|it| it.to_string()).collect();
            let spaces = rooms.iter().map(|it| PlanSpace::new(0, *it)).collect();
            layout.disks.insert(id, Disks { paths, spaces });
        }
        let to_broker = |(id, disks): (&i32, &Disks)| PlanBroker {
            id: BrokerId(*id),
            rack: None,
            space: Some(disks.space()),
        };
        let mut brokers = Vec::from_iter(layout.disks.iter().map(to_broker));
        let partitions = layout
            .current
            .iter()
            .map(|(it, ids)| PlanPartition { size_bytes: 20, ..to_plan_partition(it, ids) });
        let (planned, _) =
            plan_to_fit(&layout, &mut brokers, &Vec::from_iter(partitions), PlanScope::Necessary)?;
        Ok(layout
            .disks
            .keys()
            .map(|id| planned.values().filter(|it| it[0] == *id).count())
            .collect())
    }

    #[test]
    fn what_the_directories_of_one_broker_cannot_take_goes_to_another() {
        assert_eq!(drain(&[&[39, 19, 19, 19], &[61]]).ok(), Some(vec![1, 3]));
        assert!(drain(&[&[39, 39, 39]]).is_err());
    }
}

//! The planner. Its goals, in this order, are that a partition spans as many racks as possible, that
//! each topic is spread evenly, that all replicas are, and that few of them move.

use super::leaders::spread_leaders;
use super::replicas::spread_replicas;
use ottla_base::common::{BrokerId, IntoBTree};

/// A broker that may have replicas. All others are emptied.
#[derive(Debug, Clone)]
pub struct PlanBroker<'a> {
    pub id: BrokerId,
    pub rack: Option<&'a str>,
    /// The space for new replicas. With `None`, the broker only keeps what it has.
    pub room_bytes: Option<u64>,
}

#[derive(Debug, Clone)]
pub struct PlanPartition<'a> {
    /// The partitions of a topic must be neighbours.
    pub topic: &'a str,
    pub replicas: Vec<BrokerId>,
    /// How many replicas it should have.
    pub factor: usize,
    pub size_bytes: u64,
    /// It stays as it is, and only counts.
    pub is_pinned: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlanScope {
    /// Only the partitions change that have another factor, or a replica on a broker to be emptied.
    Necessary,
    Even,
}

/// A broker, which the planner knows by its index.
pub(super) struct Place {
    pub rack: usize,
    pub access: Access,
    pub room_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Access {
    Open,
    Closed,
    Leaving,
}

/// A partition, with the indexes of its brokers. The first is the preferred leader.
pub(super) struct Item {
    pub origins: Vec<usize>,
    pub places: Vec<usize>,
    pub factor: usize,
    pub size_bytes: u64,
    pub is_pinned: bool,
}

/// Returns the replicas of each partition, with the preferred leader first. For lack of brokers or room,
/// a partition may keep a broker that should be emptied, or get fewer replicas than its new factor.
pub fn plan_replicas(
    brokers: &[PlanBroker<'_>],
    partitions: &[PlanPartition<'_>],
    scope: PlanScope,
) -> Vec<Vec<BrokerId>> {
    let mut ids = Vec::from_iter(brokers.iter().map(|it| it.id));
    let mut indexes = ids.iter().copied().zip(0..).into_btree_map();
    let mut index_of = |id: &BrokerId| {
        *indexes.entry(*id).or_insert_with(|| {
            ids.push(*id);
            ids.len() - 1
        })
    };
    let mut to_item = |partition: &PlanPartition<'_>| {
        let PlanPartition { factor, size_bytes, is_pinned, .. } = *partition;
        let origins = Vec::from_iter(partition.replicas.iter().map(&mut index_of));
        let must_change = factor != origins.len() || origins.iter().any(|it| *it >= brokers.len());
        let is_pinned =
            is_pinned || origins.is_empty() || (scope == PlanScope::Necessary && !must_change);
        Item { places: origins.clone(), origins, factor, size_bytes, is_pinned }
    };
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic);
    let mut topics = Vec::from_iter(topics.map(|it| Vec::from_iter(it.iter().map(&mut to_item))));
    let mut places = Vec::from_iter((0..ids.len()).map(|index| to_place(brokers, index)));
    spread_replicas(&mut topics, &mut places, scope);
    spread_leaders(&mut topics, &places);
    let to_ids = |item: &Item| item.places.iter().map(|place| ids[*place]).collect();
    topics.iter().flatten().map(to_ids).collect()
}

/// A rack has the index of its first broker.
fn to_place(brokers: &[PlanBroker<'_>], index: usize) -> Place {
    let Some(broker) = brokers.get(index) else {
        return Place { rack: index, access: Access::Leaving, room_bytes: 0 };
    };
    Place {
        rack: brokers.iter().position(|it| it.rack == broker.rack).unwrap_or(index),
        access: if broker.room_bytes.is_some() { Access::Open } else { Access::Closed },
        room_bytes: broker.room_bytes.unwrap_or(0),
    }
}

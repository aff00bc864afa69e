//! The planner. Its goals, in this order, are that a partition spans as many racks as possible, that no
//! disk is much fuller than the others, that each topic is spread evenly, that all replicas are, and
//! that few of them move.

use super::leaders::spread_leaders;
use super::replicas::spread_replicas;
use ottla_base::common::{BrokerId, IntoBTree};

/// A broker that may have replicas. All others are emptied.
#[derive(Debug, Clone)]
pub struct PlanBroker<'a> {
    pub id: BrokerId,
    pub rack: Option<&'a str>,
    /// With `None`, the broker only keeps what it has.
    pub space: Option<PlanSpace>,
}

/// The space of a broker's directories, or of one of them. What can be evicted counts as free.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PlanSpace {
    /// What the logs take.
    pub used_bytes: u64,
    /// What they may take in all, once the deleted ones are removed.
    pub capacity_bytes: u64,
    /// What new replicas may take now.
    pub room_bytes: u64,
    /// What a single one may take, because it must fit into one directory.
    pub replica_bytes_max: u64,
}

impl PlanSpace {
    pub const UNLIMITED: Self = Self::new(0, u64::MAX);

    pub const fn new(used_bytes: u64, room_bytes: u64) -> Self {
        let capacity_bytes = used_bytes.saturating_add(room_bytes);
        Self { used_bytes, capacity_bytes, room_bytes, replica_bytes_max: room_bytes }
    }

    /// Sets room aside for a copy, which may end up in the same directory as the next.
    pub fn take(&mut self, size_bytes: u64) {
        self.room_bytes = self.room_bytes.saturating_sub(size_bytes);
        self.replica_bytes_max = self.replica_bytes_max.saturating_sub(size_bytes);
    }

    /// The space after something else has freed `size_bytes`.
    pub(super) fn enlarged(self, size_bytes: u64) -> Self {
        Self {
            used_bytes: self.used_bytes,
            capacity_bytes: self.capacity_bytes.saturating_add(size_bytes),
            room_bytes: self.room_bytes.saturating_add(size_bytes),
            replica_bytes_max: self.replica_bytes_max.saturating_add(size_bytes),
        }
    }

    /// The space of several directories. A single replica goes to the roomiest.
    pub fn sum(dirs: impl Iterator<Item = Self>) -> Self {
        let add = |a: Self, b: Self| Self {
            used_bytes: a.used_bytes.saturating_add(b.used_bytes),
            capacity_bytes: a.capacity_bytes.saturating_add(b.capacity_bytes),
            room_bytes: a.room_bytes.saturating_add(b.room_bytes),
            replica_bytes_max: a.replica_bytes_max.max(b.replica_bytes_max),
        };
        dirs.reduce(add).unwrap_or_default()
    }
}

#[derive(Debug, Clone)]
pub struct PlanPartition<'a> {
    /// The partitions of a topic must be neighbours.
    pub topic: &'a str,
    pub replicas: Vec<BrokerId>,
    /// Those of them that are in a failed directory. Their brokers cannot make them anew.
    pub offline: Vec<BrokerId>,
    /// How many replicas it should have.
    pub factor: usize,
    pub size_bytes: u64,
    /// It stays as it is, and only counts.
    pub is_pinned: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlanScope {
    /// Only the partitions change that have another factor, or a replica that is offline or on a broker
    /// to be emptied.
    Necessary,
    /// Overfull brokers are relieved too.
    Relief,
    Even,
}

/// A broker, which the planner knows by its index.
pub(super) struct Place {
    pub rack: usize,
    pub access: Access,
    pub space: PlanSpace,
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
    pub offline: Vec<usize>,
    pub factor: usize,
    pub size_bytes: u64,
    pub is_pinned: bool,
}

impl Item {
    pub fn access(&self, places: &[Place], place: usize) -> Access {
        if self.offline.contains(&place) { Access::Leaving } else { places[place].access }
    }
}

/// Returns the replicas of each partition, with the preferred leader first. For lack of brokers or room,
/// a partition may keep a replica that should go, or get fewer replicas than its new factor.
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
        let offline = Vec::from_iter(partition.offline.iter().map(&mut index_of));
        let must_change = factor != origins.len()
            || !offline.is_empty()
            || origins.iter().any(|it| *it >= brokers.len());
        let is_pinned =
            is_pinned || origins.is_empty() || (scope == PlanScope::Necessary && !must_change);
        Item { places: origins.clone(), origins, offline, factor, size_bytes, is_pinned }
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
        return Place { rack: index, access: Access::Leaving, space: PlanSpace::default() };
    };
    Place {
        rack: brokers.iter().position(|it| it.rack == broker.rack).unwrap_or(index),
        access: if broker.space.is_some() { Access::Open } else { Access::Closed },
        space: broker.space.unwrap_or_default(),
    }
}

//! Replica placement for new partitions, and validation of manual assignments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

use super::brokers::ControllerSoftState;
use super::error::{PlacementError, ReplicaAssignmentError};
use super::log_reports::EPOCH_MARGIN;
use ottla_base::common::{BrokerId, LeaderEpoch, TopicId};
use ottla_base::env::Random;
use ottla_metadata::{
    BrokerRegistration, DEFAULT_REPLICATION_FACTOR, Image, PartitionRegistration, TopicImage,
};
use ottla_protocol::records::metadata::MetadataRecord;

/// How many replicas new partitions get.
#[derive(Debug, Clone, Copy)]
pub(super) enum ReplicaCount {
    Exactly(i32),
    /// As many of these as there are brokers, and the rest when more join.
    UpTo(i16),
}

impl ReplicaCount {
    /// For a topic that is created with the `chosen` number, if anybody has chosen one.
    pub fn of_new(chosen: Option<i32>) -> Self {
        chosen.map_or(Self::UpTo(DEFAULT_REPLICATION_FACTOR), Self::Exactly)
    }

    /// The fewest brokers that will do.
    fn min(self) -> usize {
        match self {
            Self::Exactly(count) => count.max(1) as usize,
            Self::UpTo(_) => 1,
        }
    }

    /// For partitions that are added to `topic`.
    pub fn like(topic: &TopicImage) -> Self {
        match topic.wanted_replicas() {
            0 => Self::Exactly(topic.replication_factor() as i32),
            wanted => Self::UpTo(wanted),
        }
    }
}

/// The replicas of new partitions.
pub(super) struct Placement {
    pub partitions: Vec<Vec<BrokerId>>,
    /// See [`PartitionRegistration::wanted_replicas`].
    pub wanted_replicas: i16,
}

pub(super) struct ReplicaPlacer<'a> {
    image: &'a Image,
    dead_brokers: &'a BTreeSet<BrokerId>,
    pub random: Random,
}

impl<'a> ReplicaPlacer<'a> {
    pub fn new(image: &'a Image, soft: &'a ControllerSoftState, seed: u64) -> Self {
        Self { image, dead_brokers: &soft.dead_brokers, random: Random::seeded(seed) }
    }

    /// Places `count` partitions, which are numbered from `start`.
    ///
    /// Replicas are spread over racks first, then over the brokers of each rack. The leader (the first
    /// replica) rotates. A fenced broker is used only when its rack has no other left, and never as the
    /// leader, and so is one in maintenance. One that the balancer has given up is used only when there are
    /// too few others, and so is a throwaway one. A retired broker, or one in controlled shutdown, is not used.
    pub fn place(
        &self,
        start: i32,
        count: i32,
        replicas: ReplicaCount,
    ) -> Result<Placement, PlacementError> {
        let Self { image, dead_brokers, random } = self;
        let marks = image.node_marks();
        let is_usable = |broker: &&Arc<BrokerRegistration>| {
            !broker.is_cordoned()
                && !marks.is_retired(broker.id)
                && (broker.is_fenced || !broker.in_controlled_shutdown)
        };
        let mut usable: Vec<_> = image.brokers().filter(is_usable).collect();
        let lasting_count = usable.iter().filter(|it| !it.is_throwaway()).count();
        if lasting_count >= replicas.min() {
            usable.retain(|it| !it.is_throwaway());
        }
        let (requested, wanted_replicas) = match replicas {
            ReplicaCount::Exactly(requested) => (requested, 0),
            ReplicaCount::UpTo(wanted) if !image.has_replication() => (1, wanted),
            ReplicaCount::UpTo(wanted) => ((usable.len() as i32).clamp(1, wanted.into()), wanted),
        };
        let replica_count = match usize::try_from(requested) {
            Ok(replica_count) if replica_count > 0 => replica_count,
            _ => return Err(PlacementError::NotPositive),
        };
        if usable.iter().all(|broker| broker.is_fenced) {
            return Err(PlacementError::AllFenced(requested));
        }
        if replica_count > usable.len() {
            return Err(PlacementError::TooFewBrokers { requested, brokers: usable.len() });
        }
        if replica_count > 1 && !image.has_replication() {
            return Err(PlacementError::ReplicationDisabled(requested));
        }
        let is_alive =
            |it: &&Arc<BrokerRegistration>| !it.is_fenced || !dead_brokers.contains(&it.id);
        if usable.iter().copied().filter(is_alive).count() >= replica_count {
            usable.retain(is_alive);
        }
        let is_resting = |it: &BrokerRegistration| it.is_fenced || marks.is_in_maintenance(it.id);
        let racks = match usable.iter().all(|it| is_resting(it)) {
            true => RackList::from_brokers(&usable, |it| it.is_fenced, random),
            false => RackList::from_brokers(&usable, is_resting, random),
        };
        let partitions = (start..start + count)
            .map(|index| racks.place_partition(index as usize, replica_count));
        Ok(Placement { partitions: partitions.collect(), wanted_replicas })
    }
}

struct RackList {
    racks: Vec<Rack>,
    /// The indexes of the racks that have an unfenced broker. There is at least one.
    leading_racks: Vec<usize>,
    /// The rotation of partition 0. It is random so that single-partition topics are spread too.
    start_index: usize,
}

#[derive(Default)]
struct Rack {
    unfenced: Vec<BrokerId>,
    fenced: Vec<BrokerId>,
}

impl RackList {
    fn from_brokers(
        brokers: &[&Arc<BrokerRegistration>],
        counts_as_fenced: impl Fn(&BrokerRegistration) -> bool,
        random: &Random,
    ) -> Self {
        let mut by_name: BTreeMap<Option<&str>, Rack> = BTreeMap::new();
        for broker in brokers {
            let rack = by_name.entry(broker.rack.as_deref()).or_default();
            let list = if counts_as_fenced(broker) { &mut rack.fenced } else { &mut rack.unfenced };
            let index = random.below(list.len() as u64 + 1) as usize;
            list.insert(index, broker.id);
        }
        let racks: Vec<_> = by_name.into_values().collect();
        let can_lead = |index: &usize| !racks[*index].unfenced.is_empty();
        let leading_racks = (0..racks.len()).filter(can_lead).collect();
        Self { racks, leading_racks, start_index: random.below(1 << 30) as usize }
    }

    fn place_partition(&self, partition: usize, replica_count: usize) -> Vec<BrokerId> {
        let rotation = self.start_index + partition;
        let count = self.racks.len();
        let start = self.leading_racks[rotation % self.leading_racks.len()];
        let round = rotation / self.leading_racks.len();
        let mut lists: Vec<_> = (0..count)
            .map(|step| self.racks[(start + step) % count].rotated_brokers(round).into_iter())
            .collect();
        let mut replicas = Vec::with_capacity(replica_count);
        while replicas.len() < replica_count {
            let round = lists.iter_mut().filter_map(Iterator::next);
            replicas.extend(round.take(replica_count - replicas.len()));
        }
        replicas
    }
}

impl Rack {
    /// The rack's brokers, unfenced ones first. Each rotation puts a different broker first, and
    /// each full cycle reorders the followers, so that a failed broker's partitions do not all move
    /// to the same broker.
    fn rotated_brokers(&self, rotation: usize) -> Vec<BrokerId> {
        let rotated = |list: &[BrokerId]| {
            let mut list = list.to_vec();
            if !list.is_empty() {
                let count = list.len();
                let round = rotation / list.len();
                list.rotate_left(rotation % count);
                if count > 1 {
                    list[1..].rotate_left(round % (count - 1));
                }
            }
            list
        };
        let mut brokers = rotated(&self.unfenced);
        brokers.extend(rotated(&self.fenced));
        brokers
    }
}

/// Validates the replicas that a client chose for one partition. `expected` is the replication
/// factor of the topic's other partitions.
pub(super) fn validate_manual_assignment(
    image: &Image,
    replicas: &[BrokerId],
    current: &[BrokerId],
    expected: Option<usize>,
) -> Result<(), ReplicaAssignmentError> {
    if replicas.is_empty() {
        return Err(ReplicaAssignmentError::Empty);
    }
    let mut sorted = replicas.to_vec();
    sorted.sort_unstable();
    for (index, id) in sorted.iter().enumerate() {
        match image.broker(*id) {
            None => return Err(ReplicaAssignmentError::UnknownBroker(*id)),
            Some(broker) if broker.is_cordoned() => {
                return Err(ReplicaAssignmentError::Cordoned(*id));
            }
            Some(_) if image.node_marks().is_retired(*id) && !current.contains(id) => {
                return Err(ReplicaAssignmentError::Retired(*id));
            }
            Some(_) if index > 0 && sorted[index - 1] == *id => {
                return Err(ReplicaAssignmentError::DuplicateBroker(*id));
            }
            Some(_) => {}
        }
    }
    match expected {
        Some(expected) if expected != replicas.len() => {
            Err(ReplicaAssignmentError::Uneven { actual: replicas.len(), expected })
        }
        _ if replicas.len() > 1 && !image.has_replication() => {
            Err(ReplicaAssignmentError::ReplicationDisabled)
        }
        _ => Ok(()),
    }
}

/// The records for new partitions, numbered from `start`. Each one's ISR is its active replicas.
pub(super) fn new_partition_records(
    image: &Image,
    topic: TopicId,
    start: i32,
    placement: Placement,
    epoch_min: LeaderEpoch,
) -> Result<Vec<MetadataRecord>, PlacementError> {
    // A recovery may have lost these partitions of the topic, and a broker may still have their logs.
    // Each restore raises the first partition's epoch, so the added ones never get the same twice.
    let first = image.topics().by_id(topic).and_then(|it| it.partition(0));
    let first = first.filter(|_| start > 0 && image.was_recovered());
    let leader_epoch = first.map_or(0, |it| it.leader_epoch.0.saturating_add(EPOCH_MARGIN));
    // A test's restore names an epoch, and fills the partitions with batches of earlier ones.
    let first_epoch = LeaderEpoch(if epoch_min.0 == 0 { leader_epoch } else { 0 });
    let leader_epoch = LeaderEpoch(leader_epoch).max(epoch_min);
    let marks = image.node_marks();
    let Placement { partitions, wanted_replicas } = placement;
    let mut records = Vec::with_capacity(partitions.len());
    for (index, replicas) in (start..).zip(partitions) {
        let isr: Vec<_> = replicas.iter().copied().filter(|id| is_active(image, *id)).collect();
        let leader = isr.iter().min_by_key(|id| marks.is_marked(**id));
        let leader = *leader.ok_or(PlacementError::NoneActive(replicas.len() as i32))?;
        let partition = PartitionRegistration {
            directories: replicas.iter().map(|id| default_directory(image, *id)).collect(),
            wanted_replicas,
            awaits_second_replica: isr.len() == 1 && replicas.len() > 1,
            replicas,
            isr,
            leader: Some(leader),
            leader_epoch,
            first_epoch,
            ..PartitionRegistration::default()
        };
        records.push(partition.to_record(topic.0, index).into());
    }
    Ok(records)
}

/// Whether the broker may join an ISR and lead: it is registered, unfenced and not in controlled
/// shutdown.
pub(super) fn is_active(image: &Image, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|broker| broker.is_active())
}

/// The directory for a new replica if the broker has exactly one, otherwise the nil id
/// (unassigned).
pub(super) fn default_directory(image: &Image, id: BrokerId) -> Uuid {
    match image.broker(id).map(|broker| broker.log_dirs.as_slice()) {
        Some([only]) => *only,
        _ => Uuid::nil(),
    }
}

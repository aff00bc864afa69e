//! ISR changes and leader elections when a broker or a log directory goes offline or comes back.
//! Eligible leader replicas (ELR, KIP-966) are tracked if that feature is enabled.

use uuid::Uuid;

use super::bootstrap::ELR_FEATURE;
use super::config::ConfigRules;
use super::machine::ControllerContext;
use super::placement::is_active;
use crate::common::{BrokerId, TopicId};
use crate::metadata::{Image, PartitionRegistration, TopicImage};
use crate::protocol::records::metadata::PartitionChangeRecord;

/// The value of `PartitionChangeRecord.Leader` that keeps the current leader.
const LEADER_UNCHANGED: i32 = -2;
const NO_LEADER: i32 = -1;
/// The value of `PartitionChangeRecord.LeaderRecoveryState` that keeps the current state.
const RECOVERY_UNCHANGED: i8 = -1;

/// Computes the partition changes that an event causes in `image`.
pub(super) struct LeaderElection<'a> {
    image: &'a Image,
    rules: &'a dyn ConfigRules,
}

/// The target state of a partition. The record is its difference from the current state.
struct PartitionChangeBuilder {
    isr: Vec<BrokerId>,
    elr: Vec<BrokerId>,
    last_known_elr: Vec<BrokerId>,
    leader: Option<BrokerId>,
    is_recovering: bool,
}

impl PartitionChangeBuilder {
    fn from_partition(partition: &PartitionRegistration) -> Self {
        Self {
            isr: partition.isr.clone(),
            elr: partition.elr.clone(),
            last_known_elr: partition.last_known_elr.clone(),
            leader: partition.leader,
            is_recovering: partition.is_recovering,
        }
    }

    fn set_leader(&mut self, leader: BrokerId, is_recovering: bool) {
        if !self.isr.contains(&leader) {
            self.isr = vec![leader];
        }
        self.elr.retain(|id| *id != leader);
        self.last_known_elr.clear();
        self.leader = Some(leader);
        self.is_recovering = is_recovering;
    }

    /// Returns the change record, or `None` if nothing changes.
    fn build(
        self,
        topic: TopicId,
        index: i32,
        current: &PartitionRegistration,
    ) -> Option<PartitionChangeRecord> {
        let changed = |new: &Vec<BrokerId>, old: &Vec<BrokerId>| {
            (new != old).then(|| new.iter().map(|id| id.0).collect::<Vec<_>>())
        };
        let record = PartitionChangeRecord {
            partition_id: index,
            topic_id: topic.0,
            isr: changed(&self.isr, &current.isr),
            leader: match self.leader {
                leader if leader == current.leader => LEADER_UNCHANGED,
                leader => leader.map_or(NO_LEADER, |id| id.0),
            },
            leader_recovery_state: match self.is_recovering {
                state if state == current.is_recovering => RECOVERY_UNCHANGED,
                state => i8::from(state),
            },
            eligible_leader_replicas: changed(&self.elr, &current.elr),
            last_known_elr: changed(&self.last_known_elr, &current.last_known_elr),
            ..empty_change(topic, index)
        };
        (record != empty_change(topic, index)).then_some(record)
    }
}

/// A record that changes nothing but the partition epoch.
fn empty_change(topic: TopicId, index: i32) -> PartitionChangeRecord {
    PartitionChangeRecord {
        partition_id: index,
        topic_id: topic.0,
        leader: LEADER_UNCHANGED,
        leader_recovery_state: RECOVERY_UNCHANGED,
        ..PartitionChangeRecord::default()
    }
}

impl<'a> LeaderElection<'a> {
    pub fn new(image: &'a Image, cx: &'a ControllerContext<'_>) -> Self {
        Self { image, rules: &*cx.inputs.rules }
    }

    /// The changes that bring the partitions in line with the registrations: replicas that are
    /// offline or leaving drop out of the ISRs, and leaderless partitions get a leader if they can.
    /// There is at most one change per partition, computed lazily.
    pub fn pending_changes(&self) -> impl Iterator<Item = PartitionChangeRecord> {
        self.partitions().filter_map(move |(topic, index, partition)| {
            let members = partition.isr.iter().chain(&partition.elr).copied();
            let mut offline = members.filter(|id| !self.is_acceptable_leader(partition, *id));
            let change = offline.find_map(|id| {
                let is_unregistered = self.image.broker(id).is_none();
                self.take_replica_offline(topic, index, partition, id, is_unregistered)
            });
            if change.is_some() || partition.leader.is_some() {
                return change;
            }
            let election = self.elect_if_leaderless(topic, index, partition);
            (election.leader != LEADER_UNCHANGED).then_some(election)
        })
    }

    /// Removes `broker` from ISRs and moves its leaderships. The changes are ordered by topic name
    /// and partition, and are computed lazily so that the caller can take a prefix.
    /// - `is_unclean`: the broker may have lost unflushed records, so it is removed from ELRs too.
    pub fn on_broker_down(
        &self,
        broker: BrokerId,
        is_unclean: bool,
    ) -> impl Iterator<Item = PartitionChangeRecord> {
        self.partitions().filter_map(move |(topic, index, partition)| {
            self.take_replica_offline(topic, index, partition, broker, is_unclean)
        })
    }

    fn take_replica_offline(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
        broker: BrokerId,
        is_unclean: bool,
    ) -> Option<PartitionChangeRecord> {
        let is_affected = partition.isr.contains(&broker)
            || partition.leader == Some(broker)
            || (is_unclean && partition.elr.contains(&broker));
        if !is_affected {
            return None;
        }
        let mut target = PartitionChangeBuilder::from_partition(partition);
        self.shrink_isr(&mut target, topic, partition, broker, is_unclean);
        let is_acceptable =
            |id: &BrokerId| *id != broker && self.is_acceptable_leader(partition, *id);
        if !target.leader.is_some_and(|leader| is_acceptable(&leader)) {
            self.elect_leader(&mut target, topic, partition, is_acceptable);
        }
        target.build(topic.id, index, partition)
    }

    /// Elects a leader among the online replicas if the partition has none. Returns an empty change
    /// if it has one or none can be elected.
    pub fn elect_if_leaderless(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
    ) -> PartitionChangeRecord {
        let mut target = PartitionChangeBuilder::from_partition(partition);
        if target.leader.is_none() {
            let is_acceptable = |id: &BrokerId| self.is_acceptable_leader(partition, *id);
            self.elect_leader(&mut target, topic, partition, is_acceptable);
        }
        let change = target.build(topic.id, index, partition);
        change.unwrap_or_else(|| empty_change(topic.id, index))
    }

    fn is_acceptable_leader(&self, partition: &PartitionRegistration, broker: BrokerId) -> bool {
        is_active(self.image, broker) && self.image.has_online_replica(partition, broker)
    }

    /// Handles a broker that restarts with `online_dirs` and is unfenced immediately. The
    /// partitions that it leads get a new leader epoch, as after any return, so that consumers can
    /// detect records lost in an unclean shutdown (KIP-320).
    pub fn on_broker_restarted(
        &self,
        broker: BrokerId,
        online_dirs: &[Uuid],
    ) -> impl Iterator<Item = PartitionChangeRecord> {
        self.partitions().filter_map(move |(topic, index, partition)| {
            let is_affected = match partition.leader {
                // The replica is in a directory that the broker no longer has.
                _ if !partition.is_in_online_directory(broker, online_dirs) => {
                    return self.take_replica_offline(topic, index, partition, broker, false);
                }
                None if partition.isr.contains(&broker) => true,
                // The broker may still be eligible, if it was the last ISR member and left cleanly.
                None if partition.replicas.contains(&broker) => {
                    let mut target = PartitionChangeBuilder::from_partition(partition);
                    let is_acceptable =
                        |id: &BrokerId| *id == broker || self.is_acceptable_leader(partition, *id);
                    self.elect_leader(&mut target, topic, partition, is_acceptable);
                    return target.build(topic.id, index, partition);
                }
                None => false,
                Some(leader) => leader == broker,
            };
            let record =
                || PartitionChangeRecord { leader: broker.0, ..empty_change(topic.id, index) };
            is_affected.then(record)
        })
    }

    /// Whether `broker` leads any partition.
    pub fn has_leaderships(&self, broker: BrokerId) -> bool {
        self.partitions().any(|(_, _, partition)| partition.leader == Some(broker))
    }

    fn partitions(&self) -> impl Iterator<Item = (&TopicImage, i32, &PartitionRegistration)> {
        self.image.topics().iter().flat_map(|topic| {
            topic.partitions.iter().map(|(index, partition)| (&**topic, *index, &**partition))
        })
    }

    fn is_elr_enabled(&self) -> bool {
        self.image.feature_level(ELR_FEATURE) > 0
    }

    fn shrink_isr(
        &self,
        target: &mut PartitionChangeBuilder,
        topic: &TopicImage,
        current: &PartitionRegistration,
        broker: BrokerId,
        is_unclean: bool,
    ) {
        let mut isr = current.isr.clone();
        isr.retain(|id| *id != broker);
        if !self.is_elr_enabled() {
            // The last ISR member stays, because no other replica has all the data.
            if !isr.is_empty() {
                target.isr = isr;
            }
            return;
        }
        let overrides = self.image.topic_configs(&topic.name).map(|overrides| &**overrides);
        let min_isr =
            self.rules.min_insync_replicas(self.image, overrides).min(current.replicas.len());
        if isr.len() >= min_isr {
            target.elr.clear();
            target.last_known_elr.clear();
        } else {
            for id in &current.isr {
                if !target.elr.contains(id) {
                    target.elr.push(*id);
                }
            }
            target.elr.retain(|id| !isr.contains(id) && (!is_unclean || *id != broker));
        }
        if isr.is_empty() && current.last_known_elr.is_empty() {
            target.last_known_elr = current.leader.into_iter().collect();
        }
        target.isr = isr;
    }

    /// Elects the first acceptable replica from the ISR, then the ELR, then the last known leader,
    /// and finally, if the topic allows unclean elections, any replica. The last two choices may
    /// lose records, so such a leader starts in the recovering state.
    fn elect_leader(
        &self,
        target: &mut PartitionChangeBuilder,
        topic: &TopicImage,
        current: &PartitionRegistration,
        is_acceptable: impl Fn(&BrokerId) -> bool,
    ) {
        // A sole replica has all the records that are left, whatever happened to it, and no
        // follower can have diverged from it. So there is nothing to recover.
        if let [only] = current.replicas[..] {
            return match is_acceptable(&only) {
                true => target.set_leader(only, false),
                false => target.leader = None,
            };
        }
        let first_acceptable = |candidates: &[BrokerId]| {
            current.replicas.iter().copied().find(|id| candidates.contains(id) && is_acceptable(id))
        };
        if let Some(leader) =
            first_acceptable(&target.isr).or_else(|| first_acceptable(&target.elr))
        {
            return target.set_leader(leader, target.is_recovering);
        }
        let overrides = self.image.topic_configs(&topic.name).map(|overrides| &**overrides);
        let last_known = match target.isr.is_empty() && target.elr.is_empty() {
            true => first_acceptable(&target.last_known_elr),
            false => None,
        };
        let unclean_leader = || match self.rules.is_unclean_election_enabled(self.image, overrides)
        {
            true => first_acceptable(&current.replicas),
            false => None,
        };
        match last_known.or_else(unclean_leader) {
            Some(leader) => target.set_leader(leader, true),
            None => target.leader = None,
        }
    }
}

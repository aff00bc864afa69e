//! The rules for ISRs and leaders, and what follows from them when a broker or a log directory goes
//! offline or comes back. Eligible leader replicas (ELR, KIP-966) are tracked if that feature is on.

use uuid::Uuid;

use super::bootstrap::ELR_FEATURE;
use super::config::ConfigRules;
use super::machine::ControllerContext;
use super::partition_change::PartitionChangeBuilder;
use super::placement::is_active;
use ottla_base::common::BrokerId;
use ottla_metadata::{Configs, Image, LOST_DIRECTORY_ID, PartitionRegistration, TopicImage};
use ottla_protocol::records::metadata::PartitionChangeRecord;

/// Computes the partition changes that an event causes in `image`.
pub(super) struct LeaderElection<'a> {
    image: &'a Image,
    rules: &'a dyn ConfigRules,
}

impl<'a> LeaderElection<'a> {
    pub fn new(image: &'a Image, cx: &'a ControllerContext<'_>) -> Self {
        Self { image, rules: &*cx.inputs.rules }
    }

    /// The changes that bring the partitions in line with the registrations: replicas that are
    /// offline or leaving drop out of the ISRs, and leaderless partitions get a leader if they can.
    /// There is at most one change per partition, computed lazily.
    pub fn pending_changes(&self) -> impl Iterator<Item = PartitionChangeRecord> {
        self.image.topics().partitions().filter_map(move |(topic, index, partition)| {
            let members = partition.isr.iter().chain(&partition.elr).copied();
            let mut offline = members.filter(|id| !self.is_acceptable_leader(partition, *id));
            let change = offline.find_map(|id| {
                // A damaged replica counts as repaired at a high watermark that may lag, so it has
                // to earn its eligibility anew, in the ISR.
                let is_damaged = partition.replicas.len() > 1
                    && partition.replica_directory(id) == LOST_DIRECTORY_ID;
                let is_unclean = is_damaged || self.image.broker(id).is_none();
                self.take_replica_offline(topic, index, partition, id, is_unclean)
            });
            if change.is_some() || partition.leader.is_some() {
                return change;
            }
            let mut change = PartitionChangeBuilder::new(topic.id, index, partition);
            self.ensure_leader(&mut change, topic);
            change.build()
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
        self.image.topics().partitions().filter_map(move |(topic, index, partition)| {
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
        let mut change = PartitionChangeBuilder::new(topic.id, index, partition);
        let mut isr = partition.isr.clone();
        isr.retain(|id| *id != broker);
        self.set_isr(&mut change, topic, isr);
        change.target.elr.retain(|id| !is_unclean || *id != broker);
        self.ensure_leader_among(&mut change, topic, |id| {
            id != broker && self.is_acceptable_leader(partition, id)
        });
        change.build()
    }

    /// Handles a broker that restarts with `online_dirs` and is unfenced immediately. The
    /// partitions that only it holds get a new leader epoch, as after any return, so that consumers
    /// can detect records lost in an unclean shutdown (KIP-320).
    pub fn on_broker_restarted(
        &self,
        broker: BrokerId,
        online_dirs: &[Uuid],
        is_unclean: bool,
    ) -> impl Iterator<Item = PartitionChangeRecord> {
        self.image.topics().partitions().filter_map(move |(topic, index, partition)| {
            if partition.replicas != [broker] {
                return self.take_replica_offline(topic, index, partition, broker, is_unclean);
            }
            if !partition.is_in_online_directory(broker, online_dirs) {
                return self.take_replica_offline(topic, index, partition, broker, false);
            }
            let mut change = PartitionChangeBuilder::new(topic.id, index, partition);
            change.set_leader(broker);
            Some(PartitionChangeRecord { leader: broker.0, ..change.build_even_if_empty() })
        })
    }

    /// The changes that hand partitions back to their first replica, where that is in sync.
    pub fn preferred_elections(&self) -> impl Iterator<Item = PartitionChangeRecord> {
        self.image.topics().partitions().filter_map(move |(topic, index, partition)| {
            let is_led_by_other = partition.leader.as_ref() != partition.replicas.first();
            is_led_by_other.then(|| self.elect_preferred(topic, index, partition))?
        })
    }

    pub fn elect_preferred(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
    ) -> Option<PartitionChangeRecord> {
        let is_ready = |id: &&BrokerId| {
            partition.isr.contains(id) && self.is_acceptable_leader(partition, **id)
        };
        let preferred = partition.replicas.first().filter(is_ready)?;
        let mut change = PartitionChangeBuilder::new(topic.id, index, partition);
        change.set_leader(*preferred);
        change.build()
    }

    /// Whether `broker` leads any partition.
    pub fn has_leaderships(&self, broker: BrokerId) -> bool {
        self.image.topics().partitions().any(|(_, _, partition)| partition.leader == Some(broker))
    }

    pub fn is_acceptable_leader(
        &self,
        partition: &PartitionRegistration,
        broker: BrokerId,
    ) -> bool {
        is_active(self.image, broker) && self.image.has_online_replica(partition, broker)
    }

    pub fn allows_unclean_election(&self, topic: &TopicImage) -> bool {
        self.rules.is_unclean_election_enabled(self.image, self.overrides(topic))
    }

    fn overrides(&self, topic: &TopicImage) -> Option<&Configs> {
        self.image.topic_configs(&topic.name).map(|overrides| &**overrides)
    }

    /// Replaces the ISR. While that is below its minimum size the high watermark stands still, so
    /// the replicas that leave it keep all committed records and stay eligible.
    pub fn set_isr(
        &self,
        change: &mut PartitionChangeBuilder<'_>,
        topic: &TopicImage,
        isr: Vec<BrokerId>,
    ) {
        let target = &mut change.target;
        if self.image.feature_level(ELR_FEATURE) == 0 {
            target.elr.clear();
            // The last ISR member stays, because no other replica has all the data.
            if !isr.is_empty() {
                target.isr = isr;
            }
            return;
        }
        for id in &target.isr {
            if !target.elr.contains(id) {
                target.elr.push(*id);
            }
        }
        if isr.is_empty() && target.last_known_elr.is_empty() {
            // Several members can go offline together, and leave one by one without a leader.
            target.last_known_elr =
                target.leader.or(target.isr.first().copied()).into_iter().collect();
        }
        target.isr = isr;
        self.update_elr(change, topic);
    }

    /// Removes the ISR's members from the ELR, and empties it once the ISR is large enough to commit.
    fn update_elr(&self, change: &mut PartitionChangeBuilder<'_>, topic: &TopicImage) {
        let PartitionRegistration { replicas, isr, elr, last_known_elr, .. } = &mut change.target;
        if self.image.feature_level(ELR_FEATURE) == 0 {
            return elr.clear();
        }
        let min_isr = self.rules.min_insync_replicas(self.image, self.overrides(topic));
        if isr.len() >= min_isr.min(replicas.len()) {
            elr.clear();
            last_known_elr.clear();
        } else {
            elr.retain(|id| !isr.contains(id));
        }
    }

    /// Completes the target's reassignment if it is ready, and finds a leader among the replicas
    /// that are left.
    pub fn finish_reassignment(&self, change: &mut PartitionChangeBuilder<'_>, topic: &TopicImage) {
        change.complete_reassignment_if_ready();
        // The minimum size of the ISR depends on the number of replicas.
        self.update_elr(change, topic);
        self.ensure_leader(change, topic);
    }

    /// Elects a leader, unless the target has one that can stay.
    pub fn ensure_leader(&self, change: &mut PartitionChangeBuilder<'_>, topic: &TopicImage) {
        let target = change.target.clone();
        self.ensure_leader_among(change, topic, |id| self.is_acceptable_leader(&target, id));
    }

    /// Elects the first acceptable replica from the ISR, then the ELR, then the last known leader,
    /// and finally, if the topic allows unclean elections, any replica. The last two choices may
    /// lose records.
    fn ensure_leader_among(
        &self,
        change: &mut PartitionChangeBuilder<'_>,
        topic: &TopicImage,
        is_acceptable: impl Fn(BrokerId) -> bool,
    ) {
        let PartitionRegistration { replicas, isr, elr, last_known_elr, leader, .. } =
            &change.target;
        if leader.is_some_and(|id| isr.contains(&id) && is_acceptable(id)) {
            return;
        }
        let first_acceptable = |candidates: &[BrokerId]| {
            replicas.iter().copied().find(|id| candidates.contains(id) && is_acceptable(*id))
        };
        // A sole replica has all the records that are left, whatever happened to it.
        let sole = || first_acceptable(replicas).filter(|_| replicas.len() == 1);
        // A member of the ISR that is not acceptable leaves it in a later step, and only then is it
        // known whether it stays eligible.
        let eligible = || first_acceptable(elr).filter(|_| isr.is_empty());
        if let Some(leader) = first_acceptable(isr).or_else(eligible).or_else(sole) {
            change.set_leader(leader);
            // The minimum may have been lowered meanwhile, so that this leader commits on its own.
            return self.update_elr(change, topic);
        }
        let last_known =
            first_acceptable(last_known_elr).filter(|_| isr.is_empty() && elr.is_empty());
        let any = || {
            let has_no_better = first_acceptable(elr).is_none();
            first_acceptable(replicas)
                .filter(|_| has_no_better && self.allows_unclean_election(topic))
        };
        match last_known.or_else(any) {
            Some(leader) => change.set_unclean_leader(leader),
            None => change.target.leader = None,
        }
    }
}

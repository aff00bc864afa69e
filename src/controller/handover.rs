//! A planned change of leader (D59). The controller names the successors, and the leader names one
//! of them once that has all its records. Electing at once would lose those with `acks=1`.

use super::election::LeaderElection;
use super::health::others_in_sync;
use super::partition_change::{PartitionChangeBuilder, target_of};
use ottla_base::common::BrokerId;
use ottla_metadata::{PartitionRegistration, Release, TopicImage};

impl LeaderElection<'_> {
    /// Whether the leader is to be asked. That of 0.5.0 would not answer, and a coordinator waits for
    /// the whole ISR anyway.
    fn can_hand_over(&self, topic: &TopicImage, partition: &PartitionRegistration) -> bool {
        let Some(leader) = partition.leader.and_then(|id| self.image.broker(id)) else {
            return false;
        };
        self.ended != Some(leader.id)
            && self.image.has_online_replica(partition, leader.id)
            && partition.isr.contains(&leader.id)
            && Release::stated_in(&leader.features).is_some()
            && !self.has_disk_trouble(partition, leader.id)
            && !topic.is_internal()
    }

    /// Has one of the `successors` take over, which must all be in the ISR.
    pub fn hand_over(
        &self,
        change: &mut PartitionChangeBuilder<'_>,
        topic: &TopicImage,
        successors: Vec<BrokerId>,
    ) {
        match successors.first() {
            Some(first) if !self.can_hand_over(topic, &change.target) => change.set_leader(*first),
            _ => change.target.successors = successors,
        }
    }

    /// Who may take over from a leader that has to leave. It is nobody if that cannot be asked.
    pub fn successors_of_leaving(
        &self,
        topic: &TopicImage,
        partition: &PartitionRegistration,
    ) -> Vec<BrokerId> {
        if !self.can_hand_over(topic, partition) {
            return Vec::new();
        }
        let mut successors = self.candidates_in_sync(partition);
        successors.retain(|id| partition.leader != Some(*id));
        // A replica that is being removed would have to hand over again.
        let staying = target_of(partition);
        if partition.is_reassigning() && successors.iter().any(|id| staying.contains(id)) {
            successors.retain(|id| staying.contains(id));
        }
        successors
    }

    /// Keeps replicas from leading without the `acks=1` records of a leader that cannot hand over.
    ///
    /// - After brokers 3, 2 and 1 have stopped in turn, 2 must wait for 1, which went on alone. With a
    ///   `min.insync.replicas` above 2, Kafka's rule stays, which its tests rely on.
    /// - If all stop at once, they must wait for the leader unless they have caught up with it.
    pub fn disqualify_stopped_replicas(
        &self,
        change: &mut PartitionChangeBuilder<'_>,
        topic: &TopicImage,
    ) {
        let last_leader = change.target.leader;
        let may_miss_records = match change.target.isr.len() {
            0 => last_leader.is_some_and(|id| self.soft.draining_since.contains_key(&id)),
            1 => self.min_isr(topic, &change.target) <= 2,
            _ => false,
        };
        if !may_miss_records || topic.is_internal() {
            return;
        }
        for id in &change.current.isr {
            let has_stopped = self.image.broker(*id).is_some_and(|it| it.in_controlled_shutdown);
            let is_last = change.target.isr.is_empty() && last_leader == Some(*id);
            if has_stopped && !is_last {
                change.disqualify(*id);
            }
        }
    }

    /// Takes the leader's answer. It names itself if no successor has caught up in time.
    pub fn end_handover(
        &self,
        change: &mut PartitionChangeBuilder<'_>,
        topic: &TopicImage,
        next_leader: BrokerId,
    ) {
        let partition = change.current;
        change.target.successors.clear();
        let is_successor = partition.successors.contains(&next_leader)
            && self.candidates_in_sync(partition).contains(&next_leader);
        let Some(leader) = partition.leader.filter(|_| is_successor) else { return };
        change.set_leader(next_leader);
        if !self.is_acceptable_leader(partition, leader) {
            self.set_isr(change, topic, others_in_sync(partition, leader));
        }
    }
}

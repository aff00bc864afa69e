//! The next state of one partition, and the record that leads there (Kafka:
//! `PartitionChangeBuilder`).

use uuid::Uuid;

use ottla_base::common::{BrokerId, TopicId};
use ottla_metadata::{LOST_DIRECTORY_ID, PartitionRegistration};
use ottla_protocol::records::metadata::PartitionChangeRecord;

/// The value of `PartitionChangeRecord.Leader` that keeps the current leader.
const LEADER_UNCHANGED: i32 = -2;
const NO_LEADER: i32 = -1;
/// The value of `PartitionChangeRecord.LeaderRecoveryState` that keeps the current state.
const RECOVERY_UNCHANGED: i8 = -1;
const WANTED_UNCHANGED: i16 = -1;

/// The replicas after any reassignment.
pub(super) fn target_of(partition: &PartitionRegistration) -> Vec<BrokerId> {
    let mut staying = partition.replicas.clone();
    staying.retain(|id| !partition.removing_replicas.contains(id));
    staying
}

/// Whether the removed replicas can go, because the added ones are in sync. If the partition shrinks,
/// all that stay must be, or it could fall below `min.insync.replicas`.
pub(super) fn is_reassignment_ready(partition: &PartitionRegistration) -> bool {
    let PartitionRegistration { isr, adding_replicas, removing_replicas, .. } = partition;
    let is_in_sync = |ids: &[BrokerId]| ids.iter().all(|id| isr.contains(id));
    // What is left of a cancelled one waits for no replica to catch up, but needs one with all records.
    if !adding_replicas.is_empty() && adding_replicas == removing_replicas {
        return target_of(partition).iter().any(|id| isr.contains(id));
    }
    match adding_replicas.len() < removing_replicas.len() {
        true => is_in_sync(&target_of(partition)),
        false => !adding_replicas.is_empty() && is_in_sync(adding_replicas),
    }
}

/// The record is the difference of `target` from `current`.
pub(super) struct PartitionChangeBuilder<'a> {
    pub topic_id: TopicId,
    pub index: i32,
    pub current: &'a PartitionRegistration,
    pub target: PartitionRegistration,
}

impl<'a> PartitionChangeBuilder<'a> {
    pub fn new(topic_id: TopicId, index: i32, current: &'a PartitionRegistration) -> Self {
        Self { topic_id, index, current, target: current.clone() }
    }

    /// Elects a replica that has all committed records.
    pub fn set_leader(&mut self, leader: BrokerId) {
        let target = &mut self.target;
        if !target.isr.contains(&leader) {
            target.isr = vec![leader];
        }
        target.elr.retain(|id| *id != leader);
        target.last_known_elr.clear();
        if target.leader.replace(leader) != Some(leader) {
            target.successors.clear();
        }
    }

    /// Elects a replica that may lack committed records. Its log is the truth from now on, so no
    /// other replica stays eligible, and it does not count as damaged any more.
    pub fn set_unclean_leader(&mut self, leader: BrokerId) {
        if self.target.replica_directory(leader) == LOST_DIRECTORY_ID {
            self.set_directory(leader, Uuid::nil());
        }
        self.set_leader(leader);
        self.target.isr = vec![leader];
        self.target.elr.clear();
        self.target.is_recovering = true;
    }

    /// Takes a replica that may have lost records out of the ELR. Nothing is committed until the ISR has
    /// grown, so its log may still be the most complete one, which the last known ELR remembers.
    pub fn disqualify(&mut self, broker: BrokerId) {
        let is_damaged = self.target.replica_directory(broker) == LOST_DIRECTORY_ID;
        let PartitionRegistration { isr, elr, last_known_elr, .. } = &mut self.target;
        let may_be_needed = isr.is_empty() || !is_damaged;
        if may_be_needed && elr.contains(&broker) && !last_known_elr.contains(&broker) {
            last_known_elr.push(broker);
        }
        elr.retain(|id| *id != broker);
    }

    /// Replaces the replicas. Those that stay keep their directory, and new ones get theirs from
    /// `new_directory`.
    pub fn set_replicas(
        &mut self,
        replicas: Vec<BrokerId>,
        new_directory: impl Fn(BrokerId) -> Uuid,
    ) {
        let target = &mut self.target;
        let directory = |id: &BrokerId| match target.replicas.contains(id) {
            true => target.replica_directory(*id),
            false => new_directory(*id),
        };
        target.directories = replicas.iter().map(directory).collect();
        for members in
            [&mut target.isr, &mut target.elr, &mut target.last_known_elr, &mut target.successors]
        {
            members.retain(|id| replicas.contains(id));
        }
        target.replicas = replicas;
    }

    pub fn set_directory(&mut self, broker: BrokerId, directory: Uuid) {
        let target = &mut self.target;
        target.directories.resize(target.replicas.len(), Uuid::nil());
        if let Some(position) = target.replicas.iter().position(|id| *id == broker) {
            target.directories[position] = directory;
        }
    }

    pub fn end_reassignment(&mut self, replicas: Vec<BrokerId>) {
        self.set_replicas(replicas, |_| Uuid::nil());
        self.target.adding_replicas.clear();
        self.target.removing_replicas.clear();
    }

    /// Returns the change record, or `None` if nothing changes.
    pub fn build(&self) -> Option<PartitionChangeRecord> {
        (self.target != *self.current).then(|| self.build_even_if_empty())
    }

    /// Every record bumps the partition epoch. The leader epoch is also bumped when a replica is
    /// removed, which fences its fetches.
    pub fn build_even_if_empty(&self) -> PartitionChangeRecord {
        let Self { current, target, .. } = self;
        let changed = |field: fn(&PartitionRegistration) -> &Vec<BrokerId>| {
            let new = field(target);
            (new != field(current)).then(|| new.iter().map(|id| id.0).collect::<Vec<_>>())
        };
        let removes_replica = current.replicas.iter().any(|id| !target.replicas.contains(id));
        PartitionChangeRecord {
            partition_id: self.index,
            topic_id: self.topic_id.0,
            isr: changed(|it| &it.isr),
            leader: match target.leader {
                leader if leader == current.leader && !removes_replica => LEADER_UNCHANGED,
                leader => leader.map_or(NO_LEADER, |id| id.0),
            },
            replicas: changed(|it| &it.replicas),
            removing_replicas: changed(|it| &it.removing_replicas),
            adding_replicas: changed(|it| &it.adding_replicas),
            leader_recovery_state: match target.is_recovering {
                state if state == current.is_recovering => RECOVERY_UNCHANGED,
                state => i8::from(state),
            },
            directories: (target.directories != current.directories)
                .then(|| target.directories.clone()),
            eligible_leader_replicas: changed(|it| &it.elr),
            last_known_elr: changed(|it| &it.last_known_elr),
            wanted_replicas: match target.wanted_replicas {
                count if count == current.wanted_replicas => WANTED_UNCHANGED,
                count => count,
            },
            successors: target.successors.iter().map(|id| id.0).collect(),
        }
    }
}

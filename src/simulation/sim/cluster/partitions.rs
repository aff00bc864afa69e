//! Asserts the invariants of partitions, for each replica that a step has changed:
//!
//! - A leader epoch has one leader. It is in the ISR, and the ISR is within the replicas.
//! - A high watermark is within its log, and nothing below it is cut unless it is corrupt.
//! - Below their high watermarks, all replicas have the same batches at every time.
//! - Each running member of the newest ISR has all that was ever below a high watermark.
//!
//! No fault of the simulation justifies an unclean election, so none of these makes room for one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use super::topology::NodeId;
use ottla_base::common::{LeaderEpoch, Offset, TopicId};
use ottla_metadata::{Image, MetadataDelta, PartitionRegistration, is_internal_topic};
use ottla_protocol::batch::{BatchHeader, batches};
use ottla_replica::{Partition, ReplicaSnapshot};
use ottla_storage::Log;

const READ_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub struct PartitionChecks {
    /// The newest image that has been checked.
    image: Arc<Image>,
    histories: BTreeMap<(TopicId, i32), PartitionHistory>,
    /// The replicas whose files a test has damaged, each with its directory's name.
    damaged: BTreeSet<(NodeId, String)>,
    /// The leader of a mirror may cut or skip committed records, so that test compares them itself.
    pub expects_cuts: bool,
}

/// What all replicas of one partition have shown so far.
#[derive(Default)]
struct PartitionHistory {
    name: String,
    /// The newest one that any node has had.
    registration: Arc<PartitionRegistration>,
    leader_by_epoch: BTreeMap<LeaderEpoch, NodeId>,
    /// The committed batches by base offset.
    batches: BTreeMap<Offset, BatchHeader>,
    /// The highest high watermark.
    committed_end: Offset,
    /// The replicas of the running processes.
    replicas: BTreeMap<NodeId, ReplicaView>,
}

struct ReplicaView {
    /// Tells a replica from a later one that a reassignment has brought back to the broker.
    partition: Weak<Partition>,
    snapshot: ReplicaSnapshot,
}

impl PartitionChecks {
    pub fn check_image(&mut self, image: &Arc<Image>) {
        if image.end_offset <= self.image.end_offset {
            return;
        }
        let before = std::mem::replace(&mut self.image, image.clone());
        let delta = MetadataDelta::between(before, image.clone());
        for change in delta.changed_partitions() {
            let history = self.history_mut(&change.topic.name, change.topic.id, change.index);
            history.check_registration(change.after);
            history.check_isr_is_complete();
        }
    }

    pub fn check_replica(&mut self, node: NodeId, partition: &Arc<Partition>) {
        let Some(snapshot) = partition.snapshot() else {
            return self.forget_replica(node, partition.topic_id, partition.index);
        };
        // The clients' checks cover the batches that are compacted or damaged.
        let configs = self.image.topic_configs(&partition.topic);
        let policy = configs.and_then(|configs| configs.get("cleanup.policy"));
        let is_compacted = policy.is_some_and(|policy| policy.contains("compact"))
            && !is_internal_topic(&partition.topic);
        let is_damaged = self.damaged.iter().any(|(damaged_node, dir)| {
            *damaged_node == node && *dir == format!("{}-{}", partition.topic, partition.index)
        });
        let expects_cuts = self.expects_cuts;
        let history = self.history_mut(&partition.topic, partition.topic_id, partition.index);
        history.check_registration(&partition.registration());
        if expects_cuts {
            history.committed_end = 0;
            history.replicas.remove(&node);
            history.check_replica(node, partition, snapshot);
            return;
        }
        let mut from = history.check_replica(node, partition, snapshot);
        while from < snapshot.high_watermark && !is_compacted && !is_damaged {
            from = history.check_batches(node, partition, from, snapshot.high_watermark);
        }
        history.committed_end = history.committed_end.max(snapshot.high_watermark);
        history.check_isr_is_complete();
    }

    pub fn excuse_damage(&mut self, node: NodeId, dir_name: &str) {
        self.damaged.insert((node, dir_name.to_owned()));
    }

    pub fn forget_history(&mut self) {
        self.image = Arc::default();
        self.histories.clear();
    }

    fn history_mut(&mut self, topic: &str, id: TopicId, index: i32) -> &mut PartitionHistory {
        self.histories.entry((id, index)).or_insert_with(|| PartitionHistory {
            name: format!("{topic}-{index} ({})", id.0),
            ..PartitionHistory::default()
        })
    }

    pub fn forget_replica(&mut self, node: NodeId, topic_id: TopicId, index: i32) {
        if let Some(history) = self.histories.get_mut(&(topic_id, index)) {
            history.replicas.remove(&node);
        }
    }

    pub fn forget_process(&mut self, node: NodeId) {
        for history in self.histories.values_mut() {
            history.replicas.remove(&node);
        }
    }

    pub fn committed_end(&self, topic_id: TopicId, index: i32) -> Offset {
        self.histories.get(&(topic_id, index)).map_or(0, |history| history.committed_end)
    }

    pub fn replica(&self, node: NodeId, topic_id: TopicId, index: i32) -> Option<Arc<Partition>> {
        self.histories.get(&(topic_id, index))?.replicas.get(&node)?.partition.upgrade()
    }

    /// The brokers that lead a partition of `topic` and have not heard that their epoch is over.
    pub fn deposed_leaders(&self, topic: &str) -> Vec<NodeId> {
        let Some(id) = self.image.topics().id(topic) else { return Vec::new() };
        let mut deposed = Vec::new();
        for (_, history) in self.histories.range((id, 0)..=(id, i32::MAX)) {
            for (node, ReplicaView { snapshot, .. }) in &history.replicas {
                if snapshot.is_leader && snapshot.leader_epoch < history.registration.leader_epoch {
                    deposed.push(*node);
                }
            }
        }
        deposed
    }

    /// Names a partition that does not serve all its records, or has a replica out of sync.
    pub fn find_defect(&self) -> Option<String> {
        self.image.topics().partitions().find_map(|(topic, index, _)| {
            let history = &self.histories[&(topic.id, index)];
            let defect = history.find_defect()?;
            Some(format!("{defect}: {}", history.describe()))
        })
    }
}

impl PartitionHistory {
    fn describe(&self) -> String {
        let Self { name, committed_end, registration, .. } = self;
        let mut text = format!("{name}, committed up to {committed_end}\n  {registration:?}");
        for (node, view) in &self.replicas {
            text += &format!("\n  broker {node}: {:?}", view.snapshot);
        }
        text
    }

    fn find_defect(&self) -> Option<&'static str> {
        let registration = &self.registration;
        let leader = registration.leader.and_then(|id| self.replicas.get(&id.0));
        let Some(leader) = leader.filter(|view| view.snapshot.is_leader) else {
            return Some("a partition has no leader");
        };
        if registration.isr.len() < registration.replicas.len() {
            return Some("a replica is out of sync");
        }
        if registration.is_reassigning() {
            return Some("a reassignment has not ended");
        }
        (leader.snapshot.high_watermark < self.committed_end).then_some("a high watermark lags")
    }

    fn check_registration(&mut self, registration: &Arc<PartitionRegistration>) {
        let is_first = self.registration.replicas.is_empty();
        if !is_first && registration.partition_epoch <= self.registration.partition_epoch {
            return;
        }
        self.registration = registration.clone();
        let PartitionRegistration { replicas, isr, elr, leader, .. } = &**registration;
        let is_leader_in_sync = leader.is_none_or(|leader| isr.contains(&leader));
        assert!(is_leader_in_sync, "the leader is outside the ISR: {}", self.describe());
        let are_replicas = isr.iter().chain(elr).all(|id| replicas.contains(id));
        assert!(are_replicas, "the ISR or the ELR is beyond the replicas: {}", self.describe());
    }

    /// Returns the offset from which the replica's batches have not been compared.
    fn check_replica(
        &mut self,
        node: NodeId,
        partition: &Arc<Partition>,
        now: ReplicaSnapshot,
    ) -> Offset {
        let view = ReplicaView { partition: Arc::downgrade(partition), snapshot: now };
        let before = self.replicas.insert(node, view);
        let before = before.filter(|view| view.partition.as_ptr() == Arc::as_ptr(partition));
        let before = before.map(|view| view.snapshot);
        if now.is_leader {
            let first = *self.leader_by_epoch.entry(now.leader_epoch).or_insert(node);
            assert_eq!(first, node, "an epoch has two leaders: {}", self.describe());
        }
        assert!(
            now.high_watermark <= now.end_offset,
            "the high watermark of broker {node} is beyond its log: {}",
            self.describe()
        );
        let checked_end = before.map_or(0, |before| before.high_watermark);
        // An empty replica of a mirror goes back to the start of a leader that has deleted less.
        let was_empty_copy = before.is_some_and(|it| it.start_offset == it.end_offset)
            && partition.with_log(|log| log.copy_id().is_some()).unwrap_or(false);
        assert!(
            now.end_offset >= checked_end || now.is_damaged || was_empty_copy,
            "broker {node} has cut its log below its high watermark {checked_end}: {}",
            self.describe()
        );
        checked_end.max(partition.with_log(Log::local_start_offset).unwrap_or(now.start_offset))
    }

    /// Compares the batches of one segment with those seen before, and returns where they end.
    fn check_batches(
        &mut self,
        node: NodeId,
        partition: &Partition,
        from: Offset,
        until: Offset,
    ) -> Offset {
        let slices = partition.with_log(|log| log.read(from, until, READ_BYTES_MAX, true));
        let slices = slices.expect("an online log").expect("located committed records");
        let bytes = slices.read().expect("readable committed records");
        let mut end = from;
        for batch in batches(&bytes) {
            let (header, _) = batch.expect("a valid batch header");
            let first = *self.batches.entry(header.base_offset).or_insert(header);
            assert_eq!(first, header, "broker {node} committed another batch: {}", self.describe());
            end = header.next_offset();
        }
        assert!(end > from, "broker {node} has no batch at offset {from}: {}", self.describe());
        end
    }

    /// The clients' checks cover a sole replica, and a damaged one serves nobody.
    fn check_isr_is_complete(&self) {
        if self.registration.replicas.len() == 1 {
            return;
        }
        for id in &self.registration.isr {
            let Some(ReplicaView { snapshot, .. }) = self.replicas.get(&id.0) else { continue };
            assert!(
                snapshot.end_offset >= self.committed_end || snapshot.is_damaged,
                "broker {} is in the ISR and lacks committed records: {}",
                id.0,
                self.describe()
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::common::BrokerId;

    fn check(isr: i32, leader: i32) {
        PartitionHistory::default().check_registration(&Arc::new(PartitionRegistration {
            replicas: vec![BrokerId(1), BrokerId(2)],
            isr: vec![BrokerId(isr)],
            leader: Some(BrokerId(leader)),
            ..PartitionRegistration::default()
        }));
    }

    #[test]
    #[should_panic(expected = "the leader is outside the ISR")]
    fn the_checks_catch_a_leader_outside_the_isr() {
        check(1, 2);
    }

    #[test]
    #[should_panic(expected = "is beyond the replicas")]
    fn the_checks_catch_an_isr_beyond_the_replicas() {
        check(3, 3);
    }
}

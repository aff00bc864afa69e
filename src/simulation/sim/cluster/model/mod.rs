//! The one model of records, keys, transactions and groups' offsets.
//!
//! It learns each partition's history from the leaders' files, in the step that commits a batch. The
//! replicas, the bucket and all that clients are told must agree with that history.
//!
//! - `batch.rs`, `history.rs`: the committed batches, and the comparison of a copy with them.
//! - `partition.rs`, `replica.rs`, `bucket.rs`: the checks of the metadata and answers, and of the copies.
//! - `points.rs`: the bucket's earlier states.
//! - `commits.rs`: what a leader's log adds to the history, and takes from it.
//! - `writes.rs`: duplicates, order and transactions.
//! - `excuses.rs`: what an injected fault may cost.

mod batch;
mod bucket;
mod commits;
mod compaction;
mod excuses;
mod history;
mod partition;
mod points;
mod replica;
#[cfg(test)]
mod tests;
mod writes;

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut, Range};
use std::sync::Arc;

use uuid::Uuid;

use super::client::Destination;
use super::topology::NodeId;
pub use batch::{Batch, segment_base};
pub use bucket::BucketCopy;
pub use excuses::{Cause, Damage, Loss};
use ottla_base::common::{Offset, TopicId};
use ottla_base::env::SimFiles;
use ottla_metadata::{Image, MetadataDelta};
use ottla_remote::SimStore;
use ottla_replica::Partition;
pub use partition::PartitionModel;
pub use replica::Extent;
use replica::Sighting;
pub use writes::{Decision, Transaction};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionKey {
    pub topic_id: Uuid,
    pub index: i32,
}

impl PartitionKey {
    pub fn of(partition: &Partition) -> Self {
        Self { topic_id: partition.topic_id.0, index: partition.index }
    }

    pub fn leader(self) -> Destination {
        Destination::Leader { topic_id: self.topic_id, index: self.index }
    }
}

#[derive(Clone, Default)]
pub struct RecordModel {
    /// The newest image that has been checked.
    image: Arc<Image>,
    partitions: BTreeMap<PartitionKey, PartitionModel>,
    pub writes: writes::Writes,
    /// The disk on which each node has last started.
    pub disks: BTreeMap<NodeId, SimFiles>,
    /// The latest time that any node's clock has shown.
    pub wall_ms: i64,
    store: Option<SimStore>,
    /// The id of each topic's folder in the bucket, which outlasts a loss of the metadata.
    folder_ids: BTreeMap<Uuid, Uuid>,
    checked_put_count: usize,
}

impl Index<PartitionKey> for RecordModel {
    type Output = PartitionModel;

    fn index(&self, key: PartitionKey) -> &PartitionModel {
        &self.partitions[&key]
    }
}

impl IndexMut<PartitionKey> for RecordModel {
    fn index_mut(&mut self, key: PartitionKey) -> &mut PartitionModel {
        self.partitions.get_mut(&key).expect("a partition of an image")
    }
}

/// The checks after a step.
impl RecordModel {
    fn entry(&mut self, topic: &str, key: PartitionKey) -> &mut PartitionModel {
        self.partitions.entry(key).or_insert_with(|| PartitionModel {
            name: format!("{topic}-{}", key.index),
            bucket: self.store.as_ref().map(|_| BucketCopy::default()),
            has_failovers: true,
            ..PartitionModel::default()
        })
    }

    pub fn check_image(&mut self, image: &Arc<Image>) {
        if image.end_offset <= self.image.end_offset {
            return;
        }
        let before = std::mem::replace(&mut self.image, image.clone());
        for change in MetadataDelta::between(before, image.clone()).changed_partitions() {
            let key = PartitionKey { topic_id: change.topic.id.0, index: change.index };
            self.folder_ids.insert(key.topic_id, change.topic.folder_id.0);
            let model = self.entry(&change.topic.name, key);
            model.check_registration(change.after);
            model.check_isr_is_complete();
        }
    }

    pub fn check_replica(&mut self, node: NodeId, partition: &Arc<Partition>, extent: Extent) {
        let key = PartitionKey::of(partition);
        let Some(snapshot) = partition.snapshot() else { return self.forget_replica(node, key) };
        self.check_uploads();
        let disk = &self.disks[&node].clone();
        let wall_ms = self.wall_ms;
        self.entry(&partition.topic, key);
        let model = self.partitions.get_mut(&key).expect("just entered");
        if snapshot.is_leader || model.config.is_none() {
            model.config = Some(partition.config().clone());
        }
        model.check_registration(&partition.registration());
        // A pass of the cleaner changes nothing that makes its own replica be checked.
        if model.is_compacted() {
            self.disks.iter().for_each(|(node, disk)| model.check_compaction(*node, disk));
        }
        partition.peek_log(|log| {
            model
                .check_replica(&Sighting { node, partition, snapshot, log, disk, wall_ms }, extent);
        });
    }

    /// Notes what a replica has done in the step that ends its process.
    pub fn learn_last_step(&mut self, node: NodeId, key: PartitionKey) {
        let Some(partition) = &self.replica(node, key) else { return };
        let high_watermark = partition.snapshot().map(|it| it.high_watermark);
        self[key].replicas.entry(node).and_modify(|it| it.last_high_watermark = high_watermark);
        self.learn_last_commits(node, key);
    }

    /// The log may be closed here, and its files half changed, so this compares nothing.
    fn learn_last_commits(&mut self, node: NodeId, key: PartitionKey) {
        let Some(end) = self.replica(node, key).and_then(|it| it.peek_commits()) else { return };
        let (disk, name) = (self.disks[&node].clone(), self[key].name.clone());
        self[key].learn_commits(node, end, |offsets| batch::read_files(&disk, &name, offsets));
    }

    /// What stands for the partition in the bucket's names.
    pub fn folder_of(&self, key: PartitionKey) -> PartitionKey {
        PartitionKey {
            topic_id: *self.folder_ids.get(&key.topic_id).unwrap_or(&key.topic_id),
            ..key
        }
    }

    /// Checks the manifests that have changed since the last call.
    pub fn check_uploads(&mut self) {
        let Some(store) = &self.store else { return };
        let names = store.written_keys_after(self.checked_put_count);
        self.checked_put_count += names.len();
        for folder in names.iter().filter_map(|name| bucket::partition_of_manifest(name)) {
            let topic = self.folder_ids.iter().find(|it| *it.1 == folder.topic_id);
            let key =
                PartitionKey { topic_id: topic.map_or(folder.topic_id, |it| *it.0), ..folder };
            let is_deleted = self.image.remote().generation > 0
                && self.image.topics().by_id(TopicId(key.topic_id)).is_none();
            if let Some(model) = self.partitions.get_mut(&key)
                && !is_deleted
            {
                let copy = BucketCopy::read(store, folder, model.bucket.get_or_insert_default());
                model.check_bucket(copy, self.wall_ms);
            }
        }
    }

    /// Compares all of each running replica, which ends the excuses of those that are whole again.
    pub fn check_whole_logs(&mut self) {
        for key in self.keys() {
            for id in self[key].registration.replicas.clone() {
                if let Some(replica) = self.replica(id.0, key) {
                    self.check_replica(id.0, &replica, Extent::WholeLog);
                }
            }
        }
    }

    /// Names a replica that a fault has touched and that is not whole yet, with the offsets to read.
    pub fn find_unrepaired(&mut self) -> Option<(PartitionKey, NodeId, Range<Offset>)> {
        let mut unrepaired = None;
        for key in self.keys() {
            for node in Vec::from_iter(self[key].damages().map(|it| it.0)) {
                match self.replica(node, key) {
                    Some(replica) => self.check_replica(node, &replica, Extent::WholeLog),
                    None => _ = self[key].replicas.entry(node).and_modify(|it| it.damage = None),
                }
            }
            unrepaired = unrepaired
                .or(self[key].damages().next().map(|(node, it)| (key, node, it.offsets.clone())));
        }
        unrepaired
    }

    pub fn forget_replica(&mut self, node: NodeId, key: PartitionKey) {
        self.learn_last_commits(node, key);
        if let Some(replica) =
            self.partitions.get_mut(&key).and_then(|it| it.replicas.get_mut(&node))
        {
            replica.view = None;
        }
    }

    pub fn forget_process(&mut self, node: NodeId) {
        let replicas = self.partitions.values_mut().filter_map(|it| it.replicas.get_mut(&node));
        replicas.for_each(|replica| replica.view = None);
    }

    /// Names a partition that does not serve all its records, or has a replica out of sync. If there is
    /// none, no election or restore can lose records any more.
    pub fn find_defect(&mut self) -> Option<String> {
        let mut models = self.keys().into_iter().map(|key| &self[key]);
        let defect = models.find_map(|it| Some(format!("{}\n{it}", it.find_defect()?)));
        if defect.is_none() {
            self.partitions.values_mut().for_each(PartitionModel::end_granted_loss);
        }
        defect
    }
}

/// What the faults and the clients ask.
impl RecordModel {
    /// With `None`, another cluster may write to the bucket too, so it is not judged.
    pub fn watch_bucket(&mut self, store: Option<SimStore>) {
        self.partitions
            .values_mut()
            .for_each(|it| (it.bucket, it.bucket_states) = Default::default());
        self.checked_put_count = 0;
        self.store = store;
    }

    /// The partitions that exist.
    pub fn keys(&self) -> Vec<PartitionKey> {
        let partitions = self.image.topics().partitions();
        partitions.map(|(topic, index, _)| PartitionKey { topic_id: topic.id.0, index }).collect()
    }

    pub fn keys_of(&self, topic: &str) -> Vec<PartitionKey> {
        let Some(topic) = self.image.topic(topic) else { return Vec::new() };
        topic.partitions.keys().map(|&index| PartitionKey { topic_id: topic.id.0, index }).collect()
    }

    pub fn get_mut(&mut self, key: PartitionKey) -> Option<&mut PartitionModel> {
        self.partitions.get_mut(&key)
    }

    /// Includes the partitions of deleted topics, which a node may still have.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut PartitionModel> {
        self.partitions.values_mut()
    }

    pub fn committed_end(&self, key: PartitionKey) -> Offset {
        self.partitions.get(&key).map_or(0, |it| it.history.end())
    }

    pub fn replica(&self, node: NodeId, key: PartitionKey) -> Option<Arc<Partition>> {
        self.partitions.get(&key)?.replicas.get(&node)?.view.as_ref()?.partition.upgrade()
    }

    /// The brokers that lead a partition of `topic` and have not heard that their epoch is over.
    pub fn deposed_leaders(&self, topic: &str) -> Vec<NodeId> {
        let mut deposed = Vec::new();
        for model in self.keys_of(topic).into_iter().map(|key| &self[key]) {
            for (node, replica) in &model.replicas {
                let epoch = model.registration.leader_epoch;
                if replica.snapshot().is_some_and(|it| it.is_leader && it.leader_epoch < epoch) {
                    deposed.push(*node);
                }
            }
        }
        deposed
    }

    /// Whether a fault has cost the partition records since [`Self::renew_expectations`].
    pub fn has_lost(&self, key: PartitionKey) -> bool {
        !self[key].recently_lost.is_empty()
    }

    pub fn has_topic_lost(&self, topic: &str) -> bool {
        self.keys_of(topic).into_iter().any(|key| self.has_lost(key))
    }

    /// The batches among those lost ones of `topic` that have `id` in a key.
    pub fn lost_batches_about(&self, topic: &str, id: &[u8]) -> Vec<&Batch> {
        let lost = self.keys_of(topic).into_iter().flat_map(|key| self[key].recently_lost.values());
        lost.filter(|it| it.has_in_key(id)).collect()
    }

    /// Whether those include a record or a marker of the group or transactional `id`.
    pub fn has_coordinator_lost(&self, topic: &str, id: &str) -> bool {
        let keys = self.keys_of(topic);
        let mut producers = self.writes.transactional_ids.iter().filter(|it| *it.1 == id);
        !self.lost_batches_about(topic, id.as_bytes()).is_empty()
            || producers.any(|it| keys.iter().any(|key| self[*key].has_lost_batch_of(*it.0)))
    }

    /// The losses so far excuse nothing that clients do from now on.
    pub fn renew_expectations(&mut self) {
        self.writes = writes::Writes::default();
        self.partitions.values_mut().for_each(|it| it.recently_lost.clear());
    }
}

/// The faults that touch all partitions.
impl RecordModel {
    pub fn forget_all_disks(&mut self) {
        self.check_uploads();
        self.image = Arc::default();
        for model in self.partitions.values_mut() {
            model.replicas.clear();
            model.leader_by_epoch.clear();
            model.registration = Arc::default();
        }
    }

    /// Forgets the histories, because the whole cluster goes back in time.
    pub fn rewind(&mut self) {
        self.image = Arc::default();
        self.partitions.clear();
        self.renew_expectations();
    }

    /// Takes what the `replicas` of one partition and its bucket have together as its history.
    pub fn adopt(&mut self, replicas: &[(NodeId, Arc<Partition>)]) {
        let Some((_, first)) = replicas.first() else { return };
        let key = PartitionKey::of(first);
        let folder = self.folder_of(key);
        let bucket =
            self.store.as_ref().map(|it| BucketCopy::read(it, folder, &BucketCopy::default()));
        let mut batches = Vec::from_iter(bucket.iter().flat_map(BucketCopy::batches).cloned());
        for (node, replica) in replicas {
            let Some(snapshot) = replica.snapshot() else { continue };
            let offsets = snapshot.start_offset..snapshot.high_watermark;
            let own = replica.peek_log(|log| batch::read_log(&self.disks[node], log, offsets));
            batches.extend(own.unwrap_or_default());
            self[key].excuse_start(snapshot.start_offset);
        }
        batches.sort_by_key(|it| (it.header.base_offset, -it.header.records_count));
        let model = &mut self[key];
        batches.dedup_by(|other, first| {
            if other.is_form_of(first) && !other.is_part_of(first) {
                model.history.other_forms.push(other.clone());
            }
            other.header.base_offset == first.header.base_offset
        });
        model.bucket = bucket;
        model.config = Some(first.config().clone());
        batches.into_iter().for_each(|batch| model.history.push(batch));
        let open = model.history.open_txns().filter_map(|it| it.batch.number());
        model.torn_batches.extend(open);
        // An older disk may have been in the middle of copying a compacted log.
        if model.bucket.is_none() {
            model.excuse_keys(0..model.history.end());
        }
    }
}

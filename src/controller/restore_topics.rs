//! Makes the users' topics those of a test's snapshot, and remembers the topics that go (D32).
//!
//! Connected clients stop reading a topic whose id changes, and ignore metadata whose leader epoch
//! has fallen. So a topic that a restore has deleted comes back with its id and a higher epoch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use super::brokers::ControllerSoftState;
use super::error::ControllerError;
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::placement::{self, ReplicaCount, ReplicaPlacer};
use ottla_base::common::{IntoBTree, LeaderEpoch, TopicId, TopicName, lock};
use ottla_metadata::{ConfigResourceType, Configs, Image, PartitionRegistration, TopicImage};
use ottla_protocol::records::metadata::{
    ConfigRecord, MetadataRecord, ProducerIdsRecord, RemoveTopicRecord, TopicRecord,
};

/// The last incarnation of each deleted topic. The controllers of a process share one.
#[derive(Debug, Default)]
pub struct DeletedTopics(Mutex<BTreeMap<TopicName, DeletedTopic>>);

#[derive(Debug, Clone, Copy)]
struct DeletedTopic {
    id: TopicId,
    next_epoch: LeaderEpoch,
    /// A topic that a client has deleted gets a new id when a client creates it, as in Kafka.
    is_by_restore: bool,
}

impl DeletedTopics {
    /// The id under which clients last knew `name`, and an epoch above all that it has had.
    pub fn identity(&self, name: &str, image: &Image) -> Option<(TopicId, LeaderEpoch)> {
        match image.topic(name) {
            Some(topic) => Some((topic.id, self.epoch_after(topic))),
            None => lock(&self.0).get(name).map(|topic| (topic.id, topic.next_epoch)),
        }
    }

    /// An epoch above all that a partition of `topic` has had.
    pub fn epoch_after(&self, topic: &TopicImage) -> LeaderEpoch {
        let epochs = topic.partitions.values().map(|it| LeaderEpoch(it.leader_epoch.0 + 1));
        epochs.fold(self.first_epoch(&topic.name, topic.id), Ord::max)
    }

    pub(super) fn add(&self, topic: &TopicImage, is_by_restore: bool) {
        let next_epoch = self.epoch_after(topic);
        let deleted = DeletedTopic { id: topic.id, next_epoch, is_by_restore };
        lock(&self.0).insert(topic.name.clone(), deleted);
    }

    pub(super) fn reusable_id(&self, name: &str) -> Option<TopicId> {
        lock(&self.0).get(name).filter(|topic| topic.is_by_restore).map(|topic| topic.id)
    }

    fn first_epoch(&self, name: &str, id: TopicId) -> LeaderEpoch {
        let topic = lock(&self.0).get(name).copied().filter(|topic| topic.id == id);
        topic.map_or(LeaderEpoch(0), |topic| topic.next_epoch)
    }
}

/// The lowest leader epoch for a new partition of this topic.
pub(super) fn first_epoch(name: &str, id: TopicId, cx: &ControllerContext<'_>) -> LeaderEpoch {
    let deleted = cx.inputs.deleted_topics.as_ref();
    deleted.map_or(LeaderEpoch(0), |deleted| deleted.first_epoch(name, id))
}

/// Submitting it again changes nothing.
#[derive(Debug, Clone)]
pub struct RestoreTopicsParams {
    /// Their names and configs must be valid, and their names and ids must differ.
    pub topics: Vec<RestoredTopic>,
    /// The restored records have producer ids below this, which must not be handed out again.
    pub next_producer_id: i64,
}

#[derive(Debug, Clone)]
pub struct RestoredTopic {
    pub name: TopicName,
    /// Only for a topic that is missing, like `replication_factor`.
    pub id: TopicId,
    pub replication_factor: i32,
    /// A topic that has more keeps them.
    pub partitions: i32,
    pub configs: Configs,
    /// Every partition gets at least this epoch.
    pub leader_epoch: LeaderEpoch,
}

impl ControllerRequest for RestoreTopicsParams {
    /// Whether all changes have been made.
    type Response = Result<bool, ControllerError>;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        let placer = ReplicaPlacer::new(image, soft, cx.seed);
        let names = BTreeSet::from_iter(self.topics.iter().map(|topic| &topic.name));
        let is_surplus = |topic: &TopicImage| !topic.is_internal() && !names.contains(&topic.name);
        let surplus = Vec::from_iter(image.topics().iter().filter(|topic| is_surplus(topic)));
        let remove = |id: TopicId| MetadataRecord::from(RemoveTopicRecord { topic_id: id.0 });
        let mut records = Vec::from_iter(surplus.iter().map(|topic| remove(topic.id)));
        for topic in &self.topics {
            if let Err(error) = topic.add_partition_records(image, &placer, &mut records) {
                return ControllerResult::from_error(error);
            }
            topic.add_config_records(image, &mut records);
        }
        if self.next_producer_id > image.next_producer_id() {
            let (broker_id, next_producer_id) = (cx.inputs.node_id.0, self.next_producer_id);
            records.push(
                ProducerIdsRecord { broker_id, next_producer_id, ..Default::default() }.into(),
            );
        }
        if let Some(deleted) = &cx.inputs.deleted_topics {
            surplus.iter().for_each(|topic| deleted.add(topic, true));
        }
        let mut plan = ControllerResult { records, response: Ok(true) };
        plan.response = Ok(plan.keep_first_batch(cx));
        plan
    }

    fn is_in_progress(response: &Self::Response) -> bool {
        matches!(response, Ok(false))
    }
}

impl RestoredTopic {
    fn add_partition_records(
        &self,
        image: &Image,
        placer: &ReplicaPlacer<'_>,
        records: &mut Vec<MetadataRecord>,
    ) -> Result<(), ControllerError> {
        let Self { name, leader_epoch, .. } = self;
        let live = image.topic(name);
        let id = live.map_or(self.id, |topic| topic.id);
        if live.is_none() {
            if let Some(other) = image.topics().by_id(id) {
                return Err(ControllerError::TopicExists(other.name.clone()));
            }
            records.push(
                TopicRecord { name: name.clone(), topic_id: id.0, ..Default::default() }.into(),
            );
        }
        let partitions = live.iter().flat_map(|topic| &topic.partitions);
        for (index, partition) in partitions.filter(|it| it.1.leader_epoch < *leader_epoch) {
            let raised = PartitionRegistration {
                leader_epoch: *leader_epoch,
                partition_epoch: partition.partition_epoch + 1,
                // These would have the snapshot's older log set aside.
                is_recovering: false,
                first_epoch: LeaderEpoch(0),
                ..PartitionRegistration::clone(partition)
            };
            records.push(raised.to_record(id.0, *index).into());
        }
        let count = live.map_or(0, |topic| topic.partition_count());
        if count < self.partitions {
            let factor = ReplicaCount::Exactly(self.replication_factor);
            let factor = live.map_or(factor, |it| ReplicaCount::like(it));
            let added = self.partitions - count;
            let replicas = placer.place(count, added, factor)?;
            records.extend(placement::new_partition_records(
                image,
                id,
                count,
                replicas,
                *leader_epoch,
            )?);
        }
        Ok(())
    }

    fn add_config_records(&self, image: &Image, records: &mut Vec<MetadataRecord>) {
        let live = image.topic_configs(&self.name).cloned().unwrap_or_default();
        let keys = live.keys().chain(self.configs.keys()).into_btree_set();
        let changed = keys.into_iter().filter(|key| live.get(*key) != self.configs.get(*key));
        records.extend(changed.map(|key| {
            MetadataRecord::from(ConfigRecord {
                resource_type: ConfigResourceType::Topic as i8,
                resource_name: self.name.clone(),
                name: key.as_str().into(),
                value: self.configs.get(key).map(|value| value.as_str().into()),
                ..Default::default()
            })
        }));
    }
}

//! Applies metadata records to an image. The controller validated each record against the same
//! image, so a record that does not apply indicates a corrupt log, never a client error.

use std::cmp::max_by_key;
use std::sync::Arc;

use uuid::Uuid;

use super::defaults::{MIN_ISR_KEY, MinIsrOrigin};
use super::image::{
    BrokerRegistration, ConfigResource, ConfigResourceType, ControllerRegistration, FeatureRange,
    Image, PartitionRegistration, TopicImage,
};
use super::remote::folder_id_of;
use ottla_base::common::{BrokerId, LeaderEpoch, TopicId};
use ottla_base::machine::Position;
use ottla_protocol::records::metadata as records;
use records::MetadataRecord;

/// The value of `PartitionChangeRecord.Leader` that keeps the current leader.
const LEADER_UNCHANGED: i32 = -2;
/// The leader id of a partition that has no leader.
pub(super) const NO_LEADER: i32 = -1;

impl Image {
    /// Applies the record at `position` of the metadata log and advances `end_offset`. Takes O(log
    /// n).
    pub fn apply(&mut self, record: &MetadataRecord, position: Position) {
        ottla_base::invariant!(
            position.0 >= self.end_offset,
            "{position:?} is before {}",
            self.end_offset
        );
        self.apply_record(record);
        self.end_offset = position.0 + 1;
    }

    /// Applies a record without advancing `end_offset`. Snapshot records have no offsets.
    pub fn apply_record(&mut self, record: &MetadataRecord) {
        match record {
            MetadataRecord::RegisterBroker(record) => self.register_broker(record),
            MetadataRecord::UnregisterBroker(record) => {
                // The lookup asserts that the broker is registered with this epoch.
                self.broker_mut(record.broker_id, record.broker_epoch);
                self.brokers.remove(&BrokerId(record.broker_id));
            }
            MetadataRecord::FenceBroker(record) => {
                self.broker_mut(record.id, record.epoch).is_fenced = true;
            }
            MetadataRecord::UnfenceBroker(record) => {
                self.broker_mut(record.id, record.epoch).is_fenced = false;
            }
            MetadataRecord::BrokerRegistrationChange(record) => self.change_registration(record),
            MetadataRecord::RegisterController(record) => self.register_controller(record),
            MetadataRecord::UnregisterController(record) => {
                self.controllers.remove(&BrokerId(record.controller_id));
            }
            MetadataRecord::Topic(record) => self.add_topic(record),
            MetadataRecord::RemoveTopic(record) => self.remove_topic(TopicId(record.topic_id)),
            MetadataRecord::Partition(record) => {
                let partition = Arc::new(partition_from_record(record));
                let topic = self.topic_mut(record.topic_id, record.partition_id);
                topic.partitions.insert(record.partition_id, partition);
            }
            MetadataRecord::PartitionChange(record) => {
                let topic = self.topic_mut(record.topic_id, record.partition_id);
                let partition = topic.partitions.get_mut(&record.partition_id);
                ottla_base::invariant!(
                    partition.is_some(),
                    "{record:?} is for an unknown partition"
                );
                if let Some(partition) = partition {
                    apply_partition_change(Arc::make_mut(partition), record);
                }
            }
            MetadataRecord::Config(record) => self.apply_config(record),
            MetadataRecord::FeatureLevel(record) => {
                match record.feature_level {
                    0 => self.features.remove(&record.name),
                    level => self.features.insert(record.name.clone(), level),
                };
            }
            MetadataRecord::ProducerIds(record) => {
                let skipped = max_by_key(record.skipped, self.skipped_producer_ids(), |it| it.end);
                self.producer_ids = Some(record.clone().with_skipped(skipped));
                self.forget_deletions_if_recovered(record);
            }
            MetadataRecord::RemoteState(record) => self.remote.apply(record),
            MetadataRecord::NoOp(record) => {
                record.deleted_topic_ids.iter().for_each(|id| self.note_deletion(TopicId(*id)));
            }
            MetadataRecord::ClearElr(record) => self.clear_elr(&record.topic_name),
            MetadataRecord::AccessControlEntry(_)
            | MetadataRecord::RemoveAccessControlEntry(_)
            | MetadataRecord::UserScramCredential(_)
            | MetadataRecord::RemoveUserScramCredential(_)
            | MetadataRecord::DelegationToken(_)
            | MetadataRecord::RemoveDelegationToken(_)
            | MetadataRecord::ClientQuota(_) => {
                let is_applied = self.security.apply(record).is_some();
                ottla_base::invariant!(is_applied, "{record:?} has a value without a meaning");
            }
        }
    }

    fn register_broker(&mut self, record: &records::RegisterBrokerRecord) {
        let id = BrokerId(record.broker_id);
        let broker = BrokerRegistration {
            id,
            epoch: record.broker_epoch,
            incarnation_id: record.incarnation_id,
            endpoints: record.end_points.clone(),
            features: record.features.iter().map(to_feature_range).collect(),
            rack: record.rack.clone(),
            is_fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            log_dirs: record.log_dirs.clone(),
            cordoned_log_dirs: record.cordoned_log_dirs.clone(),
        };
        self.brokers.insert(id, Arc::new(broker));
    }

    fn register_controller(&mut self, record: &records::RegisterControllerRecord) {
        let id = BrokerId(record.controller_id);
        let controller = ControllerRegistration {
            id,
            incarnation_id: record.incarnation_id,
            endpoints: record.end_points.clone(),
            features: record.features.iter().map(to_feature_range).collect(),
        };
        self.controllers.insert(id, Arc::new(controller));
    }

    fn change_registration(&mut self, record: &records::BrokerRegistrationChangeRecord) {
        let broker = self.broker_mut(record.broker_id, record.broker_epoch);
        match record.fenced {
            0 => {}
            change => broker.is_fenced = change > 0,
        }
        if record.in_controlled_shutdown != 0 {
            broker.in_controlled_shutdown = record.in_controlled_shutdown > 0;
        }
        if !record.log_dirs.is_empty() {
            broker.log_dirs.clone_from(&record.log_dirs);
        }
        if record.cordoned_log_dirs.is_some() {
            broker.cordoned_log_dirs.clone_from(&record.cordoned_log_dirs);
        }
    }

    fn add_topic(&mut self, record: &records::TopicRecord) {
        let id = TopicId(record.topic_id);
        let name: Arc<str> = record.name.clone();
        ottla_base::invariant!(
            !self.topics.ids_by_name.contains_key(&name),
            "topic {name} is created twice"
        );
        ottla_base::invariant!(
            !self.topics.by_id.contains_key(&id),
            "topic id {id} is already in use"
        );
        let folder_id = folder_id_of(record);
        let topic =
            TopicImage { name: name.clone(), id, folder_id, partitions: Default::default() };
        self.topics.ids_by_name.insert(name, id);
        self.topics.by_id.insert(id, Arc::new(topic));
        self.remote.deleted_topics.remove(&folder_id);
    }

    /// Removes a topic together with its partitions and configs.
    fn remove_topic(&mut self, id: TopicId) {
        let topic = self.topics.by_id.remove(&id);
        ottla_base::invariant!(topic.is_some(), "cannot remove unknown topic {id}");
        let Some(topic) = topic else { return };
        self.topics.ids_by_name.remove(&topic.name);
        self.note_deletion(id);
        self.configs.remove(&ConfigResource::topic(topic.name.clone()));
        if self.remote.generation > 0 {
            self.remote.deleted_topics.insert(topic.folder_id);
        }
    }

    fn apply_config(&mut self, record: &records::ConfigRecord) {
        let kind = ConfigResourceType::from_number(record.resource_type);
        ottla_base::invariant!(kind.is_some(), "unknown kind of resource {}", record.resource_type);
        let Some(kind) = kind else { return };
        let resource = ConfigResource { kind, name: record.resource_name.clone() };
        if *record.name == *MIN_ISR_KEY && resource == ConfigResource::all_brokers() {
            self.min_isr_origin = MinIsrOrigin::from_number(record.origin);
        }
        // With a second reference to the map, each record would copy all of its keys.
        let mut configs = self.configs.remove(&resource).unwrap_or_default();
        let entries = Arc::make_mut(&mut configs);
        match &record.value {
            Some(value) => entries.insert(record.name.to_string(), value.to_string()),
            None => entries.remove(&*record.name),
        };
        if !configs.is_empty() {
            self.configs.insert(resource, configs);
        }
    }

    /// Clears the ELR and the last known ELR of `topic`, or of all topics if the name is empty.
    /// Unlike in Kafka, a partition without an ISR keeps them: it commits nothing, and they are all
    /// that tells which replicas have its records.
    fn clear_elr(&mut self, topic: &str) {
        let topic_ids: Vec<TopicId> = match topic {
            "" => self.topics.ids_by_name.values().copied().collect(),
            name => self.topics.ids_by_name.get(name).copied().into_iter().collect(),
        };
        let has_elr = |(index, partition): (&i32, &Arc<PartitionRegistration>)| {
            let has_any = !partition.elr.is_empty() || !partition.last_known_elr.is_empty();
            (has_any && !partition.isr.is_empty()).then_some(*index)
        };
        for id in topic_ids {
            let Some(topic) = self.topics.by_id.get(&id) else { continue };
            let indexes: Vec<i32> = topic.partitions.iter().filter_map(has_elr).collect();
            for index in indexes {
                let partition = self.topic_mut(id.0, index).partitions.get_mut(&index);
                if let Some(partition) = partition.map(Arc::make_mut) {
                    partition.elr.clear();
                    partition.last_known_elr.clear();
                }
            }
        }
    }

    fn broker_mut(&mut self, id: i32, epoch: i64) -> &mut BrokerRegistration {
        match self.brokers.get_mut(&BrokerId(id)) {
            Some(broker) if broker.epoch == epoch => Arc::make_mut(broker),
            registration => ottla_base::common::broken_invariant(
                concat!(file!(), ":", line!()),
                "a record names a registered broker",
                &format!("broker {id} with epoch {epoch}, found {registration:?}"),
            ),
        }
    }

    fn topic_mut(&mut self, id: Uuid, partition: i32) -> &mut TopicImage {
        match self.topics.by_id.get_mut(&TopicId(id)) {
            Some(topic) => Arc::make_mut(topic),
            None => ottla_base::common::broken_invariant(
                concat!(file!(), ":", line!()),
                "a record names a known topic",
                &format!("partition {partition} of topic id {}", TopicId(id)),
            ),
        }
    }
}

fn to_feature_range(feature: &records::NodeFeature) -> FeatureRange {
    let (min, max) = (feature.min_supported_version, feature.max_supported_version);
    FeatureRange { name: feature.name.clone(), min, max }
}

fn partition_from_record(record: &records::PartitionRecord) -> PartitionRegistration {
    let mut partition = PartitionRegistration {
        replicas: to_broker_ids(&record.replicas),
        isr: to_broker_ids(&record.isr),
        removing_replicas: to_broker_ids(&record.removing_replicas),
        adding_replicas: to_broker_ids(&record.adding_replicas),
        leader: to_leader_id(record.leader),
        leader_epoch: LeaderEpoch(record.leader_epoch),
        partition_epoch: record.partition_epoch,
        is_recovering: record.leader_recovery_state == 1,
        directories: record.directories.clone(),
        elr: to_broker_ids(record.eligible_leader_replicas.as_deref().unwrap_or_default()),
        last_known_elr: to_broker_ids(record.last_known_elr.as_deref().unwrap_or_default()),
        mirror: record.mirror.first().cloned().map(Arc::new),
        restore_point: record.restore_point.first().copied().map(Arc::new),
        wanted_replicas: record.wanted_replicas,
        awaits_second_replica: record.awaits_second_replica,
        first_epoch: LeaderEpoch(record.first_epoch),
        successors: to_broker_ids(&record.successors),
    };
    // Version 0 records have no directories.
    partition.directories.resize(partition.replicas.len(), Uuid::nil());
    partition
}

/// Every change bumps the partition epoch. A change that names a leader, even the current one, also
/// bumps the leader epoch.
fn apply_partition_change(
    partition: &mut PartitionRegistration,
    record: &records::PartitionChangeRecord,
) {
    let set = |field: &mut Vec<BrokerId>, new: &Option<Vec<i32>>| {
        if let Some(new) = new {
            *field = to_broker_ids(new);
        }
    };
    if record.leader != LEADER_UNCHANGED {
        partition.leader = to_leader_id(record.leader);
        partition.leader_epoch = LeaderEpoch(partition.leader_epoch.0 + 1);
    }
    set(&mut partition.isr, &record.isr);
    set(&mut partition.replicas, &record.replicas);
    set(&mut partition.removing_replicas, &record.removing_replicas);
    set(&mut partition.adding_replicas, &record.adding_replicas);
    set(&mut partition.elr, &record.eligible_leader_replicas);
    set(&mut partition.last_known_elr, &record.last_known_elr);
    if let Some(directories) = &record.directories {
        partition.directories.clone_from(directories);
    }
    partition.directories.resize(partition.replicas.len(), Uuid::nil());
    if record.leader_recovery_state != -1 {
        partition.is_recovering = record.leader_recovery_state == 1;
    }
    if record.wanted_replicas != -1 {
        partition.wanted_replicas = record.wanted_replicas;
    }
    partition.awaits_second_replica &= partition.isr.len() < 2;
    partition.successors = to_broker_ids(&record.successors);
    partition.partition_epoch += 1;
}

fn to_leader_id(id: i32) -> Option<BrokerId> {
    (id != NO_LEADER).then_some(BrokerId(id))
}

fn to_broker_ids(numbers: &[i32]) -> Vec<BrokerId> {
    numbers.iter().copied().map(BrokerId).collect()
}

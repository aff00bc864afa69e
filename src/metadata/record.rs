//! Converts an image to snapshot records.

use super::apply::NO_LEADER;
use super::defaults::{MIN_ISR_KEY, MinIsrOrigin};
use super::image::{
    BrokerRegistration, ConfigResource, ControllerRegistration, FeatureRange, Image,
    PartitionRegistration, TopicImage,
};
use ottla_base::common::BrokerId;
use ottla_protocol::records::metadata as records;
use records::MetadataRecord;

/// This feature's record comes first because it determines the versions of the other records.
const METADATA_VERSION: &str = "metadata.version";

impl Image {
    /// Returns records that rebuild this image, except for `end_offset`, from an empty one. The
    /// order is features (`metadata.version` first), brokers, controllers, topics with their
    /// partitions, configs, deleted topics, producer ids, [`Self::security_records`], the remote state.
    pub fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let level = |(name, level): (&std::sync::Arc<str>, i16)| {
            MetadataRecord::FeatureLevel(records::FeatureLevelRecord {
                name: name.clone(),
                feature_level: level,
            })
        };
        let first = self.features().filter(|(name, _)| ***name == *METADATA_VERSION).map(level);
        let others = self.features().filter(|(name, _)| ***name != *METADATA_VERSION).map(level);
        let brokers =
            self.brokers().map(|broker| MetadataRecord::RegisterBroker(broker.to_record()));
        let nodes = brokers.chain(self.controllers().map(|node| node.to_record().into()));
        let topics = self.topics().iter().flat_map(|topic| topic.to_records());
        let configs = self.all_configs().flat_map(move |(resource, entries)| {
            entries.iter().map(move |(name, value)| {
                let has_origin = name == MIN_ISR_KEY && *resource == ConfigResource::all_brokers();
                let origin = if has_origin { self.min_isr_origin } else { MinIsrOrigin::Unknown };
                MetadataRecord::Config(records::ConfigRecord {
                    resource_type: resource.kind as i8,
                    resource_name: resource.name.clone(),
                    name: name.as_str().into(),
                    value: Some(value.as_str().into()),
                    origin: origin as i8,
                })
            })
        });
        let producer_ids = self.producer_ids.clone().map(MetadataRecord::ProducerIds);
        let records = first.chain(others).chain(nodes).chain(topics).chain(configs);
        // In the other order, the record of a recovery would end the deletions since.
        let records = records.chain(producer_ids).chain(self.deletion_records());
        records.chain(self.security_records()).chain(self.remote.to_records())
    }
}

impl BrokerRegistration {
    /// A registration record that includes all later changes.
    pub fn to_record(&self) -> records::RegisterBrokerRecord {
        records::RegisterBrokerRecord {
            broker_id: self.id.0,
            is_migrating_zk_broker: false,
            incarnation_id: self.incarnation_id,
            broker_epoch: self.epoch,
            end_points: self.endpoints.clone(),
            features: self.features.iter().map(to_node_feature).collect(),
            rack: self.rack.clone(),
            fenced: self.is_fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            log_dirs: self.log_dirs.clone(),
            cordoned_log_dirs: self.cordoned_log_dirs.clone(),
        }
    }
}

impl ControllerRegistration {
    pub fn to_record(&self) -> records::RegisterControllerRecord {
        records::RegisterControllerRecord {
            controller_id: self.id.0,
            incarnation_id: self.incarnation_id,
            zk_migration_ready: false,
            end_points: self.endpoints.clone(),
            features: self.features.iter().map(to_node_feature).collect(),
        }
    }
}

impl TopicImage {
    /// The topic's record, followed by its partitions' records in index order.
    pub fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let folder_id =
            if self.folder_id == self.id { uuid::Uuid::nil() } else { self.folder_id.0 };
        let topic =
            records::TopicRecord { name: self.name.clone(), topic_id: self.id.0, folder_id };
        let partition = |(index, partition): (&i32, &std::sync::Arc<PartitionRegistration>)| {
            MetadataRecord::Partition(partition.to_record(self.id.0, *index))
        };
        std::iter::once(MetadataRecord::Topic(topic)).chain(self.partitions.iter().map(partition))
    }
}

impl PartitionRegistration {
    /// The record that creates this partition as number `index` of the topic `topic_id`.
    pub fn to_record(&self, topic_id: uuid::Uuid, index: i32) -> records::PartitionRecord {
        let non_empty = |ids: &[BrokerId]| (!ids.is_empty()).then(|| to_raw_ids(ids));
        records::PartitionRecord {
            partition_id: index,
            topic_id,
            replicas: to_raw_ids(&self.replicas),
            isr: to_raw_ids(&self.isr),
            removing_replicas: to_raw_ids(&self.removing_replicas),
            adding_replicas: to_raw_ids(&self.adding_replicas),
            leader: self.leader.map_or(NO_LEADER, |id| id.0),
            leader_recovery_state: i8::from(self.is_recovering),
            leader_epoch: self.leader_epoch.0,
            partition_epoch: self.partition_epoch,
            directories: self.directories.clone(),
            eligible_leader_replicas: non_empty(&self.elr),
            last_known_elr: non_empty(&self.last_known_elr),
            mirror: Vec::from_iter(self.mirror.as_deref().cloned()),
            restore_point: Vec::from_iter(self.restore_point.as_deref().copied()),
            wanted_replicas: self.wanted_replicas,
            awaits_second_replica: self.awaits_second_replica,
            successors: to_raw_ids(&self.successors),
            first_epoch: self.first_epoch.0,
        }
    }
}

fn to_node_feature(range: &FeatureRange) -> records::NodeFeature {
    let FeatureRange { name, min, max } = range.clone();
    records::NodeFeature { name, min_supported_version: min, max_supported_version: max }
}

fn to_raw_ids(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}

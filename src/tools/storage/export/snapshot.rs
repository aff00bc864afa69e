//! The snapshot from which Kafka's controllers start.
//!
//! It names the voters (`kraft.version` 1) wherever it can. Kafka then starts both with
//! `controller.quorum.bootstrap.servers` and with `controller.quorum.voters`. It needs no
//! `quorum-state` file.

use super::inspection::StoppedCluster;
use crate::feature_levels::METADATA_VERSION;
use crate::storage::bootstrap::{dynamic_quorum_records, parse_endpoint, voter};
use crate::{ToolError, ToolResult};
use ottla_base::common::BrokerId;
use ottla_base::machine::Record;
use ottla_metadata::{AUTOMATIC_FEATURES, REMOTE_STORAGE_KEY, REPLICATION_FEATURE};
use ottla_protocol::records::control::{Endpoint, Voter};
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_quorum::{KafkaCheckpoint, ReplicaKey};

/// The levels of `metadata.version` from which Kafka keeps directory ids (3.7-IV2) and cordoned
/// directories (4.3-IV0). Ottla keeps both at any level, but Kafka fails on what it cannot write.
const DIRECTORIES_LEVEL_MIN: i16 = 17;
const CORDONS_LEVEL_MIN: i16 = 30;

pub struct KafkaSnapshot {
    pub file_name: String,
    pub content: Vec<u8>,
    /// If `false`, Kafka must find the voters in `controller.quorum.voters`.
    pub names_voters: bool,
}

impl KafkaSnapshot {
    pub fn new(cluster: &StoppedCluster<'_>, now_ms: i64) -> ToolResult<Self> {
        let image = &cluster.image;
        let level = image.feature_level(METADATA_VERSION);
        let records = image.to_records().filter_map(|record| adapt_for_kafka(record, level));
        let voters = voters(cluster);
        let control_records = voters.as_deref().map(dynamic_quorum_records).transpose();
        let checkpoint = KafkaCheckpoint {
            end_offset: image.end_offset,
            control_records: control_records.map_err(ToolError::message)?.unwrap_or_default(),
            records: records.map(|record| Record::encode(&record)).collect(),
        };
        let (file_name, content) = (checkpoint.file_name(), checkpoint.encode(now_ms));
        Ok(Self { file_name, content, names_voters: voters.is_some() })
    }
}

/// Returns `None` for a record that Kafka must not get.
fn adapt_for_kafka(mut record: MetadataRecord, level: i16) -> Option<MetadataRecord> {
    match &mut record {
        MetadataRecord::RegisterBroker(broker) => {
            // Kafka would make its broker wait until the session of an unfenced one has expired.
            broker.fenced = true;
            if level < DIRECTORIES_LEVEL_MIN {
                broker.log_dirs.clear();
            }
            if level < CORDONS_LEVEL_MIN {
                broker.cordoned_log_dirs = None;
            }
        }
        MetadataRecord::Topic(topic) => topic.folder_id = uuid::Uuid::nil(),
        MetadataRecord::Partition(partition) => {
            partition.mirror.clear();
            partition.restore_point.clear();
            if level < DIRECTORIES_LEVEL_MIN {
                partition.directories.clear();
            }
        }
        MetadataRecord::ProducerIds(ids) => ids.skipped = Default::default(),
        // Kafka cannot read Ottla's remote store.
        MetadataRecord::RemoteState(_) => return None,
        MetadataRecord::Config(config) if *config.name == *REMOTE_STORAGE_KEY => return None,
        // These describe Ottla's features. Kafka's controllers register when they start.
        MetadataRecord::RegisterController(_) => return None,
        MetadataRecord::FeatureLevel(feature)
            if *feature.name == *REPLICATION_FEATURE
                || AUTOMATIC_FEATURES.contains(&&*feature.name) =>
        {
            return None;
        }
        _ => {}
    }
    Some(record)
}

/// Returns `None` if the name of the controller listener is unknown, because no controller has
/// registered. None does below `metadata.version` 3.7-IV0.
fn voters(cluster: &StoppedCluster<'_>) -> Option<Vec<Voter>> {
    let voter_for = |key: &ReplicaKey| {
        let controller = cluster.controllers.iter().find(|it| it.log.owner == *key)?;
        Some(voter(key.node_id, controller.directory_id, endpoints(cluster, key)?))
    };
    cluster.newest_log().voters.iter().map(voter_for).collect()
}

fn endpoints(cluster: &StoppedCluster<'_>, key: &ReplicaKey) -> Option<Vec<Endpoint>> {
    let log = cluster.newest_log();
    if log.voters.len() == 1 {
        // A sole voter may have had no controller listener. Kafka's leader adds its own.
        return Some(Vec::new());
    }
    let Some(registration) = cluster.image.controller(BrokerId(key.node_id)) else {
        let listener = &cluster.image.controllers().find_map(|it| it.endpoints.first())?.name;
        return Some(vec![parse_endpoint(listener, log.members.get(key)?)?]);
    };
    let endpoint = |it: &ottla_metadata::Endpoint| Endpoint {
        name: it.name.clone(),
        host: it.host.clone(),
        port: it.port,
    };
    Some(registration.endpoints.iter().map(endpoint).collect())
}

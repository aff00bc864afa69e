//! Replays Kafka's metadata log into an image and checks that Ottla can serve the result.

use bytes::Bytes;

use super::voters::KafkaQuorum;
use super::{CLUSTER_ADVICE, ImportedMetadata};
use ottla_base::common::{BrokerId, Offset};
use ottla_controller::security::security_feature_record;
use ottla_controller::{FEATURES, FeatureLevels, METADATA_FEATURE};
use ottla_metadata::{ConfigResourceType, Image, is_understood};
use ottla_protocol::batch::{self, BatchHeader, compute_crc, records};
use ottla_protocol::records::metadata::{KafkaOnlyRecord, MetadataRecord};
use ottla_protocol::wire::DecodeError;

/// The topic config that moves old records to tiered storage.
const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";

/// The state built from the records replayed so far.
#[derive(Default)]
pub struct KafkaLogReplay {
    image: Image,
    pub quorum: KafkaQuorum,
    /// The buffered records of a metadata transaction that has not ended yet (KIP-868).
    open_transaction: Option<Vec<MetadataRecord>>,
}

impl KafkaLogReplay {
    /// Replays the valid batches at the start of `content` and returns their total size.
    ///
    /// `next_offset` is the next expected offset and is advanced. It is `None` for a snapshot,
    /// whose offsets are unrelated to the log's.
    pub fn replay_file(
        &mut self,
        content: &Bytes,
        mut next_offset: Option<&mut Offset>,
    ) -> Result<usize, String> {
        let mut valid_bytes = 0;
        let mut batches = batch::batches(content);
        while let Some(Ok((header, bytes))) = batches.next() {
            if compute_crc(&bytes) != header.crc {
                break;
            }
            valid_bytes += bytes.len();
            if let Some(next_offset) = &mut next_offset {
                if header.last_offset() < **next_offset {
                    continue;
                }
                if header.base_offset > **next_offset {
                    return Err(format!("offset {next_offset} is missing"));
                }
                **next_offset = header.next_offset();
            }
            self.replay_batch(&header, &bytes)?;
        }
        // A valid batch after a bad one means corruption rather than a torn tail. The bad batch's
        // length may itself be corrupt, so search at every byte.
        if (valid_bytes + 1..content.len()).any(|from| starts_with_valid_batch(&content[from..])) {
            return Err(format!("corrupt at byte {valid_bytes}"));
        }
        Ok(valid_bytes)
    }

    fn replay_batch(&mut self, header: &BatchHeader, bytes: &Bytes) -> Result<(), String> {
        for record in records(bytes) {
            let record = record.map_err(|error| error.to_string())?;
            let value = record.value.unwrap_or_default();
            if header.is_control() {
                let applied = self.quorum.apply(&record.key.unwrap_or_default(), value);
                applied.map_err(|error| error.to_string())?;
            } else {
                self.replay_record(&value)?;
            }
        }
        Ok(())
    }

    fn replay_record(&mut self, value: &[u8]) -> Result<(), String> {
        let record = match MetadataRecord::decode(value) {
            Ok(record) => record,
            Err(DecodeError::UnknownKind { .. }) => {
                // If this fails too, its error names the type that neither enum knows.
                let record = KafkaOnlyRecord::decode(value).map_err(|error| error.to_string())?;
                self.replay_kafka_only(&record);
                return Ok(());
            }
            Err(error) => return Err(error.to_string()),
        };
        if !is_understood(&record) {
            return Err(format!("this version does not understand {record:?}"));
        }
        match &mut self.open_transaction {
            Some(open) => open.push(record),
            None => self.image.apply_record(&record),
        }
        Ok(())
    }

    fn replay_kafka_only(&mut self, record: &KafkaOnlyRecord) {
        match record {
            KafkaOnlyRecord::BeginTransaction(_) => self.open_transaction = Some(Vec::new()),
            KafkaOnlyRecord::AbortTransaction(_) => self.open_transaction = None,
            KafkaOnlyRecord::EndTransaction(_) => {
                let committed = self.open_transaction.take().unwrap_or_default();
                committed.iter().for_each(|record| self.image.apply_record(record));
            }
            // Metadata that was migrated from ZooKeeper is in ordinary records.
            KafkaOnlyRecord::ZkMigrationState(_) => {}
        }
    }

    /// Whether no feature level and no broker has been recorded yet.
    pub fn is_empty(&self) -> bool {
        self.image.features().next().is_none() && self.image.brokers().next().is_none()
    }

    /// Whether Kafka has run on this log, as opposed to only formatting it.
    pub fn is_used(&self) -> bool {
        self.quorum.has_had_leader || self.has_brokers_or_topics()
    }

    fn has_brokers_or_topics(&self) -> bool {
        self.image.brokers().next().is_some() || !self.image.topics().is_empty()
    }

    /// Describes how the log shows that Kafka ran on other nodes than `node_id`, if it did.
    fn describe_other_nodes(&self, node_id: BrokerId) -> Option<String> {
        let other_broker = self.image.brokers().find(|broker| broker.id != node_id);
        let other_voters = self.quorum.describe_other_voters(node_id).filter(|_| self.is_used());
        other_voters.or_else(|| {
            Some(format!("its cluster has other brokers, such as {}", other_broker?.id))
        })
    }

    /// Converts the replayed state into Ottla's initial metadata, or explains why it cannot.
    pub fn into_imported(self, node_id: BrokerId) -> Result<ImportedMetadata, String> {
        if let Some(other_nodes) = self.describe_other_nodes(node_id) {
            return Err(format!("{other_nodes}; {CLUSTER_ADVICE}"));
        }
        let levels = self.supported_feature_levels()?;
        if levels.contains_key(METADATA_FEATURE) && !self.has_brokers_or_topics() {
            let voters = self.quorum.into_initial_voters();
            let credentials = self.image.security_records().collect();
            return Ok(ImportedMetadata::Formatted { levels, voters, credentials });
        }
        if self.image.broker(node_id).is_none() {
            return Err(format!("no broker {node_id} is registered; {CLUSTER_ADVICE}"));
        }
        self.check_configs()?;
        self.warn_about_unsupported_features(&levels);
        let is_supported = |record: &MetadataRecord| match record {
            MetadataRecord::FeatureLevel(record) => levels.contains_key(&*record.name),
            // A controller registers anew when it starts, if it has to.
            MetadataRecord::RegisterController(_) => false,
            _ => true,
        };
        let mut records: Vec<_> = self.image.to_records().filter(is_supported).collect();
        if self.image.security_records().next().is_some() {
            let features =
                records.iter().take_while(|it| matches!(it, MetadataRecord::FeatureLevel(_)));
            records.insert(features.count(), security_feature_record());
        }
        Ok(ImportedMetadata::Cluster(records))
    }

    /// Rejects configs that enable unsupported functionality, since ignoring them would lose data.
    fn check_configs(&self) -> Result<(), String> {
        for (resource, configs) in self.image.all_configs() {
            let name = &resource.name;
            let is_remote = configs
                .get(REMOTE_STORAGE_ENABLE)
                .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
            if resource.kind == ConfigResourceType::Topic && is_remote {
                return Err(format!(
                    "topic `{name}` has `{REMOTE_STORAGE_ENABLE}`, but remote storage is not \
                     supported"
                ));
            }
        }
        Ok(())
    }

    /// Returns the levels of the features that Ottla knows. Fails if one is out of range.
    fn supported_feature_levels(&self) -> Result<FeatureLevels, String> {
        let mut levels = FeatureLevels::new();
        for (name, level) in self.image.features() {
            match FEATURES.iter().find(|feature| *feature.name == **name) {
                Some(feature) if (feature.min..=feature.max).contains(&level) => {
                    levels.insert(feature.name, level);
                }
                Some(feature) => {
                    let min = feature.min;
                    let max = feature.max;
                    return Err(format!(
                        "its {name} is {level}; only {min} to {max} are supported"
                    ));
                }
                None => {}
            }
        }
        Ok(levels)
    }

    /// Warns about dropped features. This matters only for a cluster that has run and may have used
    /// them, since formatting enables them by default.
    fn warn_about_unsupported_features(&self, supported: &FeatureLevels) {
        let unsupported =
            self.image.features().filter(|(name, _)| !supported.contains_key(&name[..]));
        let descriptions: Vec<_> =
            unsupported.map(|(name, level)| format!("{name}={level}")).collect();
        if !descriptions.is_empty() {
            tracing::warn!(
                features = descriptions.join(","),
                "ignoring Kafka features that are not supported"
            );
        }
    }
}

fn starts_with_valid_batch(bytes: &[u8]) -> bool {
    BatchHeader::parse(bytes).is_ok_and(|header| {
        bytes.get(..header.size_bytes()).is_some_and(|batch| compute_crc(batch) == header.crc)
    })
}

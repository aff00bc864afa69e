//! The records of Kafka's metadata log, and what they come to.

use bytes::Bytes;

use super::ImportedMetadata;
use super::others::UnsupportedMetadata;
use crate::common::{BrokerId, Offset, varint};
use crate::controller::{FEATURES, FeatureLevels, METADATA_FEATURE};
use crate::metadata::{ConfigResourceType, Image};
use crate::protocol::batch::{self, BatchHeader, compute_crc, records};
use crate::protocol::records::control::{KRAFT_VOTERS, LEADER_CHANGE, control_type};
use crate::protocol::records::metadata::{KafkaOnlyRecord, MetadataRecord};
use crate::protocol::wire::DecodeError;

/// The setting of a topic whose old records are elsewhere.
const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";

/// What the log has said so far.
#[derive(Default)]
pub struct KafkaLogReplay {
    image: Image,
    unsupported: UnsupportedMetadata,
    /// Those of a transaction that is not over.
    open_transaction: Option<Vec<KafkaLogRecord>>,
    /// When the newest batch was written, in milliseconds since the Unix epoch.
    last_timestamp_ms: i64,
}

enum KafkaLogRecord {
    Supported(MetadataRecord),
    KafkaOnly(KafkaOnlyRecord),
}

impl KafkaLogReplay {
    /// Takes in the whole batches at the front of `content`; returns how many bytes they are.
    /// - `next`: the next offset to take; `None` for a snapshot, whose offsets mean nothing.
    pub fn replay_file(
        &mut self,
        content: &Bytes,
        mut next: Option<&mut Offset>,
        node: BrokerId,
    ) -> Result<usize, String> {
        let mut at = 0;
        let mut batches = batch::batches(content);
        while let Some(Ok((header, bytes))) = batches.next() {
            if compute_crc(&bytes) != header.crc {
                break;
            }
            at += bytes.len();
            self.last_timestamp_ms = self.last_timestamp_ms.max(header.max_timestamp);
            if let Some(next) = &mut next {
                if header.last_offset() < **next {
                    continue;
                }
                if header.base_offset > **next {
                    return Err(format!("offset {next} is missing"));
                }
                **next = header.next_offset();
            }
            self.replay_batch(&header, &bytes, node)?;
        }
        // What stands behind a bad batch was written after it, so that is no torn end. The bad
        // one's length may be what is damaged: the next one is looked for at every byte.
        if (at + 1..content.len()).any(|from| starts_with_valid_batch(&content[from..])) {
            return Err(format!("damaged at byte {at}"));
        }
        Ok(at)
    }

    fn replay_batch(
        &mut self,
        header: &BatchHeader,
        bytes: &Bytes,
        node: BrokerId,
    ) -> Result<(), String> {
        for record in records(bytes) {
            let record = record.map_err(|error| error.to_string())?;
            let value = record.value.unwrap_or_default();
            if header.is_control() {
                check_voters(&record.key.unwrap_or_default(), &value, node)?;
            } else {
                self.replay_record(&value)?;
            }
        }
        Ok(())
    }

    fn replay_record(&mut self, value: &[u8]) -> Result<(), String> {
        let record = match MetadataRecord::decode(value) {
            Ok(record) => KafkaLogRecord::Supported(record),
            // The error of the second look names a type that neither knows.
            Err(DecodeError::UnknownKind { .. }) => KafkaLogRecord::KafkaOnly(
                KafkaOnlyRecord::decode(value).map_err(|error| error.to_string())?,
            ),
            Err(error) => return Err(error.to_string()),
        };
        match (&record, &mut self.open_transaction) {
            (KafkaLogRecord::KafkaOnly(KafkaOnlyRecord::BeginTransaction(_)), _) => {
                self.open_transaction = Some(Vec::new())
            }
            (KafkaLogRecord::KafkaOnly(KafkaOnlyRecord::AbortTransaction(_)), _) => {
                self.open_transaction = None
            }
            (KafkaLogRecord::KafkaOnly(KafkaOnlyRecord::EndTransaction(_)), open) => {
                let ended = open.take().unwrap_or_default();
                ended.iter().for_each(|record| self.apply(record));
            }
            (_, Some(open)) => open.push(record),
            (_, None) => self.apply(&record),
        }
        Ok(())
    }

    fn apply(&mut self, record: &KafkaLogRecord) {
        match record {
            KafkaLogRecord::Supported(record) => self.image.apply_record(record),
            KafkaLogRecord::KafkaOnly(record) => self.unsupported.apply(record),
        }
    }

    /// Whether no cluster has begun yet.
    pub fn is_empty(&self) -> bool {
        self.image.features().next().is_none() && self.image.brokers().next().is_none()
    }

    /// What a log of Ottla's begins with.
    pub fn into_imported(self, node: BrokerId) -> Result<ImportedMetadata, String> {
        if let Some(others) = self.unsupported.describe_active(self.last_timestamp_ms) {
            return Err(format!("it has {others}, which this version does not know"));
        }
        let levels = self.supported_feature_levels()?;
        let is_formatted = levels.contains_key(METADATA_FEATURE);
        if is_formatted && self.image.brokers().next().is_none() && self.image.topics().is_empty() {
            return Ok(ImportedMetadata::Formatted(levels));
        }
        if self.image.broker(node).is_none() {
            return Err(format!("no broker {node} is registered in it: it is a controller's"));
        }
        if let Some(other) = self.image.brokers().find(|broker| broker.id != node) {
            return Err(format!("it is of a cluster with other brokers, {} is one", other.id));
        }
        self.check_configs()?;
        self.warn_about_unsupported_features(&levels);
        let served = |record: &MetadataRecord| match record {
            MetadataRecord::FeatureLevel(record) => levels.contains_key(&*record.name),
            _ => true,
        };
        Ok(ImportedMetadata::Cluster(self.image.to_records().filter(served).collect()))
    }

    /// Settings that ask for what is not served: going on without it would lose something.
    fn check_configs(&self) -> Result<(), String> {
        for (resource, own) in self.image.all_configs() {
            let name = &resource.name;
            if resource.kind == ConfigResourceType::ClientMetrics {
                return Err(format!("it has client metrics `{name}`, unknown to this version"));
            }
            let is_remote = own
                .get(REMOTE_STORAGE_ENABLE)
                .is_some_and(|on| on.trim().eq_ignore_ascii_case("true"));
            if resource.kind == ConfigResourceType::Topic && is_remote {
                return Err(format!(
                    "topic `{name}` has `{REMOTE_STORAGE_ENABLE}`, and this version reads no remote storage"
                ));
            }
        }
        Ok(())
    }

    /// Levels of the features that are served; the others are left out.
    fn supported_feature_levels(&self) -> Result<FeatureLevels, String> {
        let mut levels = FeatureLevels::new();
        for (name, level) in self.image.features() {
            match FEATURES.iter().find(|feature| *feature.name == **name) {
                Some(feature) if (feature.min..=feature.max).contains(&level) => {
                    levels.insert(feature.name, level);
                }
                Some(feature) => {
                    let (min, max) = (feature.min, feature.max);
                    return Err(format!("its {name} is {level}, {min} to {max} can be served"));
                }
                None => {}
            }
        }
        Ok(levels)
    }

    /// Only a cluster that has run can have used them; formatting turns them on without being asked.
    fn warn_about_unsupported_features(&self, served: &FeatureLevels) {
        let others = self.image.features().filter(|(name, _)| !served.contains_key(&name[..]));
        let left: Vec<_> = others.map(|(name, level)| format!("{name}={level}")).collect();
        if !left.is_empty() {
            tracing::warn!(
                features = left.join(","),
                "features of Kafka are not served and left out"
            );
        }
    }
}

fn starts_with_valid_batch(bytes: &[u8]) -> bool {
    BatchHeader::parse(bytes).is_ok_and(|header| {
        bytes.get(..header.size_bytes()).is_some_and(|batch| compute_crc(batch) == header.crc)
    })
}

/// This node alone may have voted. Both records begin with a version and, the first one, with the
/// leader; then come the voters, each beginning with its id.
fn check_voters(key: &[u8], value: &[u8], node: BrokerId) -> Result<(), String> {
    let skipped = match control_type(key) {
        Some(LEADER_CHANGE) => 6,
        Some(KRAFT_VOTERS) => 2,
        _ => return Ok(()),
    };
    let mut rest = value.get(skipped..).unwrap_or_default();
    let count = varint::read_u32(&mut rest).unwrap_or_default();
    let first = rest.first_chunk().map(|id| i32::from_be_bytes(*id));
    match (count, first) {
        // Compact: one more than there are.
        (2, Some(id)) if id == node.0 => Ok(()),
        (2, Some(id)) => Err(format!("its only controller is node {id}, this is node {node}")),
        (count, _) => {
            let voters = count.saturating_sub(1);
            Err(format!("its quorum has {voters} controllers; a cluster cannot be taken over"))
        }
    }
}

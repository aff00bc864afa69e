//! The supported features, and the first records of a new cluster's metadata log.

use std::collections::BTreeMap;

use super::min_isr;
use super::request::RegisterBrokerParams;
use super::security::security_feature_record;
use ottla_base::common::{IntoBTree, Offset};
use ottla_base::machine::{AppendMode, JournalBatch, Record};
use ottla_config::BrokerConfig;
use ottla_metadata::{
    BACKUP_FEATURE, BrokerRegistration, FeatureRange, MIRROR_FEATURE, MinIsrOrigin,
    RELEASE_FEATURE, REMOTE_FEATURE, REPLICATION_FEATURE, SECURITY_FEATURE, STREAMS_FEATURE,
    StatedSetting, THROWAWAY_FEATURE, TXN_FEATURE,
};
use ottla_protocol::records::metadata::{FeatureLevelRecord, MetadataRecord};

/// A feature of Kafka 4.4 that this version supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SupportedFeature {
    pub name: &'static str,
    /// The lowest supported level; `max` is the highest.
    pub min: i16,
    pub max: i16,
    /// The level that a new cluster finalizes. Level 0 writes no record.
    pub default_level: i16,
}

impl SupportedFeature {
    pub fn range(&self) -> FeatureRange {
        FeatureRange { name: self.name.into(), min: self.min, max: self.max }
    }
}

pub const METADATA_FEATURE: &str = "metadata.version";
pub const ELR_FEATURE: &str = "eligible.leader.replicas.version";
pub const GROUP_FEATURE: &str = "group.version";
/// Level 1 has share groups, and level 2 their dead letters.
pub const SHARE_FEATURE: &str = "share.version";
/// Level 1 tells tools that the voters can be changed. Ottla's quorum can always do that, so the
/// level has no effect and is an ordinary record, whereas Kafka keeps it in a control record.
pub const KRAFT_FEATURE: &str = "kraft.version";
/// The bucket's latest format.
pub(super) const REMOTE_LEVEL_MAX: i16 = 2;

/// The features that this version knows and that a new cluster finalizes. `metadata.version`
/// comes first because it determines how later records are read. The default levels are those of
/// Kafka 4.4.0. Replication is finalized when the second broker registers, and the last three when
/// they are first needed.
pub const FEATURES: &[SupportedFeature] = &[
    SupportedFeature { name: METADATA_FEATURE, min: 7, max: 33, default_level: 33 },
    SupportedFeature { name: ELR_FEATURE, min: 0, max: 1, default_level: 1 },
    SupportedFeature { name: GROUP_FEATURE, min: 0, max: 1, default_level: 1 },
    SupportedFeature { name: KRAFT_FEATURE, min: 0, max: 1, default_level: 0 },
    SupportedFeature { name: SHARE_FEATURE, min: 0, max: 2, default_level: 2 },
    SupportedFeature { name: STREAMS_FEATURE, min: 0, max: 1, default_level: 1 },
    SupportedFeature { name: TXN_FEATURE, min: 0, max: 2, default_level: 2 },
    SupportedFeature { name: REPLICATION_FEATURE, min: 0, max: 1, default_level: 0 },
    SupportedFeature { name: SECURITY_FEATURE, min: 0, max: 1, default_level: 0 },
    SupportedFeature { name: MIRROR_FEATURE, min: 0, max: 1, default_level: 0 },
    SupportedFeature { name: REMOTE_FEATURE, min: 0, max: REMOTE_LEVEL_MAX, default_level: 0 },
];

/// The features that a node with `config` registers with.
pub fn supported_features(config: &BrokerConfig) -> Vec<FeatureRange> {
    let usable =
        FEATURES.iter().filter(|it| it.name != REMOTE_FEATURE || config.remote.url.is_some());
    let without_level = |name: &str| FeatureRange { name: name.into(), min: 0, max: 0 };
    let mut features: Vec<_> = usable.map(SupportedFeature::range).collect();
    features.push(without_level(RELEASE_FEATURE));
    if config.remote.backup {
        features.push(without_level(BACKUP_FEATURE));
    }
    if config.throwaway().is_some() {
        features.push(without_level(THROWAWAY_FEATURE));
    }
    let factor = config.own_replication_factor();
    features.extend(factor.map(|it| StatedSetting::ReplicationFactor.to_feature(it)));
    features.extend(config.own_min_isr().map(|it| StatedSetting::MinIsr.to_feature(it)));
    features
}

/// Finalized levels, keyed by the names in [`FEATURES`]. A missing feature is at level 0.
pub type FeatureLevels = BTreeMap<&'static str, i16>;

/// The levels of a new cluster whose storage was not formatted with others.
pub fn default_feature_levels() -> FeatureLevels {
    FEATURES.iter().map(|feature| (feature.name, feature.default_level)).into_btree_map()
}

/// Returns the first records of a new cluster, starting at offset 0.
/// - `broker`: the founder's own broker, if it is the whole cluster. The last record registers it,
///   already unfenced.
/// - `min_insync_replicas`: the static value. With eligible leader replicas (KIP-966) all brokers
///   must agree on it, so it becomes the cluster-wide dynamic default, as in Kafka.
/// - `credentials`: the records of the SCRAM users that the storage was formatted with.
pub fn bootstrap(
    broker: Option<&RegisterBrokerParams>,
    min_insync_replicas: i32,
    levels: &FeatureLevels,
    credentials: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    let level =
        |feature: &SupportedFeature| levels.get(feature.name).copied().filter(|level| *level > 0);
    let record = |(feature, level): (&SupportedFeature, i16)| {
        FeatureLevelRecord { name: feature.name.into(), feature_level: level }.into()
    };
    let finalized = FEATURES.iter().filter_map(|feature| Some((feature, level(feature)?)));
    let mut records: Vec<MetadataRecord> = finalized.map(record).collect();
    if levels.get(ELR_FEATURE).is_some_and(|level| *level > 0) {
        records.push(min_isr::derived_record(min_insync_replicas, MinIsrOrigin::Files));
    }
    if !credentials.is_empty() {
        records.push(security_feature_record());
        records.extend_from_slice(credentials);
    }
    if let Some(broker) = broker {
        let registration = broker.to_registration(records.len() as Offset);
        records.push(BrokerRegistration { is_fenced: false, ..registration }.to_record().into());
    }
    records
}

/// Encodes `records` as one batch with the timestamp `now_ms` (milliseconds since the Unix epoch).
pub fn encode_metadata_batch(records: &[MetadataRecord], now_ms: i64) -> JournalBatch {
    JournalBatch {
        mode: AppendMode::Plain,
        records: records.iter().map(Record::encode).collect(),
        timestamp_ms: now_ms,
    }
}

//! The metadata that a restore writes, given the bucket's snapshot and what the cluster has already.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use uuid::Uuid;

use super::BucketError;
use super::rewind::UploadedEnds;
use crate::directories::metadata_dir::check_acls_are_enforced;
use crate::settings;
use ottla_base::common::{BrokerId, IntoBTree, TopicId, TopicName};
use ottla_config::{BrokerConfig, Moment};
use ottla_controller::{FEATURES, KRAFT_FEATURE, METADATA_FEATURE, skip_producer_ids};
use ottla_metadata::{
    ConfigResourceType, Image, MARK_KEYS, READ_ONLY_GENERATION, REMOTE_STORAGE_KEY, SCHEMA_ID_GAP,
    TopicImage, folder_id_of, is_internal_topic,
};
use ottla_protocol::records::metadata::{
    ConfigRecord, FeatureLevelRecord, MetadataRecord, RemoteStateRecord, RemoveTopicRecord,
    RestorePoint,
};
use ottla_remote::{Cleanup, Owner, is_about_access};

/// These fit in one record. The folders of further ones are reported as unknown.
const DELETED_TOPICS_MAX: usize = 10_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RestoreKind {
    /// The cluster is new, and gets everything.
    Rebuild,
    /// The cluster's own metadata has gone back in time. It gets the topics that it lacks.
    OlderDisks,
    /// `--open`
    Open,
}

pub(super) struct RestorePlan<'a> {
    pub kind: RestoreKind,
    pub config: &'a BrokerConfig,
    /// The cluster's metadata so far.
    pub current: &'a Image,
    /// What is to be written.
    pub target: Image,
    /// The time of the bucket's newest record, or 0.
    pub newest_ms: i64,
    /// The brokers for all replicas, unless these keep theirs.
    pub brokers: Option<Range<i32>>,
    pub ends: UploadedEnds,
    /// These are known once the bucket is taken over.
    pub kept_generations: Vec<i64>,
}

/// What an opened bucket's metadata has in place of a token's time: its moment, or else the generation
/// that it follows.
fn opened_mark(moment: Option<Moment>, generation: i64) -> i64 {
    match moment {
        Some(Moment::Time(ms)) => ms,
        Some(Moment::Generation(generation)) => -generation,
        None => i64::MIN / 2 + generation,
    }
}

/// Whether the logs of a directory that was opened with `mark` lead to the bucket's state at `moment`.
pub(super) fn can_reopen(mark: i64, moment: Option<Moment>, owner: &Owner) -> bool {
    // No log follows a restore that has gone back. Earlier releases left no mark.
    let marks = opened_mark(None, owner.rewound_generation)..opened_mark(None, owner.generation);
    let has_only_gone_on = marks.contains(&mark) || (mark == 0 && owner.rewound_generation == 0);
    mark == opened_mark(moment, owner.generation) || (moment.is_none() && has_only_gone_on)
}

pub(super) fn check_authorizer(image: &Image, config: &BrokerConfig) -> Result<(), BucketError> {
    check_acls_are_enforced(image, config).map_err(|_| BucketError::NoAuthorizer)
}

impl RestorePlan<'_> {
    /// Takes what applies of a snapshot.
    pub fn add_snapshot(&mut self, records: Vec<MetadataRecord>) {
        if self.kind == RestoreKind::OlderDisks {
            let own = super::snapshot::snapshot_records(self.current);
            own.filter(|it| !is_about_access(it)).for_each(|it| self.target.apply_record(&it));
        }
        let mut names = BTreeSet::new();
        for record in records {
            let is_wanted = match &record {
                MetadataRecord::Topic(it) => {
                    let is_taken = self.takes_topic(&it.name, folder_id_of(it));
                    names.extend(is_taken.then(|| it.name.clone()));
                    is_taken && self.target.topic(&it.name).is_none()
                }
                MetadataRecord::Partition(it) => {
                    let topic = self.target.topics().by_id(TopicId(it.topic_id));
                    topic.is_some_and(|topic| names.contains(&topic.name))
                }
                MetadataRecord::Config(it)
                    if it.resource_type == ConfigResourceType::Topic as i8 =>
                {
                    let own = self.target.topic_configs(&it.resource_name);
                    // An older `false` would give up the evicted records.
                    let is_outranked = match &*it.name {
                        REMOTE_STORAGE_KEY => self.target.is_tiered(&it.resource_name),
                        // A mistake in these may be why the disks were put back. `keep_cleanups` follows.
                        "retention.ms" | "retention.bytes" | "cleanup.policy"
                            if self.is_missing_from_older_disks(&it.resource_name) =>
                        {
                            true
                        }
                        key => own.is_some_and(|own| own.contains_key(key)),
                    };
                    names.contains(&it.resource_name) && !is_outranked
                }
                MetadataRecord::Config(it) => self.takes_setting(it),
                // Newer topics must not come back without their protection.
                MetadataRecord::AccessControlEntry(_) if self.kind == RestoreKind::OlderDisks => {
                    self.target.topics().len() > self.current.topics().len()
                }
                record => self.kind == RestoreKind::Rebuild || !is_about_access(record),
            };
            if is_wanted {
                self.target.apply_record(&record);
            }
        }
    }

    /// Whether older disks may have records of the topic that are to stay.
    fn is_missing_from_older_disks(&self, topic: &str) -> bool {
        self.kind == RestoreKind::OlderDisks
            && self.current.topic(topic).is_some()
            && !self.config.remote.restore_discards_local_records
    }

    /// `id` is that of its folder.
    fn takes_topic(&self, name: &str, id: TopicId) -> bool {
        match (self.kind, self.current.topic(name).map(|it| it.folder_id)) {
            // The groups of an opened bucket have gone their own ways since the first start.
            (RestoreKind::Open, Some(_)) => !is_internal_topic(name),
            (_, Some(own_id)) if own_id != id => {
                tracing::warn!(topic = name, %id, "the bucket's topic is not restored, because another has its name");
                false
            }
            _ => !self.current.remote().deleted_topics.contains(&id),
        }
    }

    fn takes_setting(&self, setting: &ConfigRecord) -> bool {
        match (ConfigResourceType::from_number(setting.resource_type), self.kind) {
            // These are the highest schema ids.
            (Some(ConfigResourceType::BrokerLogger), _) => true,
            (_, RestoreKind::OlderDisks)
            | (Some(ConfigResourceType::Broker), RestoreKind::Open) => false,
            (Some(ConfigResourceType::Broker), _) if !setting.resource_name.is_empty() => {
                let (broker, key) = (&*setting.resource_name, &*setting.name);
                tracing::warn!(broker, key, "a setting of a single broker is not restored");
                false
            }
            // The new nodes may have any ids.
            _ => !MARK_KEYS.contains(&&*setting.name),
        }
    }

    /// The topics of the cluster that the bucket knows nothing of.
    pub fn surplus_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        let topics = self.current.topics().iter().filter(|it| !it.is_internal());
        let restored = self.target.folder_ids();
        topics.filter(move |it| !restored.contains(&it.folder_id))
    }

    pub fn log_summary(&self, now_ms: i64) {
        let has_records = |topic: &TopicImage| {
            topic
                .partitions
                .values()
                .filter_map(|it| it.restore_point.as_ref())
                .any(|it| it.end_offset > 0)
        };
        let topics = self.target.topics().iter().filter(|it| !it.is_internal());
        let (filled, empty): (Vec<_>, Vec<_>) = topics.partition(|it| has_records(it));
        let newest_age_s = (self.newest_ms > 0).then(|| (now_ms - self.newest_ms) / 1000);
        tracing::info!(topics = filled.len(), newest_age_s, "the bucket has records");
        let replicas = self.target.topics().partitions().flat_map(|it| &it.2.replicas);
        let brokers = BTreeSet::from_iter(replicas.map(|id| id.0));
        tracing::info!(?brokers, "the restored partitions need these brokers");
        if let Some(first) = empty.first() {
            tracing::warn!(topics = empty.len(), first = %first.name, "the bucket has no records of some topics");
        }
    }

    pub fn warn_about_fewer_replicas(&self) {
        let Some(brokers) = self.brokers.as_ref().map(Range::len) else { return };
        let topics =
            self.target.topics().iter().filter(|it| it.replication_factor() > brokers).count();
        if topics > 0 {
            tracing::warn!(
                topics,
                brokers,
                "topics come back with fewer replicas; reassign them if more brokers join"
            );
        }
    }

    /// Partitions must come in order. One that is newer than the snapshot is placed like an older one.
    pub fn add_partition(&mut self, topic: &TopicImage, index: i32, point: RestorePoint) {
        let Some(model) = topic.partition(index % topic.partition_count()) else { return };
        let mut record = model.to_record(topic.id.0, index);
        if let Some(brokers) = self.brokers.clone() {
            let first = (usize::from(topic.id.0.as_bytes()[0]) + index as usize) % brokers.len();
            let count = brokers.len().min(record.replicas.len());
            record.replicas = brokers.cycle().skip(first).take(count).collect();
            record.directories.truncate(count);
        }
        if topic.partition(index).is_none() {
            record.mirror.iter_mut().for_each(|it| it.cuts.clear());
        }
        record.leader_epoch = point.next_epoch;
        record.restore_point = vec![point];
        self.target.apply_record(&record.into());
    }

    /// Gives each topic the settings without which it would lose more records than it used to.
    pub fn keep_cleanups(&mut self, cleanups: Vec<(TopicName, Cleanup)>) {
        let defaults = settings::with_dynamic(self.config, &self.target).topic_defaults;
        for (topic, old) in cleanups {
            let overrides = self.target.topic_configs(&topic).cloned().unwrap_or_default();
            let new = Cleanup::of(
                &defaults.with_stored(overrides.iter().map(|(key, value)| (&**key, &**value))),
            );
            let policy = match (old.is_compacted, old.retention_ms.max(old.retention_bytes)) {
                (false, _) => "delete",
                (true, ..0) => "compact",
                (true, 0..) => "compact,delete",
            };
            let has_other_policy = new.is_compacted && !old.is_compacted;
            // Without a sign, no limit is the highest one.
            let limit = |key, old: i64, new: i64| {
                (key, old.to_string(), has_other_policy || old as u64 > new as u64)
            };
            for (key, value, is_needed) in [
                limit("retention.ms", old.retention_ms, new.retention_ms),
                limit("retention.bytes", old.retention_bytes, new.retention_bytes),
                ("cleanup.policy", policy.to_owned(), has_other_policy),
            ] {
                // A node that is only a controller does not know the brokers' defaults.
                if is_needed
                    || (!self.config.node.has_broker_role() && !overrides.contains_key(key))
                {
                    tracing::info!(%topic, key, value, "a restored topic keeps what was in force for it");
                    self.target.apply_record(&MetadataRecord::from(ConfigRecord {
                        resource_type: ConfigResourceType::Topic as i8,
                        resource_name: topic.clone(),
                        name: key.into(),
                        value: Some(value.into()),
                        ..Default::default()
                    }));
                }
            }
        }
    }

    /// The last record lets the brokers start. An opened bucket is marked as that by the first.
    pub fn into_records(self, owner: &Owner, now_ms: i64) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        if self.kind == RestoreKind::Open {
            records.push(
                RemoteStateRecord {
                    generation: READ_ONLY_GENERATION,
                    pending_ms: opened_mark(self.config.remote.moment(), owner.generation),
                    ..Default::default()
                }
                .into(),
            );
            records.extend(
                self.surplus_topics().map(|it| RemoveTopicRecord { topic_id: it.id.0 }.into()),
            );
        }
        records.extend(self.feature_records());
        records.extend(self.target.security_records());
        records.extend(self.target.to_records().filter(|it| {
            !is_about_access(it)
                && !matches!(it, MetadataRecord::FeatureLevel(_) | MetadataRecord::RemoteState(_))
        }));
        records.push(skip_producer_ids(&self.target, BrokerId(self.config.node.node_id), now_ms));
        if self.kind != RestoreKind::Open {
            records.extend(
                self.target
                    .schema_id_records(&self.skipped_schema_ids())
                    .into_iter()
                    .map(Into::into),
            );
            records.push(self.claim(owner).into());
        }
        records
    }

    /// The quorum's own levels stay, and so does any that the cluster may be relying on.
    fn feature_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let features =
            FEATURES.iter().filter(|it| ![METADATA_FEATURE, KRAFT_FEATURE].contains(&it.name));
        features.filter_map(|feature| {
            let feature_level = self.target.feature_level(feature.name).min(feature.max);
            let is_wanted = match feature.default_level {
                0 => feature_level > 0,
                _ => self.kind == RestoreKind::Rebuild,
            };
            is_wanted
                .then(|| FeatureLevelRecord { name: feature.name.into(), feature_level }.into())
        })
    }

    fn skipped_schema_ids(&self) -> BTreeMap<Arc<str>, i32> {
        let default_context = self.config.ottla.registry.then(|| (Arc::from(""), 0));
        let ids = default_context.into_iter().chain(self.target.highest_schema_ids());
        let skip = |(context, id): (Arc<str>, i32)| {
            let id = id.saturating_add(SCHEMA_ID_GAP).max(self.current.highest_schema_id(&context));
            (context, id)
        };
        ids.map(skip).into_btree_map()
    }

    fn claim(&self, owner: &Owner) -> RemoteStateRecord {
        let token = Uuid::from_slice(&owner.token).unwrap_or_default();
        let deleted = self.target.remote().deleted_topics.iter();
        let present = self.current.folder_ids();
        let deleted = deleted.filter(|id| !present.contains(*id));
        RemoteStateRecord {
            generation: owner.generation,
            confirmed_token: token,
            pending_token: token,
            deleted_topics: deleted.take(DELETED_TOPICS_MAX).map(|id| id.0).collect(),
            ..Default::default()
        }
    }
}

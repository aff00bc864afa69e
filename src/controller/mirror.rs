//! Declares and opens the copies of another cluster's topics (D47).
//!
//! Each partition carries its own state, so that it changes together with the leader epoch, and a
//! request can go on after any batch.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::brokers::ControllerSoftState;
use super::create_topics::generate_topic_id;
use super::error::{
    ControllerError, InvalidRequestError, MirrorError, PartitionCountError, SizeLimitError,
};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::placement::{self, ReplicaCount, ReplicaPlacer};
use super::restore_topics::first_epoch;
use super::topic_name::{Collisions, check_topic_name};
use ottla_base::common::{LeaderEpoch, TopicId};
use ottla_metadata::{
    DEFAULT_REPLICATION_FACTOR, Image, METADATA_TOPIC, METADATA_TOPIC_ID, MIRROR_FEATURE,
    PartitionRegistration, SCHEMAS_TOPIC, TopicImage, is_internal_topic,
};
use ottla_protocol::messages::ottla_mirror::{SourcePartition, SourceTopic};
use ottla_protocol::records::metadata::{
    FeatureLevelRecord, MetadataRecord, PartitionMirror, ProducerIdRange, ProducerIdsRecord,
    TopicRecord,
};

/// How far a copy's leader epoch is ahead of its source's. No client that moves sees it fall, and a
/// source that returns after a fail-over does not reach the epochs of this cluster's records.
const EPOCH_LEAD: i32 = 1_000;
const SOURCE_EPOCH_MAX: i32 = 1 << 29;
/// No Kafka cluster has given out this many producer ids.
const OWN_IDS_MIN: i64 = 1 << 40;
/// The own ids start at a random place, because the source may be an Ottla that has moved its too.
const OWN_IDS_SPREAD: u64 = 1 << 51;
/// More ids than this cluster will give out.
const FUTURE_ID_COUNT: i64 = 1 << 32;
const CLUSTER_ID_BYTES_MAX: usize = 255;
const PARTITIONS_PER_REQUEST_MAX: usize = 100_000;

pub fn needs_higher_epoch(copy_epoch: i32, source_epoch: i32) -> bool {
    copy_epoch < source_epoch.saturating_add(EPOCH_LEAD / 2)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirrorChange {
    Declare,
    DeclareSample,
    Close,
    CutOver,
    FailOver,
}

/// Submitting it again changes nothing. Source: OttlaMirror.
#[derive(Debug, Clone)]
pub struct MirrorTopicsParams {
    pub change: MirrorChange,
    pub source_cluster_id: Arc<str>,
    pub topics: Vec<SourceTopic>,
}

type Records = Result<Vec<MetadataRecord>, ControllerError>;

impl ControllerRequest for MirrorTopicsParams {
    /// A result for each topic, or `None` while changes are left for another batch.
    type Response = Result<Option<Vec<Result<(), ControllerError>>>, ControllerError>;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        if let Err(error) = self.validate() {
            return ControllerResult::from_error(error);
        }
        let collisions = Collisions::find(
            self.topics.iter().map(|it| &it.name),
            image.topics(),
            cx.inputs.letter_case,
        );
        let placer = ReplicaPlacer::new(image, soft, cx.seed);
        let planner = Planner { request: self, image, cx, collisions, placer };
        let mut plan = ControllerResult::without_records(Ok(None));
        let mut results = Vec::new();
        for topic in &self.topics {
            let records = match self.change {
                MirrorChange::CutOver | MirrorChange::FailOver => planner.open(topic),
                _ => planner.declare(topic),
            };
            results.push(records.map(|records| plan.records.extend(records)));
        }
        if !plan.records.is_empty() {
            plan.records.splice(0..0, planner.first_mirror_records());
        }
        if plan.keep_first_batch(cx) {
            plan.response = Ok(Some(results));
        }
        plan
    }

    fn is_in_progress(response: &Self::Response) -> bool {
        matches!(response, Ok(None))
    }
}

impl MirrorTopicsParams {
    fn validate(&self) -> Result<(), ControllerError> {
        if self.source_cluster_id.len() > CLUSTER_ID_BYTES_MAX {
            return Err(MirrorError::OutOfRange.into());
        }
        let partition_count: usize = self.topics.iter().map(|it| it.partitions.len().max(1)).sum();
        if partition_count > PARTITIONS_PER_REQUEST_MAX {
            return Err(SizeLimitError::Partitions.into());
        }
        let (mut names, mut ids) = (BTreeSet::new(), BTreeSet::new());
        for SourceTopic { name, topic_id, .. } in &self.topics {
            if !names.insert(name) || (!topic_id.is_nil() && !ids.insert(topic_id)) {
                return Err(InvalidRequestError::DuplicateTopic.into());
            }
        }
        Ok(())
    }
}

struct Planner<'a> {
    request: &'a MirrorTopicsParams,
    image: &'a Image,
    cx: &'a ControllerContext<'a>,
    collisions: Collisions,
    placer: ReplicaPlacer<'a>,
}

impl Planner<'_> {
    /// A new producer with the id of a copied one would have its first batches taken for repeats.
    fn first_mirror_records(&self) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        if self.image.feature_level(MIRROR_FEATURE) == 0 {
            records
                .push(FeatureLevelRecord { name: MIRROR_FEATURE.into(), feature_level: 1 }.into());
        }
        let start = self.image.next_producer_id();
        if start < OWN_IDS_MIN {
            let end = OWN_IDS_MIN + self.placer.random.below(OWN_IDS_SPREAD) as i64;
            records.push(MetadataRecord::from(ProducerIdsRecord {
                broker_id: self.cx.inputs.node_id.0,
                broker_epoch: -1,
                next_producer_id: end,
                skipped: ProducerIdRange { start, end },
            }));
        }
        records
    }

    fn declare(&self, source: &SourceTopic) -> Records {
        if self.image.is_read_only() {
            return Err(ControllerError::ReadOnly);
        }
        check_source(source)?;
        let Some(topic) = self.image.topic(&source.name) else { return self.create(source) };
        self.check_existing(source, topic)?;
        let mirror = self.closed_mirror(topic.mirror().map_or(0, |it| it.creation_offset));
        let mut records = Vec::new();
        for ((index, current), source) in topic.partitions.iter().zip(&source.partitions) {
            let mut next = PartitionRegistration::clone(current);
            if current.is_closed() || self.request.change == MirrorChange::Close {
                follow_source(&mut next, source, &mirror);
            }
            records.extend((next != **current).then(|| restate(topic.id, *index, next)));
        }
        let (first, factor) = (topic.partition_count(), ReplicaCount::like(topic));
        records.extend(self.add_partitions(source, topic.id, first, factor, &mirror)?);
        Ok(records)
    }

    fn check_existing(
        &self,
        source: &SourceTopic,
        topic: &TopicImage,
    ) -> Result<(), ControllerError> {
        // Without ids, only an earlier declaration shows that the two topics are the same.
        if source.topic_id != topic.id.0 && !(source.topic_id.is_nil() && topic.is_closed()) {
            return Err(ControllerError::TopicExists(topic.name.clone()));
        }
        match topic.mirror().filter(|mirror| mirror.is_closed()) {
            Some(mirror) if mirror.source_cluster_id != self.request.source_cluster_id => {
                Err(MirrorError::OtherSource(mirror.source_cluster_id.clone()).into())
            }
            Some(_) => Ok(()),
            None if self.request.change != MirrorChange::Close => Err(MirrorError::Open.into()),
            None if topic.partitions.len() > source.partitions.len() => {
                Err(MirrorError::MorePartitions(topic.partition_count()).into())
            }
            None => Ok(()),
        }
    }

    fn closed_mirror(&self, creation_offset: i64) -> PartitionMirror {
        PartitionMirror {
            source_cluster_id: self.request.source_cluster_id.clone(),
            creation_offset,
            is_sample: self.request.change == MirrorChange::DeclareSample,
            ..PartitionMirror::default()
        }
    }

    fn create(&self, source: &SourceTopic) -> Records {
        self.collisions.check(&source.name)?;
        let id = match TopicId(source.topic_id) {
            TopicId::NONE => generate_topic_id(self.image, &self.placer.random),
            id => id,
        };
        if let Some(other) = self.image.topics().by_id(id) {
            return Err(ControllerError::TopicExists(other.name.clone()));
        }
        // An earlier copy with the same id may still have its folder in the bucket.
        let folder_id = self.placer.random.uuid();
        let mirror = self.closed_mirror(self.image.end_offset);
        let requested = Some(source.replication_factor).filter(|it| *it > 0);
        let factor = match requested
            .or_else(|| self.cx.inputs.chosen_replication_factor(self.image))
        {
            Some(factor) => ReplicaCount::Exactly(factor),
            None => ReplicaCount::UpTo(source.source_replica_count.max(DEFAULT_REPLICATION_FACTOR)),
        };
        let topic = TopicRecord { name: source.name.clone(), topic_id: id.0, folder_id };
        let mut records = vec![topic.into()];
        records.extend(self.add_partitions(source, id, 0, factor, &mirror)?);
        Ok(records)
    }

    fn add_partitions(
        &self,
        source: &SourceTopic,
        id: TopicId,
        first: i32,
        factor: ReplicaCount,
        mirror: &PartitionMirror,
    ) -> Records {
        let added = source.partitions.get(first as usize..).unwrap_or_default();
        if added.is_empty() {
            return Ok(Vec::new());
        }
        let count = added.len() as i32;
        let replicas = self.placer.place(first, count, factor)?;
        let epoch_min = first_epoch(&source.name, id, self.cx);
        let mut records =
            placement::new_partition_records(self.image, id, first, replicas, epoch_min)?;
        for (record, source) in records.iter_mut().zip(added) {
            if let MetadataRecord::Partition(record) = record {
                record.leader_epoch = record.leader_epoch.max(source.leader_epoch + EPOCH_LEAD);
                record.mirror = vec![mirror.clone().with_synced_ms(source.synced_ms)];
            }
        }
        Ok(records)
    }

    fn open(&self, source: &SourceTopic) -> Records {
        let topic = self.image.topics().by_id(TopicId(source.topic_id));
        let topic = topic.ok_or(ControllerError::UnknownTopicId)?;
        let mut records = Vec::new();
        // The source may have given out ids that never arrived. A sample's source goes on without it.
        let may_lack_schemas = self.request.change == MirrorChange::FailOver
            && *topic.name == *SCHEMAS_TOPIC
            && topic.mirror().is_some_and(|it| it.is_closed() && !it.is_sample);
        if may_lack_schemas {
            records
                .extend(self.image.schema_id_gap_records().into_iter().map(MetadataRecord::from));
        }
        for (index, current) in topic.partitions.iter().rev().filter(|it| it.1.is_closed()) {
            let mut next = PartitionRegistration::clone(current);
            next.leader_epoch.0 += 1;
            if let Some(mirror) = next.mirror.as_mut().map(Arc::make_mut) {
                mirror.opening_epoch = next.leader_epoch.0;
                mirror.forgotten_ids = self.forgotten_ids();
            }
            records.push(restate(topic.id, *index, next));
        }
        Ok(records)
    }

    /// After a fail-over, the sequences of the source's producers have gaps, which librdkafka does
    /// not survive. After a cut-over, only the ids that this cluster gives out may mislead.
    fn forgotten_ids(&self) -> Vec<ProducerIdRange> {
        if self.request.change == MirrorChange::FailOver {
            return vec![ProducerIdRange { start: 0, end: i64::MAX }];
        }
        let skipped = self.image.skipped_producer_ids();
        let end = self.image.next_producer_id().saturating_add(FUTURE_ID_COUNT);
        vec![
            ProducerIdRange { start: 0, end: skipped.start },
            ProducerIdRange { start: skipped.end, end },
        ]
    }
}

fn check_source(source: &SourceTopic) -> Result<(), ControllerError> {
    check_topic_name(&source.name)?;
    if is_internal_topic(&source.name) || *source.name == *METADATA_TOPIC {
        return Err(MirrorError::Internal.into());
    }
    if source.partitions.is_empty() {
        return Err(PartitionCountError::NotPositive.into());
    }
    let is_in_range = |it: &SourcePartition| (-1..SOURCE_EPOCH_MAX).contains(&it.leader_epoch);
    if source.topic_id == METADATA_TOPIC_ID || !source.partitions.iter().all(is_in_range) {
        return Err(MirrorError::OutOfRange.into());
    }
    Ok(())
}

fn follow_source(
    partition: &mut PartitionRegistration,
    source: &SourcePartition,
    closed: &PartitionMirror,
) {
    let epoch = partition.leader_epoch.0;
    if !partition.is_closed() || needs_higher_epoch(epoch, source.leader_epoch) {
        partition.leader_epoch = LeaderEpoch((epoch + 1).max(source.leader_epoch + EPOCH_LEAD));
    }
    let mirror = partition.mirror.as_deref().filter(|it| it.is_closed()).unwrap_or(closed);
    let synced_ms = mirror.synced_ms.max(source.synced_ms);
    // A replica may have been away since before the last opening.
    let cuts = partition.mirror.as_ref().map(|it| it.cuts.clone()).unwrap_or_default();
    partition.mirror = Some(Arc::new(PartitionMirror { synced_ms, cuts, ..mirror.clone() }));
}

pub(super) fn restate(
    id: TopicId,
    index: i32,
    mut partition: PartitionRegistration,
) -> MetadataRecord {
    partition.partition_epoch += 1;
    partition.to_record(id.0, index).into()
}

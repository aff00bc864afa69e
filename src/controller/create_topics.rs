//! CreateTopics. Each topic is validated independently, with the checks in Kafka's order.

use std::collections::BTreeMap;

use indexmap::IndexMap;

use super::PartitionCountError;
use super::brokers::ControllerSoftState;
use super::config::ProposedConfigs;
use super::error::{
    ControllerError, InvalidConfigError, InvalidRequestError, PlacementError,
    ReplicaAssignmentError, SizeLimitError,
};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::placement::{self, Placement, ReplicaCount, ReplicaPlacer};
use super::request::{CreateTopicResult, CreateTopicsParams, CreatedTopic, NewTopic};
use super::restore_topics::first_epoch;
use super::topic_name::{self, Collisions};
use ottla_base::common::{BrokerId, TopicId, TopicName};
use ottla_base::env::Random;
use ottla_config::ConfigEntry;
use ottla_metadata::{
    ConfigResource, ConfigResourceType, Configs, DEFAULT_REPLICATION_FACTOR, Image, METADATA_TOPIC,
    MIN_ISR_KEY, SCHEMAS_TOPIC, is_internal_topic,
};
use ottla_protocol::records::metadata::{ConfigRecord, MetadataRecord, TopicRecord};

/// The most partitions that one request may add.
pub const PARTITIONS_MAX: i64 = 10_000;
/// The maximum length of a config value (Kafka uses `Short.MAX_VALUE`).
pub(super) const CONFIG_VALUE_BYTES_MAX: usize = 32_767;

impl ControllerRequest for CreateTopicsParams {
    type Response = Vec<CreateTopicResult>;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        let placer = ReplicaPlacer::new(image, soft, cx.seed);
        let topics = distinct_topics(&self.topics, |topic| &topic.name);
        let unique_topics = topics.iter().filter(|(_, is_repeated)| !is_repeated);
        let total: i64 = unique_topics.map(|(topic, _)| requested_partition_count(topic, cx)).sum();
        if total > PARTITIONS_MAX {
            return ControllerResult::without_records(reject_all(self, SizeLimitError::Partitions));
        }
        let collisions = Collisions::find(
            self.topics.iter().map(|topic| &topic.name),
            image.topics(),
            cx.inputs.letter_case,
        );
        let mut plan = ControllerResult::without_records(Vec::with_capacity(topics.len()));
        for (topic, is_repeated) in topics {
            let result = if is_repeated {
                Err(InvalidRequestError::DuplicateTopic.into())
            } else {
                create_topic(image, topic, &collisions, cx, &placer)
            };
            let result = result.and_then(|(created, records)| {
                self.quota.charge(created.partitions as usize)?;
                plan.records.extend(records);
                Ok(created)
            });
            plan.response.push(CreateTopicResult { name: topic.name.clone(), result });
        }
        if !plan.fits_in_batch(cx) {
            return ControllerResult::without_records(reject_all(self, SizeLimitError::Batch));
        }
        if self.validate_only {
            plan.records.clear();
        }
        plan
    }
}

/// The first entry for each name, in request order, and whether the request repeats that name. A
/// repeated topic is rejected, with only one result.
pub(super) fn distinct_topics<T>(topics: &[T], name: fn(&T) -> &TopicName) -> Vec<(&T, bool)> {
    let mut by_name: IndexMap<&TopicName, (&T, bool)> = IndexMap::new();
    for topic in topics {
        let entry = by_name.entry(name(topic));
        entry.and_modify(|(_, is_repeated)| *is_repeated = true).or_insert((topic, false));
    }
    by_name.into_values().collect()
}

fn reject_all(request: &CreateTopicsParams, error: SizeLimitError) -> Vec<CreateTopicResult> {
    let reject = |topic: &NewTopic| CreateTopicResult {
        name: topic.name.clone(),
        result: Err(error.clone().into()),
    };
    request.topics.iter().map(reject).collect()
}

fn requested_partition_count(topic: &NewTopic, cx: &ControllerContext<'_>) -> i64 {
    match topic.partitions {
        _ if *topic.name == *METADATA_TOPIC => 0,
        _ if !topic.assignments.is_empty() => topic.assignments.len() as i64,
        -1 => cx.inputs.num_partitions.into(),
        count => count.max(0).into(),
    }
}

/// Validates one topic. Returns its description for the response and the records that create it.
fn create_topic(
    image: &Image,
    topic: &NewTopic,
    collisions: &Collisions,
    cx: &ControllerContext<'_>,
    placer: &ReplicaPlacer<'_>,
) -> Result<(CreatedTopic, Vec<MetadataRecord>), ControllerError> {
    let name = &topic.name;
    if **name == *METADATA_TOPIC {
        return Err(InvalidRequestError::MetadataTopic(name.clone()).into());
    }
    topic_name::check_topic_name(name)?;
    if image.is_read_only() && !is_internal_topic(name) && **name != *SCHEMAS_TOPIC {
        return Err(ControllerError::ReadOnly);
    }
    if image.topic(name).is_some() {
        return Err(ControllerError::TopicExists(name.clone()));
    }
    collisions.check(name)?;
    let configs = validate_configs(image, topic, cx)?;
    let placement = if topic.assignments.is_empty() {
        place_automatically(image, topic, cx, placer)?
    } else {
        Placement { partitions: validate_assignments(image, topic)?, wanted_replicas: 0 }
    };
    let reused_id = cx.inputs.deleted_topics.as_ref().and_then(|it| it.reusable_id(name));
    let reused_id = reused_id.filter(|id| image.topics().by_id(*id).is_none());
    let reused_id = reused_id.filter(|id| !image.remote().deleted_topics.contains(id));
    let id = reused_id.unwrap_or_else(|| generate_topic_id(image, &placer.random));
    let mut created = CreatedTopic {
        id,
        partitions: placement.partitions.len() as i32,
        replication_factor: placement.partitions.first().map_or(0, Vec::len) as i16,
        configs: cx.inputs.rules.describe_topic(image, &configs),
    };
    let inherits_default = image.has_default_min_isr(name) && !configs.contains_key(MIN_ISR_KEY);
    if inherits_default && created.replication_factor < DEFAULT_REPLICATION_FACTOR {
        ConfigEntry::show_default(&mut created.configs, MIN_ISR_KEY, 1);
    }
    Ok((created, topic_records(image, name, id, configs, placement, cx)?))
}

fn topic_records(
    image: &Image,
    name: &TopicName,
    id: TopicId,
    configs: Configs,
    placement: Placement,
    cx: &ControllerContext<'_>,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let mut records = Vec::with_capacity(1 + configs.len() + placement.partitions.len());
    records.push(TopicRecord { name: name.clone(), topic_id: id.0, ..Default::default() }.into());
    records.extend(configs.into_iter().map(|(key, value)| {
        MetadataRecord::from(ConfigRecord {
            resource_type: ConfigResourceType::Topic as i8,
            resource_name: name.clone(),
            name: key.into(),
            value: Some(value.into()),
            ..Default::default()
        })
    }));
    let epoch = first_epoch(name, id, cx);
    records.extend(placement::new_partition_records(image, id, 0, placement, epoch)?);
    Ok(records)
}

/// Validates and returns the topic's config overrides. If a key is repeated, the last value wins.
fn validate_configs(
    image: &Image,
    topic: &NewTopic,
    cx: &ControllerContext<'_>,
) -> Result<Configs, ControllerError> {
    let null_keys: Vec<_> =
        topic.configs.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| &**key).collect();
    let mut settings = Configs::new();
    let mut set_keys = Vec::new();
    for (key, value) in &topic.configs {
        let Some(value) = value else { continue };
        if value.len() > CONFIG_VALUE_BYTES_MAX {
            return Err(InvalidConfigError::TooLong.into());
        }
        settings.insert(key.clone(), value.clone());
        set_keys.push(key.clone());
    }
    if !null_keys.is_empty() {
        return Err(InvalidConfigError::NullOnCreate(null_keys.join(",")).into());
    }
    let proposed = ProposedConfigs {
        settings: &settings,
        set_keys: &set_keys,
        image,
        is_for_other_node: false,
    };
    cx.inputs.rules.validate(&ConfigResource::topic(topic.name.clone()), &proposed)?;
    Ok(settings)
}

fn place_automatically(
    image: &Image,
    topic: &NewTopic,
    cx: &ControllerContext<'_>,
    placer: &ReplicaPlacer<'_>,
) -> Result<Placement, ControllerError> {
    if topic.replication_factor < -1 || topic.replication_factor == 0 {
        return Err(PlacementError::NotPositive.into());
    }
    if topic.partitions < -1 || topic.partitions == 0 {
        return Err(PartitionCountError::NotPositive.into());
    }
    let partitions =
        if topic.partitions == -1 { cx.inputs.num_partitions } else { topic.partitions };
    let factor = match topic.replication_factor {
        -1 => cx.inputs.chosen_replication_factor(image),
        requested => Some(requested.into()),
    };
    Ok(placer.place(0, partitions, ReplicaCount::of_new(factor))?)
}

fn validate_assignments(
    image: &Image,
    topic: &NewTopic,
) -> Result<Vec<Vec<BrokerId>>, ControllerError> {
    if topic.replication_factor != -1 {
        return Err(InvalidRequestError::AssignmentAndReplication.into());
    }
    if topic.partitions != -1 {
        return Err(InvalidRequestError::AssignmentAndPartitions.into());
    }
    let mut partitions = BTreeMap::new();
    let mut expected = None;
    for (index, replicas) in &topic.assignments {
        if partitions.contains_key(index) {
            return Err(ReplicaAssignmentError::DuplicatePartition(*index).into());
        }
        placement::validate_manual_assignment(image, replicas, &[], expected)?;
        expected = Some(replicas.len());
        if !replicas.iter().any(|id| placement::is_active(image, *id)) {
            return Err(ReplicaAssignmentError::AllFenced(*index).into());
        }
        partitions.insert(*index, replicas.clone());
    }
    if partitions.keys().zip(0..).any(|(index, expected)| *index != expected) {
        return Err(ReplicaAssignmentError::Gap.into());
    }
    Ok(partitions.into_values().collect())
}

/// Generates an unused random topic id.
pub(super) fn generate_topic_id(image: &Image, random: &Random) -> TopicId {
    loop {
        let id = TopicId(random.kafka_uuid());
        if image.topics().by_id(id).is_none() {
            return id;
        }
    }
}

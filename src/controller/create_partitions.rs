//! CreatePartitions: topics only grow; old partitions stay where they are.

use std::collections::BTreeSet;

use super::create_topics::PARTITIONS_MAX;
use super::error::{
    ControllerError, InvalidRequestError, PartitionCountError, PlacementError,
    ReplicaAssignmentError, SizeLimitError,
};
use super::machine::{ControllerContext, ControllerResult};
use super::placement;
use super::request::{CreatePartitionsParams, CreatePartitionsResult, NewPartitions};
use crate::common::BrokerId;
use crate::env::Random;
use crate::metadata::{Image, TopicImage};
use crate::protocol::records::metadata::MetadataRecord;

pub(super) fn plan(
    image: &Image,
    ask: &CreatePartitionsParams,
    cx: &ControllerContext<'_>,
) -> ControllerResult<Vec<CreatePartitionsResult>> {
    let random = Random::seeded(cx.seed);
    let (mut seen, mut twice) = (BTreeSet::new(), BTreeSet::new());
    for topic in &ask.topics {
        if !seen.insert(&topic.name) {
            twice.insert(&topic.name);
        }
    }
    let added = |topic: &NewPartitions| {
        image.topic(&topic.name).map_or(0, |it| topic.count.saturating_sub(it.partition_count()))
    };
    let once = ask.topics.iter().filter(|topic| !twice.contains(&topic.name));
    let total: i64 = once.map(|topic| i64::from(added(topic).max(0))).sum();
    if total > PARTITIONS_MAX {
        return ControllerResult::without_records(reject_all(
            ask,
            SizeLimitError::AdditionalPartitions,
        ));
    }
    let mut plan = ControllerResult::without_records(Vec::with_capacity(seen.len()));
    for topic in &ask.topics {
        if !seen.remove(&topic.name) {
            continue; // a duplicate is answered once
        }
        let outcome = if twice.contains(&topic.name) {
            Err(InvalidRequestError::DuplicateTopic.into())
        } else {
            add_partitions(image, topic, &random)
        };
        let outcome = outcome.map(|records| plan.records.extend(records));
        plan.response.push(CreatePartitionsResult { name: topic.name.clone(), result: outcome });
    }
    if !plan.fits_in_batch(cx) {
        return ControllerResult::without_records(reject_all(ask, SizeLimitError::Batch));
    }
    if ask.validate_only {
        plan.records.clear();
    }
    plan
}

fn reject_all(ask: &CreatePartitionsParams, why: SizeLimitError) -> Vec<CreatePartitionsResult> {
    let refused = |topic: &NewPartitions| CreatePartitionsResult {
        name: topic.name.clone(),
        result: Err(why.clone().into()),
    };
    ask.topics.iter().map(refused).collect()
}

fn add_partitions(
    image: &Image,
    ask: &NewPartitions,
    random: &Random,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let topic = image.topic(&ask.name).ok_or(ControllerError::UnknownTopic)?;
    let now = topic.partition_count();
    if ask.count == now {
        return Err(PartitionCountError::Unchanged(now).into());
    }
    if ask.count < now {
        let name = ask.name.clone();
        return Err(
            PartitionCountError::NoIncrease { name, current: now, requested: ask.count }.into()
        );
    }
    let added = ask.count - now;
    let partitions = match &ask.assignments {
        Some(assignments) => validate_assignments(image, topic, added, assignments)?,
        None => {
            placement::place_replicas(image, now, added, topic.replication_factor() as i32, random)?
        }
    };
    let mut records = Vec::with_capacity(partitions.len());
    for (index, replicas) in (now..).zip(partitions) {
        let copies = replicas.len() as i32;
        match placement::new_partition_record(image, topic.id, index, replicas) {
            Some(record) => records.push(record),
            None => return Err(PlacementError::NoneActive(copies).into()),
        }
    }
    Ok(records)
}

fn validate_assignments(
    image: &Image,
    topic: &TopicImage,
    added: i32,
    assignments: &[Vec<BrokerId>],
) -> Result<Vec<Vec<BrokerId>>, ReplicaAssignmentError> {
    if assignments.len() as i64 != i64::from(added) {
        return Err(ReplicaAssignmentError::CountMismatch {
            requested: added,
            given: assignments.len(),
        });
    }
    for (index, replicas) in (topic.partition_count()..).zip(assignments) {
        placement::validate_manual_assignment(image, replicas, Some(topic.replication_factor()))?;
        if !replicas.iter().any(|id| placement::is_active(image, *id)) {
            return Err(ReplicaAssignmentError::AllFenced(index));
        }
    }
    Ok(assignments.to_vec())
}

//! CreatePartitions. A topic can only grow, and its existing partitions are not moved.

use super::brokers::ControllerSoftState;
use super::create_topics::{PARTITIONS_MAX, distinct_topics};
use super::error::{
    ControllerError, InvalidRequestError, MirrorError, PartitionCountError, ReplicaAssignmentError,
    SizeLimitError,
};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::placement::{self, Placement, ReplicaCount, ReplicaPlacer};
use super::request::{CreatePartitionsParams, CreatePartitionsResult, NewPartitions};
use super::restore_topics::first_epoch;
use ottla_base::common::BrokerId;
use ottla_metadata::{Image, TopicImage};
use ottla_protocol::records::metadata::MetadataRecord;

impl ControllerRequest for CreatePartitionsParams {
    type Response = Vec<CreatePartitionsResult>;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        let placer = ReplicaPlacer::new(image, soft, cx.seed);
        let topics = distinct_topics(&self.topics, |topic| &topic.name);
        let added = |topic: &NewPartitions| {
            image
                .topic(&topic.name)
                .map_or(0, |existing| topic.count.saturating_sub(existing.partition_count()))
        };
        let unique_topics = topics.iter().filter(|(_, is_repeated)| !is_repeated);
        let total: i64 = unique_topics.map(|(topic, _)| i64::from(added(topic).max(0))).sum();
        if total > PARTITIONS_MAX {
            return reject_all(self, SizeLimitError::AdditionalPartitions);
        }
        let mut plan = ControllerResult::without_records(Vec::with_capacity(topics.len()));
        for (topic, is_repeated) in topics {
            let result = if is_repeated {
                Err(InvalidRequestError::DuplicateTopic.into())
            } else {
                add_partitions(image, topic, &placer, cx)
            };
            let result = result.and_then(|records| {
                self.quota.charge(records.len())?;
                plan.records.extend(records);
                Ok(())
            });
            plan.response.push(CreatePartitionsResult { name: topic.name.clone(), result });
        }
        if !plan.fits_in_batch(cx) {
            return reject_all(self, SizeLimitError::Batch);
        }
        if self.validate_only {
            plan.records.clear();
        }
        plan
    }
}

fn reject_all(
    request: &CreatePartitionsParams,
    error: SizeLimitError,
) -> ControllerResult<Vec<CreatePartitionsResult>> {
    let reject = |topic: &NewPartitions| CreatePartitionsResult {
        name: topic.name.clone(),
        result: Err(error.clone().into()),
    };
    ControllerResult::without_records(request.topics.iter().map(reject).collect())
}

fn add_partitions(
    image: &Image,
    request: &NewPartitions,
    placer: &ReplicaPlacer<'_>,
    cx: &ControllerContext<'_>,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let topic = image.topic(&request.name).ok_or(ControllerError::UnknownTopic)?;
    if image.is_read_only() {
        return Err(ControllerError::ReadOnly);
    }
    if topic.is_closed() {
        return Err(MirrorError::Closed.into());
    }
    let current = topic.partition_count();
    if request.count == current {
        return Err(PartitionCountError::Unchanged(current).into());
    }
    if request.count < current {
        let name = request.name.clone();
        return Err(
            PartitionCountError::NoIncrease { name, current, requested: request.count }.into()
        );
    }
    let added = request.count - current;
    let placement = match &request.assignments {
        Some(assignments) => Placement {
            partitions: validate_assignments(image, topic, added, assignments)?,
            wanted_replicas: topic.wanted_replicas(),
        },
        None => placer.place(current, added, ReplicaCount::like(topic))?,
    };
    let epoch = first_epoch(&topic.name, topic.id, cx);
    Ok(placement::new_partition_records(image, topic.id, current, placement, epoch)?)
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
        let expected = Some(topic.replication_factor());
        placement::validate_manual_assignment(image, replicas, &[], expected)?;
        if !replicas.iter().any(|id| placement::is_active(image, *id)) {
            return Err(ReplicaAssignmentError::AllFenced(index));
        }
    }
    Ok(assignments.to_vec())
}

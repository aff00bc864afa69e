//! AlterPartitionReassignments (KIP-455). During a reassignment a partition has both its old and
//! its new replicas. The change of the ISR that admits the last new one completes it.

use super::brokers::ControllerSoftState;
use super::election::LeaderElection;
use super::error::{
    ControllerError, PartitionRequestError, PlacementError, ReplicaAssignmentError, SizeLimitError,
};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::partition_change::{PartitionChangeBuilder, target_of};
use super::placement::{default_directory, validate_manual_assignment};
use super::request::{PartitionResults, ReassignPartitionsParams, Reassignment};
use ottla_base::common::{BrokerId, TopicName};
use ottla_metadata::{Image, TopicImage};
use ottla_protocol::records::metadata::MetadataRecord;

impl ControllerRequest for ReassignPartitionsParams {
    type Response = Result<Vec<PartitionResults>, ControllerError>;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        // A partition that is named twice is changed twice, the second time from the first result.
        let mut image = image.clone();
        let mut records = Vec::new();
        let mut results = Vec::new();
        for (topic, reassignments) in &self.topics {
            let partitions = reassignments.iter().map(|reassignment| {
                let record = self.reassign(&image, topic, reassignment, soft, cx);
                let result = record.map(|record| {
                    record.iter().for_each(|record| image.apply_record(record));
                    records.extend(record);
                });
                (reassignment.index, result)
            });
            results
                .push(PartitionResults { topic: topic.clone(), partitions: partitions.collect() });
        }
        let plan = ControllerResult { records, response: Ok(results) };
        if !plan.fits_in_batch(cx) {
            return ControllerResult::from_error(SizeLimitError::Batch);
        }
        if !plan.records.is_empty() {
            soft.schedule_rebalance(cx);
        }
        plan
    }
}

impl ReassignPartitionsParams {
    fn reassign(
        &self,
        image: &Image,
        name: &TopicName,
        reassignment: &Reassignment,
        soft: &ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> Result<Option<MetadataRecord>, ControllerError> {
        let index = reassignment.index;
        let unknown = |what| PartitionRequestError::Unknown(format!("Unable to find {what}."));
        let topic = image.topic(name).ok_or_else(|| unknown(format!("a topic named {name}")))?;
        let partition =
            topic.partition(index).ok_or_else(|| unknown(format!("partition {name}:{index}")))?;
        let election = LeaderElection::new(image, soft, cx);
        let mut change = PartitionChangeBuilder::new(topic.id, index, partition);
        match &reassignment.replicas {
            Some(replicas) => self.start(image, &mut change, replicas)?,
            None => cancel(&election, &mut change, topic, index)?,
        }
        // Whoever takes replicas away, or calls their addition off, has chosen their number.
        if target_of(&change.target).len() < target_of(partition).len() {
            change.target.wanted_replicas = 0;
        }
        election.finish_reassignment(&mut change, topic);
        Ok(change.build().map(Into::into))
    }

    fn start(
        &self,
        image: &Image,
        change: &mut PartitionChangeBuilder<'_>,
        replicas: &[BrokerId],
    ) -> Result<(), ControllerError> {
        let current = change.current;
        validate_manual_assignment(image, replicas, &current.replicas, None)?;
        let (from, to) = (current.replicas.len() - current.removing_replicas.len(), replicas.len());
        if !self.may_change_factor && from != to {
            return Err(PlacementError::FactorChanged { from, to }.into());
        }
        set_target(image, change, replicas);
        if change.target.replicas.len() > 1 && !image.has_replication() {
            return Err(ReplicaAssignmentError::ReplicationDisabled.into());
        }
        Ok(())
    }
}

pub(super) fn set_target(
    image: &Image,
    change: &mut PartitionChangeBuilder<'_>,
    replicas: &[BrokerId],
) {
    let current = change.current;
    let removing = difference(&current.replicas, replicas);
    let all = replicas.iter().chain(&removing).copied().collect();
    // A replica that an earlier reassignment was adding still has to catch up.
    let original = difference(&current.replicas, &current.adding_replicas);
    change.target.adding_replicas = difference(replicas, &original);
    change.target.removing_replicas = removing;
    change.set_replicas(all, |id| default_directory(image, id));
}

/// Returns to the replicas from before the reassignment.
pub(super) fn cancel(
    election: &LeaderElection<'_>,
    change: &mut PartitionChangeBuilder<'_>,
    topic: &TopicImage,
    index: i32,
) -> Result<(), ControllerError> {
    let current = change.current;
    if !current.is_reassigning() {
        return Err(PartitionRequestError::NoReassignment.into());
    }
    let mut original = current.replicas.clone();
    original.retain(|id| !current.adding_replicas.contains(id));
    let has_all_records = original.iter().any(|id| current.isr.contains(id));
    if original.is_empty() || !(has_all_records || election.allows_unclean_election(topic)) {
        return Err(ReplicaAssignmentError::UncleanRevert(topic.name.clone(), index).into());
    }
    // A leader that was being added stays until it has handed over.
    if let Some(leader) = current.leader.filter(|id| has_all_records && !original.contains(id)) {
        change.end_reassignment(original.into_iter().chain([leader]).collect());
        change.target.adding_replicas = vec![leader];
        change.target.removing_replicas = vec![leader];
        return Ok(());
    }
    // The election cannot tell any more that the replicas with the uploaded records have left.
    change.target.is_recovering |= !has_all_records && election.image.may_be_uploaded(&topic.name);
    change.end_reassignment(original);
    Ok(())
}

/// The brokers of `left` that are not in `right`, by ascending id.
fn difference(left: &[BrokerId], right: &[BrokerId]) -> Vec<BrokerId> {
    let mut rest: Vec<BrokerId> = left.iter().copied().filter(|id| !right.contains(id)).collect();
    rest.sort_unstable();
    rest
}

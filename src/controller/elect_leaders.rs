//! ElectLeaders: an operator's preferred and unclean elections (KIP-183, KIP-460).

use std::sync::Arc;

use uuid::Uuid;

use super::brokers::ControllerSoftState;
use super::election::LeaderElection;
use super::error::{ControllerError, InvalidRequestError, PartitionRequestError, SizeLimitError};
use super::machine::{Controller, ControllerContext, ControllerRequest, ControllerResult};
use super::partition_change::PartitionChangeBuilder;
use super::request::{ElectLeadersParams, ElectLeadersResult, PartitionResults};
use ottla_base::common::{BrokerId, LeaderEpoch, TopicName};
use ottla_base::machine::Decision;
use ottla_metadata::{Image, PartitionRegistration, TopicImage};
use ottla_protocol::records::metadata::MetadataRecord;

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

impl ControllerRequest for ElectLeadersParams {
    type Response = Result<ElectLeadersResult, ControllerError>;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        if !matches!(self.election_type, PREFERRED | UNCLEAN) {
            let error = InvalidRequestError::UnknownElectionType(self.election_type);
            return ControllerResult::from_error(error);
        }
        let all_partitions = || {
            let topics = image.topics().iter();
            topics.map(|it| (it.name.clone(), it.partitions.keys().copied().collect())).collect()
        };
        let election = LeaderElection::new(image, soft, cx);
        let mut records = Vec::new();
        let mut elected = self.elected.clone();
        let mut is_finished = true;
        let mut results = Vec::new();
        for (topic, indexes) in self.topics.clone().unwrap_or_else(all_partitions) {
            let topic_id = image.topics().id(&topic).unwrap_or_default();
            let mut partitions = Vec::new();
            for index in indexes {
                let result = match elected.contains(&(topic_id, index)) {
                    true => self.outcome(image, &topic, index).unwrap_or_else(|| {
                        is_finished = false;
                        Ok(())
                    }),
                    false => self.elect(image, &election, &topic, index).map(|record| {
                        let has_room = records.len() < Decision::<Controller>::RECORDS_MAX;
                        let Some(record) = record.filter(|_| has_room) else {
                            return is_finished = false;
                        };
                        is_finished &= !begins_handover(&record);
                        elected.insert((topic_id, index));
                        records.push(record);
                    }),
                };
                if self.topics.is_some() || result != Err(PartitionRequestError::ElectionNotNeeded)
                {
                    partitions.push((index, result.map_err(ControllerError::from)));
                }
            }
            results.push(PartitionResults { topic, partitions });
        }
        let response = Ok(match is_finished {
            true => ElectLeadersResult::Finished(results),
            false => ElectLeadersResult::Unfinished { elected },
        });
        let plan = ControllerResult { records, response };
        if plan.fits_in_batch(cx) {
            plan
        } else {
            ControllerResult::from_error(SizeLimitError::Batch)
        }
    }
}

impl ElectLeadersParams {
    /// What has become of an earlier round's election. Returns `None` while its handover goes on.
    fn outcome(
        &self,
        image: &Image,
        name: &TopicName,
        index: i32,
    ) -> Option<Result<(), PartitionRequestError>> {
        let partition = image.topic(name).and_then(|topic| topic.partition(index));
        let is_not_preferred = |it: &&Arc<PartitionRegistration>| {
            self.election_type == PREFERRED && it.leader.as_ref() != it.replicas.first()
        };
        match partition.filter(is_not_preferred) {
            None => Some(Ok(())),
            Some(partition) if self.may_wait && !partition.successors.is_empty() => None,
            Some(_) => Some(Err(PartitionRequestError::PreferredLeaderNotAvailable)),
        }
    }

    /// Returns `None` for an election that is put off.
    fn elect(
        &self,
        image: &Image,
        election: &LeaderElection<'_>,
        name: &TopicName,
        index: i32,
    ) -> Result<Option<MetadataRecord>, PartitionRequestError> {
        use PartitionRequestError::{ElectionNotNeeded, PreferredLeaderNotAvailable, Unknown};
        let topic = image.topic(name).ok_or_else(|| Unknown(format!("No such topic as {name}")))?;
        let unknown_partition = || Unknown(format!("No such partition as {name}-{index}"));
        let partition = topic.partition(index).ok_or_else(unknown_partition)?;
        match (self.election_type, partition.leader) {
            (PREFERRED, leader) if leader.as_ref() != partition.replicas.first() => {
                let change = election.elect_preferred(topic, index, partition);
                Ok(Some(change.ok_or(PreferredLeaderNotAvailable)?.build_even_if_empty().into()))
            }
            (UNCLEAN, None) => self.elect_unclean(election, topic, index, partition),
            _ => Err(ElectionNotNeeded),
        }
    }

    /// Elects the most complete log among the replicas that are up, even if all are damaged.
    fn elect_unclean(
        &self,
        election: &LeaderElection<'_>,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
    ) -> Result<Option<MetadataRecord>, PartitionRequestError> {
        let mut change = PartitionChangeBuilder::new(topic.id, index, partition);
        election.ensure_leader(&mut change, topic);
        if change.target.leader.is_none() {
            // An election of all partitions must not empty those that a restart would bring back.
            if let [sole] = partition.replicas[..]
                && self.topics.is_some()
                && election.is_up(sole)
            {
                return restart_empty(change, sole).map(Some);
            }
            let survey = election.survey(&change);
            if self.may_wait && survey.has_pending() {
                return Ok(None);
            }
            let leader = survey
                .best_despite_loss()
                .ok_or(PartitionRequestError::EligibleLeadersNotAvailable)?;
            change.set_unclean_leader(leader);
        }
        Ok(Some(change.build_even_if_empty().into()))
    }
}

fn begins_handover(record: &MetadataRecord) -> bool {
    matches!(record, MetadataRecord::PartitionChange(it) if !it.successors.is_empty())
}

/// Gives up a sole replica whose directory is gone. By the jump of the epoch, its broker knows to
/// create an empty log, and to set the old one aside if that returns.
fn restart_empty(
    mut change: PartitionChangeBuilder<'_>,
    broker: BrokerId,
) -> Result<MetadataRecord, PartitionRequestError> {
    let step = PartitionRegistration::RESTART_EPOCH_STEP;
    let epoch = (change.current.leader_epoch.0 / step + 1).checked_mul(step);
    change.target.leader_epoch =
        LeaderEpoch(epoch.ok_or(PartitionRequestError::EligibleLeadersNotAvailable)?);
    change.target.partition_epoch += 1;
    change.set_directory(broker, Uuid::nil());
    change.set_unclean_leader(broker);
    Ok(change.target.to_record(change.topic_id.0, change.index).into())
}

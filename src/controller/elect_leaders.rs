//! ElectLeaders: an operator's preferred and unclean elections (KIP-183, KIP-460).

use std::collections::BTreeSet;

use uuid::Uuid;

use super::brokers::ControllerSoftState;
use super::election::LeaderElection;
use super::error::{ControllerError, InvalidRequestError, PartitionRequestError, SizeLimitError};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::partition_change::PartitionChangeBuilder;
use super::placement::is_active;
use super::request::{ElectLeadersParams, PartitionResults};
use ottla_base::common::TopicName;
use ottla_metadata::{Image, LOST_DIRECTORY_ID, PartitionRegistration, TopicImage};
use ottla_protocol::records::metadata::PartitionChangeRecord;

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

impl ControllerRequest for ElectLeadersParams {
    type Response = Result<Vec<PartitionResults>, ControllerError>;

    fn plan(
        &self,
        image: &Image,
        _soft: &mut ControllerSoftState,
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
        let election = LeaderElection::new(image, cx);
        let mut records = Vec::new();
        let mut elected = BTreeSet::new();
        let mut results = Vec::new();
        for (topic, indexes) in self.topics.clone().unwrap_or_else(all_partitions) {
            let mut partitions = Vec::new();
            for index in indexes {
                let result = self.elect(image, &election, &topic, index).map(|record| {
                    if elected.insert((record.topic_id, index)) {
                        records.push(record.into());
                    }
                });
                if self.topics.is_some() || result != Err(PartitionRequestError::ElectionNotNeeded)
                {
                    partitions.push((index, result.map_err(ControllerError::from)));
                }
            }
            results.push(PartitionResults { topic, partitions });
        }
        let plan = ControllerResult { records, response: Ok(results) };
        if plan.fits_in_batch(cx) {
            plan
        } else {
            ControllerResult::from_error(SizeLimitError::Batch)
        }
    }
}

impl ElectLeadersParams {
    fn elect(
        &self,
        image: &Image,
        election: &LeaderElection<'_>,
        name: &TopicName,
        index: i32,
    ) -> Result<PartitionChangeRecord, PartitionRequestError> {
        use PartitionRequestError::{
            ElectionNotNeeded, EligibleLeadersNotAvailable, PreferredLeaderNotAvailable, Unknown,
        };
        let topic = image.topic(name).ok_or_else(|| Unknown(format!("No such topic as {name}")))?;
        let unknown_partition = || Unknown(format!("No such partition as {name}-{index}"));
        let partition = topic.partition(index).ok_or_else(unknown_partition)?;
        match (self.election_type, partition.leader) {
            (PREFERRED, leader) if leader.as_ref() != partition.replicas.first() => {
                election.elect_preferred(topic, index, partition).ok_or(PreferredLeaderNotAvailable)
            }
            (UNCLEAN, None) => elect_unclean(image, election, topic, index, partition)
                .ok_or(EligibleLeadersNotAvailable),
            _ => Err(ElectionNotNeeded),
        }
    }
}

/// Elects any replica that is up. One that has reported a loss of records is the last resort.
fn elect_unclean(
    image: &Image,
    election: &LeaderElection<'_>,
    topic: &TopicImage,
    index: i32,
    partition: &PartitionRegistration,
) -> Option<PartitionChangeRecord> {
    let mut change = PartitionChangeBuilder::new(topic.id, index, partition);
    election.ensure_leader(&mut change, topic);
    if change.target.leader.is_some() {
        return change.build();
    }
    let replicas = || partition.replicas.iter().copied();
    if let Some(leader) = replicas().find(|id| election.is_acceptable_leader(partition, *id)) {
        change.set_unclean_leader(leader);
        return change.build();
    }
    let is_damaged =
        |id| is_active(image, id) && partition.replica_directory(id) == LOST_DIRECTORY_ID;
    let leader = replicas().find(|id| partition.replicas.len() > 1 && is_damaged(*id))?;
    change.set_directory(leader, Uuid::nil());
    change.set_unclean_leader(leader);
    change.build()
}

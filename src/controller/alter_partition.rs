//! AlterPartition: a leader's changes of its ISR, with the checks in Kafka's order.

use std::collections::BTreeSet;

use super::brokers::{ControllerSoftState, check_broker_epoch};
use super::election::LeaderElection;
use super::error::{ControllerError, SizeLimitError};
use super::health::others_in_sync;
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::partition_change::PartitionChangeBuilder;
use super::request::{AlterPartitionParams, AlteredPartition, IsrChange};
use ottla_base::common::{BrokerId, IntoBTree, LeaderEpoch};
use ottla_metadata::{Image, PartitionRegistration, TopicImage};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::records::metadata::MetadataRecord;

impl ControllerRequest for AlterPartitionParams {
    const IS_FROM_NODE: bool = true;
    /// Only brokers read these errors, and they have no messages.
    type Response = Result<Vec<Result<AlteredPartition, ErrorCode>>, ControllerError>;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        if let Err(error) = check_broker_epoch(image, self.broker, self.broker_epoch) {
            return ControllerResult::from_error(error);
        }
        let election = LeaderElection::new(image, soft, cx);
        let mut records = Vec::new();
        let (mut changed, mut has_resigned) = (BTreeSet::new(), false);
        let results = self.changes.iter().map(|change| {
            // A second change of a partition was made for the epoch that the first has ended.
            if changed.contains(&(change.topic_id, change.index)) {
                return Err(ErrorCode::InvalidUpdateVersion);
            }
            let count = records.len();
            let result = self.alter(image, &election, change, &mut records);
            if let Some(record) = records.get(count) {
                changed.insert((change.topic_id, change.index));
                has_resigned |= change.next_leader.is_none() && self.is_resignation(record);
            }
            result
        });
        let response = Ok(results.collect());
        let plan = ControllerResult { records, response };
        if !plan.fits_in_batch(cx) {
            return ControllerResult::from_error(SizeLimitError::Batch);
        }
        if has_resigned {
            soft.returns.note_loss(self.broker, cx);
        }
        // A broker that shuts down stays until the others know of these changes too.
        if let Some(session) = soft.sessions.get_mut(self.broker).filter(|_| !changed.is_empty()) {
            session.shutdown_offset = None;
        }
        soft.returns.schedule(image, cx);
        soft.schedule_rebalance(cx);
        plan
    }
}

impl AlterPartitionParams {
    fn alter(
        &self,
        image: &Image,
        election: &LeaderElection<'_>,
        requested: &IsrChange,
        records: &mut Vec<MetadataRecord>,
    ) -> Result<AlteredPartition, ErrorCode> {
        let topic = image.topics().by_id(requested.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let partition =
            topic.partition(requested.index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.check_epochs(partition, requested)?;
        let mut change = PartitionChangeBuilder::new(topic.id, requested.index, partition);
        match requested.next_leader {
            Some(next_leader) => election.end_handover(&mut change, topic, next_leader),
            None => self.change_isr(election, topic, requested, &mut change)?,
        }
        election.finish_reassignment(&mut change, topic);
        let record = change.build_even_if_empty();
        let epoch_step = i32::from(record.leader >= 0);
        records.push(record.into());
        if change.target.leader != Some(self.broker) {
            return Err(ErrorCode::NewLeaderElected);
        }
        Ok(AlteredPartition {
            leader_epoch: LeaderEpoch(partition.leader_epoch.0 + epoch_step),
            partition_epoch: partition.partition_epoch + 1,
            isr: change.target.isr,
            is_recovering: change.target.is_recovering,
        })
    }

    /// Unlike in Kafka, an unchanged ISR bumps the partition epoch too. That is how a leader rules
    /// out that an earlier request of unknown fate takes effect later. Also unlike in Kafka, a leader
    /// may leave the ISR, which elects another member, and does so if no follower can reach it.
    fn change_isr(
        &self,
        election: &LeaderElection<'_>,
        topic: &TopicImage,
        requested: &IsrChange,
        change: &mut PartitionChangeBuilder<'_>,
    ) -> Result<(), ErrorCode> {
        let (image, partition) = (election.image, change.current);
        let isr: Vec<BrokerId> = requested.isr.iter().map(|(id, _)| *id).collect();
        let is_valid = !isr.is_empty()
            && isr.iter().all(|id| partition.replicas.contains(id))
            && isr.iter().into_btree_set().len() == isr.len()
            && (!requested.is_recovering || (partition.is_recovering && isr.len() == 1));
        if !is_valid {
            return Err(ErrorCode::InvalidRequest);
        }
        let is_eligible = |(id, epoch): &(BrokerId, i64)| {
            election.is_acceptable_leader(partition, *id)
                && (*epoch == -1 || image.broker(*id).is_some_and(|it| it.epoch == *epoch))
        };
        // A follower whose syncs hang still fetches, but would be removed again at once.
        let joins_in_vain = |id: &BrokerId| {
            !partition.isr.contains(id)
                && election.is_stalled(partition, *id)
                && isr.len() > election.min_isr(topic, partition)
        };
        if !requested.isr.iter().all(is_eligible) || isr.iter().any(joins_in_vain) {
            return Err(ErrorCode::IneligibleReplica);
        }

        change.target.is_recovering = requested.is_recovering;
        let followers = others_in_sync(partition, self.broker);
        let drops_follower = followers.iter().any(|id| !isr.contains(id));
        match election.successor_after_cut(partition, self.broker).filter(|_| drops_follower) {
            Some(successor) => {
                change.set_leader(successor);
                election.set_isr(change, topic, followers);
            }
            None => election.set_isr(change, topic, isr),
        }
        Ok(())
    }

    /// The end of a reassignment may also change the leader, but says nothing against it.
    fn is_resignation(&self, record: &MetadataRecord) -> bool {
        matches!(record, MetadataRecord::PartitionChange(it) if it.replicas.is_none() && it.leader >= 0 && it.leader != self.broker.0)
    }

    fn check_epochs(
        &self,
        partition: &PartitionRegistration,
        requested: &IsrChange,
    ) -> Result<(), ErrorCode> {
        // A leader that knows more than this controller has heard from its successor.
        if requested.leader_epoch > partition.leader_epoch
            || requested.partition_epoch > partition.partition_epoch
        {
            Err(ErrorCode::NotController)
        } else if requested.leader_epoch < partition.leader_epoch {
            Err(ErrorCode::FencedLeaderEpoch)
        } else if partition.leader != Some(self.broker) {
            Err(ErrorCode::InvalidRequest)
        } else if requested.partition_epoch < partition.partition_epoch {
            Err(ErrorCode::InvalidUpdateVersion)
        } else {
            Ok(())
        }
    }
}

//! Decides ConsumerGroupDescribe.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::state::{Consumer, ConsumerMember};
use crate::group::classic::ClassicGroups;
use crate::group::decider::{GroupDecider, GroupRequest};
use crate::group::error::GroupError;
use crate::group::membership::{Assignment, without_epochs};
use crate::group::types::{GroupId, MemberId};
use ottla_base::common::{IntoBTree, TopicId, TopicName};
use ottla_metadata::Image;

/// The result of ConsumerGroupDescribe (key 69) for one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerGroupDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub target_epoch: i32,
    pub assignor: Arc<str>,
    pub members: Vec<ConsumerMemberDescription>,
}

/// A member in a [`ConsumerGroupDescription`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerMemberDescription {
    pub id: MemberId,
    pub member: ConsumerMember,
    /// The current assignment, including partitions pending revocation.
    pub assigned: Vec<AssignedTopic>,
    pub target: Vec<AssignedTopic>,
}

/// The assigned partitions of one existing topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AssignedTopic {
    pub id: TopicId,
    pub name: TopicName,
    pub partitions: Vec<i32>,
}

/// Describes one group of a ConsumerGroupDescribe request.
#[derive(Debug)]
pub struct DescribeConsumerGroup {
    pub group_id: GroupId,
}

impl GroupRequest for DescribeConsumerGroup {
    type Response = Result<ConsumerGroupDescription, GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, _: &mut ClassicGroups) -> Self::Response {
        let group = decider.state.find_group::<Consumer>(&self.group_id)?;
        let members = group.members.iter().map(|(id, member)| {
            let mut assigned = without_epochs(&member.current.assigned);
            for (topic, partitions) in without_epochs(&member.current.revoking) {
                assigned.entry(topic).or_default().extend(partitions);
            }
            ConsumerMemberDescription {
                id: id.clone(),
                member: member.clone(),
                assigned: with_topic_names(&assigned, &decider.image),
                target: with_topic_names(&group.target_assignment(id), &decider.image),
            }
        });
        Ok(ConsumerGroupDescription {
            state: group.reconciliation_state(),
            epoch: group.epoch.epoch,
            target_epoch: group.target_epoch.epoch,
            assignor: decider.assignor_name(group),
            members: members.collect(),
        })
    }
}

pub fn with_topic_names(assignment: &Assignment, image: &Image) -> Vec<AssignedTopic> {
    let topics = assignment.iter().filter_map(|(id, partitions)| {
        let topic = image.topics().by_id(*id)?;
        let partitions = partitions.iter().copied().collect();
        Some((topic.name.clone(), AssignedTopic { id: *id, name: topic.name.clone(), partitions }))
    });
    let by_name: BTreeMap<TopicName, AssignedTopic> = topics.into_btree_map();
    by_name.into_values().collect()
}

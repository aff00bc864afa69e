//! Answers ShareGroupDescribe, and lists the partitions that have offsets.

use super::assignor::ASSIGNOR_NAME;
use super::state::{Share, ShareGroup};
use crate::group::consumer::{AssignedTopic, with_topic_names};
use crate::group::coordinator::{GroupCoordinator, to_group_error, validate_group_id};
use crate::group::error::GroupError;
use crate::group::membership::{GroupKind, Member, without_epochs};
use crate::group::types::{GroupId, MemberId};
use ottla_base::common::IntoBTree;

/// The result of ShareGroupDescribe (key 77) for one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub target_epoch: i32,
    pub assignor: &'static str,
    pub members: Vec<ShareMemberDescription>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareMemberDescription {
    pub id: MemberId,
    pub member: Member<Share>,
    pub assigned: Vec<AssignedTopic>,
}

impl GroupCoordinator {
    /// The outer error is the shard's, and the inner one says that there is no such share group.
    pub(in crate::group) async fn read_share_group(
        &self,
        id: &GroupId,
    ) -> Result<Result<ShareGroup, GroupError>, GroupError> {
        let shard = self.shard_for_group(id)?;
        let result = shard.read(|machine| machine.find_group(id).cloned()).await;
        result.map_err(|error| to_group_error(&error))
    }

    pub async fn describe_share_group(
        &self,
        id: &GroupId,
    ) -> Result<ShareGroupDescription, GroupError> {
        validate_group_id(id)?;
        let (group, image) = (self.read_share_group(id).await??, self.image());
        let members = group.members.iter().map(|(id, member)| ShareMemberDescription {
            id: id.clone(),
            member: member.clone(),
            assigned: with_topic_names(&without_epochs(&member.current.assigned), &image),
        });
        Ok(ShareGroupDescription {
            state: Share::state(&group),
            epoch: group.epoch.epoch,
            target_epoch: group.target_epoch.epoch,
            assignor: ASSIGNOR_NAME,
            members: members.collect(),
        })
    }

    /// The initialized partitions of a share group. Any other id has none.
    pub async fn share_partitions(&self, id: &GroupId) -> Result<Vec<AssignedTopic>, GroupError> {
        let group = self.read_share_group(id).await?.unwrap_or_default();
        let topics = group.state_topics().iter().filter(|(_, it)| !it.initialized.is_empty());
        let partitions =
            topics.map(|(id, topic)| (*id, topic.initialized.clone())).into_btree_map();
        Ok(with_topic_names(&partitions, &self.image()))
    }
}

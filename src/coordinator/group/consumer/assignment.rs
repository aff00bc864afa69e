//! The three steps by which a heartbeat advances a consumer group: bumping the group epoch,
//! computing the target assignment, and reconciling the member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::assignor::{Assignor, GroupSpec, MemberSpec};
use super::record::ConsumerDetail;
use super::state::{Consumer, ConsumerDraft, ConsumerGroup, MemberSubscription};
use crate::group::decider::GroupDecider;
use crate::group::error::GroupError;
use crate::group::events::RebalanceCause;
use crate::group::membership::{Assignment, MembershipError, Reconciler};
use crate::group::types::MemberId;
use ottla_base::common::TopicId;

impl GroupDecider<'_> {
    pub fn update_consumer_epoch(
        &mut self,
        draft: &mut ConsumerDraft,
        cause: Option<RebalanceCause>,
    ) {
        self.update_group_epoch(draft, cause);
        if draft.group.details.has_partition_metadata {
            draft.push_detail(ConsumerDetail::PartitionMetadata { exists: false });
        }
    }

    pub fn update_target_assignment(
        &mut self,
        draft: &mut ConsumerDraft,
    ) -> Result<(), GroupError> {
        if self.is_assignment_due(draft) {
            let assignor = self.select_assignor(&draft.group)?;
            let targets = assignor.assign(&self.group_spec(&draft.group));
            draft.set_targets(targets, self.cx.now_ms);
        }
        Ok(())
    }

    /// The assignor that most members request, or else the first one configured on the broker.
    fn select_assignor(&self, group: &ConsumerGroup) -> Result<Assignor, MembershipError> {
        let name = self.assignor_name(group);
        Assignor::from_name(&name)
            .ok_or_else(|| MembershipError::Assignor(format!("there is no assignor {name}")))
    }

    /// The short name of the group's assignor, as clients know it.
    pub fn assignor_name(&self, group: &ConsumerGroup) -> Arc<str> {
        let first = || self.config.consumer_assignors.first().map(|name| Arc::from(&**name));
        let name = group.preferred_assignor().cloned().or_else(first).unwrap_or_default();
        Assignor::from_name(&name).map_or(name, |assignor| assignor.name().into())
    }

    fn group_spec(&self, group: &ConsumerGroup) -> GroupSpec {
        let mut partition_counts = BTreeMap::new();
        let members = group.members.iter().map(|(id, member)| {
            let topics = self.subscribed_topic_ids(group, &member.metadata);
            for topic in topics.iter().filter_map(|id| self.image.topics().by_id(*id)) {
                partition_counts.insert(topic.id, topic.partition_count());
            }
            MemberSpec {
                id: id.clone(),
                instance_id: member.metadata.instance_id.clone(),
                topics,
                target: group.target_assignment(id),
            }
        });
        let members = members.collect();
        GroupSpec { members, partition_counts }
    }

    /// The ids of the existing topics that `subscription` covers.
    fn subscribed_topic_ids(
        &self,
        group: &ConsumerGroup,
        subscription: &MemberSubscription,
    ) -> BTreeSet<TopicId> {
        let names = group.member_topics(subscription);
        names.iter().filter_map(|name| self.image.topics().id(name)).collect()
    }

    /// Advances a member one step towards its target assignment.
    ///
    /// # Errors
    /// [`MembershipError::UnknownState`] if the member must rejoin.
    pub fn reconcile_member(
        &mut self,
        draft: &mut ConsumerDraft,
        id: &MemberId,
        subscription_changed: bool,
        owned: Option<&Assignment>,
    ) -> Result<(), GroupError> {
        let Some(member) = draft.group.members.get(id).cloned() else { return Ok(()) };
        let target_epoch = draft.group.target_epoch.epoch;
        if !subscription_changed && member.current.is_reconciled_to(target_epoch) {
            return Ok(());
        }
        let subscribed = self.subscribed_topic_ids(&draft.group, &member.metadata);
        let reconciler = Reconciler::<Consumer> {
            target_epoch,
            target: &draft.group.target_assignment(id),
            is_subscribed: &|topic| subscribed.contains(topic),
            subscription_changed,
            owned,
            has_owner: &|topic, partition| draft.group.has_owner(*topic, partition),
        };
        let next = reconciler.reconcile(&member.current)?;
        draft.set_current(id, next);
        Ok(())
    }
}

//! The three steps by which a heartbeat advances a consumer group: bumping the group epoch,
//! computing the target assignment, and reconciling the member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::assignor::{Assignor, GroupSpec, MemberSpec};
use super::draft::GroupDraft;
use super::error::ConsumerGroupError;
use super::metadata_hash::hash_topics;
use super::reconcile::Reconciler;
use super::record::ConsumerChange;
use super::state::{Assignment, ConsumerGroup, MemberSubscription, TargetEpoch};
use crate::group::decider::GroupDecider;
use crate::group::error::GroupError;
use crate::group::events::{RebalanceCause, RebalanceReason};
use crate::group::machine::GroupEffect;
use crate::group::types::{GroupId, MemberId};
use ottla_base::common::{Offset, TopicId};

/// Soft state that tracks whether a consumer group is up to date with the cluster's topics.
#[derive(Debug, Default)]
pub struct TopicWatch {
    /// The end offset of the image from which the metadata hash was last computed.
    pub checked_image_offset: Option<Offset>,
    /// Whether the group's regular expressions are being resolved in the background.
    pub is_resolving: bool,
}

pub type TopicWatches = BTreeMap<GroupId, TopicWatch>;

impl GroupDecider<'_> {
    /// Bumps the group epoch if a `cause` is given or the metadata of the subscribed topics has
    /// changed. Without a cause, the hash is computed only once per image.
    pub fn update_group_epoch(&mut self, draft: &mut GroupDraft, cause: Option<RebalanceCause>) {
        let checked_offset =
            self.topic_watches.get(&draft.id).and_then(|watch| watch.checked_image_offset);
        if cause.is_none() && checked_offset == Some(self.image.end_offset) {
            return;
        }
        let metadata_hash = hash_topics(&draft.group.subscribed_topics(), &self.image);
        if cause.is_some() || metadata_hash != draft.group.epoch.metadata_hash {
            draft.bump_epoch(metadata_hash, cause.unwrap_or(RebalanceReason::Topics.into()));
            draft.effects.push(GroupEffect::ConsumerEpochBumped);
        }
        if draft.group.has_partition_metadata {
            draft.push(ConsumerChange::PartitionMetadata { exists: false });
        }
        draft.checked_image_offset = Some(self.image.end_offset);
    }

    /// Computes a new target assignment if the group epoch is ahead of it, but at most once per
    /// assignment interval, so that many joining members share one computation (KIP-1263).
    pub fn update_target_assignment(&mut self, draft: &mut GroupDraft) -> Result<(), GroupError> {
        let epoch = draft.group.epoch.epoch;
        let last = draft.group.target_epoch;
        if last.epoch >= epoch {
            return Ok(());
        }
        let interval_ms = i64::from(self.group_settings(&draft.id).assignment_interval_ms);
        let next_ms = last.timestamp_ms.saturating_add(interval_ms);
        if last.timestamp_ms != 0 && self.cx.now_ms < next_ms {
            return Ok(());
        }
        let assignor = self.select_assignor(&draft.group)?;
        let spec = self.group_spec(&draft.group);
        for (member, target) in spec.members.iter().zip(assignor.assign(&spec)) {
            if draft.group.targets.get(&member.id).is_none_or(|previous| **previous != target) {
                draft.push(ConsumerChange::Target(member.id.clone(), Some(Arc::new(target))));
            }
        }
        let target = TargetEpoch { epoch, timestamp_ms: self.cx.now_ms };
        draft.push(ConsumerChange::TargetEpoch(Some(target)));
        Ok(())
    }

    /// The assignor that most members request, or else the first one configured on the broker.
    fn select_assignor(&self, group: &ConsumerGroup) -> Result<Assignor, ConsumerGroupError> {
        let name = self.assignor_name(group);
        Assignor::from_name(&name)
            .ok_or_else(|| ConsumerGroupError::Assignor(format!("there is no assignor {name}")))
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
            let topics = self.subscribed_topic_ids(group, &member.subscription);
            for topic in topics.iter().filter_map(|id| self.image.topics().by_id(*id)) {
                partition_counts.insert(topic.id, topic.partition_count());
            }
            MemberSpec {
                id: id.clone(),
                instance_id: member.subscription.instance_id.clone(),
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
    /// [`ConsumerGroupError::UnknownState`] if the member must rejoin.
    pub fn reconcile_member(
        &mut self,
        draft: &mut GroupDraft,
        id: &MemberId,
        subscription_changed: bool,
        owned: Option<&Assignment>,
    ) -> Result<(), GroupError> {
        let Some(member) = draft.group.members.get(id).cloned() else { return Ok(()) };
        let target_epoch = draft.group.target_epoch.epoch;
        if !subscription_changed && member.current.is_reconciled_to(target_epoch) {
            return Ok(());
        }
        let reconciler = Reconciler {
            target_epoch,
            target: &draft.group.target_assignment(id),
            subscribed: &self.subscribed_topic_ids(&draft.group, &member.subscription),
            subscription_changed,
            owned,
            has_owner: &|topic, partition| draft.group.has_owner(topic, partition),
        };
        let next = reconciler.reconcile(&member.current)?;
        if next != *member.current {
            draft.push(ConsumerChange::Current(id.clone(), Some(Arc::new(next))));
        }
        Ok(())
    }
}

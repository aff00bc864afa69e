//! [`GroupDraft`], the working copy of a consumer group during one decision. Each record is applied
//! to the copy as it is produced, so later steps see the changes of earlier ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::assignor::{Assignor, GroupSpec, MemberSpec};
use super::change::ConsumerChange;
use super::hash::hash_topics;
use super::reconcile::Reconciler;
use super::state::{Assignment, ConsumerGroup, GroupEpoch, MemberSubscription, TargetEpoch};
use super::types::ConsumerGroupError;
use crate::common::{Offset, TopicId};
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::events::{RebalanceCause, RebalanceReason, RebalanceStart};
use crate::coordinator::group::machine::{ClassicGroups, GroupDecider, GroupEffect};
use crate::coordinator::group::record::GroupRecord;
use crate::coordinator::group::timers::GroupTimer;
use crate::coordinator::group::types::{CONSUMER_TYPE, GroupId, MemberId};

/// Soft state that tracks whether a consumer group is up to date with the cluster's topics.
#[derive(Debug, Default)]
pub struct TopicWatch {
    /// The end offset of the image from which the metadata hash was last computed.
    pub checked_image_offset: Option<Offset>,
    /// Whether the group's regular expressions are being resolved in the background.
    pub is_resolving: bool,
}

pub type TopicWatches = BTreeMap<GroupId, TopicWatch>;

/// A cheap copy of a group, and the records applied to it so far. Dropping it discards them.
pub struct GroupDraft {
    pub id: GroupId,
    pub group: ConsumerGroup,
    records: Vec<GroupRecord>,
    checked_image_offset: Option<Offset>,
    /// Effects that are emitted only if the records are written.
    pub effects: Vec<GroupEffect>,
    /// Whether this draft replaces a classic group.
    pub was_classic: bool,
}

impl GroupDraft {
    pub fn new(id: &GroupId, group: &ConsumerGroup) -> Self {
        let (id, group) = (id.clone(), group.clone());
        Self {
            id,
            group,
            records: Vec::new(),
            checked_image_offset: None,
            effects: Vec::new(),
            was_classic: false,
        }
    }

    /// Starts an empty consumer group that replaces the classic group with the same id.
    pub fn replacing_classic(id: &GroupId) -> Self {
        let mut draft = Self::new(id, &ConsumerGroup::default());
        draft.records.push(GroupRecord::group_tombstone(id.clone()));
        draft.was_classic = true;
        draft
    }

    pub fn push(&mut self, change: ConsumerChange) {
        self.group.apply(&change);
        self.records.push(GroupRecord::Consumer { group_id: self.id.clone(), change });
    }

    /// Increments the group epoch, which starts a rebalance.
    pub fn bump_epoch(&mut self, metadata_hash: i64, cause: RebalanceCause) {
        let (group_id, epoch) = (self.id.clone(), self.group.epoch.epoch + 1);
        self.push(ConsumerChange::Epoch(Some(GroupEpoch { epoch, metadata_hash })));
        let rebalance = RebalanceStart { group_id, protocol: CONSUMER_TYPE, epoch, cause };
        self.effects.push(GroupEffect::RebalanceStarted(rebalance));
    }

    /// The cause to report if this member's request starts a rebalance. Call it before the member
    /// is added to the draft.
    pub fn rebalance_cause(&self, id: &MemberId) -> RebalanceCause {
        if self.group.members.contains_key(id) {
            RebalanceReason::Subscription
        } else {
            RebalanceReason::Join
        }
        .caused_by(id)
    }

    /// Adds the record of the classic group that replaces this group in a downgrade.
    pub fn push_classic_record(&mut self, record: GroupRecord) {
        self.records.push(record);
    }

    pub fn remove_member(&mut self, id: &MemberId) {
        self.push(ConsumerChange::Current(id.clone(), None));
        self.push(ConsumerChange::Target(id.clone(), None));
        self.push(ConsumerChange::Member(id.clone(), None));
    }
}

impl GroupDecider<'_> {
    /// Moves the draft's records and effects into the decision, and updates the soft state.
    ///
    /// # Errors
    /// [`GroupError::TooLarge`] if the records do not fit in a batch; nothing is changed.
    pub fn write_draft(
        &mut self,
        groups: &mut ClassicGroups,
        draft: &mut GroupDraft,
    ) -> Result<(), GroupError> {
        self.try_add_records(std::mem::take(&mut draft.records))?;
        self.decision.effects.append(&mut draft.effects);
        if draft.was_classic {
            self.unload_classic_group(groups, &draft.id);
            for (id, member) in &draft.group.members {
                let Some(classic) = &member.subscription.classic else { continue };
                self.arm_member_timer(
                    GroupTimer::Session,
                    &draft.id,
                    id,
                    classic.session_timeout_ms,
                );
            }
        }
        if let Some(checked_offset) = draft.checked_image_offset {
            self.topic_watches.entry(draft.id.clone()).or_default().checked_image_offset =
                Some(checked_offset);
        }
        Ok(())
    }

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
        let (epoch, last) = (draft.group.epoch.epoch, draft.group.target_epoch);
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

//! A decision on one consumer group in the making: records are applied to a copy of the group as
//! they are decided, so that each part of the decision sees what the parts before it did.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::change::ConsumerChange;
use super::state::{Assignment, ConsumerGroup, GroupEpoch, MemberSubscription, TargetEpoch};
use super::types::ConsumerGroupError;
use super::{assignor, hash, reconcile};
use crate::common::{Offset, TopicId};
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::events::{RebalanceCause, RebalanceReason, RebalanceStart};
use crate::coordinator::group::machine::{ClassicGroups, GroupDecider, GroupEffect};
use crate::coordinator::group::record::GroupRecord;
use crate::coordinator::group::timers::GroupTimer;
use crate::coordinator::group::types::{CONSUMER_TYPE, GroupId, MemberId};

/// What a coordinator remembers of a consumer group beside its records.
#[derive(Debug, Default)]
pub struct TopicWatch {
    /// End offset of the image that the group's topics were last compared with.
    pub checked_image_offset: Option<Offset>,
    /// Its regular expressions are being resolved.
    pub is_resolving: bool,
}

pub type TopicWatches = BTreeMap<GroupId, TopicWatch>;

/// The copy of the group with the records that made it.
pub struct GroupDraft {
    pub id: GroupId,
    pub group: ConsumerGroup,
    records: Vec<GroupRecord>,
    checked_image_offset: Option<Offset>,
    /// Told only if the records are written.
    pub effects: Vec<GroupEffect>,
    /// The group was a classic one until now.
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

    /// A group that takes the place of a classic one.
    pub fn replacing_classic(id: &GroupId) -> Self {
        let mut work = Self::new(id, &ConsumerGroup::default());
        work.records.push(GroupRecord::group_tombstone(id.clone()));
        work.was_classic = true;
        work
    }

    pub fn push(&mut self, change: ConsumerChange) {
        self.group.apply(&change);
        self.records.push(GroupRecord::Consumer { group_id: self.id.clone(), change });
    }

    /// Begins a rebalance.
    pub fn bump_epoch(&mut self, metadata_hash: i64, cause: RebalanceCause) {
        let (group_id, epoch) = (self.id.clone(), self.group.epoch.epoch + 1);
        self.push(ConsumerChange::Epoch(Some(GroupEpoch { epoch, metadata_hash })));
        let rebalance = RebalanceStart { group_id, protocol: CONSUMER_TYPE, epoch, cause };
        self.effects.push(GroupEffect::RebalanceStarted(rebalance));
    }

    /// The cause of the rebalance, should what this member is about to say begin one.
    pub fn rebalance_cause(&self, id: &MemberId) -> RebalanceCause {
        if self.group.members.contains_key(id) {
            RebalanceReason::Subscription
        } else {
            RebalanceReason::Join
        }
        .caused_by(id)
    }

    /// A record that is not of the consumer group.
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
    /// Puts the records into the decision.
    ///
    /// # Errors
    /// [`GroupError::TooLarge`]: nothing has changed.
    pub fn write_draft(
        &mut self,
        groups: &mut ClassicGroups,
        work: &mut GroupDraft,
    ) -> Result<(), GroupError> {
        self.try_add_records(std::mem::take(&mut work.records))?;
        self.decision.effects.append(&mut work.effects);
        if work.was_classic {
            self.unload_classic_group(groups, &work.id);
            for (id, member) in &work.group.members {
                let Some(classic) = &member.subscription.classic else { continue };
                self.arm_member_timer(
                    GroupTimer::Session,
                    &work.id,
                    id,
                    classic.session_timeout_ms,
                );
            }
        }
        if let Some(checked) = work.checked_image_offset {
            self.topic_watches.entry(work.id.clone()).or_default().checked_image_offset =
                Some(checked);
        }
        Ok(())
    }

    /// Compares the group with the image where that is due; the group's epoch goes up if its
    /// topics have changed, or for the `cause` that is given.
    pub fn update_group_epoch(&mut self, work: &mut GroupDraft, cause: Option<RebalanceCause>) {
        let checked = self.topic_watches.get(&work.id).and_then(|watch| watch.checked_image_offset);
        if cause.is_none() && checked == Some(self.image.end_offset) {
            return;
        }
        let metadata_hash = hash::hash_topics(&work.group.subscribed_topics(), &self.image);
        if cause.is_some() || metadata_hash != work.group.epoch.metadata_hash {
            work.bump_epoch(metadata_hash, cause.unwrap_or(RebalanceReason::Topics.into()));
            work.effects.push(GroupEffect::ConsumerEpochBumped);
        }
        if work.group.has_partition_metadata {
            work.push(ConsumerChange::PartitionMetadata { exists: false });
        }
        work.checked_image_offset = Some(self.image.end_offset);
    }

    /// A new target for the group's epoch, unless the last one is too fresh: a rebalance that many
    /// members join costs one assignment per interval (KIP-1263).
    pub fn update_target_assignment(&mut self, work: &mut GroupDraft) -> Result<(), GroupError> {
        let (epoch, last) = (work.group.epoch.epoch, work.group.target_epoch);
        if last.epoch >= epoch {
            return Ok(());
        }
        let interval_ms = i64::from(self.group_settings(&work.id).assignment_interval_ms);
        let next_ms = last.timestamp_ms.saturating_add(interval_ms);
        if last.timestamp_ms != 0 && self.cx.now_ms < next_ms {
            return Ok(());
        }
        let assignor = self.select_assignor(&work.group)?;
        let spec = self.group_spec(&work.group);
        for (member, target) in spec.members.iter().zip(assignor.assign(&spec)) {
            if work.group.targets.get(&member.id).is_none_or(|before| **before != target) {
                work.push(ConsumerChange::Target(member.id.clone(), Some(Arc::new(target))));
            }
        }
        let target = TargetEpoch { epoch, timestamp_ms: self.cx.now_ms };
        work.push(ConsumerChange::TargetEpoch(Some(target)));
        Ok(())
    }

    /// The assignor that most members want, else the broker's first.
    fn select_assignor(
        &self,
        group: &ConsumerGroup,
    ) -> Result<assignor::Assignor, ConsumerGroupError> {
        let name = self.assignor_name(group);
        assignor::Assignor::from_name(&name)
            .ok_or_else(|| ConsumerGroupError::Assignor(format!("there is no assignor {name}")))
    }

    /// By the name that clients know.
    pub fn assignor_name(&self, group: &ConsumerGroup) -> Arc<str> {
        let first = || self.config.consumer_assignors.first().map(|name| Arc::from(&**name));
        let name = group.preferred_assignor().cloned().or_else(first).unwrap_or_default();
        assignor::Assignor::from_name(&name).map_or(name, |assignor| assignor.name().into())
    }

    fn group_spec(&self, group: &ConsumerGroup) -> assignor::GroupSpec {
        let mut partitions = BTreeMap::new();
        let members = group.members.iter().map(|(id, member)| {
            let topics = self.subscribed_topic_ids(group, &member.subscription);
            for topic in topics.iter().filter_map(|id| self.image.topics().by_id(*id)) {
                partitions.insert(topic.id, topic.partition_count());
            }
            assignor::MemberSpec {
                id: id.clone(),
                instance_id: member.subscription.instance_id.clone(),
                topics,
                target: group.target_assignment(id),
            }
        });
        let members = members.collect();
        assignor::GroupSpec { members, partition_counts: partitions }
    }

    /// Topics of a member that are there.
    fn subscribed_topic_ids(
        &self,
        group: &ConsumerGroup,
        about: &MemberSubscription,
    ) -> BTreeSet<TopicId> {
        let names = group.member_topics(about);
        names.iter().filter_map(|name| self.image.topics().id(name)).collect()
    }

    /// Takes a member one step on towards its target.
    ///
    /// # Errors
    /// [`ConsumerFault::UnknownState`].
    pub fn reconcile_member(
        &mut self,
        work: &mut GroupDraft,
        id: &MemberId,
        subscription_changed: bool,
        owned: Option<&Assignment>,
    ) -> Result<(), GroupError> {
        let Some(member) = work.group.members.get(id).cloned() else { return Ok(()) };
        let target_epoch = work.group.target_epoch.epoch;
        if !subscription_changed && member.current.is_reconciled_to(target_epoch) {
            return Ok(());
        }
        let step = reconcile::Reconciler {
            target_epoch,
            target: &work.group.target_assignment(id),
            subscribed: &self.subscribed_topic_ids(&work.group, &member.subscription),
            subscription_changed,
            owned,
            has_owner: &|topic, partition| work.group.has_owner(topic, partition),
        };
        let next = step.reconcile(&member.current)?;
        if next != *member.current {
            work.push(ConsumerChange::Current(id.clone(), Some(Arc::new(next))));
        }
        Ok(())
    }
}

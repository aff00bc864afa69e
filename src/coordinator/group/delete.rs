//! Deletion of groups: DeleteGroups, and the cleanup shared with expiry and group conversion.

use std::collections::BTreeSet;

use super::consumer::{ConsumerGroup, tombstones};
use super::error::{GroupClientError, GroupError, RetriableGroupError};
use super::live::ClassicGroup;
use super::machine::{
    ClassicGroups, DeletionProgress, GroupDecider, GroupEffect, GroupRequest, group_not_found,
};
use super::record::GroupRecord;
use super::state::{CommittedOffset, GroupMetadata, OffsetKey, StoredGroup};
use super::timers::GroupTimer;
use super::types::{ClassicGroupState, GroupId};
use crate::common::TopicName;

/// The maximum number of groups that the expiry scan visits in one decision.
const EXPIRY_GROUPS_MAX: usize = 1_000;

/// Deletes an empty group: first its offsets, then the group itself. Each decision writes one
/// batch, so the caller resubmits this until the response is [`DeletionProgress::Done`].
#[derive(Debug)]
pub struct DeleteGroup {
    pub group_id: GroupId,
}

impl GroupRequest for DeleteGroup {
    type Response = Result<DeletionProgress, GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        decider.delete_group(groups, &self.group_id)
    }
}

/// Deletes the offsets of deleted topics from all groups of a shard. Each decision writes one
/// batch, so the caller resubmits this until the response is [`DeletionProgress::Done`].
#[derive(Debug)]
pub struct DeleteTopicOffsets {
    pub topics: Vec<TopicName>,
}

impl GroupRequest for DeleteTopicOffsets {
    type Response = DeletionProgress;

    fn handle(self, decider: &mut GroupDecider<'_>, _: &mut ClassicGroups) -> Self::Response {
        let topics: BTreeSet<TopicName> = self.topics.into_iter().collect();
        let keys: BTreeSet<&OffsetKey> =
            decider.state.all_offset_keys().filter(|key| topics.contains(&key.topic)).collect();
        let tombstones = keys.into_iter().map(|key| GroupRecord::offset_tombstone(key.clone()));
        // An offset whose tombstone is too large for any batch is left in place.
        decider.add_records_that_fit(tombstones).unwrap_or(DeletionProgress::Done)
    }
}

impl GroupDecider<'_> {
    fn delete_group(
        &mut self,
        groups: &mut ClassicGroups,
        group_id: &GroupId,
    ) -> Result<DeletionProgress, GroupError> {
        if !self.state.has_group(group_id) {
            return Err(group_not_found(group_id));
        }
        let consumer = self.state.consumer_group(group_id).cloned();
        if consumer.as_ref().is_some_and(|group| !group.members.is_empty()) {
            return Err(GroupClientError::GroupNotEmpty.into());
        }
        if groups.get(group_id).is_some_and(|group| group.state != ClassicGroupState::Empty) {
            return Err(GroupClientError::GroupNotEmpty.into());
        }
        let committed = self.state.group_offsets(group_id).map(|(key, _)| key);
        let keys: BTreeSet<&OffsetKey> =
            committed.chain(self.state.pending_offset_keys(group_id)).collect();
        let tombstones = keys.into_iter().map(|key| GroupRecord::offset_tombstone(key.clone()));
        let group = match self.state.unsupported_group(group_id) {
            Some(unsupported) => unsupported.tombstones(group_id).collect(),
            None => group_tombstones(group_id, consumer.as_deref()),
        };
        let progress = self.add_records_that_fit(tombstones.chain(group))?;
        if progress == DeletionProgress::Done {
            self.drop_soft_state(groups, group_id);
        }
        Ok(progress)
    }

    /// Drops the soft state of a deleted group of any type.
    fn drop_soft_state(&mut self, groups: &mut ClassicGroups, group_id: &GroupId) {
        self.topic_watches.remove(group_id);
        self.unload_classic_group(groups, group_id);
    }

    /// Deletes an empty consumer group so that a classic group can replace it. Its offsets remain.
    pub fn delete_empty_consumer_group(
        &mut self,
        group_id: &GroupId,
        group: &ConsumerGroup,
    ) -> Result<(), GroupError> {
        self.topic_watches.remove(group_id);
        self.try_add_records(group_tombstones(group_id, Some(group)))
    }

    /// Drops the soft state of a classic group that was deleted or upgraded. Parked joins and syncs
    /// get `RebalanceInProgress`, and pending member ids become unknown.
    pub fn unload_classic_group(&mut self, groups: &mut ClassicGroups, group_id: &GroupId) {
        let Some(mut group) = groups.remove(group_id) else { return };
        for member_id in group.members.keys().cloned().collect::<Vec<_>>() {
            let ticket = group.take_join_ticket(&member_id);
            self.reject_superseded_join(ticket, &member_id);
        }
        self.respond_to_parked_syncs(
            &mut group,
            Some(&RetriableGroupError::RebalanceInProgress.into()),
        );
        for member_id in group.pending_join.iter().chain(group.members.keys()) {
            self.cancel_session_timer(&group, member_id);
        }
        self.timers.cancel(&GroupTimer::Join(group_id.clone()));
        self.timers.cancel(&GroupTimer::Sync(group_id.clone()));
    }

    /// Runs one bounded step of the expiry scan, starting at `cursor`, and re-arms the timer. Empty
    /// groups that have no offsets left are deleted.
    pub fn expire_offsets(&mut self, groups: &mut ClassicGroups, cursor: &mut Option<GroupId>) {
        let first = cursor.take().unwrap_or_default();
        let state = self.state;
        for (visited, (group_id, stored)) in state.groups_from(first).enumerate() {
            let is_finished = visited < EXPIRY_GROUPS_MAX
                && self.expire_group(groups, group_id, stored) == DeletionProgress::Done;
            if !is_finished {
                *cursor = Some(group_id.clone());
                break;
            }
        }
        let is_offset = |record: &&GroupRecord| matches!(record, GroupRecord::Offset { .. });
        let count = self.decision.records.iter().filter(is_offset).count();
        if count > 0 {
            self.decision.effects.push(GroupEffect::OffsetsExpired { count });
        }
        match cursor {
            Some(_) => self.timers.arm(GroupTimer::OffsetExpiry, self.cx.now),
            None => self.arm_expiry_timer(),
        }
    }

    fn expire_group(
        &mut self,
        groups: &mut ClassicGroups,
        group_id: &GroupId,
        stored: &StoredGroup,
    ) -> DeletionProgress {
        let classic = groups.get(group_id);
        let (metadata, consumer) = match stored {
            StoredGroup::Classic(metadata) => (Some(metadata), None),
            StoredGroup::Consumer(group) => (None, Some(group)),
            // Its members cannot commit to this broker, so old offsets may still be needed.
            StoredGroup::Unsupported(_) => return DeletionProgress::Done,
        };
        let is_empty = classic.is_none_or(|group| group.state == ClassicGroupState::Empty)
            && consumer.is_none_or(|group| group.members.is_empty());
        let (mut records, mut all_expired) = (Vec::new(), true);
        for (key, committed) in self.state.group_offsets(group_id) {
            let start_ms = match (classic, consumer) {
                (_, Some(group)) => {
                    let is_unused = !group.is_subscribed(&key.topic);
                    is_unused.then_some(committed.commit_timestamp_ms)
                }
                (Some(group), None) if !is_empty => {
                    retention_start_in_active_group(group, key, committed)
                }
                _ => metadata.map(|metadata| retention_start_in_empty_group(metadata, committed)),
            };
            let is_expired = start_ms.is_some_and(|start| self.is_expired(committed, start));
            if is_expired && !self.state.is_pending(key) {
                records.push(GroupRecord::offset_tombstone(key.clone()));
            } else {
                all_expired = false;
            }
        }
        let deletes_group =
            all_expired && is_empty && self.state.pending_offset_keys(group_id).next().is_none();
        if deletes_group {
            records.extend(group_tombstones(group_id, consumer.map(|group| &**group)));
        }
        let progress = self.add_records_that_fit(records);
        if deletes_group && progress == Ok(DeletionProgress::Done) {
            self.drop_soft_state(groups, group_id);
        }
        // Skip a record that is too large for any batch, or the scan would never end.
        progress.unwrap_or(DeletionProgress::Done)
    }

    /// A retention time sent by the client (OffsetCommit v2 to v4) overrides the broker's.
    fn is_expired(&self, committed: &CommittedOffset, start_ms: i64) -> bool {
        let retention_ms = i64::from(self.config.offsets_retention_minutes) * 60_000;
        let expires_ms = start_ms.saturating_add(retention_ms);
        self.cx.now_ms >= committed.expire_timestamp_ms.unwrap_or(expires_ms)
    }
}

/// The tombstones that delete an empty group: `consumer` if given, otherwise a classic group.
fn group_tombstones(group_id: &GroupId, consumer: Option<&ConsumerGroup>) -> Vec<GroupRecord> {
    let Some(group) = consumer else { return vec![GroupRecord::group_tombstone(group_id.clone())] };
    let changes = tombstones(group).into_iter();
    changes.map(|change| GroupRecord::Consumer { group_id: group_id.clone(), change }).collect()
}

/// Retention in an empty group starts when its last member left or, if it never had members, at the
/// commit.
fn retention_start_in_empty_group(metadata: &GroupMetadata, committed: &CommittedOffset) -> i64 {
    let empty_since_ms = metadata.protocol_type.as_ref().and(metadata.state_timestamp_ms);
    empty_since_ms.unwrap_or(committed.commit_timestamp_ms)
}

/// In a group with members, only offsets of unsubscribed topics expire, counting from the commit.
/// Returns `None` for other offsets, and unless the group is stable with known subscriptions.
fn retention_start_in_active_group(
    group: &ClassicGroup,
    key: &OffsetKey,
    committed: &CommittedOffset,
) -> Option<i64> {
    let knows_topics =
        group.state == ClassicGroupState::Stable && group.subscribed_topics.is_some();
    let may_expire = knows_topics && !group.is_subscribed(&key.topic);
    may_expire.then_some(committed.commit_timestamp_ms)
}

//! How groups and offsets end: DeleteGroups, deleted topics, retention.

use std::collections::BTreeSet;

use super::consumer::{ConsumerGroup, tombstones};
use super::error::{GroupClientError, GroupError, RetriableGroupError};
use super::live::ClassicGroup;
use super::machine::{
    ClassicGroups, DeletionProgress, GroupAnswer, GroupDecider, GroupEffect, group_not_found,
};
use super::record::GroupRecord;
use super::state::{CommittedOffset, GroupMetadata, OffsetKey, StoredGroup};
use super::timers::GroupTimer;
use super::types::{ClassicGroupState, GroupId};
use crate::common::TopicName;

/// Groups looked at in one decision of the search for expired offsets.
const EXPIRY_GROUPS_MAX: usize = 1_000;

impl GroupDecider<'_> {
    /// DeleteGroups, one group: its offsets, then itself.
    pub fn decide_delete(&mut self, groups: &mut ClassicGroups, group_id: &GroupId) {
        let outcome = self.delete_group(groups, group_id);
        self.respond(GroupAnswer::Delete(outcome));
    }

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
            Some(other) => other.tombstones(group_id).collect(),
            None => group_tombstones(group_id, consumer.as_deref()),
        };
        let progress = self.add_records_that_fit(tombstones.chain(group))?;
        if progress == DeletionProgress::Done {
            self.drop_soft_state(groups, group_id);
        }
        Ok(progress)
    }

    /// Nothing is remembered of a group of any kind that is gone.
    fn drop_soft_state(&mut self, groups: &mut ClassicGroups, group_id: &GroupId) {
        self.topic_watches.remove(group_id);
        self.unload_classic_group(groups, group_id);
    }

    /// Removes an empty consumer group whose place a classic one takes; its offsets stay.
    pub fn delete_empty_consumer_group(
        &mut self,
        group_id: &GroupId,
        group: &ConsumerGroup,
    ) -> Result<(), GroupError> {
        self.topic_watches.remove(group_id);
        self.try_add_records(group_tombstones(group_id, Some(group)))
    }

    /// A classic group is gone, or no classic one any more: who waits is to ask again, and ids
    /// that were handed out for it are not known any more.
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

    /// Offsets of topics that are gone.
    pub fn decide_topics_deleted(&mut self, topics: Vec<TopicName>) {
        let topics: BTreeSet<TopicName> = topics.into_iter().collect();
        let keys: BTreeSet<&OffsetKey> =
            self.state.all_offset_keys().filter(|key| topics.contains(&key.topic)).collect();
        let tombstones = keys.into_iter().map(|key| GroupRecord::offset_tombstone(key.clone()));
        // One that fits no batch stays until the group goes, as what no leader tells us of does.
        let progress = self.add_records_that_fit(tombstones).unwrap_or(DeletionProgress::Done);
        self.respond(GroupAnswer::TopicsDeleted(progress));
    }

    /// One bounded step of the search for expired offsets; groups that are left without any are
    /// deleted. Goes on at `from`, and arms itself again.
    pub fn expire_offsets(&mut self, groups: &mut ClassicGroups, from: &mut Option<GroupId>) {
        let first = from.take().unwrap_or_default();
        let state = self.state;
        for (seen, (group_id, kept)) in state.groups_from(first).enumerate() {
            let is_whole = seen < EXPIRY_GROUPS_MAX
                && self.expire_group(groups, group_id, kept) == DeletionProgress::Done;
            if !is_whole {
                *from = Some(group_id.clone());
                break;
            }
        }
        let is_offset = |record: &&GroupRecord| matches!(record, GroupRecord::Offset { .. });
        let count = self.decision.records.iter().filter(is_offset).count();
        if count > 0 {
            self.decision.effects.push(GroupEffect::OffsetsExpired { count });
        }
        match from {
            Some(_) => self.timers.arm(GroupTimer::OffsetExpiry, self.cx.now),
            None => self.arm_expiry_timer(),
        }
    }

    fn expire_group(
        &mut self,
        groups: &mut ClassicGroups,
        group_id: &GroupId,
        kept: &StoredGroup,
    ) -> DeletionProgress {
        let live = groups.get(group_id);
        let (metadata, consumer) = match kept {
            StoredGroup::Classic(metadata) => (Some(metadata), None),
            StoredGroup::Consumer(group) => (None, Some(group)),
            // Its members cannot commit here, so that age says nothing.
            StoredGroup::Unsupported(_) => return DeletionProgress::Done,
        };
        let is_empty = live.is_none_or(|group| group.state == ClassicGroupState::Empty)
            && consumer.is_none_or(|group| group.members.is_empty());
        let (mut records, mut all_expired) = (Vec::new(), true);
        for (key, committed) in self.state.group_offsets(group_id) {
            let base_ms = match (live, consumer) {
                (_, Some(group)) => {
                    let is_unused = !group.is_subscribed(&key.topic);
                    is_unused.then_some(committed.commit_timestamp_ms)
                }
                (Some(group), None) if !is_empty => {
                    retention_start_in_active_group(group, key, committed)
                }
                _ => metadata.map(|metadata| retention_start_in_empty_group(metadata, committed)),
            };
            let is_expired = base_ms.is_some_and(|base| self.is_expired(committed, base));
            if is_expired && !self.state.is_pending(key) {
                records.push(GroupRecord::offset_tombstone(key.clone()));
            } else {
                all_expired = false;
            }
        }
        let is_gone =
            all_expired && is_empty && self.state.pending_offset_keys(group_id).next().is_none();
        if is_gone {
            records.extend(group_tombstones(group_id, consumer.map(|group| &**group)));
        }
        let progress = self.add_records_that_fit(records);
        if is_gone && progress == Ok(DeletionProgress::Done) {
            self.drop_soft_state(groups, group_id);
        }
        // What fits no batch is passed over, else the search would never end.
        progress.unwrap_or(DeletionProgress::Done)
    }

    /// A retention of the client's own (OffsetCommit 2 to 4) goes before the broker's.
    fn is_expired(&self, committed: &CommittedOffset, base_ms: i64) -> bool {
        let retention_ms = i64::from(self.config.offsets_retention_minutes) * 60_000;
        let expires_ms = base_ms.saturating_add(retention_ms);
        self.cx.now_ms >= committed.expire_timestamp_ms.unwrap_or(expires_ms)
    }
}

/// What ends a group without members.
fn group_tombstones(group_id: &GroupId, consumer: Option<&ConsumerGroup>) -> Vec<GroupRecord> {
    let Some(group) = consumer else { return vec![GroupRecord::group_tombstone(group_id.clone())] };
    let all = tombstones(group).into_iter();
    all.map(|change| GroupRecord::Consumer { group_id: group_id.clone(), change }).collect()
}

/// From when on the offset of a group without members ages: since it lost its members, or, if it
/// never had any, since the commit.
fn retention_start_in_empty_group(metadata: &GroupMetadata, committed: &CommittedOffset) -> i64 {
    let since_empty = metadata.protocol_type.as_ref().and(metadata.state_timestamp_ms);
    since_empty.unwrap_or(committed.commit_timestamp_ms)
}

/// With members only a stable consumers' group is sure of which topics it does not use; their
/// offsets age from their commit.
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

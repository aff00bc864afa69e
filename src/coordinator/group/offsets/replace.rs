//! Lists and replaces all offsets of a shard, for a test's reset, snapshot and restore (D32), and rewinds
//! one group for a redelivery.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::group::classic::ClassicGroups;
use crate::group::coordinator::GroupCoordinator;
use crate::group::decider::{DeletionProgress, GroupDecider, GroupRequest};
use crate::group::delete::DeleteGroup;
use crate::group::error::{GroupClientError, GroupError};
use crate::group::record::{GroupRecord, NAME_BYTES_MAX};
use crate::group::state::{CommittedOffset, OffsetKey};
use crate::group::types::GroupId;
use ottla_base::common::{IntoBTree, Offset, TopicPartition};

const OFFSETS_PER_BATCH: usize = 500;

/// The offset that a group has committed for a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupOffset {
    pub group_id: GroupId,
    pub partition: TopicPartition,
    pub offset: Offset,
    pub leader_epoch: i32,
    pub metadata: Arc<str>,
}

impl GroupCoordinator {
    /// The offsets in one partition of `__consumer_offsets`, each with whether its group has members.
    pub async fn list_offsets(&self, shard: i32) -> Result<Vec<(GroupOffset, bool)>, GroupError> {
        self.submit_to_partition(shard, ListOffsets).await
    }

    /// Makes `offsets` the only ones in `shard`, and deletes the groups that then have neither
    /// offsets nor members. Offsets of unknown partitions are left out, and share groups stay.
    pub async fn replace_offsets(
        &self,
        shard: i32,
        offsets: Arc<[GroupOffset]>,
    ) -> Result<(), GroupError> {
        if offsets.iter().any(|offset| offset.group_id.len() > NAME_BYTES_MAX) {
            return Err(GroupClientError::NameTooLong.into());
        }
        let request = || ReplaceOffsets(offsets.clone());
        while self.submit_to_partition(shard, request()).await?? == DeletionProgress::Partial {}
        Ok(())
    }

    /// Removes the group's members, and stores `offsets` for those that join next. What `hold_clients`
    /// returns lives while the steps are queued, so that no member rejoins between them.
    pub async fn rewind_group<Hold>(
        &self,
        group_id: &str,
        offsets: &[GroupOffset],
        hold_clients: impl FnOnce() -> Hold,
    ) -> Result<(), GroupError> {
        let sessions = self.list_sessions(group_id, None).await?;
        let (removals, stores) = {
            let _hold = hold_clients();
            let removals = Vec::from_iter(sessions.into_iter().map(|it| self.submit(group_id, it)));
            let batches = offsets.chunks(OFFSETS_PER_BATCH).map(|it| StoreOffsets(it.to_vec()));
            (removals, Vec::from_iter(batches.map(|it| self.submit(group_id, it))))
        };
        for removal in removals {
            removal.await?;
        }
        for store in stores {
            store.await??;
        }
        Ok(())
    }
}

struct StoreOffsets(Vec<GroupOffset>);

impl GroupRequest for StoreOffsets {
    type Response = Result<(), GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, _: &mut ClassicGroups) -> Self::Response {
        let commits = self.0.iter().filter_map(|it| decider.to_commit(it));
        let records = commits.map(|(key, value)| GroupRecord::Offset { key, value: Some(value) });
        decider.try_add_records(records.collect())
    }
}

struct ListOffsets;

impl GroupRequest for ListOffsets {
    type Response = Vec<(GroupOffset, bool)>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        let mut offsets = Vec::new();
        for (group_id, _) in decider.state.groups_from(GroupId::default()) {
            let has_members = decider.has_members(groups, group_id);
            for (key, committed) in decider.state.group_offsets(group_id) {
                let topic_id = decider.image.topics().id(&key.topic);
                if !topic_id.is_some_and(|id| committed.matches_topic_id(id)) {
                    continue;
                }
                let offset = GroupOffset {
                    group_id: group_id.clone(),
                    partition: TopicPartition::new(key.topic.clone(), key.partition),
                    offset: committed.offset,
                    leader_epoch: committed.leader_epoch,
                    metadata: committed.metadata.clone(),
                };
                offsets.push((offset, has_members));
            }
        }
        offsets
    }
}

/// Each decision writes one batch, so this is resubmitted until it is done.
struct ReplaceOffsets(Arc<[GroupOffset]>);

impl GroupRequest for ReplaceOffsets {
    type Response = Result<DeletionProgress, GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        let state = decider.state;
        let wanted = self.0.iter().filter_map(|it| decider.to_commit(it)).into_btree_map();
        let wanted_groups = BTreeSet::from_iter(wanted.keys().map(|key| &key.group_id));
        let mut records = Vec::new();
        for (group_id, _) in state.groups_from(GroupId::default()) {
            if wanted_groups.contains(group_id)
                || decider.has_members(groups, group_id)
                || state.is_share_group(group_id)
            {
                let keys = state.group_offsets(group_id).map(|(key, _)| key);
                let surplus = keys.filter(|key| !wanted.contains_key(key));
                records.extend(surplus.cloned().map(GroupRecord::offset_tombstone));
                continue;
            }
            let deletion = DeleteGroup { group_id: group_id.clone() };
            if deletion.handle(decider, groups)? == DeletionProgress::Partial {
                return Ok(DeletionProgress::Partial);
            }
        }
        let is_new = |key: &OffsetKey, new: &CommittedOffset| {
            state.committed_offset(key).is_none_or(|old| {
                *old != CommittedOffset {
                    commit_timestamp_ms: old.commit_timestamp_ms,
                    ..new.clone()
                }
            })
        };
        let commits = wanted.into_iter().filter(|(key, value)| is_new(key, value));
        records.extend(commits.map(|(key, value)| GroupRecord::Offset { key, value: Some(value) }));
        decider.add_records_that_fit(records)
    }
}

impl GroupDecider<'_> {
    fn to_commit(&self, offset: &GroupOffset) -> Option<(OffsetKey, CommittedOffset)> {
        let TopicPartition { topic, partition } = &offset.partition;
        let known = self.image.topic(topic).filter(|it| it.partition(*partition).is_some())?;
        let value = CommittedOffset {
            offset: offset.offset,
            leader_epoch: offset.leader_epoch,
            metadata: offset.metadata.clone(),
            commit_timestamp_ms: self.cx.now_ms,
            expire_timestamp_ms: None,
            topic_id: known.id,
        };
        Some((OffsetKey::new(offset.group_id.clone(), topic.clone(), *partition), value))
    }
}

//! Deletion of groups: DeleteGroups, and the cleanup shared with expiry and group conversion.

use std::collections::BTreeSet;

use super::classic::ClassicGroups;
use super::consumer::{ConsumerGroup, tombstones};
use super::decider::{DeletionProgress, GroupDecider, GroupRequest};
use super::error::{GroupClientError, GroupError, RetriableGroupError, group_not_found};
use super::record::GroupRecord;
use super::state::OffsetKey;
use super::timers::GroupTimer;
use super::types::{ClassicGroupState, GroupId};

/// Deletes an empty group: first its offsets, then the group itself. Each decision writes one
/// batch, so the caller resubmits this until the response is [`DeletionProgress::Done`].
#[derive(Debug)]
pub struct DeleteGroup {
    pub group_id: GroupId,
}

impl GroupRequest for DeleteGroup {
    type Response = Result<DeletionProgress, GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        let group_id = &self.group_id;
        if !decider.state.has_group(group_id) {
            return Err(group_not_found(group_id));
        }
        let consumer = decider.state.consumer_group(group_id).cloned();
        if decider.has_members(groups, group_id) {
            return Err(GroupClientError::GroupNotEmpty.into());
        }
        let committed = decider.state.group_offsets(group_id).map(|(key, _)| key);
        let keys: BTreeSet<&OffsetKey> =
            committed.chain(decider.state.pending_offset_keys(group_id)).collect();
        let tombstones = keys.into_iter().map(|key| GroupRecord::offset_tombstone(key.clone()));
        let group = match decider.state.unsupported_group(group_id) {
            Some(unsupported) => unsupported.tombstones(group_id),
            None => group_tombstones(group_id, consumer.as_deref()),
        };
        let progress = decider.add_records_that_fit(tombstones.chain(group))?;
        if progress == DeletionProgress::Done {
            decider.drop_soft_state(groups, group_id);
        }
        Ok(progress)
    }
}

impl GroupDecider<'_> {
    pub fn has_members(&self, groups: &ClassicGroups, group_id: &GroupId) -> bool {
        self.state.consumer_group(group_id).is_some_and(|group| !group.members.is_empty())
            || groups.get(group_id).is_some_and(|group| group.state != ClassicGroupState::Empty)
    }

    /// Drops the soft state of a deleted group of any type.
    pub fn drop_soft_state(&mut self, groups: &mut ClassicGroups, group_id: &GroupId) {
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
}

/// The tombstones that delete an empty group: `consumer` if given, otherwise a classic group.
pub fn group_tombstones(group_id: &GroupId, consumer: Option<&ConsumerGroup>) -> Vec<GroupRecord> {
    let Some(group) = consumer else { return vec![GroupRecord::group_tombstone(group_id.clone())] };
    let changes = tombstones(group).into_iter();
    changes.map(|change| GroupRecord::Consumer { group_id: group_id.clone(), change }).collect()
}

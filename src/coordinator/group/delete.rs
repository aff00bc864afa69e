//! Deletion of groups: DeleteGroups, and the cleanup shared with expiry and group conversion.

use std::collections::BTreeSet;

use super::classic::ClassicGroups;
use super::decider::{DeletionProgress, GroupDecider, GroupRequest};
use super::error::{GroupClientError, GroupError, RetriableGroupError, group_not_found};
use super::membership::GroupDraft;
use super::record::GroupRecord;
use super::share::Share;
use super::state::OffsetKey;
use super::timers::GroupTimer;
use super::types::{ClassicGroupState, GroupId};
use ottla_base::common::IntoBTree;

/// Deletes an empty group: first its offsets, then the group itself. Each decision writes one
/// batch, so the caller resubmits this until the response is [`DeletionProgress::Done`]. For a
/// share group it must have the share coordinator delete the state in between.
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
        if decider.has_members(groups, group_id) {
            return Err(GroupClientError::GroupNotEmpty.into());
        }
        if let Some(group) = decider.state.group::<Share>(group_id)
            && !group.state_topics().is_empty()
        {
            let mut draft = GroupDraft::new(group_id, group);
            draft.delete_state(|_| true);
            return decider.write_draft(groups, &mut draft).map(|()| DeletionProgress::Partial);
        }
        let committed = decider.state.group_offsets(group_id).map(|(key, _)| key);
        let keys: BTreeSet<&OffsetKey> =
            committed.chain(decider.state.pending_offset_keys(group_id)).into_btree_set();
        let tombstones = keys.into_iter().map(|key| GroupRecord::offset_tombstone(key.clone()));
        let group = decider.group_tombstones(group_id);
        let progress = decider.add_records_that_fit(tombstones.chain(group))?;
        if progress == DeletionProgress::Done {
            decider.drop_soft_state(groups, group_id);
        }
        Ok(progress)
    }
}

impl GroupDecider<'_> {
    pub fn has_members(&self, groups: &ClassicGroups, group_id: &GroupId) -> bool {
        self.state.modern_group(group_id).is_some_and(|group| group.has_members())
            || groups.get(group_id).is_some_and(|group| group.state != ClassicGroupState::Empty)
    }

    /// Drops the soft state of a deleted group of any type.
    pub fn drop_soft_state(&mut self, groups: &mut ClassicGroups, group_id: &GroupId) {
        self.watches.remove(group_id);
        self.unload_classic_group(groups, group_id);
    }

    /// The tombstones that delete an empty group of any type. Its offsets remain.
    pub fn group_tombstones(&self, group_id: &GroupId) -> Vec<GroupRecord> {
        match self.state.modern_group(group_id) {
            Some(group) => group.tombstones(group_id),
            None => vec![GroupRecord::group_tombstone(group_id.clone())],
        }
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

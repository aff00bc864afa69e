//! Lists share groups and replaces their state, for a test's reset and restore (D32).

use std::collections::{BTreeMap, BTreeSet};

use super::state::ShareDraft;
use crate::group::coordinator::GroupCoordinator;
use crate::group::error::{GroupError, RetriableGroupError};
use crate::group::events::RebalanceReason;
use crate::group::types::{GroupId, ListGroupsParams};
use crate::share::{ShareStateParams, StateOperation};
use ottla_base::common::NO_OFFSET;
use ottla_config::GroupType;
use ottla_metadata::Image;
use ottla_protocol::records::share_state::{SharePartitionKey, ShareState};

type ShareStates = BTreeMap<SharePartitionKey, ShareState>;

impl GroupCoordinator {
    /// The share groups in one partition of `__consumer_offsets`, each with whether it has members.
    pub async fn list_share_groups(&self, shard: i32) -> Result<Vec<(GroupId, bool)>, GroupError> {
        let types = vec![GroupType::Share.to_string()];
        let params = ListGroupsParams { types, ..ListGroupsParams::default() };
        let groups = self.submit_to_partition(shard, params).await?;
        Ok(groups.into_iter().map(|group| (group.group_id, group.state != "Empty")).collect())
    }

    /// Makes `states` the only ones of the group, and deletes it if it then has neither states nor
    /// members. A group of another type stays as it is.
    pub async fn replace_share_states(
        &self,
        id: &GroupId,
        states: &ShareStates,
    ) -> Result<(), GroupError> {
        match self.read_share_group(id).await? {
            Ok(group) if states.is_empty() && group.members.is_empty() => {
                return self.delete_group(id).await;
            }
            Err(_) if states.is_empty() => return Ok(()),
            _ => {}
        }
        let turn = self.take_share_turn(id).await;
        match self.sync_share_state(id, &turn).await {
            Err(GroupError::Membership(_)) => return Ok(()),
            result => result?,
        }
        let resets = self.edit_share_group(id, |it, image| plan(it, states, image)).await?;
        let writes =
            Vec::from_iter(resets.iter().filter_map(|ShareStateParams { key, .. }| {
                let state = states.get(key).filter(|state| !state.batches.is_empty())?;
                // The epochs of a write are only checked, not stored.
                let change = ShareState { state_epoch: i32::MAX, ..state.clone() };
                let operation = StateOperation::Write { leader_epoch: i32::MAX, change };
                Some(ShareStateParams { key: key.clone(), operation })
            }));
        for operations in [resets, writes] {
            if self.call_share_state(operations).await?.iter().any(Result::is_err) {
                return Err(RetriableGroupError::NotAvailable.into());
            }
        }
        self.sync_share_state(id, &turn).await
    }
}

/// Members keep their partitions, so those start afresh instead of being deleted.
fn plan(
    draft: &mut ShareDraft,
    states: &ShareStates,
    image: &Image,
) -> Result<Vec<ShareStateParams>, GroupError> {
    // The new state epoch fences the writes that leaders still have under way.
    draft.bump_epoch(draft.group.epoch.metadata_hash, RebalanceReason::Topics.into());
    let wanted = BTreeSet::from_iter(states.keys().map(|key| key.topic_id));
    if draft.group.members.is_empty() {
        draft.delete_state(|topic| !wanted.contains(topic));
    }
    let mut offsets = BTreeMap::new();
    for (&topic_id, topic) in draft.group.state_topics() {
        for &partition in &topic.initialized {
            let key = SharePartitionKey { group_id: draft.id.clone(), topic_id, partition };
            offsets.insert(key, NO_OFFSET);
        }
    }
    offsets.extend(states.iter().map(|(key, state)| (key.clone(), state.start_offset)));
    draft.plan_reset(&offsets, image)
}

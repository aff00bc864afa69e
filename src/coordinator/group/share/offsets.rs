//! Alters and deletes the offsets of a share group, which must have no members.

use std::collections::{BTreeMap, BTreeSet};

use super::state::{ShareDraft, add_partition};
use crate::group::coordinator::{GroupCoordinator, validate_group_id};
use crate::group::error::{GroupClientError, GroupError};
use crate::group::record::NAME_BYTES_MAX;
use crate::group::types::GroupId;
use crate::share::{ShareStateError, ShareStateParams, StateOperation};
use ottla_base::common::{IntoBTree, Offset, TopicId};
use ottla_metadata::Image;
use ottla_protocol::records::share_state::SharePartitionKey;

type StartOffsets = BTreeMap<SharePartitionKey, Offset>;

impl ShareDraft {
    fn check_empty(&self) -> Result<(), GroupClientError> {
        if self.group.members.is_empty() { Ok(()) } else { Err(GroupClientError::GroupNotEmpty) }
    }

    /// Records those partitions of `offsets` that exist, and returns the operations that reset them.
    pub(super) fn plan_reset(
        &mut self,
        offsets: &StartOffsets,
        image: &Image,
    ) -> Result<Vec<ShareStateParams>, GroupError> {
        if self.id.len() > NAME_BYTES_MAX {
            return Err(GroupClientError::NameTooLong.into());
        }
        let (state_epoch, mut operations) = (self.group.epoch.epoch, Vec::new());
        self.edit_state_topics(|topics| {
            for (key, &start_offset) in offsets {
                let topic = image.topics().by_id(key.topic_id);
                if let Some(topic) = topic.filter(|it| it.partition(key.partition).is_some()) {
                    add_partition(topics, topic, key.partition);
                    let operation = StateOperation::Initialize {
                        state_epoch,
                        start_offset,
                        keeps_state: false,
                    };
                    operations.push(ShareStateParams { key: key.clone(), operation });
                }
            }
        });
        Ok(operations)
    }

    /// Marks the state of the selected topics for deletion.
    pub fn delete_state(&mut self, is_selected: impl Fn(&TopicId) -> bool) {
        self.edit_state_topics(|topics| {
            let selected = topics.iter_mut().filter(|(id, _)| is_selected(id));
            selected.for_each(|(_, topic)| topic.start_deletion());
        });
    }
}

impl GroupCoordinator {
    /// Handles AlterShareGroupOffsets, which creates a missing group. Returns a result for each of
    /// the partitions that exists.
    pub async fn alter_share_offsets(
        &self,
        id: &GroupId,
        offsets: &StartOffsets,
    ) -> Result<BTreeMap<SharePartitionKey, Result<(), ShareStateError>>, GroupError> {
        validate_group_id(id)?;
        self.check_memory(id, |_| false)?;
        let turn = self.take_share_turn(id).await;
        // An unfinished deletion must end before its topic is used again.
        self.sync_share_state(id, &turn).await?;
        let planning = self.edit_share_group(id, |draft, image| {
            draft.check_empty()?;
            draft.plan_reset(offsets, image)
        });
        let operations = planning.await?;
        let results = self.call_share_state(operations.clone()).await?;
        self.sync_share_state(id, &turn).await?;
        Ok(operations
            .into_iter()
            .zip(results)
            .map(|(it, result)| (it.key, result.map(drop)))
            .into_btree_map())
    }

    /// Handles DeleteShareGroupOffsets. Returns the topics that had offsets before, or `None` if the
    /// group has never had any.
    pub async fn delete_share_offsets(
        &self,
        id: &GroupId,
        topics: &BTreeSet<TopicId>,
    ) -> Result<Option<BTreeSet<TopicId>>, GroupError> {
        validate_group_id(id)?;
        let turn = self.take_share_turn(id).await;
        let before = self.read_share_group(id).await??.details.topics;
        let marking = self.edit_share_group(id, |draft, _| {
            draft.check_empty()?;
            draft.delete_state(|topic| topics.contains(topic));
            Ok(())
        });
        marking.await?;
        self.sync_share_state(id, &turn).await?;
        Ok(before.map(|topics| topics.keys().copied().collect()))
    }
}

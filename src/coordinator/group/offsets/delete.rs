//! Deletes offsets on request (OffsetDelete) or because their topic was deleted.

use std::collections::BTreeSet;

use crate::group::classic::{ClassicGroup, ClassicGroups};
use crate::group::decider::{DeletionProgress, GroupDecider, GroupRequest};
use crate::group::error::{GroupClientError, GroupError, group_not_found};
use crate::group::machine::GroupEffect;
use crate::group::record::GroupRecord;
use crate::group::state::OffsetKey;
use crate::group::types::{ClassicGroupState, OffsetDeleteParams, OffsetTopicResult};
use ottla_base::common::{IntoBTree, TopicId, TopicName};

impl GroupRequest for OffsetDeleteParams {
    type Response = Result<Vec<OffsetTopicResult>, GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        if !decider.state.has_group(&self.group_id) || decider.state.is_share_group(&self.group_id)
        {
            return Err(group_not_found(&self.group_id));
        }
        let classic = groups.get(&self.group_id).map(|group| &**group);
        validate_offset_delete(classic)?;
        decider.delete_offsets(classic, self)
    }
}

impl GroupDecider<'_> {
    fn delete_offsets(
        &mut self,
        group: Option<&ClassicGroup>,
        params: OffsetDeleteParams,
    ) -> Result<Vec<OffsetTopicResult>, GroupError> {
        let mut records = Vec::new();
        let mut topic_results = Vec::with_capacity(params.topics.len());
        let modern = self.state.modern_group(&params.group_id);
        for (name, partitions) in params.topics {
            let is_subscribed = group.is_some_and(|group| group.is_subscribed(&name))
                || modern.is_some_and(|group| group.is_subscribed(&name));
            let mut results = Vec::with_capacity(partitions.len());
            for partition in partitions {
                if is_subscribed {
                    results.push((partition, Err(GroupClientError::SubscribedToTopic.into())));
                    continue;
                }
                results.push((partition, Ok(())));
                let key = OffsetKey::new(params.group_id.clone(), name.clone(), partition);
                if self.state.committed_offset(&key).is_some() || self.state.is_pending(&key) {
                    records.push(GroupRecord::Offset { key, value: None });
                }
            }
            topic_results.push(OffsetTopicResult { id: TopicId::NONE, name, partitions: results });
        }
        let count = records.len();
        self.try_add_records(records)?;
        self.decision.effects.push(GroupEffect::OffsetsDeleted { count });
        Ok(topic_results)
    }
}

/// A classic group with members allows OffsetDelete only if its protocol type is `consumer`. For
/// other types the coordinator cannot know which topics are in use.
fn validate_offset_delete(group: Option<&ClassicGroup>) -> Result<(), GroupClientError> {
    match group {
        Some(group)
            if group.state != ClassicGroupState::Empty && !group.has_consumer_protocol_type() =>
        {
            Err(GroupClientError::GroupNotEmpty)
        }
        _ => Ok(()),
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
        let keys: BTreeSet<&OffsetKey> = decider
            .state
            .all_offset_keys()
            .filter(|key| topics.contains(&key.topic))
            .into_btree_set();
        let tombstones = keys.into_iter().map(|key| GroupRecord::offset_tombstone(key.clone()));
        // An offset whose tombstone is too large for any batch is left in place.
        decider.add_records_that_fit(tombstones).unwrap_or(DeletionProgress::Done)
    }
}

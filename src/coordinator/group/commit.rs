//! OffsetCommit, TxnOffsetCommit and OffsetDelete: what is kept of a group's progress.

use std::sync::Arc;

use super::error::{GroupClientError, GroupError, RetriableGroupError};
use super::live::ClassicGroup;
use super::machine::{ClassicGroups, GroupAnswer, GroupDecider, GroupEffect, group_not_found};
use super::record::{GroupRecord, NAME_BYTES_MAX};
use super::state::{CommittedOffset, OffsetKey};
use super::types::{
    ClassicGroupState, OffsetCommitParams, OffsetCommitPartition, OffsetCommitTopic,
    OffsetDeleteParams, OffsetTopicResult, OffsetTransaction,
};
use crate::common::{TopicId, TxnEnd};
use crate::machine::AppendMode;

type OffsetResults = Result<Vec<OffsetTopicResult>, GroupError>;

impl GroupDecider<'_> {
    pub fn decide_commit(&mut self, groups: &ClassicGroups, ask: OffsetCommitParams) {
        let outcomes = self.commit_offsets(groups, &ask);
        self.respond(GroupAnswer::Commit(outcomes));
    }

    fn commit_offsets(
        &mut self,
        groups: &ClassicGroups,
        ask: &OffsetCommitParams,
    ) -> OffsetResults {
        if ask.group_id.len() > NAME_BYTES_MAX {
            return Err(GroupClientError::NameTooLong.into());
        }
        let consumer = self.state.consumer_group(&ask.group_id).cloned();
        let behind = match &consumer {
            Some(group) => group.validate_offset_commit(ask)?,
            None => {
                match ask.transaction {
                    None => self.validate_classic_commit(groups, ask)?,
                    Some(_) => self.validate_transactional_commit(groups, ask)?,
                }
                None
            }
        };
        let now_ms = self.cx.now_ms;
        let expire_timestamp_ms = ask.retention_ms.map(|ms| now_ms.saturating_add(ms));
        let mut records = Vec::new();
        let mut outcomes = Vec::with_capacity(ask.topics.len());
        for topic in &ask.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for sent in &topic.partitions {
                let metadata = sent.metadata.as_deref().unwrap_or_default();
                if self.is_metadata_too_large(metadata, expire_timestamp_ms.is_some()) {
                    partitions
                        .push((sent.partition, Err(GroupClientError::MetadataTooLarge.into())));
                    continue;
                }
                // One partition that the member has lost refuses the whole commit (KIP-1251).
                if let Some(member) = behind {
                    member.validate_partition_commit(ask, topic.id, sent.partition)?;
                }
                partitions.push((sent.partition, Ok(())));
                let (key, value) = to_committed_offset(&ask.group_id, topic, sent, now_ms);
                let value = CommittedOffset { expire_timestamp_ms, ..value };
                records.push(GroupRecord::Offset { key, value: Some(value) });
            }
            outcomes.push(OffsetTopicResult { id: topic.id, name: topic.name.clone(), partitions });
        }
        self.try_add_records(records)?;
        if let Some(transaction) = ask.transaction {
            let OffsetTransaction { producer_id, producer_epoch, guard: proof } = transaction;
            self.decision.mode = AppendMode::Transactional {
                producer_id,
                producer_epoch,
                verification_guard: proof,
            };
        }
        Ok(outcomes)
    }

    /// Whoever names itself in a transaction must be a member of the current generation; clients
    /// before KIP-447 do not. The group may be in any state.
    fn validate_transactional_commit(
        &self,
        groups: &ClassicGroups,
        ask: &OffsetCommitParams,
    ) -> Result<(), GroupError> {
        let is_unmanaged = ask.generation_id < 0;
        let Some(group) = groups.get(&ask.group_id) else {
            return self.validate_commit_without_members(ask);
        };
        if is_unmanaged && (ask.is_anonymous() || group.state == ClassicGroupState::Empty) {
            return Ok(());
        }
        group.validate_member(&ask.member_id, ask.group_instance_id.as_ref())?;
        Ok(group.validate_generation(ask.generation_id)?)
    }

    /// Who may commit to a group that has no members, or is not there yet: the commit makes it.
    fn validate_commit_without_members(&self, ask: &OffsetCommitParams) -> Result<(), GroupError> {
        match self.state.classic_metadata(&ask.group_id) {
            _ if ask.generation_id < 0 => Ok(()),
            Some(_) => Err(GroupClientError::UnknownMember.into()),
            None if ask.supports_group_not_found => Err(group_not_found(&ask.group_id)),
            None => {
                let sent = ask.generation_id;
                Err(GroupClientError::IllegalGeneration { sent, current: -1 }.into())
            }
        }
    }

    /// Writes the end of a producer's transaction: what was committed in it counts from here on,
    /// or is gone.
    pub fn decide_end_transaction(&mut self, end: TxnEnd) {
        self.decision.mode = AppendMode::Marker(end);
        self.respond(GroupAnswer::EndTransaction);
    }

    /// Who may commit: a member of the current generation, and anybody while the group is empty.
    fn validate_classic_commit(
        &mut self,
        groups: &ClassicGroups,
        ask: &OffsetCommitParams,
    ) -> Result<(), GroupError> {
        let is_unmanaged = ask.generation_id < 0;
        let Some(group) = groups.get(&ask.group_id) else {
            return self.validate_commit_without_members(ask);
        };
        if is_unmanaged && group.state == ClassicGroupState::Empty {
            return Ok(());
        }
        if is_unmanaged && ask.is_anonymous() {
            return Err(GroupClientError::UnknownMember.into());
        }
        group.validate_member(&ask.member_id, ask.group_instance_id.as_ref())?;
        group.validate_generation(ask.generation_id)?;
        match group.state {
            // It has heard of the generation, but not of its assignment.
            ClassicGroupState::CompletingRebalance => {
                Err(RetriableGroupError::RebalanceInProgress.into())
            }
            ClassicGroupState::Stable | ClassicGroupState::PreparingRebalance => {
                self.renew_session(group, &ask.member_id);
                Ok(())
            }
            ClassicGroupState::Empty => Ok(()),
        }
    }

    /// - `expires`: the record's version with an expiry has two bytes for the length.
    fn is_metadata_too_large(&self, metadata: &str, expires: bool) -> bool {
        let most = usize::try_from(self.config.offset_metadata_max_bytes).unwrap_or(0);
        // No character takes more UTF-16 units than bytes.
        let is_over = metadata.len() > most && metadata.encode_utf16().count() > most;
        is_over || expires && metadata.len() > NAME_BYTES_MAX
    }

    pub fn decide_delete_offsets(&mut self, groups: &ClassicGroups, ask: OffsetDeleteParams) {
        let live = groups.get(&ask.group_id).map(|group| &**group);
        let outcomes = match validate_offset_delete(live) {
            _ if !self.state.has_group(&ask.group_id) => Err(group_not_found(&ask.group_id)),
            Err(fault) => Err(fault.into()),
            Ok(()) => self.delete_offsets(live, ask),
        };
        self.respond(GroupAnswer::DeleteOffsets(outcomes));
    }

    fn delete_offsets(
        &mut self,
        group: Option<&ClassicGroup>,
        ask: OffsetDeleteParams,
    ) -> OffsetResults {
        let mut records = Vec::new();
        let mut outcomes = Vec::with_capacity(ask.topics.len());
        let consumer = self.state.consumer_group(&ask.group_id);
        for (name, partitions) in ask.topics {
            let is_subscribed = group.is_some_and(|group| group.is_subscribed(&name))
                || consumer.is_some_and(|group| group.is_subscribed(&name));
            let mut results = Vec::with_capacity(partitions.len());
            for partition in partitions {
                if is_subscribed {
                    results.push((partition, Err(GroupClientError::SubscribedToTopic.into())));
                    continue;
                }
                results.push((partition, Ok(())));
                let key = OffsetKey::new(ask.group_id.clone(), name.clone(), partition);
                if self.state.committed_offset(&key).is_some() || self.state.is_pending(&key) {
                    records.push(GroupRecord::Offset { key, value: None });
                }
            }
            outcomes.push(OffsetTopicResult { id: TopicId::NONE, name, partitions: results });
        }
        let count = records.len();
        self.try_add_records(records)?;
        self.decision.effects.push(GroupEffect::OffsetsDeleted { count });
        Ok(outcomes)
    }
}

/// While it has members only a consumers' group can say which topics are not in use.
fn validate_offset_delete(group: Option<&ClassicGroup>) -> Result<(), GroupClientError> {
    match group {
        Some(group)
            if group.state != ClassicGroupState::Empty && !group.uses_consumer_protocol() =>
        {
            Err(GroupClientError::GroupNotEmpty)
        }
        _ => Ok(()),
    }
}

fn to_committed_offset(
    group_id: &Arc<str>,
    topic: &OffsetCommitTopic,
    sent: &OffsetCommitPartition,
    now_ms: i64,
) -> (OffsetKey, CommittedOffset) {
    let key = OffsetKey::new(group_id.clone(), topic.name.clone(), sent.partition);
    let value = CommittedOffset {
        offset: sent.offset,
        leader_epoch: sent.leader_epoch,
        metadata: sent.metadata.clone().unwrap_or_default(),
        commit_timestamp_ms: now_ms,
        expire_timestamp_ms: None,
        topic_id: topic.id,
    };
    (key, value)
}

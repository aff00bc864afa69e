//! Decides OffsetCommit and TxnOffsetCommit: validates the sender against the group, then writes a
//! record for each offset. Transaction markers are also written here.

use std::sync::Arc;

use crate::group::classic::ClassicGroups;
use crate::group::decider::{GroupDecider, GroupRequest};
use crate::group::error::{GroupClientError, GroupError, RetriableGroupError, group_not_found};
use crate::group::record::{GroupRecord, NAME_BYTES_MAX};
use crate::group::state::{CommittedOffset, OffsetKey};
use crate::group::types::{
    ClassicGroupState, OffsetCommitParams, OffsetCommitPartition, OffsetCommitTopic,
    OffsetTopicResult, OffsetTransaction,
};
use ottla_base::common::TxnEnd;
use ottla_base::machine::AppendMode;

impl GroupRequest for OffsetCommitParams {
    type Response = Result<Vec<OffsetTopicResult>, GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        decider.commit_offsets(groups, &self)
    }
}

/// Writes a transaction marker. Replaying it publishes or discards the producer's pending offsets.
impl GroupRequest for TxnEnd {
    type Response = ();

    fn handle(self, decider: &mut GroupDecider<'_>, _: &mut ClassicGroups) -> Self::Response {
        decider.decision.mode = AppendMode::Marker(self);
    }
}

impl GroupDecider<'_> {
    fn commit_offsets(
        &mut self,
        groups: &ClassicGroups,
        params: &OffsetCommitParams,
    ) -> Result<Vec<OffsetTopicResult>, GroupError> {
        if params.group_id.len() > NAME_BYTES_MAX {
            return Err(GroupClientError::NameTooLong.into());
        }
        let is_written = |commit: &OffsetCommitPartition| {
            let metadata = commit.metadata.as_deref().unwrap_or_default();
            !self.is_metadata_too_large(metadata, params.retention_ms.is_some())
        };
        match self.state.modern_group(&params.group_id) {
            Some(_) if self.state.is_share_group(&params.group_id) => {
                return Err(group_not_found(&params.group_id));
            }
            Some(group) => group.validate_offset_commit(params, &is_written)?,
            None => self.validate_classic_commit(groups, params)?,
        }

        let now_ms = self.cx.now_ms;
        let expire_timestamp_ms = params.retention_ms.map(|ms| now_ms.saturating_add(ms));
        let mut records = Vec::new();
        let mut results = Vec::with_capacity(params.topics.len());
        for topic in &params.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for commit in &topic.partitions {
                let metadata = commit.metadata.as_deref().unwrap_or_default();
                if self.is_metadata_too_large(metadata, expire_timestamp_ms.is_some()) {
                    partitions
                        .push((commit.partition, Err(GroupClientError::MetadataTooLarge.into())));
                    continue;
                }
                partitions.push((commit.partition, Ok(())));
                let (key, value) = to_committed_offset(&params.group_id, topic, commit, now_ms);
                let value = CommittedOffset { expire_timestamp_ms, ..value };
                records.push(GroupRecord::Offset { key, value: Some(value) });
            }
            results.push(OffsetTopicResult { id: topic.id, name: topic.name.clone(), partitions });
        }

        self.try_add_records(records)?;
        if let Some(transaction) = params.transaction {
            let OffsetTransaction { producer_id, producer_epoch, guard } = transaction;
            self.decision.mode = AppendMode::Transactional {
                producer_id,
                producer_epoch,
                verification_guard: guard,
            };
        }
        Ok(results)
    }

    /// Validates a commit to a group that is empty or does not exist yet. Only a commit without a
    /// generation is valid; it creates the group if necessary.
    fn validate_commit_without_members(
        &self,
        params: &OffsetCommitParams,
    ) -> Result<(), GroupError> {
        match self.state.classic_metadata(&params.group_id) {
            _ if params.generation_id < 0 => Ok(()),
            Some(_) => Err(GroupClientError::UnknownMember.into()),
            None if params.supports_group_not_found => Err(group_not_found(&params.group_id)),
            None => {
                let sent = params.generation_id;
                Err(GroupClientError::IllegalGeneration { sent, current: -1 }.into())
            }
        }
    }

    /// Validates a commit to a classic group. Members of the current generation may commit, and so
    /// may any client without a generation while the group is empty. A TxnOffsetCommit is accepted
    /// in any state, and also anonymously, as clients that predate KIP-447 send it.
    fn validate_classic_commit(
        &mut self,
        groups: &ClassicGroups,
        params: &OffsetCommitParams,
    ) -> Result<(), GroupError> {
        let is_unmanaged = params.generation_id < 0;
        let Some(group) = groups.get(&params.group_id) else {
            return self.validate_commit_without_members(params);
        };
        if is_unmanaged && group.state == ClassicGroupState::Empty {
            return Ok(());
        }
        let is_transactional = params.transaction.is_some();
        if is_unmanaged && params.is_anonymous() {
            return if is_transactional {
                Ok(())
            } else {
                Err(GroupClientError::UnknownMember.into())
            };
        }
        group.validate_member(&params.member_id, params.group_instance_id.as_ref())?;
        group.validate_generation(params.generation_id)?;
        match group.state {
            _ if is_transactional => Ok(()),
            // The member knows the new generation but has not received its assignment yet.
            ClassicGroupState::CompletingRebalance => {
                Err(RetriableGroupError::RebalanceInProgress.into())
            }
            ClassicGroupState::Stable | ClassicGroupState::PreparingRebalance => {
                self.renew_session(group, &params.member_id);
                Ok(())
            }
            ClassicGroupState::Empty => Ok(()),
        }
    }

    /// Whether `metadata` exceeds `offset.metadata.max.bytes`, counted in UTF-16 code units. A
    /// commit with an expiry time has a second limit: its record version has a two-byte length.
    fn is_metadata_too_large(&self, metadata: &str, has_expiry: bool) -> bool {
        let length_max = usize::try_from(self.config.offset_metadata_max_bytes).unwrap_or(0);
        // A string never has more UTF-16 code units than bytes, so short ones need no count.
        let exceeds_limit =
            metadata.len() > length_max && metadata.encode_utf16().count() > length_max;
        exceeds_limit || has_expiry && metadata.len() > NAME_BYTES_MAX
    }
}

fn to_committed_offset(
    group_id: &Arc<str>,
    topic: &OffsetCommitTopic,
    commit: &OffsetCommitPartition,
    now_ms: i64,
) -> (OffsetKey, CommittedOffset) {
    let key = OffsetKey::new(group_id.clone(), topic.name.clone(), commit.partition);
    let value = CommittedOffset {
        offset: commit.offset,
        leader_epoch: commit.leader_epoch,
        metadata: commit.metadata.clone().unwrap_or_default(),
        commit_timestamp_ms: now_ms,
        expire_timestamp_ms: None,
        topic_id: topic.id,
    };
    (key, value)
}

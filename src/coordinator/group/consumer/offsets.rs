//! Validates offset commits and fetches against the member epochs of a consumer group.

use super::error::{ConsumerGroupError, unknown_member_error};
use super::state::{ConsumerGroup, ConsumerMember};
use crate::group::error::{GroupClientError, GroupError};
use crate::group::types::{GroupId, MemberId, OffsetCommitParams};
use ottla_base::common::TopicId;

/// A member that commits with an outdated epoch. It must have owned each partition since that epoch
/// (KIP-1251). `None` means that no per-partition check is needed.
pub type StaleCommitter<'g> = Option<&'g ConsumerMember>;

impl ConsumerGroup {
    /// Validates the sender of a commit. Returns the member if its epoch is outdated, in which case
    /// each partition must pass [`ConsumerMember::validate_partition_commit`].
    ///
    /// # Errors
    /// The sender is not a member, its epoch is too high, or its request version is too old.
    pub fn validate_offset_commit(
        &self,
        params: &OffsetCommitParams,
    ) -> Result<StaleCommitter<'_>, GroupError> {
        let epoch = params.generation_id;
        if epoch < 0 && self.members.is_empty() {
            return Ok(None);
        }
        if params.transaction.is_some() && epoch == -1 && params.is_anonymous() {
            return Ok(None);
        }
        let entry = self.members.get(&params.member_id);
        let member =
            entry.ok_or_else(|| unknown_member_error(&params.member_id, &params.group_id))?;
        let is_old_version = params.transaction.is_none() && !params.supports_group_not_found;
        if is_old_version && member.subscription.classic.is_none() {
            return Err(ConsumerGroupError::CommitVersionTooOld.into());
        }
        let current = member.current.epoch;
        if epoch > current {
            return Err(member.stale_commit_error(params));
        }
        Ok(Some(member).filter(|_| epoch < current))
    }

    /// Validates the sender of an OffsetFetch: a member with its current epoch, or an administrator
    /// with neither a member id nor an epoch.
    ///
    /// # Errors
    /// The sender is not a member, or its epoch is not the current one.
    pub fn validate_offset_fetch(
        &self,
        group_id: &GroupId,
        member_id: Option<&MemberId>,
        epoch: i32,
    ) -> Result<(), GroupError> {
        let empty_id = MemberId::default();
        let id = match member_id {
            None if epoch < 0 => return Ok(()),
            id => id.unwrap_or(&empty_id),
        };
        let member = self.members.get(id).ok_or_else(|| unknown_member_error(id, group_id))?;
        if member.current.epoch == epoch { Ok(()) } else { Err(member.stale_epoch_error(epoch)) }
    }
}

impl ConsumerMember {
    /// Validates one partition of a commit with an outdated epoch.
    ///
    /// # Errors
    /// The member has not owned the partition continuously since that epoch.
    pub fn validate_partition_commit(
        &self,
        params: &OffsetCommitParams,
        topic: TopicId,
        partition: i32,
    ) -> Result<(), GroupError> {
        let epoch = params.generation_id;
        let owned_sets = [&self.current.assigned, &self.current.revoking];
        let assignment_epoch =
            owned_sets.into_iter().find_map(|owned| owned.get(&topic)?.get(&partition));
        if assignment_epoch.is_some_and(|assignment_epoch| epoch >= *assignment_epoch) {
            Ok(())
        } else {
            Err(self.stale_commit_error(params))
        }
    }

    /// TxnOffsetCommit before v6 reports a stale epoch as an illegal generation.
    fn stale_commit_error(&self, params: &OffsetCommitParams) -> GroupError {
        let sent = params.generation_id;
        let current = self.current.epoch;
        match params.transaction.is_some() && !params.supports_group_not_found {
            true => GroupClientError::IllegalGeneration { sent, current }.into(),
            false => self.stale_epoch_error(sent),
        }
    }

    fn stale_epoch_error(&self, sent: i32) -> GroupError {
        let current = self.current.epoch;
        match self.subscription.classic {
            Some(_) => GroupClientError::IllegalGeneration { sent, current }.into(),
            None => ConsumerGroupError::StaleEpoch(sent).into(),
        }
    }
}

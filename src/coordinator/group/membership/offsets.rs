//! Validates offset commits and fetches against the epochs of a group's members.

use super::{Group, GroupKind, Member, MemberMetadata, MembershipError, unknown_member_error};
use crate::group::error::{GroupClientError, GroupError};
use crate::group::types::{GroupId, MemberId, OffsetCommitParams, OffsetCommitPartition};

/// Selects the partitions of a commit that will be written.
type CommitFilter<'a> = &'a dyn Fn(&OffsetCommitPartition) -> bool;

/// What a group has to say about its committed offsets.
pub trait OffsetRules {
    /// Whether the topic's offsets are in use, so that they neither expire nor can be deleted.
    fn is_subscribed(&self, topic: &str) -> bool;

    /// Validates the sender of a commit. With an outdated epoch, it must have owned each partition
    /// since that epoch (KIP-1251).
    fn validate_offset_commit(
        &self,
        params: &OffsetCommitParams,
        is_written: CommitFilter<'_>,
    ) -> Result<(), GroupError>;

    /// Validates the sender of an OffsetFetch: a member with its current epoch, or an administrator
    /// with neither a member id nor an epoch.
    fn validate_offset_fetch(
        &self,
        group_id: &GroupId,
        member_id: Option<&MemberId>,
        epoch: i32,
    ) -> Result<(), GroupError>;
}

impl<K: GroupKind> OffsetRules for Group<K> {
    fn is_subscribed(&self, topic: &str) -> bool {
        K::is_subscribed(self, topic)
    }

    fn validate_offset_commit(
        &self,
        params: &OffsetCommitParams,
        is_written: CommitFilter<'_>,
    ) -> Result<(), GroupError> {
        let epoch = params.generation_id;
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        if params.transaction.is_some() && epoch == -1 && params.is_anonymous() {
            return Ok(());
        }
        let entry = self.members.get(&params.member_id);
        let member =
            entry.ok_or_else(|| unknown_member_error(&params.member_id, &params.group_id))?;
        let is_old_version = params.transaction.is_none() && !params.supports_group_not_found;
        if is_old_version && !member.metadata.is_classic() {
            return Err(MembershipError::CommitVersionTooOld.into());
        }
        let has_owned_all = || {
            params.topics.iter().all(|topic| {
                let key = K::commit_key(self, topic);
                let since = |partition| member.assignment_epoch(key.as_ref()?, partition);
                let mut written = topic.partitions.iter().filter(|commit| is_written(commit));
                written.all(|commit| since(commit.partition).is_some_and(|since| epoch >= since))
            })
        };
        let current = member.current.epoch;
        match epoch == current || epoch < current && has_owned_all() {
            true => Ok(()),
            false => Err(member.stale_commit_error(params)),
        }
    }

    fn validate_offset_fetch(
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

impl<K: GroupKind> Member<K> {
    fn assignment_epoch(&self, key: &K::Key, partition: i32) -> Option<i32> {
        let owned_sets = [&self.current.assigned, &self.current.revoking];
        owned_sets.into_iter().find_map(|owned| owned.get(key)?.get(&partition)).copied()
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
        match self.metadata.is_classic() {
            true => GroupClientError::IllegalGeneration { sent, current }.into(),
            false => MembershipError::StaleEpoch(sent).into(),
        }
    }
}

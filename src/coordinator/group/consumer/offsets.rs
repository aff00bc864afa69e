//! Who may commit and read offsets of a consumer group: members with their epoch.

use super::heartbeat::unknown_member_error;
use super::state::{ConsumerGroup, ConsumerMember};
use super::types::ConsumerGroupError;
use crate::common::TopicId;
use crate::coordinator::group::error::{GroupClientError, GroupError};
use crate::coordinator::group::types::{GroupId, MemberId, OffsetCommitParams};

/// The member that commits with an older epoch than its current one: partition by partition it
/// must have had them since then.
pub type StaleCommitter<'g> = Option<&'g ConsumerMember>;

impl ConsumerGroup {
    /// Who commits; `None`: somebody who may commit for every partition.
    ///
    /// # Errors
    /// Not a member, or not with this epoch.
    pub fn validate_offset_commit(
        &self,
        ask: &OffsetCommitParams,
    ) -> Result<StaleCommitter<'_>, GroupError> {
        let epoch = ask.generation_id;
        if epoch < 0 && self.members.is_empty() {
            return Ok(None);
        }
        if ask.transaction.is_some() && epoch == -1 && ask.is_anonymous() {
            return Ok(None);
        }
        let found = self.members.get(&ask.member_id);
        let member = found.ok_or_else(|| unknown_member_error(&ask.member_id, &ask.group_id))?;
        let is_old = ask.transaction.is_none() && !ask.supports_group_not_found;
        if is_old && member.subscription.classic.is_none() {
            return Err(ConsumerGroupError::CommitVersionTooOld.into());
        }
        let current = member.current.epoch;
        if epoch > current {
            return Err(member.stale_commit_error(ask));
        }
        Ok(Some(member).filter(|_| epoch < current))
    }

    /// Whether a member may read offsets: with its current epoch, and an administrator without.
    ///
    /// # Errors
    /// Not a member, or not with this epoch.
    pub fn validate_offset_fetch(
        &self,
        group_id: &GroupId,
        member_id: Option<&MemberId>,
        epoch: i32,
    ) -> Result<(), GroupError> {
        let nobody = MemberId::default();
        let id = match member_id {
            None if epoch < 0 => return Ok(()),
            id => id.unwrap_or(&nobody),
        };
        let member = self.members.get(id).ok_or_else(|| unknown_member_error(id, group_id))?;
        if member.current.epoch == epoch { Ok(()) } else { Err(member.stale_epoch_error(epoch)) }
    }
}

impl ConsumerMember {
    /// # Errors
    /// The member did not have the partition in `epoch`.
    pub fn validate_partition_commit(
        &self,
        ask: &OffsetCommitParams,
        topic: TopicId,
        partition: i32,
    ) -> Result<(), GroupError> {
        let epoch = ask.generation_id;
        let of = [&self.current.assigned, &self.current.revoking];
        let since = of.into_iter().find_map(|owned| owned.get(&topic)?.get(&partition));
        if since.is_some_and(|since| epoch >= *since) {
            Ok(())
        } else {
            Err(self.stale_commit_error(ask))
        }
    }

    /// TxnOffsetCommit before version 6 knows generations only, as it does not know groups.
    fn stale_commit_error(&self, ask: &OffsetCommitParams) -> GroupError {
        let (sent, current) = (ask.generation_id, self.current.epoch);
        match ask.transaction.is_some() && !ask.supports_group_not_found {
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

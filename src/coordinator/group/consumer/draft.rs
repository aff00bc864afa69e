//! [`GroupDraft`], the working copy of a consumer group during one decision. Each record is applied
//! to the copy as it is produced, so later steps see the changes of earlier ones.

use super::record::ConsumerChange;
use super::state::{ConsumerGroup, GroupEpoch};
use crate::group::classic::ClassicGroups;
use crate::group::decider::GroupDecider;
use crate::group::error::GroupError;
use crate::group::events::{RebalanceCause, RebalanceReason, RebalanceStart};
use crate::group::machine::GroupEffect;
use crate::group::record::GroupRecord;
use crate::group::types::{CONSUMER_TYPE, GroupId, MemberId};
use ottla_base::common::Offset;

/// A cheap copy of a group, and the records applied to it so far. Dropping it discards them.
pub struct GroupDraft {
    pub id: GroupId,
    pub group: ConsumerGroup,
    records: Vec<GroupRecord>,
    /// The new value for the group's `TopicWatch`, stored only if the records are written.
    pub checked_image_offset: Option<Offset>,
    /// Effects that are emitted only if the records are written.
    pub effects: Vec<GroupEffect>,
    /// Whether this draft replaces a classic group.
    pub was_classic: bool,
}

impl GroupDraft {
    pub fn new(id: &GroupId, group: &ConsumerGroup) -> Self {
        Self {
            id: id.clone(),
            group: group.clone(),
            records: Vec::new(),
            checked_image_offset: None,
            effects: Vec::new(),
            was_classic: false,
        }
    }

    /// Starts an empty consumer group that replaces the classic group with the same id.
    pub fn replacing_classic(id: &GroupId) -> Self {
        let mut draft = Self::new(id, &ConsumerGroup::default());
        draft.records.push(GroupRecord::group_tombstone(id.clone()));
        draft.was_classic = true;
        draft
    }

    /// Applies `change` to the copy and queues its record.
    pub fn push(&mut self, change: ConsumerChange) {
        self.group.apply(&change);
        self.records.push(GroupRecord::Consumer { group_id: self.id.clone(), change });
    }

    /// Increments the group epoch, which starts a rebalance.
    pub fn bump_epoch(&mut self, metadata_hash: i64, cause: RebalanceCause) {
        let group_id = self.id.clone();
        let epoch = self.group.epoch.epoch + 1;
        self.push(ConsumerChange::Epoch(Some(GroupEpoch { epoch, metadata_hash })));
        let rebalance = RebalanceStart { group_id, protocol: CONSUMER_TYPE, epoch, cause };
        self.effects.push(GroupEffect::RebalanceStarted(rebalance));
    }

    /// The cause to report if this member's request starts a rebalance. Call it before the member
    /// is added to the draft.
    pub fn rebalance_cause(&self, id: &MemberId) -> RebalanceCause {
        let is_member = self.group.members.contains_key(id);
        let reason = if is_member { RebalanceReason::Subscription } else { RebalanceReason::Join };
        reason.caused_by(id)
    }

    /// Adds the record of the classic group that replaces this group in a downgrade.
    pub fn push_classic_record(&mut self, record: GroupRecord) {
        self.records.push(record);
    }

    pub fn remove_member(&mut self, id: &MemberId) {
        self.push(ConsumerChange::Current(id.clone(), None));
        self.push(ConsumerChange::Target(id.clone(), None));
        self.push(ConsumerChange::Member(id.clone(), None));
    }
}

impl GroupDecider<'_> {
    /// Moves the draft's records and effects into the decision, and updates the soft state.
    ///
    /// # Errors
    /// [`GroupError::TooLarge`] if the records do not fit in a batch; nothing is changed.
    pub fn write_draft(
        &mut self,
        groups: &mut ClassicGroups,
        draft: &mut GroupDraft,
    ) -> Result<(), GroupError> {
        self.try_add_records(std::mem::take(&mut draft.records))?;
        self.decision.effects.append(&mut draft.effects);
        if draft.was_classic {
            self.unload_classic_group(groups, &draft.id);
            for (id, member) in &draft.group.members {
                let Some(classic) = &member.subscription.classic else { continue };
                self.arm_session_timer(&draft.id, id, classic.session_timeout_ms);
            }
        }
        if let Some(checked_offset) = draft.checked_image_offset {
            self.topic_watches.entry(draft.id.clone()).or_default().checked_image_offset =
                Some(checked_offset);
        }
        Ok(())
    }
}

//! [`GroupDraft`], the working copy of a group during one decision. Each record is applied
//! to the copy as it is produced, so later steps see the changes of earlier ones.

use super::{Group, GroupChange, GroupEpoch, GroupKind, MemberMetadata};
use crate::group::classic::ClassicGroups;
use crate::group::decider::GroupDecider;
use crate::group::error::GroupError;
use crate::group::events::{RebalanceCause, RebalanceReason, RebalanceStart};
use crate::group::machine::GroupEffect;
use crate::group::record::GroupRecord;
use crate::group::types::{GroupId, MemberId};
use ottla_base::common::Offset;

/// A cheap copy of a group, and the records applied to it so far. Dropping it discards them.
pub struct GroupDraft<K: GroupKind> {
    pub id: GroupId,
    pub group: Group<K>,
    records: Vec<GroupRecord>,
    /// The new value for the group's `GroupWatch`, stored only if the records are written.
    pub checked_image_offset: Option<Offset>,
    /// Effects that are emitted only if the records are written.
    pub effects: Vec<GroupEffect>,
    /// Whether this draft replaces a classic group.
    pub was_classic: bool,
    /// Whether an epoch, a member or an assignment has changed.
    has_moved: bool,
}

impl<K: GroupKind> GroupDraft<K> {
    pub fn new(id: &GroupId, group: &Group<K>) -> Self {
        Self {
            id: id.clone(),
            group: group.clone(),
            records: Vec::new(),
            checked_image_offset: None,
            effects: Vec::new(),
            was_classic: false,
            has_moved: false,
        }
    }

    /// Starts an empty group that replaces the classic group with the same id.
    pub fn replacing_classic(id: &GroupId) -> Self {
        let mut draft = Self::new(id, &Group::default());
        draft.records.push(GroupRecord::group_tombstone(id.clone()));
        draft.was_classic = true;
        draft
    }

    /// Applies `change` to the copy and queues its record.
    pub fn push(&mut self, change: GroupChange<K>) {
        self.group.apply(&change);
        self.has_moved |= !matches!(change, GroupChange::Detail(_));
        self.records.push(K::to_record(self.id.clone(), change));
    }

    pub fn push_detail(&mut self, change: K::Change) {
        self.push(GroupChange::Detail(change));
    }

    /// Increments the group epoch, which starts a rebalance.
    pub fn bump_epoch(&mut self, metadata_hash: i64, cause: RebalanceCause) {
        let group_id = self.id.clone();
        let epoch = self.group.epoch.epoch + 1;
        self.push(GroupChange::Epoch(Some(GroupEpoch {
            epoch,
            metadata_hash,
            ..self.group.epoch.clone()
        })));
        let rebalance = RebalanceStart { group_id, protocol: K::TYPE.name(), epoch, cause };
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
        self.push(GroupChange::Current(id.clone(), None));
        self.push(GroupChange::Target(id.clone(), None));
        self.push(GroupChange::Member(id.clone(), None));
    }
}

impl GroupDecider<'_> {
    /// Moves the draft's records and effects into the decision, and updates the soft state.
    ///
    /// # Errors
    /// [`GroupError::TooLarge`] if the records do not fit in a batch; nothing is changed.
    pub fn write_draft<K: GroupKind>(
        &mut self,
        groups: &mut ClassicGroups,
        draft: &mut GroupDraft<K>,
    ) -> Result<(), GroupError> {
        self.try_add_records(std::mem::take(&mut draft.records))?;
        self.decision.effects.append(&mut draft.effects);
        if draft.was_classic {
            self.unload_classic_group(groups, &draft.id);
            for (id, member) in &draft.group.members {
                let Some(timeout_ms) = member.metadata.classic_session_timeout_ms() else {
                    continue;
                };
                self.arm_session_timer(&draft.id, id, timeout_ms);
            }
        }
        if draft.has_moved {
            self.watches.entry(draft.id.clone()).or_default().last_change = Some(self.cx.now);
        }
        if let Some(checked_offset) = draft.checked_image_offset {
            self.watches.entry(draft.id.clone()).or_default().checked_image_offset =
                Some(checked_offset);
        }
        Ok(())
    }
}

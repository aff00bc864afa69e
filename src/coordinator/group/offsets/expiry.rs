//! The periodic scan that deletes offsets older than `offsets.retention.minutes`.
//!
//! While nobody has set that, an offset lasts as long as its topic keeps records, unless memory is short.
//! A group that lost it would skip those records without an error.

use crate::group::classic::{ClassicGroup, ClassicGroups};
use crate::group::decider::{DeletionProgress, GroupDecider, GroupRequest};
use crate::group::machine::GroupEffect;
use crate::group::record::GroupRecord;
use crate::group::state::{CommittedOffset, GroupMetadata, OffsetKey, StoredGroup};
use crate::group::timers::GroupTimer;
use crate::group::types::{ClassicGroupState, GroupId};
use ottla_base::common::millis;
use ottla_config::GroupType;
use ottla_metadata::STREAMS_FEATURE;

/// The maximum number of groups that the expiry scan visits in one decision.
const EXPIRY_GROUPS_MAX: usize = 1_000;
const YEAR_MS: i64 = 365 * 86_400_000;

/// Begins the next scan now.
pub struct BeginExpiry;

impl GroupRequest for BeginExpiry {
    type Response = ();

    fn handle(self, decider: &mut GroupDecider<'_>, _: &mut ClassicGroups) {
        decider.timers.arm(GroupTimer::OffsetExpiry, decider.cx.now);
    }
}

impl GroupDecider<'_> {
    /// Schedules the next scan for expired offsets.
    pub fn arm_expiry_timer(&mut self) {
        let interval_ms = self.config.offsets_retention_check_interval_ms;
        let interval = millis(interval_ms);
        self.timers.arm(GroupTimer::OffsetExpiry, self.cx.now + interval);
    }

    /// Runs one step of the expiry scan, and re-arms the timer.
    pub fn expire_offsets(&mut self, groups: &mut ClassicGroups, cursor: &mut Option<GroupId>) {
        self.expire_offsets_at(groups, cursor, self.cx.now_ms);
        match cursor {
            Some(_) => self.timers.arm(GroupTimer::OffsetExpiry, self.cx.now),
            None => self.arm_expiry_timer(),
        }
    }

    /// Deletes a bounded number of the offsets that have expired at `time_ms`, starting at `cursor`,
    /// and returns that number. Empty groups that have no offsets left are deleted.
    pub fn expire_offsets_at(
        &mut self,
        groups: &mut ClassicGroups,
        cursor: &mut Option<GroupId>,
        time_ms: i64,
    ) -> usize {
        let first = cursor.take().unwrap_or_default();
        let state = self.state;
        for (visited, (group_id, stored)) in state.groups_from(first).enumerate() {
            let is_finished = visited < EXPIRY_GROUPS_MAX
                && self.expire_group(groups, group_id, stored, time_ms) == DeletionProgress::Done;
            if !is_finished {
                *cursor = Some(group_id.clone());
                break;
            }
        }
        let is_offset = |record: &&GroupRecord| matches!(record, GroupRecord::Offset { .. });
        let count = self.decision.records.iter().filter(is_offset).count();
        if count > 0 {
            self.decision.effects.push(GroupEffect::OffsetsExpired { count });
        }
        count
    }

    fn may_expire(&self, kind: GroupType) -> bool {
        match kind {
            GroupType::Consumer => true,
            GroupType::Share => false,
            // Without the feature its members cannot commit, so old offsets may still be needed.
            GroupType::Streams => self.image.feature_level(STREAMS_FEATURE) > 0,
        }
    }

    fn expire_group(
        &mut self,
        groups: &mut ClassicGroups,
        group_id: &GroupId,
        stored: &StoredGroup,
        time_ms: i64,
    ) -> DeletionProgress {
        let classic = groups.get(group_id);
        let (metadata, modern) = match stored {
            StoredGroup::Classic(metadata) => (Some(metadata), None),
            StoredGroup::Modern(group) if !self.may_expire(group.group_type()) => {
                return DeletionProgress::Done;
            }
            StoredGroup::Modern(group) => (None, Some(group)),
        };
        let is_empty = !self.has_members(groups, group_id);
        let mut records = Vec::new();
        let mut all_expired = true;
        for (key, committed) in self.state.group_offsets(group_id) {
            let start_ms = match (classic, modern) {
                (_, Some(group)) => {
                    let is_unused = !group.is_subscribed(&key.topic);
                    is_unused.then_some(committed.commit_timestamp_ms)
                }
                (Some(group), None) if !is_empty => {
                    retention_start_in_active_group(group, key, committed)
                }
                _ => metadata.map(|metadata| retention_start_in_empty_group(metadata, committed)),
            };
            let is_expired = start_ms.is_some_and(|start| {
                // A retention time sent by the client (OffsetCommit v2 to v4) overrides the broker's.
                match committed.expire_timestamp_ms {
                    Some(expiry_ms) => time_ms >= expiry_ms,
                    None => self.has_outlived_retention(key, time_ms.saturating_sub(start)),
                }
            });
            if is_expired && !self.state.is_pending(key) {
                records.push(GroupRecord::offset_tombstone(key.clone()));
            } else {
                all_expired = false;
            }
        }
        let deletes_group =
            all_expired && is_empty && self.state.pending_offset_keys(group_id).next().is_none();
        if deletes_group {
            records.extend(self.group_tombstones(group_id));
        }
        let progress = self.add_records_that_fit(records);
        if deletes_group && progress == Ok(DeletionProgress::Done) {
            self.drop_soft_state(groups, group_id);
        }
        // Skip a record that is too large for any batch, or the scan would never end.
        progress.unwrap_or(DeletionProgress::Done)
    }

    fn has_outlived_retention(&self, key: &OffsetKey, age_ms: i64) -> bool {
        if age_ms < i64::from(self.config.offsets_retention_minutes) * 60_000 {
            return false;
        }
        let inputs = self.cx.inputs;
        let records_ms = inputs.record_retention.get().and_then(|retention| retention(&key.topic));
        records_ms.is_none_or(|ms| age_ms >= ms.min(YEAR_MS) || inputs.headroom.is_tight())
    }
}

/// Retention in an empty group starts when its last member left or, if it never had members, at the
/// commit.
fn retention_start_in_empty_group(metadata: &GroupMetadata, committed: &CommittedOffset) -> i64 {
    let empty_since_ms = metadata.protocol_type.as_ref().and(metadata.state_timestamp_ms);
    empty_since_ms.unwrap_or(committed.commit_timestamp_ms)
}

/// In a group with members, only offsets of unsubscribed topics expire, counting from the commit,
/// and only while the group is stable with known subscriptions. `None` means no expiry.
fn retention_start_in_active_group(
    group: &ClassicGroup,
    key: &OffsetKey,
    committed: &CommittedOffset,
) -> Option<i64> {
    let knows_topics =
        group.state == ClassicGroupState::Stable && group.subscribed_topics.is_some();
    let may_expire = knows_topics && !group.is_subscribed(&key.topic);
    may_expire.then_some(committed.commit_timestamp_ms)
}

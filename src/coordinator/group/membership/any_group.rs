//! [`AnyGroup`]: a group for the code that treats all kinds alike.

use std::any::Any;
use std::fmt::Debug;

use super::offsets::OffsetRules;
use super::{Group, GroupChange, GroupKind, MemberMetadata};
use crate::group::classic::ClassicGroups;
use crate::group::decider::GroupDecider;
use crate::group::record::GroupRecord;
use crate::group::timers::GroupTimer;
use crate::group::types::{GroupId, MemberId};
use ottla_config::GroupType;

pub trait AnyGroup: OffsetRules + Any + Debug + Send + Sync {
    fn group_type(&self) -> GroupType;

    /// Kafka's name for the group's state.
    fn state(&self) -> &'static str;

    fn has_members(&self) -> bool;

    fn has_member(&self, id: &MemberId) -> bool;

    /// Each member with its session timeout, given that of the group.
    fn sessions(&self, timeout_ms: i32) -> Vec<(&MemberId, i32)>;

    /// The records that delete the group.
    fn tombstones(&self, id: &GroupId) -> Vec<GroupRecord>;

    /// Arms the timers after a failover. Every member gets a full session timeout.
    fn arm_timers(&self, decider: &mut GroupDecider<'_>, id: &GroupId);

    fn on_timer(
        &self,
        decider: &mut GroupDecider<'_>,
        groups: &mut ClassicGroups,
        timer: &GroupTimer,
    );
}

impl<K: GroupKind> AnyGroup for Group<K> {
    fn group_type(&self) -> GroupType {
        K::TYPE
    }

    fn state(&self) -> &'static str {
        K::state(self)
    }

    fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    fn has_member(&self, id: &MemberId) -> bool {
        self.members.contains_key(id)
    }

    fn sessions(&self, timeout_ms: i32) -> Vec<(&MemberId, i32)> {
        Vec::from_iter(self.members.iter().map(|(id, member)| {
            (id, member.metadata.classic_session_timeout_ms().unwrap_or(timeout_ms))
        }))
    }

    fn tombstones(&self, id: &GroupId) -> Vec<GroupRecord> {
        let changes = GroupChange::tombstones(self).into_iter();
        changes.map(|change| K::to_record(id.clone(), change)).collect()
    }

    fn arm_timers(&self, decider: &mut GroupDecider<'_>, id: &GroupId) {
        for (member_id, member) in &self.members {
            decider.renew_member_timers(id, member_id, &Default::default(), member);
        }
    }

    fn on_timer(
        &self,
        decider: &mut GroupDecider<'_>,
        groups: &mut ClassicGroups,
        timer: &GroupTimer,
    ) {
        decider.handle_member_timeout(groups, self, timer);
    }
}

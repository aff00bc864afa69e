//! How members of consumer groups go: by themselves, or because they were not heard of in time.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::change::ConsumerChange;
use super::hash;
use super::heartbeat::{find, unknown};
use super::state::{ConsumerGroup, ConsumerMember, Current, MemberState, TargetEpoch};
use super::step::Work;
use super::types::{ConsumerGroupError, ConsumerHeartbeatParams, ConsumerHeartbeatResult, LEAVES_FOR_A_WHILE};
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::events::{Cause, Reason};
use crate::coordinator::group::machine::{LiveGroups, Turn};
use crate::coordinator::group::timers::{Timer, millis};
use crate::coordinator::group::types::{GroupId, InstanceId, MemberId};

impl Turn<'_> {
    /// A member says that it leaves; a static one may say that it will be back.
    pub fn leave_consumer(
        &mut self,
        groups: &mut LiveGroups,
        ask: &ConsumerHeartbeatParams,
    ) -> Result<ConsumerHeartbeatResult, GroupError> {
        let id = &ask.group_id;
        let group = find(self.state, id)?;
        let member = leaving(group, ask)?;
        let mut work = Work::on(id, group);
        if ask.member_epoch == LEAVES_FOR_A_WHILE {
            let mut current =
                Current { epoch: LEAVES_FOR_A_WHILE, ..Current::clone(&member.current) };
            current.revoking.clear();
            current.assigned.values_mut().flat_map(|p| p.values_mut()).for_each(|epoch| *epoch = 0);
            let member_id = ask.member_id.clone();
            work.push(ConsumerChange::Current(member_id, Some(Arc::new(current))));
            self.finish(groups, &mut work)?;
        } else {
            let cause = Reason::Leave.of(&ask.member_id);
            self.fence(groups, work, &BTreeSet::from([ask.member_id.clone()]), cause)?;
        }
        Ok(ConsumerHeartbeatResult {
            member_id: ask.member_id.clone(),
            member_epoch: ask.member_epoch,
            heartbeat_interval_ms: 0,
            assignment: None,
        })
    }

    /// Removes members; where only classic ones are left, the group becomes classic.
    pub fn fence(
        &mut self,
        groups: &mut LiveGroups,
        mut work: Work,
        members: &BTreeSet<MemberId>,
        cause: Cause,
    ) -> Result<(), GroupError> {
        if self.may_downgrade(&work.group, members) {
            self.convert_to_classic(groups, work, members, Some(cause))?;
        } else {
            members.iter().for_each(|id| work.remove_member(id));
            let mut unused: Vec<Arc<str>> = work.group.regexes.keys().cloned().collect();
            unused.retain(|regex| work.group.subscribers(regex) == 0);
            for regex in unused {
                work.push(ConsumerChange::Regex(regex, None));
            }
            let metadata_hash = hash::of_topics(&work.group.subscribed(), &self.image);
            work.raise_epoch(metadata_hash, cause);
            if work.group.members.is_empty() {
                // Whoever comes next is assigned to at once.
                let target = TargetEpoch { epoch: work.group.epoch.epoch, timestamp_ms: 0 };
                work.push(ConsumerChange::TargetEpoch(Some(target)));
            }
            let id = work.id.clone();
            self.finish(groups, &mut work)?;
            members.iter().for_each(|member| self.cancel_member(&id, member));
        }
        Ok(())
    }

    /// Starts a deadline of a member, or starts it anew.
    pub fn arm_member(
        &mut self,
        timer: fn(GroupId, MemberId) -> Timer,
        group: &GroupId,
        member: &MemberId,
        timeout_ms: i32,
    ) {
        self.timers.arm(timer(group.clone(), member.clone()), self.cx.now + millis(timeout_ms));
    }

    pub fn cancel_member(&mut self, group: &GroupId, member: &MemberId) {
        for timer in [Timer::Session, Timer::Revoke, Timer::ClassicJoin, Timer::ClassicSync] {
            self.timers.cancel(&timer(group.clone(), member.clone()));
        }
    }

    /// A deadline of a member of a consumer group passed.
    pub fn decide_member_passed(&mut self, groups: &mut LiveGroups, timer: &Timer) {
        let (id, member, reason) = match timer {
            Timer::Session(id, member) => (id, member, Reason::SessionTimeout),
            Timer::Revoke(id, member) => (id, member, Reason::RevocationTimeout),
            Timer::ClassicJoin(id, member) => (id, member, Reason::JoinTimeout),
            Timer::ClassicSync(id, member) => (id, member, Reason::SyncTimeout),
            Timer::Join(_) | Timer::Sync(_) | Timer::Expiry => return,
        };
        let Some(group) = self.state.consumer(id) else { return };
        let Some(found) = group.members.get(member) else { return };
        let has_revoked = found.current.state != MemberState::Unrevoked;
        if matches!(timer, Timer::Revoke(..)) && has_revoked {
            return;
        }
        let gone = BTreeSet::from([member.clone()]);
        let fenced = self.fence(groups, Work::on(id, group), &gone, reason.of(member));
        if fenced.is_err() {
            // No batch can take it: looked at again later, like a member that is still heard of.
            let session_ms = self.settings(id).session_timeout_ms;
            self.timers.arm(timer.clone(), self.cx.now + millis(session_ms));
        }
    }

    /// A new coordinator gives every member a whole session to be heard of.
    pub fn arm_consumer(&mut self, id: &GroupId, group: &ConsumerGroup) {
        let session_ms = self.settings(id).session_timeout_ms;
        for (member_id, member) in &group.members {
            self.arm_member(Timer::Session, id, member_id, session_ms);
            self.watch_revocation(id, member_id, &Current::default(), member);
        }
    }
}

fn leaving<'g>(
    group: &'g ConsumerGroup,
    ask: &ConsumerHeartbeatParams,
) -> Result<&'g ConsumerMember, ConsumerGroupError> {
    let Some(instance) = &ask.instance_id else {
        let member = group.members.get(&ask.member_id);
        return member.ok_or_else(|| unknown(&ask.member_id, &ask.group_id));
    };
    let (owner, member) = group
        .static_member(instance)
        .ok_or_else(|| ConsumerGroupError::UnknownInstance(instance.clone()))?;
    check_instance(&ask.member_id, instance, owner)?;
    Ok(member)
}

/// # Errors
/// [`ConsumerFault::InstanceFenced`]: another member carries the instance id.
pub fn check_instance(
    member: &MemberId,
    instance: &InstanceId,
    owner: &MemberId,
) -> Result<(), ConsumerGroupError> {
    if owner == member {
        return Ok(());
    }
    let (member, instance, owner) = (member.clone(), instance.clone(), owner.clone());
    Err(ConsumerGroupError::InstanceFenced { member, instance, owner })
}

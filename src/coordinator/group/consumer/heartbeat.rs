//! ConsumerGroupHeartbeat: who comes in, what it now wants, and what it is given.

use std::sync::Arc;

use super::change::{ConsumerChange, without_epochs};
use super::fence::validate_instance_owner;
use super::state::{
    Assignment, ConsumerGroup, ConsumerMember, CurrentAssignment, MemberState, MemberSubscription,
};
use super::step::GroupDraft;
use super::types::{
    ConsumerGroupError, ConsumerHeartbeatParams, ConsumerHeartbeatResult, JOIN_EPOCH, LEAVE_EPOCH,
    STATIC_LEAVE_EPOCH,
};
use super::{assignor::Assignor, regex};
use crate::common::format_uuid;
use crate::config::GroupSettings;
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::events::RebalanceReason;
use crate::coordinator::group::machine::{
    ClassicGroups, GroupAnswer, GroupConfig, GroupDecider, GroupEffect,
};
use crate::coordinator::group::state::GroupMachine;
use crate::coordinator::group::timers::GroupTimer;
use crate::coordinator::group::types::{ClassicGroupState, GroupId, InstanceId, MemberId};
use crate::env::Random;
use crate::metadata::ConfigResource;

/// Regular expressions of a group are looked up again at most this often.
const REGEX_REFRESH_MIN_INTERVAL_MS: i64 = 10_000;

/// What a heartbeat changed of what its group is subscribed to.
#[derive(Debug, Clone, Copy, Default)]
pub struct SubscriptionUpdate {
    pub topics_changed: bool,
    /// The group needs a new target for it.
    pub needs_epoch_bump: bool,
}

/// What is wrong with the request itself, whatever the group says.
///
/// # Errors
/// [`ConsumerFault::InvalidRequest`], [`ConsumerFault::UnsupportedAssignor`].
pub fn validate_heartbeat(
    ask: &ConsumerHeartbeatParams,
    config: &GroupConfig,
) -> Result<(), ConsumerGroupError> {
    let is_blank = |text: &str| text.trim().is_empty();
    let is_blank_option = |text: &Option<Arc<str>>| text.as_deref().is_some_and(is_blank);
    let invalid = |why| Err(ConsumerGroupError::InvalidRequest(why));
    let needs_id =
        ask.requires_member_id || ask.member_epoch > JOIN_EPOCH || ask.member_epoch == LEAVE_EPOCH;
    if needs_id && is_blank(&ask.member_id) {
        return invalid("MemberId can't be empty.");
    }
    if is_blank(&ask.group_id) {
        return invalid("GroupId can't be empty.");
    }
    if is_blank_option(&ask.instance_id) {
        return invalid("InstanceId can't be empty.");
    }
    if is_blank_option(&ask.rack_id) {
        return invalid("RackId can't be empty.");
    }
    match ask.member_epoch {
        JOIN_EPOCH if ask.rebalance_timeout_ms == -1 => {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        JOIN_EPOCH if ask.owned.as_ref().is_none_or(|owned| !owned.is_empty()) => {
            return invalid("TopicPartitions must be empty when (re-)joining.");
        }
        JOIN_EPOCH if ask.topics.is_none() && ask.regex.is_none() => {
            return invalid(
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
            );
        }
        STATIC_LEAVE_EPOCH if ask.instance_id.is_none() => {
            return invalid("InstanceId can't be null.");
        }
        epoch if epoch < STATIC_LEAVE_EPOCH => return invalid("MemberEpoch is invalid."),
        _ => {}
    }
    let Some(sent) = &ask.assignor else { return Ok(()) };
    let known = config.consumer_assignors.iter().map(|name| match Assignor::from_name(name) {
        Some(assignor) => assignor.name(),
        None => name,
    });
    let supported: Vec<&str> = known.collect();
    if supported.contains(&&**sent) {
        return Ok(());
    }
    let supported = supported.join(", ");
    Err(ConsumerGroupError::UnsupportedAssignor { sent: sent.clone(), supported })
}

impl GroupDecider<'_> {
    pub fn decide_consumer_heartbeat(
        &mut self,
        groups: &mut ClassicGroups,
        ask: &ConsumerHeartbeatParams,
    ) {
        let outcome = match ask.member_epoch {
            LEAVE_EPOCH | STATIC_LEAVE_EPOCH => self.handle_leave_heartbeat(groups, ask),
            _ => self.handle_heartbeat(groups, ask),
        };
        self.respond(GroupAnswer::ConsumerHeartbeat(outcome));
    }

    /// The group's own settings, or the broker's.
    pub fn group_settings(&self, id: &GroupId) -> GroupSettings {
        let own = self.image.configs(&ConfigResource::group(id.clone()));
        GroupSettings::resolve(own.map(|own| &**own), &self.config)
    }

    fn handle_heartbeat(
        &mut self,
        groups: &mut ClassicGroups,
        ask: &ConsumerHeartbeatParams,
    ) -> Result<ConsumerHeartbeatResult, GroupError> {
        let mut work = self.open_draft(groups, &ask.group_id, ask.member_epoch == JOIN_EPOCH)?;
        self.check_capacity(&work.group, &ask.member_id, ask.instance_id.as_ref())?;
        let member_id = match ask.member_id.is_empty() {
            true => format_uuid(Random::seeded(self.cx.seed).uuid()).into(),
            false => ask.member_id.clone(),
        };
        let cause = work.rebalance_cause(&member_id);
        let before = get_or_create_member(&mut work, ask, &member_id)?;
        let about = merge_subscription(&before.subscription, ask);
        let changed =
            self.update_subscription(&mut work, &member_id, &before.subscription, about)?;
        self.update_group_epoch(&mut work, changed.needs_epoch_bump.then_some(cause));
        self.update_target_assignment(&mut work)?;
        self.reconcile_member(&mut work, &member_id, changed.topics_changed, ask.owned.as_ref())?;
        self.write_draft(groups, &mut work)?;
        let settings = self.group_settings(&work.id);
        self.arm_member_timer(
            GroupTimer::Session,
            &work.id,
            &member_id,
            settings.session_timeout_ms,
        );
        let member = work.group.members.get(&member_id).cloned().unwrap_or_default();
        self.update_revocation_timer(&work.id, &member_id, &before.current, &member);
        let is_full = ask.rebalance_timeout_ms != -1
            && (ask.topics.is_some() || ask.regex.is_some())
            && ask.owned.is_some();
        let is_told = ask.member_epoch == JOIN_EPOCH
            || is_full
            || before.current.assigned != member.current.assigned;
        Ok(ConsumerHeartbeatResult {
            member_id,
            member_epoch: member.current.epoch,
            heartbeat_interval_ms: settings.heartbeat_interval_ms,
            assignment: is_told.then(|| without_epochs(&member.current.assigned)),
        })
    }

    /// The time to give partitions back runs while a member is to do so.
    pub fn update_revocation_timer(
        &mut self,
        group_id: &GroupId,
        member_id: &MemberId,
        before: &CurrentAssignment,
        member: &ConsumerMember,
    ) {
        if *before == *member.current || member.subscription.classic.is_some() {
            return;
        }
        if member.current.state == MemberState::Unrevoked {
            let timeout_ms = member.subscription.rebalance_timeout_ms;
            self.arm_member_timer(GroupTimer::Revocation, group_id, member_id, timeout_ms);
        } else {
            self.timers.cancel(&GroupTimer::Revocation(group_id.clone(), member_id.clone()));
        }
    }

    /// The group to work on: one that is there, or a new one for a member that joins. An empty
    /// classic group makes room, one with members is converted.
    fn open_draft(
        &mut self,
        groups: &mut ClassicGroups,
        id: &GroupId,
        joins: bool,
    ) -> Result<GroupDraft, GroupError> {
        if let Some(group) = self.state.consumer_group(id) {
            return Ok(GroupDraft::new(id, group));
        }
        if !self.state.has_group(id) {
            return match joins {
                true => Ok(GroupDraft::new(id, &ConsumerGroup::default())),
                false => Err(not_found_error(format!("Consumer group {id} not found."))),
            };
        }
        if !joins || self.state.unsupported_group(id).is_some() {
            return Err(not_found_error(format!("Group {id} is not a consumer group.")));
        }
        match groups.get(id).is_some_and(|group| group.state != ClassicGroupState::Empty) {
            true => self.upgrade_to_consumer_group(groups, id),
            false => Ok(GroupDraft::replacing_classic(id)),
        }
    }

    /// `group.consumer.max.size` holds for those that are not members yet.
    pub fn check_capacity(
        &self,
        group: &ConsumerGroup,
        member_id: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), ConsumerGroupError> {
        let size_max = self.config.consumer_max_size;
        let is_static_member = instance.is_some_and(|i| group.static_member(i).is_some());
        let has_room = group.members.len() < usize::try_from(size_max).unwrap_or(0);
        if has_room || is_static_member || group.members.contains_key(member_id) {
            return Ok(());
        }
        Err(ConsumerGroupError::GroupFull(size_max))
    }

    /// Takes in what a member now says of itself.
    pub fn update_subscription(
        &mut self,
        work: &mut GroupDraft,
        id: &MemberId,
        before: &MemberSubscription,
        about: MemberSubscription,
    ) -> Result<SubscriptionUpdate, GroupError> {
        let names_changed = before.topics != about.topics;
        let (old, new) = (before.regex.clone(), about.regex.clone());
        let mut assignor_changed = false;
        if *before != about {
            let assignor = self.assignor_name(&work.group);
            work.push(ConsumerChange::Member(id.clone(), Some(Arc::new(about))));
            assignor_changed = assignor != self.assignor_name(&work.group);
        }
        let is_resolved = self.update_regexes(work, &old, &new)?;
        Ok(SubscriptionUpdate {
            topics_changed: names_changed || old != new,
            needs_epoch_bump: names_changed || is_resolved || assignor_changed,
        })
    }

    /// A member goes from one regular expression to another; either may be none. Asks for those
    /// of the group to be resolved where that is due. Returns whether the topics of the new one
    /// are known already.
    fn update_regexes(
        &mut self,
        work: &mut GroupDraft,
        old: &Arc<str>,
        new: &Arc<str>,
    ) -> Result<bool, ConsumerGroupError> {
        let (mut is_resolved, mut is_due) = (false, false);
        if old != new {
            if !old.is_empty() && work.group.regex_subscriber_count(old) == 0 {
                work.push(ConsumerChange::Regex(old.clone(), None));
            }
            if new.is_empty() {
                is_resolved = true;
            } else if work.group.regex_subscriber_count(new) == 1 {
                regex::validate_regex(new)?;
                is_due = true;
            } else {
                is_resolved = work.group.regexes.contains_key(new);
            }
        }
        let regexes = work.group.subscribed_regexes();
        if regexes.len() == 0 {
            return Ok(is_resolved);
        }
        let watch = self.topic_watches.entry(work.id.clone()).or_default();
        if watch.is_resolving {
            return Ok(is_resolved);
        }
        let last = work.group.regexes.values().next();
        if last
            .is_some_and(|last| self.cx.now_ms <= last.timestamp_ms + REGEX_REFRESH_MIN_INTERVAL_MS)
        {
            return Ok(is_resolved);
        }
        let refresh_ms = i64::from(self.config.consumer_regex_refresh_interval_ms);
        is_due |= regexes.len() != work.group.regexes.len();
        is_due |= last.is_none_or(|last| {
            last.version < self.last_topic_creation_offset
                || self.cx.now_ms > last.timestamp_ms + refresh_ms
        });
        if is_due {
            watch.is_resolving = true;
            let (group_id, regexes) = (work.id.clone(), regexes.cloned().collect());
            self.decision.effects.push(GroupEffect::ResolveRegexes { group_id, regexes });
        }
        Ok(is_resolved)
    }

    /// Regular expressions of a group have been resolved aside.
    pub fn store_resolved_regexes(
        &mut self,
        groups: &mut ClassicGroups,
        id: &GroupId,
        resolved: Vec<(Arc<str>, Arc<super::ResolvedRegex>)>,
    ) {
        self.topic_watches.entry(id.clone()).or_default().is_resolving = false;
        let Some(group) = self.state.consumer_group(id) else { return };
        let mut work = GroupDraft::new(id, group);
        let mut bump = false;
        for (regex, resolved) in
            resolved.into_iter().filter(|(r, _)| group.regex_subscriber_count(r) > 0)
        {
            bump |= match group.regexes.get(&regex) {
                Some(before) => before.topics != resolved.topics,
                None => !resolved.topics.is_empty(),
            };
            work.push(ConsumerChange::Regex(regex, Some(resolved)));
        }
        self.update_group_epoch(&mut work, bump.then(|| RebalanceReason::Topics.into()));
        // What fits no batch is asked for again with the next refresh.
        let _ = self.write_draft(groups, &mut work);
    }
}

pub fn not_found_error(text: String) -> GroupError {
    ConsumerGroupError::GroupNotFound(text).into()
}

/// # Errors
/// [`ConsumerFault::GroupNotFound`]: there is no such group, or it is a classic one.
pub fn find_consumer_group<'g>(
    groups: &'g GroupMachine,
    id: &GroupId,
) -> Result<&'g ConsumerGroup, GroupError> {
    match groups.consumer_group(id) {
        Some(group) => Ok(group),
        None if groups.has_group(id) => {
            Err(not_found_error(format!("Group {id} is not a consumer group.")))
        }
        None => Err(not_found_error(format!("Group {id} not found."))),
    }
}

/// The member as the group knows it by now; of a new one nothing is known. A static member takes
/// the place of the one that left under its instance id.
fn get_or_create_member(
    work: &mut GroupDraft,
    ask: &ConsumerHeartbeatParams,
    id: &MemberId,
) -> Result<ConsumerMember, ConsumerGroupError> {
    let joins = ask.member_epoch == JOIN_EPOCH;
    let Some(instance) = &ask.instance_id else {
        let Some(member) = work.group.members.get(id) else {
            return joins
                .then(ConsumerMember::default)
                .ok_or_else(|| unknown_member_error(id, &work.id));
        };
        validate_member_epoch(&member.current, ask)?;
        return Ok(member.clone());
    };
    let known = work.group.static_member(instance).map(|(id, member)| (id.clone(), member.clone()));
    let Some((owner, member)) = known else {
        if !joins {
            return Err(ConsumerGroupError::UnknownInstance(instance.clone()));
        }
        return Ok(work.group.members.get(id).cloned().unwrap_or_default());
    };
    if joins {
        if member.subscription.classic.is_none() && member.current.epoch != STATIC_LEAVE_EPOCH {
            let (member, instance) = (id.clone(), instance.clone());
            return Err(ConsumerGroupError::InstanceUnreleased { member, instance, owner });
        }
        return Ok(replace_static_member(work, &owner, &member, id));
    }
    validate_instance_owner(id, instance, &owner)?;
    validate_member_epoch(&member.current, ask)?;
    Ok(member)
}

/// A static member goes on under a new id, with all that the old one had.
pub fn replace_static_member(
    work: &mut GroupDraft,
    old: &MemberId,
    member: &ConsumerMember,
    new: &MemberId,
) -> ConsumerMember {
    let target = work.group.target_assignment(old);
    work.remove_member(old);
    let current = Arc::new(CurrentAssignment {
        epoch: 0,
        previous_epoch: 0,
        ..CurrentAssignment::clone(&member.current)
    });
    work.push(ConsumerChange::Member(new.clone(), Some(member.subscription.clone())));
    work.push(ConsumerChange::Target(new.clone(), Some(target)));
    work.push(ConsumerChange::Current(new.clone(), Some(current.clone())));
    ConsumerMember { subscription: member.subscription.clone(), current }
}

pub fn unknown_member_error(member: &MemberId, group: &GroupId) -> ConsumerGroupError {
    ConsumerGroupError::UnknownMember { member: member.clone(), group: group.clone() }
}

/// The epoch before the current one will do if the answer with the current one may have been
/// lost: the member owns nothing that it was not given.
fn validate_member_epoch(
    current: &CurrentAssignment,
    ask: &ConsumerHeartbeatParams,
) -> Result<(), ConsumerGroupError> {
    let sent = ask.member_epoch;
    let is_subset = |owned: &Assignment| {
        owned.iter().all(|(topic, partitions)| {
            let assigned = current.assigned.get(topic);
            assigned.is_some_and(|a| partitions.iter().all(|p| a.contains_key(p)))
        })
    };
    let is_retry = || sent == current.previous_epoch && ask.owned.as_ref().is_some_and(is_subset);
    if sent == JOIN_EPOCH || sent == current.epoch || sent < current.epoch && is_retry() {
        return Ok(());
    }
    Err(ConsumerGroupError::Fenced { sent, current: current.epoch })
}

/// What the member has told by now.
fn merge_subscription(
    before: &MemberSubscription,
    ask: &ConsumerHeartbeatParams,
) -> MemberSubscription {
    let or_before =
        |new: &Option<Arc<str>>, before: &Option<Arc<str>>| new.clone().or_else(|| before.clone());
    let rebalance_timeout_ms = match ask.rebalance_timeout_ms {
        -1 => before.rebalance_timeout_ms,
        timeout => timeout,
    };
    MemberSubscription {
        instance_id: or_before(&ask.instance_id, &before.instance_id),
        rack_id: or_before(&ask.rack_id, &before.rack_id),
        client_id: ask.client_id.clone(),
        client_host: ask.client_host.clone(),
        topics: match &ask.topics {
            Some(topics) => topics.iter().cloned().collect(),
            None => before.topics.clone(),
        },
        regex: ask.regex.clone().unwrap_or_else(|| before.regex.clone()),
        rebalance_timeout_ms,
        assignor: or_before(&ask.assignor, &before.assignor),
        classic: None,
    }
}

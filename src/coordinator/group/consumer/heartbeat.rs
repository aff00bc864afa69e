//! Decides ConsumerGroupHeartbeat. `handle_heartbeat` is the outline of the whole protocol.

use std::sync::Arc;

use super::assignor::Assignor;
use super::draft::GroupDraft;
use super::error::{ConsumerGroupError, not_found_error, unknown_member_error};
use super::fence::validate_instance_owner;
use super::record::{ConsumerChange, without_epochs};
use super::state::{
    Assignment, ConsumerGroup, ConsumerMember, CurrentAssignment, MemberSubscription,
};
use super::types::{
    ConsumerHeartbeatParams, ConsumerHeartbeatResult, JOIN_EPOCH, LEAVE_EPOCH, STATIC_LEAVE_EPOCH,
};
use crate::group::classic::ClassicGroups;
use crate::group::decider::{GroupDecider, GroupRequest};
use crate::group::error::GroupError;
use crate::group::state::GroupMachine;
use crate::group::types::{ClassicGroupState, GroupId, InstanceId, MemberId};
use ottla_base::common::format_uuid;
use ottla_base::env::Random;
use ottla_config::{GroupKeys, GroupSettings};
use ottla_metadata::ConfigResource;
use ottla_security::ClientIdentity;

/// The consequences of updating a member's subscription.
#[derive(Debug, Clone, Copy, Default)]
pub struct SubscriptionUpdate {
    /// Whether the topic names or the regular expression changed.
    pub topics_changed: bool,
    /// Whether the group needs a new epoch, and with it a new target assignment.
    pub needs_epoch_bump: bool,
}

impl GroupRequest for ConsumerHeartbeatParams {
    type Response = Result<ConsumerHeartbeatResult, GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        match self.member_epoch {
            LEAVE_EPOCH | STATIC_LEAVE_EPOCH => decider.handle_leave_heartbeat(groups, &self),
            _ => decider.handle_heartbeat(groups, &self),
        }
    }
}

impl GroupDecider<'_> {
    /// Handles the heartbeat of a joining or existing member. In a stable group no step produces a
    /// record, and only the session timer changes.
    fn handle_heartbeat(
        &mut self,
        classic_groups: &mut ClassicGroups,
        params: &ConsumerHeartbeatParams,
    ) -> Result<ConsumerHeartbeatResult, GroupError> {
        let mut draft =
            self.open_draft(classic_groups, &params.group_id, params.member_epoch == JOIN_EPOCH)?;
        self.check_capacity(&draft.group, &params.member_id, params.instance_id.as_ref())?;
        let member_id = match params.member_id.is_empty() {
            true => format_uuid(Random::seeded(self.cx.seed).uuid()).into(),
            false => params.member_id.clone(),
        };
        let cause = draft.rebalance_cause(&member_id);
        let previous = get_or_create_member(&mut draft, params, &member_id)?;

        // Apply the heartbeat to the draft. An error up to `write_draft` discards its records.
        let subscription = merge_subscription(&previous.subscription, params);
        let (before, client) = (&previous.subscription, Some(&params.client));
        let update =
            self.update_subscription(&mut draft, &member_id, before, subscription, client)?;
        self.update_group_epoch(&mut draft, update.needs_epoch_bump.then_some(cause));
        self.update_target_assignment(&mut draft)?;
        self.reconcile_member(
            &mut draft,
            &member_id,
            update.topics_changed,
            params.owned.as_ref(),
        )?;
        self.write_draft(classic_groups, &mut draft)?;

        let settings = self.group_settings(&draft.id);
        self.arm_session_timer(&draft.id, &member_id, settings.session_timeout_ms);
        let member = draft.group.members.get(&member_id).cloned().unwrap_or_default();
        self.update_revocation_timer(&draft.id, &member_id, &previous.current, &member);

        // Clients send all fields after an error or a lost response, so they get the assignment
        // again. Otherwise it is only sent on a join or a change.
        let is_full_request = params.rebalance_timeout_ms != -1
            && (params.topics.is_some() || params.regex.is_some())
            && params.owned.is_some();
        let sends_assignment = params.member_epoch == JOIN_EPOCH
            || is_full_request
            || previous.current.assigned != member.current.assigned;
        Ok(ConsumerHeartbeatResult {
            member_id,
            member_epoch: member.current.epoch,
            heartbeat_interval_ms: settings.heartbeat_interval_ms,
            assignment: sends_assignment.then(|| without_epochs(&member.current.assigned)),
        })
    }

    /// Starts a draft of the consumer group. A joining member creates the group if necessary: an
    /// empty classic group is replaced, and one with members is upgraded.
    fn open_draft(
        &mut self,
        classic_groups: &mut ClassicGroups,
        id: &GroupId,
        is_joining: bool,
    ) -> Result<GroupDraft, GroupError> {
        if let Some(group) = self.state.consumer_group(id) {
            return Ok(GroupDraft::new(id, group));
        }
        if !self.state.has_group(id) {
            return match is_joining {
                true => Ok(GroupDraft::new(id, &ConsumerGroup::default())),
                false => Err(not_found_error(format!("Consumer group {id} not found."))),
            };
        }
        if !is_joining || self.state.unsupported_group(id).is_some() {
            return Err(not_found_error(format!("Group {id} is not a consumer group.")));
        }
        match classic_groups.get(id).is_some_and(|group| group.state != ClassicGroupState::Empty) {
            true => self.upgrade_to_consumer_group(classic_groups, id),
            false => Ok(GroupDraft::replacing_classic(id)),
        }
    }

    /// Enforces `group.consumer.max.size`. Existing members are always admitted.
    pub fn check_capacity(
        &self,
        group: &ConsumerGroup,
        member_id: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), ConsumerGroupError> {
        let size_max = self.config.consumer_max_size;
        let is_static_member = instance.is_some_and(|i| group.static_member(i).is_some());
        let has_capacity = group.members.len() < usize::try_from(size_max).unwrap_or(0);
        if has_capacity || is_static_member || group.members.contains_key(member_id) {
            return Ok(());
        }
        Err(ConsumerGroupError::GroupFull(size_max))
    }

    /// Records the member's subscription in the draft if it has changed.
    pub fn update_subscription(
        &mut self,
        draft: &mut GroupDraft,
        id: &MemberId,
        previous: &MemberSubscription,
        subscription: MemberSubscription,
        client: Option<&ClientIdentity>,
    ) -> Result<SubscriptionUpdate, GroupError> {
        let names_changed = previous.topics != subscription.topics;
        let old = previous.regex.clone();
        let new = subscription.regex.clone();
        let mut assignor_changed = false;
        if *previous != subscription {
            let assignor = self.assignor_name(&draft.group);
            draft.push(ConsumerChange::Member(id.clone(), Some(Arc::new(subscription))));
            assignor_changed = assignor != self.assignor_name(&draft.group);
        }
        let is_resolved = self.update_regexes(draft, &old, &new, client)?;
        Ok(SubscriptionUpdate {
            topics_changed: names_changed || old != new,
            needs_epoch_bump: names_changed || is_resolved || assignor_changed,
        })
    }

    /// The group's dynamic configs, with the broker's settings as defaults.
    pub fn group_settings(&self, id: &GroupId) -> GroupSettings {
        let overrides = self.image.configs(&ConfigResource::group(id.clone()));
        GroupSettings::resolve(overrides.map(|overrides| &**overrides), &self.config)
    }
}

/// Runs the checks that do not depend on the state of the group.
///
/// # Errors
/// [`ConsumerGroupError::InvalidRequest`] or [`ConsumerGroupError::UnsupportedAssignor`].
pub fn validate_heartbeat(
    params: &ConsumerHeartbeatParams,
    config: &GroupKeys,
) -> Result<(), ConsumerGroupError> {
    let is_blank = |text: &str| text.trim().is_empty();
    let is_blank_option = |text: &Option<Arc<str>>| text.as_deref().is_some_and(is_blank);
    let invalid = |message| Err(ConsumerGroupError::InvalidRequest(message));
    let needs_id = params.requires_member_id
        || params.member_epoch > JOIN_EPOCH
        || params.member_epoch == LEAVE_EPOCH;
    if needs_id && is_blank(&params.member_id) {
        return invalid("MemberId can't be empty.");
    }
    if is_blank(&params.group_id) {
        return invalid("GroupId can't be empty.");
    }
    if is_blank_option(&params.instance_id) {
        return invalid("InstanceId can't be empty.");
    }
    if is_blank_option(&params.rack_id) {
        return invalid("RackId can't be empty.");
    }
    match params.member_epoch {
        JOIN_EPOCH if params.rebalance_timeout_ms == -1 => {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        JOIN_EPOCH if params.owned.as_ref().is_none_or(|owned| !owned.is_empty()) => {
            return invalid("TopicPartitions must be empty when (re-)joining.");
        }
        JOIN_EPOCH if params.topics.is_none() && params.regex.is_none() => {
            return invalid(
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
            );
        }
        STATIC_LEAVE_EPOCH if params.instance_id.is_none() => {
            return invalid("InstanceId can't be null.");
        }
        epoch if epoch < STATIC_LEAVE_EPOCH => return invalid("MemberEpoch is invalid."),
        _ => {}
    }
    let Some(sent) = &params.assignor else { return Ok(()) };
    let names = config.consumer_assignors.iter().map(|name| match Assignor::from_name(name) {
        Some(assignor) => assignor.name(),
        None => name,
    });
    let supported: Vec<&str> = names.collect();
    if supported.contains(&&**sent) {
        return Ok(());
    }
    let supported = supported.join(", ");
    Err(ConsumerGroupError::UnsupportedAssignor { sent: sent.clone(), supported })
}

/// Looks up an existing consumer group.
///
/// # Errors
/// [`ConsumerGroupError::GroupNotFound`] if the group does not exist or has another type.
pub fn find_consumer_group<'g>(
    machine: &'g GroupMachine,
    id: &GroupId,
) -> Result<&'g ConsumerGroup, GroupError> {
    match machine.consumer_group(id) {
        Some(group) => Ok(group),
        None if machine.has_group(id) => {
            Err(not_found_error(format!("Group {id} is not a consumer group.")))
        }
        None => Err(not_found_error(format!("Group {id} not found."))),
    }
}

/// Validates the sender and returns its state before this heartbeat, or the default for a new
/// member. A joining static member replaces the departed member with the same instance id.
fn get_or_create_member(
    draft: &mut GroupDraft,
    params: &ConsumerHeartbeatParams,
    id: &MemberId,
) -> Result<ConsumerMember, ConsumerGroupError> {
    let is_joining = params.member_epoch == JOIN_EPOCH;
    let Some(instance) = &params.instance_id else {
        let Some(member) = draft.group.members.get(id) else {
            return is_joining
                .then(ConsumerMember::default)
                .ok_or_else(|| unknown_member_error(id, &draft.id));
        };
        validate_member_epoch(&member.current, params)?;
        return Ok(member.clone());
    };
    let static_member =
        draft.group.static_member(instance).map(|(id, member)| (id.clone(), member.clone()));
    let Some((owner, member)) = static_member else {
        if !is_joining {
            return Err(ConsumerGroupError::UnknownInstance(instance.clone()));
        }
        return Ok(draft.group.members.get(id).cloned().unwrap_or_default());
    };
    if is_joining {
        if member.subscription.classic.is_none() && member.current.epoch != STATIC_LEAVE_EPOCH {
            let member = id.clone();
            let instance = instance.clone();
            return Err(ConsumerGroupError::InstanceUnreleased { member, instance, owner });
        }
        return Ok(replace_static_member(draft, &owner, &member, id));
    }
    validate_instance_owner(id, instance, &owner)?;
    validate_member_epoch(&member.current, params)?;
    Ok(member)
}

/// Moves a static member's subscription and assignments to a new member id.
pub fn replace_static_member(
    draft: &mut GroupDraft,
    old: &MemberId,
    member: &ConsumerMember,
    new: &MemberId,
) -> ConsumerMember {
    let target = draft.group.target_assignment(old);
    draft.remove_member(old);
    let current = Arc::new(CurrentAssignment {
        epoch: 0,
        previous_epoch: 0,
        ..CurrentAssignment::clone(&member.current)
    });
    draft.push(ConsumerChange::Member(new.clone(), Some(member.subscription.clone())));
    draft.push(ConsumerChange::Target(new.clone(), Some(target)));
    draft.push(ConsumerChange::Current(new.clone(), Some(current.clone())));
    ConsumerMember { subscription: member.subscription.clone(), current }
}

/// Accepts the current epoch and the join epoch. The previous epoch is also accepted if the member
/// owns only partitions that are assigned to it, because it may have missed the last response.
fn validate_member_epoch(
    current: &CurrentAssignment,
    params: &ConsumerHeartbeatParams,
) -> Result<(), ConsumerGroupError> {
    let sent = params.member_epoch;
    let is_subset = |owned: &Assignment| {
        owned.iter().all(|(topic, partitions)| {
            let assigned = current.assigned.get(topic);
            assigned.is_some_and(|a| partitions.iter().all(|p| a.contains_key(p)))
        })
    };
    let is_retry =
        || sent == current.previous_epoch && params.owned.as_ref().is_some_and(is_subset);
    if sent == JOIN_EPOCH || sent == current.epoch || sent < current.epoch && is_retry() {
        return Ok(());
    }
    Err(ConsumerGroupError::Fenced { sent, current: current.epoch })
}

/// Applies a heartbeat to the member's previous subscription. Omitted fields keep their values.
fn merge_subscription(
    previous: &MemberSubscription,
    params: &ConsumerHeartbeatParams,
) -> MemberSubscription {
    let or_previous = |new: &Option<Arc<str>>, previous: &Option<Arc<str>>| {
        new.clone().or_else(|| previous.clone())
    };
    let rebalance_timeout_ms = match params.rebalance_timeout_ms {
        -1 => previous.rebalance_timeout_ms,
        timeout => timeout,
    };
    MemberSubscription {
        instance_id: or_previous(&params.instance_id, &previous.instance_id),
        rack_id: or_previous(&params.rack_id, &previous.rack_id),
        client_id: params.client_id.clone(),
        client_host: params.client_host.clone(),
        topics: match &params.topics {
            Some(topics) => topics.iter().cloned().collect(),
            None => previous.topics.clone(),
        },
        regex: params.regex.clone().unwrap_or_else(|| previous.regex.clone()),
        rebalance_timeout_ms,
        assignor: or_previous(&params.assignor, &previous.assignor),
        classic: None,
    }
}

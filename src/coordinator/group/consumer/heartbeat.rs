//! Decides ConsumerGroupHeartbeat. `handle_heartbeat` is the outline of the whole protocol.

use std::sync::Arc;

use super::assignor::Assignor;
use super::record::ConsumerChange;
use super::state::{Consumer, ConsumerDraft, MemberSubscription};
use super::types::{ConsumerHeartbeatParams, ConsumerHeartbeatResult};
use crate::group::classic::ClassicGroups;
use crate::group::decider::{GroupDecider, GroupRequest};
use crate::group::error::GroupError;
use crate::group::membership::{
    JOIN_EPOCH, LEAVE_EPOCH, MembershipError, STATIC_LEAVE_EPOCH, Sender, without_epochs,
};
use crate::group::types::{ClassicGroupState, GroupId, MemberId};
use ottla_base::common::format_uuid;
use ottla_base::env::Random;
use ottla_config::GroupKeys;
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
        if ![LEAVE_EPOCH, STATIC_LEAVE_EPOCH].contains(&self.member_epoch) {
            return decider.handle_heartbeat(groups, &self);
        }
        decider.handle_leave_heartbeat::<Consumer>(groups, &self.group_id, self.sender())?;
        let Self { member_id, member_epoch, .. } = self;
        Ok(ConsumerHeartbeatResult {
            member_id,
            member_epoch,
            heartbeat_interval_ms: 0,
            assignment: None,
        })
    }
}

impl ConsumerHeartbeatParams {
    pub(in crate::group) fn sender(&self) -> Sender<'_> {
        let instance_id = self.instance_id.as_ref();
        Sender { member_id: &self.member_id, instance_id, epoch: self.member_epoch }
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
        let mut draft = self.open_consumer_draft(
            classic_groups,
            &params.group_id,
            params.member_epoch == JOIN_EPOCH,
        )?;
        self.check_capacity(&draft, &params.member_id, params.instance_id.as_ref())?;
        let member_id = match params.member_id.is_empty() {
            true => format_uuid(Random::seeded(self.cx.seed).uuid()).into(),
            false => params.member_id.clone(),
        };
        let cause = draft.rebalance_cause(&member_id);
        let sender = Sender { member_id: &member_id, ..params.sender() };
        let previous = draft.get_or_create_member(sender, params.owned.as_ref())?;

        // Apply the heartbeat to the draft. An error up to `write_draft` discards its records.
        let subscription = merge_subscription(&previous.metadata, params);
        let (before, client) = (&previous.metadata, Some(&params.client));
        let update =
            self.update_subscription(&mut draft, &member_id, before, subscription, client)?;
        self.update_consumer_epoch(&mut draft, update.needs_epoch_bump.then_some(cause));
        self.update_target_assignment(&mut draft)?;
        self.reconcile_member(
            &mut draft,
            &member_id,
            update.topics_changed,
            params.owned.as_ref(),
        )?;
        self.write_draft(classic_groups, &mut draft)?;

        let member = draft.group.members.get(&member_id).cloned().unwrap_or_default();
        self.renew_member_timers(&draft.id, &member_id, &previous.current, &member);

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
            heartbeat_interval_ms: self.heartbeat_interval_ms(&draft, params.pace),
            assignment: sends_assignment.then(|| without_epochs(&member.current.assigned)),
        })
    }

    /// Starts a draft of the consumer group. A joining member creates the group if necessary: an
    /// empty classic group is replaced, and one with members is upgraded.
    fn open_consumer_draft(
        &mut self,
        classic_groups: &mut ClassicGroups,
        id: &GroupId,
        is_joining: bool,
    ) -> Result<ConsumerDraft, GroupError> {
        if !is_joining || self.state.classic_metadata(id).is_none() {
            return self.open_draft(id, is_joining);
        }
        match classic_groups.get(id).is_some_and(|group| group.state != ClassicGroupState::Empty) {
            true => self.upgrade_to_consumer_group(classic_groups, id),
            false => Ok(ConsumerDraft::replacing_classic(id)),
        }
    }

    /// Records the member's subscription in the draft if it has changed.
    pub fn update_subscription(
        &mut self,
        draft: &mut ConsumerDraft,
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
}

/// Runs the checks that do not depend on the state of the group.
///
/// # Errors
/// [`MembershipError::InvalidRequest`] or [`MembershipError::UnsupportedAssignor`].
pub fn validate_heartbeat(
    params: &ConsumerHeartbeatParams,
    config: &GroupKeys,
) -> Result<(), MembershipError> {
    let is_blank = |text: &str| text.trim().is_empty();
    let is_blank_option = |text: &Option<Arc<str>>| text.as_deref().is_some_and(is_blank);
    let invalid = |message| Err(MembershipError::InvalidRequest(message));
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
    Err(MembershipError::UnsupportedAssignor { sent: sent.clone(), supported })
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

//! Decides ShareGroupHeartbeat.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::assignor::assign;
use super::record::ShareChange;
use super::state::{Share, ShareDraft, ShareGroup, ShareSubscription, StateTopic, add_partition};
use crate::group::classic::ClassicGroups;
use crate::group::consumer::ConsumerHeartbeatResult;
use crate::group::coordinator::GroupCoordinator;
use crate::group::decider::{GroupDecider, GroupRequest};
use crate::group::error::GroupError;
use crate::group::events::{RebalanceCause, RebalanceReason};
use crate::group::membership::{
    Assignment, CurrentAssignment, GroupKind, HeartbeatPace, JOIN_EPOCH, LEAVE_EPOCH,
    MembershipError, Sender, without_epochs,
};
use crate::group::record::NAME_BYTES_MAX;
use crate::group::types::{GroupId, MemberId};
use ottla_base::common::{IntoBTree, TopicId, TopicName};

/// The parameters of ShareGroupHeartbeat (key 76). `None` means unchanged since the last one.
#[derive(Debug, Clone)]
pub struct ShareHeartbeatParams {
    pub group_id: GroupId,
    pub member_id: MemberId,
    pub member_epoch: i32,
    pub rack_id: Option<Arc<str>>,
    pub topics: Option<BTreeSet<TopicName>>,
    pub client_id: Arc<str>,
    /// The client's address in Kafka's format, with a leading `/`.
    pub client_host: Arc<str>,
    pub pace: HeartbeatPace,
}

impl GroupCoordinator {
    /// Handles ShareGroupHeartbeat. The errors carry Kafka's messages.
    pub async fn share_heartbeat(
        &self,
        params: ShareHeartbeatParams,
    ) -> Result<ConsumerHeartbeatResult, GroupError> {
        params.validate()?;
        self.check_memory_for_member(&params.group_id, params.sender())?;
        self.submit(&params.group_id.clone(), params).await?
    }
}

impl ShareHeartbeatParams {
    fn sender(&self) -> Sender<'_> {
        Sender { member_id: &self.member_id, instance_id: None, epoch: self.member_epoch }
    }

    pub fn validate(&self) -> Result<(), MembershipError> {
        let is_blank = |text: &str| text.trim().is_empty();
        let names = [&self.group_id, &self.member_id, &self.client_id].into_iter();
        let mut names = names.chain(&self.rack_id).chain(self.topics.iter().flatten());
        Err(MembershipError::InvalidRequest(match self.member_epoch {
            _ if is_blank(&self.member_id) => "MemberId can't be empty.",
            _ if is_blank(&self.group_id) => "GroupId can't be empty.",
            _ if self.rack_id.as_deref().is_some_and(is_blank) => "RackId can't be empty.",
            JOIN_EPOCH if self.topics.as_ref().is_none_or(BTreeSet::is_empty) => {
                "SubscribedTopicNames must be set in first request."
            }
            epoch if epoch < LEAVE_EPOCH => "MemberEpoch is invalid.",
            _ if names.any(|name| name.len() > NAME_BYTES_MAX) => "A name is too long.",
            _ => return Ok(()),
        }))
    }
}

impl GroupRequest for ShareHeartbeatParams {
    type Response = Result<ConsumerHeartbeatResult, GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        if self.member_epoch != LEAVE_EPOCH {
            return decider.handle_share_heartbeat(groups, self);
        }
        decider.handle_leave_heartbeat::<Share>(groups, &self.group_id, self.sender())?;
        Ok(ConsumerHeartbeatResult {
            member_id: self.member_id,
            member_epoch: LEAVE_EPOCH,
            heartbeat_interval_ms: 0,
            assignment: None,
        })
    }
}

impl GroupDecider<'_> {
    fn handle_share_heartbeat(
        &mut self,
        groups: &mut ClassicGroups,
        params: ShareHeartbeatParams,
    ) -> Result<ConsumerHeartbeatResult, GroupError> {
        let mut draft: ShareDraft =
            self.open_draft(&params.group_id, params.member_epoch == JOIN_EPOCH)?;
        self.check_capacity(&draft, &params.member_id, None)?;
        // A member owns no partition alone, so its previous epoch is always accepted.
        let previous = draft.get_or_create_member(params.sender(), Some(&Assignment::new()))?;
        let (member_id, is_full_request) = (params.member_id, params.topics.is_some());
        let subscription = ShareSubscription {
            rack_id: params.rack_id.or_else(|| previous.metadata.rack_id.clone()),
            client_id: params.client_id,
            client_host: params.client_host,
            topics: params.topics.map_or_else(|| previous.metadata.topics.clone(), Arc::new),
        };
        let topics_changed = subscription.topics != previous.metadata.topics;
        let cause = topics_changed.then(|| draft.rebalance_cause(&member_id));
        if subscription != *previous.metadata {
            draft.push(ShareChange::Member(member_id.clone(), Some(Arc::new(subscription))));
        }
        let group_epoch = draft.group.epoch.epoch;
        self.update_share_targets(&mut draft, cause);
        // A topic that is deleted or no longer subscribed goes at once, without a new target.
        if group_epoch != draft.group.epoch.epoch
            || previous.current.epoch != draft.group.target_epoch.epoch
        {
            self.take_target(&mut draft, &member_id);
        }
        self.write_draft(groups, &mut draft)?;

        let member = draft.group.members.get(&member_id).cloned().unwrap_or_default();
        self.renew_member_timers(&draft.id, &member_id, &previous.current, &member);
        let sends_assignment =
            is_full_request || previous.current.assigned != member.current.assigned;
        Ok(ConsumerHeartbeatResult {
            member_id,
            member_epoch: member.current.epoch,
            heartbeat_interval_ms: self.heartbeat_interval_ms(&draft, params.pace),
            assignment: sends_assignment.then(|| without_epochs(&member.current.assigned)),
        })
    }

    /// The topics are looked at only after a change of a subscription, the image or their state.
    fn update_share_targets(&mut self, draft: &mut ShareDraft, cause: Option<RebalanceCause>) {
        let checked_offset = self.watches.get(&draft.id).and_then(|it| it.checked_image_offset);
        let mut has_new_partitions = false;
        if cause.is_some() || checked_offset != Some(self.image.end_offset) {
            let names = Share::topics(&draft.group);
            has_new_partitions = cause.is_none() && self.has_unassigned(&draft.group, &names);
            let cause = cause.or(has_new_partitions.then(|| RebalanceReason::Topics.into()));
            self.update_group_epoch(draft, cause);
            draft.edit_state_topics(|topics| {
                for topic in names.iter().filter_map(|name| self.image.topic(name)) {
                    if !topics.get(&topic.id).is_some_and(StateTopic::is_deleting) {
                        topic.partitions.keys().for_each(|it| add_partition(topics, topic, *it));
                    }
                }
            });
        }
        // The assignment interval gathers joins. New partitions have waited for their state already.
        if has_new_partitions || self.is_assignment_due(draft) {
            draft.set_targets(assign(&draft.group, &self.image), self.cx.now_ms);
        }
    }

    /// Whether the target is up to date, and yet lacks initialized partitions of these topics.
    fn has_unassigned(&self, group: &ShareGroup, names: &BTreeSet<TopicName>) -> bool {
        let mut assigned = Assignment::new();
        for (id, partitions) in group.targets.values().flat_map(|target| target.iter()) {
            assigned.entry(*id).or_default().extend(partitions);
        }
        let is_unassigned = |id: TopicId| {
            let (topic, assigned) = (group.state_topics().get(&id), assigned.remove(&id));
            topic.is_some_and(|topic| topic.initialized != assigned.unwrap_or_default())
        };
        !group.has_stale_target()
            && names.iter().filter_map(|name| self.image.topics().id(name)).any(is_unassigned)
    }

    /// Gives the member what it still subscribes to of its target.
    fn take_target(&self, draft: &mut ShareDraft, id: &MemberId) {
        let Some(member) = draft.group.members.get(id) else { return };
        let epoch = draft.group.target_epoch.epoch;
        let previous_epoch = match member.current.epoch {
            current if current == epoch => member.current.previous_epoch,
            current => current,
        };
        let mut next = CurrentAssignment { epoch, previous_epoch, ..CurrentAssignment::default() };
        for (topic_id, partitions) in draft.group.target_assignment(id).iter() {
            let topic = self.image.topics().by_id(*topic_id);
            if topic.is_some_and(|topic| member.metadata.topics.contains(&topic.name)) {
                // Members commit no offsets, so the epochs of their partitions are not kept.
                next.assigned
                    .insert(*topic_id, partitions.iter().map(|it| (*it, 0)).into_btree_map());
            }
        }
        draft.set_current(id, next);
    }
}

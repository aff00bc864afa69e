//! JoinGroup: who comes in, under which id, and what that does to the group.

use uuid::Uuid;

use super::error::{GroupClientError, GroupError, RetriableGroupError};
use super::events::RebalanceReason;
use super::live::{ClassicGroup, ClassicMember};
use super::machine::{ClassicGroups, GroupAnswer, GroupDecider};
use super::record::{GroupRecord, NAME_BYTES_MAX};
use super::types::{
    ClassicGroupState, InstanceId, JoinGroupError, JoinParams, JoinResult, MemberId,
};
use crate::env::Random;

/// How long a new member waits in its first rebalance: it has no id yet to send heartbeats with,
/// and a client that gave up would otherwise stay forever. Kafka's fixed 5 minutes.
const NEW_MEMBER_TIMEOUT_MS: i32 = 5 * 60 * 1000;

impl GroupDecider<'_> {
    pub fn decide_join(&mut self, groups: &mut ClassicGroups, ask: JoinParams) {
        let id = ask.group_id.clone();
        if !names_fit_in_record(&ask) {
            return self.reject_join(ask.member_id, GroupClientError::NameTooLong);
        }
        if let Some(group) = self.state.unsupported_group(&id) {
            if !group.is_replaceable_by_classic() {
                return self
                    .reject_join(MemberId::default(), GroupClientError::InconsistentProtocol);
            }
            if ask.member_id.is_empty()
                && let Err(error) = self.try_add_records(group.tombstones(&id).collect())
            {
                return self.reject_join(ask.member_id, error);
            }
        }
        let is_new_group = self.state.classic_metadata(&id).is_none();
        if let Some(group) = self.state.consumer_group(&id).cloned() {
            if !group.members.is_empty() {
                return self.join_in_consumer_group(groups, &group, ask);
            }
            if ask.member_id.is_empty()
                && let Err(error) = self.delete_empty_consumer_group(&id, &group)
            {
                return self.reject_join(ask.member_id, error);
            }
        }
        let written = self.decision.records.len();
        if is_new_group {
            if !ask.member_id.is_empty() {
                return self.reject_join(ask.member_id, GroupClientError::UnknownMember);
            }
            let group = ClassicGroup::new(id.clone(), self.cx.now_ms);
            groups.insert(id.clone(), Box::new(group));
        }
        let Some(group) = self.load_classic_group(groups, &id) else { return };
        if !self.has_capacity_for(group, &ask.member_id) {
            group.remove_member(&ask.member_id);
            self.cancel_session_timer(group, &ask.member_id);
            let size_max = self.classic_size_max();
            self.reject_join(MemberId::default(), GroupClientError::GroupFull { size_max });
        } else if ask.member_id.is_empty() {
            self.join_new_member(group, ask);
        } else {
            self.join_existing_member(group, ask);
        }
        if is_new_group && self.decision.records.len() == written {
            // As in Kafka, a group is in the log from its first join on, whatever came of it.
            let group = ClassicGroup::new(id.clone(), self.cx.now_ms);
            self.add_record(GroupRecord::group(id.clone(), group.to_metadata()));
        }
        self.unload_if_idle(groups, &id);
    }

    fn reject_join(&mut self, member_id: MemberId, error: impl Into<GroupError>) {
        let refused = JoinGroupError { member_id, error: error.into() };
        self.respond(GroupAnswer::Join(Err(refused)));
    }

    /// `group.max.size`. While members gather it counts those that wait, so that of a group above
    /// the limit (it was lowered) the last ones to rejoin are kept out.
    fn has_capacity_for(&self, group: &ClassicGroup, member_id: &MemberId) -> bool {
        let size_max = self.classic_size_max();
        let member = group.members.get(member_id);
        match group.state {
            ClassicGroupState::Empty => true,
            ClassicGroupState::PreparingRebalance => {
                let waits = member.is_some_and(|member| member.awaiting_join.is_some());
                waits || group.awaiting_join_count() < size_max
            }
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                member.is_some() || group.members.len() < size_max
            }
        }
    }

    fn join_new_member(&mut self, group: &mut ClassicGroup, ask: JoinParams) {
        if !group.supports_protocols(&ask.protocol_type, &ask.protocols) {
            return self.reject_join(MemberId::default(), GroupClientError::InconsistentProtocol);
        }
        let prefix = ask.group_instance_id.as_ref().unwrap_or(&ask.client_id);
        let uuid: Uuid = Random::seeded(self.cx.seed).uuid();
        let member_id = MemberId::from(format!("{prefix}-{uuid}"));
        match &ask.group_instance_id {
            Some(instance) => match group.static_members.get(instance).cloned() {
                Some(replaced) => self.replace_static_member(group, ask, &replaced, member_id),
                None => self.add_member(group, ask, member_id),
            },
            None if ask.requires_member_id => {
                group.pending_join.insert(member_id.clone());
                self.arm_session_timer(group, &member_id, ask.session_timeout_ms);
                self.reject_join(member_id, RetriableGroupError::MemberIdRequired);
            }
            None => self.add_member(group, ask, member_id),
        }
    }

    fn add_member(&mut self, group: &mut ClassicGroup, ask: JoinParams, member_id: MemberId) {
        if let Some(initial) = &mut group.initial_delay {
            initial.is_extended = true;
        }
        if group.members.is_empty() {
            group.protocol_type = Some(ask.protocol_type.clone());
        }
        group.add_member(ClassicMember {
            id: member_id.clone(),
            rebalance_timeout_ms: ask.rebalance_timeout_ms,
            session_timeout_ms: ask.session_timeout_ms,
            group_instance_id: ask.group_instance_id,
            client_id: ask.client_id,
            client_host: ask.client_host,
            protocols: ask.protocols,
            assignment: bytes::Bytes::new(),
            awaiting_join: Some(self.cx.ticket),
            awaiting_sync: None,
            is_new: true,
        });
        self.arm_session_timer(group, &member_id, NEW_MEMBER_TIMEOUT_MS);
        let cause =
            RebalanceReason::Join.caused_by(&member_id).with_client_reason(ask.reason.as_ref());
        self.prepare_or_complete_rebalance(group, cause);
    }

    fn join_existing_member(&mut self, group: &mut ClassicGroup, ask: JoinParams) {
        let member_id = ask.member_id.clone();
        if !group.supports_protocols(&ask.protocol_type, &ask.protocols) {
            return self.reject_join(member_id, GroupClientError::InconsistentProtocol);
        }
        if group.pending_join.contains(&member_id) {
            if ask.group_instance_id.is_some() {
                return self.reject_join(member_id, GroupClientError::PendingMemberWithInstance);
            }
            return self.add_member(group, ask, member_id);
        }
        if let Err(fault) = group.validate_member(&member_id, ask.group_instance_id.as_ref()) {
            return self.reject_join(member_id, fault);
        }
        let is_changed =
            group.members.get(&member_id).is_none_or(|member| member.protocols != ask.protocols);
        let rejoins = match group.state {
            ClassicGroupState::PreparingRebalance => true,
            ClassicGroupState::CompletingRebalance => is_changed,
            // The leader rejoins when it has seen something that only it can see, such as new
            // partitions.
            ClassicGroupState::Stable => is_changed || group.is_leader(&member_id),
            ClassicGroupState::Empty => {
                return self.reject_join(member_id, GroupClientError::UnknownMember);
            }
        };
        if rejoins {
            let reason = if is_changed {
                RebalanceReason::Subscription
            } else {
                RebalanceReason::LeaderRejoin
            };
            let cause = reason.caused_by(&member_id).with_client_reason(ask.reason.as_ref());

            self.rejoin_member(group, ask, &member_id);
            self.prepare_or_complete_rebalance(group, cause);
        } else {
            // It did not get the answer; in a stable group it is a follower.
            let joined = Self::join_result(group, &member_id);
            self.respond(GroupAnswer::Join(Ok(joined)));
        }
    }

    /// The member waits again, with what it now says of itself.
    fn rejoin_member(&mut self, group: &mut ClassicGroup, ask: JoinParams, member_id: &MemberId) {
        let timeouts_ms = (ask.session_timeout_ms, ask.rebalance_timeout_ms);
        let before = group.rejoin(member_id, ask.protocols, timeouts_ms, self.cx.ticket);
        self.reject_superseded_join(before, member_id);
    }

    /// A static member came back without its id (it restarted): it takes its place, its
    /// assignment and, if it led, the leadership over under a new id.
    fn replace_static_member(
        &mut self,
        group: &mut ClassicGroup,
        ask: JoinParams,
        replaced: &MemberId,
        member_id: MemberId,
    ) {
        let before = group.clone();
        let Some(instance) = ask.group_instance_id.clone() else { return };
        let can_skip_assignment = ask.can_skip_assignment;
        let cause = RebalanceReason::StaticRejoin
            .caused_by(&member_id)
            .with_client_reason(ask.reason.as_ref());
        self.change_member_id(group, &instance, replaced, member_id.clone());
        self.renew_session(group, &member_id);
        self.rejoin_member(group, ask, &member_id);
        match group.state {
            ClassicGroupState::PreparingRebalance => self.complete_if_all_joined(group),
            // The leader may already assign to the id that is gone.
            ClassicGroupState::CompletingRebalance => self.prepare_rebalance(group, cause),
            ClassicGroupState::Empty => {}
            ClassicGroupState::Stable if group.select_protocol() != group.protocol_name => {
                self.prepare_rebalance(group, cause);
            }
            ClassicGroupState::Stable => {
                let record = GroupRecord::group(group.id.clone(), group.to_metadata());
                if let Err(error) = self.try_add_records(vec![record]) {
                    *group = before;
                    self.renew_session(group, replaced);
                    return self.reject_join(MemberId::default(), error);
                }
                group.take_join_ticket(&member_id);
                let joined =
                    Self::static_rejoin_result(group, &member_id, &before, can_skip_assignment);
                self.respond(GroupAnswer::Join(Ok(joined)));
            }
        }
    }

    /// Without a rebalance a leader must not assign: it is told so, or (before version 9) told
    /// that somebody else leads, by the id that it had before.
    fn static_rejoin_result(
        group: &ClassicGroup,
        member_id: &MemberId,
        before: &ClassicGroup,
        can_skip: bool,
    ) -> JoinResult {
        let joined = Self::join_result(group, member_id);
        if can_skip {
            JoinResult { skip_assignment: group.is_leader(member_id), ..joined }
        } else {
            let leader = before.leader.clone().unwrap_or_default();
            JoinResult { leader, members: Vec::new(), ..joined }
        }
    }

    /// Gives a static member a new id; whoever still waits with the old one is fenced.
    fn change_member_id(
        &mut self,
        group: &mut ClassicGroup,
        instance: &InstanceId,
        old: &MemberId,
        new: MemberId,
    ) {
        let fenced = || GroupError::from(GroupClientError::FencedInstance);
        if let Some(ticket) = group.take_join_ticket(old) {
            let refused = JoinGroupError { member_id: old.clone(), error: fenced() };
            self.decision.responses.push((ticket, GroupAnswer::Join(Err(refused))));
        }
        let leads = group.is_leader(old);
        let Some(mut member) = group.remove_member(old) else { return };
        self.cancel_session_timer(group, old);
        if let Some(ticket) = member.awaiting_sync.take() {
            self.decision.responses.push((ticket, GroupAnswer::Sync(Err(fenced()))));
        }
        member.id = new.clone();
        member.is_new = false;
        group.add_member(member);
        if leads {
            group.leader = Some(new.clone());
        }
        group.static_members.insert(instance.clone(), new);
    }
}

/// Whether all that goes into the group's records can be written; ids made of the client's get
/// a dash and a UUID.
fn names_fit_in_record(ask: &JoinParams) -> bool {
    const MEMBER_ID_SUFFIX_BYTES: usize = 37;
    let instance = ask.group_instance_id.as_deref().unwrap_or_default();
    let protocols = ask.protocols.iter().map(|protocol| protocol.name.len());
    [
        ask.group_id.len(),
        ask.client_id.len() + MEMBER_ID_SUFFIX_BYTES,
        instance.len() + MEMBER_ID_SUFFIX_BYTES,
        ask.client_host.len(),
        ask.protocol_type.len(),
    ]
    .into_iter()
    .chain(protocols)
    .all(|bytes| bytes <= NAME_BYTES_MAX)
}

//! Serves classic-protocol members of a consumer group during a rolling upgrade of the clients. The
//! member epoch acts as the generation, the coordinator computes the assignment, and the member
//! advances its reconciliation by rejoining.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::state::{
    ClassicMemberSettings, Consumer, ConsumerDraft, ConsumerGroup, ConsumerMember,
    MemberSubscription,
};
use crate::group::classic::{CONSUMER_PROTOCOL_TYPE, ClassicGroups};
use crate::group::decider::GroupDecider;
use crate::group::error::{GroupClientError, GroupError, RetriableGroupError};
use crate::group::events::RebalanceReason;
use crate::group::membership::{
    Assignment, GroupKind, MemberState, MembershipError, unknown_member_error,
    validate_instance_owner, without_epochs,
};
use crate::group::timers::GroupTimer;
use crate::group::types::{
    GroupId, HeartbeatParams, InstanceId, JoinGroupError, JoinParams, JoinResult, LeaveParams,
    LeavingMember, MemberId, MemberLeaveResult, SyncParams, SyncResult,
};
use ottla_base::common::{IntoBTree, format_uuid};
use ottla_base::env::Random;
use ottla_config::MigrationPolicy;
use ottla_metadata::Image;
use ottla_protocol::records::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition,
};

impl GroupDecider<'_> {
    /// Handles JoinGroup. The response has the member epoch, but no leader and no member list.
    pub fn join_in_consumer_group(
        &mut self,
        groups: &mut ClassicGroups,
        group: &ConsumerGroup,
        params: JoinParams,
    ) -> Result<JoinResult, JoinGroupError> {
        let member_id = match params.member_id.is_empty() {
            true => format_uuid(Random::seeded(self.cx.seed).uuid()).into(),
            false => params.member_id.clone(),
        };
        self.join_classic_member(groups, group, params, &member_id).map_err(|error| {
            // As in Kafka, only MEMBER_ID_REQUIRED carries a member id, even if one was sent.
            let needs_id = error == RetriableGroupError::MemberIdRequired.into();
            JoinGroupError { member_id: if needs_id { member_id } else { "".into() }, error }
        })
    }

    fn join_classic_member(
        &mut self,
        groups: &mut ClassicGroups,
        group: &ConsumerGroup,
        params: JoinParams,
        member_id: &MemberId,
    ) -> Result<JoinResult, GroupError> {
        if self.config.consumer_migration_policy == MigrationPolicy::Disabled {
            return Err(GroupClientError::InconsistentProtocol.into());
        }
        let instance = params.group_instance_id.as_ref();
        let mut draft = ConsumerDraft::new(&params.group_id, group);
        self.check_capacity(&draft, member_id, instance)?;
        if !supports_protocols(group, &params) {
            return Err(GroupClientError::InconsistentProtocol.into());
        }
        if params.requires_member_id && params.member_id.is_empty() && instance.is_none() {
            return Err(RetriableGroupError::MemberIdRequired.into());
        }
        let protocol =
            params.protocols.first().ok_or(GroupClientError::InconsistentProtocol)?.clone();
        let (embedded, _) = ConsumerProtocolSubscription::parse(&protocol.metadata)
            .map_err(|_| GroupClientError::InconsistentProtocol)?;
        let replaced = instance.and_then(|instance| group.static_member(instance));
        let downgrades =
            replaced.is_some_and(|(_, member)| self.can_downgrade_by_replacing(group, member));

        let cause = draft.rebalance_cause(member_id).with_client_reason(params.reason.as_ref());
        let previous = get_or_create_member(&mut draft, &params, member_id)?;
        let session_timeout_ms = params.session_timeout_ms;
        let rebalance_timeout_ms = params.rebalance_timeout_ms;
        let owned = resolve_topic_ids(&embedded.owned_partitions, &self.image);
        let subscription = merge_subscription(&previous.metadata, params, embedded);
        let before = &previous.metadata;
        let update = self.update_subscription(&mut draft, member_id, before, subscription, None)?;
        self.update_consumer_epoch(&mut draft, update.topics_changed.then(|| cause.clone()));
        if downgrades {
            let is_stale = draft.group.has_stale_target();
            if !is_stale {
                self.reconcile_member(&mut draft, member_id, update.topics_changed, Some(&owned))?;
            }
            let generation_id = member_generation(&draft.group, member_id);
            self.downgrade_to_classic_group(
                groups,
                draft,
                &BTreeSet::new(),
                is_stale.then_some(cause),
            )?;
            return Ok(join_result(member_id, generation_id, &protocol.name));
        }

        self.update_target_assignment(&mut draft)?;
        self.reconcile_member(&mut draft, member_id, update.topics_changed, Some(&owned))?;
        self.write_draft(groups, &mut draft)?;
        let id = &draft.id;
        self.timers.cancel(&GroupTimer::ClassicJoin(id.clone(), member_id.clone()));
        self.arm_session_timer(id, member_id, session_timeout_ms);
        self.arm_member_timer(GroupTimer::ClassicSync, id, member_id, rebalance_timeout_ms);
        Ok(join_result(member_id, member_generation(&draft.group, member_id), &protocol.name))
    }

    /// Handles SyncGroup by returning the member's current assignment.
    pub fn sync_in_consumer_group(
        &mut self,
        group: &ConsumerGroup,
        params: SyncParams,
    ) -> Result<SyncResult, GroupError> {
        let group_id = &params.group_id;
        let member_id = &params.member_id;
        let instance = params.group_instance_id.as_ref();
        let (member, classic) =
            validate_classic_member(group, group_id, member_id, instance, params.generation_id)?;
        let protocol =
            classic.supported_protocols.first().ok_or(GroupClientError::InconsistentProtocol)?;
        let type_matches =
            params.protocol_type.as_deref().is_none_or(|sent| sent == CONSUMER_PROTOCOL_TYPE);
        if !type_matches || params.protocol_name.as_ref().is_some_and(|sent| *sent != protocol.name)
        {
            return Err(GroupClientError::InconsistentProtocol.into());
        }
        let is_behind = group.target_epoch.epoch > member.current.epoch;
        if is_behind && member.current.state != MemberState::Unrevoked {
            self.arm_rejoin_timer(group_id, member_id, member);
            return Err(RetriableGroupError::RebalanceInProgress.into());
        }
        self.timers.cancel(&GroupTimer::ClassicSync(group_id.clone(), member_id.clone()));
        self.arm_session_timer(group_id, member_id, classic.session_timeout_ms);
        let assigned = without_epochs(&member.current.assigned);
        Ok(SyncResult {
            assignment: encode_assignment(&assigned, &protocol.metadata, &self.image)?,
            protocol_type: params.protocol_type,
            protocol_name: params.protocol_name,
        })
    }

    /// Handles Heartbeat. A member whose reconciliation can advance gets `RebalanceInProgress`,
    /// which makes it rejoin.
    pub fn heartbeat_in_consumer_group(
        &mut self,
        group: &ConsumerGroup,
        params: &HeartbeatParams,
    ) -> Result<(), GroupError> {
        let group_id = &params.group_id;
        let member_id = &params.member_id;
        let instance = params.group_instance_id.as_ref();
        let (member, classic) =
            validate_classic_member(group, group_id, member_id, instance, params.generation_id)?;
        self.arm_session_timer(group_id, member_id, classic.session_timeout_ms);
        let can_advance = match member.current.state {
            MemberState::Unrevoked => true,
            MemberState::Unreleased => !has_unreleased_partitions(group, member_id, member),
            MemberState::Stable | MemberState::Unknown => false,
        };
        if can_advance || member.current.epoch < group.target_epoch.epoch {
            self.arm_rejoin_timer(group_id, member_id, member);
            return Err(RetriableGroupError::RebalanceInProgress.into());
        }
        Ok(())
    }

    /// Gives the member its rebalance timeout to rejoin, counted from the first notification.
    fn arm_rejoin_timer(&mut self, group: &GroupId, id: &MemberId, member: &ConsumerMember) {
        let timer = GroupTimer::ClassicJoin(group.clone(), id.clone());
        if !self.timers.is_armed(&timer) {
            self.arm_timer(timer, member.metadata.rebalance_timeout_ms);
        }
    }

    /// Handles LeaveGroup by fencing all valid members together.
    pub fn leave_in_consumer_group(
        &mut self,
        groups: &mut ClassicGroups,
        group: &ConsumerGroup,
        params: LeaveParams,
    ) -> Vec<MemberLeaveResult> {
        let mut member_ids = BTreeSet::new();
        let mut cause = None;
        let mut results = Vec::with_capacity(params.members.len());
        for member in params.members {
            let result = resolve_leaving_member(group, &member, &params.group_id).map(|id| {
                cause.get_or_insert_with(|| {
                    RebalanceReason::Leave.caused_by(&id).with_client_reason(member.reason.as_ref())
                });
                member_ids.insert(id);
            });
            results.push(MemberLeaveResult { member, result });
        }
        if let Some(cause) = cause
            && let Err(error) = Consumer::fence(
                self,
                groups,
                ConsumerDraft::new(&params.group_id, group),
                &member_ids,
                cause,
            )
        {
            let failed = results.iter_mut().filter(|member| member.result.is_ok());
            failed.for_each(|member| member.result = Err(error.clone()));
        }
        results
    }
}

fn resolve_leaving_member(
    group: &ConsumerGroup,
    leaving: &LeavingMember,
    group_id: &GroupId,
) -> Result<MemberId, GroupError> {
    let id = &leaving.member_id;
    match &leaving.group_instance_id {
        None if group.members.contains_key(id) => Ok(id.clone()),
        None => Err(unknown_member_error(id, group_id).into()),
        Some(instance) => {
            let static_member = group.static_member(instance);
            let (owner, _) = static_member.ok_or(GroupClientError::UnknownMember)?;
            if !id.is_empty() && owner != id {
                return Err(GroupClientError::FencedInstance.into());
            }
            Ok(owner.clone())
        }
    }
}

/// The generation of a classic member is its member epoch.
fn member_generation(group: &ConsumerGroup, id: &MemberId) -> i32 {
    group.members.get(id).map_or(0, |member| member.current.epoch)
}

fn join_result(
    member_id: &MemberId,
    generation_id: i32,
    protocol: &std::sync::Arc<str>,
) -> JoinResult {
    JoinResult {
        member_id: member_id.clone(),
        generation_id,
        protocol_type: Some(CONSUMER_PROTOCOL_TYPE.into()),
        protocol_name: Some(protocol.clone()),
        leader: MemberId::default(),
        skip_assignment: false,
        members: Vec::new(),
    }
}

/// Whether the joining member is a consumer and lists a protocol that all classic members support.
fn supports_protocols(group: &ConsumerGroup, params: &JoinParams) -> bool {
    let classic = || group.members.values().filter_map(|member| member.metadata.classic.as_ref());
    let all_support = |name| {
        classic().all(|settings| settings.supported_protocols.iter().any(|p| p.name == name))
    };
    *params.protocol_type == *CONSUMER_PROTOCOL_TYPE
        && params.protocols.iter().any(|protocol| all_support(protocol.name.clone()))
}

fn get_or_create_member(
    draft: &mut ConsumerDraft,
    params: &JoinParams,
    id: &MemberId,
) -> Result<ConsumerMember, GroupError> {
    let existing = draft.group.members.get(id).cloned().unwrap_or_default();
    let Some(instance) = &params.group_instance_id else { return Ok(existing) };
    let static_member =
        draft.group.static_member(instance).map(|(id, member)| (id.clone(), member.clone()));
    match static_member {
        None if params.member_id.is_empty() => Ok(existing),
        None => Err(MembershipError::UnknownInstance(instance.clone()).into()),
        Some((owner, member)) if params.member_id.is_empty() => {
            Ok(draft.replace_static_member(&owner, &member, id))
        }
        Some((owner, member)) => {
            validate_instance_owner(id, instance, &owner)?;
            Ok(member)
        }
    }
}

fn merge_subscription(
    previous: &MemberSubscription,
    params: JoinParams,
    embedded: ConsumerProtocolSubscription,
) -> MemberSubscription {
    let rack_id = embedded.rack_id.filter(|rack| !rack.is_empty());
    MemberSubscription {
        instance_id: params.group_instance_id.or_else(|| previous.instance_id.clone()),
        rack_id: rack_id.or_else(|| previous.rack_id.clone()),
        client_id: params.client_id,
        client_host: params.client_host,
        topics: embedded.topics.into_iter().collect(),
        regex: "".into(),
        rebalance_timeout_ms: match params.rebalance_timeout_ms {
            -1 => previous.rebalance_timeout_ms,
            timeout_ms => timeout_ms,
        },
        assignor: previous.assignor.clone(),
        classic: Some(ClassicMemberSettings {
            session_timeout_ms: params.session_timeout_ms,
            supported_protocols: params.protocols,
        }),
    }
}

/// Looks up the sender and checks that it is a classic member with the given generation.
fn validate_classic_member<'g>(
    group: &'g ConsumerGroup,
    group_id: &GroupId,
    id: &MemberId,
    instance: Option<&InstanceId>,
    generation_id: i32,
) -> Result<(&'g ConsumerMember, &'g ClassicMemberSettings), GroupError> {
    let member = match instance {
        None => group.members.get(id).ok_or_else(|| unknown_member_error(id, group_id))?,
        Some(instance) => {
            let (owner, member) =
                group.static_member(instance).ok_or(GroupClientError::UnknownMember)?;
            validate_instance_owner(id, instance, owner)?;
            member
        }
    };
    let classic = member.metadata.classic.as_ref().ok_or(GroupClientError::UnknownMember)?;
    let current = member.current.epoch;
    if generation_id != current {
        return Err(GroupClientError::IllegalGeneration { sent: generation_id, current }.into());
    }
    Ok((member, classic))
}

/// Whether another member still owns a partition of this member's target assignment.
fn has_unreleased_partitions(
    group: &ConsumerGroup,
    id: &MemberId,
    member: &ConsumerMember,
) -> bool {
    let target = group.target_assignment(id);
    target.iter().any(|(topic, partitions)| {
        let assigned = member.current.assigned.get(topic);
        let is_missing = |p: &&i32| assigned.is_none_or(|assigned| !assigned.contains_key(p));
        partitions.iter().filter(is_missing).any(|p| group.has_owner(*topic, *p))
    })
}

/// Converts partitions listed by topic name to an [`Assignment`], skipping unknown topics.
pub fn resolve_topic_ids(topics: &[TopicPartition], image: &Image) -> Assignment {
    let topics = topics.iter().filter_map(|topic| {
        let partitions = topic.partitions.iter().copied().collect();
        Some((image.topics().id(&topic.topic)?, partitions))
    });
    topics.into_btree_map()
}

/// Encodes an assignment for a classic member, in the version of its subscription `metadata`.
///
/// # Errors
/// [`GroupClientError::InconsistentProtocol`] if `metadata` is not a consumer subscription.
pub fn encode_assignment(
    assignment: &Assignment,
    metadata: &[u8],
    image: &Image,
) -> Result<Bytes, GroupError> {
    let topics = assignment.iter().filter_map(|(id, partitions)| {
        let topic = image.topics().by_id(*id)?.name.clone();
        Some(TopicPartition { topic, partitions: partitions.iter().copied().collect() })
    });
    let assigned_partitions = topics.collect();
    let assignment = ConsumerProtocolAssignment { assigned_partitions, user_data: None };
    let (_, version) = ConsumerProtocolSubscription::parse(metadata)
        .map_err(|_| GroupClientError::InconsistentProtocol)?;
    assignment.to_bytes(version).map_err(|_| GroupClientError::NameTooLong.into())
}

//! Members of a consumer group that speak the classic protocol, while their application is being
//! upgraded: a generation is the member's epoch, the coordinator assigns, and "rejoin" is how a
//! member takes the next step.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::fence::validate_instance_owner;
use super::heartbeat::{replace_static_member, unknown_member_error};
use super::state::{
    Assignment, ClassicMemberSettings, ConsumerGroup, ConsumerMember, MemberState,
    MemberSubscription,
};
use super::step::GroupDraft;
use super::types::ConsumerGroupError;
use crate::common::format_uuid;
use crate::config::MigrationPolicy;
use crate::coordinator::group::error::{GroupClientError, GroupError, RetriableGroupError};
use crate::coordinator::group::events::RebalanceReason;
use crate::coordinator::group::machine::{ClassicGroups, GroupAnswer, GroupDecider};
use crate::coordinator::group::subscription::CONSUMER_PROTOCOL_TYPE;
use crate::coordinator::group::timers::GroupTimer;
use crate::coordinator::group::types::{
    GroupId, HeartbeatParams, InstanceId, JoinGroupError, JoinParams, JoinResult, LeaveParams,
    LeavingMember, MemberId, MemberLeaveResult, SyncParams, SyncResult,
};
use crate::env::Random;
use crate::metadata::Image;
use crate::protocol::records::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition,
};

impl GroupDecider<'_> {
    /// JoinGroup by a member of a consumer group: it is told its epoch, never others.
    pub fn join_in_consumer_group(
        &mut self,
        groups: &mut ClassicGroups,
        group: &ConsumerGroup,
        ask: JoinParams,
    ) {
        let member_id = match ask.member_id.is_empty() {
            true => format_uuid(Random::seeded(self.cx.seed).uuid()).into(),
            false => ask.member_id.clone(),
        };
        let outcome = self.join_classic_member(groups, group, ask, &member_id).map_err(|error| {
            // As Kafka has it: no id with another refusal, not even the one that came.
            let needs_id = error == RetriableGroupError::MemberIdRequired.into();
            JoinGroupError { member_id: if needs_id { member_id } else { "".into() }, error }
        });
        self.respond(GroupAnswer::Join(outcome));
    }

    fn join_classic_member(
        &mut self,
        groups: &mut ClassicGroups,
        group: &ConsumerGroup,
        ask: JoinParams,
        member_id: &MemberId,
    ) -> Result<JoinResult, GroupError> {
        if self.config.consumer_migration_policy == MigrationPolicy::Disabled {
            return Err(GroupClientError::InconsistentProtocol.into());
        }
        let instance = ask.group_instance_id.as_ref();
        self.check_capacity(group, member_id, instance)?;
        if !supports_protocols(group, &ask) {
            return Err(GroupClientError::InconsistentProtocol.into());
        }
        if ask.requires_member_id && ask.member_id.is_empty() && instance.is_none() {
            return Err(RetriableGroupError::MemberIdRequired.into());
        }
        let first = ask.protocols.first().ok_or(GroupClientError::InconsistentProtocol)?.clone();
        let (wanted, _) = ConsumerProtocolSubscription::parse(&first.metadata)
            .map_err(|_| GroupClientError::InconsistentProtocol)?;
        let replaced = instance.and_then(|instance| group.static_member(instance));
        let downgrades =
            replaced.is_some_and(|(_, member)| self.can_downgrade_by_replacing(group, member));
        let mut work = GroupDraft::new(&ask.group_id, group);
        let cause = work.rebalance_cause(member_id).with_client_reason(ask.reason.as_ref());
        let before = get_or_create_member(&mut work, &ask, member_id)?;
        let (session_ms, rebalance_ms) = (ask.session_timeout_ms, ask.rebalance_timeout_ms);
        let owned = resolve_topic_ids(&wanted.owned_partitions, &self.image);
        let about = merge_subscription(&before.subscription, ask, wanted);
        let changed =
            self.update_subscription(&mut work, member_id, &before.subscription, about)?;
        self.update_group_epoch(&mut work, changed.topics_changed.then(|| cause.clone()));
        if downgrades {
            let is_stale = work.group.target_epoch.epoch < work.group.epoch.epoch;
            if !is_stale {
                self.reconcile_member(&mut work, member_id, changed.topics_changed, Some(&owned))?;
            }
            let generation_id = member_generation(&work.group, member_id);
            self.downgrade_to_classic_group(
                groups,
                work,
                &BTreeSet::new(),
                is_stale.then_some(cause),
            )?;
            return Ok(join_result(member_id, generation_id, &first.name));
        }
        self.update_target_assignment(&mut work)?;
        self.reconcile_member(&mut work, member_id, changed.topics_changed, Some(&owned))?;
        self.write_draft(groups, &mut work)?;
        let id = &work.id;
        self.timers.cancel(&GroupTimer::ClassicJoin(id.clone(), member_id.clone()));
        self.arm_member_timer(GroupTimer::Session, id, member_id, session_ms);
        self.arm_member_timer(GroupTimer::ClassicSync, id, member_id, rebalance_ms);
        Ok(join_result(member_id, member_generation(&work.group, member_id), &first.name))
    }

    /// SyncGroup: what the member has now.
    pub fn sync_in_consumer_group(
        &mut self,
        group: &ConsumerGroup,
        ask: SyncParams,
    ) -> Result<SyncResult, GroupError> {
        let instance = ask.group_instance_id.as_ref();
        let (member, classic) = validate_classic_member(
            group,
            &ask.group_id,
            &ask.member_id,
            instance,
            ask.generation_id,
        )?;
        let first = classic.protocols.first().ok_or(GroupClientError::InconsistentProtocol)?;
        let fits_type =
            ask.protocol_type.as_deref().is_none_or(|sent| sent == CONSUMER_PROTOCOL_TYPE);
        if !fits_type || ask.protocol_name.as_ref().is_some_and(|sent| *sent != first.name) {
            return Err(GroupClientError::InconsistentProtocol.into());
        }
        let is_behind = group.target_epoch.epoch > member.current.epoch;
        if is_behind && member.current.state != MemberState::Unrevoked {
            self.arm_rejoin_timer(&ask.group_id, &ask.member_id, member);
            return Err(RetriableGroupError::RebalanceInProgress.into());
        }
        self.timers.cancel(&GroupTimer::ClassicSync(ask.group_id.clone(), ask.member_id.clone()));
        self.arm_member_timer(
            GroupTimer::Session,
            &ask.group_id,
            &ask.member_id,
            classic.session_timeout_ms,
        );
        let assigned = super::change::without_epochs(&member.current.assigned);
        Ok(SyncResult {
            assignment: encode_assignment(&assigned, &first.metadata, &self.image)?,
            protocol_type: ask.protocol_type,
            protocol_name: ask.protocol_name,
        })
    }

    /// Heartbeat: a member that could take a step is told to join again.
    pub fn heartbeat_in_consumer_group(
        &mut self,
        group: &ConsumerGroup,
        ask: &HeartbeatParams,
    ) -> Result<(), GroupError> {
        let instance = ask.group_instance_id.as_ref();
        let (member, classic) = validate_classic_member(
            group,
            &ask.group_id,
            &ask.member_id,
            instance,
            ask.generation_id,
        )?;
        self.arm_member_timer(
            GroupTimer::Session,
            &ask.group_id,
            &ask.member_id,
            classic.session_timeout_ms,
        );
        let can_move = match member.current.state {
            MemberState::Unrevoked => true,
            MemberState::Unreleased => !has_unreleased_partitions(group, &ask.member_id, member),
            MemberState::Stable | MemberState::Unknown => false,
        };
        if can_move || member.current.epoch < group.target_epoch.epoch {
            self.arm_rejoin_timer(&ask.group_id, &ask.member_id, member);
            return Err(RetriableGroupError::RebalanceInProgress.into());
        }
        Ok(())
    }

    /// From the first time that it is asked to, a member has its rebalance timeout to join.
    fn arm_rejoin_timer(&mut self, group: &GroupId, id: &MemberId, member: &ConsumerMember) {
        if !self.timers.is_armed(&GroupTimer::ClassicJoin(group.clone(), id.clone())) {
            self.arm_member_timer(
                GroupTimer::ClassicJoin,
                group,
                id,
                member.subscription.rebalance_timeout_ms,
            );
        }
    }

    /// LeaveGroup.
    pub fn leave_in_consumer_group(
        &mut self,
        groups: &mut ClassicGroups,
        group: &ConsumerGroup,
        ask: LeaveParams,
    ) {
        let (mut gone, mut cause) = (BTreeSet::new(), None);
        let mut left = Vec::with_capacity(ask.members.len());
        for member in ask.members {
            let outcome = match resolve_leaving_member(group, &member, &ask.group_id) {
                Ok(id) => {
                    cause.get_or_insert_with(|| {
                        RebalanceReason::Leave
                            .caused_by(&id)
                            .with_client_reason(member.reason.as_ref())
                    });
                    gone.insert(id);
                    Ok(())
                }
                Err(error) => Err(error),
            };
            left.push(MemberLeaveResult { member, result: outcome });
        }
        if let Some(cause) = cause
            && let Err(error) =
                self.fence_members(groups, GroupDraft::new(&ask.group_id, group), &gone, cause)
        {
            let failed = left.iter_mut().filter(|member| member.result.is_ok());
            failed.for_each(|member| member.result = Err(error.clone()));
        }
        self.respond(GroupAnswer::Leave(left));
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
            let found = group.static_member(instance);
            let (owner, _) = found.ok_or(GroupClientError::UnknownMember)?;
            if !id.is_empty() && owner != id {
                return Err(GroupClientError::FencedInstance.into());
            }
            Ok(owner.clone())
        }
    }
}

/// The member's epoch is its generation.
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

/// Whether it speaks the consumer protocol, with an assignor that all classic members have.
fn supports_protocols(group: &ConsumerGroup, ask: &JoinParams) -> bool {
    let classic =
        || group.members.values().filter_map(|member| member.subscription.classic.as_ref());
    let all_have = |name| classic().all(|side| side.protocols.iter().any(|p| p.name == name));
    *ask.protocol_type == *CONSUMER_PROTOCOL_TYPE
        && ask.protocols.iter().any(|protocol| all_have(protocol.name.clone()))
}

fn get_or_create_member(
    work: &mut GroupDraft,
    ask: &JoinParams,
    id: &MemberId,
) -> Result<ConsumerMember, GroupError> {
    let known = work.group.members.get(id).cloned().unwrap_or_default();
    let Some(instance) = &ask.group_instance_id else { return Ok(known) };
    let found = work.group.static_member(instance).map(|(id, member)| (id.clone(), member.clone()));
    match found {
        None if ask.member_id.is_empty() => Ok(known),
        None => Err(ConsumerGroupError::UnknownInstance(instance.clone()).into()),
        Some((owner, member)) if ask.member_id.is_empty() => {
            Ok(replace_static_member(work, &owner, &member, id))
        }
        Some((owner, member)) => {
            validate_instance_owner(id, instance, &owner)?;
            Ok(member)
        }
    }
}

fn merge_subscription(
    before: &MemberSubscription,
    ask: JoinParams,
    wanted: ConsumerProtocolSubscription,
) -> MemberSubscription {
    let rack_id = wanted.rack_id.filter(|rack| !rack.is_empty());
    MemberSubscription {
        instance_id: ask.group_instance_id.or_else(|| before.instance_id.clone()),
        rack_id: rack_id.or_else(|| before.rack_id.clone()),
        client_id: ask.client_id,
        client_host: ask.client_host,
        topics: wanted.topics.into_iter().collect(),
        regex: "".into(),
        rebalance_timeout_ms: match ask.rebalance_timeout_ms {
            -1 => before.rebalance_timeout_ms,
            timeout_ms => timeout_ms,
        },
        assignor: before.assignor.clone(),
        classic: Some(ClassicMemberSettings {
            session_timeout_ms: ask.session_timeout_ms,
            protocols: ask.protocols,
        }),
    }
}

/// A member that speaks the classic protocol, in the generation that it says.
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
            let found = group.static_member(instance).ok_or(GroupClientError::UnknownMember)?;
            validate_instance_owner(id, instance, found.0)?;
            found.1
        }
    };
    let classic = member.subscription.classic.as_ref().ok_or(GroupClientError::UnknownMember)?;
    let current = member.current.epoch;
    if generation_id != current {
        return Err(GroupClientError::IllegalGeneration { sent: generation_id, current }.into());
    }
    Ok((member, classic))
}

/// Whether something that the member is to have is still with somebody else.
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

/// Partitions of topics that are there.
pub fn resolve_topic_ids(topics: &[TopicPartition], image: &Image) -> Assignment {
    let topics = topics.iter().filter_map(|topic| {
        let partitions = topic.partitions.iter().copied().collect();
        Some((image.topics().id(&topic.topic)?, partitions))
    });
    topics.collect()
}

/// An assignment as a member wants it whose metadata is `metadata`.
///
/// # Errors
/// [`ClientFault::InconsistentProtocol`]: the metadata is not a consumer's.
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

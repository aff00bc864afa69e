//! A classic group becomes a consumer group when the first member of the next generation joins it,
//! and a classic one again when the last of them has gone, if `group.consumer.migration.policy`
//! lets it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::change::ConsumerChange;
use super::classic::{encode_assignment, resolve_topic_ids};
use super::hash;
use super::heartbeat::not_found_error;
use super::state::{
    Assignment, ClassicMemberSettings, ConsumerGroup, ConsumerMember, CurrentAssignment,
    FIRST_EPOCH, GroupEpoch, MemberState, MemberSubscription, TargetEpoch,
};
use super::step::GroupDraft;
use crate::config::MigrationPolicy;
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::events::RebalanceCause;
use crate::coordinator::group::live::{ClassicGroup, ClassicMember};
use crate::coordinator::group::machine::{ClassicGroups, GroupDecider, GroupEffect};
use crate::coordinator::group::record::GroupRecord;
use crate::coordinator::group::subscription::CONSUMER_PROTOCOL_TYPE;
use crate::coordinator::group::types::{ClassicGroupState, GroupId, MemberId};
use crate::protocol::records::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};

impl GroupDecider<'_> {
    fn is_migration_allowed(&self, direction: MigrationPolicy) -> bool {
        let policy = self.config.consumer_migration_policy;
        policy == direction || policy == MigrationPolicy::Bidirectional
    }

    /// # Errors
    /// Kafka's sentence, as "no such group": the member must stay with the classic protocol.
    pub fn upgrade_to_consumer_group(
        &mut self,
        groups: &ClassicGroups,
        id: &GroupId,
    ) -> Result<GroupDraft, GroupError> {
        let refused = |why: &str| {
            not_found_error(format!(
                "Cannot upgrade classic group {id} to consumer group because {why}"
            ))
        };
        let Some(group) = groups.get(id) else { return Ok(GroupDraft::replacing_classic(id)) };
        if !self.is_migration_allowed(MigrationPolicy::Upgrade) {
            return Err(refused("online upgrade is disabled."));
        }
        if !group.uses_consumer_protocol() {
            return Err(refused("the group does not use the consumer embedded protocol."));
        }
        if group.members.len() > usize::try_from(self.config.consumer_max_size).unwrap_or(0) {
            return Err(refused("the group size exceeds the consumer group maximum size."));
        }
        let protocol = group.protocol_name.clone().or_else(|| group.select_protocol());
        let protocol = protocol.unwrap_or_default();
        let mut members = Vec::with_capacity(group.members.len());
        for member in group.members.values() {
            let (about, assigned) =
                self.upgrade_member(member, &protocol).map_err(|why| refused(why.message()))?;
            members.push((member.id.clone(), Arc::new(about), Arc::new(assigned)));
        }
        let mut work = GroupDraft::replacing_classic(id);
        // A group that is still in its first rebalance has generation 0.
        let epoch = group.generation_id.max(FIRST_EPOCH);
        for (id, about, _) in &members {
            work.push(ConsumerChange::Member(id.clone(), Some(about.clone())));
        }
        let metadata_hash = hash::hash_topics(&work.group.subscribed_topics(), &self.image);
        work.push(ConsumerChange::Epoch(Some(GroupEpoch { epoch, metadata_hash })));
        for (id, _, assigned) in &members {
            work.push(ConsumerChange::Target(id.clone(), Some(assigned.clone())));
        }
        work.push(ConsumerChange::TargetEpoch(Some(TargetEpoch { epoch, timestamp_ms: 0 })));
        for (id, _, assigned) in members {
            let since = |(topic, partitions): (&_, &BTreeSet<i32>)| {
                (*topic, partitions.iter().map(|partition| (*partition, epoch)).collect())
            };
            let current = CurrentAssignment {
                epoch,
                previous_epoch: epoch,
                state: MemberState::Stable,
                assigned: assigned.iter().map(since).collect(),
                ..CurrentAssignment::default()
            };
            work.push(ConsumerChange::Current(id, Some(Arc::new(current))));
        }
        Ok(work)
    }

    fn upgrade_member(
        &self,
        member: &ClassicMember,
        protocol: &str,
    ) -> Result<(MemberSubscription, Assignment), GroupUpgradeError> {
        let mut assigned = Assignment::new();
        if !member.assignment.is_empty() {
            let parsed = ConsumerProtocolAssignment::parse(&member.assignment)
                .map_err(|_| GroupUpgradeError::Malformed)?;
            if parsed.user_data.is_some_and(|data| !data.is_empty()) {
                return Err(GroupUpgradeError::CustomAssignor);
            }
            assigned = resolve_topic_ids(&parsed.assigned_partitions, &self.image);
        }
        let (wanted, _) = ConsumerProtocolSubscription::parse(&member.metadata(protocol))
            .map_err(|_| GroupUpgradeError::Malformed)?;
        let about = MemberSubscription {
            instance_id: member.group_instance_id.clone(),
            rack_id: wanted.rack_id.filter(|rack| !rack.is_empty()),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            topics: wanted.topics.into_iter().collect(),
            regex: "".into(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            assignor: None,
            classic: Some(ClassicMemberSettings {
                session_timeout_ms: member.session_timeout_ms,
                protocols: member.protocols.clone(),
            }),
        };
        Ok((about, assigned))
    }

    /// Whether only classic members are left when `leaving` are gone, and some are.
    pub fn can_downgrade_without(
        &self,
        group: &ConsumerGroup,
        leaving: &BTreeSet<MemberId>,
    ) -> bool {
        let stays = group.members.iter().filter(|(id, _)| !leaving.contains(*id));
        let mut count = 0;
        for (_, member) in stays {
            if member.subscription.classic.is_none() {
                return false;
            }
            count += 1;
        }
        count > 0
            && self.is_migration_allowed(MigrationPolicy::Downgrade)
            && count <= self.classic_size_max()
    }

    /// The same for a static member that a classic one replaces.
    pub fn can_downgrade_by_replacing(
        &self,
        group: &ConsumerGroup,
        member: &ConsumerMember,
    ) -> bool {
        let (all, classic) = (group.members.len(), group.classic_member_count());
        member.subscription.classic.is_none()
            && classic + 1 == all
            && self.is_migration_allowed(MigrationPolicy::Downgrade)
            && all <= self.classic_size_max()
    }

    /// # Errors
    /// No batch can take it, or a member's metadata is damaged: nothing has changed.
    pub fn downgrade_to_classic_group(
        &mut self,
        groups: &mut ClassicGroups,
        mut work: GroupDraft,
        leaving: &BTreeSet<MemberId>,
        rebalance: Option<RebalanceCause>,
    ) -> Result<(), GroupError> {
        let mut live = ClassicGroup::new(work.id.clone(), self.cx.now_ms);
        live.state = ClassicGroupState::Stable;
        live.generation_id = work.group.epoch.epoch;
        live.protocol_type = Some(CONSUMER_PROTOCOL_TYPE.into());
        for (id, member) in work.group.members.iter().filter(|(id, _)| !leaving.contains(*id)) {
            live.add_member(to_classic_member(id, member));
        }
        live.protocol_name = live.select_protocol();
        let protocol = live.protocol_name.clone().unwrap_or_default();
        for member in live.members.values_mut() {
            let target = work.group.target_assignment(&member.id);
            let metadata = member.metadata(&protocol);
            member.assignment =
                encode_assignment(&target, &metadata, &self.image).map_err(|error| {
                    not_found_error(format!(
                        "Cannot downgrade the classic group {}: {error}.",
                        work.id
                    ))
                })?;
        }
        live.refresh_subscribed_topics();
        for change in tombstones(&work.group) {
            work.push(change);
        }
        work.push_classic_record(GroupRecord::group(work.id.clone(), live.to_metadata()));
        let members: Vec<MemberId> = work.group.members.keys().cloned().collect();
        // A rebalance that this decision began goes on as the classic one, which is told below.
        work.effects.retain(|effect| !matches!(effect, GroupEffect::RebalanceStarted(_)));
        self.write_draft(groups, &mut work)?;
        self.topic_watches.remove(&work.id);
        for id in members.iter().chain(leaving) {
            self.cancel_member_timers(&work.id, id);
        }
        self.renew_all_sessions(&live);
        if let Some(cause) = rebalance {
            self.prepare_rebalance(&mut live, cause);
        }
        groups.insert(work.id.clone(), Box::new(live));
        Ok(())
    }
}

/// Why a classic group cannot be converted, in Kafka's words.
enum GroupUpgradeError {
    Malformed,
    CustomAssignor,
}

impl GroupUpgradeError {
    fn message(&self) -> &'static str {
        match self {
            Self::Malformed => "the embedded consumer protocol is malformed.",
            Self::CustomAssignor => {
                "an unsupported custom assignor is in use. Please refer to the documentation or switch to \
                 a default assignor before re-attempting the upgrade."
            }
        }
    }
}

fn to_classic_member(id: &MemberId, member: &ConsumerMember) -> ClassicMember {
    let about = &member.subscription;
    let classic = about.classic.clone();
    let (session_timeout_ms, protocols) =
        classic.map_or((0, Vec::new()), |classic| (classic.session_timeout_ms, classic.protocols));
    ClassicMember {
        id: id.clone(),
        group_instance_id: about.instance_id.clone(),
        client_id: about.client_id.clone(),
        client_host: about.client_host.clone(),
        rebalance_timeout_ms: about.rebalance_timeout_ms,
        session_timeout_ms,
        protocols,
        assignment: bytes::Bytes::new(),
        awaiting_join: None,
        awaiting_sync: None,
        is_new: false,
    }
}

/// All that removes a group, itself last.
pub fn tombstones(group: &ConsumerGroup) -> Vec<ConsumerChange> {
    let ids = || group.members.keys().cloned();
    let mut all: Vec<ConsumerChange> = ids().map(|id| ConsumerChange::Current(id, None)).collect();
    all.extend(ids().map(|id| ConsumerChange::Target(id, None)));
    all.push(ConsumerChange::TargetEpoch(None));
    all.extend(ids().map(|id| ConsumerChange::Member(id, None)));
    all.extend(group.regexes.keys().map(|regex| ConsumerChange::Regex(regex.clone(), None)));
    all.push(ConsumerChange::PartitionMetadata { exists: false });
    all.push(ConsumerChange::Epoch(None));
    all
}

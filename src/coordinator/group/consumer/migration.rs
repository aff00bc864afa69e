//! Online migration between group types, subject to `group.consumer.migration.policy`. A classic
//! group is upgraded when the first KIP-848 member joins it, and downgraded again when only classic
//! members remain.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::classic_members::{encode_assignment, resolve_topic_ids};
use super::record::ConsumerChange;
use super::state::{
    ClassicMemberSettings, Consumer, ConsumerDraft, ConsumerGroup, ConsumerMember,
    MemberSubscription,
};
use crate::group::classic::{CONSUMER_PROTOCOL_TYPE, ClassicGroup, ClassicGroups, ClassicMember};
use crate::group::decider::GroupDecider;
use crate::group::error::GroupError;
use crate::group::events::RebalanceCause;
use crate::group::machine::GroupEffect;
use crate::group::membership::{
    Assignment, CurrentAssignment, FIRST_EPOCH, GroupEpoch, GroupKind, MemberState, TargetEpoch,
    hash_topics, not_found_error,
};
use crate::group::record::GroupRecord;
use crate::group::types::{ClassicGroupState, GroupId, MemberId};
use ottla_base::common::IntoBTree;
use ottla_config::MigrationPolicy;
use ottla_protocol::records::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};

impl GroupDecider<'_> {
    fn is_migration_allowed(&self, direction: MigrationPolicy) -> bool {
        let policy = self.config.consumer_migration_policy;
        policy == direction || policy == MigrationPolicy::Bidirectional
    }

    /// Returns a draft that converts the classic group, with its members and their assignments.
    ///
    /// # Errors
    /// `GroupNotFound` with Kafka's explanation; the client has to use the classic protocol.
    pub fn upgrade_to_consumer_group(
        &mut self,
        groups: &ClassicGroups,
        id: &GroupId,
    ) -> Result<ConsumerDraft, GroupError> {
        let reject = |reason: &str| {
            not_found_error(format!(
                "Cannot upgrade classic group {id} to consumer group because {reason}"
            ))
        };
        let Some(group) = groups.get(id) else { return Ok(ConsumerDraft::replacing_classic(id)) };
        if !self.is_migration_allowed(MigrationPolicy::Upgrade) {
            return Err(reject("online upgrade is disabled."));
        }
        if !group.has_consumer_protocol_type() {
            return Err(reject("the group does not use the consumer embedded protocol."));
        }
        if group.members.len() > usize::try_from(self.config.consumer_max_size).unwrap_or(0) {
            return Err(reject("the group size exceeds the consumer group maximum size."));
        }
        let protocol = group.protocol_name.clone().or_else(|| group.select_protocol());
        let protocol = protocol.unwrap_or_default();
        let mut members = Vec::with_capacity(group.members.len());
        for member in group.members.values() {
            let (subscription, assigned) = self
                .upgrade_member(member, &protocol)
                .map_err(|reason| reject(&reason.to_string()))?;
            members.push((member.id.clone(), Arc::new(subscription), Arc::new(assigned)));
        }

        let mut draft = ConsumerDraft::replacing_classic(id);
        // A group that is still in its first rebalance has generation 0.
        let epoch = group.generation_id.max(FIRST_EPOCH);
        for (id, subscription, _) in &members {
            draft.push(ConsumerChange::Member(id.clone(), Some(subscription.clone())));
        }
        let metadata_hash = hash_topics(&Consumer::topics(&draft.group), &self.image);
        draft.push(ConsumerChange::Epoch(Some(GroupEpoch { epoch, metadata_hash, details: () })));
        for (id, _, assigned) in &members {
            draft.push(ConsumerChange::Target(id.clone(), Some(assigned.clone())));
        }
        draft.push(ConsumerChange::TargetEpoch(Some(TargetEpoch { epoch, timestamp_ms: 0 })));
        for (id, _, assigned) in members {
            let with_epoch = |(topic, partitions): (&_, &BTreeSet<i32>)| {
                (*topic, partitions.iter().map(|partition| (*partition, epoch)).into_btree_map())
            };
            let current = CurrentAssignment {
                epoch,
                previous_epoch: epoch,
                state: MemberState::Stable,
                assigned: assigned.iter().map(with_epoch).into_btree_map(),
                ..CurrentAssignment::default()
            };
            draft.push(ConsumerChange::Current(id, Some(Arc::new(current))));
        }
        Ok(draft)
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
        let (embedded, _) = ConsumerProtocolSubscription::parse(&member.metadata(protocol))
            .map_err(|_| GroupUpgradeError::Malformed)?;
        let subscription = MemberSubscription {
            instance_id: member.group_instance_id.clone(),
            rack_id: embedded.rack_id.filter(|rack| !rack.is_empty()),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            topics: embedded.topics.into_iter().collect(),
            regex: "".into(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            assignor: None,
            classic: Some(ClassicMemberSettings {
                session_timeout_ms: member.session_timeout_ms,
                supported_protocols: member.protocols.clone(),
            }),
        };
        Ok((subscription, assigned))
    }

    /// Whether the group can be downgraded once `leaving` are removed: at least one member remains,
    /// and all remaining members are classic.
    pub fn can_downgrade_without(
        &self,
        group: &ConsumerGroup,
        leaving: &BTreeSet<MemberId>,
    ) -> bool {
        let remaining = || group.members.iter().filter(|(id, _)| !leaving.contains(*id));
        self.is_migration_allowed(MigrationPolicy::Downgrade)
            && remaining().all(|(_, member)| member.metadata.classic.is_some())
            && (1..=self.classic_size_max()).contains(&remaining().count())
    }

    /// Whether the group can be downgraded once a classic member replaces the static `member`.
    pub fn can_downgrade_by_replacing(
        &self,
        group: &ConsumerGroup,
        member: &ConsumerMember,
    ) -> bool {
        let member_count = group.members.len();
        let classic_count = group.classic_member_count();
        member.metadata.classic.is_none()
            && classic_count + 1 == member_count
            && self.is_migration_allowed(MigrationPolicy::Downgrade)
            && member_count <= self.classic_size_max()
    }

    /// Replaces the consumer group with a classic group of all members except `leaving`. If
    /// `rebalance` is set, the new group starts to rebalance immediately.
    ///
    /// # Errors
    /// The records do not fit in a batch, or a member's metadata is malformed. Nothing is changed.
    pub fn downgrade_to_classic_group(
        &mut self,
        groups: &mut ClassicGroups,
        mut draft: ConsumerDraft,
        leaving: &BTreeSet<MemberId>,
        rebalance: Option<RebalanceCause>,
    ) -> Result<(), GroupError> {
        let mut classic = ClassicGroup::new(draft.id.clone(), self.cx.now_ms);
        classic.state = ClassicGroupState::Stable;
        classic.generation_id = draft.group.epoch.epoch;
        classic.protocol_type = Some(CONSUMER_PROTOCOL_TYPE.into());
        for (id, member) in draft.group.members.iter().filter(|(id, _)| !leaving.contains(*id)) {
            classic.add_member(to_classic_member(id, member));
        }
        classic.protocol_name = classic.select_protocol();
        let protocol = classic.protocol_name.clone().unwrap_or_default();
        for member in classic.members.values_mut() {
            let target = draft.group.target_assignment(&member.id);
            let metadata = member.metadata(&protocol);
            member.assignment =
                encode_assignment(&target, &metadata, &self.image).map_err(|error| {
                    not_found_error(format!(
                        "Cannot downgrade the classic group {}: {error}.",
                        draft.id
                    ))
                })?;
        }
        classic.subscribed_topics = classic.compute_subscribed_topics();

        // Collect the ids first: the tombstones remove the members from the draft.
        let members: Vec<MemberId> = draft.group.members.keys().cloned().collect();
        for change in ConsumerChange::tombstones(&draft.group) {
            draft.push(change);
        }
        draft.push_classic_record(GroupRecord::group(draft.id.clone(), classic.to_metadata()));
        // A rebalance started in this draft continues as the classic one, which is reported below.
        draft.effects.retain(|effect| !matches!(effect, GroupEffect::RebalanceStarted(_)));
        self.write_draft(groups, &mut draft)?;
        self.watches.remove(&draft.id);
        for id in members.iter().chain(leaving) {
            self.cancel_member_timers(&draft.id, id);
        }
        self.renew_all_sessions(&classic);
        if let Some(cause) = rebalance {
            self.prepare_rebalance(&mut classic, cause);
        }
        groups.insert(draft.id.clone(), Box::new(classic));
        Ok(())
    }
}

/// Why a member prevents the upgrade of its classic group. The messages are Kafka's.
#[derive(Debug, thiserror::Error)]
enum GroupUpgradeError {
    #[error("the embedded consumer protocol is malformed.")]
    Malformed,
    #[error(
        "an unsupported custom assignor is in use. Please refer to the documentation or switch to \
         a default assignor before re-attempting the upgrade."
    )]
    CustomAssignor,
}

fn to_classic_member(id: &MemberId, member: &ConsumerMember) -> ClassicMember {
    let subscription = &member.metadata;
    let classic = subscription.classic.clone();
    let (session_timeout_ms, protocols) =
        classic.map_or((0, Vec::new()), |it| (it.session_timeout_ms, it.supported_protocols));
    ClassicMember {
        id: id.clone(),
        group_instance_id: subscription.instance_id.clone(),
        client_id: subscription.client_id.clone(),
        client_host: subscription.client_host.clone(),
        rebalance_timeout_ms: subscription.rebalance_timeout_ms,
        session_timeout_ms,
        protocols,
        assignment: bytes::Bytes::new(),
        awaiting_join: None,
        awaiting_sync: None,
        is_new: false,
    }
}

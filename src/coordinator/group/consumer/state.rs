//! The replicated state of a consumer group, and the indexes derived from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;

use super::record::{ConsumerChange, ConsumerDetail};
use crate::group::classic::ClassicGroups;
use crate::group::decider::GroupDecider;
use crate::group::error::GroupError;
use crate::group::events::RebalanceCause;
use crate::group::membership::{Group, GroupDraft, GroupKind, Member, MemberMetadata};
use crate::group::record::GroupRecord;
use crate::group::types::{GroupId, InstanceId, MemberId, OffsetCommitTopic};
use ottla_base::common::{TopicId, TopicName};
use ottla_config::GroupType;

pub type ConsumerGroup = Group<Consumer>;
pub type ConsumerMember = Member<Consumer>;
pub type ConsumerDraft = GroupDraft<Consumer>;

/// The subscription and client details that a member has sent. An empty `regex` means none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberSubscription {
    pub instance_id: Option<InstanceId>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: BTreeSet<TopicName>,
    pub regex: Arc<str>,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<Arc<str>>,
    /// Set if the member uses the classic protocol.
    pub classic: Option<ClassicMemberSettings>,
}

/// The additional JoinGroup fields of a member that uses the classic protocol.
pub type ClassicMemberSettings = ottla_protocol::records::consumer_group::ClassicMemberMetadata;

/// The topics that match a regular expression.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ResolvedRegex {
    pub topics: BTreeSet<TopicName>,
    /// The end offset of the image that the expression was matched against.
    pub version: i64,
    pub timestamp_ms: i64,
}

/// What a consumer group has beyond its membership.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Consumer {
    /// The regular expressions that have been resolved so far.
    pub regexes: OrdMap<Arc<str>, Arc<ResolvedRegex>>,
    /// The number of members that use each regular expression. Derived from the members.
    regex_subscribers: OrdMap<Arc<str>, usize>,
    /// The epoch of the member that owns or is revoking each partition. Derived from the members.
    partition_epochs: OrdMap<(TopicId, i32), i32>,
    /// Whether a partition metadata record from Kafka before 4.1 still needs a tombstone.
    pub has_partition_metadata: bool,
}

impl MemberMetadata for MemberSubscription {
    fn instance_id(&self) -> Option<&InstanceId> {
        self.instance_id.as_ref()
    }

    fn rebalance_timeout_ms(&self) -> i32 {
        self.rebalance_timeout_ms
    }

    fn classic_session_timeout_ms(&self) -> Option<i32> {
        self.classic.as_ref().map(|classic| classic.session_timeout_ms)
    }
}

impl GroupKind for Consumer {
    const TYPE: GroupType = GroupType::Consumer;
    type Key = TopicId;
    type Metadata = MemberSubscription;
    type EpochDetails = ();
    type Change = ConsumerDetail;

    fn to_record(group_id: GroupId, change: ConsumerChange) -> GroupRecord {
        GroupRecord::Consumer { group_id, change }
    }

    fn apply(&mut self, change: &ConsumerDetail) {
        match change {
            ConsumerDetail::PartitionMetadata { exists } => self.has_partition_metadata = *exists,
            ConsumerDetail::Regex(regex, Some(resolved)) => {
                self.regexes.insert(regex.clone(), resolved.clone());
            }
            ConsumerDetail::Regex(regex, None) => drop(self.regexes.remove(regex)),
        }
    }

    fn is_tombstone(change: &ConsumerDetail) -> bool {
        match change {
            ConsumerDetail::PartitionMetadata { exists } => !exists,
            ConsumerDetail::Regex(_, resolved) => resolved.is_none(),
        }
    }

    fn tombstones(&self) -> Vec<ConsumerDetail> {
        let regexes = self.regexes.keys().map(|regex| ConsumerDetail::Regex(regex.clone(), None));
        regexes.chain([ConsumerDetail::PartitionMetadata { exists: false }]).collect()
    }

    fn index_member(&mut self, _: &MemberId, before: &ConsumerMember, after: &ConsumerMember) {
        let (old, new) = (&before.metadata.regex, &after.metadata.regex);
        if old != new {
            match self.regex_subscribers.get_mut(old) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.regex_subscribers.remove(old)),
            }
            if !new.is_empty() {
                *self.regex_subscribers.entry(new.clone()).or_default() += 1;
            }
        }
        if Arc::ptr_eq(&before.current, &after.current) {
            return;
        }
        for (topic, partition) in before.current.held() {
            // After compaction, the partition may already have its new owner.
            if self.partition_epochs.get(&(*topic, partition)) == Some(&before.current.epoch) {
                self.partition_epochs.remove(&(*topic, partition));
            }
        }
        for (topic, partition) in after.current.held() {
            self.partition_epochs.insert((*topic, partition), after.current.epoch);
        }
    }

    fn topics(group: &ConsumerGroup) -> BTreeSet<TopicName> {
        let named = group.members.values().flat_map(|member| &member.metadata.topics);
        let matched = group.details.regexes.values().flat_map(|resolved| &resolved.topics);
        named.chain(matched).cloned().collect()
    }

    fn is_subscribed(group: &ConsumerGroup, topic: &str) -> bool {
        group.members.values().any(|member| member.metadata.topics.contains(topic))
            || group.details.regexes.values().any(|resolved| resolved.topics.contains(topic))
    }

    fn commit_key(_: &ConsumerGroup, topic: &OffsetCommitTopic) -> Option<TopicId> {
        Some(topic.id)
    }

    /// Downgrades the group if only classic members remain.
    fn fence(
        decider: &mut GroupDecider<'_>,
        groups: &mut ClassicGroups,
        mut draft: ConsumerDraft,
        members: &BTreeSet<MemberId>,
        cause: RebalanceCause,
    ) -> Result<(), GroupError> {
        if decider.can_downgrade_without(&draft.group, members) {
            return decider.downgrade_to_classic_group(groups, draft, members, Some(cause));
        }
        members.iter().for_each(|id| draft.remove_member(id));
        for regex in draft.group.details.regexes.clone().keys() {
            if draft.group.regex_subscriber_count(regex) == 0 {
                draft.push_detail(ConsumerDetail::Regex(regex.clone(), None));
            }
        }
        decider.write_removal(groups, draft, members, cause)
    }
}

impl ConsumerGroup {
    /// Whether any member is assigned the partition or has yet to revoke it.
    pub fn has_owner(&self, topic: TopicId, partition: i32) -> bool {
        self.details.partition_epochs.contains_key(&(topic, partition))
    }

    /// The topics that `subscription` covers, by name or by regular expression.
    pub fn member_topics(&self, subscription: &MemberSubscription) -> BTreeSet<TopicName> {
        let resolved = self.details.regexes.get(&subscription.regex);
        let matched = resolved.into_iter().flat_map(|resolved| &resolved.topics);
        subscription.topics.iter().chain(matched).cloned().collect()
    }

    pub fn regex_subscriber_count(&self, regex: &str) -> usize {
        self.details.regex_subscribers.get(regex).copied().unwrap_or(0)
    }

    /// The distinct regular expressions of the members, whether resolved or not.
    pub fn subscribed_regexes(&self) -> impl ExactSizeIterator<Item = &Arc<str>> {
        self.details.regex_subscribers.keys()
    }

    /// The assignor that most members request, or `None` if no member has a preference.
    pub fn preferred_assignor(&self) -> Option<&Arc<str>> {
        let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for assignor in self.members.values().filter_map(|member| member.metadata.assignor.as_ref())
        {
            *votes.entry(assignor).or_default() += 1;
        }
        votes.into_iter().max_by_key(|(_, count)| *count).map(|(name, _)| name)
    }

    pub fn classic_member_count(&self) -> usize {
        self.members.values().filter(|member| member.metadata.classic.is_some()).count()
    }
}

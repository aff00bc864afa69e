//! The replicated state of a consumer group, and the indexes derived from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;

use super::record::ConsumerChange;
use crate::group::types::{InstanceId, MemberId};
use ottla_base::common::{TopicId, TopicName};

/// A set of partitions, grouped by topic.
pub type Assignment = BTreeMap<TopicId, BTreeSet<i32>>;
/// A member's partitions, grouped by topic. Each maps to the epoch at which it was assigned.
pub type OwnedPartitions = BTreeMap<TopicId, BTreeMap<i32, i32>>;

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

/// A member's reconciliation state. The discriminants are the values in Kafka's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum MemberState {
    #[default]
    Stable = 0,
    /// The member must revoke partitions before it can advance.
    Unrevoked = 1,
    /// The member is waiting for partitions that other members still own.
    Unreleased = 2,
    /// The record holds a state that was introduced by a later version.
    Unknown = 127,
}

/// A member's epoch and the partitions that it currently owns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CurrentAssignment {
    /// The member epoch; -1 after it has left, -2 while a static member is temporarily away.
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: OwnedPartitions,
    /// The partitions pending revocation.
    pub revoking: OwnedPartitions,
}

impl Default for CurrentAssignment {
    fn default() -> Self {
        let assigned = OwnedPartitions::new();
        let revoking = OwnedPartitions::new();
        Self { epoch: 0, previous_epoch: -1, state: MemberState::Stable, assigned, revoking }
    }
}

impl CurrentAssignment {
    pub fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }
}

/// A member of a consumer group. Each field is the latest value of one record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ConsumerMember {
    pub subscription: Arc<MemberSubscription>,
    pub current: Arc<CurrentAssignment>,
}

/// The epoch of a new group. Epoch 0 is reserved for joining members.
pub const FIRST_EPOCH: i32 = 1;

/// The group epoch and the [hash](super::metadata_hash) of the subscribed topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupEpoch {
    pub epoch: i32,
    pub metadata_hash: i64,
}

/// The group epoch for which the target assignment was computed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TargetEpoch {
    pub epoch: i32,
    /// When it was computed; 0 lets the next assignment skip the assignment interval.
    pub timestamp_ms: i64,
}

/// The topics that match a regular expression.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ResolvedRegex {
    pub topics: BTreeSet<TopicName>,
    /// The end offset of the image that the expression was matched against.
    pub version: i64,
    pub timestamp_ms: i64,
}

/// A consumer group. Cloning is cheap.
#[derive(Debug, Clone)]
pub struct ConsumerGroup {
    pub epoch: GroupEpoch,
    pub target_epoch: TargetEpoch,
    pub members: OrdMap<MemberId, ConsumerMember>,
    /// The target assignment of each member, computed for `target_epoch`.
    pub targets: OrdMap<MemberId, Arc<Assignment>>,
    /// The regular expressions that have been resolved so far.
    pub regexes: OrdMap<Arc<str>, Arc<ResolvedRegex>>,
    /// The member id of each static member. Derived from `members`.
    static_members: OrdMap<InstanceId, MemberId>,
    /// The number of members that use each regular expression. Derived from `members`.
    regex_subscribers: OrdMap<Arc<str>, usize>,
    /// The epoch of the member that owns or is revoking each partition. Derived from `members`.
    partition_epochs: OrdMap<(TopicId, i32), i32>,
    /// Whether a partition metadata record from Kafka before 4.1 still needs a tombstone.
    pub has_partition_metadata: bool,
}

impl Default for ConsumerGroup {
    fn default() -> Self {
        Self {
            epoch: GroupEpoch { epoch: FIRST_EPOCH, metadata_hash: 0 },
            // The initial target assignment is empty and needs no record.
            target_epoch: TargetEpoch { epoch: FIRST_EPOCH, timestamp_ms: 0 },
            members: OrdMap::new(),
            targets: OrdMap::new(),
            regexes: OrdMap::new(),
            static_members: OrdMap::new(),
            regex_subscribers: OrdMap::new(),
            partition_epochs: OrdMap::new(),
            has_partition_metadata: false,
        }
    }
}

impl ConsumerGroup {
    /// Applies one record. The caller handles `Epoch(None)`, which deletes the whole group.
    pub fn apply(&mut self, change: &ConsumerChange) {
        match change {
            ConsumerChange::Epoch(epoch) => self.epoch = epoch.unwrap_or(self.epoch),
            ConsumerChange::PartitionMetadata { exists } => self.has_partition_metadata = *exists,
            ConsumerChange::Member(id, Some(subscription)) => {
                self.set_subscription(id, subscription);
            }
            ConsumerChange::Member(id, None) => self.remove_member(id),
            ConsumerChange::TargetEpoch(epoch) => self.target_epoch = epoch.unwrap_or_default(),
            ConsumerChange::Target(id, Some(target)) => {
                self.targets.insert(id.clone(), target.clone());
            }
            ConsumerChange::Target(id, None) => {
                self.targets.remove(id);
            }
            ConsumerChange::Current(id, current) => match current {
                Some(current) => self.set_current_assignment(id, current.clone()),
                None if self.members.contains_key(id) => {
                    let departed = CurrentAssignment {
                        epoch: -1,
                        previous_epoch: -1,
                        ..CurrentAssignment::default()
                    };
                    self.set_current_assignment(id, Arc::new(departed));
                }
                None => {}
            },
            ConsumerChange::Regex(regex, Some(resolved)) => {
                self.regexes.insert(regex.clone(), resolved.clone());
            }
            ConsumerChange::Regex(regex, None) => {
                self.regexes.remove(regex);
            }
        }
    }

    fn set_subscription(&mut self, id: &MemberId, subscription: &Arc<MemberSubscription>) {
        let member = self.members.entry(id.clone()).or_default();
        let previous = std::mem::replace(&mut member.subscription, subscription.clone());
        if let Some(instance) = &previous.instance_id {
            self.static_members.remove(instance);
        }
        if let Some(instance) = &subscription.instance_id {
            self.static_members.insert(instance.clone(), id.clone());
        }
        self.remove_regex_subscriber(&previous.regex);
        if !subscription.regex.is_empty() {
            *self.regex_subscribers.entry(subscription.regex.clone()).or_default() += 1;
        }
    }

    fn remove_regex_subscriber(&mut self, regex: &Arc<str>) {
        match self.regex_subscribers.get_mut(regex) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.regex_subscribers.remove(regex)),
        }
    }

    fn set_current_assignment(&mut self, id: &MemberId, current: Arc<CurrentAssignment>) {
        let member = self.members.entry(id.clone()).or_default();
        let previous = std::mem::replace(&mut member.current, current.clone());
        self.release_partitions(&previous);
        for (topic, partitions) in current.assigned.iter().chain(&current.revoking) {
            for partition in partitions.keys() {
                self.partition_epochs.insert((*topic, *partition), current.epoch);
            }
        }
    }

    /// Marks the partitions of `member` as unowned, except those that already have a new owner.
    fn release_partitions(&mut self, member: &CurrentAssignment) {
        for (topic, partitions) in member.assigned.iter().chain(&member.revoking) {
            for partition in partitions.keys() {
                let key = (*topic, *partition);
                if self.partition_epochs.get(&key) == Some(&member.epoch) {
                    self.partition_epochs.remove(&key);
                }
            }
        }
    }

    fn remove_member(&mut self, id: &MemberId) {
        let Some(member) = self.members.remove(id) else { return };
        self.release_partitions(&member.current);
        self.remove_regex_subscriber(&member.subscription.regex);
        // The instance id may already belong to the member's replacement.
        if let Some(instance) = &member.subscription.instance_id
            && self.static_members.get(instance) == Some(id)
        {
            self.static_members.remove(instance);
        }
    }

    pub fn static_member(&self, instance: &str) -> Option<(&MemberId, &ConsumerMember)> {
        let id = self.static_members.get(instance)?;
        self.members.get_key_value(id)
    }

    /// Whether any member is assigned the partition or has yet to revoke it.
    pub fn has_owner(&self, topic: TopicId, partition: i32) -> bool {
        self.partition_epochs.contains_key(&(topic, partition))
    }

    /// Kafka's name for the group's state.
    pub fn state(&self) -> &'static str {
        let target = self.target_epoch.epoch;
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch.epoch > target {
            "Assigning"
        } else if self.members.values().all(|member| member.current.is_reconciled_to(target)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// The topics that any member subscribes to, by name or by regular expression.
    pub fn subscribed_topics(&self) -> BTreeSet<TopicName> {
        let named = self.members.values().flat_map(|member| &member.subscription.topics);
        let matched = self.regexes.values().flat_map(|resolved| &resolved.topics);
        named.chain(matched).cloned().collect()
    }

    pub fn is_subscribed(&self, topic: &str) -> bool {
        self.members.values().any(|member| member.subscription.topics.contains(topic))
            || self.regexes.values().any(|resolved| resolved.topics.contains(topic))
    }

    /// The topics that `subscription` covers, by name or by regular expression.
    pub fn member_topics(&self, subscription: &MemberSubscription) -> BTreeSet<TopicName> {
        let resolved = self.regexes.get(&subscription.regex);
        let matched = resolved.into_iter().flat_map(|resolved| &resolved.topics);
        subscription.topics.iter().chain(matched).cloned().collect()
    }

    pub fn regex_subscriber_count(&self, regex: &str) -> usize {
        self.regex_subscribers.get(regex).copied().unwrap_or(0)
    }

    /// The distinct regular expressions of the members, whether resolved or not.
    pub fn subscribed_regexes(&self) -> impl ExactSizeIterator<Item = &Arc<str>> {
        self.regex_subscribers.keys()
    }

    /// The assignor that most members request, or `None` if no member has a preference.
    pub fn preferred_assignor(&self) -> Option<&Arc<str>> {
        let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for assignor in
            self.members.values().filter_map(|member| member.subscription.assignor.as_ref())
        {
            *votes.entry(assignor).or_default() += 1;
        }
        votes.into_iter().max_by_key(|(_, count)| *count).map(|(name, _)| name)
    }

    /// The member's target assignment; empty if none has been computed for it.
    pub fn target_assignment(&self, id: &MemberId) -> Arc<Assignment> {
        self.targets.get(id).cloned().unwrap_or_default()
    }

    pub fn classic_member_count(&self) -> usize {
        self.members.values().filter(|member| member.subscription.classic.is_some()).count()
    }
}

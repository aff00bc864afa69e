//! The replicated state of a consumer group: what its records say, and what follows from them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;

use super::change::ConsumerChange;
use crate::common::{TopicId, TopicName};
use crate::coordinator::group::types::{InstanceId, JoinProtocol, MemberId};

/// Partitions by topic.
pub type Assignment = BTreeMap<TopicId, BTreeSet<i32>>;
/// Partitions by topic, each with the epoch since which a member has it.
pub type OwnedPartitions = BTreeMap<TopicId, BTreeMap<i32, i32>>;

/// What a member says of itself; an empty `regex` is none.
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
    /// Of a member that speaks the classic protocol.
    pub classic: Option<ClassicMemberSettings>,
}

/// What only a classic member has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicMemberSettings {
    pub session_timeout_ms: i32,
    /// In order of preference.
    pub protocols: Vec<JoinProtocol>,
}

/// How far a member is on its way to its target assignment; the numbers are Kafka's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum MemberState {
    #[default]
    Stable = 0,
    /// It is to give partitions back first.
    Unrevoked = 1,
    /// It waits for partitions that others still have.
    Unreleased = 2,
    /// Written by a later version.
    Unknown = 127,
}

/// What a member has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CurrentAssignment {
    /// -1: it has left; -2: a static member that will be back.
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: OwnedPartitions,
    /// What it is to give back.
    pub revoking: OwnedPartitions,
}

impl Default for CurrentAssignment {
    fn default() -> Self {
        let (assigned, revoking) = (OwnedPartitions::new(), OwnedPartitions::new());
        Self { epoch: 0, previous_epoch: -1, state: MemberState::Stable, assigned, revoking }
    }
}

impl CurrentAssignment {
    pub fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }
}

/// A member: the last of its two records.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ConsumerMember {
    pub subscription: Arc<MemberSubscription>,
    pub current: Arc<CurrentAssignment>,
}

/// Of a new group; 0 would tell a member to join.
pub const FIRST_EPOCH: i32 = 1;

/// The group's epoch and the hash of its topics (see [`hash`](super::hash)).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupEpoch {
    pub epoch: i32,
    pub metadata_hash: i64,
}

/// For which epoch the target assignment was made, and when.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TargetEpoch {
    pub epoch: i32,
    /// 0: the next one may follow at once.
    pub timestamp_ms: i64,
}

/// The topics that a regular expression stands for.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ResolvedRegex {
    pub topics: BTreeSet<TopicName>,
    /// End offset of the image that they were looked up in.
    pub version: i64,
    pub timestamp_ms: i64,
}

/// A consumer group. Cloning is cheap.
#[derive(Debug, Clone)]
pub struct ConsumerGroup {
    pub epoch: GroupEpoch,
    pub target_epoch: TargetEpoch,
    pub members: OrdMap<MemberId, ConsumerMember>,
    pub targets: OrdMap<MemberId, Arc<Assignment>>,
    pub regexes: OrdMap<Arc<str>, Arc<ResolvedRegex>>,
    /// Member ids of the static members; follows from `members`.
    static_members: OrdMap<InstanceId, MemberId>,
    /// How many members subscribe by each regular expression; follows from `members`.
    regex_subscribers: OrdMap<Arc<str>, usize>,
    /// Epoch of the member that has a partition, or is to give it back; follows from `members`.
    partition_epochs: OrdMap<(TopicId, i32), i32>,
    /// A record of Kafka before 4.1 that is to go.
    pub has_partition_metadata: bool,
}

impl Default for ConsumerGroup {
    fn default() -> Self {
        Self {
            epoch: GroupEpoch { epoch: FIRST_EPOCH, metadata_hash: 0 },
            // Nobody has been assigned anything yet, which needs no record.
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
    /// One record. The end of the group itself is its owner's business.
    pub fn apply(&mut self, change: &ConsumerChange) {
        match change {
            ConsumerChange::Epoch(epoch) => self.epoch = epoch.unwrap_or(self.epoch),
            ConsumerChange::PartitionMetadata { exists } => self.has_partition_metadata = *exists,
            ConsumerChange::Member(id, Some(about)) => self.set_subscription(id, about),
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
                    let gone = CurrentAssignment {
                        epoch: -1,
                        previous_epoch: -1,
                        ..CurrentAssignment::default()
                    };
                    self.set_current_assignment(id, Arc::new(gone));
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

    fn set_subscription(&mut self, id: &MemberId, about: &Arc<MemberSubscription>) {
        let member = self.members.entry(id.clone()).or_default();
        let before = std::mem::replace(&mut member.subscription, about.clone());
        if let Some(instance) = &before.instance_id {
            self.static_members.remove(instance);
        }
        if let Some(instance) = &about.instance_id {
            self.static_members.insert(instance.clone(), id.clone());
        }
        self.remove_regex_subscriber(&before.regex);
        if !about.regex.is_empty() {
            *self.regex_subscribers.entry(about.regex.clone()).or_default() += 1;
        }
    }

    /// One member less subscribes by `regex`.
    fn remove_regex_subscriber(&mut self, regex: &Arc<str>) {
        match self.regex_subscribers.get_mut(regex) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.regex_subscribers.remove(regex)),
        }
    }

    fn set_current_assignment(&mut self, id: &MemberId, current: Arc<CurrentAssignment>) {
        let member = self.members.entry(id.clone()).or_default();
        let before = std::mem::replace(&mut member.current, current.clone());
        self.release_partitions(&before);
        for (topic, partitions) in current.assigned.iter().chain(&current.revoking) {
            for partition in partitions.keys() {
                self.partition_epochs.insert((*topic, *partition), current.epoch);
            }
        }
    }

    /// Forgets what `member` has, unless somebody has got it meanwhile.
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
        // Who replaced it may carry its instance id by now.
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

    /// Whether a member has the partition or is yet to give it back.
    pub fn has_owner(&self, topic: TopicId, partition: i32) -> bool {
        self.partition_epochs.contains_key(&(topic, partition))
    }

    /// Kafka's name of the group's state.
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

    /// Topics of all members, those that their regular expressions stand for included.
    pub fn subscribed_topics(&self) -> BTreeSet<TopicName> {
        let named = self.members.values().flat_map(|member| &member.subscription.topics);
        let matched = self.regexes.values().flat_map(|resolved| &resolved.topics);
        named.chain(matched).cloned().collect()
    }

    pub fn is_subscribed(&self, topic: &str) -> bool {
        self.members.values().any(|member| member.subscription.topics.contains(topic))
            || self.regexes.values().any(|resolved| resolved.topics.contains(topic))
    }

    /// The topics of one member.
    pub fn member_topics(&self, about: &MemberSubscription) -> BTreeSet<TopicName> {
        let resolved = self.regexes.get(&about.regex);
        let matched = resolved.into_iter().flat_map(|resolved| &resolved.topics);
        about.topics.iter().chain(matched).cloned().collect()
    }

    /// How many members subscribe by `regex`.
    pub fn regex_subscriber_count(&self, regex: &str) -> usize {
        self.regex_subscribers.get(regex).copied().unwrap_or(0)
    }

    /// The regular expressions that members subscribe by.
    pub fn subscribed_regexes(&self) -> impl ExactSizeIterator<Item = &Arc<str>> {
        self.regex_subscribers.keys()
    }

    /// The assignor that most members ask for, if any asks for one.
    pub fn preferred_assignor(&self) -> Option<&Arc<str>> {
        let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for assignor in
            self.members.values().filter_map(|member| member.subscription.assignor.as_ref())
        {
            *votes.entry(assignor).or_default() += 1;
        }
        votes.into_iter().max_by_key(|(_, count)| *count).map(|(name, _)| name)
    }

    /// What a member is to have.
    pub fn target_assignment(&self, id: &MemberId) -> Arc<Assignment> {
        self.targets.get(id).cloned().unwrap_or_default()
    }

    /// How many members speak the classic protocol.
    pub fn classic_member_count(&self) -> usize {
        self.members.values().filter(|member| member.subscription.classic.is_some()).count()
    }
}

//! The replicated state of a share group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::record::ShareChange;
use crate::group::membership::{Group, GroupDraft, GroupKind, MemberMetadata};
use crate::group::record::GroupRecord;
use crate::group::state::GroupMachine;
use crate::group::types::{GroupId, OffsetCommitTopic};
use ottla_base::common::{TopicId, TopicName};
use ottla_config::GroupType;
use ottla_metadata::TopicImage;

pub type ShareGroup = Group<Share>;
pub type ShareDraft = GroupDraft<Share>;

/// The subscription and client details that a member has sent.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ShareSubscription {
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: Arc<BTreeSet<TopicName>>,
}

impl MemberMetadata for ShareSubscription {}

/// The partitions of one topic for which the share coordinator has, or is to have, a state. A topic
/// without any is one whose state is being deleted.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StateTopic {
    pub name: TopicName,
    pub initializing: BTreeSet<i32>,
    pub initialized: BTreeSet<i32>,
}

pub type StateTopics = BTreeMap<TopicId, StateTopic>;

impl StateTopic {
    pub fn is_deleting(&self) -> bool {
        self.initializing.is_empty() && self.initialized.is_empty()
    }

    pub fn start_deletion(&mut self) {
        self.initializing.clear();
        self.initialized.clear();
    }
}

/// Marks a partition as initializing, unless it is initialized.
pub fn add_partition(topics: &mut StateTopics, topic: &TopicImage, partition: i32) {
    let entry = topics.entry(topic.id).or_default();
    if !entry.initialized.contains(&partition) {
        entry.name = topic.name.clone();
        entry.initializing.insert(partition);
    }
}

/// What a share group has beyond its membership.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Share {
    /// `None` until the group has had a topic.
    pub topics: Option<Arc<StateTopics>>,
}

impl GroupMachine {
    /// A share group never expires, and has no committed offsets.
    pub fn is_share_group(&self, id: &str) -> bool {
        self.group::<Share>(id).is_some()
    }
}

impl ShareGroup {
    pub fn state_topics(&self) -> &StateTopics {
        static NO_TOPICS: StateTopics = StateTopics::new();
        self.details.topics.as_deref().unwrap_or(&NO_TOPICS)
    }
}

impl GroupKind for Share {
    const TYPE: GroupType = GroupType::Share;
    type Key = TopicId;
    type Metadata = ShareSubscription;
    type EpochDetails = ();
    type Change = Option<Arc<StateTopics>>;

    fn to_record(group_id: GroupId, change: ShareChange) -> GroupRecord {
        GroupRecord::Share { group_id, change }
    }

    fn apply(&mut self, change: &Self::Change) {
        self.topics = change.clone();
    }

    fn is_tombstone(change: &Self::Change) -> bool {
        change.is_none()
    }

    fn tombstones(&self) -> Vec<Self::Change> {
        vec![None]
    }

    fn topics(group: &ShareGroup) -> BTreeSet<TopicName> {
        let mut lists = Vec::from_iter(group.members.values().map(|it| &it.metadata.topics));
        lists.dedup();
        lists.into_iter().flat_map(|names| names.iter().cloned()).collect()
    }

    fn is_subscribed(group: &ShareGroup, topic: &str) -> bool {
        group.members.values().any(|member| member.metadata.topics.contains(topic))
    }

    fn commit_key(_: &ShareGroup, _: &OffsetCommitTopic) -> Option<TopicId> {
        None
    }

    fn state(group: &ShareGroup) -> &'static str {
        if group.members.is_empty() { "Empty" } else { "Stable" }
    }
}

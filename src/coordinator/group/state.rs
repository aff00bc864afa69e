//! The replicated state of one partition of `__consumer_offsets`: what its records say.

use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};

use super::consumer::{ConsumerChange, ConsumerGroup};
use super::error::RetriableGroupError;
use super::other::UnsupportedGroup;
use super::record::GroupRecord;
use super::types::{
    ClassicGroupState, FetchedOffset, FetchedTopicOffsets, GroupId, InstanceId, MemberId,
    OffsetFetchTopic,
};
use crate::common::{NO_OFFSET, Offset, ProducerId, TopicId, TopicName};
use crate::machine::{EntryKind, Position, ReplayEntry};
use crate::protocol::records::group::UnsupportedGroupRecord;

/// The groups of one partition of `__consumer_offsets`, as far as they are durable: offsets, and
/// each group's last finished generation. A rebalance under way is soft, as in Kafka.
#[derive(Debug, Clone, Default)]
pub struct GroupMachine {
    groups: OrdMap<GroupId, StoredGroup>,
    offsets: OrdMap<OffsetKey, Arc<StoredOffset>>,
    /// Offsets committed in transactions that are not finished, by producer.
    pending_offsets: OrdMap<(ProducerId, OffsetKey), Arc<StoredOffset>>,
    /// The keys of `pending` by offset.
    pending_by_key: OrdSet<(OffsetKey, ProducerId)>,
}

/// A group by its kind.
#[derive(Debug, Clone)]
pub enum StoredGroup {
    Classic(Arc<GroupMetadata>),
    Consumer(Arc<ConsumerGroup>),
    Unsupported(UnsupportedGroup),
}

/// A classic group's last record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GroupMetadata {
    /// `None`: a group that only keeps offsets (a "simple" one), or has never had a member.
    pub protocol_type: Option<Arc<str>>,
    pub generation_id: i32,
    pub protocol_name: Option<Arc<str>>,
    pub leader: Option<MemberId>,
    /// When the state was entered that led to this record; `None` where it is not known.
    pub state_timestamp_ms: Option<i64>,
    pub members: Vec<MemberMetadata>,
}

/// A member in a group's last record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberMetadata {
    pub member_id: MemberId,
    pub group_instance_id: Option<InstanceId>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// Metadata of the chosen protocol.
    pub subscription: Bytes,
    pub assignment: Bytes,
}

/// Names one committed offset.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetKey {
    pub group_id: GroupId,
    pub topic: TopicName,
    pub partition: i32,
}

/// One committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    pub offset: Offset,
    /// -1: unknown.
    pub leader_epoch: i32,
    pub metadata: Arc<str>,
    pub commit_timestamp_ms: i64,
    /// Given by the client in versions 2 to 4 of OffsetCommit.
    pub expire_timestamp_ms: Option<i64>,
    /// Of the topic at the time of the commit; zero in records of Kafka before 4.4, and where a
    /// transaction commits.
    pub topic_id: TopicId,
}

/// A committed offset and where its record stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredOffset {
    pub value: CommittedOffset,
    position: Position,
}

impl GroupMachine {
    pub(super) fn apply(&mut self, entry: ReplayEntry<&GroupRecord>, at: Position) {
        match (entry.kind, entry.record) {
            (EntryKind::Marker { producer_id, commit, .. }, _) => {
                self.complete_transaction(producer_id, commit)
            }
            (_, None) => {}
            (_, Some(GroupRecord::Group { group_id, value })) => match value {
                Some(metadata) => {
                    self.groups.insert(group_id.clone(), StoredGroup::Classic(metadata.clone()));
                }
                None if self.classic_metadata(group_id).is_some() => {
                    self.groups.remove(group_id);
                }
                None => {}
            },
            (_, Some(GroupRecord::Consumer { group_id, change })) => {
                self.apply_consumer_change(group_id, change);
            }
            (_, Some(GroupRecord::Unsupported(record))) => self.apply_unsupported(record),
            (_, Some(GroupRecord::Offset { key, value: None })) => self.remove_offset(key),
            (kind, Some(GroupRecord::Offset { key, value: Some(value) })) => {
                // A commit makes its group: an empty one, without a protocol.
                if !self.groups.contains_key(&key.group_id) {
                    self.groups.insert(key.group_id.clone(), StoredGroup::Classic(Arc::default()));
                }
                let committed = Arc::new(StoredOffset { value: value.clone(), position: at });
                if let EntryKind::Transactional { producer_id, .. } = kind {
                    self.pending_offsets.insert((producer_id, key.clone()), committed);
                    self.pending_by_key.insert((key.clone(), producer_id));
                } else {
                    self.put_offset(key, committed);
                }
            }
        }
    }

    /// A consumer group is there from its first record that is no tombstone on, in the place of a
    /// classic one that only kept offsets, and until its epoch is removed.
    fn apply_consumer_change(&mut self, group_id: &GroupId, change: &ConsumerChange) {
        if let Some(StoredGroup::Consumer(group)) = self.groups.get_mut(group_id) {
            if matches!(change, ConsumerChange::Epoch(None)) {
                self.groups.remove(group_id);
            } else {
                Arc::make_mut(group).apply(change);
            }
        } else if !change.is_tombstone() {
            let mut group = ConsumerGroup::default();
            group.apply(change);
            self.groups.insert(group_id.clone(), StoredGroup::Consumer(Arc::new(group)));
        }
    }

    /// Takes the place of a classic group that only kept offsets.
    fn apply_unsupported(&mut self, record: &UnsupportedGroupRecord) {
        let mut group = match self.groups.get(&record.group_id) {
            Some(StoredGroup::Unsupported(group)) => group.clone(),
            _ if record.value.is_none() => return,
            _ => UnsupportedGroup::new(record.kind),
        };
        if group.apply(record) {
            self.groups.insert(record.group_id.clone(), StoredGroup::Unsupported(group));
        } else {
            self.groups.remove(&record.group_id);
        }
    }

    /// A transaction is over: its offsets count, or are dropped.
    fn complete_transaction(&mut self, producer_id: ProducerId, commit: bool) {
        let first = (producer_id, OffsetKey::min_for_group("".into()));
        let ended: Vec<_> = self
            .pending_offsets
            .range(first..)
            .take_while(|((producer, _), _)| *producer == producer_id)
            .map(|((_, key), committed)| (key.clone(), committed.clone()))
            .collect();
        for (key, committed) in ended {
            self.pending_by_key.remove(&(key.clone(), producer_id));
            self.pending_offsets.remove(&(producer_id, key.clone()));
            // A plain commit that came later stays; the log may have lost one in between to
            // compaction, so only the records' places tell.
            let is_newer =
                self.offsets.get(&key).is_none_or(|old| old.position < committed.position);
            if commit && is_newer {
                self.put_offset(&key, committed);
            }
        }
    }

    /// A new key shares its names with its neighbour. Each record of the log brings copies of its
    /// own, with which offsets would take more memory after a restart than before it.
    fn put_offset(&mut self, key: &OffsetKey, committed: Arc<StoredOffset>) {
        if let Some(old) = self.offsets.get_mut(key) {
            *old = committed;
            return;
        }
        let neighbours = [self.offsets.get_prev(key), self.offsets.get_next(key)];
        let names = neighbours
            .into_iter()
            .flatten()
            .map(|(other, _)| other)
            .find(|other| other.group_id == key.group_id && other.topic == key.topic);
        let key = OffsetKey { partition: key.partition, ..names.unwrap_or(key).clone() };
        self.offsets.insert(key, committed);
    }

    fn remove_offset(&mut self, key: &OffsetKey) {
        self.offsets.remove(key);
        let producers: Vec<_> = self.pending_producers(key).collect();
        for producer_id in producers {
            self.pending_by_key.remove(&(key.clone(), producer_id));
            self.pending_offsets.remove(&(producer_id, key.clone()));
        }
    }

    fn pending_producers(&self, key: &OffsetKey) -> impl Iterator<Item = ProducerId> {
        let range = (key.clone(), ProducerId(i64::MIN))..=(key.clone(), ProducerId(i64::MAX));
        self.pending_by_key.range(range).map(|(_, producer)| *producer)
    }

    pub fn has_group(&self, group_id: &str) -> bool {
        self.groups.contains_key(group_id)
    }

    pub fn classic_metadata(&self, group_id: &str) -> Option<&Arc<GroupMetadata>> {
        match self.groups.get(group_id)? {
            StoredGroup::Classic(metadata) => Some(metadata),
            StoredGroup::Consumer(_) | StoredGroup::Unsupported(_) => None,
        }
    }

    pub fn consumer_group(&self, group_id: &str) -> Option<&Arc<ConsumerGroup>> {
        match self.groups.get(group_id)? {
            StoredGroup::Consumer(group) => Some(group),
            StoredGroup::Classic(_) | StoredGroup::Unsupported(_) => None,
        }
    }

    /// A group that is kept, but not served.
    pub fn unsupported_group(&self, group_id: &str) -> Option<&UnsupportedGroup> {
        match self.groups.get(group_id)? {
            StoredGroup::Unsupported(group) => Some(group),
            StoredGroup::Classic(_) | StoredGroup::Consumer(_) => None,
        }
    }

    /// Groups in order of their ids, from `first` on.
    pub fn groups_from(&self, first: GroupId) -> impl Iterator<Item = (&GroupId, &StoredGroup)> {
        self.groups.range(first..)
    }

    pub fn committed_offset(&self, key: &OffsetKey) -> Option<&CommittedOffset> {
        self.offsets.get(key).map(|committed| &committed.value)
    }

    /// Whether a transaction that is not finished commits this offset.
    pub fn is_pending(&self, key: &OffsetKey) -> bool {
        self.pending_producers(key).next().is_some()
    }

    /// All offsets of a group, in order of topic and partition.
    pub fn group_offsets(
        &self,
        group_id: &GroupId,
    ) -> impl Iterator<Item = (&OffsetKey, &CommittedOffset)> {
        let range = self.offsets.range(OffsetKey::range_from_group(group_id));
        range
            .take_while(|(key, _)| key.group_id == *group_id)
            .map(|(key, committed)| (key, &committed.value))
    }

    /// Offsets of a group that unfinished transactions commit; one may come more than once.
    pub fn pending_offset_keys(&self, group_id: &GroupId) -> impl Iterator<Item = &OffsetKey> {
        let first = (OffsetKey::min_for_group(group_id.clone()), ProducerId(i64::MIN));
        let range = self.pending_by_key.range(first..).map(|(key, _)| key);
        range.take_while(|key| key.group_id == *group_id)
    }

    /// Every key with a committed or pending offset; one that has both comes twice.
    pub fn all_offset_keys(&self) -> impl Iterator<Item = &OffsetKey> {
        self.offsets.keys().chain(self.pending_by_key.iter().map(|(key, _)| key))
    }

    /// Offsets asked for, one entry each, in the order asked for; `topics: None` asks for all.
    /// - `require_stable`: where a transaction is open the entry fails with [`NotNow::UnstableOffset`].
    pub fn fetch_offsets(
        &self,
        group_id: &GroupId,
        topics: Option<&[OffsetFetchTopic]>,
        require_stable: bool,
    ) -> Vec<FetchedTopicOffsets> {
        // Offsets of a group that is gone may linger in the log; nobody sees them.
        let exists = self.groups.contains_key(group_id);
        let Some(topics) = topics else {
            return if exists {
                self.fetch_all_offsets(group_id, require_stable)
            } else {
                Vec::new()
            };
        };
        let fetch = |topic: &OffsetFetchTopic| FetchedTopicOffsets {
            id: topic.id,
            name: topic.name.clone(),
            partitions: topic
                .partitions
                .iter()
                .map(|partition| {
                    let key = OffsetKey::new(group_id.clone(), topic.name.clone(), *partition);
                    if require_stable && exists && self.is_pending(&key) {
                        return FetchedOffset::unstable(*partition);
                    }
                    let committed = self
                        .committed_offset(&key)
                        .filter(|c| exists && c.matches_topic_id(topic.id));
                    FetchedOffset::new(*partition, committed)
                })
                .collect(),
        };
        topics.iter().map(fetch).collect()
    }

    fn fetch_all_offsets(
        &self,
        group_id: &GroupId,
        require_stable: bool,
    ) -> Vec<FetchedTopicOffsets> {
        let mut topics: Vec<FetchedTopicOffsets> = Vec::new();
        for (key, committed) in self.group_offsets(group_id) {
            let partition = if require_stable && self.is_pending(key) {
                FetchedOffset::unstable(key.partition)
            } else {
                FetchedOffset::new(key.partition, Some(committed))
            };
            match topics.last_mut() {
                Some(topic) if topic.name == key.topic => topic.partitions.push(partition),
                _ => topics.push(FetchedTopicOffsets {
                    id: TopicId::NONE,
                    name: key.topic.clone(),
                    partitions: vec![partition],
                }),
            }
        }
        topics
    }

    #[cfg(test)]
    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    pub fn offset_count(&self) -> usize {
        self.offsets.len()
    }
}

impl GroupMetadata {
    /// The state that a group is in when all that is known of it is its last record.
    pub fn state(&self) -> ClassicGroupState {
        if self.members.is_empty() { ClassicGroupState::Empty } else { ClassicGroupState::Stable }
    }
}

impl OffsetKey {
    pub fn new(group_id: GroupId, topic: TopicName, partition: i32) -> Self {
        Self { group_id, topic, partition }
    }

    fn min_for_group(group_id: GroupId) -> Self {
        Self::new(group_id, "".into(), i32::MIN)
    }

    fn range_from_group(group_id: &GroupId) -> std::ops::RangeFrom<Self> {
        Self::min_for_group(group_id.clone())..
    }
}

impl CommittedOffset {
    /// Whether it was committed for the topic with this id, as far as both are known.
    fn matches_topic_id(&self, topic_id: TopicId) -> bool {
        self.topic_id == topic_id || self.topic_id == TopicId::NONE || topic_id == TopicId::NONE
    }
}

impl FetchedOffset {
    pub(super) fn new(partition: i32, committed: Option<&CommittedOffset>) -> Self {
        let (offset, leader_epoch, metadata) = match committed {
            Some(c) => (c.offset, c.leader_epoch, c.metadata.clone()),
            None => (NO_OFFSET, -1, "".into()),
        };
        Self { partition, offset, leader_epoch, metadata, result: Ok(()) }
    }

    fn unstable(partition: i32) -> Self {
        Self {
            result: Err(RetriableGroupError::UnstableOffset.into()),
            ..Self::new(partition, None)
        }
    }
}

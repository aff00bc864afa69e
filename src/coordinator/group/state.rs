//! The replicated state of one partition of `__consumer_offsets`, and how records change it.

use std::any::Any;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use super::consumer::ConsumerGroup;
use super::error::RetriableGroupError;
use super::membership::{AnyGroup, Group, GroupChange, GroupKind};
use super::record::GroupRecord;
use super::types::{
    ClassicGroupState, FetchedOffset, FetchedTopicOffsets, GroupId, MemberId, OffsetFetchTopic,
};
use ottla_base::common::{NO_OFFSET, Offset, ProducerId, TopicId, TopicName};
use ottla_base::machine::{EntryKind, Position, ReplayEntry};
use ottla_protocol::records::group::MemberMetadata;

/// The durable state of one shard: committed offsets, modern groups, and the last completed
/// generation of each classic group. A classic rebalance in progress is soft state, as in Kafka.
#[derive(Debug, Clone, Default)]
pub struct GroupMachine {
    groups: OrdMap<GroupId, StoredGroup>,
    offsets: OrdMap<OffsetKey, Arc<StoredOffset>>,
    /// Offsets committed in open transactions, ordered by producer.
    pending_offsets: OrdMap<(ProducerId, OffsetKey), Arc<StoredOffset>>,
    /// The keys of `pending_offsets`, ordered by offset key.
    pending_by_key: OrdSet<(OffsetKey, ProducerId)>,
}

/// The replicated state of a group of any type.
#[derive(Debug, Clone)]
pub enum StoredGroup {
    Classic(Arc<GroupMetadata>),
    /// A consumer, share or streams group.
    Modern(Arc<dyn AnyGroup>),
}

/// The latest record of a classic group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GroupMetadata {
    /// `None` for a "simple" group, which only stores offsets, and before the first member joins.
    pub protocol_type: Option<Arc<str>>,
    pub generation_id: i32,
    pub protocol_name: Option<Arc<str>>,
    pub leader: Option<MemberId>,
    /// When the group entered the state in which this record was written, if known.
    pub state_timestamp_ms: Option<i64>,
    pub members: Vec<MemberMetadata>,
}

/// Identifies a committed offset.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetKey {
    pub group_id: GroupId,
    pub topic: TopicName,
    pub partition: i32,
}

/// The value of an offset commit record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    pub offset: Offset,
    /// The leader epoch, or -1 if unknown.
    pub leader_epoch: i32,
    pub metadata: Arc<str>,
    pub commit_timestamp_ms: i64,
    /// Set if the client sent a retention time (OffsetCommit v2 to v4).
    pub expire_timestamp_ms: Option<i64>,
    /// The topic's id at the time of the commit. It is zero in records that carry none, such as
    /// those of Kafka before 4.4.
    pub topic_id: TopicId,
}

/// A committed offset with the position of its record in the journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredOffset {
    pub value: CommittedOffset,
    position: Position,
}

impl GroupMachine {
    /// Replays one journal entry. This is the only way in which the replicated state changes.
    pub(super) fn apply(&mut self, entry: ReplayEntry<&GroupRecord>, position: Position) {
        match (entry.kind, entry.record) {
            (EntryKind::Marker { producer_id, commit, .. }, _) => {
                self.complete_transaction(producer_id, commit);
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
                self.apply_change(group_id, change);
            }
            (_, Some(GroupRecord::Share { group_id, change })) => {
                self.apply_change(group_id, change);
            }
            (_, Some(GroupRecord::Streams { group_id, change })) => {
                self.apply_change(group_id, change);
            }
            (_, Some(GroupRecord::Offset { key, value: None })) => self.remove_offset(key),
            (kind, Some(GroupRecord::Offset { key, value: Some(value) })) => {
                // A commit implicitly creates an empty classic group without a protocol type.
                if !self.groups.contains_key(&key.group_id) {
                    self.groups.insert(key.group_id.clone(), StoredGroup::Classic(Arc::default()));
                }
                let committed = Arc::new(StoredOffset { value: value.clone(), position });
                if let EntryKind::Transactional { producer_id, .. } = kind {
                    self.pending_offsets.insert((producer_id, key.clone()), committed);
                    self.pending_by_key.insert((key.clone(), producer_id));
                } else {
                    self.put_offset(key, committed);
                }
            }
        }
    }

    /// A group is created by its first record other than a tombstone, replacing any offsets-only
    /// classic group. The tombstone of its epoch deletes it.
    fn apply_change<K: GroupKind>(&mut self, group_id: &GroupId, change: &GroupChange<K>) {
        if change.is_tombstone() && self.group::<K>(group_id).is_none() {
            return;
        }
        if matches!(change, GroupChange::Epoch(None)) {
            self.groups.remove(group_id);
        } else if let Some(StoredGroup::Modern(stored)) = self.groups.get_mut(group_id)
            && let Some(unshared) = Arc::get_mut(stored)
            && let Some(group) = (unshared as &mut dyn Any).downcast_mut::<Group<K>>()
        {
            group.apply(change);
        } else {
            let mut group = self.group::<K>(group_id).cloned().unwrap_or_default();
            group.apply(change);
            self.groups.insert(group_id.clone(), StoredGroup::Modern(Arc::new(group)));
        }
    }

    /// Publishes the producer's pending offsets on commit, or discards them on abort.
    fn complete_transaction(&mut self, producer_id: ProducerId, commit: bool) {
        let first = (producer_id, OffsetKey::min_for_group("".into()));
        let pending: Vec<_> = self
            .pending_offsets
            .range(first..)
            .take_while(|((producer, _), _)| *producer == producer_id)
            .map(|((_, key), committed)| (key.clone(), committed.clone()))
            .collect();
        for (key, committed) in pending {
            self.pending_by_key.remove(&(key.clone(), producer_id));
            self.pending_offsets.remove(&(producer_id, key.clone()));
            // A later non-transactional commit wins. Compaction may have removed records in
            // between, so only the positions in the journal give the order.
            let is_newer =
                self.offsets.get(&key).is_none_or(|old| old.position < committed.position);
            if commit && is_newer {
                self.put_offset(&key, committed);
            }
        }
    }

    /// Stores an offset. A new key shares its strings with a neighbouring key: every decoded record
    /// has its own copies, so offsets would otherwise use more memory after a restart.
    fn put_offset(&mut self, key: &OffsetKey, committed: Arc<StoredOffset>) {
        if let Some(old) = self.offsets.get_mut(key) {
            *old = committed;
            return;
        }
        let neighbours = [self.offsets.get_prev(key), self.offsets.get_next(key)];
        let same_topic = neighbours
            .into_iter()
            .flatten()
            .map(|(other, _)| other)
            .find(|other| other.group_id == key.group_id && other.topic == key.topic);
        let key = OffsetKey { partition: key.partition, ..same_topic.unwrap_or(key).clone() };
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
            StoredGroup::Modern(_) => None,
        }
    }

    /// The consumer, share or streams group with this id.
    pub fn modern_group(&self, group_id: &str) -> Option<&dyn AnyGroup> {
        match self.groups.get(group_id)? {
            StoredGroup::Modern(group) => Some(&**group),
            StoredGroup::Classic(_) => None,
        }
    }

    /// The group with this id, if it is of the kind `K`.
    pub fn group<K: GroupKind>(&self, group_id: &str) -> Option<&Group<K>> {
        (self.modern_group(group_id)? as &dyn Any).downcast_ref()
    }

    pub fn consumer_group(&self, group_id: &str) -> Option<&ConsumerGroup> {
        self.group(group_id)
    }

    /// Iterates over the groups in id order, starting at `first`.
    pub fn groups_from(&self, first: GroupId) -> impl Iterator<Item = (&GroupId, &StoredGroup)> {
        self.groups.range(first..)
    }

    pub fn committed_offset(&self, key: &OffsetKey) -> Option<&CommittedOffset> {
        self.offsets.get(key).map(|committed| &committed.value)
    }

    /// Whether an open transaction has a pending commit for `key`.
    pub fn is_pending(&self, key: &OffsetKey) -> bool {
        self.pending_producers(key).next().is_some()
    }

    /// The committed offsets of a group, ordered by topic and partition.
    pub fn group_offsets(
        &self,
        group_id: &GroupId,
    ) -> impl Iterator<Item = (&OffsetKey, &CommittedOffset)> {
        let range = self.offsets.range(OffsetKey::min_for_group(group_id.clone())..);
        range
            .take_while(|(key, _)| key.group_id == *group_id)
            .map(|(key, committed)| (key, &committed.value))
    }

    /// The keys of a group's pending offsets. A key appears once for each open transaction.
    pub fn pending_offset_keys(&self, group_id: &GroupId) -> impl Iterator<Item = &OffsetKey> {
        let first = (OffsetKey::min_for_group(group_id.clone()), ProducerId(i64::MIN));
        let range = self.pending_by_key.range(first..).map(|(key, _)| key);
        range.take_while(|key| key.group_id == *group_id)
    }

    /// The keys of all committed and pending offsets, possibly with duplicates.
    pub fn all_offset_keys(&self) -> impl Iterator<Item = &OffsetKey> {
        self.offsets.keys().chain(self.pending_by_key.iter().map(|(key, _)| key))
    }

    /// Returns the offsets of `topics` in request order, or all offsets of the group for `None`.
    /// With `require_stable`, a partition with a pending transactional commit fails with
    /// [`RetriableGroupError::UnstableOffset`].
    pub fn fetch_offsets(
        &self,
        group_id: &GroupId,
        topics: Option<&[OffsetFetchTopic]>,
        require_stable: bool,
    ) -> Vec<FetchedTopicOffsets> {
        // Offsets of a deleted group may linger in the log and must stay hidden.
        let exists = self.groups.contains_key(group_id);
        let Some(topics) = topics else {
            return if exists {
                self.fetch_all_offsets(group_id, require_stable)
            } else {
                Vec::new()
            };
        };
        let fetch = |topic: &OffsetFetchTopic| {
            let name = topic.name.clone();
            let partitions = topic.partitions.iter().map(|&partition| {
                let key = OffsetKey::new(group_id.clone(), name.clone(), partition);
                if require_stable && exists && self.is_pending(&key) {
                    return FetchedOffset::unstable(partition);
                }
                let committed = self.committed_offset(&key).filter(|_| exists);
                FetchedOffset::new(partition, committed.filter(|it| it.matches_topic_id(topic.id)))
            });
            FetchedTopicOffsets { id: topic.id, partitions: partitions.collect(), name }
        };
        topics.iter().map(fetch).collect()
    }

    /// Hides the offsets that were committed for an earlier topic of the same name, from which a
    /// consumer would skip records. They are left over if the group had no coordinator when that
    /// topic was deleted. A listing omits them, and otherwise they count as not committed.
    pub fn hide_offsets_of_predecessor(
        &self,
        group_id: &GroupId,
        topic: &mut FetchedTopicOffsets,
        current_id: TopicId,
        is_listing: bool,
    ) {
        topic.partitions.retain_mut(|fetched| {
            let key = OffsetKey::new(group_id.clone(), topic.name.clone(), fetched.partition);
            let is_stale = fetched.result.is_ok()
                && self.committed_offset(&key).is_some_and(|it| !it.matches_topic_id(current_id));
            if is_stale {
                *fetched = FetchedOffset::new(fetched.partition, None);
            }
            !(is_stale && is_listing)
        });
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
    /// The state of a group that is restored from this record.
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
}

impl CommittedOffset {
    /// Whether the offset was committed for `topic_id`. An unknown id on either side matches.
    pub(super) fn matches_topic_id(&self, topic_id: TopicId) -> bool {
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

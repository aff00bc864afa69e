//! Lock-free lookup of topics and local replicas.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::topic::{Topic, TopicRef};
use crate::partition::Partition;
use ottla_base::common::{LocalArc, ShardedArc, TopicId, TopicName};
use ottla_base::env::Random;
use ottla_config::TopicConfig;

type TopicsByKey<K> = imbl::GenericHashMap<
    K,
    Arc<ShardedArc<Topic>>,
    ahash::RandomState,
    imbl::shared_ptr::DefaultSharedPtr,
>;

/// One version of the table. The maps are persistent, so it is cheap to clone and modify.
#[derive(Clone)]
pub(super) struct TopicTableSnapshot {
    by_name: TopicsByKey<TopicName>,
    by_id: TopicsByKey<TopicId>,
}

impl TopicTableSnapshot {
    pub fn get(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.by_id.get(&id).map(|topic| &***topic)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.by_id.values().map(|topic| &***topic)
    }

    pub fn insert(&mut self, topic: Arc<Topic>) {
        let topic = Arc::new(ShardedArc::new(topic));
        self.by_name.insert(topic.name.clone(), topic.clone());
        self.by_id.insert(topic.id, topic);
    }

    pub fn remove(&mut self, id: TopicId) -> Option<Arc<Topic>> {
        let topic = self.by_id.remove(&id)?;
        // The name may already belong to a newer topic.
        if self.by_name.get(&topic.name).is_some_and(|current| current.id == id) {
            self.by_name.remove(&topic.name);
        }
        Some(Arc::clone(&**topic))
    }
}

/// All topics of the cluster, by name and by id, and the broker's default topic config.
pub struct TopicTable {
    current: ArcSwap<TopicTableSnapshot>,
    defaults: ArcSwap<TopicConfig>,
}

impl TopicTable {
    pub(crate) fn new(random: &Random, defaults: TopicConfig) -> Self {
        let seed = || random.next_u64();
        let hasher = ahash::RandomState::with_seeds(seed(), seed(), seed(), seed());
        let empty = TopicTableSnapshot {
            by_name: TopicsByKey::with_hasher(hasher.clone()),
            by_id: TopicsByKey::with_hasher(hasher),
        };
        Self { current: ArcSwap::from_pointee(empty), defaults: ArcSwap::from_pointee(defaults) }
    }

    pub fn by_name(&self, name: &str) -> Option<LocalArc<Topic>> {
        self.current.load().by_name.get(name).map(|topic| topic.local())
    }

    pub fn by_id(&self, id: TopicId) -> Option<LocalArc<Topic>> {
        self.current.load().by_id.get(&id).map(|topic| topic.local())
    }

    /// Resolves a topic name from a request. An unknown name is retained for the response.
    pub fn resolve_name(&self, name: &str) -> TopicRef {
        self.by_name(name).map_or_else(|| TopicRef::Name(name.into()), TopicRef::Known)
    }

    /// Resolves a topic id from a request. An unknown id is retained for the response.
    pub fn resolve_id(&self, id: TopicId) -> TopicRef {
        self.by_id(id).map_or(TopicRef::Id(id), TopicRef::Known)
    }

    /// Resolves `topic` again if it was unknown or has been deleted since.
    pub fn refresh(&self, topic: &mut TopicRef, by_id: bool) {
        *topic = match topic {
            // Topic ids are never reused, so a deleted id cannot resolve again.
            TopicRef::Known(known) if by_id || !known.is_deleted() => return,
            TopicRef::Known(deleted) => self.resolve_name(&deleted.name),
            TopicRef::Name(name) => self.by_name(name).map_or(topic.clone(), TopicRef::Known),
            TopicRef::Id(id) => self.resolve_id(*id),
        };
    }

    /// This broker's replica of a partition, if it has one.
    pub fn partition(&self, topic: &str, index: i32) -> Option<Arc<Partition>> {
        self.by_name(topic)?.replica(index).ok()
    }

    /// All replicas on this broker, in no particular order.
    pub fn local_partitions(&self) -> Vec<Arc<Partition>> {
        self.current.load().iter().flat_map(|topic| topic.local_partitions()).collect()
    }

    /// The replicas for work that must not wait for a slow disk. Use each before taking the next.
    pub fn responsive_partitions(&self) -> impl Iterator<Item = Arc<Partition>> + use<> {
        self.local_partitions().into_iter().filter(Partition::is_responsive)
    }

    pub(crate) fn partitions_in(
        &self,
        dir_index: usize,
    ) -> impl Iterator<Item = Arc<Partition>> + use<> {
        self.local_partitions().into_iter().filter(move |it| it.dir_index() == dir_index)
    }

    /// The config of a topic without overrides.
    pub(crate) fn defaults(&self) -> Arc<TopicConfig> {
        self.defaults.load_full()
    }

    pub(super) fn set_defaults(&self, defaults: TopicConfig) {
        self.defaults.store(Arc::new(defaults));
    }

    pub(super) fn snapshot(&self) -> TopicTableSnapshot {
        TopicTableSnapshot::clone(&self.current.load())
    }

    /// Makes `snapshot` visible to readers.
    pub(super) fn replace(&self, snapshot: TopicTableSnapshot) {
        self.current.store(Arc::new(snapshot));
    }
}

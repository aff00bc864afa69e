//! A coordinator's shards: one machine for each partition of its topic that has a replica on this
//! broker. A shard serves requests while this broker leads the partition.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;

use crate::hash::partition_for;
use ottla_base::common::{BrokerId, lock};
use ottla_base::machine::{Journal, Machine, NotReadyError, RequestHandler, Runtime, SubmitError};
use ottla_metadata::{Image, MetadataDelta};

/// Returns the journal for a partition of the coordinator's topic, if this broker has a replica.
pub type JournalProvider = Box<dyn Fn(i32) -> Option<Arc<dyn Journal>> + Send + Sync>;

/// Shards by partition index.
pub(super) type ShardMap<M> = BTreeMap<i32, Arc<Runtime<M>>>;

pub(super) struct Shards<M: Machine> {
    topic: &'static str,
    broker_id: BrokerId,
    journals: JournalProvider,
    by_partition: ArcSwap<ShardMap<M>>,
    /// Serializes updates of `by_partition`; readers do not take it.
    update_lock: Mutex<()>,
}

impl<M: Machine> Shards<M> {
    pub fn new(topic: &'static str, broker_id: BrokerId, journals: JournalProvider) -> Self {
        Self {
            topic,
            broker_id,
            journals,
            by_partition: ArcSwap::default(),
            update_lock: Mutex::default(),
        }
    }

    pub fn get(&self, partition: i32) -> Option<Arc<Runtime<M>>> {
        self.by_partition.load().get(&partition).cloned()
    }

    pub fn all(&self) -> Arc<ShardMap<M>> {
        self.by_partition.load_full()
    }

    /// Starts a shard for each replica added to this broker and stops the shards of removed
    /// replicas.
    pub fn apply_delta(
        &self,
        delta: &MetadataDelta,
        start: impl Fn(Arc<dyn Journal>) -> Runtime<M>,
    ) {
        let _guard = lock(&self.update_lock);
        let mut shards = ShardMap::clone(&self.by_partition.load());
        let mut is_changed = false;
        if delta.deleted_topics().any(|topic| *topic.name == *self.topic) {
            shards.values().for_each(|shard| shard.stop());
            shards.clear();
            is_changed = true;
        }
        for change in delta.changed_partitions().filter(|change| *change.topic.name == *self.topic)
        {
            let is_local = change.after.replicas.contains(&self.broker_id);
            match shards.get(&change.index) {
                None if is_local => {
                    let Some(journal) = (self.journals)(change.index) else { continue };
                    shards.insert(change.index, Arc::new(start(journal)));
                }
                Some(shard) if !is_local => {
                    shard.stop();
                    shards.remove(&change.index);
                }
                _ => continue,
            }
            is_changed = true;
        }
        if is_changed {
            self.by_partition.store(Arc::new(shards));
        }
    }

    /// Stops and removes all shards.
    pub fn stop(&self) {
        let _guard = lock(&self.update_lock);
        for shard in self.by_partition.swap(Arc::default()).values() {
            shard.stop();
        }
    }
}

/// Whether `image` has the election that made this broker the coordinator of `id` in `epoch`. A shard
/// may load just before that image is published. A topic that it knows and its image lacks is then
/// new, and not deleted.
pub(super) fn knows_leadership(image: &Image, topic: &str, id: &str, epoch: i32) -> bool {
    let topic = image.topic(topic);
    let shard = topic.and_then(|topic| topic.partition(partition_for(id, topic.partition_count())));
    shard.is_some_and(|shard| shard.leader_epoch.0 >= epoch)
}

/// Submits `request` once the shard has loaded. Returns `None` if another broker leads it.
pub(super) async fn submit_if_leading<M: RequestHandler<R>, R: Clone>(
    shard: &Runtime<M>,
    request: R,
) -> Result<Option<M::Response>, SubmitError> {
    let mut state = shard.state();
    loop {
        match shard.submit(request.clone()).await {
            Ok((response, _)) => return Ok(Some(response)),
            Err(SubmitError::NotReady(NotReadyError::NotLeader)) => return Ok(None),
            Err(SubmitError::Loading) => {}
            Err(error) => return Err(error),
        }
        state.changed().await.map_err(|_| SubmitError::Interrupted)?;
    }
}

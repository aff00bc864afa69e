//! A topic as this broker sees it: its config, its counters, and where its partitions are hosted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;

use crate::error::{ReplicaError, RetriableReplicaError};
use crate::log_dirs::to_log_config;
use crate::partition::{Partition, SharedLogConfig};
use ottla_base::common::{BrokerId, LeaderEpoch, LocalArc, ShardedCounter, TopicId, TopicName};
use ottla_base::telemetry::{Metrics, TopicCounter};
use ottla_config::TopicConfig;
use ottla_metadata::TopicImage;
use ottla_protocol::batch::CheckedBatch;

/// A topic in the metadata image. Requests read it without taking a lock.
pub struct Topic {
    pub name: TopicName,
    pub id: TopicId,
    /// See [`TopicImage::folder_id`].
    pub(crate) folder_id: TopicId,
    pub is_internal: bool,
    config: Arc<ArcSwap<TopicConfig>>,
    /// The part of `config` that the logs of all partitions share.
    pub(super) log_config: SharedLogConfig,
    pub(crate) counters: TopicCounters,
    slots: ArcSwap<Vec<PartitionSlot>>,
    is_deleted: AtomicBool,
}

/// Where one partition of a topic is hosted.
#[derive(Clone)]
pub(super) enum PartitionSlot {
    Local(Arc<Partition>),
    /// This broker has no replica of the partition.
    Remote {
        leader: Option<BrokerId>,
        epoch: LeaderEpoch,
    },
}

/// The counters that every request updates, cached to avoid a label lookup per request.
pub(crate) struct TopicCounters {
    pub messages_in: Arc<ShardedCounter>,
    pub bytes_in: Arc<ShardedCounter>,
    pub bytes_out: Arc<ShardedCounter>,
    pub produce_requests: Arc<ShardedCounter>,
    pub fetch_requests: Arc<ShardedCounter>,
}

impl TopicCounters {
    pub fn new(metrics: &Metrics, topic: &str) -> Self {
        Self {
            messages_in: metrics.messages_in.for_topic(topic),
            bytes_in: metrics.bytes_in.for_topic(topic),
            bytes_out: metrics.bytes_out.for_topic(topic),
            produce_requests: metrics.produce_requests.for_topic(topic),
            fetch_requests: metrics.fetch_requests.for_topic(topic),
        }
    }

    #[inline]
    pub fn count_append(&self, batch: &CheckedBatch, sent_bytes: usize) {
        self.messages_in.inc_by(batch.header.records_count as u64);
        self.bytes_in.inc_by(sent_bytes as u64);
    }
}

impl Topic {
    pub(super) fn new(image: &TopicImage, config: TopicConfig, counters: TopicCounters) -> Self {
        let is_internal = image.is_internal();
        let log_config = Arc::new(ArcSwap::from_pointee(to_log_config(&config)));
        let config = Arc::new(ArcSwap::from_pointee(config));
        Self {
            name: image.name.clone(),
            id: image.id,
            folder_id: image.folder_id,
            is_internal,
            config,
            log_config,
            counters,
            slots: ArcSwap::default(),
            is_deleted: AtomicBool::new(false),
        }
    }

    /// [`Self::replica`] for a request, which is also refused while the replica's disk is stalled.
    ///
    /// # Errors
    /// The same as [`Self::replica`].
    #[inline]
    pub fn partition(&self, index: i32) -> Result<Arc<Partition>, ReplicaError> {
        let partition = self.replica(index)?;
        partition.check_disk_for_read()?;
        Ok(partition)
    }

    /// Like [`Self::partition`], but during a stall it also returns one that may serve from memory.
    #[inline]
    pub(crate) fn partition_for_fetch(&self, index: i32) -> Result<Arc<Partition>, ReplicaError> {
        let partition = self.replica(index)?;
        match partition.check_disk_for_read() {
            Err(error) if !partition.may_serve_from_cache() => Err(error),
            _ => Ok(partition),
        }
    }

    /// The local replica of a partition, whether or not it is the leader.
    ///
    /// # Errors
    /// [`RetriableReplicaError::UnknownPartition`] if the partition does not exist, and
    /// [`RetriableReplicaError::NotLeader`] if this broker has no replica of it.
    #[inline]
    pub fn replica(&self, index: i32) -> Result<Arc<Partition>, ReplicaError> {
        let slots = self.slots.load();
        match usize::try_from(index).ok().and_then(|index| slots.get(index)) {
            Some(PartitionSlot::Local(partition)) => Ok(partition.clone()),
            Some(PartitionSlot::Remote { leader, epoch }) => {
                Err(RetriableReplicaError::NotLeader { leader: *leader, epoch: *epoch }.into())
            }
            None => Err(ReplicaError::unknown_partition()),
        }
    }

    pub fn config(&self) -> Arc<TopicConfig> {
        self.config.load_full()
    }

    /// Whether the topic was deleted. Recreating it under the same name yields a new `Topic`.
    pub fn is_deleted(&self) -> bool {
        self.is_deleted.load(Ordering::Acquire)
    }

    /// Increments a counter that most topics never need. The lookup creates the topic's
    /// series, so the series is removed again if the topic has been deleted in the meantime.
    #[cold]
    pub(crate) fn count_uncached(&self, counter: &TopicCounter, amount: u64) {
        counter.for_topic(&self.name).inc_by(amount);
        if self.is_deleted() {
            counter.remove(&self.name);
        }
    }

    pub(crate) fn mark_deleted(&self) {
        self.is_deleted.store(true, Ordering::Release);
    }

    /// The config cell that this topic shares with its partitions.
    pub(super) fn shared_config(&self) -> Arc<ArcSwap<TopicConfig>> {
        self.config.clone()
    }

    pub(super) fn set_config(&self, config: TopicConfig) {
        let log_config = to_log_config(&config);
        self.config.store(Arc::new(config));
        self.log_config.store(Arc::new(log_config));
    }

    pub(super) fn slots(&self) -> Arc<Vec<PartitionSlot>> {
        self.slots.load_full()
    }

    pub(super) fn set_slots(&self, slots: Vec<PartitionSlot>) {
        self.slots.store(Arc::new(slots));
    }

    pub(super) fn local_partitions(&self) -> Vec<Arc<Partition>> {
        let as_local = |slot: &PartitionSlot| match slot {
            PartitionSlot::Local(partition) => Some(partition.clone()),
            PartitionSlot::Remote { .. } => None,
        };
        self.slots.load().iter().filter_map(as_local).collect()
    }
}

impl std::fmt::Debug for Topic {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Topic").field("name", &self.name).field("id", &self.id).finish()
    }
}

/// A topic named in a request, which may not exist.
#[derive(Debug, Clone)]
pub enum TopicRef {
    Known(LocalArc<Topic>),
    /// No topic had this name at the last lookup.
    Name(TopicName),
    /// No topic had this id at the last lookup.
    Id(TopicId),
}

impl TopicRef {
    /// The topic's name, or the empty string for an unresolved id.
    pub fn name(&self) -> &str {
        match self {
            Self::Known(topic) => &topic.name,
            Self::Name(name) => name,
            Self::Id(_) => "",
        }
    }

    /// The topic's id, or [`TopicId::NONE`] for an unresolved name.
    pub fn id(&self) -> TopicId {
        match self {
            Self::Known(topic) => topic.id,
            Self::Name(_) => TopicId::NONE,
            Self::Id(id) => *id,
        }
    }

    #[inline]
    pub fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Known(a), Self::Known(b)) => Arc::ptr_eq(a, b),
            (Self::Name(a), Self::Name(b)) => a == b,
            (Self::Id(a), Self::Id(b)) => a == b,
            _ => false,
        }
    }
}

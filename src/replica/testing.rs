//! Test fixtures: a broker's replicas on simulated files, driven by hand-built metadata records.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use uuid::Uuid;

use super::cleaner::LogCleaner;
use super::error::{ReplicaClientError, ReplicaError, RetriableReplicaError};
use super::fetch::{FetchParams, FetchPartition};
use super::log_dirs::{DirectorySettings, Flusher};
use super::memory::ReplicaMemoryLimits;
use super::partition::{FetchReader, FollowerFetch, IsolationLevel, Partition};
use super::produce::{PartitionAppend, PartitionAppendResult, ProduceParams};
use super::remote::{RemoteStorage, RemoteStorageParams};
use super::replicas::{Replicas, ReplicasConfig};
use ottla_base::common::{
    BrokerId, Offset, ProducerEpoch, ProducerId, Quota, TopicId, VerificationGuard,
};
use ottla_base::env::{AbortOnDropHandle, Clock, Env, Files, Net, Random, SimFiles, Tasks};
use ottla_base::machine::Position;
use ottla_base::telemetry::Metrics;
use ottla_config::{BrokerConfig, TopicConfig};
use ottla_metadata::{BrokerRegistration, Image, MetadataDelta, Publisher};
use ottla_protocol::batch::{BatchBuilder, BatchError, BatchProducer};
use ottla_protocol::records::metadata::{
    ConfigRecord, MetadataRecord, PartitionChangeRecord, PartitionRecord, RemoteStateRecord,
    RemoveTopicRecord, TopicRecord,
};
use ottla_remote::{Bucket, Owner, Precondition, SimStore};
use ottla_storage::{CompactedAgainst, LockedDir, LogClientError, LogDirOptions, LogDirOwner};

pub const NOW_MS: i64 = 1_700_000_000_000;
pub const BROKER_EPOCH: i64 = 40;

pub struct TestNode {
    pub replicas: Arc<Replicas>,
    pub env: Env,
    pub metrics: Arc<Metrics>,
    pub failed_dirs: Arc<Mutex<Vec<bool>>>,
    image: Arc<Image>,
    /// The number of references to the log directories while no background work is running.
    idle_references: usize,
}

impl TestNode {
    /// A node with one empty log directory.
    pub fn new() -> Self {
        Self::with_files(Files::Sim(Default::default()))
    }

    /// A node with the log directory `/data` in `files`.
    pub fn with_files(files: Files) -> Self {
        Self::with_dirs(files, &["/data"])
    }

    pub fn with_dirs(files: Files, paths: &[&str]) -> Self {
        Self::with_unopened_dirs(files, paths, &[])
    }

    /// A node that also has configured directories that it failed to open.
    pub fn with_unopened_dirs(files: Files, paths: &[&str], unopened: &[&str]) -> Self {
        Self::with_options(files, paths, unopened, &LogDirOptions::default())
    }

    pub fn with_options(
        files: Files,
        paths: &[&str],
        unopened: &[&str],
        options: &LogDirOptions,
    ) -> Self {
        Self::with_tasks(files, paths, unopened, options, Tasks::current())
    }

    pub fn with_tasks(
        files: Files,
        paths: &[&str],
        unopened: &[&str],
        options: &LogDirOptions,
        tasks: Tasks,
    ) -> Self {
        let env = Env {
            clock: Clock::simulated(NOW_MS),
            random: Random::seeded(1),
            files,
            net: Net::default(),
            tasks,
        };
        let identity = LogDirOwner { cluster_id: Some("c".to_owned()), node_id: BrokerId(1) };
        let open = |path: &&str| {
            let path = std::path::Path::new(path);
            LockedDir::acquire(&env.files, path, &identity)
                .and_then(|it| it.open(&env.random, &identity, options))
                .unwrap()
        };
        let dirs = paths.iter().map(open).collect();
        let failed_dirs: Arc<Mutex<Vec<bool>>> = Arc::default();
        let failed = failed_dirs.clone();
        let config = ReplicasConfig {
            memory: ReplicaMemoryLimits::default(),
            schemas_topic: None,
            broker_id: BrokerId(1),
            topic_defaults: TopicConfig::default(),
            recovery_threads: 1,
            fetch_bytes_max: 57_671_680,
            session_slots: 10,
            directories: DirectorySettings {
                cordoned: Vec::new(),
                move_quota: Quota { per_second: f64::MAX, burst: Duration::from_secs(1) },
                producer_expiration_ms: 86_400_000,
            },
            unopened_dirs: unopened.iter().map(|path| (*path).to_owned()).collect(),
            on_dir_failed: Box::new(move |_, last| failed.lock().unwrap().push(last)),
        };
        let metrics = Arc::new(Metrics::new());
        let image = Image::default();
        let opened = Replicas::open(config, env.clone(), metrics.clone(), dirs, Some(7), &image);
        let replicas = opened.unwrap();
        (2..5).for_each(|id| replicas.clocks.record(BrokerId(id), NOW_MS));
        let idle_references = Arc::strong_count(&replicas.log_dirs);
        Self { replicas, env, metrics, failed_dirs, idle_references, image: Arc::default() }
    }

    /// A node that leads both partitions of topic `t` in epoch 0.
    pub fn with_topic(configs: &[(&str, &str)]) -> Self {
        let mut node = Self::new();
        node.create_topic("t", 1, 2, configs);
        node
    }

    /// Waits for background work, then drops the node without a clean shutdown.
    pub async fn stop(self) -> Files {
        self.wait_until_idle().await;
        self.env.files.clone()
    }

    /// Waits for background work. Any [`LogCleaner`] must have been dropped.
    pub async fn wait_until_idle(&self) {
        while Arc::strong_count(&self.replicas.log_dirs) > self.idle_references {
            tokio::task::yield_now().await;
        }
    }

    /// Turns background flushes off, and returns the first directory's flusher, which
    /// [`Self::run_flusher`] runs. Call it before any flush.
    pub fn use_manual_flusher(&self) -> &Flusher {
        let dirs = self.replicas.log_dirs.opened().iter();
        Vec::from_iter(dirs.map(|dir| dir.flusher_or_init(|| Flusher::manual(&dir.syncer))))[0]
    }

    pub fn run_flusher(&self) {
        let on_failure = self.replicas.log_dirs.flush_failure_callback();
        self.use_manual_flusher().run_once(&on_failure);
    }

    pub fn run_housekeeping_every(&self, interval: Duration) {
        let intervals = crate::HousekeepingIntervals {
            retains_from_startup: false,
            initial_delay: interval,
            retention: interval,
            checkpoints: interval,
            producer_expiration: interval,
            flush: None,
        };
        self.env.tasks.spawn_data(self.replicas.housekeeper.clone().run_housekeeping(intervals));
    }

    pub fn online_directory_ids(&self) -> Vec<Uuid> {
        self.replicas.log_dirs.directory_ids_where(|dir| !dir.is_offline())
    }

    /// A cleaner with default settings whose passes the test runs by itself.
    pub fn manual_cleaner(&self) -> Arc<LogCleaner> {
        let settings = BrokerConfig::default().cleaner;
        LogCleaner::without_workers(&self.env, &self.metrics, &self.replicas, settings)
    }

    pub fn apply(&mut self, records: impl IntoIterator<Item = MetadataRecord>) {
        let mut after = (*self.image).clone();
        for record in records {
            after.apply(&record, Position(after.end_offset));
        }
        let delta = MetadataDelta::between(self.image.clone(), Arc::new(after));
        self.replicas.lifecycle.apply_delta(&delta);
        self.image = delta.after;
    }

    pub fn create_topic(
        &mut self,
        name: &str,
        id: u128,
        partitions: i32,
        configs: &[(&str, &str)],
    ) {
        self.apply(topic_records(name, id, partitions, configs));
    }

    pub fn delete_topic(&mut self, id: u128) {
        let topic_id = Uuid::from_u128(id);
        self.apply([MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id })]);
    }

    pub fn partition(&self, index: i32) -> Arc<Partition> {
        self.replicas.topics.partition("t", index).unwrap()
    }

    /// Produces to `t` with acks=all and waits for the results.
    pub async fn produce(&self, partitions: Vec<(i32, Bytes)>) -> Vec<PartitionAppendResult> {
        self.replicas.writer.produce(self.produce_params(-1, partitions)).await.wait().await
    }

    pub fn produce_params(&self, acks: i16, partitions: Vec<(i32, Bytes)>) -> ProduceParams {
        let topic =
            || self.replicas.topics.by_name("t").ok_or_else(ReplicaError::unknown_partition);
        let verification_guard = VerificationGuard::NotRequired;
        let to_append = |(partition, records)| PartitionAppend {
            topic: topic(),
            partition,
            records,
            verification_guard,
        };
        ProduceParams {
            acks,
            timeout: Duration::from_secs(5),
            version: 9,
            internal_topics_allowed: false,
            partitions: partitions.into_iter().map(to_append).collect(),
            heavy_check_time: None,
        }
    }

    /// Produces one batch to partition 0 and returns its base offset. Panics on failure.
    pub async fn append(&self, batch: Bytes) -> Offset {
        let result = self.produce(vec![(0, batch)]).await.remove(0);
        result.result.expect("produced");
        result.base_offset
    }

    /// Broker `id`, registered with [`BROKER_EPOCH`].
    pub fn follower_reader(&self, id: i32) -> FetchReader {
        let registration = BrokerRegistration {
            id: BrokerId(id),
            epoch: BROKER_EPOCH,
            incarnation_id: Uuid::nil(),
            endpoints: Vec::new(),
            features: Vec::new(),
            rack: None,
            is_fenced: false,
            in_controlled_shutdown: false,
            log_dirs: Vec::new(),
            cordoned_log_dirs: None,
        };
        FetchReader::Follower(Box::new(FollowerFetch {
            id: BrokerId(id),
            registration: Some(Arc::new(registration)),
            now: self.env.clock.now(),
            is_over_quota: false,
        }))
    }

    /// Where the follower `id` is told to cut a log that ends with epoch 0.
    #[cfg(test)]
    pub(crate) async fn cut_for_follower(&self, id: i32, end_offset: Offset) -> Option<Offset> {
        let mut params = self.fetch_params(&[(0, end_offset, 1 << 20)]);
        params.reader = self.follower_reader(id);
        params.partitions[0].last_fetched_epoch = Some(ottla_base::common::LeaderEpoch(0));
        let read = self.replicas.reader.fetch(params).await.partitions.remove(0).result.unwrap();
        let (epoch, offset) = read.diverging_epoch?;
        assert_eq!(epoch.0, 0, "the diverging epoch");
        Some(offset)
    }

    pub fn fetch_params(&self, partitions: &[(i32, Offset, i32)]) -> FetchParams {
        let to_request =
            |(partition, fetch_offset, bytes_max): &(i32, Offset, i32)| FetchPartition {
                topic: self.replicas.topics.resolve_name("t"),
                partition: *partition,
                position: 0,
                fetch_offset: *fetch_offset,
                partition_max_bytes: *bytes_max,
                current_leader_epoch: None,
                last_fetched_epoch: None,
                compacted_against: CompactedAgainst::NONE,
                log_start_offset: -1,
                high_watermark: Offset::MAX,
                reported: None,
            };
        FetchParams {
            parked: None,
            reader: FetchReader::LeaderOnly,
            isolation: IsolationLevel::ReadUncommitted,
            max_wait: Duration::ZERO,
            min_bytes: 1,
            max_bytes: 1 << 20,
            by_topic_id: false,
            partitions: partitions.iter().map(to_request).collect(),
        }
    }
}

const TOKEN: Uuid = Uuid::from_u128(9);

#[derive(Default)]
pub struct TieredSetup {
    pub config: BrokerConfig,
    pub options: LogDirOptions,
    /// The topic has at least one.
    pub partition_count: i32,
    /// They follow the topic's creation at each startup.
    pub records: Vec<MetadataRecord>,
    pub sim: SimFiles,
}

impl TieredSetup {
    pub async fn start(self) -> TieredNode {
        let store = SimStore::new(Clock::simulated(NOW_MS), Random::seeded(2));
        let owner =
            Owner { generation: 1, token: TOKEN.into(), token_offset: 1, ..Owner::default() };
        Bucket(Arc::new(store.clone())).swap_owner(&owner, Precondition::Absent).await.unwrap();
        let node = self.start_on(store);
        // A replica without a log at startup leads only when it has seen the bucket.
        node.sleep(5).await;
        node
    }

    pub fn start_on(self, store: SimStore) -> TieredNode {
        let (files, tasks) = (Files::Sim(self.sim.clone()), Tasks::simulated(Random::seeded(3)));
        let mut node = TestNode::with_tasks(files, &["/data"], &[], &self.options, tasks);
        let configs = [
            ("remote.storage.enable", "true"),
            ("internal.segment.bytes", "3500"),
            ("local.retention.bytes", "2000"),
        ];
        let defaults = TopicConfig { has_remote_store: true, ..self.config.topic_defaults.clone() };
        node.replicas.lifecycle.set_topic_defaults(defaults);
        let records = topic_records("t", 1, self.partition_count.max(1), &configs);
        node.apply(records.into_iter().chain(self.records.clone()));
        node.apply([RemoteStateRecord { confirmed_token: TOKEN, ..Default::default() }.into()]);
        let params = RemoteStorageParams {
            env: node.env.clone(),
            bucket: Bucket(Arc::new(store.clone())),
            config: Arc::new(ArcSwap::from_pointee(self.config.clone())),
            metadata: Arc::new(Publisher::new()),
            broker_epoch: 0,
            memory_bytes: 8 << 20,
        };
        params.metadata.publish_image(node.image.clone());
        RemoteStorage::attach(&node.replicas, params);
        let remote = node.replicas.reader.remote_storage().unwrap().clone();
        let jobs = AbortOnDropHandle::new(node.env.tasks.spawn_data(remote.run()));
        TieredNode { node, store, setup: self, jobs }
    }
}

/// The owner of a bucket, and the only replica of the tiered topic `t`. It needs paused time.
pub struct TieredNode {
    pub node: TestNode,
    pub store: SimStore,
    pub setup: TieredSetup,
    jobs: AbortOnDropHandle<()>,
}

impl TieredNode {
    /// Shuts down cleanly, and starts with the topic's first settings.
    pub async fn restart(self, meanwhile: impl FnOnce(&Files)) -> Self {
        self.jobs.abort();
        self.sleep(1).await;
        self.node.replicas.lifecycle.close(7).unwrap();
        self.restart_after_kill(meanwhile)
    }

    pub fn restart_after_kill(self, meanwhile: impl FnOnce(&Files)) -> Self {
        self.jobs.abort();
        meanwhile(&self.node.env.files);
        drop(self.node);
        self.setup.sim.kill();
        self.setup.start_on(self.store)
    }

    pub async fn sleep(&self, seconds: u64) {
        self.node.env.clock.sleep(Duration::from_secs(seconds)).await;
    }

    /// Lets all jobs run, and returns the start, the local start and the end of partition 0.
    pub async fn settle(&self) -> [Offset; 3] {
        self.sleep(150).await;
        let partition = self.node.partition(0);
        partition
            .with_log(|it| [it.start_offset(), it.local_start_offset(), it.end_offset()])
            .unwrap()
    }
}

/// The record that creates the topic `t`, with the id 1 and no partitions.
pub fn topic_record() -> MetadataRecord {
    topic_records("t", 1, 0, &[]).remove(0)
}

fn topic_records(
    name: &str,
    id: u128,
    count: i32,
    configs: &[(&str, &str)],
) -> Vec<MetadataRecord> {
    let mut records = vec![
        TopicRecord { name: name.into(), topic_id: Uuid::from_u128(id), ..Default::default() }
            .into(),
    ];
    records.extend(configs.iter().map(|(key, value)| config_record(name, key, Some(value))));
    records.extend((0..count).map(|index| partition_record(id, index, 1, &[1])));
    records
}

/// A record that creates a partition whose replicas are all in sync.
pub fn partition_record(topic: u128, index: i32, leader: i32, isr: &[i32]) -> MetadataRecord {
    MetadataRecord::Partition(PartitionRecord {
        partition_id: index,
        topic_id: Uuid::from_u128(topic),
        replicas: isr.to_vec(),
        isr: isr.to_vec(),
        leader,
        directories: vec![Uuid::nil(); isr.len()],
        leader_epoch: 0,
        partition_epoch: 0,
        ..Default::default()
    })
}

/// A record that changes the leader and the ISR. Any leader but -2 (unchanged) bumps the epoch.
pub fn partition_change(
    topic: u128,
    index: i32,
    leader: i32,
    isr: Option<&[i32]>,
) -> MetadataRecord {
    MetadataRecord::PartitionChange(PartitionChangeRecord {
        partition_id: index,
        topic_id: Uuid::from_u128(topic),
        leader,
        isr: isr.map(<[i32]>::to_vec),
        ..Default::default()
    })
}

pub fn config_record(topic: &str, key: &str, value: Option<&str>) -> MetadataRecord {
    MetadataRecord::Config(ConfigRecord {
        resource_type: 2,
        resource_name: topic.into(),
        name: key.into(),
        value: value.map(Into::into),
        ..Default::default()
    })
}

/// A batch with these values and the timestamp [`NOW_MS`].
pub fn batch(values: &[&str]) -> Bytes {
    timestamped_batch(&values.iter().map(|value| (NOW_MS, *value)).collect::<Vec<_>>())
}

pub fn timestamped_batch(records: &[(i64, &str)]) -> Bytes {
    let mut builder = BatchBuilder::new(0);
    for (timestamp, value) in records {
        builder.push(*timestamp, Some(b"k"), Some(value.as_bytes()), &[]);
    }
    builder.build()
}

/// A batch of `count` records from an idempotent producer.
pub fn idempotent_batch(id: i64, epoch: i16, base_sequence: i32, count: i32) -> Bytes {
    let producer = BatchProducer {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
        base_sequence,
        transactional: false,
    };
    let mut builder = BatchBuilder::new(0).producer(producer);
    for _ in 0..count {
        builder.push(NOW_MS, Some(b"k"), Some(b"v"), &[]);
    }
    builder.build()
}

/// The label and the base offset of a result, for comparison in tables.
pub fn summarize(result: &PartitionAppendResult) -> (&'static str, Offset) {
    (result.result.as_ref().map_or_else(error_label, |()| "ok"), result.base_offset)
}

pub fn error_label(error: &ReplicaError) -> &'static str {
    match error {
        ReplicaError::Offline => "offline",
        ReplicaError::Corrupt => "corrupt on disk",
        ReplicaError::MovedToTieredStorage(_) => "moved",
        ReplicaError::Retriable(retriable) => match retriable {
            RetriableReplicaError::UnknownPartition => "unknown",
            RetriableReplicaError::NotLeader { .. } => "not leader",
            RetriableReplicaError::FencedLeaderEpoch { .. } => "fenced epoch",
            RetriableReplicaError::UnknownLeaderEpoch { .. } => "unknown epoch",
            RetriableReplicaError::NotEnoughReplicas { .. } => "few replicas",
            RetriableReplicaError::NotEnoughReplicasAfterAppend { .. } => "few replicas after",
            RetriableReplicaError::TimedOut => "timed out",
            RetriableReplicaError::OffsetNotAvailable => "not available",
            RetriableReplicaError::ResourceExhausted => "full",
            RetriableReplicaError::ClosedMirror => "closed",
            RetriableReplicaError::RemoteUnavailable => "remote",
        },
        ReplicaError::Client(client_error) => match client_error {
            ReplicaClientError::UnknownTopicId => "unknown id",
            ReplicaClientError::TopicAuthorizationFailed => "not authorized",
            ReplicaClientError::Injected(_) => "injected",
            ReplicaClientError::InconsistentTopicId => "inconsistent id",
            ReplicaClientError::InvalidRequiredAcks(_) => "acks",
            ReplicaClientError::InternalTopic => "internal",
            ReplicaClientError::Batch(BatchError::Corrupt { .. }) => "corrupt",
            ReplicaClientError::Batch(BatchError::Framing(_)) => "unreadable",
            ReplicaClientError::Batch(BatchError::TooLarge { .. }) => "too large",
            ReplicaClientError::Batch(BatchError::Invalid(_)) => "invalid",
            ReplicaClientError::Batch(BatchError::InvalidRecords(_)) => "records",
            ReplicaClientError::Batch(_) => "batch",
            ReplicaClientError::Log(LogClientError::BatchExceedsSegment { .. }) => "over segment",
            ReplicaClientError::Log(LogClientError::OutOfOrderSequence { .. }) => "out of order",
            ReplicaClientError::Log(LogClientError::StaleEpoch { .. }) => "stale epoch",
            ReplicaClientError::Log(_) => "log",
            ReplicaClientError::OffsetOutOfRange { .. } => "out of range",
            ReplicaClientError::NotDeletable => "not deletable",
            ReplicaClientError::UnsupportedOffsetSpec(_) => "lookup",
            ReplicaClientError::NegativeFetchSize(_) => "size",
            ReplicaClientError::SegmentDeleted => "deleted",
            ReplicaClientError::NameTooLong => "name",
            ReplicaClientError::CordonedDirectory(_) => "cordoned",
            ReplicaClientError::UnknownDirectory(_) => "unknown dir",
            ReplicaClientError::MirrorNotDeletable => "mirror",
            ReplicaClientError::NotClosed => "open",
            ReplicaClientError::ReadOnly => "read-only",
        },
    }
}

/// The topic id that each name currently resolves to.
pub fn topic_ids(replicas: &Replicas, names: &[&str]) -> BTreeMap<String, Option<TopicId>> {
    let id =
        |name: &&str| ((*name).to_owned(), replicas.topics.by_name(name).map(|topic| topic.id));
    names.iter().map(id).collect()
}

//! Fetches the records of the partitions that this broker follows (Kafka: `ReplicaFetcherManager`).
//!
//! This file assigns each such partition to a fetcher. `fetcher.rs` is the task that fetches a set
//! of partitions from one leader.
//! `pacing.rs` holds back the fetchers of replicas outside the ISR. `repair.rs` fetches for the
//! repair of corrupt segments. `reachability.rs` finds the leaders that do not answer.

mod fetcher;
mod pacing;
mod reachability;
mod repair;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::mpsc;
use uuid::Uuid;

use self::fetcher::Fetcher;
use self::pacing::CatchUpPacer;
use super::BrokerPeers;
use ottla_base::common::{BrokerId, lock};
use ottla_base::env::{AbortOnDropHandle, Env};
use ottla_config::{BrokerConfig, is_throttled_replica};
use ottla_metadata::{
    ConfigResourceType, Image, MetadataDelta, PartitionRegistration, Publisher, TopicImage,
};
use ottla_net::{PeerConnector, PeerPool, PeerPurpose};
use ottla_protocol::fetch_session::PartitionKey;
use ottla_replica::{Partition, Replicas};

/// The default of `replica.socket.timeout.ms`. It is below Kafka's, because only silence counts here.
const SOCKET_TIMEOUT: Duration = Duration::from_secs(10);
const SOCKET_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// Partitions that would hold the others up have fetchers of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FetcherLane {
    /// One of `num.replica.fetchers`.
    Plain(u32),
    /// With `flush.messages=1`, each fetch waits for the disk.
    Flushing(u32),
    /// The responses for replicas outside the ISR are large, and no producer waits for them.
    CatchingUp(u32),
    Throttled,
}

impl FetcherLane {
    /// Whether producers wait for these replicas.
    fn is_in_sync(self) -> bool {
        matches!(self, Self::Plain(_) | Self::Flushing(_))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct FetcherId {
    leader: BrokerId,
    lane: FetcherLane,
    /// A fetch waits for all disks that it uses, so each pair of them has its own. A broker with a
    /// single directory has nil here.
    leader_dir: Uuid,
    own_dir: Uuid,
}

enum FetcherCommand {
    /// Also sent when the partition's role has changed.
    Follow(Arc<Partition>),
    Leave(PartitionKey),
}

/// What the fetchers of a broker share.
struct FetcherContext {
    env: Env,
    connector: PeerConnector,
    id: BrokerId,
    broker_epoch: i64,
    config: Arc<ArcSwap<BrokerConfig>>,
    publisher: Arc<Publisher>,
    replicas: Arc<Replicas>,
    /// How much longer than a fetch's wait a leader may be silent.
    socket_timeout: Duration,
    /// By this broker's directory.
    pacers: Mutex<BTreeMap<Uuid, CatchUpPacer>>,
}

impl FetcherContext {
    fn new_peers(&self) -> BrokerPeers {
        let pool = PeerPool::new(&self.connector, PeerPurpose::ReplicaFetcher, 1);
        BrokerPeers::new(&self.env, self.config.clone(), self.publisher.clone(), pool)
    }

    fn pacer(&self, dir: Uuid) -> CatchUpPacer {
        let new = || CatchUpPacer::new(self.env.clock.clone(), self.env.tasks.data_thread_count());
        lock(&self.pacers).entry(dir).or_insert_with(new).clone()
    }
}

#[derive(Default)]
struct FetcherProgress {
    /// The greatest number of offsets that the latest response left to be fetched.
    lag: AtomicI64,
    has_response: AtomicBool,
}

struct FetcherHandle {
    commands: mpsc::UnboundedSender<FetcherCommand>,
    partition_count: usize,
    progress: Arc<FetcherProgress>,
    _task: AbortOnDropHandle<()>,
}

#[derive(Default)]
struct Assignments {
    by_partition: BTreeMap<PartitionKey, FetcherId>,
    fetchers: BTreeMap<FetcherId, FetcherHandle>,
    is_stopped: bool,
}

/// All fetchers of a broker.
pub struct ReplicaFetchers {
    context: Arc<FetcherContext>,
    assignments: Mutex<Assignments>,
}

impl ReplicaFetchers {
    pub fn new(
        connector: &PeerConnector,
        config: &Arc<ArcSwap<BrokerConfig>>,
        publisher: &Arc<Publisher>,
        replicas: &Arc<Replicas>,
        broker_epoch: i64,
    ) -> Self {
        let env = connector.env();
        let settings = config.load();
        let socket_timeout = match settings.is_explicit("replica.socket.timeout.ms") {
            true => settings.replication.replica_socket_timeout.max(SOCKET_TIMEOUT_MIN),
            false => SOCKET_TIMEOUT,
        };
        let context = FetcherContext {
            env: env.clone(),
            connector: connector.clone(),
            id: BrokerId(config.load().node.node_id),
            broker_epoch,
            config: config.clone(),
            publisher: publisher.clone(),
            replicas: replicas.clone(),
            socket_timeout,
            pacers: Mutex::default(),
        };
        Self { context: Arc::new(context), assignments: Mutex::default() }
    }

    /// Call this after the replicas have applied `delta`.
    pub fn on_metadata_update(&self, delta: &MetadataDelta) {
        let mut assignments = lock(&self.assignments);
        if assignments.is_stopped
            || !(delta.after.has_replication() || delta.before.has_replication())
        {
            return;
        }
        for topic in delta.deleted_topics() {
            topic.partitions.keys().for_each(|index| assignments.remove((topic.id, *index)));
        }
        for change in delta.changed_partitions() {
            self.assign(&mut assignments, &delta.after, change.topic, change.index, change.after);
        }
        let topics = delta.after.topics();
        for resource in delta.changed_configs() {
            let affected: Vec<&Arc<TopicImage>> = match resource.kind {
                ConfigResourceType::Topic => topics.by_name(&resource.name).into_iter().collect(),
                ConfigResourceType::Broker => topics.iter().collect(),
                _ => continue,
            };
            for topic in affected {
                for (index, partition) in &topic.partitions {
                    self.assign(&mut assignments, &delta.after, topic, *index, partition);
                }
            }
        }
        assignments.fetchers.retain(|_, fetcher| fetcher.partition_count > 0);
    }

    /// The greatest number of offsets by which a follower here is known to be behind.
    pub fn max_lag(&self) -> i64 {
        let assignments = lock(&self.assignments);
        assignments
            .fetchers
            .values()
            .map(|it| it.progress.lag.load(Ordering::Relaxed))
            .max()
            .unwrap_or(0)
    }

    pub fn stop(&self) {
        *lock(&self.assignments) = Assignments { is_stopped: true, ..Assignments::default() };
    }

    fn assign(
        &self,
        assignments: &mut Assignments,
        image: &Image,
        topic: &TopicImage,
        index: i32,
        registration: &PartitionRegistration,
    ) {
        let key = (topic.id, index);
        let leader = registration.leader.filter(|leader| *leader != self.context.id);
        let replica = || self.context.replicas.topics.by_id(topic.id)?.replica(index).ok();
        let Some((leader, partition)) = leader.and_then(|leader| Some((leader, replica()?))) else {
            return assignments.remove(key);
        };
        let dir_of = |id| match image.broker(id) {
            Some(broker) if broker.log_dirs.len() > 1 => registration.replica_directory(id),
            _ => Uuid::nil(),
        };
        let id = FetcherId {
            leader,
            leader_dir: dir_of(leader),
            own_dir: dir_of(self.context.id),
            lane: self.lane_for(&partition, registration),
        };
        let is_new = assignments.by_partition.get(&key) != Some(&id);
        if is_new {
            assignments.remove(key);
            assignments.by_partition.insert(key, id);
        }
        let fetcher = assignments.fetchers.entry(id).or_insert_with(|| self.start_fetcher(id));
        fetcher.partition_count += usize::from(is_new);
        // The task ends only with its handle, or with the runtime.
        let _ = fetcher.commands.send(FetcherCommand::Follow(partition));
    }

    fn lane_for(&self, partition: &Partition, registration: &PartitionRegistration) -> FetcherLane {
        let (config, id) = (partition.config(), self.context.id);
        let throttled = &config.follower_replication_throttled_replicas;
        let keys = &self.context.config.load().replication;
        let count = keys.num_replica_fetchers.max(1) as u32;
        let spread = (partition.topic_id.0.as_u128() as u32).wrapping_add(partition.index as u32);
        match registration.isr.contains(&id) {
            false if is_throttled_replica(throttled, partition.index, id) => FetcherLane::Throttled,
            false if keys.balancer_enable && registration.adding_replicas.contains(&id) => {
                FetcherLane::Throttled
            }
            false => FetcherLane::CatchingUp(spread % count),
            true if config.flush_messages <= 1 => FetcherLane::Flushing(spread % count),
            true => FetcherLane::Plain(spread % count),
        }
    }

    fn start_fetcher(&self, id: FetcherId) -> FetcherHandle {
        let (commands, receiver) = mpsc::unbounded_channel();
        let progress = Arc::<FetcherProgress>::default();
        let fetcher =
            Fetcher::new(self.context.clone(), id, self.context.new_peers(), progress.clone());
        let task = self.context.env.tasks.spawn_data(fetcher.run(receiver));
        FetcherHandle {
            commands,
            partition_count: 0,
            progress,
            _task: AbortOnDropHandle::new(task),
        }
    }
}

impl Assignments {
    fn remove(&mut self, key: PartitionKey) {
        let id = self.by_partition.remove(&key);
        if let Some(fetcher) = id.and_then(|id| self.fetchers.get_mut(&id)) {
            fetcher.partition_count -= 1;
            let _ = fetcher.commands.send(FetcherCommand::Leave(key));
        }
    }
}

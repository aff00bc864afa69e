//! Builds the components of this crate at startup and connects them.

use std::sync::Arc;

use super::fetch::{FetchSessionCache, ReaderLimits, ReplicaReader};
use super::gauges::register_gauges;
use super::housekeeping::Housekeeper;
use super::log_dirs::{
    DirFailureCallback, DirectorySettings, LogDirectories, ReplicaMover, load_directories,
};
use super::memory::ReplicaMemoryLimits;
use super::produce::ReplicaWriter;
use super::repair::LogRepairer;
use super::replication::{BrokerClocks, IsrManager, ReplicaFollower};
use super::share::ShareManager;
use super::topics::{RefusedMirrors, ReplicaLifecycle, TopicTable};
use ottla_base::common::BrokerId;
use ottla_base::env::Env;
use ottla_base::telemetry::Metrics;
use ottla_config::TopicConfig;
use ottla_metadata::Image;
use ottla_storage::{LogDir, StorageError};

/// The settings that [`Replicas::open`] needs.
pub struct ReplicasConfig {
    pub broker_id: BrokerId,
    /// The topic of the schema registry while that is on. Retention spares it.
    pub schemas_topic: Option<&'static str>,
    /// The config of a topic without overrides. See [`ReplicaLifecycle::set_topic_defaults`].
    pub topic_defaults: TopicConfig,
    /// `num.recovery.threads.per.data.dir`, or 1 in an environment without threads.
    pub recovery_threads: usize,
    /// `fetch.max.bytes`
    pub fetch_bytes_max: i32,
    /// `max.incremental.fetch.session.cache.slots`
    pub session_slots: usize,
    pub memory: ReplicaMemoryLimits,
    /// The initial values. See [`LogDirectories::configure`].
    pub directories: DirectorySettings,
    /// The absolute paths of configured log directories that could not be opened.
    pub unopened_dirs: Vec<String>,
    pub on_dir_failed: DirFailureCallback,
}

/// The components that together manage a broker's replicas.
pub struct Replicas {
    pub topics: Arc<TopicTable>,
    pub log_dirs: Arc<LogDirectories>,
    pub mover: Arc<ReplicaMover>,
    pub lifecycle: Arc<ReplicaLifecycle>,
    pub housekeeper: Arc<Housekeeper>,
    pub repairer: Arc<LogRepairer>,
    pub writer: Arc<ReplicaWriter>,
    pub reader: ReplicaReader,
    pub follower: Arc<ReplicaFollower>,
    pub isr_manager: Arc<IsrManager>,
    pub clocks: Arc<BrokerClocks>,
    pub fetch_sessions: FetchSessionCache,
    pub shares: ShareManager,
    pub refused_mirrors: RefusedMirrors,
}

impl Replicas {
    /// Loads all logs in `dirs`. No partition is served before the first
    /// [`ReplicaLifecycle::apply_delta`].
    ///
    /// `image` is the metadata as of the last shutdown, and `last_broker_epoch` is the epoch of
    /// this broker's latest registration in it.
    ///
    /// # Errors
    /// [`StorageError`] if the logs cannot be loaded, which aborts startup.
    pub fn open(
        config: ReplicasConfig,
        env: Env,
        metrics: Arc<Metrics>,
        dirs: Vec<LogDir>,
        last_broker_epoch: Option<i64>,
        image: &Image,
    ) -> Result<Arc<Self>, StorageError> {
        let (loaded, unclaimed) = load_directories(&env, &config, image, dirs, last_broker_epoch)?;
        let evictions = metrics.fetch_sessions_evicted.clone();
        let fetch_sessions =
            FetchSessionCache::new(config.session_slots, env.random.clone(), evictions)
                .with_partitions_max(config.memory.session_partitions);
        let topics = Arc::new(TopicTable::new(&env.random, config.topic_defaults));
        let log_dirs = LogDirectories::new(
            &env,
            &metrics,
            &topics,
            loaded,
            config.directories,
            config.on_dir_failed,
        );
        let follower = Arc::new(ReplicaFollower::new(
            &env,
            &metrics,
            &log_dirs,
            config.memory.replicated_bytes,
        ));
        let lifecycle =
            ReplicaLifecycle::new(config.broker_id, &env, &metrics, &topics, &follower, unclaimed);
        let lifecycle = Arc::new(lifecycle.with_schemas_topic(config.schemas_topic));
        let isr_manager = lifecycle.isr_manager.clone();
        let clocks = Arc::new(BrokerClocks::new(&env.clock));
        let replicas = Arc::new(Self {
            housekeeper: Arc::new(Housekeeper::new(&env, &topics, &log_dirs, &lifecycle, &clocks)),
            repairer: Arc::new(LogRepairer::new(&env, &metrics, &topics, &log_dirs)),
            writer: Arc::new(ReplicaWriter::new(&env, &metrics, &topics, &log_dirs, config.memory)),
            reader: ReplicaReader::new(
                &env,
                &metrics,
                &topics,
                &log_dirs,
                ReaderLimits { memory: config.memory, fetch_bytes_max: config.fetch_bytes_max },
                &isr_manager,
            ),
            follower,
            shares: ShareManager::new(&env, &metrics, &topics),
            refused_mirrors: RefusedMirrors::default(),
            isr_manager,
            clocks,
            topics,
            log_dirs,
            mover: lifecycle.mover.clone(),
            lifecycle,
            fetch_sessions,
        });
        register_gauges(&metrics, &replicas, env.clock);
        Ok(replicas)
    }
}

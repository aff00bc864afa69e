//! The broker side of a node (Kafka: `BrokerServer`): replicas, coordinators, registration,
//! listeners and background tasks.

use std::path::Path;
use std::sync::Arc;

use tokio::sync::Notify;

use super::controller_link::ControllerLink;
use super::coordinators::Coordinators;
use super::metadata_publisher::BrokerMetadataPublisher;
use super::{
    NodeContext, NodeError, client_quotas, descriptors, dir_reports, gauges, remote, settings,
};
use crate::directories::dirs::{self, LogDirs};
use crate::directories::{membership, metadata_dir};
use crate::http::registry::{RegistryAccess, RegistryBackend};
use crate::monitoring::Monitoring;
use crate::ports::listeners::BoundListener;
use crate::ports::socket_server::SocketServer;
use crate::security::authorizer;
use ottla_base::common::millis;
use ottla_base::env::{AbortOnDropHandle, Instant, Tasks};
use ottla_base::telemetry::{RateLimit, ScrapedMetric};
use ottla_broker::Broker;
use ottla_broker::activity::Activity;
use ottla_cluster::{BrokerLifecycle, HealthReporter, LogReporter, ReplicaFetchers, StartMode};
use ottla_controller::{RegisterBrokerParams, supported_features};
use ottla_metadata::{Endpoint, Image, MetadataDelta, Publisher};
use ottla_replica::{LogCleaner, RemoteStorage, RemoteStorageParams, Replicas, ReplicasConfig};
use ottla_security::Authorizer;
use ottla_security::client_metrics::ClientMetrics;
use ottla_security::quota::ClientQuotas;
use ottla_storage::LogDir;

/// A registered broker that follows the metadata.
pub struct BrokerServer {
    pub broker: Arc<Broker>,
    pub lifecycle: Arc<BrokerLifecycle>,
    pub(crate) health: Arc<HealthReporter>,
    context: Arc<NodeContext>,
    pub link: ControllerLink,
    /// Set by [`Self::serve`] if the schema registry is on.
    pub registry: Option<Arc<RegistryBackend>>,
    pub(crate) monitoring: Arc<Monitoring>,
    authorizer: Option<Arc<dyn Authorizer>>,
    socket_server: Arc<SocketServer>,
    fetchers: Arc<ReplicaFetchers>,
    /// Notified when the listener settings change.
    listener_changes: Arc<Notify>,
    start_mode: StartMode,
    tasks: Vec<AbortOnDropHandle<()>>,
}

/// Builds the request with which this broker registers.
pub fn registration(
    context: &NodeContext,
    endpoints: Vec<Endpoint>,
    log_dirs: &LogDirs,
    start_mode: StartMode,
) -> RegisterBrokerParams {
    RegisterBrokerParams {
        id: context.id,
        incarnation_id: context.incarnation_id,
        endpoints,
        features: supported_features(&context.config),
        rack: context.config.node.rack.clone(),
        log_dirs: log_dirs.online.iter().map(LogDir::directory_id).collect(),
        previous_broker_epoch: -1,
        flushed_topics: Default::default(),
        is_caught_up: start_mode == StartMode::SoleVoter,
    }
}

impl BrokerServer {
    /// Loads the logs, registers, and applies the metadata to them. `link` must have caught up.
    pub async fn register(
        context: &Arc<NodeContext>,
        link: ControllerLink,
        log_dirs: LogDirs,
        registration: RegisterBrokerParams,
        start_mode: StartMode,
    ) -> Result<Self, NodeError> {
        let NodeContext { id, env, config, live_config, metrics, budget, security, .. } =
            &**context;
        #[cfg(any(test, feature = "testing"))]
        crate::testing::observe(&link.cluster_id, metrics, &link.applied_metadata, None);
        security.mark_caught_up();
        Box::pin(remote::wait_for_bucket(context, &link)).await?;
        let committed = &link.committed_metadata;
        metadata_dir::check_acls_are_enforced(&committed.image(), config)?;
        let authorizer = authorizer::for_broker(context, committed);
        let quotas = track_quotas(context, committed);
        apply_stored_settings(context, &link.applied_metadata.image());
        watch_reachability(context, &link, &registration.endpoints);
        let (replicas, epoch) =
            load_and_register(context, &link, log_dirs, registration, start_mode).await?;
        attach_bucket(context, &link, &replicas, epoch).await?;
        #[cfg(any(test, feature = "testing"))]
        crate::testing::observe_replicas(&replicas);

        let coordinators = Coordinators::new(context, &link, &replicas);
        if let Some(authorizer) = &authorizer {
            coordinators.groups.restrict_regexes(authorizer.clone());
        }
        let cleaner_config = budget.cleaner_config(&live_config.load());
        let cleaner = LogCleaner::start(env, metrics, &replicas, cleaner_config);
        let (peers, applied) = (&security.to_brokers, &link.applied_metadata);
        let fetchers = ReplicaFetchers::new(peers, live_config, applied, &replicas, epoch);
        let fetchers = Arc::new(fetchers);
        let subscriber = BrokerMetadataPublisher::new(
            context,
            &replicas,
            &fetchers,
            cleaner.clone(),
            &coordinators,
            authorizer.clone(),
        );
        let listener_changes = subscriber.listener_changes.clone();
        let publisher = link.applied_metadata.clone();
        publisher.subscribe(abort_if_replaced(context));
        publisher.subscribe(context.track_cluster_size());
        let subscribing = env.tasks.spawn_blocking(move || publisher.subscribe(subscriber));
        subscribing.await.map_err(NodeError::Open)?;

        let broker = assemble_broker(context, &link, replicas, cleaner, coordinators, quotas);
        let (interval, authorizer) =
            (config.node.broker_heartbeat_interval, authorizer.map(|it| it as _));
        let lifecycle = Arc::new(BrokerLifecycle::new(link.client.clone(), *id, epoch, interval));
        Ok(Self {
            health: HealthReporter::new(&lifecycle, &broker.replicas, &fetchers, committed),
            lifecycle,
            socket_server: SocketServer::new(context, &broker, authorizer.clone()),
            registry: None,
            monitoring: Monitoring::start(context, &broker, authorizer.clone()),
            authorizer,
            context: context.clone(),
            broker,
            link,
            fetchers,
            listener_changes,
            start_mode,
            tasks: Vec::new(),
        })
    }

    /// Starts the background tasks and opens the listeners. Returns once the broker is unfenced.
    pub async fn serve(&mut self, listeners: Vec<BoundListener>) -> Result<(), NodeError> {
        let broker = &self.broker;
        let Broker { env, replicas, controller, .. } = &**broker;
        let NodeContext { frame_pool, draining, budget, .. } = &*self.context;
        gauges::register_broker(broker, frame_pool.clone(), draining.clone());
        replicas.log_dirs.flush_recovered_logs().await;
        let replication = self.manage_replication();
        let mut keep = |task| self.tasks.push(AbortOnDropHandle::new(task));
        let intervals = settings::housekeeping_intervals(&broker.config.load());
        keep(env.tasks.spawn_data(replicas.housekeeper.clone().run_housekeeping(intervals)));
        let assignments = dir_reports::assignment_reporter(controller.clone(), broker.id);
        replicas.mover.report_damaged_replicas(&assignments).await;
        let failures = dir_reports::failure_reporter(controller.clone(), broker.id);
        keep(env.tasks.spawn_data(replicas.mover.clone().run(assignments, failures)));
        let epoch = self.lifecycle.epoch();
        let logs = LogReporter::start(controller.clone(), replicas.clone(), broker.id, epoch).await;
        keep(env.tasks.spawn_data(logs.run()));
        keep(env.tasks.spawn_control(dir_reports::start_cordon_reports(broker).await));
        keep(env.tasks.spawn_data(replication));
        keep(env.tasks.spawn_data(broker.clone().end_orphans()));
        keep(env.tasks.spawn_data(broker.clone().explain_memory_refusals()));
        if let Some(remote) = replicas.reader.remote.get() {
            keep(env.tasks.spawn_data(remote.clone().run()));
        }
        keep(env.tasks.spawn_data(replicas.repairer.clone().run(self.fetchers.repair_fetcher())));
        let keys = &self.context.config.ottla;
        let rate = keys.log_scan_bytes_per_second.unsigned_abs();
        let scan = replicas.repairer.clone().run_scan(rate, millis(keys.log_scan_interval_ms));
        keep(env.tasks.spawn_data(scan));
        for watchdog in replicas.log_dirs.watchdogs(millis(keys.disk_stall_timeout_ms)) {
            keep(env.tasks.spawn_control(watchdog));
        }
        let reporting =
            self.health.clone().run(broker.replica_lag_max(), env.clone(), broker.config.clone());
        keep(env.tasks.spawn_control(reporting));
        let name = self.context.config.registry_listener();
        self.registry =
            listeners.iter().find(|it| Some(&*it.endpoint.name) == name).map(|listener| {
                let (authorizer, metadata) =
                    (self.authorizer.clone(), self.link.committed_metadata.clone());
                let access =
                    RegistryAccess::new(env, listener.security.as_ref(), authorizer, metadata);
                RegistryBackend::new(
                    broker.clone(),
                    access,
                    budget.http_body_bytes(),
                    budget.registry_body_bytes(),
                )
            });
        self.socket_server.open(listeners)?;
        keep(env.tasks.spawn_essential(self.lifecycle.clone().run(self.start_mode)));
        let (leaders, timeout) =
            (replicas.isr_manager.clone(), self.context.config.node.broker_session_timeout);
        keep(env.tasks.spawn_control(self.lifecycle.clone().watch_pauses(leaders, timeout)));
        self.lifecycle.wait_until_unfenced().await;
        if let Some(storage) = replicas.reader.remote.get()
            && self.context.config.remote.starts_from_bucket()
        {
            Box::pin(remote::wait_for_restore(&self.context, storage)).await?;
        }
        keep(env.tasks.spawn_data(broker.clone().maintain_registry()));
        Ok(())
    }

    /// Returns the task of a leader in a cluster. It has no timer before there is replication.
    fn manage_replication(&self) -> impl Future<Output = ()> + use<> {
        let fetchers = Arc::downgrade(&self.fetchers);
        let health = Arc::downgrade(&self.health);
        self.broker.metrics.on_scrape(move |page| {
            page.put(
                ScrapedMetric::UnreachableFrom,
                health.upgrade().map_or(0, |it| it.unreachable_from_count()),
            );
            let lag = fetchers.upgrade().map_or(0, |fetchers| fetchers.max_lag());
            page.put_labelled(ScrapedMetric::FetcherMaxLag, &["Replica"], lag);
        });
        let (broker, epoch) = (self.broker.clone(), self.lifecycle.epoch());
        async move {
            let mut applied = broker.applied_metadata.applied_offset();
            while !broker.image().has_replication() && applied.changed().await.is_ok() {}
            let lag_max = broker.replica_lag_max();
            let failures = broker.metrics.failed_isr_updates.clone();
            let reporter =
                ottla_cluster::isr_reporter(broker.controller.clone(), broker.id, epoch, failures);
            tokio::select! {
                biased;
                () = broker.replicas.isr_manager.clone().run(lag_max, reporter) => {}
                () = broker.clone().grow_topics() => {}
            }
        }
    }

    /// See [`SocketServer::open_dynamic`].
    pub async fn open_dynamic_listeners(&mut self) {
        let waiting = self.socket_server.open_dynamic().await;
        let updates =
            self.socket_server.clone().apply_config_changes(self.listener_changes.clone(), waiting);
        self.tasks.push(AbortOnDropHandle::new(self.context.env.tasks.spawn_data(updates)));
    }

    /// Closes the listeners, waits until `deadline` for requests in progress, and stops the
    /// coordinators.
    pub async fn stop_serving(&mut self, deadline: Instant) {
        self.broker.stopping.cancel();
        self.socket_server.listeners.close(deadline).await;
        self.fetchers.stop();
        self.lifecycle.stop();
        self.broker.replicas.shares.stop();
        self.broker.txns.stop();
        self.broker.groups.stop();
        self.broker.share_persister.coordinator().stop();
        self.broker.registry.unload();
    }

    /// Uploads what the bucket lacks, for which it needs the metadata, and then stops following that.
    pub async fn finish_uploads(&mut self) {
        if let Some(remote) = self.broker.replicas.reader.remote.get() {
            Box::pin(remote.finish_uploads()).await;
        }
        self.link.stop();
    }

    /// Flushes and closes the logs, and marks the shutdown as clean.
    pub async fn close_logs(&self) -> Result<(), NodeError> {
        let (broker, epoch) = (self.broker.clone(), self.lifecycle.epoch());
        let closed = self.context.env.tasks.spawn_blocking(move || {
            // This waits for a change that is being applied, which could create another log.
            broker.applied_metadata.unsubscribe_all();
            broker.replicas.lifecycle.close(epoch)
        });
        closed.await.map_err(NodeError::Close)?.map_err(|error| NodeError::Storage(error.into()))
    }
}

fn watch_reachability(context: &NodeContext, link: &ControllerLink, endpoints: &[Endpoint]) {
    let config = &context.config;
    if let Some(own) = endpoints.iter().find(|it| *it.name == *config.listeners.inter_broker) {
        link.applied_metadata
            .subscribe(membership::watch_reachability(config.clone(), own.clone()));
    }
}

fn track_quotas(context: &NodeContext, committed: &Publisher) -> Arc<ClientQuotas> {
    let quotas = client_quotas::for_broker(context, committed);
    let rates = context.connection_rates.clone();
    committed.subscribe(client_quotas::track_addresses(rates, context.env.clone()));
    quotas
}

fn apply_stored_settings(context: &NodeContext, image: &Image) {
    let NodeContext { config, live_config, security, .. } = context;
    live_config.store(Arc::new(settings::with_dynamic(config, image)));
    settings::warn_about_overridden(&live_config.load(), image);
    security.certificates.configure(&live_config.load());
}

fn assemble_broker(
    context: &NodeContext,
    link: &ControllerLink,
    replicas: Arc<Replicas>,
    cleaner: Arc<LogCleaner>,
    coordinators: Coordinators,
    quotas: Arc<ClientQuotas>,
) -> Arc<Broker> {
    let NodeContext { id, env, live_config, metrics, budget, .. } = context;
    Arc::new(Broker {
        id: *id,
        cluster_id: link.cluster_id.clone(),
        env: env.clone(),
        metrics: metrics.clone(),
        config: live_config.clone(),
        applied_metadata: link.applied_metadata.clone(),
        replicas,
        cleaner,
        groups: coordinators.groups,
        txns: coordinators.txns,
        share_persister: coordinators.share_persister,
        feature_warnings: RateLimit::once_per(std::time::Duration::from_secs(10)),
        registry: coordinators.registry,
        monitoring_queries: Default::default(),
        activity: context.config.console_access().is_on().then(|| Activity::new(&env.clock)),
        markers: coordinators.markers,
        txn_peers: coordinators.txn_peers,
        producer_ids: coordinators.producer_ids,
        controller: link.client.clone(),
        local_controller: link.local.clone(),
        request_counters: context.request_counters.clone(),
        client_metrics: ClientMetrics::new(
            context.config.network.telemetry_max_bytes as usize,
            context.config.ottla.client_metrics_max_series as usize,
            context.headroom.clone(),
        ),
        auto_creations: Default::default(),
        headroom: context.headroom.clone(),
        partition_memory: budget.partition_memory(),
        fetch_memory: budget.fetch_memory(),
        config_check: context.security.config_check(live_config.clone()),
        quotas,
        test_hooks: context.test_control.as_ref().map(|control| control.hooks()),
        stopping: Default::default(),
    })
}

/// Returns the loaded logs and the broker epoch, once the broker's image has its registration.
async fn load_and_register(
    context: &Arc<NodeContext>,
    link: &ControllerLink,
    log_dirs: LogDirs,
    mut registration: RegisterBrokerParams,
    start_mode: StartMode,
) -> Result<(Arc<Replicas>, i64), NodeError> {
    let image = link.applied_metadata.image();
    let registered = image.broker(context.id).cloned();
    // The first records of a sole voter's cluster have registered this very process.
    let own = registered.as_ref().filter(|broker| broker.incarnation_id == context.incarnation_id);
    let previous_epoch = registered.as_ref().filter(|_| own.is_none()).map(|broker| broker.epoch);
    // Recovery may take minutes, and this thread also runs the quorum.
    let loader = context.clone();
    let load = move || open_replicas(&loader, &image, log_dirs, previous_epoch);
    let replicas = context.env.tasks.spawn_blocking(load).await.map_err(NodeError::Open)??;
    if let Some(own) = own {
        return Ok((replicas, own.epoch));
    }
    registration.previous_broker_epoch =
        previous_epoch.filter(|_| replicas.log_dirs.had_clean_shutdown()).unwrap_or(-1);
    registration.flushed_topics = replicas.log_dirs.flushed_topics().clone();
    if let (StartMode::SoleVoter, Some(own_controller)) = (start_mode, &link.local) {
        // No other controller could take over, so a failure is final.
        let result = own_controller.handle.submit(registration).await?;
        let epoch = result.map_err(|error| NodeError::Register(error.into()))?.broker_epoch;
        link.client.wait_for_offset(epoch + 1).await;
        return Ok((replicas, epoch));
    }
    let patience = context.config.node.initial_broker_registration_timeout;
    let epoch = ottla_cluster::register_broker(&link.client, registration, patience).await;
    Ok((replicas, epoch.map_err(NodeError::Register)?))
}

async fn attach_bucket(
    context: &NodeContext,
    link: &ControllerLink,
    replicas: &Arc<Replicas>,
    broker_epoch: i64,
) -> Result<(), NodeError> {
    let Some(bucket) = context.bucket.clone() else { return Ok(()) };
    let params = RemoteStorageParams {
        env: context.env.clone(),
        bucket,
        config: context.live_config.clone(),
        metadata: link.applied_metadata.clone(),
        broker_epoch,
        memory_bytes: context.budget.remote_bytes(),
    };
    let replicas = replicas.clone();
    let attaching =
        context.env.tasks.spawn_blocking(move || RemoteStorage::attach(&replicas, params));
    attaching.await.map_err(NodeError::Open)
}

/// Opens the logs in all directories.
fn open_replicas(
    context: &NodeContext,
    image: &Image,
    log_dirs: LogDirs,
    previous_epoch: Option<i64>,
) -> Result<Arc<Replicas>, NodeError> {
    let NodeContext { id, env, metrics, budget, .. } = context;
    let config = &*context.live_config.load_full();
    let parent = config.node.has_controller_role().then(|| dirs::metadata_parent(config));
    let tasks = env.tasks.clone();
    let settings = ReplicasConfig {
        broker_id: *id,
        schemas_topic: config.ottla.registry.then_some(ottla_metadata::SCHEMAS_TOPIC),
        topic_defaults: config.topic_defaults.clone(),
        recovery_threads: match env.tasks.has_threads() {
            true => descriptors::recovery_threads(config),
            false => 1,
        },
        fetch_bytes_max: config.network.fetch_max_bytes,
        memory: budget.replica_limits(),
        session_slots: settings::session_slots(config),
        directories: settings::directory_settings(config),
        unopened_dirs: log_dirs.offline,
        on_dir_failed: Box::new(move |dir, was_last| {
            abort_if_essential(&tasks, dir, was_last, parent.as_deref())
        }),
    };
    Ok(Replicas::open(
        settings,
        env.clone(),
        metrics.clone(),
        log_dirs.online,
        previous_epoch,
        image,
    )?)
}

/// Aborts the process if the failed directory was the last one or held the metadata.
fn abort_if_essential(tasks: &Tasks, dir: &Path, was_last: bool, metadata: Option<&Path>) {
    let which = match (was_last, Some(dir) == metadata) {
        (true, _) => "last",
        (false, true) => "metadata",
        (false, false) => return,
    };
    tracing::error!(dir = %dir.display(), "the {which} log directory failed, stopping");
    tasks.abort_process();
}

/// A subscriber that aborts the process once another has registered under this broker's id. Both
/// would otherwise lead the same partitions, each on its own disk.
fn abort_if_replaced(context: &NodeContext) -> impl Fn(&MetadataDelta) + Send + Sync + use<> {
    let (id, incarnation_id) = (context.id, context.incarnation_id);
    let tasks = context.env.tasks.clone();
    move |delta| {
        if delta.after.broker(id).is_some_and(|broker| broker.incarnation_id != incarnation_id) {
            tracing::error!(node.id = id.0, "another broker has taken this `node.id`, stopping");
            tasks.abort_process();
        } else if delta.before.broker(id).is_some() && delta.after.broker(id).is_none() {
            tracing::error!("this broker was unregistered, and serves nothing until it restarts");
        }
    }
}

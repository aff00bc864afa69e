//! The controller side of a node (Kafka: `ControllerServer`): its listeners, its member of the
//! quorum and the controller. It needs nothing of the broker side.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::error::NodeError;
use super::reconfigure::{DynamicConfigPublisher, Reconfigurable};
use super::remote::BucketOwner;
use super::{NodeContext, SHUTDOWN_GRACE, client_quotas, controller_link, gauges};
use crate::directories::dirs::{ControllerDirs, letter_case};
use crate::directories::import::ImportedMetadata;
use crate::directories::membership;
use crate::directories::metadata_dir::{ImportRollback, MetadataDir};
use crate::ports::listener_group::ListenerGroup;
use crate::ports::listeners::BoundListener;
use crate::security::authorizer;
use ottla_base::env::{AbortOnDropHandle, FileLock, Instant};
use ottla_base::machine::{JournalBatch, Runtime};
use ottla_broker::{ControllerApis, ControllerDispatcher};
use ottla_cluster::{ControllerClient, LocalController, RaftTransport};
use ottla_config::SecurityProtocol;
use ottla_controller::{
    self, Controller, ControllerConfig, ControllerHandle, FeatureLevels, KRAFT_FEATURE,
    RegisterBrokerParams, RegisterControllerParams, bootstrap, default_feature_levels,
    encode_metadata_batch, supported_features,
};
use ottla_metadata::{Endpoint, Image, MetadataDelta, Publisher};
use ottla_net::PeerConnector;
use ottla_quorum::{
    Discovery, MemberConfig, Quorum, QuorumConfig, QuorumError, QuorumInbox, ReplicaKey,
    WalWriteMode, exit_on_fatal_error,
};
use ottla_storage::LockedDir;

/// The initial records of a new metadata log are split into batches of this size.
const BOOTSTRAP_BATCH_RECORDS_MAX: usize = 500;

/// A controller that listens and knows its cluster, but whose quorum member does not run yet.
pub struct PendingController {
    context: Arc<NodeContext>,
    pub dirs: ControllerDirs,
    member: MemberConfig,
    /// It has no cluster id if no directory, setting or other controller has one.
    pub discovery: Discovery,
    listeners: ListenerGroup,
    dispatcher: Arc<ControllerDispatcher>,
    endpoints: Vec<Endpoint>,
}

impl PendingController {
    /// Opens the controller listeners. Without a metadata log, this then waits for the other
    /// controllers, until it is clear whether to found a cluster or to join one.
    pub async fn discover(
        context: &Arc<NodeContext>,
        mut dirs: ControllerDirs,
        cluster_id: Option<String>,
        bound_listeners: Vec<BoundListener>,
        endpoints: Vec<Endpoint>,
    ) -> Result<Self, NodeError> {
        let NodeContext { env, config, budget, security, .. } = &**context;
        security.follow(&dirs.metadata.committed_metadata);
        if config.listeners.controller.iter().any(|it| it.protocol != SecurityProtocol::Plaintext) {
            match &dirs.imported {
                Some(imported) => security.trust_initial_users(imported.initial_users()),
                None => security.trust_logged_image(dirs.metadata.logged_image(&env.files)),
            }
        }
        let authorizer = authorizer::start(context, &dirs.metadata.committed_metadata);
        let inbox = QuorumInbox::default();
        let dispatcher = ControllerDispatcher::new(env.clone(), inbox.clone(), authorizer.clone());
        let dispatcher = Arc::new(dispatcher);
        let listeners = ListenerGroup::new(context, budget.controller_frame_pool(), authorizer);
        for listener in bound_listeners {
            listeners.listen(listener, |it| ottla_net::serve(it, dispatcher.clone()))?;
        }
        let own = quorum_endpoint(context, &endpoints);
        if let Some(own) = own {
            membership::warn_if_unreachable(config, own, &Image::default());
        }
        let directory_id = dirs.metadata.member_directory_id(env);
        let member = MemberConfig {
            dir: dirs.metadata.dir.clone(),
            key: ReplicaKey { node_id: context.id.0, directory_id },
            address: own.map(Endpoint::address).unwrap_or_default(),
            cluster_id,
            voters: membership::voter_source(config, dirs.imported.as_ref()),
            founding: dirs.founding.clone(),
            replacement_delay: config.node.broker_session_timeout,
            transport: Arc::new(RaftTransport::new(&security.to_controllers)),
            timeouts: membership::quorum_timeouts(config),
            inbox,
        };
        let discovery = dirs.metadata.log.discover(&member, env).await?;
        Ok(Self {
            context: context.clone(),
            dirs,
            member,
            discovery,
            listeners,
            dispatcher,
            endpoints,
        })
    }

    /// Starts the quorum member and the controller. `own_broker` is given if this node is the sole
    /// voter and a broker too: a new cluster's first records then register it, which saves an
    /// fsync, and the controller is active when this returns.
    pub async fn start(
        self,
        cluster_id: &str,
        own_broker: Option<&RegisterBrokerParams>,
    ) -> Result<ControllerServer, NodeError> {
        let Self { context, dirs, member, discovery, listeners, dispatcher, endpoints } = self;
        let NodeContext { env, config, .. } = &*context;
        let MetadataDir { log, dedicated_parent, import_rollback, .. } = dirs.metadata;
        let committed = dirs.metadata.committed_metadata;
        let abort_tasks = env.tasks.clone();
        let quorum_config = QuorumConfig {
            member,
            cluster_id: cluster_id.to_owned(),
            discovery,
            bootstrap_batches: bootstrap_batches(&context, dirs.imported, own_broker),
            write_mode: wal_write_mode(&context),
            log_bytes_max: context.budget.metadata_log_bytes(),
            expects_other_nodes: !config.node.has_broker_role(),
            on_fatal: Arc::new(move |error: &QuorumError| exit_on_fatal_error(error, &abort_tasks)),
        };
        let quorum = Quorum::open(quorum_config, log, env.clone()).await?;
        if let Some(error) = committed.failure().borrow().clone() {
            return Err(error.into());
        }
        let settings = Arc::new(ArcSwap::from_pointee(controller_config(&context, own_broker)));
        let runtime =
            ottla_controller::new_runtime(quorum.clone(), committed.clone(), env.clone(), settings);
        let runtime = Arc::new(runtime);
        let apis = Arc::new(ControllerApis {
            id: context.id,
            cluster_id: cluster_id.into(),
            env: env.clone(),
            config: context.live_config.clone(),
            handle: ControllerHandle::new(runtime.clone(), committed.clone(), env.clock.clone()),
            quotas: client_quotas::for_controller(&context, &committed),
            headroom: context.headroom.clone(),
            committed_metadata: committed,
            quorum,
            endpoints,
            request_counters: context.request_counters.clone(),
            releases: context.release_check(),
        });
        #[cfg(any(test, feature = "testing"))]
        crate::testing::observe(
            &apis.cluster_id,
            &context.metrics,
            &apis.committed_metadata,
            Some(&apis.quorum),
        );
        let bucket_owner = BucketOwner::new(&context, &apis);
        let mut tasks = start_background_tasks(&context, &apis, bucket_owner.clone());
        if own_broker.is_some() {
            tasks.push(abort_on_conflict(&apis));
            runtime.wait_until_leading().await?;
        }
        gauges::register_controller(&context.metrics, &apis);
        dispatcher.activate(apis.clone());
        Ok(ControllerServer {
            apis,
            runtime,
            listeners,
            connector: context.security.to_controllers.clone(),
            bucket_owner,
            tasks,
            _parent_lock: dedicated_parent.and_then(LockedDir::into_lock),
            _import_rollback: import_rollback,
        })
    }
}

fn wal_write_mode(context: &NodeContext) -> WalWriteMode {
    match context.env.tasks.has_threads() {
        true => WalWriteMode::DedicatedThread,
        false => WalWriteMode::Inline,
    }
}

/// As in Kafka, the quorum uses the first of `controller.listener.names`.
fn quorum_endpoint<'a>(context: &NodeContext, endpoints: &'a [Endpoint]) -> Option<&'a Endpoint> {
    let mut names = context.config.node.controller_listener_names.iter();
    names.find_map(|name| endpoints.iter().find(|it| it.name.eq_ignore_ascii_case(name)))
}

fn controller_config(
    context: &NodeContext,
    own_broker: Option<&RegisterBrokerParams>,
) -> ControllerConfig {
    ControllerConfig {
        deleted_topics: context.test_control.as_ref().map(|it| it.deleted_topics.clone()),
        letter_case: letter_case(&context.config, &context.env.files),
        ..ControllerConfig::new(&context.config, own_broker.map(|broker| broker.id))
    }
}

/// The first records of the cluster, in case this node founds one.
fn bootstrap_batches(
    context: &NodeContext,
    imported: Option<ImportedMetadata>,
    own_broker: Option<&RegisterBrokerParams>,
) -> Vec<JournalBatch> {
    let min_isr = context.config.topic_defaults.min_insync_replicas;
    // As in Kafka, only a quorum that is found through bootstrap servers has level 1.
    let is_dynamic =
        own_broker.is_none() && context.config.node.controller_quorum_voters.is_empty();
    let first_records = |levels: FeatureLevels, credentials: &[_]| {
        let mut levels =
            crate::test_control::release_feature_levels(&context.config).unwrap_or(levels);
        levels.insert(KRAFT_FEATURE, i16::from(is_dynamic));
        bootstrap(own_broker, min_isr, &levels, credentials)
    };
    let records = match imported {
        Some(ImportedMetadata::Cluster(records)) => records,
        Some(ImportedMetadata::Formatted { levels, credentials, .. }) => {
            first_records(levels, &credentials)
        }
        None => first_records(default_feature_levels(), &[]),
    };
    let now_ms = context.env.clock.wall_ms();
    let chunks = records.chunks(BOOTSTRAP_BATCH_RECORDS_MAX);
    chunks.map(|chunk| encode_metadata_batch(chunk, now_ms)).collect()
}

fn start_background_tasks(
    context: &Arc<NodeContext>,
    apis: &Arc<ControllerApis>,
    bucket_owner: Option<Arc<BucketOwner>>,
) -> Vec<AbortOnDropHandle<()>> {
    let NodeContext { env, config, .. } = &**context;
    let has_broker_role = config.node.has_broker_role();
    let mut tasks = vec![
        env.tasks.spawn_control(apis.handle.run()),
        env.tasks.spawn_control(abort_on_unreadable_record(&apis.committed_metadata)),
    ];
    let registration = RegisterControllerParams {
        id: context.id,
        incarnation_id: context.incarnation_id,
        endpoints: apis.endpoints.clone(),
        features: supported_features(config),
    };
    let client =
        client_for(&context.security.to_controllers, apis, apis.committed_metadata.clone());
    let registering = ottla_cluster::register_controller(client, registration, has_broker_role);
    tasks.push(env.tasks.spawn_control(registering));
    apis.committed_metadata.subscribe(context.track_cluster_size());
    let local =
        LocalController { id: apis.id, handle: apis.handle.clone(), quorum: apis.quorum.clone() };
    let listener = config.listeners.inter_broker.clone();
    let connector = context.security.to_brokers.clone();
    let (metadata, draining) = (apis.committed_metadata.clone(), context.draining.clone());
    let watching = ottla_cluster::watch_brokers(connector, local, metadata, listener, draining);
    tasks.push(env.tasks.spawn_control(watching));
    let test_hooks = context.test_control.as_ref().map(|control| control.hooks());
    let balancing =
        crate::balancer::run_balancer(apis.clone(), context.metrics.clone(), test_hooks);
    tasks.push(env.tasks.spawn_data(balancing));
    let quorum = Arc::downgrade(&apis.quorum);
    apis.committed_metadata.subscribe(move |delta: &MetadataDelta| {
        if let Some(quorum) = quorum.upgrade() {
            quorum.set_retired_nodes(delta.after.node_marks().retired().map(|id| id.0).collect());
        }
    });
    tasks.extend(bucket_owner.map(|owner| env.tasks.spawn_data(owner.run())));
    if !has_broker_role {
        // On a combined node the broker keeps the live settings current.
        let mut dynamic_config = DynamicConfigPublisher::new(context.live_config.clone());
        let owner = context.clone();
        dynamic_config.subscribe(Reconfigurable::Certificates, move |_| {
            let node = owner.clone();
            let configure = move || node.security.certificates.configure(&node.live_config.load());
            owner.env.tasks.spawn_blocking(configure);
        });
        let context = context.clone();
        dynamic_config.subscribe(Reconfigurable::SocketServer, move |_| {
            let (tasks, context) = (&context.env.tasks, context.clone());
            tasks.spawn_blocking(move || context.configure_quotas());
        });
        apis.committed_metadata
            .subscribe(move |delta: &MetadataDelta| dynamic_config.on_metadata_update(delta));
    }
    tasks.into_iter().map(AbortOnDropHandle::new).collect()
}

/// A client of the controllers on the node of `apis`, whose changes show on `publisher`.
pub fn client_for(
    connector: &PeerConnector,
    apis: &ControllerApis,
    publisher: Arc<Publisher>,
) -> ControllerClient {
    let ControllerApis { id, cluster_id, handle, quorum, .. } = apis;
    let local = LocalController { id: *id, handle: handle.clone(), quorum: quorum.clone() };
    ControllerClient::new(connector, cluster_id.clone(), publisher, quorum.leader(), Some(local))
}

/// Aborts the process if a record that `publisher` receives later cannot be decoded.
pub fn abort_on_unreadable_record(publisher: &Publisher) -> impl Future<Output = ()> + use<> {
    let mut failure = publisher.failure();
    async move {
        if let Ok(error) = failure.wait_for(Option::is_some).await {
            let error = error.as_ref().map(ToString::to_string).unwrap_or_default();
            ottla_base::common::broken_invariant("node", "metadata can be read", &error);
        }
    }
}

/// Ends the process when its metadata turns out to conflict with the quorum's, since the node has
/// acted on it.
fn abort_on_conflict(apis: &ControllerApis) -> AbortOnDropHandle<()> {
    let (quorum, tasks) = (apis.quorum.clone(), apis.env.tasks.clone());
    AbortOnDropHandle::new(apis.env.tasks.spawn_control(async move {
        let conflict = quorum.wait_for_conflict().await;
        exit_on_fatal_error(&quorum.give_way(conflict).await, &tasks);
    }))
}

/// The running quorum member and controller.
pub struct ControllerServer {
    pub apis: Arc<ControllerApis>,
    runtime: Arc<Runtime<Controller>>,
    listeners: ListenerGroup,
    connector: PeerConnector,
    bucket_owner: Option<Arc<BucketOwner>>,
    tasks: Vec<AbortOnDropHandle<()>>,
    _parent_lock: Option<FileLock>,
    _import_rollback: Option<ImportRollback>,
}

impl ControllerServer {
    /// A client of the active controller whose image is this controller's.
    pub fn client(&self) -> ControllerClient {
        client_for(&self.connector, &self.apis, self.apis.committed_metadata.clone())
    }

    /// Waits until this controller has all committed metadata, and none of another history. Then it
    /// runs the `rest` of the node's startup.
    ///
    /// # Errors
    /// Those of `rest`. Or the metadata conflicts with the quorum's: `rest` has then been dropped,
    /// the controller has stopped, and its ports are free.
    pub async fn finish_startup<T>(
        &mut self,
        rest: impl Future<Output = Result<T, NodeError>>,
    ) -> Result<T, NodeError> {
        let (quorum, client) = (&self.apis.quorum, self.client());
        let starting = Box::pin(async {
            controller_link::catch_up(&client).await;
            quorum.wait_until_verified().await;
            let started = rest.await?;
            quorum.wait_until_old_self_is_replaced().await;
            Ok(started)
        });
        let conflict = tokio::select! {
            biased;
            conflict = quorum.wait_for_conflict() => conflict,
            result = starting => {
                self.tasks.push(abort_on_conflict(&self.apis));
                return result;
            }
        };
        self.runtime.stop();
        let error = quorum.give_way(conflict).await;
        self.listeners.close(self.apis.env.clock.deadline_in(SHUTDOWN_GRACE)).await;
        Err(error.into())
    }

    /// See [`BucketOwner::finish_uploads`].
    pub async fn finish_uploads(&self) {
        if let Some(owner) = &self.bucket_owner {
            Box::pin(owner.finish_uploads()).await;
        }
    }

    /// Leaves the quorum and closes its log. The listeners stay open until then, because the
    /// successor may need this member's vote.
    pub async fn shut_down(&self, deadline: Instant) -> Result<(), NodeError> {
        self.runtime.stop();
        let result = self.apis.quorum.shutdown().await;
        self.listeners.close(deadline).await;
        Ok(result?)
    }
}

impl Drop for ControllerServer {
    /// Subscribers hold the publisher in turn. Without breaking that cycle, a node that has stopped
    /// or failed to start would keep its files and threads until the process exits.
    fn drop(&mut self) {
        self.runtime.stop();
        self.apis.committed_metadata.unsubscribe_all();
    }
}

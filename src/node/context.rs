//! The resources that all components of a node share.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use uuid::Uuid;

use super::security::NodeSecurity;
use super::{MemoryBudget, NodeError, TestControl, client_quotas, descriptors, settings};
use ottla_base::common::BrokerId;
use ottla_base::env::{Env, Headroom, PauseSwitch};
use ottla_base::telemetry::Metrics;
use ottla_broker::RequestCounters;
use ottla_cluster::ReleaseCheck;
use ottla_config::BrokerConfig;
use ottla_metadata::MetadataDelta;
use ottla_net::{ClusterSize, ConnectionQuotas, MemoryPool, PendingLogins};
use ottla_remote::{Bucket, open_store};
use ottla_security::quota::ConnectionRates;

/// What a node's broker and controller have in common.
pub struct NodeContext {
    pub id: BrokerId,
    /// Tells this run of the node from all others.
    pub incarnation_id: Uuid,
    pub env: Env,
    /// The static settings.
    pub config: Arc<BrokerConfig>,
    /// The static settings with the dynamic ones on top, once the metadata is known.
    pub live_config: Arc<ArcSwap<BrokerConfig>>,
    pub is_embedded: bool,
    pub test_control: Option<Arc<TestControl>>,
    pub metrics: Arc<Metrics>,
    pub request_counters: Arc<RequestCounters>,
    pub budget: MemoryBudget,
    /// The request frames of the broker's listeners.
    pub frame_pool: MemoryPool,
    pub headroom: Headroom,
    pub connection_limits: Arc<ConnectionQuotas>,
    pub connection_rates: Arc<ConnectionRates>,
    pub security: NodeSecurity,
    pub bucket: Option<Bucket>,
    /// Why this node's controller cannot restore the cluster, which ends the broker's startup.
    pub restore_failure: Arc<OnceLock<String>>,
    /// Set when shutdown begins.
    pub draining: Arc<AtomicBool>,
}

impl NodeContext {
    pub fn new(
        config: BrokerConfig,
        env: Env,
        is_embedded: bool,
        test_control: Option<Arc<TestControl>>,
        bucket: Option<Bucket>,
    ) -> Result<Arc<Self>, NodeError> {
        let switch = test_control.as_ref().map(|_| PauseSwitch::default());
        let env = Env { tasks: env.tasks.with_pause_switch(switch), ..env };
        let security = NodeSecurity::load(&config, &env)?;
        let store =
            open_store(&config.remote, &env).map_err(|it| NodeError::Remote(it.to_string()))?;
        let bucket = store.map(|store| bucket.unwrap_or(Bucket(store)));
        let metrics = Arc::new(Metrics::new());
        security.certificates.register_metrics(&metrics);
        let budget = MemoryBudget::from_config(&config, &env.files);
        budget.log_limits(&config);
        descriptors::log_shortage(&config);
        let frame_pool = budget.frame_pool(&config);
        let config = Arc::new(config);
        let limits = settings::connection_limits(&config, &env.net, budget);
        Ok(Arc::new(Self {
            id: BrokerId(config.node.node_id),
            incarnation_id: env.random.uuid(),
            live_config: Arc::new(ArcSwap::new(config.clone())),
            is_embedded,
            bucket: bucket.map(|it| if config.remote.read_only { it.into_read_only() } else { it }),
            restore_failure: Arc::default(),
            test_control,
            metrics,
            request_counters: Arc::default(),
            budget,
            headroom: budget.headroom(&env, &frame_pool),
            frame_pool,
            connection_limits: ConnectionQuotas::new(
                limits,
                PendingLogins::new(budget.login_bytes()),
            ),
            connection_rates: client_quotas::connection_rates(&config),
            security,
            draining: Arc::default(),
            config,
            env,
        }))
    }

    /// Marks the node as shutting down, for which a paused one has to run again.
    pub fn begin_draining(&self) {
        self.draining.store(true, Ordering::Relaxed);
        self.env.tasks.pause_switch().into_iter().for_each(PauseSwitch::resume);
    }

    /// Applies the live settings to the connection limits. This may look up host names.
    pub fn configure_quotas(&self) {
        let config = self.live_config.load_full();
        self.connection_limits.configure(settings::connection_limits(
            &config,
            &self.env.net,
            self.budget,
        ));
    }

    pub fn release_check(&self) -> ReleaseCheck {
        ReleaseCheck::new(&self.security.to_brokers, &self.config.listeners.inter_broker)
    }

    /// A subscriber that keeps the connection reserves in step with the registered nodes.
    pub fn track_cluster_size(&self) -> impl Fn(&MetadataDelta) + Send + Sync + use<> {
        let limits = self.connection_limits.clone();
        move |delta| {
            let image = &delta.after;
            let brokers = image.brokers().count();
            let others = image.controllers().filter(|node| image.broker(node.id).is_none());
            limits.set_cluster_size(ClusterSize { nodes: brokers + others.count(), brokers });
        }
    }
}

//! Starts the broker side of a node (Kafka: `BrokerServer`): replicas, coordinators, registration
//! and background tasks.

use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::sync::Notify;

use super::controller_server::ControllerServer;
use super::coordinators::Coordinators;
use super::dirs::{self, LogDirs};
use super::metadata_publisher::BrokerMetadataPublisher;
use super::{NodeContext, NodeError, dir_reports, settings};
use crate::broker::{Broker, RequestCounters};
use crate::config::BrokerConfig;
use crate::controller::RegisterBrokerParams;
use crate::metadata::Endpoint;
use crate::replica::LogCleaner;

/// A registered broker that follows the metadata but does not listen yet.
pub struct BrokerServer {
    pub broker: Arc<Broker>,
    /// Notified when the listener settings change.
    pub listener_changes: Arc<Notify>,
}

pub async fn start(
    context: &NodeContext,
    static_config: &BrokerConfig,
    controller: &ControllerServer,
    log_dirs: LogDirs,
    mut registration: RegisterBrokerParams,
    controller_endpoints: Vec<Endpoint>,
) -> Result<BrokerServer, NodeError> {
    let NodeContext { env, metrics, budget, headroom, .. } = context;
    let id = registration.id;
    let cluster_id = log_dirs.online[0].cluster_id().into();
    let previous_epoch = controller.previous_broker_epoch(id);
    let image = controller.publisher.image();
    let config = Arc::new(settings::with_dynamic(static_config, &image));
    let live_config = Arc::new(ArcSwap::new(config.clone()));

    let replicas = dirs::open_replicas(context, &config, &image, log_dirs, previous_epoch)?;
    drop(image);
    let coordinators = Coordinators::new(context, &live_config, controller, &replicas);
    let cleaner = LogCleaner::start(env, metrics, &replicas, budget.cleaner_config(&config));
    let broker_publisher =
        BrokerMetadataPublisher::new(&live_config, &replicas, cleaner, &coordinators, *budget);
    let listener_changes = broker_publisher.listener_changes();
    controller.publisher.subscribe(broker_publisher);

    if !controller.is_fresh {
        registration.previous_broker_epoch =
            previous_epoch.filter(|_| replicas.log_dirs.had_clean_shutdown()).unwrap_or(-1);
        controller.handle.submit(registration).await?.map_err(NodeError::Register)?;
    }
    let broker = Arc::new(Broker {
        id,
        cluster_id,
        env: env.clone(),
        metrics: metrics.clone(),
        config: live_config,
        publisher: controller.publisher.clone(),
        replicas,
        groups: coordinators.groups,
        txns: coordinators.txns,
        markers: coordinators.markers,
        producer_ids: coordinators.producer_ids,
        controller: controller.handle.clone(),
        quorum: controller.quorum.clone(),
        controller_endpoints,
        request_counters: RequestCounters::default(),
        headroom: headroom.clone(),
        partition_memory: budget.partition_memory(),
        fetch_memory: budget.fetch_memory(),
    });
    Ok(BrokerServer { broker, listener_changes })
}

/// Flushes the logs that were recovered, then starts housekeeping and the log directories' tasks.
pub async fn start_background_tasks(broker: &Arc<Broker>) {
    let Broker { env, replicas, controller, .. } = &**broker;
    replicas.log_dirs.flush_recovered_logs().await;
    let intervals = settings::housekeeping_intervals(&broker.config.load());
    env.tasks.spawn_data(replicas.housekeeper.clone().run_housekeeping(intervals));
    env.tasks.spawn_data(replicas.mover.clone().run(
        dir_reports::assignment_reporter(controller.clone(), broker.id),
        dir_reports::failure_reporter(controller.clone(), broker.id),
    ));
    dir_reports::start_cordon_reports(broker).await;
}

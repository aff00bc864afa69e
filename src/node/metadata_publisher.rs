//! How metadata changes reach the components of a broker (Kafka: `BrokerMetadataPublisher`).
//!
//! [`BrokerMetadataPublisher`] consumes [`MetadataDelta`]s and knows nothing about the quorum. It
//! can subscribe to any `Publisher`, regardless of how that publisher receives its records.

use std::sync::Arc;

use tokio::sync::Notify;

use super::coordinators::Coordinators;
use super::reconfigure::{DynamicConfigPublisher, Reconfigurable};
use super::{NodeContext, settings};
use ottla_cluster::ReplicaFetchers;
use ottla_config::ReplicationKeys;
use ottla_coordinator::group::GroupCoordinator;
use ottla_coordinator::share::ShareCoordinator;
use ottla_coordinator::txn::TxnCoordinator;
use ottla_metadata::{MetadataDelta, MetadataSubscriber};
use ottla_replica::{LogCleaner, ReplicaLifecycle, Replicas};
use ottla_security::acl::StandardAuthorizer;

/// Applies each metadata change to the broker's configuration, replicas and coordinators.
pub struct BrokerMetadataPublisher {
    dynamic_config: DynamicConfigPublisher,
    replicas: Arc<ReplicaLifecycle>,
    fetchers: Arc<ReplicaFetchers>,
    authorizer: Option<Arc<StandardAuthorizer>>,
    groups: Arc<GroupCoordinator>,
    txns: Arc<TxnCoordinator>,
    share_coordinator: Arc<ShareCoordinator>,
    /// Notified when the listener settings change. The socket server cannot be called directly,
    /// because it starts after the first image has been applied.
    pub listener_changes: Arc<Notify>,
}

impl MetadataSubscriber for BrokerMetadataPublisher {
    /// The order matters: new replicas use the new topic defaults, a new right must not open a
    /// deleted topic of the same name, and a coordinator needs the rights and its shards' replicas.
    ///
    /// This runs on the thread that publishes the image, and blocks it while partition directories
    /// are created or renamed.
    fn on_metadata_update(&self, delta: &MetadataDelta) {
        self.dynamic_config.on_metadata_update(delta);
        self.replicas.apply_delta(delta);
        self.fetchers.on_metadata_update(delta);
        if let Some(authorizer) = &self.authorizer {
            authorizer.set_acls(delta.after.acls());
        }
        self.share_coordinator.on_metadata_update(delta);
        self.groups.on_metadata_update(delta);
        self.txns.on_metadata_update(delta);
    }
}

impl BrokerMetadataPublisher {
    /// Connects every [`Reconfigurable`] component to its dynamic settings.
    pub fn new(
        context: &NodeContext,
        replicas: &Arc<Replicas>,
        fetchers: &Arc<ReplicaFetchers>,
        cleaner: Arc<LogCleaner>,
        coordinators: &Coordinators,
        authorizer: Option<Arc<StandardAuthorizer>>,
    ) -> Self {
        let (live_config, budget) = (&context.live_config, context.budget);
        let mut dynamic_config = DynamicConfigPublisher::new(live_config.clone());
        coordinators.subscribe(&mut dynamic_config);
        dynamic_config.subscribe(Reconfigurable::Cleaner, move |update| {
            cleaner.configure(budget.cleaner_config(update.config));
        });
        let lifecycle = replicas.lifecycle.clone();
        dynamic_config.subscribe(Reconfigurable::TopicDefaults, move |update| {
            lifecycle.set_topic_defaults(update.config.topic_defaults.clone());
        });
        let log_dirs = replicas.log_dirs.clone();
        dynamic_config.subscribe(Reconfigurable::Directories, move |update| {
            log_dirs.configure(settings::directory_settings(update.config));
        });
        set_throttles(replicas, &live_config.load().replication);
        let throttled = replicas.clone();
        dynamic_config.subscribe(Reconfigurable::Replication, move |update| {
            set_throttles(&throttled, &update.config.replication);
        });
        let certificates = context.security.certificates.clone();
        dynamic_config.subscribe(Reconfigurable::Certificates, move |update| {
            certificates.configure(update.config);
        });
        let listener_changes = Arc::new(Notify::new());
        let notify = listener_changes.clone();
        dynamic_config.subscribe(Reconfigurable::SocketServer, move |_| notify.notify_one());
        dynamic_config.assert_all_subscribed();
        Self {
            dynamic_config,
            replicas: replicas.lifecycle.clone(),
            fetchers: fetchers.clone(),
            authorizer,
            groups: coordinators.groups.clone(),
            txns: coordinators.txns.clone(),
            share_coordinator: coordinators.share_persister.coordinator().clone(),
            listener_changes,
        }
    }
}

fn set_throttles(replicas: &Replicas, settings: &ReplicationKeys) {
    replicas.reader.leader_throttle.set_rate(settings.leader_throttled_rate);
    replicas.follower.throttle.set_rate(match settings.follower_throttled_rate {
        i64::MAX if settings.balancer_enable => settings.balancer_throttled_rate,
        rate => rate,
    });
}

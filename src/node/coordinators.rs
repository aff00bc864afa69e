//! Builds the coordinators and connects them to their topics' partitions.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::NodeContext;
use super::controller_link::ControllerLink;
use super::reconfigure::{DynamicConfigPublisher, Reconfigurable};
use ottla_base::common::millis;
use ottla_base::machine::Journal;
use ottla_broker::{LocalMarkerWriter, MarkerChannel, Registry, StatePersister};
use ottla_cluster::{BrokerPeers, ProducerIdAllocator};
use ottla_config::{GroupKeys, TxnKeys};
use ottla_coordinator::JournalProvider;
use ottla_coordinator::group::GroupCoordinator;
use ottla_coordinator::share::ShareCoordinator;
use ottla_coordinator::txn::{ProducerIdSource, TxnCoordinator};
use ottla_metadata::{GROUP_TOPIC, SHARE_TOPIC, TXN_TOPIC};
use ottla_net::{PeerPool, PeerPurpose};
use ottla_protocol::batch::Compression;
use ottla_registry::Evaluator;
use ottla_replica::{PartitionJournal, Replicas};

/// How many writes at once can ask the transaction coordinator on one other broker.
const ENROLLMENT_CONNECTIONS_MAX: usize = 8;
/// How many share groups at once can ask the share coordinator on one other broker.
const SHARE_STATE_CONNECTIONS_MAX: usize = 8;

/// How many lookups of schemas at once can go to their leader, and as many other requests.
const REGISTRY_CONNECTIONS_MAX: usize = 8;

pub struct Coordinators {
    pub groups: Arc<GroupCoordinator>,
    pub txns: Arc<TxnCoordinator>,
    pub share_persister: Arc<StatePersister>,
    pub registry: Registry,
    pub markers: LocalMarkerWriter,
    pub txn_peers: BrokerPeers,
    pub producer_ids: Arc<ProducerIdAllocator>,
    /// The coordinators' own copies of their settings, which a dynamic change replaces.
    group_keys: Arc<ArcSwap<GroupKeys>>,
    txn_keys: Arc<ArcSwap<TxnKeys>>,
}

impl Coordinators {
    pub fn new(
        context: &NodeContext,
        controller: &ControllerLink,
        replicas: &Arc<Replicas>,
    ) -> Self {
        let NodeContext { env, id, live_config: config, headroom, .. } = context;
        let (id, metrics) = (*id, context.metrics.clone());
        let current = config.load();
        let group_keys = Arc::new(ArcSwap::from_pointee(current.group.clone()));
        let txn_keys = Arc::new(ArcSwap::from_pointee(current.txn.clone()));
        // Loading the configuration has already rejected ids that name no codec.
        let codec = Compression::from_id(current.group.offsets_topic_compression_codec as u8);
        let groups = Arc::new(GroupCoordinator::new(
            env.clone(),
            id,
            group_keys.clone(),
            journal_provider(replicas, GROUP_TOPIC, codec.unwrap_or_default()),
            Arc::new(move |effect| effect.emit(&metrics)),
            headroom.clone(),
        ));
        if !current.is_explicit("offsets.retention.minutes") {
            let topics = replicas.topics.clone();
            let retention =
                move |name: &str| Some(topics.by_name(name)?.config().record_lifetime_ms());
            groups.keep_offsets_with_records(Box::new(retention));
        }
        let markers = LocalMarkerWriter {
            env: env.clone(),
            config: config.clone(),
            replicas: replicas.clone(),
            groups: groups.clone(),
        };
        let peers = |purpose, connections_max| {
            let pool = PeerPool::new(&context.security.to_brokers, purpose, connections_max);
            BrokerPeers::new(env, config.clone(), controller.applied_metadata.clone(), pool)
        };
        let marker_channel =
            MarkerChannel::new(id, markers.clone(), peers(PeerPurpose::Markers, 1));
        let txn_peers = peers(PeerPurpose::Enrollment, ENROLLMENT_CONNECTIONS_MAX);
        let producer_ids = Arc::new(ProducerIdAllocator::new(controller.client.clone(), id));
        let txns = Arc::new(TxnCoordinator::new(
            env.clone(),
            id,
            txn_keys.clone(),
            journal_provider(replicas, TXN_TOPIC, Compression::None),
            producer_id_source(producer_ids.clone()),
            Arc::new(marker_channel),
        ));
        let share_peers = peers(PeerPurpose::ShareState, SHARE_STATE_CONNECTIONS_MAX);
        let persister = share_persister(context, controller, replicas, share_peers);
        let share_persister = Arc::new(persister.clone());
        groups.connect_share_state(Box::new(move |it| Box::pin(persister.clone().call_all(it))));
        let metadata = controller.applied_metadata.clone();
        let limits = context.budget.registry_limits(headroom, metadata, &controller.cluster_id);
        let evaluator = Evaluator::new(env.tasks.clone(), limits);
        Self {
            registry: Registry::new(evaluator, || {
                peers(PeerPurpose::Registry, REGISTRY_CONNECTIONS_MAX)
            }),
            groups,
            txns,
            share_persister,
            markers,
            txn_peers,
            producer_ids,
            group_keys,
            txn_keys,
        }
    }

    pub fn subscribe(&self, dynamic_config: &mut DynamicConfigPublisher) {
        let (group, txn) = (self.group_keys.clone(), self.txn_keys.clone());
        dynamic_config.subscribe(Reconfigurable::Groups, move |update| {
            group.store(Arc::new(update.config.group.clone()));
        });
        dynamic_config.subscribe(Reconfigurable::Transactions, move |update| {
            txn.store(Arc::new(update.config.txn.clone()));
        });
    }
}

fn share_persister(
    context: &NodeContext,
    controller: &ControllerLink,
    replicas: &Arc<Replicas>,
    peers: BrokerPeers,
) -> StatePersister {
    let NodeContext { env, id, config, headroom, .. } = context;
    let keys = &config.share_coordinator;
    let codec = Compression::from_id(keys.state_topic_compression_codec as u8);
    let journals = journal_provider(replicas, SHARE_TOPIC, codec.unwrap_or_default());
    let local = ShareCoordinator::new(env.clone(), *id, keys.clone(), journals, headroom.clone());
    let (metadata, timeout) = (controller.applied_metadata.clone(), millis(keys.write_timeout_ms));
    StatePersister::new(env.clone(), *id, Arc::new(local), metadata, peers, timeout)
}

fn producer_id_source(ids: Arc<ProducerIdAllocator>) -> ProducerIdSource {
    Arc::new(move || {
        let ids = ids.clone();
        Box::pin(async move { ids.allocate().await.ok() })
    })
}

/// Gives a coordinator the local partitions of its `topic` as journals.
fn journal_provider(
    replicas: &Arc<Replicas>,
    topic: &'static str,
    compression: Compression,
) -> JournalProvider {
    let replicas = replicas.clone();
    Box::new(move |index| {
        let partition = replicas.topics.partition(topic, index)?;
        let journal = PartitionJournal::new(replicas.writer.clone(), partition);
        Some(Arc::new(journal.with_compression(compression)) as Arc<dyn Journal>)
    })
}

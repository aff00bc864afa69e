//! Builds the group and transaction coordinators and connects them to their topics' partitions.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::NodeContext;
use super::controller_link::ControllerLink;
use super::reconfigure::{DynamicConfigPublisher, Reconfigurable};
use ottla_base::common::BrokerId;
use ottla_base::machine::Journal;
use ottla_base::telemetry::{Event as _, Metrics};
use ottla_broker::cluster::{BrokerPeers, ProducerIdAllocator};
use ottla_broker::{LocalMarkerWriter, MarkerChannel};
use ottla_config::{BrokerConfig, GroupKeys, TxnKeys};
use ottla_coordinator::JournalProvider;
use ottla_coordinator::group::{GroupCoordinator, GroupEffectHandler};
use ottla_coordinator::txn::{ProducerIdSource, TxnCoordinator};
use ottla_metadata::{GROUP_TOPIC, TXN_TOPIC};
use ottla_net::PeerPool;
use ottla_protocol::batch::Compression;
use ottla_replica::{PartitionJournal, Replicas};

/// How many writes at once can ask the transaction coordinator on one other broker.
const ENROLLMENT_CONNECTIONS_MAX: usize = 8;

pub struct Coordinators {
    pub groups: Arc<GroupCoordinator>,
    pub txns: Arc<TxnCoordinator>,
    pub markers: LocalMarkerWriter,
    pub txn_peers: BrokerPeers,
    pub producer_ids: Arc<ProducerIdAllocator>,
    pub settings: DynamicSettings,
}

/// The coordinators' own copies of their settings, which a dynamic change replaces.
#[derive(Clone)]
pub struct DynamicSettings {
    group: Arc<ArcSwap<GroupKeys>>,
    txn: Arc<ArcSwap<TxnKeys>>,
}

impl DynamicSettings {
    pub fn subscribe(&self, dynamic_config: &mut DynamicConfigPublisher) {
        let Self { group, txn } = self.clone();
        dynamic_config.subscribe(Reconfigurable::Groups, move |update| {
            group.store(Arc::new(update.config.group.clone()));
        });
        dynamic_config.subscribe(Reconfigurable::Transactions, move |update| {
            txn.store(Arc::new(update.config.txn.clone()));
        });
    }
}

impl Coordinators {
    pub fn new(
        context: &NodeContext,
        config: &Arc<ArcSwap<BrokerConfig>>,
        controller: &ControllerLink,
        replicas: &Arc<Replicas>,
    ) -> Self {
        let NodeContext { env, metrics, headroom, .. } = context;
        let current = config.load();
        let id = BrokerId(current.node.node_id);
        let group = Arc::new(ArcSwap::from_pointee(current.group.clone()));
        let txn = Arc::new(ArcSwap::from_pointee(current.txn.clone()));
        // Loading the configuration has already rejected ids that name no codec.
        let codec = Compression::from_id(current.group.offsets_topic_compression_codec as u8);
        let groups = Arc::new(GroupCoordinator::new(
            env.clone(),
            id,
            group.clone(),
            journal_provider(replicas, GROUP_TOPIC, codec.unwrap_or_default()),
            group_effect_handler(metrics.clone()),
            headroom.clone(),
        ));
        let markers = LocalMarkerWriter {
            env: env.clone(),
            config: config.clone(),
            replicas: replicas.clone(),
            groups: groups.clone(),
        };
        let peers = |client_id, connections_max| {
            let pool = PeerPool::new(&context.security.to_brokers, client_id, connections_max);
            BrokerPeers::new(env, config.clone(), controller.applied_metadata.clone(), pool)
        };
        let marker_channel = MarkerChannel::new(id, markers.clone(), peers("ottla-markers", 1));
        let txn_peers = peers("ottla-enrollment", ENROLLMENT_CONNECTIONS_MAX);
        let producer_ids = Arc::new(ProducerIdAllocator::new(controller.client.clone(), id));
        let txns = Arc::new(TxnCoordinator::new(
            env.clone(),
            id,
            txn.clone(),
            journal_provider(replicas, TXN_TOPIC, Compression::None),
            producer_id_source(producer_ids.clone()),
            Arc::new(marker_channel),
        ));
        Self {
            groups,
            txns,
            markers,
            txn_peers,
            producer_ids,
            settings: DynamicSettings { group, txn },
        }
    }
}

fn group_effect_handler(metrics: Arc<Metrics>) -> GroupEffectHandler {
    Arc::new(move |effect| effect.emit(&metrics))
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

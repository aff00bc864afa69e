//! Builds the group and transaction coordinators and connects them to their topics' partitions.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::NodeContext;
use super::controller_link::ControllerLink;
use super::reconfigure::{DynamicConfigPublisher, Reconfigurable};
use crate::broker::{LocalMarkerWriter, MarkerChannel};
use crate::cluster::{BrokerPeers, ProducerIdAllocator};
use crate::common::BrokerId;
use crate::config::{BrokerConfig, GroupKeys, TxnKeys};
use crate::coordinator::JournalProvider;
use crate::coordinator::group::{GroupCoordinator, GroupEffectHandler};
use crate::coordinator::txn::{ProducerIdSource, TxnCoordinator};
use crate::machine::Journal;
use crate::metadata::{GROUP_TOPIC, TXN_TOPIC};
use crate::net::PeerPool;
use crate::protocol::batch::Compression;
use crate::replica::{PartitionJournal, Replicas};
use crate::telemetry::{Event as _, Metrics};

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
            BrokerPeers::new(env, config.clone(), controller.publisher.clone(), pool)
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

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use crate::node::Node;
    use crate::node::testing::TestHost;

    #[test]
    fn a_transactional_producer_is_served_before_any_find_coordinator_request() {
        // InitProducerId v0 for the id "x", with a timeout of 4096 ms.
        let request = b"\0\0\0\x11\0\x16\0\0\0\0\0\x01\xff\xff\0\x01x\0\0\x10\0";
        let error_code = async |node: &Node| {
            let mut stream = node.context.env.net.connect("127.0.0.1:9092").await.unwrap();
            stream.write_all(request).await.unwrap();
            // The length, the correlation id and the throttle time come first.
            stream.read_exact(&mut [0; 12]).await.unwrap();
            stream.read_i16().await.unwrap()
        };
        assert_eq!(TestHost::new().start(&[("log.dirs", "/a")], error_code, false), Ok(0));
    }
}

//! A broker's gauges of lag and its console. They share the connections on which they ask other
//! brokers, and the turns in which they answer them.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Semaphore;

use crate::NodeContext;
use ottla_broker::{Broker, QueryMessage};
use ottla_cluster::BrokerPeers;
use ottla_console::ConsoleNode;
use ottla_lag::{LagMeter, LogsQuery};
use ottla_net::{PeerPool, PeerPurpose};
use ottla_security::Authorizer;

/// How many pages and scrapes at once can ask one other broker.
const CONNECTIONS_MAX: usize = 4;
/// How many queries are answered at once. Pages wait for queries, so they have other turns.
const QUERY_TURNS: usize = 8;

pub struct Monitoring {
    pub console: Arc<ConsoleNode>,
    lag: Arc<LagMeter>,
    query_turns: Arc<Semaphore>,
}

impl Monitoring {
    pub fn start(
        context: &NodeContext,
        broker: &Arc<Broker>,
        authorizer: Option<Arc<dyn Authorizer>>,
    ) -> Arc<Self> {
        let pool =
            PeerPool::new(&context.security.to_brokers, PeerPurpose::Console, CONNECTIONS_MAX);
        let metadata = broker.applied_metadata.clone();
        let peers = Arc::new(BrokerPeers::new(&broker.env, broker.config.clone(), metadata, pool));
        let lag = LagMeter::start(broker, peers.clone());
        let console = ConsoleNode::start(broker, authorizer, peers, lag.clone());
        let certificates = context.security.certificates.clone();
        console.certificates.get_or_init(|| Box::new(move || certificates.days_left()));
        let query_turns = Arc::new(Semaphore::new(QUERY_TURNS));
        let monitoring = Arc::new(Self { console, lag, query_turns });
        let weak = Arc::downgrade(&monitoring);
        broker.monitoring_queries.get_or_init(|| {
            Box::new(move |message| {
                let monitoring = weak.upgrade();
                Box::pin(async move { monitoring?.answer_query(message).await })
            })
        });
        monitoring
    }

    async fn answer_query(self: Arc<Self>, message: QueryMessage) -> Option<Bytes> {
        let turn = self.query_turns.clone().acquire_owned().await;
        let tasks = self.console.broker.env.tasks.clone();
        let answer = tasks.spawn_blocking(move || {
            let _turn = turn;
            match message.name.as_str() {
                LogsQuery::NAME => self.lag.answer_query(&message.json),
                _ => self.console.clone().answer_query(message),
            }
        });
        answer.await.ok()?.map(Bytes::from)
    }
}

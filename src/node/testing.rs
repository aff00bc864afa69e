//! What tests need to start a node and to look into it.

use std::sync::{Arc, Weak};

use crate::context::NodeContext;
use crate::startup::Servers;
use crate::{Node, NodeOptions};
use ottla_base::env::SimProcess;
use ottla_base::telemetry::Metrics;
use ottla_broker::ControllerApis;
use ottla_config::{self as config, StartupSources};
use ottla_metadata::Publisher;
use ottla_quorum::Quorum;
use ottla_replica::Replicas;

pub use crate::http::{Health, QuorumHealth};
pub use crate::ports::http_port::{ClusterView, probe_quorum};
pub use crate::security::NodeSecurity;
pub use crate::security::authorizer::start as start_authorizer;
pub use crate::settings::housekeeping_intervals;

impl Node {
    pub fn context(&self) -> &NodeContext {
        &self.context
    }

    pub fn servers(&self) -> &Servers {
        &self.servers
    }

    pub fn servers_mut(&mut self) -> &mut Servers {
        &mut self.servers
    }

    pub fn controller_apis(&self) -> &Arc<ControllerApis> {
        &self.servers.controller.as_ref().expect("a node with the controller role").apis
    }
}

pub type Settings<'a> = &'a [(&'a str, &'a str)];

pub fn node_options(settings: Settings<'_>, topic: &str) -> NodeOptions {
    let keys = [
        ("listeners", "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093"),
        ("ottla.http.port", "-1"),
        ("log.flush.interval.messages", "1"),
    ];
    let argument = |(key, value): &(&str, &str)| {
        (String::from(*key), String::from(*key), String::from(*value))
    };
    let arguments = keys.iter().chain(settings).map(argument).collect();
    let (config, notices) =
        config::load(&StartupSources { arguments, ..StartupSources::default() })
            .expect("a configuration");
    let topics = vec![topic.parse().expect("a topic")];
    NodeOptions { topics, ..NodeOptions::new(config, notices) }
}

/// A side of a starting node. The references are weak, so that being observed keeps nothing alive.
pub struct NodeProbe {
    pub cluster_id: Arc<str>,
    pub metrics: Weak<Metrics>,
    pub publisher: Weak<Publisher>,
    /// Only the controller side has one.
    pub quorum: Option<Weak<Quorum>>,
}

/// Shows one side of the calling node to the checks, if it runs in a simulated cluster.
pub(crate) fn observe(
    cluster_id: &Arc<str>,
    metrics: &Arc<Metrics>,
    publisher: &Arc<Publisher>,
    quorum: Option<&Arc<Quorum>>,
) {
    SimProcess::expose(NodeProbe {
        cluster_id: cluster_id.clone(),
        metrics: Arc::downgrade(metrics),
        publisher: Arc::downgrade(publisher),
        quorum: quorum.map(Arc::downgrade),
    });
}

/// Shows the calling broker's replicas to the checks, before any of them has a role.
pub(crate) fn observe_replicas(replicas: &Arc<Replicas>) {
    SimProcess::expose(Arc::downgrade(replicas));
}

//! Reserves the ports of a local cluster for as long as it runs.
//!
//! A socket that is bound but does not listen keeps the system from handing its port to anyone who
//! asks for a free one. The node binds the port a second time, which `SO_REUSEADDR` allows. While
//! the node is down, connections to it are refused.
//!
//! BSD sockets refuse the second bind. There the node takes the socket itself, and its port is free
//! while it is down.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::NodeError;
use crate::ports::listeners::BoundPorts;
use ottla_base::common::CompactSort;
use ottla_base::env::Env;
use ottla_base::env::platform::IS_PORTABLE;
use ottla_config::{BrokerConfig, LOCAL_PEER_HOST, LocalNodePorts};

/// The ports of all nodes, in the order of their ids.
#[derive(Default)]
pub struct ReservedPorts {
    pub numbers: Vec<LocalNodePorts>,
    pub client_addresses: Vec<SocketAddr>,
    sockets: BoundPorts,
}

impl ReservedPorts {
    pub fn reserve(config: &BrokerConfig, env: &Env) -> Result<Self, NodeError> {
        let mut reserved = Self::default();
        let (host, ports) = (&config.listeners.client[0].host, config.local_client_ports()?);
        // The configured ports come first, so that none of them is drawn as a free one.
        let mut by_port = Vec::from_iter(ports.into_iter().enumerate());
        by_port.compact_sort_by_key(|(_, port)| *port == 0);
        let bind = |(index, port)| Ok((index, reserved.sockets.bind(host, port, env)?));
        let addresses: Result<BTreeMap<_, _>, NodeError> = by_port.into_iter().map(bind).collect();
        reserved.client_addresses = addresses?.into_values().collect();
        for index in 0..config.process_node_count() {
            let client = reserved.client_addresses[index].port();
            let free_port = || reserved.sockets.bind(LOCAL_PEER_HOST, 0, env).map(|it| it.port());
            let inter_broker = free_port()?;
            let controller = (index < config.local_voter_count()).then(free_port).transpose()?;
            reserved.numbers.push(LocalNodePorts { client, inter_broker, controller });
        }
        Ok(reserved)
    }

    /// The sockets that the nodes take instead of binding their ports.
    pub fn handed_over(&self) -> BoundPorts {
        if IS_PORTABLE { self.sockets.clone() } else { BoundPorts::default() }
    }
}

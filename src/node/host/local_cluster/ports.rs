//! Reserves the ports of a local cluster for as long as it runs.
//!
//! A socket that is bound but does not listen keeps the system from handing its port to anyone who
//! asks for a free one. The node binds the port a second time, which `SO_REUSEADDR` allows. While
//! the node is down, connections to it are refused.

use std::net::SocketAddr;

use crate::NodeError;
use crate::ports::listeners;
use ottla_base::env::{BoundSocket, Env};
use ottla_config::{BrokerConfig, LOCAL_PEER_HOST, LocalNodePorts};

/// The ports of all nodes, in the order of their ids.
#[derive(Default)]
pub struct ReservedPorts {
    pub numbers: Vec<LocalNodePorts>,
    pub client_addresses: Vec<SocketAddr>,
    sockets: Vec<BoundSocket>,
}

impl ReservedPorts {
    pub fn reserve(config: &BrokerConfig, env: &Env) -> Result<Self, NodeError> {
        let mut reserved = Self::default();
        let first = &config.listeners.client[0];
        // The configured ports come first, so that none of them is drawn as a free one.
        for index in 0..config.process_node_count() as u16 {
            let port = if first.port == 0 { 0 } else { first.port + index };
            let address = reserved.bind(&first.host, port, env)?;
            reserved.client_addresses.push(address);
        }
        for index in 0..config.process_node_count() {
            let client = reserved.client_addresses[index].port();
            let mut free_port = || reserved.bind(LOCAL_PEER_HOST, 0, env).map(|it| it.port());
            let inter_broker = free_port()?;
            let controller = (index < config.local_voter_count()).then(free_port).transpose()?;
            reserved.numbers.push(LocalNodePorts { client, inter_broker, controller });
        }
        Ok(reserved)
    }

    fn bind(&mut self, host: &str, port: u16, env: &Env) -> Result<SocketAddr, NodeError> {
        let (sockets, address) = listeners::bind(host, port, env)?;
        self.sockets.extend(sockets);
        Ok(address)
    }
}

//! Reserves the ports of a local cluster for as long as it runs.
//!
//! A socket that is bound but does not listen keeps the system from handing its port to anyone who
//! asks for a free one. The node binds the port a second time, which `SO_REUSEADDR` allows. While
//! the node is down, connections to it are refused.
//!
//! BSD sockets refuse the second bind. There the node takes the socket itself, and its port is free
//! while it is down.

use std::net::SocketAddr;

use crate::NodeError;
use crate::ports::listeners::BoundPorts;
use ottla_base::common::{CompactSort, IntoBTree};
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
        let addresses: Result<_, NodeError> = by_port.into_iter().map(bind).try_into_btree_map();
        reserved.client_addresses = addresses?.into_values().collect();
        for index in 0..config.process_node_count() {
            let client = reserved.client_addresses[index].port();
            let free_port = || reserved.sockets.bind(LOCAL_PEER_HOST, 0, env).map(|it| it.port());
            let inter_broker = free_port()?;
            let controller = (index < config.local_voter_count()).then(free_port).transpose()?;
            reserved.numbers.push(LocalNodePorts { client, inter_broker, controller });
        }
        if IS_PORTABLE {
            reserved.queue_peers()?;
        }
        Ok(reserved)
    }

    /// On macOS a socket that does not listen yet drops a connection instead of refusing it, so a
    /// node that is ahead of the others would wait for a retransmission.
    fn queue_peers(&self) -> Result<(), NodeError> {
        let ports = self.numbers.iter().flat_map(|it| [Some(it.inter_broker), it.controller]);
        ports.flatten().try_for_each(|port| self.sockets.queue_connections(LOCAL_PEER_HOST, port))
    }

    /// The sockets that the nodes take instead of binding their ports.
    pub fn handed_over(&self) -> BoundPorts {
        if IS_PORTABLE { self.sockets.clone() } else { BoundPorts::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::{Net, Tasks};

    #[tokio::test]
    async fn a_peer_that_comes_early_waits_in_the_queue() {
        let env = Env::real(Net::default(), Tasks::current());
        let mut reserved = ReservedPorts::default();
        let ports = [(); 3].map(|()| reserved.sockets.bind(LOCAL_PEER_HOST, 0, &env).unwrap());
        let [client, inter_broker, controller] = ports.map(|address| address.port());
        reserved.numbers.push(LocalNodePorts {
            client,
            inter_broker,
            controller: Some(controller),
        });
        reserved.queue_peers().unwrap();
        for address in &ports[1..] {
            assert!(env.net.connect(&address.to_string()).await.is_ok());
        }
    }
}

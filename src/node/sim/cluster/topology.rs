//! The nodes of a simulated cluster: their roles, addresses and settings.

use std::net::IpAddr;
use std::time::Duration;

use super::super::{DATA_DIR, node_options};
use crate::cli::NodeOptions;
use crate::env::Random;

pub type NodeId = i32;

pub const BROKER_PORT: u16 = 9092;
pub const CONTROLLER_PORT: u16 = 9093;
/// Kafka's default.
const SESSION_TIMEOUT: Duration = Duration::from_secs(9);
/// Most seeds use this one, since a run costs in proportion to its virtual time.
const SHORT_SESSION_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug, Clone)]
pub struct Topology {
    pub controllers: Vec<NodeId>,
    pub brokers: Vec<NodeId>,
    /// The nodes name the controllers as bootstrap servers instead of as static voters.
    pub uses_bootstrap_servers: bool,
    pub session_timeout: Duration,
}

pub fn ip(node: NodeId) -> IpAddr {
    [10, 0, 0, node as u8].into()
}

impl Topology {
    pub fn new(controllers: &[NodeId], brokers: &[NodeId]) -> Self {
        Self {
            controllers: controllers.to_vec(),
            brokers: brokers.to_vec(),
            uses_bootstrap_servers: false,
            session_timeout: SESSION_TIMEOUT,
        }
    }

    /// Three nodes with both roles.
    pub fn combined() -> Self {
        Self::new(&[1, 2, 3], &[1, 2, 3])
    }

    /// Three controllers and two brokers.
    pub fn separate() -> Self {
        Self::new(&[1, 2, 3], &[4, 5])
    }

    pub fn pick(random: &Random) -> Self {
        let mut topology = match random.below(16) {
            0..6 => Self::combined(),
            6..11 => Self::separate(),
            11 => Self::new(&[1, 2, 3, 4, 5], &[4, 5]),
            12 | 13 => Self::new(&[1], &[2, 3]),
            _ => Self::new(&[1], &[1, 2, 3]),
        };
        topology.uses_bootstrap_servers = random.below(4) == 0;
        if random.below(8) > 0 {
            topology.session_timeout = SHORT_SESSION_TIMEOUT;
        }
        topology
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        let only_brokers = self.brokers.iter().filter(|id| !self.controllers.contains(id));
        self.controllers.iter().chain(only_brokers).copied().collect()
    }

    pub fn heartbeat_interval(&self) -> Duration {
        (self.session_timeout / 4).min(Duration::from_secs(2))
    }

    pub fn node_options(&self, node: NodeId) -> NodeOptions {
        let (mut roles, mut listeners) = (Vec::new(), Vec::new());
        if self.brokers.contains(&node) {
            roles.push("broker");
            listeners.push(format!("PLAINTEXT://{}:{BROKER_PORT}", ip(node)));
        }
        let is_controller = self.controllers.contains(&node);
        if is_controller {
            roles.push("controller");
            listeners.push(format!("CONTROLLER://{}:{CONTROLLER_PORT}", ip(node)));
        }
        let contact = |id: &NodeId| match self.uses_bootstrap_servers {
            true => format!("{}:{CONTROLLER_PORT}", ip(*id)),
            false => format!("{id}@{}:{CONTROLLER_PORT}", ip(*id)),
        };
        let contacts: Vec<_> = self.controllers.iter().map(contact).collect();
        let contacts_key = match self.uses_bootstrap_servers {
            true => "controller.quorum.bootstrap.servers",
            false => "controller.quorum.voters",
        };
        let joins_by_itself = self.uses_bootstrap_servers && is_controller;
        node_options(&[
            ("node.id", &node.to_string()),
            ("process.roles", &roles.join(",")),
            ("listeners", &listeners.join(",")),
            ("controller.listener.names", "CONTROLLER"),
            (contacts_key, &contacts.join(",")),
            ("controller.quorum.auto.join.enable", &joins_by_itself.to_string()),
            ("broker.session.timeout.ms", &self.session_timeout.as_millis().to_string()),
            ("broker.heartbeat.interval.ms", &self.heartbeat_interval().as_millis().to_string()),
            ("log.dirs", DATA_DIR),
            ("ottla.http.port", "-1"),
            ("auto.create.topics.enable", "false"),
            ("offsets.topic.num.partitions", "3"),
            ("transaction.state.log.num.partitions", "3"),
            // With one replica, only this lets an acknowledged record survive a power loss.
            ("log.flush.interval.messages", "1"),
        ])
    }
}

//! The nodes of a simulated cluster: their roles, addresses and settings.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use super::super::{DATA_DIR, empty_disk, node_options};
use ottla_base::env::{Files, Random, SimFiles};
use ottla_node::NodeOptions;

pub type NodeId = i32;

pub const BROKER_PORT: u16 = 9092;
pub const CONTROLLER_PORT: u16 = 9093;
/// Kafka's default.
const SESSION_TIMEOUT: Duration = Duration::from_secs(9);

#[derive(Debug, Clone)]
pub struct Topology {
    pub controllers: Vec<NodeId>,
    pub brokers: Vec<NodeId>,
    /// The nodes name the controllers as bootstrap servers instead of as static voters.
    pub uses_bootstrap_servers: bool,
    /// The nodes know each other by names, which they have to look up.
    pub uses_names: bool,
    pub session_timeout: Duration,
    pub replication: ReplicationSettings,
    /// The nodes' files have `min.insync.replicas`. Otherwise its default applies.
    pub states_min_isr: bool,
    /// The file system lets files reserve space.
    pub has_preallocation: bool,
    /// The file system refuses what Windows does because a file is open.
    pub has_windows_rules: bool,
    /// The nodes are dealt out to this many racks, or have none.
    pub rack_count: Option<i32>,
    /// Further settings of all nodes.
    pub settings: Vec<(&'static str, &'static str)>,
}

#[derive(Debug, Clone, Copy)]
pub struct ReplicationSettings {
    /// The replication factor of the clients' topics. Internal topics choose their own.
    pub factor: i16,
    pub min_isr: i16,
    /// Only this lets an acknowledged record survive the power loss of all its replicas.
    pub flushes_every_append: bool,
    pub lag_max: Duration,
    pub fetch_wait_max: Duration,
    pub imbalance_check_interval: Duration,
}

impl ReplicationSettings {
    /// One replica that is flushed, and Kafka's timers.
    const SINGLE: Self = Self {
        factor: 1,
        min_isr: 1,
        flushes_every_append: true,
        lag_max: Duration::from_secs(30),
        fetch_wait_max: Duration::from_millis(500),
        imbalance_check_interval: Duration::from_secs(300),
    };

    pub fn pick(random: &Random, broker_count: usize) -> Self {
        let factor =
            [1_usize, 2, 2, 2, 2, 3, 3, 3][random.below(8) as usize].min(broker_count) as i16;
        Self {
            factor,
            min_isr: factor.min(1 + i16::from(random.below(factor as u64 + 1) > 1)),
            flushes_every_append: random.below(3) == 0,
            lag_max: Duration::from_millis(1_500 + random.below(2_000)),
            // Each fetch that ends without records costs a round trip.
            fetch_wait_max: Duration::from_secs(1),
            imbalance_check_interval: Duration::from_secs([2, 300, 300][random.below(3) as usize]),
        }
    }
}

pub fn ip(node: NodeId) -> IpAddr {
    [10, 0, 0, node as u8].into()
}

pub fn host_name(node: NodeId) -> String {
    format!("node-{node}")
}

impl Topology {
    pub fn new(controllers: &[NodeId], brokers: &[NodeId]) -> Self {
        Self {
            controllers: controllers.to_vec(),
            brokers: brokers.to_vec(),
            uses_bootstrap_servers: false,
            uses_names: false,
            session_timeout: SESSION_TIMEOUT,
            replication: ReplicationSettings::SINGLE,
            states_min_isr: true,
            has_preallocation: false,
            has_windows_rules: false,
            rack_count: None,
            settings: Vec::new(),
        }
    }

    /// Gives the clients' topics `factor` replicas, which are not flushed.
    pub fn replicated(self, factor: i16, min_isr: i16) -> Self {
        let replication = ReplicationSettings {
            factor,
            min_isr,
            flushes_every_append: false,
            ..self.replication
        };
        Self { replication, ..self }
    }

    /// Three nodes with both roles.
    pub fn combined() -> Self {
        Self::new(&[1, 2, 3], &[1, 2, 3])
    }

    /// Three controllers and two brokers.
    pub fn separate() -> Self {
        Self::new(&[1, 2, 3], &[4, 5])
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        let only_brokers = self.brokers.iter().filter(|id| !self.controllers.contains(id));
        self.controllers.iter().chain(only_brokers).copied().collect()
    }

    fn host(&self, node: NodeId) -> String {
        if self.uses_names { host_name(node) } else { ip(node).to_string() }
    }

    pub fn log_dirs(&self) -> impl Iterator<Item = &'static Path> {
        let setting = self.settings.iter().find(|it| it.0 == "log.dirs");
        setting.map_or(DATA_DIR, |it| it.1).split(',').map(Path::new)
    }

    pub fn has_balancer(&self) -> bool {
        self.settings.contains(&super::balancer::SETTINGS[0])
    }

    pub fn rack(&self, node: NodeId) -> Option<i32> {
        self.rack_count.map(|count| node % count)
    }

    pub fn heartbeat_interval(&self) -> Duration {
        (self.session_timeout / 4).min(Duration::from_secs(2))
    }

    pub fn empty_disk(&self) -> SimFiles {
        let disk = empty_disk();
        // Each log directory is a mount point, which no power loss removes.
        for (_, dirs) in self.settings.iter().filter(|it| it.0 == "log.dirs") {
            let files = Files::Sim(disk.clone());
            dirs.split(',').for_each(|dir| files.create_dir_all(dir.as_ref()).expect("created"));
            files.sync_dir("/".as_ref()).expect("synced");
        }
        if self.has_preallocation {
            disk.support_preallocation();
        }
        if self.has_windows_rules {
            disk.enforce_windows_rules();
        }
        disk
    }

    pub fn node_options(&self, node: NodeId) -> NodeOptions {
        let (mut roles, mut listeners) = (Vec::new(), Vec::new());
        if self.brokers.contains(&node) {
            roles.push("broker");
            listeners.push(format!("PLAINTEXT://{}:{BROKER_PORT}", self.host(node)));
        }
        let is_controller = self.controllers.contains(&node);
        if is_controller {
            roles.push("controller");
            listeners.push(format!("CONTROLLER://{}:{CONTROLLER_PORT}", self.host(node)));
        }
        let contact = |id: &NodeId| match self.uses_bootstrap_servers {
            true => format!("{}:{CONTROLLER_PORT}", self.host(*id)),
            false => format!("{id}@{}:{CONTROLLER_PORT}", self.host(*id)),
        };
        let contacts: Vec<_> = self.controllers.iter().map(contact).collect();
        let contacts_key = match self.uses_bootstrap_servers {
            true => "controller.quorum.bootstrap.servers",
            false => "controller.quorum.voters",
        };
        let joins_by_itself = self.uses_bootstrap_servers && is_controller;
        let replication = self.replication;
        let flush_messages = if replication.flushes_every_append { 1 } else { i64::MAX };
        let imbalance_seconds = replication.imbalance_check_interval.as_secs().to_string();
        let settings: &[(&str, &str)] = &[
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
            ("transaction.max.timeout.ms", "60000"),
            ("log.flush.interval.messages", &flush_messages.to_string()),
            ("replica.lag.time.max.ms", &replication.lag_max.as_millis().to_string()),
            ("replica.fetch.wait.max.ms", &replication.fetch_wait_max.as_millis().to_string()),
        ];
        // Without this setting, leaders return early.
        let imbalance = (!self.has_balancer())
            .then_some(("leader.imbalance.check.interval.seconds", &*imbalance_seconds));
        let rack = self.rack(node).map(|rack| rack.to_string());
        let rack = rack.as_deref().map(|rack| ("broker.rack", rack));
        let min_isr = replication.min_isr.to_string();
        let min_isr = self.states_min_isr.then_some(("min.insync.replicas", &*min_isr));
        let optional = Vec::from_iter([imbalance, rack, min_isr].into_iter().flatten());
        node_options(&[settings, &optional, &self.settings].concat())
    }
}

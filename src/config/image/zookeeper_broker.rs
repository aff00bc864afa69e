//! A broker with `zookeeper.connect` either joins the controllers of `zookeeper_service.rs` or runs
//! alone. On empty directories `cli` asks who is at those addresses. Afterwards the directories
//! decide, so that the broker never leaves its data behind.

use std::path::Path;

use super::zookeeper_service::{DEFAULT_PORT, NODE_ID_BASE};
use crate::error::ConfigError;
use crate::keys::broker::{BrokerConfig, LogKeys};
use crate::keys::table::RawConfig;
use crate::lookup::is_visible;
use crate::startup::existing_data::{
    KAFKA_METADATA_DIR_NAME, METADATA_DIR_NAME, read_meta_properties,
};
use crate::startup::sources::StartupSources;
use crate::static_config::{ConfigOrigin, StaticConfig};
use crate::validation::roles::{BOOTSTRAP_SERVERS_KEY, ZOOKEEPER_LISTENER};
use ottla_base::common::{HostAndPort, format_address};
use ottla_base::env::Files;

const CONNECT_KEY: &str = "zookeeper.connect";
/// With one of these the settings say themselves who the controllers are.
const KRAFT_KEYS: &[&str] = &[
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "ottla.brokers",
    "ottla.initial.controllers",
    "process.roles",
];
/// The controller would neither enforce these nor let such a broker in.
const ACCESS_KEYS: &[&str] = &["authorizer.class.name", "ottla.sasl", "ottla.tls"];
/// What the brokers decided under ZooKeeper and the controller decides now, with the defaults.
const CONTROLLER_KEYS: &[(&str, &str)] = &[
    ("auto.leader.rebalance.enable", "true"),
    ("delete.topic.enable", "true"),
    ("unclean.leader.election.enable", "false"),
];
/// Kafka generated ids from here on.
const GENERATED_ID_MIN: i32 = 1001;

/// The value of `zookeeper.connect`.
#[derive(Debug)]
pub struct ZooKeeperConnect {
    /// Each is `host:port`.
    pub addresses: Vec<String>,
    pub origin: ConfigOrigin,
    has_chroot: bool,
}

impl ZooKeeperConnect {
    fn read(statics: &StaticConfig) -> Option<Self> {
        let origin = statics.origin(CONNECT_KEY)?.clone();
        let text = statics.raw_value(CONNECT_KEY)?;
        let (list, chroot) = text.split_once('/').unwrap_or((text, ""));
        let address = |entry: &str| {
            let bare = HostAndPort { host: entry.trim(), port: DEFAULT_PORT };
            let address = HostAndPort::parse(entry.trim()).unwrap_or(bare);
            address.has_valid_host().then(|| format_address(address.host, address.port))
        };
        let addresses: Vec<_> = list.split(',').filter_map(address).collect();
        let applies = !addresses.is_empty() && !KRAFT_KEYS.iter().any(|it| statics.is_explicit(it));
        applies.then_some(Self { addresses, origin, has_chroot: !chroot.trim().is_empty() })
    }
}

/// What the broker's directories say about its earlier runs.
#[derive(PartialEq)]
enum Past {
    None,
    Joined {
        node_id: String,
    },
    /// It has metadata of its own, or is Kafka's.
    Alone,
}

impl Past {
    fn read(statics: &StaticConfig, files: &Files) -> Self {
        let Ok(log) = LogKeys::read(statics) else { return Self::Alone };
        let dirs = log.directories().iter().map(String::as_str);
        let dirs: Vec<_> = dirs.chain(statics.raw_value("metadata.log.dir")).collect();
        let names = [METADATA_DIR_NAME, KAFKA_METADATA_DIR_NAME, "bootstrap.checkpoint"];
        // Another directory decides in place of one that fails. Opening them checks the result.
        let has = |path: std::path::PathBuf| is_visible(files, &path).unwrap_or(dirs.len() == 1);
        let has_metadata = |dir: &&str| names.iter().any(|it| has(Path::new(dir).join(it)));
        if dirs.iter().any(has_metadata) {
            return Self::Alone;
        }
        let Some(stored) = dirs.iter().find_map(|dir| read_meta_properties(files, dir)) else {
            return Self::None;
        };
        // Under ZooKeeper, Kafka wrote `broker.id`.
        let node_id = stored.into_iter().find(|(_, key, _)| key == "node.id");
        node_id.map_or(Self::Alone, |(_, _, node_id)| Self::Joined { node_id })
    }
}

impl BrokerConfig {
    /// Returns `zookeeper.connect` if it is yet to be found out whether this broker joins a cluster
    /// there. If it does, load the settings again with [`StartupSources::zookeeper_seed`].
    pub fn undecided_zookeeper(&self, sources: &StartupSources) -> Option<ZooKeeperConnect> {
        let statics = &self.layers.statics;
        let connect = ZooKeeperConnect::read(statics).filter(|_| sources.is_image())?;
        (Past::read(statics, &sources.files) == Past::None).then_some(connect)
    }
}

/// Makes the node only a broker if it joins or has joined. Returns warnings.
pub(super) fn apply(
    statics: &mut StaticConfig,
    sources: &StartupSources,
) -> Result<Vec<String>, ConfigError> {
    let Some(connect) = ZooKeeperConnect::read(statics) else { return Ok(Vec::new()) };
    let origin = &connect.origin;
    let node_id = match (Past::read(statics, &sources.files), sources.zookeeper_seed) {
        (Past::Joined { node_id }, _) => node_id,
        (Past::None, Some(seed)) => {
            let offset = seed % (NODE_ID_BASE - GENERATED_ID_MIN) as u64;
            (GENERATED_ID_MIN + offset as i32).to_string()
        }
        (Past::None, None) => return Ok(Vec::new()),
        (Past::Alone, _) => {
            return Ok(vec![format!(
                "this broker runs alone, because its data directory has a cluster of its own: \
                 remove {CONNECT_KEY} ({origin}), or give it an empty one to join others"
            )]);
        }
    };
    let is_set = |key: &&&str| statics.raw_value(key).is_some_and(|it| !it.trim().is_empty());
    if let Some(key) = ACCESS_KEYS.iter().find(is_set) {
        return Err(ConfigError::rule_with_hint(
            format!(
                "`{key}` cannot be honoured: the controller that stands in for ZooKeeper is open"
            ),
            format!("for a single broker remove {CONNECT_KEY}; write several for KRaft"),
        )
        .with_origin(origin));
    }
    if !statics.contains("broker.id") {
        statics.set_if_absent("node.id", &node_id, origin.clone());
    }
    statics.set("process.roles", "broker", origin.clone());
    statics.set("controller.listener.names", ZOOKEEPER_LISTENER, origin.clone());
    statics.set(BOOTSTRAP_SERVERS_KEY, connect.addresses.join(","), origin.clone());
    statics.remove(CONNECT_KEY);
    // As under ZooKeeper, the cluster's id is not the broker's to choose.
    statics.remove("ottla.cluster.id");

    let differs = |(key, default): &&(&str, &str)| {
        statics.raw_value(key).is_some_and(|value| !value.trim().eq_ignore_ascii_case(default))
    };
    let misplaced = CONTROLLER_KEYS.iter().filter(differs).map(|(key, _)| {
        format!("{key} is the controller's to decide: set it on the ZooKeeper service too")
    });
    let chroot = connect.has_chroot.then(|| {
        format!("the path in {CONNECT_KEY} is ignored: all brokers of that service are one cluster")
    });
    Ok(misplaced.chain(chroot).collect())
}

/// Adds the controllers' listener to the protocols, which a file for ZooKeeper does not have.
pub(super) fn map_listener(statics: &mut StaticConfig) {
    let key = "listener.security.protocol.map";
    let origin = statics.origin("controller.listener.names").cloned();
    let node = statics.preview_node().filter(|node| node.replaces_zookeeper());
    let (Some(node), Some(origin)) = (node, origin) else { return };
    let map = &node.listener_security_protocol_map;
    if !node.has_controller_role() && !map.contains(ZOOKEEPER_LISTENER) {
        let origin = statics.origin(key).cloned().unwrap_or(origin);
        let map = format!("{},{ZOOKEEPER_LISTENER}:PLAINTEXT", map.trim().trim_end_matches(','));
        statics.set(key, map, origin);
    }
}

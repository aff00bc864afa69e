//! Makes a controller of a container that has the variables of Confluent's, Bitnami's or Docker's
//! ZooKeeper image. It listens on ZooKeeper's client port, where `zookeeper_broker.rs` finds it.

use super::container_image::select_data_dir;
use crate::error::ConfigError;
use crate::keys::table::RawConfig;
use crate::startup::sources::StartupSources;
use crate::startup::variables::strip_quotes;
use crate::static_config::{ConfigOrigin, StaticConfig};
use crate::validation::roles::{ZOOKEEPER_LISTENER, is_wildcard};
use ottla_base::common::{HostAndPort, format_address};

pub(super) const DEFAULT_PORT: u16 = 2181;
/// A controller's node id is its server id plus this, because brokers have the same small numbers.
pub(super) const NODE_ID_BASE: i32 = 1_000_000;

const PORT_VARIABLES: &[&str] = &["ZOOKEEPER_CLIENT_PORT", "ZOO_PORT_NUMBER", "ZOO_PORT"];
const ID_VARIABLES: &[&str] = &["ZOOKEEPER_SERVER_ID", "ZOO_SERVER_ID", "ZOO_MY_ID"];
const SERVERS_VARIABLES: &[&str] = &["ZOOKEEPER_SERVERS", "ZOO_SERVERS"];
/// These only show what the container is meant to be.
const OTHER_VARIABLES: &[&str] = &[
    "ALLOW_ANONYMOUS_LOGIN",
    "ZOOKEEPER_SECURE_CLIENT_PORT",
    "ZOOKEEPER_TICK_TIME",
    "ZOO_4LW_COMMANDS_WHITELIST",
    "ZOO_ENABLE_AUTH",
    "ZOO_STANDALONE_ENABLED",
    "ZOO_TICK_TIME",
];
/// With one of these it is a Kafka node all the same, as when the services share a file of variables.
const NODE_KEYS: &[&str] = &[
    "advertised.host.name",
    "advertised.listeners",
    "broker.id",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "listeners",
    "node.id",
    "ottla.brokers",
    "process.roles",
    "zookeeper.connect",
];
/// The beginnings of the variables that turn on logins or TLS, unless their value says no.
const ACCESS_VARIABLES: &[&str] = &[
    "ZOOKEEPER_AUTH_PROVIDER",
    "ZOOKEEPER_ENFORCE_AUTH_ENABLED",
    "ZOOKEEPER_REQUIRE_CLIENT_AUTH_SCHEME",
    "ZOOKEEPER_SECURE_CLIENT_PORT",
    "ZOOKEEPER_SSL_QUORUM",
    "ZOO_ENABLE_AUTH",
    "ZOO_ENABLE_QUORUM_AUTH",
    "ZOO_TLS_CLIENT_ENABLE",
    "ZOO_TLS_QUORUM_ENABLE",
];

/// The image's volume, followed by those of the ZooKeeper images. Each may have other files, so the
/// controller takes a folder in it.
const DATA_DIRS: [&str; 4] = [
    "/var/lib/kafka/data/.controller",
    "/var/lib/zookeeper/data/.controller",
    "/bitnami/zookeeper/.controller",
    "/data/.controller",
];

/// A variable that is set.
struct Variable<'a> {
    name: &'a str,
    value: &'a str,
}

impl<'a> Variable<'a> {
    /// Kubernetes sets `ZOO_PORT=tcp://…` for a service of that name, in every container.
    fn first_of(names: &[&'a str], sources: &'a StartupSources) -> Option<Self> {
        let read = |name: &&'a str| {
            Some(Self { name, value: strip_quotes(sources.variable(name)?).trim() })
        };
        let mut variables = names.iter().filter_map(read);
        variables.find(|it| !it.value.is_empty() && !it.value.starts_with("tcp://"))
    }

    fn origin(&self) -> ConfigOrigin {
        ConfigOrigin::Variable(self.name.to_owned())
    }

    fn error(&self, reason: &str) -> ConfigError {
        ConfigError::invalid_value(self.name, self.value, reason).with_origin(&self.origin())
    }

    fn number(self) -> Result<u16, ConfigError> {
        self.value.parse().map_err(|_| self.error("Not a number from 0 to 65535"))
    }

    fn says_no(&self) -> bool {
        ["no", "false", "0"].contains(&self.value.to_lowercase().as_str())
    }
}

/// An entry in the list of the ensemble.
struct Server {
    id: u16,
    host: String,
    /// The port for the other servers. Only this one is known to all of them.
    peer_port: u16,
    client_port: Option<u16>,
}

/// Sets the controller's settings if the container is meant to be a ZooKeeper. Returns warnings.
pub(super) fn apply(
    statics: &mut StaticConfig,
    sources: &StartupSources,
) -> Result<Vec<String>, ConfigError> {
    let names = [PORT_VARIABLES, ID_VARIABLES, SERVERS_VARIABLES, OTHER_VARIABLES].concat();
    let is_node = sources.port.is_some() || NODE_KEYS.iter().any(|key| statics.contains(key));
    let Some(mark) = Variable::first_of(&names, sources).filter(|_| !is_node) else {
        return Ok(Vec::new());
    };
    check_open(statics, sources)?;
    let number = |names| Variable::first_of(names, sources).map(Variable::number).transpose();
    let id = number(ID_VARIABLES)?.unwrap_or(1);
    let servers = read_servers(id, sources)?;
    let own = servers.iter().find(|server| server.id == id);
    let port = own.and_then(|own| own.client_port).or(number(PORT_VARIABLES)?);
    let port = port.unwrap_or(DEFAULT_PORT);
    let host = Variable::first_of(&["ZOOKEEPER_CLIENT_PORT_ADDRESS"], sources);
    let address = format_address(host.map_or("", |host| host.value), port);

    let mut set = |key: &str, value: String| statics.set(key, value, mark.origin());
    set("process.roles", "controller".to_owned());
    set("node.id", (NODE_ID_BASE + i32::from(id)).to_string());
    if let Some(own) = own.filter(|_| servers.len() > 1) {
        let voter = |it: &Server| {
            let address = format_address(&it.host, it.peer_port);
            format!("{}@{address}", NODE_ID_BASE + i32::from(it.id))
        };
        set("controller.quorum.voters", servers.iter().map(voter).collect::<Vec<_>>().join(","));
        set("controller.listener.names", format!("QUORUM,{ZOOKEEPER_LISTENER}"));
        set("listeners", format!("{ZOOKEEPER_LISTENER}://{address},QUORUM://:{}", own.peer_port));
        let advertised = format_address(&own.host, port);
        set("advertised.listeners", format!("{ZOOKEEPER_LISTENER}://{advertised}"));
    } else {
        set("controller.listener.names", ZOOKEEPER_LISTENER.to_owned());
        set("listeners", format!("{ZOOKEEPER_LISTENER}://{address}"));
    }

    if let Some(dir) = Variable::first_of(&["ZOOKEEPER_DATA_DIR", "ZOO_DATA_DIR"], sources) {
        statics.set_if_absent("log.dirs", &format!("{}/.controller", dir.value), dir.origin());
    }
    let unused_mount = select_data_dir(statics, &sources.files, DATA_DIRS)?;
    let no_volume = (statics.raw_value("log.dirs") == Some(DATA_DIRS[0])).then(|| {
        "this container stands in for ZooKeeper and keeps the cluster's metadata; if the brokers \
         have volumes, give it one at /var/lib/zookeeper/data, or they will not start after \
         `docker compose down`"
            .to_owned()
    });
    Ok(unused_mount.or(no_volume).into_iter().collect())
}

/// Refuses what would keep somebody out of ZooKeeper, because this controller lets everybody in.
fn check_open(statics: &StaticConfig, sources: &StartupSources) -> Result<(), ConfigError> {
    let restricts = |name: &&str| {
        let Some(variable) = Variable::first_of(&[*name], sources) else { return false };
        match variable.says_no() {
            true => *name == "ALLOW_ANONYMOUS_LOGIN",
            false => ACCESS_VARIABLES.iter().any(|start| name.starts_with(start)),
        }
    };
    let mut variables = sources.variables.iter().map(|(name, _)| name.as_str());
    let mut properties = statics.java_properties().map(|(name, _, _)| name);
    let property =
        properties.find(|name| name.to_lowercase().contains("auth") && !name.contains("jmxremote"));
    match variables.find(restricts).or(property) {
        Some(name) => Err(ConfigError::rule_with_hint(
            format!("`{name}` cannot be honoured: Ottla has none of ZooKeeper's logins or TLS"),
            "remove it, or write the services for KRaft and secure the controller's listener",
        )),
        None => Ok(()),
    }
}

/// Reads the entries `HOST:PORT:PORT`, which may have `server.ID=` before them, and `::ID` or
/// `;CLIENT_PORT` behind them. Without an id, their position counts.
fn read_servers(own_id: u16, sources: &StartupSources) -> Result<Vec<Server>, ConfigError> {
    let Some(list) = Variable::first_of(SERVERS_VARIABLES, sources) else { return Ok(Vec::new()) };
    let mut servers = Vec::<Server>::new();
    let words = list.value.split(|c: char| c == ',' || c == ';' || c.is_whitespace());
    for word in words.filter(|word| !word.is_empty()) {
        let client_port = word.rsplit(':').next().and_then(|port| port.parse().ok());
        match (parse_server(word, servers.len() as u16 + 1), servers.last_mut()) {
            (Some(server), _) => servers.push(server),
            (None, Some(last)) if client_port.is_some() => last.client_port = client_port,
            _ => return Err(list.error("Each server needs the form HOST:PORT:PORT")),
        }
    }
    let is_ensemble = servers.len() > 1;
    match servers.iter_mut().find(|server| server.id == own_id) {
        // A server's own entry often names the addresses that it binds.
        Some(own) if is_wildcard(&own.host) => {
            sources.variable("HOSTNAME").unwrap_or("localhost").clone_into(&mut own.host);
        }
        None if is_ensemble => return Err(list.error(&format!("It has no server {own_id}"))),
        _ => {}
    }
    Ok(servers)
}

fn parse_server(word: &str, position: u16) -> Option<Server> {
    let (id, entry) = match word.split_once('=').or(word.rsplit_once("::").map(|(a, b)| (b, a))) {
        Some((id, entry)) if !id.contains(']') => {
            (id.trim_start_matches("server.").parse().ok()?, entry)
        }
        _ => (position, word),
    };
    let entry = entry.trim_end_matches(":participant").trim_end_matches(":observer");
    let (address, _election_port) = entry.rsplit_once(':')?;
    let HostAndPort { host, port } = HostAndPort::parse(address)?;
    Some(Server { id, host: host.to_owned(), peer_port: port, client_port: None })
}

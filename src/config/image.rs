//! The conventions of Apache's, Confluent's and Bitnami's images, which hold in Ottla's image only.

use std::path::Path;

use super::broker::LogKeys;
use super::error::ConfigError;
use super::load::StartupSources;
use super::properties;
use super::source::{ConfigOrigin, StaticConfig};
use super::table::RawConfig;
use super::variables::{BITNAMI_PREFIX, strip_quotes};
use crate::env::{Files, container};

/// The image's declared volume, then where the other images keep their data by default.
const DATA_DIRS: [&str; 4] =
    ["/var/lib/kafka/data", "/bitnami/kafka/data", "/tmp/kraft-combined-logs", "/tmp/kafka-logs"];

const SECRETS_DIR: &str = "/etc/kafka/secrets";

const BUILTIN_AUTHORIZERS: [&str; 2] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
];

/// Turns the variables of the images' start scripts into the settings that they stand for.
///
/// # Errors
/// A file of credentials cannot be read.
pub(super) fn translate_variables(
    statics: &mut StaticConfig,
    sources: &StartupSources,
) -> Result<(), ConfigError> {
    if let Some((id, origin)) = statics.remove("kraft.cluster.id") {
        statics.set_if_absent("ottla.cluster.id", &id, origin);
    }
    // With ZooKeeper, -1 asked for any id.
    if statics.raw_value("broker.id") == Some("-1") {
        statics.remove("broker.id");
    }
    for key in ["listeners", "advertised.listeners"] {
        if let Some((list, origin)) = statics.remove(key) {
            // Testcontainers for .NET ends its lists with a comma.
            statics.set(key, list.trim().trim_end_matches(','), origin);
        }
    }
    let name = "KAFKA_LOG4J_ROOT_LOGLEVEL";
    if let Some(level) =
        sources.variable(name).map(|level| strip_quotes(level).trim().to_lowercase())
        && ["off", "error", "warn", "info", "debug", "trace"].contains(&level.as_str())
    {
        statics.set_if_absent("ottla.log.filter", &level, ConfigOrigin::Variable(name.to_owned()));
    }
    translate_secrets(statics, &sources.files)
}

fn translate_secrets(statics: &mut StaticConfig, files: &Files) -> Result<(), ConfigError> {
    for store in ["ssl.keystore", "ssl.truststore"] {
        if let Some((name, origin)) = statics.remove(&format!("{store}.filename")) {
            statics.set(format!("{store}.location"), format!("{SECRETS_DIR}/{name}"), origin);
        }
    }
    for store in ["ssl.key", "ssl.keystore", "ssl.truststore"] {
        let Some((name, origin)) = statics.remove(&format!("{store}.credentials")) else {
            continue;
        };
        let path = format!("{SECRETS_DIR}/{name}");
        let bytes =
            files.read_bounded(path.as_ref(), StartupSources::FILE_BYTES_MAX).map_err(|error| {
                ConfigError::rule(format!("cannot read `{path}`: {error}")).with_origin(&origin)
            })?;
        let password = super::encoding::decode(&path, &bytes)?;
        statics.set(format!("{store}.password"), password.trim_end_matches(['\r', '\n']), origin);
    }
    Ok(())
}

/// Whether `name` sets up Kafka's own authorizer so that it allows everything until an ACL exists.
/// Ottla refuses to create or import ACLs, so it lets nobody in whom Kafka would keep out.
pub(super) fn is_allow_all_authorizer_key(name: &str, statics: &StaticConfig) -> bool {
    let keys = ["authorizer.class.name", "allow.everyone.if.no.acl.found"];
    let [class, is_open] = keys.map(|key| statics.raw_value(key).unwrap_or_default().trim());
    keys.contains(&name)
        && BUILTIN_AUTHORIZERS.contains(&class)
        && is_open.eq_ignore_ascii_case("true")
}

/// Bitnami's image listens on 9092 whatever is advertised, so its users advertise a mapped port.
pub(super) fn keeps_default_port(statics: &StaticConfig) -> bool {
    let key = "advertised.listeners";
    matches!(statics.origin(key), Some(ConfigOrigin::Variable(name)) if name.starts_with(BITNAMI_PREFIX))
        && statics
            .raw_value(key)
            .is_some_and(|list| list.starts_with("PLAINTEXT:") && !list.contains(','))
}

/// Makes the node reachable from outside its container, as far as nothing else is set.
pub(super) fn expose_listeners(statics: &mut StaticConfig, client_port: Option<u16>) {
    statics.set_if_absent("ottla.http.host", "0.0.0.0", ConfigOrigin::OttlaDefault);
    // `--port` would pick a free one, which nobody could have mapped.
    statics.set_if_absent("ottla.http.port", "9664", ConfigOrigin::OttlaDefault);
    statics.set_if_absent("ottla.advertise.per.client", "true", ConfigOrigin::OttlaDefault);
    let names = statics.raw_value("controller.listener.names").unwrap_or("CONTROLLER");
    let controller = names.split(',').next().unwrap_or(names).trim().to_owned();
    let map = statics.raw_value("listener.security.protocol.map");
    let controller_port = if client_port == Some(9093) { 9094 } else { 9093 };
    let listeners = match map.is_none_or(|map| map.contains(&format!("{controller}:"))) {
        true => format!("PLAINTEXT://:9092,{controller}://:{controller_port}"),
        false => "PLAINTEXT://:9092".to_owned(),
    };
    let (mut listeners, origin) =
        statics.remove("listeners").unwrap_or((listeners, ConfigOrigin::OttlaDefault));
    if !statics.contains("advertised.listeners") {
        // An empty host is every address too, and leaves open what is advertised.
        listeners = listeners.replace("://0.0.0.0:", "://:").replace("://[::]:", "://:");
    }
    if listeners.contains("PLAINTEXT_HOST://") {
        // Confluent's local image knows this name without being told.
        let map = format!("{controller}:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT");
        statics.set_if_absent("listener.security.protocol.map", &map, ConfigOrigin::OttlaDefault);
    }
    statics.set("listeners", listeners, origin);
}

/// Picks the data directory where none is set: the one that has a node, else one that was mounted.
/// Returns a warning if a mounted one stays unused.
///
/// # Errors
/// Several have a node, so that any choice would hide data.
pub(super) fn select_data_dir(
    statics: &mut StaticConfig,
    files: &Files,
) -> Result<Option<String>, ConfigError> {
    if statics.contains("log.dirs") || statics.contains("log.dir") {
        return Ok(None);
    }
    let mut mounts = container::mount_points(files);
    mounts.retain(|mount| !Path::new("/tmp").starts_with(mount));
    let [volume, others @ ..] = DATA_DIRS;
    let mounted =
        others.into_iter().find(|dir| mounts.iter().any(|it| Path::new(dir).starts_with(it)));
    let has_node = |dir: &&str| files.exists(&Path::new(dir).join("meta.properties"));
    let dir = match DATA_DIRS.into_iter().filter(has_node).collect::<Vec<_>>().as_slice() {
        [] => mounted.unwrap_or(volume),
        [dir] => dir,
        several => {
            return Err(ConfigError::rule_with_hint(
                format!("several directories have a node's data: {}", several.join(", ")),
                "name the one to start from in KAFKA_LOG_DIRS",
            ));
        }
    };
    statics.set("log.dirs", dir, ConfigOrigin::OttlaDefault);
    Ok(mounted.filter(|mounted| *mounted != dir).map(|mounted| {
        format!("{mounted} is mounted but not used, because {dir} has data; KAFKA_LOG_DIRS chooses")
    }))
}

/// In the images `CLUSTER_ID` is only what a new directory is formatted with, and Testcontainers
/// formats with another id than it sets. Returns a warning if the directory's own id stands.
pub(super) fn prefer_stored_cluster_id(
    statics: &mut StaticConfig,
    files: &Files,
) -> Option<String> {
    let log = LogKeys::read(statics).ok()?;
    let dir = log.directories().first()?;
    let bytes = files.read(&Path::new(dir).join("meta.properties")).ok()?;
    let stored = properties::parse(&String::from_utf8_lossy(&bytes));
    let (_, _, stored) = stored.into_iter().find(|(_, key, _)| key == "cluster.id")?;
    let (id, _) = statics.remove("ottla.cluster.id").filter(|(id, _)| id.trim() != stored)?;
    Some(format!("the cluster id stays {stored} and not {id}, because {dir} is formatted with it"))
}

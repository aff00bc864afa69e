//! Emulates the conventions of the Apache, Confluent and Bitnami container images: their variables,
//! listeners and data directories. They apply only in Ottla's image, which sets `OTTLA_IMAGE=1`.
//!
//! The vendors implement these in start scripts. Doing it in the binary makes it testable and works
//! on a read-only root file system. `cli` handles the images' files and ready lines.

use std::io;
use std::path::Path;

use super::wurstmeister::OldAddress;
use crate::error::ConfigError;
use crate::keys::broker::{LogKeys, NodeKeys};
use crate::keys::table::RawConfig;
use crate::lookup::is_visible;
use crate::startup::existing_data::read_meta_properties;
use crate::startup::local_cluster::BROKERS_KEY;
use crate::startup::sources::StartupSources;
use crate::startup::variables::{BITNAMI_PREFIX, derive_listeners, strip_quotes};
use crate::static_config::{ConfigOrigin, StaticConfig};
use crate::validation::security_rules::STANDARD_AUTHORIZER;
use ottla_base::common::{HostAndPort, Secret, decode_text, format_address};
use ottla_base::env::{Files, container};

/// The volume that Ottla's image declares, followed by the other images' default data directories.
pub(super) const DATA_DIRS: [&str; 4] =
    ["/var/lib/kafka/data", "/bitnami/kafka/data", "/tmp/kraft-combined-logs", "/tmp/kafka-logs"];

const SECRETS_DIR: &str = "/etc/kafka/secrets";

/// The authorizers of ZooKeeper mode, which decide like the standard one.
const ZOOKEEPER_AUTHORIZERS: [&str; 2] =
    ["kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"];

/// Translates the vendors' variables and selects the data directory and cluster id. Returns
/// warnings for the operator.
pub(super) fn apply_conventions(
    statics: &mut StaticConfig,
    sources: &StartupSources,
) -> Result<Vec<String>, ConfigError> {
    translate_variables(statics, sources);
    let mut warnings = translate_secrets(statics, &sources.files)?;
    warnings.extend(select_data_dir(statics, &sources.files, DATA_DIRS)?);
    warnings.extend(prefer_stored_cluster_id(statics, &sources.files));
    Ok(warnings)
}

/// Translates the variables of the vendors' start scripts into the equivalent settings.
fn translate_variables(statics: &mut StaticConfig, sources: &StartupSources) {
    if let Some((id, origin)) = statics.remove("kraft.cluster.id") {
        statics.set_if_absent("ottla.cluster.id", &id, origin);
    }
    // These are read as variables, and are no settings.
    for key in ["create.topics", "create.topics.separator", "mounted.conf.dir"] {
        statics.remove(key);
    }
    // In ZooKeeper mode, -1 requested a generated id.
    if statics.raw_value("broker.id") == Some("-1") {
        statics.remove("broker.id");
    }
    if let Some((class, origin)) = statics.remove("authorizer.class.name") {
        let is_old = ZOOKEEPER_AUTHORIZERS.contains(&class.trim());
        let class = if is_old { STANDARD_AUTHORIZER } else { &class };
        statics.set("authorizer.class.name", class, origin);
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
}

/// Translates the variables that name files in [`SECRETS_DIR`], and returns warnings.
///
/// The vendors' scripts read them only if an advertised listener's name ends in `SSL`, and those of
/// the trust store only for client certificates. Elsewhere they count too, but only if they are
/// usable, because files that work with those images have such leftovers.
///
/// # Errors
/// Fails if a credentials file that the vendors' scripts demand cannot be read.
fn translate_secrets(
    statics: &mut StaticConfig,
    files: &Files,
) -> Result<Vec<String>, ConfigError> {
    let has_tls = statics.raw_value("advertised.listeners").is_some_and(|it| it.contains("SSL://"));
    let checks_clients = statics.iter().any(|(name, value, _)| {
        name.ends_with("ssl.client.auth") && !value.trim().eq_ignore_ascii_case("none")
    });
    let mut warnings = Vec::new();
    for store in ["ssl.key", "ssl.keystore", "ssl.truststore"] {
        let Some((name, origin)) = statics.remove(&format!("{store}.credentials")) else {
            continue;
        };
        let is_demanded = has_tls && (checks_clients || store != "ssl.truststore");
        match read_password(&format!("{SECRETS_DIR}/{name}"), &origin, files) {
            Ok(password) => statics.set(format!("{store}.password"), password.expose(), origin),
            Err(error) if is_demanded => return Err(error),
            Err(error) => warnings.push(format!("ignoring {origin}: {error}")),
        }
    }
    for store in ["ssl.keystore", "ssl.truststore"] {
        let Some((name, origin)) = statics.remove(&format!("{store}.filename")) else { continue };
        let path = format!("{SECRETS_DIR}/{name}");
        // Without its trust store, a listener would admit clients of the system's authorities.
        if store == "ssl.keystore" || checks_clients || can_open_truststore(&path, statics, files) {
            statics.set(format!("{store}.location"), path, origin);
        } else {
            warnings.push(format!("ignoring {origin}: `{path}` or its password is missing"));
        }
    }
    Ok(warnings)
}

/// Of the formats of a trust store, only PKCS12 needs its password. This is decided once, here: where
/// stores are opened and renewed, a file that is missing for a moment must remain an error.
fn can_open_truststore(path: &str, statics: &StaticConfig, files: &Files) -> bool {
    const PKCS12_FIRST_BYTE: u8 = 0x30;
    files.read_bounded(path.as_ref(), StartupSources::FILE_BYTES_MAX).is_ok_and(|bytes| {
        statics.contains("ssl.truststore.password") || bytes.first() != Some(&PKCS12_FIRST_BYTE)
    })
}

/// Reads the password file that the variable `origin` names. The error does not quote the path,
/// because it is a common mistake to put the password itself there.
pub(super) fn read_password(
    path: &str,
    origin: &ConfigOrigin,
    files: &Files,
) -> Result<Secret, ConfigError> {
    read_secret(path, files, |error| {
        ConfigError::rule_with_hint(
            format!("cannot read the file that the variable names: {}", error.kind()),
            format!("name a file that holds the value; `…_CREDENTIALS` looks in {SECRETS_DIR}"),
        )
        .with_origin(origin)
    })
}

/// Reads a file without its last line end.
pub(super) fn read_secret(
    path: &str,
    files: &Files,
    to_error: impl FnOnce(io::Error) -> ConfigError,
) -> Result<Secret, ConfigError> {
    let bytes =
        files.read_bounded(path.as_ref(), StartupSources::FILE_BYTES_MAX).map_err(to_error)?;
    let text = decode_text(&bytes).map_err(|error| ConfigError::encoding(path, error))?;
    Ok(Secret::new(text.trim_end_matches('\n')))
}

/// Whether to listen on 9092 regardless of the advertised port. Bitnami's image does, so its users
/// advertise a mapped port.
fn keeps_default_port(statics: &StaticConfig) -> bool {
    let key = "advertised.listeners";
    matches!(statics.origin(key), Some(ConfigOrigin::Variable(name)) if name.starts_with(BITNAMI_PREFIX))
        && statics
            .raw_value(key)
            .is_some_and(|list| list.starts_with("PLAINTEXT:") && !list.contains(','))
}

/// Whether the settings name nodes elsewhere. A sole bootstrap server does not count, because
/// Kafka's sample settings for a single node name that node itself.
fn names_other_containers(statics: &StaticConfig) -> bool {
    let names_others = |node: NodeKeys| {
        node.needs_other_nodes() || node.controller_quorum_bootstrap_servers.len() > 1
    };
    !statics.contains(BROKERS_KEY) && statics.preview_node().is_some_and(names_others)
}

/// Sets defaults that make the node reachable from outside its container.
pub(super) fn expose_listeners(
    statics: &mut StaticConfig,
    client_port: Option<u16>,
    address: &OldAddress,
) {
    let has_own_listeners = statics.contains("listeners");
    if client_port.is_none() && !keeps_default_port(statics) {
        // A published port does not reach the container's loopback.
        derive_listeners(statics, |_| "0.0.0.0");
    }
    statics.set_if_absent("ottla.http.host", "0.0.0.0", ConfigOrigin::OttlaDefault);
    // `--port` would otherwise select a random HTTP port, which cannot be mapped in advance.
    statics.set_if_absent("ottla.http.port", "9664", ConfigOrigin::OttlaDefault);
    if !names_other_containers(statics) {
        statics.set_if_absent("ottla.advertise.per.client", "true", ConfigOrigin::OttlaDefault);
    }
    let names = statics.raw_value("controller.listener.names").unwrap_or("CONTROLLER");
    let controller = names.split(',').next().unwrap_or(names).trim().to_owned();
    let map = statics.raw_value("listener.security.protocol.map");
    let is_mapped = map.is_none_or(|map| map.contains(&format!("{controller}:")));
    let cluster_node = statics.preview_node().filter(NodeKeys::needs_other_nodes);
    let voter = cluster_node.as_ref().and_then(NodeKeys::own_voter);
    let voter_port = voter.and_then(|voter| Some(HostAndPort::parse(&voter.address)?.port));
    let port = address.port.unwrap_or(9092);
    let client = format_address(address.host.as_deref().unwrap_or_default(), port);
    let controller_port =
        voter_port.unwrap_or(if client_port.unwrap_or(port) == 9093 { 9094 } else { 9093 });
    let controller_listener = format!("{controller}://:{controller_port}");
    let default = match &cluster_node {
        Some(node) if !node.has_broker_role() => controller_listener.clone(),
        None if is_mapped && !statics.contains(BROKERS_KEY) => {
            format!("PLAINTEXT://{client},{controller_listener}")
        }
        _ => format!("PLAINTEXT://{client}"),
    };
    let (mut listeners, origin) =
        statics.remove("listeners").unwrap_or((default, ConfigOrigin::OttlaDefault));
    if cluster_node.is_some_and(|node| node.has_controller_role())
        && !has_own_listeners
        && !listeners.contains(&format!("{controller}://"))
    {
        listeners = format!("{listeners},{controller_listener}");
    }
    if !statics.contains("advertised.listeners") {
        // An empty host also binds every address, but leaves the advertised host unspecified.
        listeners = listeners.replace("://0.0.0.0:", "://:").replace("://[::]:", "://:");
    }
    if listeners.contains("PLAINTEXT_HOST://") {
        // Confluent's local image predefines this listener name.
        let map = format!("{controller}:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT");
        statics.set_if_absent("listener.security.protocol.map", &map, ConfigOrigin::OttlaDefault);
    }
    statics.set("listeners", listeners, origin);
}

pub(super) fn formatted_dirs(files: &Files, dirs: [&'static str; 4]) -> Vec<&'static str> {
    // A directory that fails may have the data, so the startup must open it and report the error.
    let is_formatted =
        |dir: &&str| is_visible(files, &Path::new(dir).join("meta.properties")).unwrap_or(true);
    dirs.into_iter().filter(is_formatted).collect()
}

/// Selects among `dirs` if none is configured: a formatted one, else a mounted one, else the
/// image's volume. Returns a warning if a mounted directory stays unused.
///
/// # Errors
/// Fails if several directories are formatted, because any choice would hide data.
pub(super) fn select_data_dir(
    statics: &mut StaticConfig,
    files: &Files,
    dirs: [&'static str; 4],
) -> Result<Option<String>, ConfigError> {
    if statics.contains("log.dirs") || statics.contains("log.dir") {
        return Ok(None);
    }
    let mut mounts = container::mount_points(files);
    mounts.retain(|mount| !Path::new("/tmp").starts_with(mount));
    let [volume, others @ ..] = dirs;
    let mounted = others
        .into_iter()
        .find(|dir| mounts.iter().any(|mount_point| Path::new(dir).starts_with(mount_point)));
    let dir = match formatted_dirs(files, dirs).as_slice() {
        [] => mounted.unwrap_or(volume),
        [dir] => dir,
        several => {
            return Err(ConfigError::rule_with_hint(
                format!("several directories contain a node's data: {}", several.join(", ")),
                "select one with KAFKA_LOG_DIRS",
            ));
        }
    };
    statics.set("log.dirs", dir, ConfigOrigin::OttlaDefault);
    Ok(mounted.filter(|mounted| *mounted != dir).map(|mounted| {
        format!(
            "{mounted} is mounted but unused because {dir} has data; set KAFKA_LOG_DIRS to choose"
        )
    }))
}

/// Drops the configured cluster id if the data directory already has one, and returns a warning if
/// they differ.
///
/// The vendors' images use `CLUSTER_ID` only to format a new directory, and Testcontainers formats
/// with a different id than it sets.
fn prefer_stored_cluster_id(statics: &mut StaticConfig, files: &Files) -> Option<String> {
    let log = LogKeys::read(statics).ok()?;
    let dir = log.directories().first()?;
    let stored = read_meta_properties(files, dir)?;
    let (_, _, stored) = stored.into_iter().find(|(_, key, _)| key == "cluster.id")?;
    let (id, _) = statics.remove("ottla.cluster.id").filter(|(id, _)| id.trim() != stored)?;
    Some(format!("the cluster id stays {stored} and not {id}, because {dir} is formatted with it"))
}

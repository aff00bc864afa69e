//! Expands `--sasl` (`ottla.sasl`) and `--tls auto` (`ottla.tls`) into Kafka's settings.
//!
//! Every listener keeps its name and gets a stronger protocol, the controllers' too, so that no
//! port stays open beside the secured ones. Expanding settings that are expanded already changes
//! nothing, because the images' scripts write them to a file and start from that.

use std::path::{Path, PathBuf};

use crate::accounts::{Account, ListenerAccounts, PASSWORD_MECHANISMS};
use crate::error::ConfigError;
use crate::keys::broker::{BrokerConfig, LogKeys, NodeKeys};
use crate::keys::table::RawConfig;
use crate::per_listener::listener_key;
use crate::static_config::{ConfigOrigin, StaticConfig};
use crate::validation::listeners::{SecurityProtocol, parse_protocol_map};
use ottla_base::common::Secret;

pub(crate) const SASL_KEY: &str = "ottla.sasl";
pub(crate) const TLS_KEY: &str = "ottla.tls";

/// The name is hidden, because a data directory may have nothing else before it is formatted.
const DIR_NAME: &str = ".ottla-security";

/// Applies the switches to settings that have their defaults. Invalid settings are left to
/// validation.
pub(crate) fn expand(statics: &mut StaticConfig) -> Result<(), ConfigError> {
    let [sasl, tls] = [SASL_KEY, TLS_KEY].map(|key| statics.origin(key).cloned());
    let Some(origin) = sasl.as_ref().or(tls.as_ref()) else { return Ok(()) };
    let Some(node) = statics.preview_node() else { return Ok(()) };
    let Ok(mut protocols) = parse_protocol_map(&node.listener_security_protocol_map) else {
        return Ok(());
    };
    for name in node.controller_listener_names.iter().map(|name| name.to_uppercase()) {
        if protocols.iter().all(|(known, _)| *known != name) {
            protocols.push((name, SecurityProtocol::Plaintext));
        }
    }
    let entry = |(name, protocol): &(String, SecurityProtocol)| {
        let uses_tls = protocol.uses_tls() || tls.is_some();
        let uses_sasl = protocol.uses_sasl() || sasl.is_some();
        format!("{name}:{}", SecurityProtocol::with(uses_tls, uses_sasl).as_str())
    };
    let map = protocols.iter().map(entry).collect::<Vec<_>>().join(",");
    statics.set("listener.security.protocol.map", map, origin.clone());
    if let Some(origin) = &sasl {
        expand_sasl(statics, origin).map_err(|error| error.with_origin(origin))?;
    }
    if let Some(origin) = &tls {
        expand_tls(statics, &node, origin).map_err(|error| error.with_origin(origin))?;
    }
    Ok(())
}

fn expand_sasl(statics: &mut StaticConfig, origin: &ConfigOrigin) -> Result<(), ConfigError> {
    let list = statics.raw_value(SASL_KEY).map(Secret::new);
    let users = Account::parse_list(SASL_KEY, list.as_ref())?;
    let (Some(own), Some(listeners)) = (users.first(), statics.preview_listeners()) else {
        return Ok(());
    };
    let enabled_key = "sasl.enabled.mechanisms";
    statics.set_if_absent(enabled_key, PASSWORD_MECHANISMS, origin.clone());
    statics.set_if_absent("ottla.scram.users", &Account::format_list(&users), origin.clone());
    for (key, listener) in [
        ("sasl.mechanism.inter.broker.protocol", &listeners.inter_broker),
        ("sasl.mechanism.controller.protocol", &listeners.controller_name),
    ] {
        let own_list = statics.raw_value(&listener_key(listener, enabled_key));
        let enabled = own_list.or(statics.raw_value(enabled_key)).unwrap_or_default();
        let first = enabled.split(',').next().unwrap_or_default().trim().to_owned();
        statics.set_if_absent(key, &first, origin.clone());
    }
    for (listener, _) in listeners.in_use() {
        ListenerAccounts { listener, own, users: &users }.set_login_modules(statics, origin);
    }
    let principal = format!("User:{}", own.name);
    let others = statics.raw_value("super.users").unwrap_or_default();
    if others.split(';').all(|user| user.trim() != principal) {
        let all = format!("{principal};{others}");
        statics.set("super.users", all.trim_end_matches(';'), origin.clone());
    }
    Ok(())
}

fn expand_tls(
    statics: &mut StaticConfig,
    node: &NodeKeys,
    origin: &ConfigOrigin,
) -> Result<(), ConfigError> {
    if node.needs_other_nodes() {
        return Err(ConfigError::rule_with_hint(
            "`--tls auto` cannot secure a cluster of several processes: each would trust only itself",
            "use `--brokers`, or give each node `ssl.keystore.location` and a common trust store",
        ));
    }
    let Ok(log) = LogKeys::read(statics) else { return Ok(()) };
    let dir = switch_dir(&log);
    for (store, file) in [("ssl.keystore", "server.pem"), ("ssl.truststore", "ca.pem")] {
        let (key, path) = (format!("{store}.location"), dir.join(file).display().to_string());
        if statics.raw_value(&key).is_some_and(|other| other != path) {
            return Err(ConfigError::rule_with_hint(
                format!("`--tls auto` makes its own certificates, but `{key}` is set"),
                "drop one of the two",
            ));
        }
        statics.set(key, path, origin.clone());
        statics.set(format!("{store}.type"), "PEM", origin.clone());
    }
    Ok(())
}

/// The path is absolute, because clients read it from the ready line and from their settings.
fn switch_dir(log: &LogKeys) -> PathBuf {
    let dir = Path::new(&log.directories()[0]).join(DIR_NAME);
    std::path::absolute(&dir).unwrap_or(dir)
}

impl BrokerConfig {
    /// Where the certificates and the clients' settings are kept, if a switch is on.
    pub fn switch_dir(&self) -> Option<PathBuf> {
        let is_on = self.ottla.sasl.is_some() || self.ottla.tls.is_some();
        is_on.then(|| switch_dir(&self.log))
    }
}

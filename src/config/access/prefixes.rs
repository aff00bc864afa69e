//! Demands for a certificate or a signed token whose prefix is mistyped. Kafka ignores them, and the
//! listener that was meant then lets everybody in.

use super::demands::{BEARER, CLIENT_AUTH_KEY};
use crate::error::ConfigError;
use crate::keys::broker::BrokerConfig;
use crate::keys::known;
use crate::keys::value::ClientAuth;
use crate::per_listener::{HTTP_LISTENER, listener_key, mechanism_key};
use crate::validation::listeners::parse_protocol_map;
use crate::validation::security_rules::SERVER_HANDLER_KEY;

pub(super) fn check(config: &BrokerConfig) -> Result<(), ConfigError> {
    for listener in config.listeners.client.iter().chain(&config.listeners.controller) {
        if listener.protocol.uses_tls() {
            check_client_auth(config, &listener.name)?;
        }
        if listener.protocol.uses_sasl() {
            check_validator(config, &listener.name)?;
        }
    }
    Ok(())
}

/// Only case and separators may differ, because another name may be that of a former listener.
fn check_client_auth(config: &BrokerConfig, listener: &str) -> Result<(), ConfigError> {
    if config.listener_ssl(listener).client_auth == ClientAuth::Required {
        return Ok(());
    }
    let letters = |name: &str| name.replace(['.', '_', '-'], "").to_lowercase();
    let key_of = |listener: &str| listener_key(listener, CLIENT_AUTH_KEY);
    let intended = letters(&key_of(listener));
    let is_demand = |name: &str, value: &str| {
        value.trim().eq_ignore_ascii_case("required") && letters(name) == intended
    };
    refuse_misplaced(config, listener, "clients without a certificate", key_of, is_demand)
}

fn check_validator(config: &BrokerConfig, listener: &str) -> Result<(), ConfigError> {
    let keys = config.listener_sasl(listener, Some(BEARER));
    let is_enabled = keys.enabled_mechanisms.iter().any(|name| name == BEARER);
    if !is_enabled || keys.server_callback_handler_class.is_some() {
        return Ok(());
    }
    let key_of = |listener: &str| mechanism_key(listener, BEARER, SERVER_HANDLER_KEY);
    let is_demand = |name: &str, class: &str| {
        name.ends_with(SERVER_HANDLER_KEY)
            && class.contains("ValidatorCallbackHandler")
            && !class.contains("Unsecured")
    };
    refuse_misplaced(config, listener, "unsigned tokens", key_of, is_demand)
}

/// Refuses a setting that `is_demand` selects, unless it is the `key_of` some listener.
fn refuse_misplaced(
    config: &BrokerConfig,
    listener: &str,
    admitted: &str,
    key_of: impl Fn(&str) -> String,
    is_demand: impl Fn(&str, &str) -> bool,
) -> Result<(), ConfigError> {
    let is_placed = |name: &str| {
        let prefix = known::split_listener_prefix(name);
        prefix.is_some_and(|(other, _)| config.defines_listener(other) && name == key_of(other))
    };
    match config.own_settings().find(|(name, value)| is_demand(name, value) && !is_placed(name)) {
        Some((name, _)) => Err(ConfigError::rule_with_hint(
            format!("`{name}` has no effect, so listener {listener} would accept {admitted}"),
            format!("name it `{}`; a variable has `__` for `_`, `___` for `-`", key_of(listener)),
        )),
        None => Ok(()),
    }
}

impl BrokerConfig {
    /// The static settings and those that are stored for this broker, each with its value.
    pub(super) fn own_settings(&self) -> impl Iterator<Item = (&str, &str)> {
        let statics = self.layers.statics.iter().map(|(name, value, _)| (name, value));
        statics.chain(self.layers.per_broker.iter().map(|(name, value)| (&**name, &**value)))
    }

    /// Whether `name` is that of a listener, which may be another node's or be added later.
    pub(crate) fn defines_listener(&self, name: &str) -> bool {
        let is_mapped = || {
            let map = parse_protocol_map(&self.node.listener_security_protocol_map);
            map.is_ok_and(|map| map.iter().any(|(other, _)| other.eq_ignore_ascii_case(name)))
        };
        self.listeners.protocol_of(name).is_some()
            || name.eq_ignore_ascii_case(HTTP_LISTENER)
            || is_mapped()
    }
}

//! Demands for a certificate or a signed token that are only half made. Kafka starts with each of
//! them, and admits whom its operator meant to keep out.

use crate::error::ConfigError;
use crate::keys::broker::BrokerConfig;
use crate::keys::known;
use crate::keys::value::ClientAuth;
use crate::per_listener::{HTTP_LISTENER, ListenerView, listener_key, mechanism_key};
use crate::validation::listeners::{EndPoint, SecurityProtocol};
use crate::validation::security_rules::SERVER_HANDLER_KEY;

pub(super) const CLIENT_AUTH_KEY: &str = "ssl.client.auth";
pub(super) const BEARER: &str = "OAUTHBEARER";
const KEY_SET_KEY: &str = "sasl.oauthbearer.jwks.endpoint.url";
const VALIDATOR: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";

pub(super) fn check(config: &BrokerConfig) -> Result<(), ConfigError> {
    check_trust_stores(config)?;
    check_client_auth_is_used(config)?;
    check_key_sets_are_used(config)
}

fn served(config: &BrokerConfig) -> impl Iterator<Item = &EndPoint> {
    config.listeners.client.iter().chain(&config.listeners.controller)
}

/// The name of the setting from which `listener` takes `key`.
fn source_of(config: &BrokerConfig, listener: &str, key: &str) -> Option<String> {
    ListenerView { config, listener, mechanism: Some(BEARER) }.source_of(key)
}

fn check_trust_stores(config: &BrokerConfig) -> Result<(), ConfigError> {
    let listeners = served(config).filter(|it| it.protocol.uses_tls()).map(|it| it.name.as_str());
    for listener in listeners.chain(config.ottla.http_tls.then_some(HTTP_LISTENER)) {
        let keys = config.listener_ssl(listener);
        if keys.client_auth != ClientAuth::None && !keys.has_trust_store() {
            let name = source_of(config, listener, CLIENT_AUTH_KEY).unwrap_or_default();
            return Err(ConfigError::rule_with_hint(
                format!(
                    "`{name}` has no trust store, so listener {listener} would accept the \
                     certificates of all public authorities"
                ),
                "name the file with your clients' authority in `ssl.truststore.location`",
            ));
        }
    }
    Ok(())
}

/// Without a prefix, the setting counts only on an SSL listener. It may be meant for one of those.
fn check_client_auth_is_used(config: &BrokerConfig) -> Result<(), ConfigError> {
    let has_no_own = |listener: &str| {
        source_of(config, listener, CLIENT_AUTH_KEY).as_deref() == Some(CLIENT_AUTH_KEY)
    };
    let mut in_use = config.listeners.in_use();
    let is_used = in_use.any(|(name, it)| it == SecurityProtocol::Ssl && has_no_own(name));
    if config.ssl.client_auth != ClientAuth::Required || is_used {
        return Ok(());
    }
    let ignores = |it: &&EndPoint| it.protocol == SecurityProtocol::SaslSsl && has_no_own(&it.name);
    let Some(EndPoint { name, .. }) = served(config).find(ignores) else { return Ok(()) };
    Err(ConfigError::rule_with_hint(
        format!(
            "`{CLIENT_AUTH_KEY}` has no effect with SASL_SSL, so listener {name} would accept \
             clients without a certificate"
        ),
        format!(
            "name it `{}`, or remove it if the login is enough",
            listener_key(name, CLIENT_AUTH_KEY)
        ),
    ))
}

/// A key set that one listener checks against leaves the others free to take unsigned tokens, as a
/// listener between nodes may.
fn check_key_sets_are_used(config: &BrokerConfig) -> Result<(), ConfigError> {
    let (mut used_key_sets, mut unchecked) = (Vec::new(), None);
    for EndPoint { name, .. } in served(config).filter(|it| it.protocol.uses_sasl()) {
        let keys = config.listener_sasl(name, Some(BEARER));
        if !keys.enabled_mechanisms.iter().any(|mechanism| mechanism == BEARER) {
            continue;
        }
        if keys.validates_signed_tokens() {
            used_key_sets.extend(source_of(config, name, KEY_SET_KEY));
        } else if keys.server_callback_handler_class.is_none() {
            unchecked = unchecked.or(Some(name));
        }
    }
    let Some(listener) = unchecked else { return Ok(()) };
    let is_for_other_node = |name: &str| {
        known::split_listener_prefix(name).is_some_and(|(other, _)| {
            config.defines_listener(other)
                && !served(config).any(|it| it.name.eq_ignore_ascii_case(other))
        })
    };
    let is_unused = |(name, url): &(&str, &str)| {
        name.ends_with(KEY_SET_KEY)
            && !url.trim().is_empty()
            && !is_for_other_node(name)
            && !used_key_sets.iter().any(|used| used == name)
    };
    let Some((name, _)) = config.own_settings().find(is_unused) else { return Ok(()) };
    Err(ConfigError::rule_with_hint(
        format!(
            "nothing checks tokens against `{name}`, so listener {listener} would accept unsigned \
             ones with any user's name"
        ),
        format!("set `{}` to {VALIDATOR}", mechanism_key(listener, BEARER, SERVER_HANDLER_KEY)),
    ))
}

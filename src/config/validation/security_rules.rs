//! Validates the settings of TLS, SASL and the authorizer.
//!
//! Only listeners in use are checked, so that a plaintext node starts whatever else is set, and
//! although GSSAPI is the default of three keys. Stores and login modules are checked by
//! `security`, which reads them.

use crate::accounts::Account;
use crate::error::ConfigError;
use crate::keys::broker::{BrokerConfig, SaslKeys};
use crate::keys::table::RawConfig;
use crate::per_listener::{HTTP_LISTENER, ListenerView};

pub(crate) const STANDARD_AUTHORIZER: &str =
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

const MECHANISMS: [&str; 4] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"];

const CLASS_PACKAGE: &str = "org.apache.kafka.common.security.";
pub(crate) const SERVER_HANDLER_KEY: &str = "sasl.server.callback.handler.class";

/// The keys that name a class, each with the classes of [`CLASS_PACKAGE`] that are built in.
const BUILTIN_CLASSES: &[(&str, &[&str])] = &[
    ("ssl.engine.factory.class", &["ssl.DefaultSslEngineFactory"]),
    (
        SERVER_HANDLER_KEY,
        &[
            "plain.internals.PlainServerCallbackHandler",
            "scram.internals.ScramServerCallbackHandler",
            "oauthbearer.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
        ],
    ),
    (
        "sasl.login.callback.handler.class",
        &[
            "oauthbearer.OAuthBearerLoginCallbackHandler",
            "oauthbearer.secured.OAuthBearerLoginCallbackHandler",
            "oauthbearer.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler",
        ],
    ),
    (
        "sasl.client.callback.handler.class",
        &[
            "authenticator.SaslClientCallbackHandler",
            "oauthbearer.internals.OAuthBearerSaslClientCallbackHandler",
        ],
    ),
    (
        "sasl.login.class",
        &["authenticator.DefaultLogin", "oauthbearer.internals.OAuthBearerRefreshingLogin"],
    ),
    (
        "sasl.oauthbearer.jwt.validator.class",
        &["oauthbearer.DefaultJwtValidator", "oauthbearer.BrokerJwtValidator"],
    ),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        &[
            "oauthbearer.DefaultJwtRetriever",
            "oauthbearer.ClientCredentialsJwtRetriever",
            "oauthbearer.FileJwtRetriever",
        ],
    ),
];

/// Returns an error for the first rule that is violated.
pub(crate) fn check(config: &BrokerConfig) -> Result<(), ConfigError> {
    check_authorizer(config)?;
    for (listener, protocol) in config.listeners.in_use() {
        if protocol.uses_tls() {
            check_tls(config, listener)?;
        }
        if protocol.uses_sasl() {
            check_sasl(config, listener)?;
        }
    }
    check_http(config)?;
    Account::parse_list("ottla.sasl", config.ottla.sasl.as_ref())?;
    Account::parse_list("ottla.scram.users", config.ottla.scram_users.as_ref()).map(drop)
}

fn check_authorizer(config: &BrokerConfig) -> Result<(), ConfigError> {
    let security = &config.security;
    if !security.has_authorizer() {
        return Ok(());
    }
    if security.authorizer_class_name != STANDARD_AUTHORIZER {
        return Err(ConfigError::rule_with_hint(
            "`authorizer.class.name` cannot be honoured: Ottla loads no Java classes",
            format!("the built-in authorizer is {STANDARD_AUTHORIZER}"),
        ));
    }
    match security.super_users().find(|user| !user.contains(':')) {
        Some(user) => Err(ConfigError::rule_with_hint(
            format!(
                "super.users: expected a string in format principalType:principalName but got \
                 {user}"
            ),
            format!("write `User:{user}`, and `;` between users"),
        )),
        None => Ok(()),
    }
}

fn check_http(config: &BrokerConfig) -> Result<(), ConfigError> {
    if config.ottla.http_tls {
        check_tls(config, HTTP_LISTENER)?;
    }
    if let Some(name) = &config.ottla.registry_listener
        && config.ottla.registry
        && config.node.has_broker_role()
        && config.registry_listener().is_none()
    {
        return Err(ConfigError::rule(format!(
            "ottla.registry.listener must name a client listener, which {name} is not"
        )));
    }
    let has_sasl = |name: &str| config.listeners.protocol_of(name).is_some_and(|it| it.uses_sasl());
    match &config.ottla.http_login_listener {
        Some(name) if !has_sasl(name) => Err(ConfigError::rule(format!(
            "ottla.http.login.listener must name a listener with SASL, which {name} is not"
        ))),
        _ => Ok(()),
    }
}

fn check_tls(config: &BrokerConfig, listener: &str) -> Result<(), ConfigError> {
    config.read_listener_ssl(listener)?;
    check_classes(&ListenerView { config, listener, mechanism: None }, "ssl.")
}

fn check_sasl(config: &BrokerConfig, listener: &str) -> Result<(), ConfigError> {
    let view = ListenerView { config, listener, mechanism: None };
    let keys = SaslKeys::read(&view)?;
    let listeners = &config.listeners;
    // The controllers' listener of a node that is no controller is only connected to.
    let is_served = config.node.has_controller_role() || listener != listeners.controller_name;
    let enabled = if is_served { keys.enabled_mechanisms.as_slice() } else { &[] };
    for mechanism in enabled {
        check_mechanism(&view, "sasl.enabled.mechanisms", mechanism)?;
    }
    let (key, mechanism) = if listener == listeners.controller_name {
        ("sasl.mechanism.controller.protocol", &config.sasl.mechanism_controller_protocol)
    } else if listener == listeners.inter_broker && config.node.has_broker_role() {
        ("sasl.mechanism.inter.broker.protocol", &config.sasl.mechanism_inter_broker_protocol)
    } else {
        return Ok(());
    };
    if is_served && !enabled.contains(mechanism) {
        return Err(ConfigError::rule_with_hint(
            format!(
                "{key} must be included in sasl.enabled.mechanisms when SASL is used for \
                 communication between nodes on listener {listener}"
            ),
            format!("set `{key}` to the mechanism of this node's own logins"),
        ));
    }
    check_mechanism(&view, key, mechanism)
}

/// `key` is the setting that names `mechanism`.
fn check_mechanism(view: &ListenerView<'_>, key: &str, mechanism: &str) -> Result<(), ConfigError> {
    let listener = view.listener;
    if !MECHANISMS.contains(&mechanism) {
        let (name, origin) = match view.source_of(key) {
            Some(name) => (name, ""),
            None => (key.to_owned(), ", its default,"),
        };
        return Err(ConfigError::rule_with_hint(
            format!(
                "`{name}` cannot be honoured on listener {listener}: {mechanism}{origin} is no \
                 mechanism of Ottla"
            ),
            format!("the mechanisms are {}; there is no Kerberos", MECHANISMS.join(", ")),
        ));
    }
    let view = ListenerView { mechanism: Some(mechanism), ..*view };
    SaslKeys::read(&view)?;
    check_classes(&view, "sasl.")
}

/// Refuses a foreign class in the keys that start with `family`.
fn check_classes(view: &ListenerView<'_>, family: &str) -> Result<(), ConfigError> {
    let is_relevant = |key: &str| {
        key.starts_with(family)
            && (view.mechanism == Some("OAUTHBEARER") || !key.starts_with("sasl.oauthbearer."))
    };
    for (key, builtin) in BUILTIN_CLASSES.iter().filter(|(key, _)| is_relevant(key)) {
        let class = view.raw_value(key).unwrap_or_default().trim();
        let is_builtin = class.strip_prefix(CLASS_PACKAGE).is_some_and(|it| builtin.contains(&it));
        if let Some(name) = view.source_of(key).filter(|_| !class.is_empty() && !is_builtin) {
            return Err(ConfigError::rule_with_hint(
                format!("`{name}` cannot be honoured: Ottla loads no Java classes"),
                format!("remove `{name}`"),
            ));
        }
    }
    Ok(())
}

impl BrokerConfig {
    /// Whether the process has or will learn something that must not be written to a core dump.
    pub fn holds_secrets(&self) -> bool {
        let is_secret = |name: &str| crate::broker_key(name).is_some_and(|key| key.is_sensitive());
        self.security.has_authorizer()
            || self.ottla.http_tls
            || self.listeners.in_use().any(|(_, it)| it.uses_tls() || it.uses_sasl())
            || self.layers.statics.iter().any(|(name, _, _)| is_secret(name))
    }
}

//! The rule for all that narrows who gets in: it is honoured, or it is refused by its name.
//!
//! Every source ends up in the same settings and JVM options, and [`check`] runs on every
//! configuration, at the start and before a dynamic change. It refuses only what matters to the
//! listeners in use, so a listener that is added later is judged then.
//!
//! `jvm` has the JVM's options and Kafka's keys that choose among its parts, `prefixes` the
//! settings that miss their listener, `demands` those that lack their other half, and `changes`
//! what may change while a listener is open.
//! `validation/security_rules.rs` refuses foreign classes.

pub(crate) mod changes;
pub(crate) mod console;
mod demands;
mod jvm;
mod prefixes;

use crate::error::ConfigError;
use crate::keys::broker::{BrokerConfig, SaslKeys};
use crate::keys::known;
use crate::keys::value::ClientAuth;
use crate::per_listener::{HTTP_LISTENER, is_store_key};
use crate::startup::sources::StartupSources;
use crate::startup::variables::key_for_variable;
use crate::static_config::ConfigOrigin;

/// The part of a node on which a setting or an option has an effect.
#[derive(Debug, Clone, Copy)]
enum Scope {
    Node,
    Authorizer,
    /// TLS or SASL.
    Security,
    Sasl,
    /// A listener or the HTTP port with TLS, or an identity provider with HTTPS.
    Tls,
    /// The certificates of clients, of other nodes or of an identity provider are checked.
    PeerCertificates,
}

/// The beginnings of the keys that decide who gets in. Those from `tls.` on are variables of the
/// vendors' images, spelt as keys.
const ACCESS_KEYS: &[(&str, Scope)] = &[
    ("ssl.", Scope::Tls),
    ("ottla.ssl.", Scope::Tls),
    ("sasl.", Scope::Sasl),
    ("ottla.scram.", Scope::Sasl),
    ("connections.max.reauth.ms", Scope::Sasl),
    ("delegation.token.", Scope::Security),
    ("security.providers", Scope::Security),
    ("super.users", Scope::Authorizer),
    ("allow.everyone.if.no.acl.found", Scope::Authorizer),
    ("authorizer.class.name", Scope::Node),
    ("principal.builder.class", Scope::Node),
    ("alter.config.policy.", Scope::Node),
    ("create.topic.policy.", Scope::Node),
    ("listeners", Scope::Node),
    ("listener.security.protocol.map", Scope::Node),
    ("max.connection", Scope::Node),
    ("ottla.sasl", Scope::Node),
    ("ottla.tls", Scope::Node),
    ("ottla.http.", Scope::Node),
    ("tls.", Scope::Tls),
    ("client.users", Scope::Sasl),
    ("client.passwords", Scope::Sasl),
    ("controller.user", Scope::Sasl),
    ("controller.password", Scope::Sasl),
    ("inter.broker.user", Scope::Sasl),
    ("inter.broker.password", Scope::Sasl),
];

/// Returns `None` if the setting `name` has no say in who gets in.
fn scope_of(name: &str) -> Option<Scope> {
    let key = known::strip_listener_prefix(name);
    ACCESS_KEYS.iter().find(|(start, _)| key.starts_with(start)).map(|(_, scope)| *scope)
}

pub(crate) fn narrows_access(name: &str) -> bool {
    scope_of(name).is_some()
}

fn refusal(name: &str, reason: &str, advice: impl Into<String>) -> ConfigError {
    ConfigError::rule_with_hint(format!("`{name}` cannot be honoured: {reason}"), advice)
}

/// Refuses the first setting or JVM option that would keep somebody out of Kafka, but not out of
/// this node.
pub(crate) fn check(config: &BrokerConfig) -> Result<(), ConfigError> {
    for (name, value, origin) in config.layers.statics.iter() {
        if let Err(error) = check_resolved(name, value)
            && config.depends_on(name)
        {
            return Err(error.with_origin(origin));
        }
    }
    prefixes::check(config)?;
    jvm::check(config)?;
    demands::check(config)
}

/// The part of [`check`] that concerns the sources, and so only the start.
pub(crate) fn check_sources(
    config: &BrokerConfig,
    sources: &StartupSources,
) -> Result<(), ConfigError> {
    for name in sources.non_utf8_variables.iter().filter(|name| sources.applies(name)) {
        if key_for_variable(name).is_some_and(|key| config.depends_on(&key)) {
            let error = refusal(name, "its value is not UTF-8", "write the value in UTF-8");
            return Err(error.with_origin(&ConfigOrigin::Variable(name.clone())));
        }
    }
    if sources.is_image() {
        check_image(config, sources)?;
    }
    jvm::check_trust_store(config, &sources.files)
}

/// Refuses what the vendors' start scripts refuse to start with, because it would be too open.
fn check_image(config: &BrokerConfig, sources: &StartupSources) -> Result<(), ConfigError> {
    let name = "ALLOW_PLAINTEXT_LISTENER";
    let is_no = |word: &str| ["no", "false", "0"].contains(&word.trim().to_lowercase().as_str());
    if sources.variable(name).is_some_and(is_no) && !config.has(Scope::Security) {
        let advice = "give the listeners TLS or SASL, or remove the variable";
        return Err(refusal(name, "no listener is secured", advice));
    }
    Ok(())
}

/// Refuses `${provider:…}` in a setting of access, and a shell's `${NAME}` in one with logins. Its
/// text would be a password that anybody can read or guess. The error does not quote the value.
pub(crate) fn check_resolved(name: &str, value: &str) -> Result<(), ConfigError> {
    let is_provider = |word: &str| {
        !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    };
    // A store's password opens nothing, and mapping rules name their groups like this.
    let has_logins =
        || known::broker_key(name).is_some_and(|key| key.is_sensitive() && !is_store_key(key.name));
    let is_shell_name = |word: &str| {
        word.starts_with(|c: char| c.is_ascii_uppercase())
            && word.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_')
    };
    let is_variable = |text: &str| {
        text.split_once('}').is_some_and(|(inside, _)| match inside.split_once(':') {
            Some((provider, _)) => is_provider(provider),
            None => is_shell_name(inside) && has_logins(),
        })
    };
    if !value.split("${").skip(1).any(is_variable) || !narrows_access(name) {
        return Ok(());
    }
    Err(refusal(
        name,
        "it has a variable `${…}` that no config provider resolves",
        "give the value itself, or define the variable; Ottla has Kafka's EnvVarConfigProvider, \
         FileConfigProvider and DirectoryConfigProvider, for static settings only",
    ))
}

impl BrokerConfig {
    /// Whether some clients must log in or show a certificate, or ACLs apply.
    pub fn restricts_clients(&self) -> bool {
        self.has(Scope::Sasl)
            || self.has(Scope::Authorizer)
            || self.listeners.client.iter().any(|it| self.needs_certificate(it))
    }

    /// Whether stored ACLs would have no effect, and nobody has asked for that with an empty class.
    pub fn ignores_acls_unasked(&self) -> bool {
        !self.has(Scope::Authorizer) && !self.is_explicit("authorizer.class.name")
    }

    /// Whether the setting `name` has a say in who gets into this node.
    fn depends_on(&self, name: &str) -> bool {
        let is_in_use = known::split_listener_prefix(name).is_none_or(|(listener, _)| {
            self.listeners.protocol_of(listener).is_some()
                || listener.eq_ignore_ascii_case(HTTP_LISTENER)
        });
        is_in_use && scope_of(name).is_some_and(|scope| self.has(scope))
    }

    fn has(&self, scope: Scope) -> bool {
        match scope {
            Scope::Node => true,
            Scope::Authorizer => self.security.has_authorizer(),
            Scope::Security => self.has(Scope::Sasl) || self.has(Scope::Tls),
            Scope::Sasl => self.sasl_listeners().next().is_some(),
            Scope::Tls => self.tls_listeners().next().is_some() || self.has_https_provider(),
            Scope::PeerCertificates => {
                let checks = |name| self.checks_peers(name, self.listener_ssl(name).client_auth);
                self.tls_listeners().any(checks) || self.has_https_provider()
            }
        }
    }

    fn tls_listeners(&self) -> impl Iterator<Item = &str> {
        let listeners = self.listeners.in_use().filter(|(_, protocol)| protocol.uses_tls());
        listeners.map(|(name, _)| name).chain(self.ottla.http_tls.then_some(HTTP_LISTENER))
    }

    fn sasl_listeners(&self) -> impl Iterator<Item = &str> {
        self.listeners.in_use().filter(|(_, protocol)| protocol.uses_sasl()).map(|(name, _)| name)
    }

    /// Whether a TLS listener uses its trust store: for its clients, or for other nodes.
    fn checks_peers(&self, listener: &str, client_auth: ClientAuth) -> bool {
        client_auth != ClientAuth::None
            || listener == self.listeners.inter_broker
            || listener == self.listeners.controller_name
    }

    fn has_https_provider(&self) -> bool {
        let is_https = |url: &Option<String>| {
            url.as_ref().is_some_and(|url| url.to_lowercase().starts_with("https:"))
        };
        let fetches = |keys: SaslKeys| {
            (keys.validates_signed_tokens() && is_https(&keys.oauthbearer_jwks_endpoint_url))
                || (keys.fetches_own_token() && is_https(&keys.oauthbearer_token_endpoint_url))
        };
        self.sasl_listeners().any(|name| fetches(self.listener_sasl(name, Some("OAUTHBEARER"))))
    }
}

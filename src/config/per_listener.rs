//! The TLS and SASL settings of one listener.
//!
//! `listener.name.NAME.KEY` overrides `KEY`, and `listener.name.NAME.MECHANISM.KEY` overrides both
//! for the few keys that Kafka reads per mechanism. Names are in lower case in these prefixes.

use super::error::ConfigError;
use crate::keys::broker::{BrokerConfig, SaslKeys, SslKeys};
use crate::keys::table::RawConfig;
use crate::keys::value::ClientAuth;
use crate::validation::listeners::SecurityProtocol;

/// The name under which the HTTP port has TLS settings of its own, like a listener.
pub const HTTP_LISTENER: &str = "HTTP";

/// Keys that a listener reads only with the prefix of a mechanism.
pub(super) const MECHANISM_ONLY_KEYS: [&str; 5] = [
    "sasl.jaas.config",
    "sasl.server.callback.handler.class",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.client.callback.handler.class",
];

/// Whether the prefix of a mechanism may stand before `key`.
pub(super) fn is_per_mechanism(key: &str) -> bool {
    MECHANISM_ONLY_KEYS.contains(&key)
        || key == "connections.max.reauth.ms"
        || key.starts_with("sasl.oauthbearer.")
}

/// Whether a listener may have its own value of `key` among the settings of TLS and SASL.
pub(super) fn is_security_key(key: &str) -> bool {
    ["ssl.", "ottla.ssl.", "sasl."].iter().any(|start| key.starts_with(start))
        || key == "connections.max.reauth.ms"
}

/// Whether `key` describes a store, which alone can be changed while its listener runs.
pub(super) fn is_store_key(key: &str) -> bool {
    ["ssl.key.", "ssl.keystore.", "ssl.truststore."].iter().any(|start| key.starts_with(start))
}

/// The name of `key` for one listener.
pub(super) fn listener_key(listener: &str, key: &str) -> String {
    format!("listener.name.{}.{key}", listener.to_lowercase())
}

/// The name of `key` for one mechanism of one listener.
pub(super) fn mechanism_key(listener: &str, mechanism: &str, key: &str) -> String {
    listener_key(listener, &format!("{}.{key}", mechanism.to_lowercase()))
}

/// The raw values as one listener, or one of its mechanisms, sees them.
pub(super) struct ListenerView<'a> {
    pub config: &'a BrokerConfig,
    pub listener: &'a str,
    pub mechanism: Option<&'a str>,
}

impl ListenerView<'_> {
    /// The full name of the setting that supplies `key`, if any does.
    pub fn source_of(&self, key: &str) -> Option<String> {
        self.find(key).map(|(name, _)| name)
    }

    fn find(&self, key: &str) -> Option<(String, &str)> {
        let layers = &self.config.layers;
        // A value that Kafka or an earlier release stored to no effect must not come to life.
        let is_dynamic = is_store_key(key) || !layers.statics.has_listener(self.listener);
        let prefixed = |name: String| {
            let dynamic = layers.per_broker.get(&name).filter(|_| is_dynamic);
            let value = dynamic.map(String::as_str).or(layers.statics.raw_value(&name))?;
            Some((name, value))
        };
        let mechanism = self.mechanism.filter(|_| is_per_mechanism(key));
        let own = mechanism.and_then(|it| prefixed(mechanism_key(self.listener, it, key)));
        if own.is_some() || MECHANISM_ONLY_KEYS.contains(&key) {
            return own;
        }
        prefixed(listener_key(self.listener, key)).or_else(|| prefixed(key.to_owned()))
    }
}

impl RawConfig for ListenerView<'_> {
    fn raw_value(&self, name: &str) -> Option<&str> {
        self.find(name).map(|(_, value)| value)
    }
}

impl BrokerConfig {
    /// The TLS settings of `listener`, or of the HTTP port for [`HTTP_LISTENER`].
    pub fn listener_ssl(&self, listener: &str) -> SslKeys {
        // Validation has read these keys for every listener that uses them.
        self.read_listener_ssl(listener).unwrap_or_else(|_| self.ssl.clone())
    }

    pub(crate) fn needs_certificate(&self, listener: &crate::EndPoint) -> bool {
        listener.protocol.uses_tls()
            && self.listener_ssl(&listener.name).client_auth == crate::ClientAuth::Required
    }

    /// The listener whose users may log in on the HTTP port.
    pub fn http_login_listener(&self) -> Option<&str> {
        let first = self.listeners.in_use().find(|(_, protocol)| protocol.uses_sasl());
        self.ottla.http_login_listener.as_deref().or(first.map(|(name, _)| name))
    }

    pub fn registry_host(&self) -> &str {
        self.ottla.registry_host.as_ref().unwrap_or(&self.ottla.http_host)
    }

    /// The listener whose security the schema registry has, or `None` if this node serves none. A
    /// weaker one may be hidden from clients, and the registry must be no way around the others.
    pub fn registry_listener(&self) -> Option<&str> {
        let named = self.ottla.registry_listener.as_ref();
        let clients = self.listeners.client.iter().filter(|_| self.ottla.registry);
        let candidates =
            clients.filter(|it| named.is_none_or(|name| name.eq_ignore_ascii_case(&it.name)));
        let strongest = candidates.rev().max_by_key(|it| {
            let needs_login = it.protocol.uses_sasl() || self.needs_certificate(it);
            (needs_login, it.protocol.uses_tls(), it.name != self.listeners.inter_broker)
        });
        strongest.map(|listener| listener.name.as_str())
    }

    /// The SASL settings of `listener`. The login module and the handler classes are set only if
    /// `mechanism` is given, because Kafka reads them under no other prefix.
    pub fn listener_sasl(&self, listener: &str, mechanism: Option<&str>) -> SaslKeys {
        // Validation has read these keys for every listener and mechanism that uses them.
        let keys = SaslKeys::read(&ListenerView { config: self, listener, mechanism });
        keys.unwrap_or_else(|_| SaslKeys { enabled_mechanisms: Vec::new(), ..self.sasl.clone() })
    }

    /// The value of a `-Dname=value` option in `KAFKA_OPTS`, where Kafka's users name a login file
    /// or the URLs that may be fetched.
    pub fn java_property(&self, name: &str) -> Option<&str> {
        self.layers.statics.java_property(name)
    }

    pub(super) fn read_listener_ssl(&self, listener: &str) -> Result<SslKeys, ConfigError> {
        let view = ListenerView { config: self, listener, mechanism: None };
        let mut keys = SslKeys::read(&view)?;
        // Only on an SSL listener is the certificate the login that the plain key asks for.
        let inherits = self.listeners.protocol_of(listener) == Some(SecurityProtocol::Ssl);
        if !inherits && view.source_of("ssl.client.auth").as_deref() == Some("ssl.client.auth") {
            keys.client_auth = ClientAuth::None;
        }
        self.apply_jvm_to_listener(listener, &mut keys);
        Ok(keys)
    }
}

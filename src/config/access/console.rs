//! Who may open the console. It shows records, so it must be no way around a listener's login.

use crate::per_listener::HTTP_LISTENER;
use crate::{BrokerConfig, ClientAuth, EndPoint};
use ottla_base::common::is_loopback_host;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsoleAccess {
    /// The text says why, and how to turn it on.
    Off(&'static str),
    Open,
    Login,
}

impl ConsoleAccess {
    pub fn is_on(self) -> bool {
        !matches!(self, Self::Off(_))
    }
}

impl BrokerConfig {
    pub fn is_console_read_only(&self) -> bool {
        self.ottla.console.as_deref() == Some("read-only") || self.remote.read_only
    }

    pub fn console_access(&self) -> ConsoleAccess {
        let keys = &self.ottla;
        let is_loopback = is_loopback_host(&keys.http_host);
        let has_port = keys.http_port >= 0 || keys.brokers.is_some();
        if !keys.console.as_ref().map_or(has_port && (is_loopback || keys.test), |it| it != "false")
        {
            return ConsoleAccess::Off(
                "The console is off. Turn it on with OTTLA_CONSOLE=true or --set ottla.console=true, or write read-only \
                 for true. It shows all records to whoever can reach this port, unless clients need a login.",
            );
        }
        if !self.node.has_broker_role() {
            return ConsoleAccess::Off(
                "This node is only a controller. Open the HTTP port of a broker.",
            );
        }
        let needs_login = |it: &EndPoint| it.protocol.uses_sasl() || self.needs_certificate(it);
        if !keys.http_login_required && !self.listeners.client.iter().any(needs_login) {
            return ConsoleAccess::Open;
        }
        let named = |it: &&EndPoint| {
            self.http_login_listener().is_some_and(|name| name.eq_ignore_ascii_case(&it.name))
        };
        let takes_passwords = |it: &&EndPoint| {
            let mechanisms = self.listener_sasl(&it.name, None).enabled_mechanisms;
            mechanisms.iter().any(|name| name == "PLAIN" || name.starts_with("SCRAM-"))
        };
        let checks_certificates = || {
            keys.http_tls && self.listener_ssl(HTTP_LISTENER).client_auth == ClientAuth::Required
        };
        match self.listeners.client.iter().find(named).filter(takes_passwords) {
            None => ConsoleAccess::Off(
                "The console is off, because clients need a login here and nobody can log in with a password. Name a \
                 client listener with PLAIN or SCRAM in ottla.http.login.listener.",
            ),
            Some(listener) if self.needs_certificate(listener) && !checks_certificates() => {
                ConsoleAccess::Off(
                    "The console is off, because clients need a certificate besides their password. Set ottla.http.tls=true \
                 and listener.name.http.ssl.client.auth=required.",
                )
            }
            Some(_) => ConsoleAccess::Login,
        }
    }
}

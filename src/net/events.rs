//! Telemetry events of the network layer, each with its counters and its log line.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tracing::{debug, error, info, warn};

use super::limits::LimitKind;
use ottla_base::env::Instant;
use ottla_base::telemetry::{Event, Metrics, RateLimit};
use ottla_protocol::api::ApiKey;

/// A warning that a peer can trigger at will is logged at most once per interval.
const WARN_INTERVAL: Duration = Duration::from_secs(5);
/// Failed logins are what an operator searches the log for, so more of them are let through.
const LOGIN_INTERVAL: Duration = Duration::from_millis(100);

/// The rate limits of this crate's warnings.
pub struct WarningRateLimits {
    pub frames: RateLimit,
    pub accepts: RateLimit,
    pub connections: RateLimit,
    pub logins: RateLimit,
}

impl Default for WarningRateLimits {
    fn default() -> Self {
        let limit = || RateLimit::once_per(WARN_INTERVAL);
        let logins = RateLimit::once_per(LOGIN_INTERVAL);
        Self { frames: limit(), accepts: limit(), connections: limit(), logins }
    }
}

pub struct AcceptFailed<'a> {
    pub listener: &'a str,
    pub error: &'a io::Error,
    pub limits: &'a WarningRateLimits,
    pub now: Instant,
}

impl Event for AcceptFailed<'_> {
    fn emit(self, _: &Metrics) {
        if let Some(suppressed) = self.limits.accepts.try_acquire(self.now.0) {
            warn!(self.listener, error = %self.error, suppressed, "accepting a connection failed");
        }
    }
}

/// A connection was closed because of a limit, such as `max.connections.per.ip`.
pub struct ConnectionRejected<'a> {
    pub limit: LimitKind,
    pub listener: &'a str,
    pub peer: SocketAddr,
    pub limits: &'a WarningRateLimits,
    pub now: Instant,
}

impl Event for ConnectionRejected<'_> {
    fn emit(self, metrics: &Metrics) {
        metrics.connections_refused.with_label_values(&[self.listener]).inc();
        if let Some(suppressed) = self.limits.connections.try_acquire(self.now.0) {
            let limit = self.limit.name();
            warn!(peer = %self.peer, suppressed, "connection rejected, {limit} reached");
        }
    }
}

pub struct ConnectionAccepted<'a> {
    pub listener: &'a str,
    pub peer: SocketAddr,
}

impl Event for ConnectionAccepted<'_> {
    fn emit(self, metrics: &Metrics) {
        metrics.connections.with_label_values(&[self.listener]).inc();
        metrics.connections_accepted.with_label_values(&[self.listener]).inc();
        // Create the series at zero, or its first increment would not show in a rate.
        metrics.connections_closed.with_label_values(&[self.listener]);
        debug!(self.listener, peer = %self.peer, "connection accepted");
    }
}

pub struct ConnectionClosed<'a> {
    pub listener: &'a str,
    pub peer: SocketAddr,
    pub reason: &'a str,
    pub was_idle: bool,
}

impl Event for ConnectionClosed<'_> {
    fn emit(self, metrics: &Metrics) {
        metrics.connections.with_label_values(&[self.listener]).dec();
        metrics.connections_closed.with_label_values(&[self.listener]).inc();
        if self.was_idle {
            metrics.connections_idle_closed.inc();
        }
        debug!(self.listener, peer = %self.peer, self.reason, "connection closed");
    }
}

/// A TLS handshake with nothing to follow, a SASL login or a re-authentication has succeeded.
pub struct LoginSucceeded<'a> {
    pub listener: &'a str,
    pub kind: LoginKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LoginKind {
    First,
    /// The first login of a client that is too old to be told the lifetime of its session.
    WithoutReauthentication,
    Reauthentication,
}

impl Event for LoginSucceeded<'_> {
    fn emit(self, metrics: &Metrics) {
        let is_first = self.kind != LoginKind::Reauthentication;
        let counter = if is_first { &metrics.logins } else { &metrics.relogins };
        counter.with_label_values(&[self.listener]).inc();
        if self.kind == LoginKind::WithoutReauthentication {
            metrics.logins_without_reauth.with_label_values(&[self.listener]).inc();
        }
    }
}

/// Creates the series of a secured listener at zero, so that their first increments show in a rate.
pub fn create_login_series(metrics: &Metrics, listener: &str) {
    let Metrics { logins, relogins, logins_without_reauth, logins_failed, relogins_failed, .. } =
        metrics;
    for counter in [logins, relogins, logins_without_reauth, logins_failed, relogins_failed] {
        counter.with_label_values(&[listener]);
    }
}

/// A TLS handshake, a SASL login or a re-authentication has failed.
pub struct LoginFailed<'a> {
    pub listener: &'a str,
    pub peer: SocketAddr,
    pub reason: &'a str,
    pub is_reauthentication: bool,
    pub limits: &'a WarningRateLimits,
    pub now: Instant,
}

impl Event for LoginFailed<'_> {
    fn emit(self, metrics: &Metrics) {
        let (counter, attempt) = match self.is_reauthentication {
            true => (&metrics.relogins_failed, "re-authentication"),
            false => (&metrics.logins_failed, "authentication"),
        };
        counter.with_label_values(&[self.listener]).inc();
        if let Some(suppressed) = self.limits.logins.try_acquire(self.now.0) {
            // A field that is a string is escaped, which a certificate's subject needs.
            let Self { listener, peer, reason, .. } = self;
            info!(listener, %peer, reason, suppressed, "{attempt} failed");
        }
    }
}

/// A frame was malformed or over its budget, and its connection is closed.
pub struct FrameRejected<'a> {
    pub peer: SocketAddr,
    pub api_key: Option<i16>,
    pub version: Option<i16>,
    pub reason: &'a str,
    pub limits: &'a WarningRateLimits,
    pub now: Instant,
}

impl Event for FrameRejected<'_> {
    fn emit(self, metrics: &Metrics) {
        metrics.frames_refused.inc();
        if let Some(suppressed) = self.limits.frames.try_acquire(self.now.0) {
            let api_key = self.api_key.and_then(|key| ApiKey::try_from(key).ok());
            warn!(
                peer = %self.peer,
                api_key = api_key.map(ApiKey::name),
                version = self.version,
                reason = self.reason,
                suppressed,
                "request frame rejected, closing the connection"
            );
        }
    }
}

/// A handler panicked, which is a bug. Its connection is closed and the node keeps running.
pub struct HandlerPanicked<'a> {
    pub api_key: &'a str,
    pub panic: &'a str,
}

impl Event for HandlerPanicked<'_> {
    fn emit(self, metrics: &Metrics) {
        metrics.handler_panics.inc();
        error!(self.api_key, self.panic, "request handling panicked, closing the connection");
    }
}

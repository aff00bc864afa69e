//! Telemetry events of the network layer, each with its counters and its log line.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tracing::{debug, error, warn};

use super::limits::LimitKind;
use crate::env::Instant;
use crate::protocol::api::ApiKey;
use crate::telemetry::{Event, Metrics, RateLimit};

/// A warning that a peer can trigger at will is logged at most once per interval.
const WARN_INTERVAL: Duration = Duration::from_secs(5);

/// The rate limits of this module's warnings.
pub struct WarningRateLimits {
    pub frames: RateLimit,
    pub accepts: RateLimit,
    pub connections: RateLimit,
}

impl Default for WarningRateLimits {
    fn default() -> Self {
        let limit = || RateLimit::once_per(WARN_INTERVAL);
        Self { frames: limit(), accepts: limit(), connections: limit() }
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

/// A connection exceeded `max.connections.per.ip` or the memory ceiling and was closed at once.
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

//! Keeps web pages away from the port. It stands in front of the login, and of every route but the console's.
//!
//! A page can make a browser post to any address, which the `Origin` header gives away. It can also
//! point its own name at 127.0.0.1 and read the answers (DNS rebinding), which only `Host` does.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;

use super::nodes::error_response;
use super::{ALIVE_PATH, HEALTH_PATH, METRICS_PATH, Peer, RESTART_PATH};
use ottla_base::common::quoted;
use ottla_base::env::Clock;
use ottla_base::telemetry::RateLimit;

const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Dashboards pass a browser's `Origin` on when they read these. A browser shows no page the answer.
const MONITORING_PATHS: [&str; 4] = [HEALTH_PATH, ALIVE_PATH, RESTART_PATH, METRICS_PATH];

pub(super) struct BrowserGuard {
    /// The names besides those of loopback, or `None` if all are allowed.
    allowed_hosts: Option<Vec<String>>,
    clock: Clock,
    log_limit: RateLimit,
}

impl BrowserGuard {
    /// A port that listens on another `address` than loopback is meant to be reached by any name.
    pub fn new(address: IpAddr, allowed_hosts: &[String], clock: &Clock) -> Arc<Self> {
        let is_restricted = is_loopback(address) && allowed_hosts.iter().all(|host| host != "*");
        let names = allowed_hosts.iter().map(|entry| host_name(entry)).collect();
        let log_limit = RateLimit::once_per(LOG_INTERVAL);
        Arc::new(Self {
            allowed_hosts: is_restricted.then_some(names),
            clock: clock.clone(),
            log_limit,
        })
    }

    pub fn refusal(&self, request: &Request) -> Option<String> {
        // A browser always names a host, so a request without one is no page's.
        let headers = request.headers().get_all(header::HOST).into_iter();
        let mut hosts = (headers.map(|host| String::from_utf8_lossy(host.as_bytes())))
            .chain(request.uri().authority().map(|it| it.as_str().into()));
        if let Some(host) = hosts.find(|host| !self.allows_host(host)) {
            return Some(format!(
                "this port listens on loopback and does not answer to the name {}; add it to \
                 ottla.http.allowed.hosts",
                quoted(&host_name(&host))
            ));
        }
        let is_monitoring =
            request.method().is_safe() && MONITORING_PATHS.contains(&request.uri().path());
        let reason = "web pages may not use this route; send the request without an Origin header";
        (request.headers().contains_key(header::ORIGIN) && !is_monitoring)
            .then(|| reason.to_owned())
    }

    fn allows_host(&self, host: &str) -> bool {
        let Some(allowed_hosts) = &self.allowed_hosts else { return true };
        let name = host_name(host);
        // Browsers never ask DNS for the names below `localhost` (RFC 6761).
        name.rsplit('.').next() == Some("localhost")
            || name.parse().is_ok_and(is_loopback)
            || allowed_hosts.contains(&name)
    }
}

fn is_loopback(address: IpAddr) -> bool {
    address.to_canonical().is_loopback()
}

/// `host[:port]` in lower case, and without its port, brackets and final dot.
pub(super) fn host_name(text: &str) -> String {
    let name = match text.rsplit_once(':') {
        Some((name, port))
            if port.bytes().all(|byte| byte.is_ascii_digit())
                && (name.ends_with(']') || !name.contains(':')) =>
        {
            name
        }
        _ => text,
    };
    let address = name.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
    address.or(name.strip_suffix('.')).unwrap_or(name).to_ascii_lowercase()
}

pub(super) async fn refuse_web_pages(
    State(guard): State<Arc<BrowserGuard>>,
    request: Request,
    next: Next,
) -> Response {
    let Some(reason) = guard.refusal(&request) else { return next.run(request).await };
    // A scraper shows only the status, so its operator must find the reason here.
    if let Some(suppressed) = guard.log_limit.try_acquire(guard.clock.now().0) {
        tracing::warn!(reason, suppressed, "HTTP request refused");
    }
    error_response(StatusCode::FORBIDDEN, &reason)
}

/// For the routes that control nodes, which need no login without SASL or an authorizer.
pub(super) async fn refuse_remote_peers(
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
    next: Next,
) -> Response {
    let reason =
        "nodes are controlled only over loopback, unless ottla.http.remote.control is true";
    match is_loopback(peer.address) {
        true => next.run(request).await,
        false => error_response(StatusCode::FORBIDDEN, reason),
    }
}

//! The HTTP server for operators: `/health`, `/metrics`, for a local cluster `/nodes`, and with
//! `--test` the `test_routes`.
//!
//! This file has the server's lifecycle, and `health` the routes under `/health`. `connections` limits the number of open
//! connections, and `metrics` decides who gets which page. `renderer` renders one at a time, off the control runtime.
//! `nodes` has the routes of a local cluster. `tls` encrypts a connection. Every request passes
//! `guard`, which refuses web pages, and then `login`. Only `console/` has rules of its own.
//! `registry/` is a second server.
//!
//! The Kafka protocol, the definition of health (the caller supplies a probe) and the metrics
//! themselves do not belong here.

mod connections;
mod console;
mod guard;
mod health;
mod login;
mod metrics;
mod nodes;
pub mod registry;
mod renderer;
mod test_routes;
mod tls;

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::connect_info::Connected;
use axum::http::{HeaderMap, header};
use axum::serve::IncomingStream;
use tokio::sync::oneshot;

use crate::test_control::TestControl;
use connections::{ConnectionState, HttpConnections};
pub use console::Console;
use guard::{BrowserGuard, refuse_remote_peers, refuse_web_pages};
pub use health::{Health, HealthProbes, QuorumHealth};
pub use login::{HttpLogin, HttpUsers, StoredCredentials};
use login::{LoginGuard, require_login};
pub use metrics::NameAccess;
pub use nodes::{ActionFuture, ActionOutcome, NodeAction, NodeControl};
use ottla_base::env::{Env, JoinHandle, Listener, Tasks};
use ottla_base::telemetry::{MetricsDetail, Scrape};
use tls::HttpStream;

/// Parallel tests each have a call that waits for the journal.
const TEST_CONNECTIONS_MAX: usize = 256;
/// A browser opens six.
const CONSOLE_CONNECTIONS_MAX: usize = 28;
/// The time that a viewer has to send a request, or to take a page, while others wait for the port.
const CONSOLE_GRACE: Duration = Duration::from_millis(500);
/// This route tells nothing, so it never needs a login.
const ALIVE_PATH: &str = "/health/alive";
const HEALTH_PATH: &str = "/health";
const RESTART_PATH: &str = "/health/restart";
const METRICS_PATH: &str = "/metrics";

/// Reads the metrics. It is called on the blocking pool.
pub type MetricsSource = Arc<dyn Fn(MetricsDetail) -> Scrape + Send + Sync>;

/// What the server answers with.
pub struct HttpRoutes {
    pub metrics: MetricsSource,
    pub probes: HealthProbes,
    /// Only a local cluster has these.
    pub nodes: Option<Arc<dyn NodeControl>>,
    pub test_control: Option<Arc<TestControl>>,
    pub console: console::ConsoleSource,
}

impl HttpRoutes {
    /// The limit of a port with the console or the routes for tests.
    fn connections_max(&self) -> usize {
        if self.test_control.is_some() { TEST_CONNECTIONS_MAX } else { CONSOLE_CONNECTIONS_MAX }
    }
}

/// Returns the current configuration of TLS. It is called for every connection.
pub type TlsSource = Box<dyn Fn() -> Arc<rustls::ServerConfig> + Send + Sync>;

/// How the server is protected.
pub struct HttpSecurity {
    pub tls: Option<TlsSource>,
    pub login: Option<HttpLogin>,
    pub name_access: NameAccess,
    /// Where the port listens, and by which other names it may be asked if that is loopback.
    pub address: IpAddr,
    pub allowed_hosts: Vec<String>,
    pub allows_remote_control: bool,
}

/// A running HTTP server.
pub struct HttpServer {
    stop: oneshot::Sender<Infallible>,
    task: JoinHandle<()>,
    env: Env,
}

/// The delay after a failed accept, which usually means that descriptors have run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
const ROOM_POLL: Duration = Duration::from_millis(5);

/// Serves HTTP on the control runtime until [`HttpServer::close`] is called.
pub fn serve(
    listener: Listener,
    env: &Env,
    routes: HttpRoutes,
    security: HttpSecurity,
    console: Arc<Console>,
) -> HttpServer {
    let HttpSecurity { tls, login, name_access, address, allowed_hosts, allows_remote_control } =
        security;
    let connections = HttpConnections::for_clients(routes.connections_max());
    let connections = match routes.test_control {
        Some(_) => connections,
        None if console.is_on() => connections.with_grace(CONSOLE_GRACE),
        None => HttpConnections::default(),
    };
    let HttpRoutes { metrics, probes, nodes, test_control, .. } = routes;
    let mut router =
        health::router(probes).merge(metrics::router(metrics, name_access, &env.tasks));
    let test_routes = test_control.map(|control| test_routes::router(control, &env.tasks));
    for routes in nodes.map(nodes::router).into_iter().chain(test_routes) {
        router = router.merge(match allows_remote_control {
            true => routes,
            false => routes.route_layer(axum::middleware::from_fn(refuse_remote_peers)),
        });
    }
    if let Some(login) = login {
        let guard = LoginGuard::new(login, env);
        router = router.layer(axum::middleware::from_fn_with_state(guard, require_login));
    }
    // A layer covers only the routes that are there already, so this one comes after them.
    let guard = BrowserGuard::new(address, &allowed_hosts, &env.clock);
    let router = router.layer(axum::middleware::from_fn_with_state(guard, refuse_web_pages));
    let router = router.layer(axum::middleware::from_fn_with_state(console, console::serve_pages));
    let listener = HttpListener { listener, tls, env: env.clone(), connections };
    HttpServer::start(listener, router, |tasks, serving| tasks.spawn_control(serving))
}

type Serving = Pin<Box<dyn Future<Output = ()> + Send>>;

impl HttpServer {
    /// The connections run on the runtime that `spawn` chooses.
    fn start(
        listener: HttpListener,
        router: Router,
        spawn: fn(&Tasks, Serving) -> JoinHandle<()>,
    ) -> Self {
        let ((stop, stopped), env) = (oneshot::channel::<Infallible>(), listener.env.clone());
        let router = router.into_make_service_with_connect_info::<Peer>();
        let serving = async move {
            let shutdown = async move {
                let _ = stopped.await;
            };
            let result = axum::serve(listener, router).with_graceful_shutdown(shutdown).await;
            if let Err(error) = result {
                tracing::error!(%error, "HTTP server failed");
            }
        };
        Self { stop, task: spawn(&env.tasks, Box::pin(serving)), env }
    }

    /// Stops accepting connections and waits up to `grace` for responses in flight, then aborts the
    /// server task.
    pub async fn close(mut self, grace: Duration) {
        drop(self.stop);
        let deadline = self.env.clock.deadline_in(grace);
        if self.env.clock.timeout_at(deadline, &mut self.task).await.is_none() {
            self.task.abort();
        }
    }
}

fn text_of(headers: &HeaderMap, name: header::HeaderName) -> &str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Adapts [`Listener`] to axum.
struct HttpListener {
    listener: Listener,
    tls: Option<TlsSource>,
    env: Env,
    connections: HttpConnections,
}

impl axum::serve::Listener for HttpListener {
    type Io = HttpStream;
    type Addr = Peer;

    async fn accept(&mut self) -> (HttpStream, Peer) {
        loop {
            match self.listener.accept().await {
                Ok((stream, address)) => {
                    let clock = &self.env.clock;
                    while !self.connections.make_room(clock.now()) {
                        clock.sleep(ROOM_POLL).await;
                    }
                    let connection = self.connections.register(stream, clock);
                    let tls = self.tls.as_ref().map(|source| source());
                    let state = connection.state.clone();
                    let stream = HttpStream::new(connection, tls);
                    let address = address.ip().to_canonical();
                    let peer = Peer {
                        address,
                        certificates: stream.peer_certificates(),
                        connection: state,
                    };
                    return (stream, peer);
                }
                Err(error) => {
                    tracing::debug!(%error, "failed to accept an HTTP connection");
                    self.env.clock.sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<Peer> {
        let address = self.listener.local_addr()?.ip();
        Ok(Peer { address, certificates: Arc::default(), connection: Arc::default() })
    }
}

/// The other end of a connection.
#[derive(Debug, Clone)]
struct Peer {
    address: IpAddr,
    certificates: tls::PeerCertificates,
    connection: Arc<ConnectionState>,
}

impl Connected<IncomingStream<'_, HttpListener>> for Peer {
    fn connect_info(stream: IncomingStream<'_, HttpListener>) -> Self {
        stream.remote_addr().clone()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};

    use super::*;
    use ottla_base::telemetry::Metrics;

    #[tokio::test(start_paused = true)]
    async fn a_body_is_held_while_it_is_unread_but_not_for_ever() {
        let env = Env::simulated(0);
        let (mut client, server) = ottla_base::env::Stream::pair(1000);
        let mut connections = HttpConnections::default();
        let mut stream = HttpStream::new(connections.register(server, &env.clock), None);
        assert!(stream.is_write_vectored(), "hyper would drop the body for a copy");
        let read_slowly = async {
            for _ in 0..3 {
                env.clock.sleep(Duration::from_secs(50)).await;
                client.read_exact(&mut [0; 1000]).await.unwrap();
            }
        };
        let start = env.clock.now();
        let (result, ()) = tokio::join!(stream.write_all(&[0; 9000]), read_slowly);
        assert_eq!(result.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!((env.clock.now() - start).as_secs(), 3 * 50 + 60);
    }

    #[tokio::test]
    async fn metrics_are_in_prometheus_text_form() {
        let response = renderer::stream_page(Metrics::new().scrape(MetricsDetail::All).into());
        let content_type = response.headers()[header::CONTENT_TYPE].to_str().unwrap().to_owned();
        assert!(content_type.starts_with("text/plain; version=0.0.4"), "{content_type}");
        let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        assert!(
            String::from_utf8_lossy(&body).contains("# TYPE ottla_frames_refused_total counter")
        );
    }
}

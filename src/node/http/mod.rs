//! The HTTP server for operators: `/health`, `/metrics`, for a local cluster `/nodes`, and with
//! `--test` the `test_routes`.
//!
//! This file has the routes and the server's lifecycle. `connections` limits the number of open
//! connections, and `renderer` renders one metrics page at a time, off the control runtime.
//! `nodes` has the routes of a local cluster. `tls` encrypts a connection. Every request passes
//! `guard`, which refuses web pages, and then `login`. Only `console/` has rules of its own.
//! `registry/` is a second server.
//!
//! The Kafka protocol, the definition of health (the caller supplies a probe) and the metrics
//! themselves do not belong here.

mod connections;
mod console;
mod guard;
mod login;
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
use axum::extract::State;
use axum::extract::connect_info::Connected;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::IncomingStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::test_control::TestControl;
use connections::{ConnectionState, HttpConnections};
pub use console::Console;
use guard::{BrowserGuard, refuse_remote_peers, refuse_web_pages};
pub use login::{HttpLogin, HttpUsers, StoredCredentials};
use login::{LoginGuard, require_login};
pub use nodes::{ActionFuture, ActionOutcome, NodeAction, NodeControl};
use ottla_base::env::{Env, Listener, Tasks};
use ottla_base::telemetry::Scrape;
use renderer::{MetricsRenderer, stream_page};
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

/// The node's health, as reported by `/health`. Only `Running` and `Degraded` are ready.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    Starting,
    Running,
    /// The node runs, with these troubles.
    Degraded(Vec<String>),
    /// All log directories are stalled or offline. The text names them.
    NoWorkingDirectory(String),
    /// The controllers deny the node's requests. The text has the principal and the remedy.
    LockedOut(String),
    /// The broker is fenced because it does not follow the metadata. The text has the cause.
    Stalled(&'static str),
    /// An operator has unregistered the broker, which serves nothing until it restarts.
    Unregistered,
    Draining,
    Stopped,
}

impl Health {
    fn is_ready(&self) -> bool {
        matches!(self, Self::Running | Self::Degraded(_))
    }
}

/// Returns the node's health. It is called for every request and must not block.
pub type HealthProbe = Arc<dyn Fn() -> Health + Send + Sync>;

/// Counts the cluster's partitions that have a replica out of sync.
pub type ReplicationProbe = Arc<dyn Fn() -> usize + Send + Sync>;

/// Whether the quorum allows a restart, as reported by `/health/restart`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuorumHealth {
    Ready,
    /// Too few voters are caught up to restart one.
    Degraded,
    /// No leader answers, or this node lacks what it has committed.
    Unreachable,
}

/// Asks the quorum's leader, and brings the node's metadata up to date.
pub type QuorumProbe =
    Arc<dyn Fn() -> Pin<Box<dyn Future<Output = QuorumHealth> + Send>> + Send + Sync>;

/// Reads the metrics. It is called on the blocking pool.
pub type MetricsSource = Arc<dyn Fn() -> Scrape + Send + Sync>;

/// What the server answers with.
pub struct HttpRoutes {
    pub metrics: MetricsSource,
    pub probe: HealthProbe,
    pub under_replicated: ReplicationProbe,
    pub quorum: QuorumProbe,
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
    /// Where the port listens, and by which other names it may be asked if that is loopback.
    pub address: IpAddr,
    pub allowed_hosts: Vec<String>,
    pub allows_remote_control: bool,
}

#[derive(Clone)]
struct HttpContext {
    renderer: Arc<MetricsRenderer>,
    probe: HealthProbe,
    under_replicated: ReplicationProbe,
    quorum: QuorumProbe,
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
    let HttpSecurity { tls, login, address, allowed_hosts, allows_remote_control } = security;
    let connections = HttpConnections::for_clients(routes.connections_max());
    let connections = match routes.test_control {
        Some(_) => connections,
        None if console.is_on() => connections.with_grace(CONSOLE_GRACE),
        None => HttpConnections::default(),
    };
    let HttpRoutes { metrics, probe, under_replicated, quorum, nodes, test_control, .. } = routes;
    let renderer = Arc::new(MetricsRenderer::new(metrics, env.tasks.clone()));
    let mut router = router(HttpContext { renderer, probe, under_replicated, quorum });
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

fn router(context: HttpContext) -> Router {
    Router::new()
        .route(HEALTH_PATH, get(handle_health))
        .route(
            ALIVE_PATH,
            get(async || ([(header::CONTENT_TYPE, "application/json")], "{\"alive\":true}\n")),
        )
        .route(RESTART_PATH, get(handle_restart))
        .route(METRICS_PATH, get(handle_metrics))
        .with_state(context)
}

async fn handle_health(State(context): State<HttpContext>) -> Response {
    let health = (context.probe)();
    let is_ready = health.is_ready();
    let status = if is_ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let (phase, detail) = match health {
        Health::Starting => ("starting", None),
        Health::Running => ("running", None),
        Health::LockedOut(reason) => {
            ("locked_out", Some(("error", serde_json::Value::from(reason))))
        }
        Health::Stalled(reason) => ("stalled", Some(("error", serde_json::Value::from(reason)))),
        Health::Degraded(warnings) => ("running", Some(("warnings", warnings.into()))),
        Health::NoWorkingDirectory(reason) => {
            ("no_working_directory", Some(("error", reason.into())))
        }
        Health::Unregistered => ("unregistered", None),
        Health::Draining => ("draining", None),
        Health::Stopped => ("stopped", None),
    };
    let detail = detail.map(|(key, value)| format!(",\"{key}\":{value}")).unwrap_or_default();
    let body = format!("{{\"ready\":{is_ready},\"phase\":\"{phase}\"{detail}}}\n");
    (status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
}

/// Whether any one node may be restarted without making a partition or the quorum unavailable.
async fn handle_restart(State(context): State<HttpContext>) -> Response {
    // This comes first, so that the partitions are counted in current metadata.
    let quorum = (context.quorum)().await;
    let under_replicated = (context.under_replicated)();
    let is_safe =
        (context.probe)().is_ready() && under_replicated == 0 && quorum == QuorumHealth::Ready;
    let quorum = match quorum {
        QuorumHealth::Ready => "ready",
        QuorumHealth::Degraded => "degraded",
        QuorumHealth::Unreachable => "unreachable",
    };
    let status = if is_safe { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let body = format!(
        "{{\"safe\":{is_safe},\"under_replicated\":{under_replicated},\"quorum\":\"{quorum}\"}}\n"
    );
    (status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
}

async fn handle_metrics(State(context): State<HttpContext>) -> Response {
    match context.renderer.render().await {
        Ok(page) => stream_page(page),
        Err(error) => {
            (StatusCode::INTERNAL_SERVER_ERROR, format!("metrics: {error}\n")).into_response()
        }
    }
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

    fn context_with(health: Health) -> State<HttpContext> {
        let metrics = Arc::new(|| Metrics::new().scrape());
        let renderer = Arc::new(MetricsRenderer::new(metrics, ottla_base::env::Tasks::current()));
        State(HttpContext {
            renderer,
            probe: Arc::new(move || health.clone()),
            under_replicated: Arc::new(|| 0),
            quorum: Arc::new(|| Box::pin(async { QuorumHealth::Ready })),
        })
    }

    async fn body(response: Response) -> String {
        let bytes = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    #[tokio::test]
    async fn health_reports_readiness_and_phase() {
        #[rustfmt::skip]
        let table = [
            (Health::Running,  200, "{\"ready\":true,\"phase\":\"running\"}\n"),
            (Health::Degraded(vec!["a".into()]), 200, "{\"ready\":true,\"phase\":\"running\",\"warnings\":[\"a\"]}\n"),
            (Health::NoWorkingDirectory("a".into()), 503, "{\"ready\":false,\"phase\":\"no_working_directory\",\"error\":\"a\"}\n"),
            (Health::Draining, 503, "{\"ready\":false,\"phase\":\"draining\"}\n"),
            (Health::Stalled("why"), 503, "{\"ready\":false,\"phase\":\"stalled\",\"error\":\"why\"}\n"),
            (Health::LockedOut("\"".into()), 503, "{\"ready\":false,\"phase\":\"locked_out\",\"error\":\"\\\"\"}\n"),
        ];
        for (state, status, text) in table {
            let response = handle_health(context_with(state.clone())).await;
            assert_eq!(response.status().as_u16(), status, "{state:?}");
            assert_eq!(body(response).await, text);
        }
    }

    #[tokio::test]
    async fn a_restart_is_safe_only_with_all_replicas_and_a_ready_quorum() {
        #[rustfmt::skip]
        let table = [
            (0, QuorumHealth::Ready,       200, r#"{"safe":true,"under_replicated":0,"quorum":"ready"}"#),
            (2, QuorumHealth::Ready,       503, r#"{"safe":false,"under_replicated":2,"quorum":"ready"}"#),
            (0, QuorumHealth::Degraded,    503, r#"{"safe":false,"under_replicated":0,"quorum":"degraded"}"#),
            (0, QuorumHealth::Unreachable, 503, r#"{"safe":false,"under_replicated":0,"quorum":"unreachable"}"#),
        ];
        for (count, quorum, status, text) in table {
            let State(mut context) = context_with(Health::Running);
            context.under_replicated = Arc::new(move || count);
            context.quorum = Arc::new(move || Box::pin(async move { quorum }));
            let response = handle_restart(State(context)).await;
            assert_eq!(response.status().as_u16(), status, "{text}");
            assert_eq!(body(response).await.trim_end(), text);
        }
    }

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
        let response = handle_metrics(context_with(Health::Running)).await;
        let content_type = response.headers()[header::CONTENT_TYPE].to_str().unwrap().to_owned();
        assert!(content_type.starts_with("text/plain; version=0.0.4"), "{content_type}");
        assert!(body(response).await.contains("# TYPE ottla_frames_refused_total counter"));
    }
}

//! Redpanda's other ports: further addresses of the registry, the routes of the admin API that
//! health checks and Testcontainers call, and the HTTP proxy's port, which they only wait for.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue, ORIGIN};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Mutex;
use tokio_rustls::TlsAcceptor;

use super::listeners::Listener;
use crate::relay::{Address, OpenPort};
use ottla_base::common::Failure;
use ottla_base::env::{Env, Stream};
use ottla_base::telemetry::MetricsDetail;
use ottla_broker::Broker;
use ottla_security::sasl::ScramMechanism;
use ottla_security::tls::ListenerTls;

/// `rpk` finds the broker there. The second place is writable on a read-only root.
const RPK_FILES: [&str; 2] = ["/etc/redpanda/ottla-brokers", "/dev/shm/ottla-brokers"];
/// A connection has one request, and this long for it.
const CONNECTION_TIME_MAX: Duration = Duration::from_secs(10);
/// The limit of a request's head, and that of its body.
const REQUEST_BYTES_MAX: usize = 16 << 10;

#[derive(Debug)]
pub struct RedpandaPorts {
    pub(super) admin: Vec<Listener>,
    pub(super) proxy: Vec<Listener>,
    /// The registry's addresses besides its own.
    pub(super) registries: Vec<Address>,
    /// Whether Redpanda's properties have turned logins on.
    pub(super) has_logins: bool,
    pub(super) rpk_broker: String,
}

impl RedpandaPorts {
    /// The lines of Redpanda's log that Testcontainers' modules and Quarkus wait for.
    pub const READY_LINES: &str = "Started Kafka API server\nSuccessfully started Redpanda!\n";

    pub fn open(&self, broker: &Arc<Broker>, is_image: bool) -> Result<Vec<OpenPort>, Failure> {
        let (env, config) = (&broker.env, broker.config.load_full());
        let keys = &config.ottla;
        let mut ports = Vec::new();
        let host = keys.registry_host.as_ref().unwrap_or(&keys.http_host);
        let port = u16::try_from(keys.registry_port).ok().filter(|_| keys.registry);
        let registry = port.and_then(|port| Address::new(host, port));
        for address in self.registries.iter().filter(|_| registry.is_some()) {
            let targets = registry.iter().map(Address::local).collect();
            ports.push(OpenPort::relay(address.listen(env)?, env, targets));
        }
        // The admin API is open to all, and must be no way around logins that Ottla was told itself.
        let has_sasl = config.listeners.in_use().any(|it| it.1.uses_sasl());
        let creates_users = keys.sasl.is_none() && (self.has_logins || !has_sasl);
        let admin =
            Arc::new(AdminApi { broker: broker.clone(), creates_users, turn: Mutex::new(()) });
        for (listeners, api) in [(&self.admin, Some(admin)), (&self.proxy, None)] {
            for Listener { name, address, tls, .. } in listeners {
                let tls = tls.as_ref().map(|keys| ListenerTls::load(name, keys, env)).transpose();
                let tls = tls.map_err(|error| Failure::usage(error).at(address))?;
                let port = Arc::new(HttpPort { env: env.clone(), tls, admin: api.clone() });
                ports.push(OpenPort::new(address.listen(env)?, env, move |stream, peer| {
                    port.clone().serve(stream, peer)
                }));
            }
        }
        let write =
            |path: &&str| env.files.write(path.as_ref(), self.rpk_broker.as_bytes()).is_ok();
        if is_image && !RPK_FILES.iter().any(write) {
            tracing::warn!("/etc/redpanda and /dev/shm are not writable: rpk needs `--brokers`");
        }
        Ok(ports)
    }
}

/// A connection with or without TLS.
trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> ByteStream for S {}

struct HttpPort {
    env: Env,
    tls: Option<Arc<ListenerTls>>,
    /// The proxy's port has none.
    admin: Option<Arc<AdminApi>>,
}

impl HttpPort {
    async fn serve(self: Arc<Self>, stream: Stream, peer: SocketAddr) {
        let admin = self.admin.clone();
        let service = service_fn(move |request| respond(admin.clone(), request, peer));
        let exchange = async {
            let stream: Box<dyn ByteStream> = match &self.tls {
                Some(tls) => {
                    Box::new(TlsAcceptor::from(tls.server_config()).accept(stream).await.ok()?)
                }
                None => Box::new(stream),
            };
            let mut server = http1::Builder::new();
            server.keep_alive(false).max_buf_size(REQUEST_BYTES_MAX);
            server.serve_connection(TokioIo::new(stream), service).await.ok()
        };
        self.env.clock.timeout_at(self.env.clock.deadline_in(CONNECTION_TIME_MAX), exchange).await;
    }
}

async fn respond(
    admin: Option<Arc<AdminApi>>,
    request: Request<Incoming>,
    peer: SocketAddr,
) -> Result<Response<String>, Infallible> {
    Ok(match admin {
        Some(admin) => admin.respond(request, peer).await,
        None => error(StatusCode::NOT_IMPLEMENTED, "Ottla has no HTTP proxy; use a Kafka client"),
    })
}

struct AdminApi {
    broker: Arc<Broker>,
    creates_users: bool,
    /// Costly requests take turns, which also keeps two from creating the same user.
    turn: Mutex<()>,
}

impl AdminApi {
    async fn respond(&self, request: Request<Incoming>, peer: SocketAddr) -> Response<String> {
        let config = self.broker.config.load_full();
        let is_closed = config.ottla.http_login_required;
        // Whoever may create users may create a super user that has no password yet.
        let is_trusted = peer.ip().to_canonical().is_loopback() || config.throwaway().is_some();
        let method = if request.method() == "HEAD" { "GET" } else { request.method().as_str() };
        match (method, request.uri().path()) {
            ("GET", "/v1/status/ready") => answer(&json!({ "status": "ready" })),
            (_, path) if is_closed && path != "/" => {
                error(StatusCode::FORBIDDEN, "ottla.http.login.required closes this port")
            }
            ("GET", "/v1/cluster/health_overview") => answer(&self.health()),
            ("GET", "/v1/brokers") => {
                let image = self.broker.image();
                let brokers = image.brokers().map(|it| {
                    json!({ "node_id": it.id.0, "membership_status": "active", "is_alive": !it.is_fenced })
                });
                answer(&brokers.collect())
            }
            ("GET", "/metrics" | "/public_metrics") => {
                let (_turn, metrics) = (self.turn.lock().await, self.broker.metrics.clone());
                // Nobody can log in on this port.
                let detail = match config.restricts_clients() {
                    true => MetricsDetail::WithoutNames,
                    false => MetricsDetail::All,
                };
                let render = move || metrics.scrape(detail).render();
                let page = self.broker.env.tasks.spawn_blocking(render).await;
                with_type(page.unwrap_or_default(), "text/plain; version=0.0.4")
            }
            ("POST", "/v1/security/users") if request.headers().contains_key(ORIGIN) => {
                error(StatusCode::FORBIDDEN, "web pages may not create users")
            }
            ("POST", "/v1/security/users") if !self.creates_users => {
                error(StatusCode::FORBIDDEN, "this broker's users are created with kafka-configs")
            }
            ("POST", "/v1/security/users") if !is_trusted => error(
                StatusCode::FORBIDDEN,
                "users are created only over loopback, unless the broker has `--mode dev-container`",
            ),
            ("POST", "/v1/security/users") => match self.create_user(request.into_body()).await {
                Ok(()) => answer(&json!({})),
                Err(reason) => error(StatusCode::BAD_REQUEST, &reason),
            },
            _ => error(StatusCode::NOT_FOUND, "Ottla lacks this route of Redpanda's admin API"),
        }
    }

    fn health(&self) -> Value {
        let image = self.broker.image();
        let down: Vec<_> = image.brokers().filter(|it| it.is_fenced).map(|it| it.id.0).collect();
        let leaderless = image.topics().partitions().filter(|it| it.2.leader.is_none()).count();
        let under_replicated = image.topics().under_replicated_count();
        json!({
            "is_healthy": down.len() + leaderless + under_replicated == 0,
            "all_nodes": image.brokers().map(|it| it.id.0).collect::<Vec<_>>(),
            "nodes_down": down,
            "leaderless_count": leaderless,
            "under_replicated_count": under_replicated,
        })
    }

    async fn create_user(&self, body: Incoming) -> Result<(), String> {
        let body =
            Limited::new(body, REQUEST_BYTES_MAX).collect().await.map_err(|it| it.to_string())?;
        let user: Value = serde_json::from_slice(&body.to_bytes()).unwrap_or_default();
        let member = |name: &str| {
            let text = user[name].as_str().filter(|text| !text.is_empty());
            text.ok_or_else(|| format!("the body must be JSON with the text `{name}`"))
        };
        let (name, password) = (member("username")?, member("password")?);
        let mechanism = ScramMechanism::from_name(member("algorithm")?)
            .ok_or("the algorithms are SCRAM-SHA-256 and SCRAM-SHA-512")?;
        let _turn = self.turn.lock().await;
        let (image, accounts) = (self.broker.image(), self.broker.config.load().scram_accounts());
        if accounts.iter().any(|account| account.name == name)
            || ScramMechanism::ALL.iter().any(|it| image.scram_credential(name, *it).is_some())
        {
            return Err("User already exists".to_owned());
        }
        self.broker.set_scram_password(name, mechanism, password).await
    }
}

fn with_type(body: String, content_type: &'static str) -> Response<String> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn answer(body: &Value) -> Response<String> {
    with_type(body.to_string(), "application/json")
}

fn error(status: StatusCode, message: &str) -> Response<String> {
    let mut response = answer(&json!({ "message": message, "code": status.as_u16() }));
    *response.status_mut() = status;
    response
}

//! The HTTP server of the schema registry. It runs on the data runtime, and hands each request to a
//! running broker, where `access.rs` checks the login and the right before the body is read.

mod access;
mod cors;

use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use futures_util::StreamExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::connections::HttpConnections;
use super::guard::BrowserGuard;
use super::login::CHALLENGE;
use super::{HttpListener, HttpServer, Peer, TlsSource, text_of};

use ottla_base::env::{AbortOnDropHandle, Env, Listener};
use ottla_broker::Broker;
use ottla_config::BrokerConfig;
use ottla_registry::{ApiError, Code, RegistryRequest, RegistryResponse, RouteKind};

pub use access::RegistryAccess;
use cors::{AllowedOrigins, is_preflight};

const OWN_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const JSON_TYPES: [&str; 3] = [OWN_TYPE, "application/vnd.schemaregistry+json", "application/json"];
/// Each connection may hold a body of this size. Larger ones share a budget.
const FREE_BYTES: usize = 32 << 10;
const TARGET_BYTES_MAX: usize = 16 << 10;
const CONNECTION_GRACE: Duration = Duration::from_secs(2);
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// What serves the registry on one node.
pub struct RegistryBackend {
    broker: Arc<Broker>,
    pub access: RegistryAccess,
    request_bytes_max: usize,
    body_budget: Arc<Semaphore>,
}

/// Returns the backend of a node that runs.
pub type BackendSource = Arc<dyn Fn() -> Option<Arc<RegistryBackend>> + Send + Sync>;

struct RegistryContext {
    backends: BackendSource,
    guard: Arc<BrowserGuard>,
    origins: AllowedOrigins,
}

pub fn serve(
    listener: Listener,
    connections_max: usize,
    config: &BrokerConfig,
    env: &Env,
    backends: BackendSource,
    tls: Option<TlsSource>,
) -> HttpServer {
    let hosts =
        [&config.ottla.http_allowed_hosts[..], &[config.registry_host().to_owned()]].concat();
    let address = listener.local_addr().map_or(Ipv4Addr::LOCALHOST.into(), |it| it.ip());
    let guard = BrowserGuard::new(address, &hosts, &env.clock);
    let origins = AllowedOrigins::new(&config.ottla.registry_allowed_origins);
    let router = Router::new().fallback(handle).with_state(Arc::new(RegistryContext {
        backends,
        guard,
        origins,
    }));
    let connections = HttpConnections::for_clients(connections_max).with_grace(CONNECTION_GRACE);
    let listener = HttpListener { listener, tls, env: env.clone(), connections };
    HttpServer::start(listener, router, |tasks, serving| tasks.spawn_data(serving))
}

async fn handle(
    State(context): State<Arc<RegistryContext>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    mut request: Request,
) -> Response {
    let accepted = text_of(request.headers(), header::ACCEPT);
    let content_type =
        JSON_TYPES.into_iter().find(|name| accepted.contains(name)).unwrap_or(OWN_TYPE);
    let origin = request.headers_mut().remove(header::ORIGIN);
    let grant = origin.map(|origin| context.origins.grant(origin, &request));
    let answer = match grant {
        Some(None) => Err(Code::Forbidden.with("A web page may call the registry only if ottla.registry.allowed.origins names its origin")),
        Some(Some(_)) if is_preflight(&request) => Ok(Ok(Bytes::new()).into()),
        _ => context.pass_on(peer, request).await,
    };
    let answer = answer.unwrap_or_else(RegistryResponse::from);
    let status = if answer.body.is_empty() { 204 } else { answer.status() };
    let mut response = Response::new(Body::from(answer.body));
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
    let headers = response.headers_mut();
    headers.extend(grant.flatten().unwrap_or_default());
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if status == StatusCode::UNAUTHORIZED {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(CHALLENGE));
    }
    response
}

/// A request that has been authorized and read.
type Admission = Arc<OnceLock<Arc<RegistryRequest>>>;

impl RegistryContext {
    async fn pass_on(&self, peer: Peer, request: Request) -> Result<RegistryResponse, ApiError> {
        if let Some(reason) = self.guard.refusal(&request) {
            return Err(Code::Forbidden.with(reason));
        }
        let backend = (self.backends)().ok_or_else(|| Code::NoLeader.with("No broker runs"))?;
        let (id, admission) = (backend.broker.id, Admission::default());
        let response = backend.run(|it| it.serve(peer, request, admission.clone())).await;
        // The clients of a local cluster have no second URL to try when a node stops.
        if let Some(request) = admission.get().filter(|it| it.may_repeat_after(&response))
            && let Some(other) = (self.backends)().filter(|it| it.broker.id != id)
        {
            return Ok(other.run(|it| it.answer(request.clone())).await);
        }
        Ok(response)
    }
}

/// A body that holds its part of the budget until it is dropped.
struct ChargedBody {
    bytes: Bytes,
    _charges: Vec<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for ChargedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl RegistryBackend {
    pub fn new(
        broker: Arc<Broker>,
        access: RegistryAccess,
        request_bytes_max: usize,
        budget_bytes: usize,
    ) -> Arc<Self> {
        let body_budget = Arc::new(Semaphore::new(budget_bytes));
        Arc::new(Self { broker, access, request_bytes_max, body_budget })
    }

    /// The work is a task of the node, so that nothing of a node that is killed stays behind here.
    async fn run<F>(self: Arc<Self>, work: impl FnOnce(Arc<Self>) -> F) -> RegistryResponse
    where
        F: Future<Output = Result<RegistryResponse, ApiError>> + Send + 'static,
    {
        let task = AbortOnDropHandle::new(self.broker.env.tasks.spawn_data(work(self.clone())));
        drop(self);
        let stopped =
            |_| Err(Code::Forwarding.with("The broker stopped; the request may have taken effect"));
        task.await.unwrap_or_else(stopped).unwrap_or_else(RegistryResponse::from)
    }

    async fn serve(
        self: Arc<Self>,
        peer: Peer,
        request: Request,
        admission: Admission,
    ) -> Result<RegistryResponse, ApiError> {
        let (head, body) = request.into_parts();
        let principal = self.access.log_in(&peer, &head.headers).await?;
        let target = head.uri.path_and_query().map_or("/", |it| it.as_str());
        if target.len() > TARGET_BYTES_MAX {
            return Err(Code::BadRequest.with(format!("The URL has over {TARGET_BYTES_MAX} bytes")));
        }
        let mut request = RegistryRequest::parse(head.method.as_str(), target, Bytes::new())?;
        self.access.authorize(principal.clone(), &peer, request.kind())?;
        if matches!(request.method(), "POST" | "PUT") {
            let clock = &self.broker.env.clock;
            let body =
                clock.timeout_at(clock.deadline_in(BODY_TIMEOUT), self.read_body(body)).await;
            request.body =
                body.ok_or_else(|| Code::BadRequest.with("The body did not arrive in time"))??;
            check_content_type(text_of(&head.headers, header::CONTENT_TYPE))?;
        }
        if request.kind() == RouteKind::Change {
            // This comes first, because a client that leaves ends this task, but not its change.
            let method = request.method();
            let user = principal.to_string();
            tracing::info!(user, peer = %peer.address, method, path = target, "a change of the registry is requested");
        }
        self.answer(admission.get_or_init(|| Arc::new(request)).clone()).await
    }

    async fn answer(
        self: Arc<Self>,
        request: Arc<RegistryRequest>,
    ) -> Result<RegistryResponse, ApiError> {
        let mut response = self.broker.serve_registry(request).await;
        if response.body.len() > FREE_BYTES {
            let _charges = vec![self.charge(response.body.len())?];
            response.body = Bytes::from_owner(ChargedBody { bytes: response.body, _charges });
        }
        Ok(response)
    }

    fn charge(&self, bytes: usize) -> Result<OwnedSemaphorePermit, ApiError> {
        let charge = self.body_budget.clone().try_acquire_many_owned(bytes as u32);
        charge.map_err(|_| {
            Code::Busy.with("Too many large requests and responses are under way; try again")
        })
    }

    /// A refused body is read to its end, because most clients look for a response only then.
    async fn read_body(&self, body: Body) -> Result<Bytes, ApiError> {
        let mut chunks = body.into_data_stream();
        let mut received = Ok((Vec::new(), Vec::new()));
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|error| Code::BadRequest.with(error))?;
            received = received.and_then(|(mut bytes, mut charges): (Vec<u8>, Vec<_>)| {
                bytes.extend_from_slice(&chunk);
                if bytes.len() > self.request_bytes_max {
                    return Err(Code::TooLarge
                        .with(format!("The request has over {} bytes", self.request_bytes_max)));
                }
                while charges.len() < bytes.len() / FREE_BYTES {
                    charges.push(self.charge(FREE_BYTES)?);
                }
                Ok((bytes, charges))
            });
        }
        received.map(|(bytes, _charges)| {
            Bytes::from_owner(ChargedBody { bytes: bytes.into(), _charges })
        })
    }
}

fn check_content_type(header: &str) -> Result<(), ApiError> {
    let name = header.split([';', ',']).next().unwrap_or_default().trim();
    match JSON_TYPES
        .iter()
        .chain(&["application/octet-stream", ""])
        .any(|it| it.eq_ignore_ascii_case(name))
    {
        true => Ok(()),
        false => Err(Code::UnsupportedMediaType
            .with("HTTP 415 Unsupported Media Type; send Content-Type: application/json")),
    }
}

//! HTTP Basic logins. The guard goes by the method and not by the route, so that a new route that
//! changes something cannot be left open by mistake.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use super::nodes::error_response;
use super::{ALIVE_PATH, METRICS_PATH, Peer};
use ottla_base::common::Secret;
use ottla_base::env::Env;
use ottla_base::telemetry::RateLimit;
use ottla_security::sasl::ScramCredential;
use ottla_security::{AclOperation, ClientIdentity, Principal};

const LOG_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const CHALLENGE: &str = "Basic realm=\"ottla\", charset=\"UTF-8\"";
const CREDENTIALS_BYTES_MAX: usize = 4096;

/// A user's passwords in the metadata. All others change only with a restart.
pub type StoredCredentials = [Option<Arc<ScramCredential>>; 2];

/// The users of a node and their rights. Passwords are checked on the blocking pool.
pub trait HttpUsers: Send + Sync {
    fn authenticate(&self, name: &str, password: &Secret) -> Option<Principal>;

    fn stored_credentials(&self, name: &str) -> StoredCredentials;

    /// Whether `client` may perform `operation` on the cluster.
    fn allows(&self, client: &ClientIdentity, operation: AclOperation) -> bool;
}

/// Who may use the routes.
#[derive(Clone)]
pub struct HttpLogin {
    pub users: Arc<dyn HttpUsers>,
    /// Whether the routes that only tell something need a login too.
    pub guards_reads: bool,
    pub failure_delay: Duration,
    /// `ottla.test.login`, for a kit whose test has settings without a user of its own.
    pub test_login: Option<Secret>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Refusal {
    NoLogin,
    WrongLogin,
    NoRight,
}

pub(super) struct LoginGuard {
    login: HttpLogin,
    env: Env,
    /// Passwords are checked one at a time, so that guessing them takes at most one thread.
    turn: Arc<Semaphore>,
    log_limit: RateLimit,
}

impl LoginGuard {
    pub fn new(login: HttpLogin, env: &Env) -> Arc<Self> {
        let (turn, log_limit) = (Arc::new(Semaphore::new(1)), RateLimit::once_per(LOG_INTERVAL));
        Arc::new(Self { login, env: env.clone(), turn, log_limit })
    }

    /// The right on the cluster that `request` needs, or `None` if it is open to all.
    fn required_operation(&self, request: &Request) -> Option<AclOperation> {
        if !request.method().is_safe() {
            return Some(AclOperation::Alter);
        }
        let path = request.uri().path();
        let is_closed = self.login.guards_reads && path != ALIVE_PATH;
        // A scraper with a wrong password must fail, and not quietly get fewer series.
        let asks_for_names =
            path == METRICS_PATH && BasicCredentials::of(request.headers()).is_some();
        (is_closed || asks_for_names).then_some(AclOperation::Describe)
    }

    pub fn users(&self) -> &dyn HttpUsers {
        &*self.login.users
    }

    pub async fn log_in(&self, credentials: BasicCredentials, host: IpAddr) -> Option<Principal> {
        self.check(Some(credentials), host, None).await.ok()
    }

    async fn check(
        &self,
        credentials: Option<BasicCredentials>,
        host: IpAddr,
        operation: Option<AclOperation>,
    ) -> Result<Principal, Refusal> {
        let BasicCredentials { name, password } = credentials.ok_or(Refusal::NoLogin)?;
        let (users, turn) = (self.login.users.clone(), self.turn.clone().acquire_owned().await);
        let decide = move || {
            let _turn = turn;
            let principal = users.authenticate(&name, &password).ok_or(Refusal::WrongLogin)?;
            let client = ClientIdentity { principal, host };
            let is_allowed = operation.is_none_or(|operation| users.allows(&client, operation));
            if is_allowed { Ok(client.principal) } else { Err(Refusal::NoRight) }
        };
        let verdict =
            self.env.tasks.spawn_blocking(decide).await.unwrap_or(Err(Refusal::WrongLogin));
        let Err(refusal) = verdict else { return verdict };
        if let Some(suppressed) = self.log_limit.try_acquire(self.env.clock.now().0) {
            tracing::info!(peer = %host, ?refusal, suppressed, "HTTP request refused");
        }
        self.env.clock.sleep(self.login.failure_delay).await;
        Err(refusal)
    }
}

/// Marks a request whose user has the right that it needs.
#[derive(Clone)]
pub(super) struct LoggedIn;

async fn admit(mut request: Request, next: Next) -> Response {
    request.extensions_mut().insert(LoggedIn);
    next.run(request).await
}

pub(super) async fn require_login(
    State(guard): State<Arc<LoginGuard>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
    next: Next,
) -> Response {
    let Some(operation) = guard.required_operation(&request) else {
        return next.run(request).await;
    };
    let credentials = BasicCredentials::of(request.headers());
    let given =
        credentials.as_ref().map(|it| Secret::new(format!("{}:{}", it.name, it.password.expose())));
    if given.is_some() && given == guard.login.test_login {
        return admit(request, next).await;
    }
    let reason = match guard.check(credentials, peer.address, Some(operation)).await {
        Ok(_) => return admit(request, next).await,
        Err(Refusal::NoRight) => {
            let reason = format!("this needs the right {operation} on the cluster");
            return error_response(StatusCode::FORBIDDEN, &reason);
        }
        Err(Refusal::NoLogin) => "log in as a PLAIN or SCRAM user, with HTTP Basic",
        Err(Refusal::WrongLogin) => "invalid user name or password",
    };
    let mut response = error_response(StatusCode::UNAUTHORIZED, reason);
    response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(CHALLENGE));
    response
}

pub(super) struct BasicCredentials {
    pub name: String,
    pub password: Secret,
}

impl BasicCredentials {
    pub fn of(headers: &HeaderMap) -> Option<Self> {
        let (scheme, encoded) =
            headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("basic") || encoded.len() > CREDENTIALS_BYTES_MAX {
            return None;
        }
        let decoded = Zeroizing::new(STANDARD.decode(encoded.trim()).ok()?);
        // Python's `requests` and older Java libraries send Latin-1, whatever the challenge says.
        let latin1 = || Secret::new(decoded.iter().copied().map(char::from).collect::<String>());
        let text = str::from_utf8(&decoded).map_or_else(|_| latin1(), Secret::new);
        let (name, password) = text.expose().split_once(':')?;
        Some(Self { name: name.to_owned(), password: Secret::new(password) })
    }
}

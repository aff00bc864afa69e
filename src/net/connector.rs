//! Opens connections to other nodes, with the TLS and the SASL login of the listener they go to.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::lockout::Lockout;
use super::peer_connection::{PeerConnection, PeerError};
use super::tls;
use ottla_base::common::{HostAndPort, lock};
use ottla_base::env::{Dialer, Env, Instant, Stream};
use ottla_base::telemetry::RateLimit;
use ottla_config::SecurityProtocol;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use ottla_protocol::text::wire_str;
use ottla_security::Principal;
use ottla_security::sasl::{ClientLogin, ClientStep};
use ottla_security::tls::ListenerTls;

/// The limit of connecting and logging in, as in Kafka. A look-up goes on after it.
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// A connection gets no new request after this share of its session's lifetime. It is replaced
/// instead of re-authenticated, which needs no second way of logging in.
const LIFETIME_USED_PERCENT: u64 = 80;

/// Gives another address at which the same node is to be reached, if there is one.
pub type AddressRouter = Arc<dyn Fn(&str) -> Option<String> + Send + Sync>;

/// The way to one listener of the other nodes. Clones share their state.
#[derive(Clone)]
pub struct PeerConnector {
    dialer: Dialer,
    /// How long the latest connection took to become ready.
    setup_time: Arc<Mutex<Duration>>,
    security: Option<Arc<PeerSecurity>>,
    router: Option<AddressRouter>,
    lockout: Arc<Lockout>,
}

struct PeerSecurity {
    listener: String,
    tls: Option<Arc<ListenerTls>>,
    login: Option<ClientLogin>,
    warnings: RateLimit,
}

impl PeerConnector {
    pub fn plaintext(env: &Env) -> Self {
        let lockout = Arc::new(Lockout::new(&env.clock));
        Self {
            dialer: Dialer::new(env),
            setup_time: Arc::default(),
            security: None,
            router: None,
            lockout,
        }
    }

    /// Connects with this node's stores and login for `listener`.
    pub fn new(
        env: &Env,
        listener: &str,
        tls: Option<Arc<ListenerTls>>,
        login: Option<ClientLogin>,
    ) -> Self {
        let is_secured = tls.is_some() || login.is_some();
        let warnings = RateLimit::once_per(WARNING_INTERVAL);
        let security = PeerSecurity { listener: listener.to_owned(), tls, login, warnings };
        Self { security: is_secured.then(|| Arc::new(security)), ..Self::plaintext(env) }
    }

    #[must_use]
    pub fn with_router(self, router: AddressRouter) -> Self {
        Self { router: Some(router), ..self }
    }

    /// Shares the look-ups and addresses of `other`.
    #[must_use]
    pub fn with_dialer_of(self, other: &Self) -> Self {
        Self { dialer: other.dialer.clone(), ..self }
    }

    pub fn env(&self) -> &Env {
        self.dialer.env()
    }

    /// What a request on a new connection takes beyond one on an open connection.
    pub fn setup_time(&self) -> Duration {
        *lock(&self.setup_time)
    }

    pub fn protocol(&self) -> SecurityProtocol {
        let Some(security) = &self.security else { return SecurityProtocol::Plaintext };
        match (&security.tls, &security.login) {
            (Some(_), Some(_)) => SecurityProtocol::SaslSsl,
            (Some(_), None) => SecurityProtocol::Ssl,
            (None, _) => SecurityProtocol::SaslPlaintext,
        }
    }

    pub fn lockout(&self) -> &Arc<Lockout> {
        &self.lockout
    }

    /// Notes the error `code` with which the controller at `address` has answered a request that
    /// needs CLUSTER_ACTION.
    pub(super) fn note_verdict(&self, address: &str, code: i16) {
        if code == ErrorCode::None as i16 {
            self.lockout.note_acceptance();
        } else if code == ErrorCode::ClusterAuthorizationFailed as i16 {
            let principal = self.principal().map(|principal| principal.to_string());
            self.lockout
                .note_denial(address, principal.as_deref().unwrap_or("(its token's owner)"));
        }
    }

    /// Whom the other nodes take this one for, if their listener has the same settings.
    fn principal(&self) -> Option<Principal> {
        match self.security.as_deref() {
            Some(PeerSecurity { login: Some(login), .. }) => login.principal(),
            Some(PeerSecurity { tls: Some(tls), .. }) => Some(tls.own_principal()),
            _ => Some(Principal::anonymous()),
        }
    }

    /// Opens a connection to the node at `address` that is ready for requests.
    ///
    /// It is boxed, so that TLS and the logins are compiled once, and not in each crate that calls a peer.
    pub(super) fn connect(
        &self,
        address: &str,
        client_id: &'static str,
    ) -> BoxFuture<'static, Result<PeerConnection, PeerError>> {
        let routed = self.router.as_ref().and_then(|router| router(address));
        let address = routed.unwrap_or_else(|| address.to_owned());
        let connector = self.clone();
        Box::pin(async move {
            let clock = &connector.env().clock;
            let setup = async {
                let started_at = clock.now();
                let dial = connector.dialer.connect_with_route(&address);
                let (stream, route) = dial.await.map_err(PeerError::Connect)?;
                let connected_at = clock.now();
                let mut connection = connector.log_in(stream, &address, client_id).await?;
                connection.route = route;
                // Anything longer was a look-up, which the next dial does not wait for.
                let connect_time = (connected_at - started_at).min(crate::ROUND_TRIP_MAX);
                *lock(&connector.setup_time) = connect_time + (clock.now() - connected_at);
                Ok(connection)
            };
            let result = clock.timeout_at(clock.deadline_in(SETUP_TIMEOUT), setup).await;
            result.unwrap_or(Err(PeerError::TimedOut))
        })
    }

    /// Makes a socket ready for requests.
    async fn log_in(
        &self,
        stream: Stream,
        address: &str,
        client_id: &'static str,
    ) -> Result<PeerConnection, PeerError> {
        let mut connection = PeerConnection::new(stream);
        let Some(security) = &self.security else { return Ok(connection) };
        let started = self.env().clock.now();
        if let Some(keys) = &security.tls {
            let host = HostAndPort::parse(address).map_or(address, |parsed| parsed.host);
            let handshake = tls::connect(&mut connection.stream, keys.client_config(), host).await;
            handshake.map_err(|error| self.fail(address, format!("TLS handshake: {error}")))?;
        }
        if let Some(login) = &security.login {
            let lifetime_ms = authenticate(&mut connection, login, client_id).await;
            let lifetime_ms = lifetime_ms.map_err(|reason| {
                self.fail(address, format!("SASL {}: {reason}", login.mechanism().name()))
            })?;
            connection.retires_at = retirement(started, lifetime_ms);
        }
        Ok(connection)
    }

    /// Under TLS 1.3, a peer's objection to this node's certificate arrives as the first response.
    pub(super) fn explain(&self, address: &str, error: PeerError) -> PeerError {
        match error {
            PeerError::Disconnected(error) if is_alert(&error) => {
                self.fail(address, format!("TLS handshake: {error}"))
            }
            error => error,
        }
    }

    fn fail(&self, address: &str, reason: String) -> PeerError {
        if let Some(security) = &self.security
            && let Some(suppressed) = security.warnings.try_acquire(self.env().clock.now().0)
        {
            tracing::warn!(
                address,
                listener = security.listener,
                protocol = self.protocol().as_str(),
                reason,
                suppressed,
                "cannot log in to another node; compare the listener's settings on both"
            );
        }
        PeerError::Login(reason)
    }
}

fn is_alert(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(rustls::Error::AlertReceived(_)))
}

fn retirement(started: Instant, lifetime_ms: i64) -> Option<Instant> {
    let lifetime_ms = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0)?;
    Some(started + Duration::from_millis(lifetime_ms.saturating_mul(LIFETIME_USED_PERCENT) / 100))
}

/// Returns the lifetime of the session in milliseconds, or 0 if it has no end. ApiVersions is not
/// asked, because a controller answers that only once it has joined a cluster.
async fn authenticate(
    connection: &mut PeerConnection,
    login: &ClientLogin,
    client_id: &str,
) -> Result<i64, String> {
    let mut exchange = login.start().await.map_err(|error| error.to_string())?;
    let request =
        SaslHandshakeRequest::default().with_mechanism(wire_str(login.mechanism().name()));
    let response = connection.exchange(&request, 1, client_id).await;
    let response = response.map_err(|error| error.to_string())?;
    if response.error_code == ErrorCode::IllegalSaslState as i16 {
        return Err("the listener there does not use SASL".to_owned());
    }
    if response.error_code != ErrorCode::None as i16 {
        let enabled: Vec<&str> = response.mechanisms.iter().map(|name| &**name).collect();
        return Err(format!("the listener there enables only {enabled:?}"));
    }
    let mut token = exchange.first_message();
    loop {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
        let response = connection.exchange(&request, 1, client_id).await;
        let response = response.map_err(|error| error.to_string())?;
        if response.error_code != ErrorCode::None as i16 {
            return Err(response.error_message.unwrap_or_default().escape_debug().to_string());
        }
        match exchange.step(&response.auth_bytes).map_err(|error| error.to_string())? {
            ClientStep::Send(next) => token = next,
            ClientStep::Done => return Ok(response.session_lifetime_ms),
        }
    }
}

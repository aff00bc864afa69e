//! What a connection of a secured listener does before its first request, and its re-authentication.
//!
//! Until it has logged in, a connection uses none of the memory pools. Its buffer grows only with
//! what has arrived, and is charged to `pending_logins.rs`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::AsyncWriteExt;

use super::alarm::Alarm;
use super::{Connection, DisconnectReason, PROBATION};
use crate::events::LoginKind;
use crate::frames::FrameSizeError;
use crate::pending_logins::PendingLogin;
use crate::sasl::{self, FrameRole, LoginRejection, LoginStep, SaslAuthenticator};
use crate::tls::{self, HandshakeError};
use crate::validation::ValidatedRequest;
use crate::{CloseReason, HandshakeWorkers, Reply, RequestProgress, SaslSettings, Service};
use ottla_security::Session;
use ottla_security::sasl::SaslConfigError;
use ottla_security::tls::ListenerTls;

/// The time for the TLS handshake and the SASL login together. Java's client gives up as soon.
pub(super) const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Replaces [`LOGIN_TIMEOUT`] for a connection that holds a place of the nodes' reserve.
const LOGIN_PROBATION: Duration = PROBATION.saturating_mul(4);
/// How long and how much a rejected connection is still read. A socket that is closed with unread
/// bytes is reset, and the peer may then never see the alert or the error.
const LINGER: Duration = Duration::from_millis(500);
const LINGER_BYTES_MAX: usize = 64 << 10;

/// How the connections of a listener are encrypted and authenticated.
pub struct ListenerSecurity {
    pub tls: Option<Arc<ListenerTls>>,
    pub sasl: Option<Arc<SaslSettings>>,
    /// `connection.failed.authentication.delay.ms`
    pub failure_delay: Duration,
    pub workers: HandshakeWorkers,
}

impl ListenerSecurity {
    /// Fetches the keys that sign OAUTHBEARER tokens, if the listener has a JWKS endpoint. Call it
    /// before the listener opens.
    pub async fn fetch_keys(&self) -> Result<(), SaslConfigError> {
        let Some(sasl) = &self.sasl else { return Ok(()) };
        sasl.mechanisms.fetch_keys().await
    }
}

enum LoginError {
    Rejected(LoginRejection),
    Disconnected(DisconnectReason),
}

impl From<LoginRejection> for LoginError {
    fn from(rejection: LoginRejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl From<io::Error> for LoginError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::InvalidData => LoginRejection::of_tls(format!("TLS: {error}")).into(),
            _ => Self::Disconnected(error.into()),
        }
    }
}

impl From<HandshakeError> for LoginError {
    fn from(error: HandshakeError) -> Self {
        match error {
            HandshakeError::Io(error) => error.into(),
            HandshakeError::HealthCheck => {
                LoginRejection { failure: None, ..LoginRejection::at_once(error.to_string()) }
                    .into()
            }
            _ => LoginRejection::of_tls(format!("TLS handshake: {error}")).into(),
        }
    }
}

impl<S: Service> Connection<S> {
    /// Returns once the peer has logged in.
    pub(super) async fn log_in(&mut self, pending: PendingLogin) -> Result<(), DisconnectReason> {
        let context = self.context.clone();
        let Some(security) = &context.security else { return Ok(()) };
        let clock = &context.env.clock;
        let timeout = if self.is_on_probation() { LOGIN_PROBATION } else { LOGIN_TIMEOUT };
        let deadline = clock.deadline_in(timeout.min(context.limits.idle_timeout));
        let attempt = async {
            match self.authenticate(security, &pending).await {
                Ok(()) => Ok(()),
                Err(LoginError::Disconnected(reason)) => Err(reason),
                Err(LoginError::Rejected(rejection)) => {
                    // A peer that has gone meanwhile changes nothing.
                    let _ = self.reject_login(rejection).await;
                    Err(CloseReason::LoginFailed.into())
                }
            }
        };
        let result = tokio::select! {
            biased;
            () = pending.evicted() => Err(DisconnectReason::Evicted),
            () = context.shutdown.triggered() => Err(DisconnectReason::Shutdown),
            () = clock.sleep_until(deadline) => Err(DisconnectReason::LoginTimedOut),
            result = attempt => result,
        };
        self.last_active = clock.now();
        match result {
            Err(DisconnectReason::LoginTimedOut) => self.check_limits()?,
            Err(DisconnectReason::Evicted) => {
                context.connection_rejected(
                    &self.listener.name,
                    self.peer,
                    super::LimitKind::Logins,
                );
            }
            _ => {}
        }
        result
    }

    async fn authenticate(
        &mut self,
        security: &ListenerSecurity,
        pending: &PendingLogin,
    ) -> Result<(), LoginError> {
        if let Some(keys) = &security.tls {
            let session = tls::accept(&mut self.stream, keys, &security.workers, pending).await?;
            // With SASL, the user counts and not the certificate.
            let chain = session.peer_certificates();
            let principal = security.sasl.is_none().then(|| keys.principal(chain));
            self.stream.start_tls(*session);
            if let Some(principal) = principal {
                let principal =
                    principal.map_err(|error| LoginRejection::at_once(error.to_string()))?;
                self.begin_session(Session::from_certificate(principal), LoginKind::First);
            }
        }
        let Some(settings) = &security.sasl else { return Ok(()) };
        self.session = Session::before_login();
        let mut authenticator = Box::new(SaslAuthenticator::new(settings.clone()));
        loop {
            let frame = self.read_login_frame(settings.frame_bytes_max, pending).await?;
            match authenticator.step(frame, &self.context.env.clock)? {
                LoginStep::Respond(response) => self.write_now(&response).await?,
                LoginStep::Versions(request) => {
                    if self.serve_versions(request).await? {
                        authenticator.note_versions();
                    }
                }
                LoginStep::Success { response, session, kind, deletion } => {
                    self.write_now(&response).await?;
                    self.begin_session(session, kind);
                    self.credential_deletion = deletion.map(Alarm::new);
                    self.authenticator = authenticator.has_lifetime().then_some(authenticator);
                    return Ok(());
                }
            }
        }
    }

    fn begin_session(&mut self, session: Session, kind: LoginKind) {
        session.continue_from(&self.session);
        self.session = session;
        self.context.login_succeeded(&self.listener.name, kind);
    }

    async fn read_login_frame(
        &mut self,
        bytes_max: i32,
        pending: &PendingLogin,
    ) -> Result<Bytes, LoginError> {
        loop {
            match self.inbound.next_login_frame(bytes_max) {
                Ok(Some(frame)) => return Ok(frame),
                Ok(None) => {}
                Err(FrameSizeError::NotPositive(size) | FrameSizeError::TooLarge { size, .. }) => {
                    return Err(sasl::oversized(size.into()).into());
                }
            }
            let received = tls::read_some(&mut self.stream).await?;
            pending.charge(self.inbound.append(&received));
        }
    }

    /// Answers ApiVersions, and returns whether that was without an error.
    async fn serve_versions(&mut self, request: ValidatedRequest) -> Result<bool, LoginError> {
        if let Some(observer) = &mut self.observer {
            observer.note_request(&request, &self.session);
        }
        let reply = match Box::pin(self.service.call(self.to_incoming(request))).await {
            RequestProgress::Done(reply) => reply,
            RequestProgress::Deferred { reply, .. } => reply.await,
        };
        match reply {
            // Only records are sent in further chunks.
            Reply::Frame { head, has_error, .. } => {
                self.write_now(&head).await?;
                Ok(!has_error)
            }
            Reply::Close(reason) => Err(LoginError::Disconnected(reason.into())),
            Reply::NoResponse | Reply::Throttle(_) => Ok(true),
        }
    }

    async fn write_now(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes).await?;
        self.stream.flush().await
    }

    /// Logs the failure, and tells the peer as much as Kafka does.
    async fn reject_login(&mut self, rejection: LoginRejection) -> io::Result<()> {
        let context = self.context.clone();
        let clock = &context.env.clock;
        if let Some(failure) = rejection.failure {
            let is_first = self.authenticator.is_none();
            context.login_failed(&self.listener.name, self.peer, &rejection.reason, is_first);
            if let Some(observer) = &mut self.observer {
                observer.note_failure(failure, &rejection.reason);
            }
        }
        self.inbound = Default::default();
        if let Some(security) = context.security.as_ref().filter(|_| rejection.is_delayed) {
            clock.sleep(security.failure_delay).await;
        }
        let farewell = async {
            self.write_now(&rejection.response.unwrap_or_default()).await?;
            self.stream.shutdown().await?;
            let mut discarded_bytes = 0;
            while discarded_bytes < LINGER_BYTES_MAX {
                discarded_bytes += tls::read_some(&mut self.stream).await?.len();
            }
            Ok(())
        };
        clock.timeout_at(clock.deadline_in(LINGER), farewell).await.unwrap_or(Ok(()))
    }

    /// Returns whether `frame` belongs to a re-authentication.
    ///
    /// # Errors
    /// The session has expired.
    pub(super) fn is_reauthentication(&mut self, frame: &[u8]) -> Result<bool, DisconnectReason> {
        let Some(authenticator) = &mut self.authenticator else { return Ok(false) };
        match authenticator.classify(frame, self.context.env.clock.now()) {
            FrameRole::Request => Ok(false),
            FrameRole::Reauthentication => Ok(true),
            FrameRole::Expired => {
                self.context.metrics.sessions_expired.inc();
                Err(CloseReason::SessionExpired.into())
            }
        }
    }

    pub(super) async fn reauthenticate(&mut self, frame: Bytes) -> Result<(), DisconnectReason> {
        self.finish_acks().await?;
        let Some(authenticator) = &mut self.authenticator else { return Ok(()) };
        let head = match authenticator.step(frame, &self.context.env.clock) {
            Ok(LoginStep::Respond(response)) => response,
            Ok(LoginStep::Success { response, session, kind, deletion }) => {
                self.begin_session(session, kind);
                self.credential_deletion = deletion.map(Alarm::new);
                response
            }
            // A re-authentication begins with its handshake, so this is never asked.
            Ok(LoginStep::Versions(_)) => return Err(CloseReason::LoginFailed.into()),
            Err(rejection) => {
                self.reservation = None;
                self.flush().await?;
                let _ = self.reject_login(rejection).await;
                return Err(CloseReason::LoginFailed.into());
            }
        };
        self.enqueue_reply(Reply::frame(head))
    }
}

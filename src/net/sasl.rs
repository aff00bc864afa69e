//! The states of a connection's SASL login and re-authentication, without I/O (Kafka:
//! `SaslServerAuthenticator`; KIP-43, KIP-152, KIP-368).

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};

use super::error_response::write_error_response;
use super::events::LoginKind;
use super::observer::is_health_check;
use super::validation::{ValidatedRequest, validate_frame};
use crate::{ConnectionFailure, UNEXPECTED_TLS};
use ottla_base::common::quoted;
use ottla_base::env::{Clock, Instant};
use ottla_config::BrokerConfig;
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::header::{RequestHeader, write_response_header};
use ottla_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use ottla_protocol::text::{truncate_to_wire_limit, wire_str};
use ottla_protocol::wire::{EncodeError, WireRequest, WireResponse};
use ottla_security::sasl::{
    CredentialDeletion, ListenerSasl, LoginSuccess, Mechanism, ServerExchange, ServerStep,
};
use ottla_security::{Principal, Session};

const REAUTHENTICATION_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The requests of a login have no arrays, and the others are not decoded.
const DECODED_BYTES_MAX: usize = 1 << 20;

/// The SASL side of one listener.
pub struct SaslSettings {
    pub mechanisms: Arc<ListenerSasl>,
    /// `sasl.server.max.receive.size`
    pub(super) frame_bytes_max: i32,
    /// `connections.max.reauth.ms` of the mechanisms that have it.
    lifetimes_ms: Vec<(Mechanism, i64)>,
}

impl SaslSettings {
    pub fn new(listener: &str, config: &BrokerConfig, mechanisms: Arc<ListenerSasl>) -> Arc<Self> {
        let lifetime = |mechanism: Mechanism| {
            let keys = config.listener_sasl(listener, Some(mechanism.name()));
            (mechanism, keys.connections_max_reauth_ms)
        };
        let lifetimes_ms =
            mechanisms.mechanisms().map(lifetime).filter(|(_, ms)| *ms > 0).collect();
        // Kafka takes -1 for no limit, which an unknown peer does not get here.
        let frame_bytes_max = match config.listener_sasl(listener, None).server_max_receive_size {
            ..0 => config.network.socket_request_max_bytes,
            bytes => bytes,
        };
        Arc::new(Self { mechanisms, frame_bytes_max, lifetimes_ms })
    }
}

/// What a connection does after a frame of its login. Responses are complete frames.
pub enum LoginStep {
    Respond(Bytes),
    /// An ApiVersions request, for the service to answer.
    Versions(ValidatedRequest),
    Success {
        response: Bytes,
        session: Session,
        kind: LoginKind,
        deletion: Option<CredentialDeletion>,
    },
}

/// Why a login has failed. The connection is closed.
pub struct LoginRejection {
    /// `None` for a health check, which is neither logged nor counted.
    pub failure: Option<ConnectionFailure>,
    /// The text for the log, in which whatever the client wrote is escaped.
    pub reason: String,
    pub response: Option<Bytes>,
    /// Whether the response and the close wait for `connection.failed.authentication.delay.ms`.
    pub is_delayed: bool,
}

impl LoginRejection {
    pub fn at_once(reason: String) -> Self {
        Self { failure: Some(ConnectionFailure::Login), reason, response: None, is_delayed: false }
    }

    pub fn of_tls(reason: String) -> Self {
        Self { failure: Some(ConnectionFailure::Tls), ..Self::at_once(reason) }
    }

    pub fn delayed(reason: String, response: Option<Bytes>) -> Self {
        Self { failure: Some(ConnectionFailure::Login), reason, response, is_delayed: true }
    }
}

enum LoginState {
    Handshake {
        has_versions: bool,
    },
    /// After a handshake of version 0, the tokens are `raw`: frames without a header.
    Exchange {
        exchange: Box<ServerExchange>,
        mechanism: Mechanism,
        is_raw: bool,
    },
    /// A re-authentication has named this other mechanism. It fails at its first token.
    OtherMechanism(Mechanism),
    Complete,
}

struct Login {
    mechanism: Mechanism,
    principal: Principal,
    expires_at: Option<Instant>,
}

/// What becomes of a frame on a connection that has logged in.
#[derive(PartialEq, Eq)]
pub enum FrameRole {
    Request,
    /// The frame is part of a new login, and goes to [`SaslAuthenticator::step`].
    Reauthentication,
    Expired,
}

pub struct SaslAuthenticator {
    settings: Arc<SaslSettings>,
    state: LoginState,
    /// The latest successful login.
    login: Option<Login>,
    reauthenticated_at: Option<Instant>,
}

impl SaslAuthenticator {
    pub fn new(settings: Arc<SaslSettings>) -> Self {
        let state = LoginState::Handshake { has_versions: false };
        Self { settings, state, login: None, reauthenticated_at: None }
    }

    /// Whether the session ends. Only then can the client log in again.
    pub fn has_lifetime(&self) -> bool {
        self.expires_at().is_some()
    }

    fn expires_at(&self) -> Option<Instant> {
        self.login.as_ref()?.expires_at
    }

    /// A handshake begins a re-authentication, even after the session has expired.
    pub fn classify(&mut self, frame: &[u8], now: Instant) -> FrameRole {
        if !matches!(self.state, LoginState::Complete) {
            return FrameRole::Reauthentication;
        }
        let is_handshake = frame.starts_with(&(ApiKey::SaslHandshake as i16).to_be_bytes());
        if is_handshake
            && self
                .reauthenticated_at
                .is_none_or(|last| now - last >= REAUTHENTICATION_INTERVAL_MIN)
        {
            self.reauthenticated_at = Some(now);
            self.state = LoginState::Handshake { has_versions: true };
            return FrameRole::Reauthentication;
        }
        match self.expires_at().is_some_and(|end| now >= end) {
            true => FrameRole::Expired,
            false => FrameRole::Request,
        }
    }

    /// Call this once ApiVersions has been answered without an error. It may not be asked again.
    pub fn note_versions(&mut self) {
        self.state = LoginState::Handshake { has_versions: true };
    }

    /// Takes the next frame of the login, without its size field.
    pub fn step(&mut self, frame: Bytes, clock: &Clock) -> Result<LoginStep, LoginRejection> {
        if frame.len() > self.settings.frame_bytes_max as usize {
            return Err(oversized(frame.len() as i64));
        }
        match self.state {
            LoginState::Handshake { has_versions } if is_health_check(&frame) => self
                .handshake(frame, has_versions)
                .map_err(|it| LoginRejection { failure: None, ..it }),
            LoginState::Handshake { has_versions } => self.handshake(frame, has_versions),
            LoginState::Exchange { is_raw: true, .. } => self.evaluate(&frame, None, clock),
            LoginState::Exchange { .. } => {
                let mut request = validate(frame)?;
                if request.header.key != ApiKey::SaslAuthenticate {
                    return Err(illegal_state(&request.header));
                }
                let token = decode::<SaslAuthenticateRequest>(&mut request)?.auth_bytes;
                self.evaluate(&token, Some(&request.header), clock)
            }
            LoginState::OtherMechanism(other) => {
                let reason = format!("it changes the mechanism to {}", other.name());
                Err(LoginRejection::delayed(reason, None))
            }
            LoginState::Complete => Err(no_exchange()),
        }
    }

    fn handshake(&mut self, frame: Bytes, has_versions: bool) -> Result<LoginStep, LoginRejection> {
        let mut request = validate(frame)?;
        match request.header.key {
            ApiKey::ApiVersions if !has_versions => return Ok(LoginStep::Versions(request)),
            ApiKey::SaslHandshake => {}
            key => {
                let reason = format!("{key} was sent instead of SaslHandshake");
                let failure = Some(ConnectionFailure::MissingLogin);
                return Err(LoginRejection { failure, ..LoginRejection::at_once(reason) });
            }
        }
        let name = decode::<SaslHandshakeRequest>(&mut request)?.mechanism;
        let enabled = &self.settings.mechanisms;
        let respond = |code: ErrorCode| {
            let response = SaslHandshakeResponse::default()
                .with_error_code(code as i16)
                .with_mechanisms(enabled.mechanisms().map(|it| wire_str(it.name())).collect());
            response_frame(&request.header, |out| response.encode(out, request.header.version))
        };
        let started = Mechanism::from_name(&name).and_then(|it| Some((it, enabled.start(it)?)));
        let Some((mechanism, exchange)) = started else {
            let reason = format!("the mechanism {} is not enabled", quoted(&name));
            let response = respond(ErrorCode::UnsupportedSaslMechanism)?;
            return Err(LoginRejection::delayed(reason, Some(response)));
        };
        let response = respond(ErrorCode::None)?;
        let is_raw = request.header.version == 0;
        self.state = match &self.login {
            Some(login) if login.mechanism != mechanism => LoginState::OtherMechanism(mechanism),
            _ => LoginState::Exchange { exchange: Box::new(exchange), mechanism, is_raw },
        };
        Ok(LoginStep::Respond(response))
    }

    /// Passes a token to the mechanism. A raw token has no `header`.
    fn evaluate(
        &mut self,
        token: &[u8],
        header: Option<&RequestHeader>,
        clock: &Clock,
    ) -> Result<LoginStep, LoginRejection> {
        let LoginState::Exchange { exchange, mechanism, .. } = &mut self.state else {
            return Err(no_exchange());
        };
        let mechanism = *mechanism;
        match exchange.step(token, clock.wall_ms()) {
            ServerStep::Challenge(bytes) => token_frame(header, bytes, 0).map(LoginStep::Respond),
            ServerStep::Success(success) => self.complete(mechanism, success, header, clock),
            ServerStep::Failure(failure) => {
                let reason = format!("{}: {}", mechanism.name(), failure.reason);
                Err(failed(header, &failure.message(self.login.is_some()), reason))
            }
        }
    }

    fn complete(
        &mut self,
        mechanism: Mechanism,
        success: LoginSuccess,
        header: Option<&RequestHeader>,
        clock: &Clock,
    ) -> Result<LoginStep, LoginRejection> {
        let LoginSuccess { final_bytes, principal, is_token_authenticated, expiry_ms, deletion } =
            success;
        if let Some(Login { principal: previous, .. }) = &self.login
            && *previous != principal
        {
            let message = format!(
                "Cannot change principals during re-authentication from {}.{}: {}.{}",
                previous.principal_type, previous.name, principal.principal_type, principal.name
            );
            let (from, to) = (quoted(&previous.name), quoted(&principal.name));
            return Err(failed(header, &message, format!("it changes the user {from} to {to}")));
        }
        let configured = self.settings.lifetimes_ms.iter().find(|(other, _)| *other == mechanism);
        let remaining_ms = expiry_ms.map(|end| end.saturating_sub(clock.wall_ms()).max(0));
        let lifetime_ms = configured.map(|(_, ms)| *ms).into_iter().chain(remaining_ms).min();
        let expires_at = lifetime_ms.map(|ms| clock.deadline_in(Duration::from_millis(ms as u64)));
        let response = token_frame(header, final_bytes, lifetime_ms.unwrap_or(0))?;
        let session = Session::from_login(principal.clone(), is_token_authenticated);
        let kind = match header {
            _ if self.login.is_some() => LoginKind::Reauthentication,
            Some(header) if header.version > 0 => LoginKind::First,
            _ => LoginKind::WithoutReauthentication,
        };
        self.login = Some(Login { mechanism, principal, expires_at });
        self.state = LoginState::Complete;
        Ok(LoginStep::Success { response, session, kind, deletion })
    }
}

/// The rejection of a frame whose `size` is not positive or over the limit.
pub fn oversized(size: i64) -> LoginRejection {
    let (failure, hint) = match size >> 16 {
        0x1603 => (ConnectionFailure::UnexpectedTls, UNEXPECTED_TLS),
        _ => (ConnectionFailure::Login, "does the client use another security protocol?"),
    };
    let reason =
        format!("a frame of {size} bytes is not within sasl.server.max.receive.size; {hint}");
    LoginRejection { failure: Some(failure), ..LoginRejection::delayed(reason, None) }
}

fn no_exchange() -> LoginRejection {
    LoginRejection::at_once("a token was sent without a handshake".to_owned())
}

fn illegal_state(header: &RequestHeader) -> LoginRejection {
    let reason = format!("{} was sent instead of SaslAuthenticate", header.key);
    let is_supported = header.key.spec().is_some_and(|spec| spec.supports_version(header.version));
    // As always, an unknown version of ApiVersions is answered in version 0.
    let version = if is_supported { header.version } else { 0 };
    let response = response_frame(header, |out| {
        write_error_response(header.key, version, ErrorCode::IllegalSaslState, out);
        Ok(())
    });
    LoginRejection::delayed(reason, response.ok())
}

/// The rejection of a token. A client of raw tokens cannot be told `message`.
fn failed(header: Option<&RequestHeader>, message: &str, reason: String) -> LoginRejection {
    let response = SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::SaslAuthenticationFailed as i16)
        .with_error_message(Some(wire_str(truncate_to_wire_limit(message))));
    let frame = |header: &RequestHeader| {
        response_frame(header, |out| response.encode(out, header.version)).ok()
    };
    LoginRejection::delayed(reason, header.and_then(frame))
}

fn validate(frame: Bytes) -> Result<ValidatedRequest, LoginRejection> {
    // The reason could quote a password that was sent in the wrong place.
    validate_frame(frame, DECODED_BYTES_MAX).map_err(|_| malformed())
}

fn decode<R: WireRequest>(request: &mut ValidatedRequest) -> Result<R, LoginRejection> {
    R::decode(&mut request.body, request.header.version).map_err(|_| malformed())
}

fn malformed() -> LoginRejection {
    let reason = "a frame is not a valid request; does the client use another security protocol?";
    LoginRejection::at_once(reason.to_owned())
}

fn token_frame(
    header: Option<&RequestHeader>,
    token: Vec<u8>,
    lifetime_ms: i64,
) -> Result<Bytes, LoginRejection> {
    let Some(header) = header else {
        return Ok([&(token.len() as u32).to_be_bytes()[..], &token].concat().into());
    };
    let response = SaslAuthenticateResponse::default()
        .with_error_message(Some(wire_str("")))
        .with_auth_bytes(token.into())
        .with_session_lifetime_ms(if header.version > 0 { lifetime_ms } else { 0 });
    response_frame(header, |out| response.encode(out, header.version))
}

fn response_frame(
    header: &RequestHeader,
    write_body: impl FnOnce(&mut BytesMut) -> Result<(), EncodeError>,
) -> Result<Bytes, LoginRejection> {
    let mut frame = BytesMut::with_capacity(64);
    frame.put_u32(0); // The size is filled in below.
    write_response_header(header.key, header.version, header.correlation_id, &mut frame);
    write_body(&mut frame).map_err(|error| {
        LoginRejection::at_once(format!("the response cannot be encoded: {error}"))
    })?;
    let size = (frame.len() - 4) as u32;
    frame[..4].copy_from_slice(&size.to_be_bytes());
    Ok(frame.freeze())
}

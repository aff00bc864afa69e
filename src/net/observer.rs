//! How a service follows what happens on one connection.

use crate::connection::DisconnectReason;
use crate::{CloseReason, Reply, ValidatedRequest};
use ottla_security::Session;

/// The client id of `ottla healthcheck`, which learns how a listener is secured by being turned away.
pub const HEALTH_CHECK_CLIENT_ID: &str = "ottla.healthcheck";

/// Whether a request, without its size field, claims to be a health check's. Anybody can claim that,
/// so it excuses only the rejections in which no credential was tried.
pub(crate) fn is_health_check(frame: &[u8]) -> bool {
    const CLIENT_ID_POSITION: usize = 10;
    frame
        .get(CLIENT_ID_POSITION..)
        .is_some_and(|it| it.starts_with(HEALTH_CHECK_CLIENT_ID.as_bytes()))
}

/// Why the broker ends a connection, or lets it wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionFailure {
    /// TLS has failed before the login was complete.
    Tls,
    /// The client speaks TLS to a listener that has none.
    UnexpectedTls,
    /// The client has sent a request where its login was due.
    MissingLogin,
    /// The SASL login has failed, or a certificate names no user.
    Login,
    Limit,
    Idleness,
    Request,
}

/// Its connection owns it, and drops it when it closes. The calls are on the path of every request.
pub trait ConnectionObserver: Send + Sync {
    fn note_request(&mut self, request: &ValidatedRequest, session: &Session);

    /// Replies come in the order of their requests. Those before a login are left out.
    fn note_reply(&mut self, reply: &Reply);

    /// `reason` is fit for the log, so it has no credentials.
    fn note_failure(&mut self, failure: ConnectionFailure, reason: &str);
}

impl DisconnectReason {
    pub(crate) fn failure(&self) -> Option<ConnectionFailure> {
        match self {
            // A failed login has been noted with its cause.
            Self::Closed(CloseReason::LoginFailed) => None,
            Self::PeerClosed | Self::Shutdown | Self::Io(_) => None,
            Self::Idle | Self::LoginTimedOut => Some(ConnectionFailure::Idleness),
            Self::OverLimit(_) | Self::Evicted => Some(ConnectionFailure::Limit),
            Self::Closed(CloseReason::UnexpectedTls) => Some(ConnectionFailure::UnexpectedTls),
            Self::Closed(_) => Some(ConnectionFailure::Request),
        }
    }
}

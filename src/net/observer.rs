//! How a service follows what happens on one connection.

use crate::connection::DisconnectReason;
use crate::{CloseReason, Reply, ValidatedRequest};
use ottla_security::Session;

/// Why the broker ends a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionFailure {
    /// TLS has failed before the login was complete.
    Tls,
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
            Self::Closed(_) => Some(ConnectionFailure::Request),
        }
    }
}

//! The authentication state of one connection.

use std::fmt;
use std::sync::Arc;

/// The identity that permissions are granted to, displayed as `User:alice`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Principal {
    /// Always `User` for principals that Kafka's built-in mechanisms authenticate.
    pub principal_type: Arc<str>,
    pub name: Arc<str>,
}

impl Principal {
    /// The principal of an unauthenticated client.
    pub fn anonymous() -> Self {
        Self { principal_type: "User".into(), name: "ANONYMOUS".into() }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.principal_type, self.name)
    }
}

/// The authentication state of a connection. It lives as long as the connection does.
#[derive(Debug, Clone)]
pub struct Session {
    state: AuthenticationState,
}

/// A state in which requests are served. TLS and SASL handshakes are not implemented.
#[derive(Debug, Clone)]
enum AuthenticationState {
    Anonymous(Principal),
    /// A broker vouches for the client whose request it passes on.
    Forwarded(Principal),
}

impl Session {
    /// Creates the session of a plaintext connection, which needs no handshake.
    pub fn anonymous() -> Self {
        Self { state: AuthenticationState::Anonymous(Principal::anonymous()) }
    }

    /// Creates the session of a request that arrived in an Envelope.
    pub fn forwarded(principal: Principal) -> Self {
        Self { state: AuthenticationState::Forwarded(principal) }
    }

    pub fn is_forwarded(&self) -> bool {
        matches!(self.state, AuthenticationState::Forwarded(_))
    }

    pub fn principal(&self) -> &Principal {
        match &self.state {
            AuthenticationState::Anonymous(principal)
            | AuthenticationState::Forwarded(principal) => principal,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plaintext_session_is_anonymous() {
        let session = Session::anonymous();
        assert_eq!(session.principal().to_string(), "User:ANONYMOUS");
    }
}

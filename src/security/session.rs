//! Who the requests of a connection come from.

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use super::authorizer::{AclOperation, Authorizer, ClientIdentity, Resource};
use super::client_metrics::ClientConnection;
use ottla_base::common::lock;

const USER_TYPE: &str = "User";
const ANONYMOUS_NAME: &str = "ANONYMOUS";

/// The identity that permissions are granted to, displayed as `User:alice`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Principal {
    /// Always `User` for principals that Kafka's built-in mechanisms authenticate.
    pub principal_type: Arc<str>,
    pub name: Arc<str>,
}

impl Principal {
    #[inline]
    pub fn user(name: impl Into<Arc<str>>) -> Self {
        Self { principal_type: USER_TYPE.into(), name: name.into() }
    }

    /// The principal of an unauthenticated client.
    #[inline]
    pub fn anonymous() -> Self {
        Self::user(ANONYMOUS_NAME)
    }

    /// Reads `Type:name`, where the name may hold further colons. Returns `None` without a colon.
    pub fn parse(text: &str) -> Option<Self> {
        let (principal_type, name) = text.split_once(':')?;
        Some(Self { principal_type: principal_type.into(), name: name.into() })
    }

    pub fn is_user(&self) -> bool {
        &*self.principal_type == USER_TYPE
    }

    pub fn is_anonymous(&self) -> bool {
        self.is_user() && &*self.name == ANONYMOUS_NAME
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.principal_type, self.name)
    }
}

/// The outcome of a connection's authentication. Every request gets a clone, which is one pointer.
#[derive(Debug, Clone)]
pub struct Session(Arc<SessionState>);

#[derive(Debug)]
struct SessionState {
    principal: Principal,
    origin: Origin,
    is_token_authenticated: bool,
    connection: Mutex<ClientConnection>,
}

#[derive(Debug, PartialEq, Eq)]
enum Origin {
    Connection,
    /// A connection whose SASL login is not complete.
    PendingLogin,
    /// A broker vouches for the client whose request it passes on.
    Envelope,
    Node,
}

impl Session {
    #[inline]
    fn new(principal: Principal, origin: Origin, is_token_authenticated: bool) -> Self {
        let connection = Mutex::default();
        Self(Arc::new(SessionState { principal, origin, is_token_authenticated, connection }))
    }

    /// Creates the session of a connection with neither a SASL login nor a client certificate.
    #[inline]
    pub fn anonymous() -> Self {
        Self::new(Principal::anonymous(), Origin::Connection, false)
    }

    /// Creates the session that a connection of a SASL listener has until it has logged in.
    pub fn before_login() -> Self {
        Self::new(Principal::anonymous(), Origin::PendingLogin, false)
    }

    /// Creates the session of a client that TLS has identified.
    pub fn from_certificate(principal: Principal) -> Self {
        Self::new(principal, Origin::Connection, false)
    }

    /// Creates the session of a SASL login.
    pub fn from_login(principal: Principal, is_token_authenticated: bool) -> Self {
        Self::new(principal, Origin::Connection, is_token_authenticated)
    }

    /// Creates the session of a request that arrived in an Envelope.
    pub fn forwarded(principal: Principal, is_token_authenticated: bool) -> Self {
        Self::new(principal, Origin::Envelope, is_token_authenticated)
    }

    /// Creates the session of a request that the node makes of itself, without a connection. It is
    /// told by [`Self::is_internal`] and not by its principal, since a login can bear any name.
    pub fn internal() -> Self {
        Self::new(Principal::anonymous(), Origin::Node, false)
    }

    pub fn principal(&self) -> &Principal {
        &self.0.principal
    }

    pub(crate) fn connection(&self) -> MutexGuard<'_, ClientConnection> {
        lock(&self.0.connection)
    }

    /// Remembers the software that the client has named in ApiVersions.
    pub fn set_software(&self, name: &str, version: &str) {
        self.connection().set_software(name, version);
    }

    pub fn library(&self) -> crate::ClientLibrary {
        self.connection().library()
    }

    /// Takes over what the client has told about itself before this login on the same connection.
    pub fn continue_from(&self, earlier: &Self) {
        let connection = std::mem::take(&mut *earlier.connection());
        *self.connection() = connection;
    }

    /// What ACLs see of this session's client, whose address is `peer`.
    pub fn identity(&self, peer: SocketAddr) -> ClientIdentity {
        ClientIdentity { principal: self.principal().clone(), host: peer.ip() }
    }

    /// Whether the client at `peer` may do what nodes do. Without an authorizer, everybody may.
    pub fn may_act_as_node(&self, peer: SocketAddr, authorizer: Option<&dyn Authorizer>) -> bool {
        authorizer.is_none_or(|authorizer| {
            authorizer.allows(&self.identity(peer), AclOperation::ClusterAction, Resource::Cluster)
        })
    }

    pub fn precedes_login(&self) -> bool {
        self.0.origin == Origin::PendingLogin
    }

    pub fn is_forwarded(&self) -> bool {
        self.0.origin == Origin::Envelope
    }

    pub fn is_internal(&self) -> bool {
        self.0.origin == Origin::Node
    }

    /// Whether the client logged in with a delegation token of the principal.
    pub fn is_token_authenticated(&self) -> bool {
        self.0.is_token_authenticated
    }

    /// Whether the client may create, renew, expire and describe delegation tokens. A token must
    /// not beget another, and an unauthenticated client has no identity to delegate.
    pub fn allows_token_requests(&self) -> bool {
        !self.is_token_authenticated() && !self.principal().is_anonymous()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plaintext_session_is_anonymous() {
        let session = Session::anonymous();
        assert_eq!(session.principal().to_string(), "User:ANONYMOUS");
        assert!(!session.is_internal());
    }

    #[test]
    fn only_a_login_without_a_token_may_ask_for_tokens() {
        let alice = || Principal::user("alice");
        for (session, is_allowed) in [
            (Session::from_certificate(alice()), true),
            (Session::from_login(alice(), false), true),
            (Session::forwarded(alice(), false), true),
            (Session::from_login(alice(), true), false),
            (Session::forwarded(alice(), true), false),
            (Session::forwarded(Principal::anonymous(), false), false),
            (Session::anonymous(), false),
            (Session::before_login(), false),
            (Session::internal(), false),
        ] {
            assert_eq!(session.allows_token_requests(), is_allowed, "{session:?}");
        }
    }

    #[test]
    fn a_principal_is_split_at_its_first_colon() {
        assert_eq!(Principal::parse("User:urn:a"), Some(Principal::user("urn:a")));
        assert_eq!(Principal::parse("alice"), None);
    }
}

//! The network layer: accepts connections, validates request frames and writes responses in order.
//!
//! - `listener.rs` accepts connections within the limits of `limits.rs`; `advertising.rs` chooses
//!   the advertised host where none is configured.
//! - `connection/` owns one connection. It reads into `frames.rs`, checks each frame with
//!   `validation.rs` and calls the [`Service`]. An invalid frame closes the connection with a
//!   rate-limited warning. `connection/runtime.rs` keeps clients off the control thread.
//! - On a secured listener, `connection/login.rs` comes first: the handshake of `tls.rs` on the
//!   `handshake_workers.rs`, then the states of `sasl.rs` (with `error_response.rs`), all within the
//!   bounds of `pending_logins.rs`.
//! - `response_queue.rs` writes responses, and sends records straight from their files,
//!   within the limit of `sendfile_seats.rs`.
//! - `peers.rs` is the other direction: the connections that this node opens to other nodes.
//!   `connector.rs` encrypts them and logs in, and `lockout.rs` notices when they are denied.
//!   `peer_connection.rs` is one of them, and `purpose.rs` has their client ids.
//! - `memory.rs` bounds the memory of all connections (decision D11); `events.rs` has the metrics
//!   and log lines. `observer.rs` lets the service follow a connection.
//!
//! Invariants:
//!
//! - Before a login is complete, no request but ApiVersions reaches the [`Service`].
//! - A request starts when all earlier ones on its connection have a response. Only a Produce may
//!   start while earlier Produces await their acknowledgement.
//! - A completely received request is processed even after a half-close (the peer still gets its
//!   responses), a reset or the start of shutdown.
//! - Only requests that wait for other clients (Fetch, JoinGroup, SyncGroup) are abandoned, after a
//!   reset or at shutdown. As in Kafka, an orderly close is noticed only by the next write. A
//!   ShareFetch is abandoned then too, because it would lock records for a consumer that is gone.
//! - A follower's Fetch may get several responses, or none if its next request comes first.
//!
//! The meaning of a request, and anything about topics or groups, does not belong here.

mod advertising;
mod connection;
mod connector;
mod error_response;
mod events;
mod fetch_channel;
mod frames;
mod handshake_workers;
mod limits;
mod listener;
mod lockout;
mod memory;
mod observer;
mod peer_connection;
mod peers;
mod pending_logins;
mod purpose;
mod response_queue;
mod sasl;
mod sendfile_seats;
mod tls;
mod validation;

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use ottla_base::env::Stream;
use ottla_protocol::header::RequestHeader;
use ottla_protocol::wire::ResponseChunk;
use ottla_security::Session;

pub use advertising::AdvertisedHost;
pub use connection::{ListenerSecurity, NetworkContext};
pub use connector::{AddressRouter, PeerConnector};
pub use error_response::write_error_response;
pub use events::WarningRateLimits;
pub use fetch_channel::FetchChannel;
pub use handshake_workers::HandshakeWorkers;
pub use limits::{
    ClusterSize, ConnectionLimit, ConnectionLimits, ConnectionQuotas, ConnectionSettings,
    is_node_client_id,
};
pub use listener::{Acceptor, ShutdownSignal, serve};
pub use memory::MemoryPool;
pub use observer::{ConnectionFailure, ConnectionObserver, HEALTH_CHECK_CLIENT_ID};
pub use peer_connection::{PeerError, Succession};
pub use peers::{LongPoll, PeerPool, ROUND_TRIP_MAX};
pub use pending_logins::PendingLogins;
pub use purpose::PeerPurpose;
pub use sasl::SaslSettings;
pub use sendfile_seats::SendfileSeats;
pub use validation::{ValidatedRequest, validate_frame};

/// Why a listener without TLS closes a connection that has it.
const UNEXPECTED_TLS: &str = "the client speaks TLS, but this listener does not";

/// The listener that received a request. Its name selects the endpoints in responses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenerInfo {
    /// The name in `listeners`, in upper case (`PLAINTEXT`, `CONTROLLER`, …).
    pub name: Arc<str>,
    /// Whether it is one of `controller.listener.names`.
    pub is_controller: bool,
    pub host: AdvertisedHost,
}

/// A validated request whose body is not decoded yet.
#[derive(Clone)]
pub struct IncomingRequest {
    pub header: RequestHeader,
    /// The bytes after the header, as a slice of the frame.
    pub body: Bytes,
    /// False only for an unsupported version of ApiVersions, whose body cannot be decoded.
    pub is_version_supported: bool,
    pub peer: SocketAddr,
    pub listener: Arc<ListenerInfo>,
    pub session: Session,
    /// Present for the Fetch of a follower.
    pub channel: Option<Arc<FetchChannel>>,
}

/// The state of a request when [`Service::call`] returns.
pub enum RequestProgress {
    /// The request is complete.
    Done(Reply),
    /// A Produce is appended and awaits its acknowledgement. The next Produce may start.
    Deferred {
        reply: Pin<Box<dyn Future<Output = Reply> + Send>>,
        /// Set while it waits for a flush, so that a slow disk stops the reading. A wait for
        /// followers gives the charge up, because their fetches may need the memory.
        holds_frame_charge: bool,
    },
}

/// How the connection responds to a request.
pub enum Reply {
    /// Sends a frame: `head`, which starts with the size field, then `rest`. The connection starts
    /// no request for `throttle` afterwards. A response with any code but NONE `has_error`.
    Frame { head: Bytes, rest: Vec<ResponseChunk>, throttle: Duration, has_error: bool },
    /// Sends nothing (Produce with acks=0).
    NoResponse,
    /// Sends nothing either, and the connection starts no request for this long.
    Throttle(Duration),
    /// Closes the connection once all earlier responses are written.
    Close(CloseReason),
}

impl Reply {
    /// A frame in one piece, without an error or a throttle time.
    fn frame(head: Bytes) -> Self {
        Self::Frame { head, rest: Vec::new(), throttle: Duration::ZERO, has_error: false }
    }
}

/// Why the broker closes a connection, as shown in the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CloseReason {
    #[error("request rejected: {0}")]
    BadRequest(String),
    #[error("request rejected: {}", UNEXPECTED_TLS)]
    UnexpectedTls,
    #[error("a Produce with acks=0 failed: {0}")]
    FailedWithoutAcks(String),
    #[error("request handling panicked")]
    Panicked,
    #[error("the login failed")]
    LoginFailed,
    #[error("the SASL session has expired")]
    SessionExpired,
    #[error("the credential of its login has been deleted")]
    CredentialDeleted,
    #[error("this broker is fenced because its metadata has stalled")]
    MetadataStalled,
    #[error("a test has injected this fault")]
    Injected,
}

/// Serves validated requests. `broker::Dispatcher` implements it.
pub trait Service: Send + Sync + 'static {
    /// Runs one request. The future may be dropped when the connection closes.
    fn call(&self, incoming: IncomingRequest) -> impl Future<Output = RequestProgress> + Send;

    /// Asked for each new connection, which closes as at a shutdown when the result completes.
    fn disconnection(
        &self,
        _listener: &ListenerInfo,
        _peer: SocketAddr,
    ) -> Option<Pin<Box<dyn Future<Output = ()> + Send>>> {
        None
    }

    /// Asked for each new connection, also for one that a limit rejects.
    fn observer(
        &self,
        _listener: &Arc<ListenerInfo>,
        _peer: SocketAddr,
        _stream: &Stream,
    ) -> Option<Box<dyn ConnectionObserver>> {
        None
    }

    /// Called when a connection that has sent a ShareFetch is closed.
    fn end_share_sessions(&self, _listener: &ListenerInfo, _peer: SocketAddr) {}

    /// The text with which to answer `word` and close, if a peer sends that where the size of a
    /// frame belongs.
    fn answer_word(&self, _listener: &ListenerInfo, _word: [u8; 4]) -> Option<String> {
        None
    }
}

//! The connections that this node opens to other nodes.
//!
//! A connection serves its requests in order, so one that waits, such as a parked Fetch, would hold
//! up all behind it. Each request in flight therefore has a connection to itself.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, ReadBuf};
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

use super::{PeerConnector, PeerPurpose};
use ottla_base::common::lock;
use ottla_base::env::{Clock, Instant, Stream};
use ottla_protocol::peer::{PeerRequest, read_response, write_request};
use ottla_protocol::wire::{DecodeError, EncodeError};

/// No response between nodes comes near this. A larger size is the text of another protocol.
const RESPONSE_BYTES_MAX: usize = 128 << 20;
const FIRST_READ_BYTES: usize = 1000;
/// Replaces [`FIRST_READ_BYTES`] after a larger response, as a busy follower gets one after another.
const LARGE_READ_BYTES: usize = 100 << 10;
/// A full buffer doubles or grows by this much, whatever size the frame claims.
const READ_STEP_BYTES: usize = 4 << 20;
/// How long the connections of a burst stay open. They occupy the other node's reserve.
const SURPLUS_LIFETIME: Duration = Duration::from_secs(10);
/// How long a login is continued by later requests, after the one that began it has given up.
const LOGIN_LIFETIME: Duration = Duration::from_secs(5);

/// Why a request to another node got no response.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// The request was not sent.
    #[error("cannot connect: {0}")]
    Connect(#[source] io::Error),
    /// The request was not processed. The port is open, so its node may well be alive.
    #[error("cannot log in: {0}")]
    Login(String),
    /// The request was not sent.
    #[error("the request cannot be encoded: {0}")]
    Encode(#[from] EncodeError),
    /// The request may have taken effect, as with all variants below.
    #[error("the connection was lost: {0}")]
    Disconnected(#[source] io::Error),
    #[error("no response in time")]
    TimedOut,
    #[error("the response is malformed: {0}")]
    Decode(#[from] DecodeError),
    #[error("the response is not that of a Kafka listener with the expected security protocol")]
    ForeignProtocol,
}

/// The connections of one purpose, such as heartbeats or forwarded requests, to any number of
/// nodes. Purposes have separate pools so that a busy one cannot delay another.
pub struct PeerPool {
    connector: PeerConnector,
    clock: Clock,
    client_id: &'static str,
    connections_max: usize,
    destinations: Mutex<BTreeMap<String, Arc<Destination>>>,
}

struct Destination {
    /// One permit for each request in flight.
    slots: Semaphore,
    idle: Mutex<Vec<PeerConnection>>,
    /// A login takes several round trips. If it started anew with each request, those with a short
    /// deadline, such as the quorum's, could never get a connection.
    logins: Mutex<Vec<UnfinishedLogin>>,
    /// The task that closes all idle connections but one.
    trimmer: Mutex<Option<AbortOnDropHandle<()>>>,
}

struct UnfinishedLogin {
    progress: Pin<Box<dyn Future<Output = Result<PeerConnection, PeerError>> + Send>>,
    expires_at: Instant,
}

/// Leaves its login to the destination's next request if it is dropped early.
struct LoginGuard<'a> {
    login: Option<UnfinishedLogin>,
    destination: &'a Destination,
}

impl Drop for LoginGuard<'_> {
    fn drop(&mut self) {
        lock(&self.destination.logins).extend(self.login.take());
    }
}

pub(super) struct PeerConnection {
    pub stream: Stream,
    /// When the SASL session is too near its end for another request.
    pub retires_at: Option<Instant>,
    correlation_id: i32,
    first_read_bytes: usize,
}

impl PeerPool {
    /// `connections_max` applies to each address. Further requests wait for their turn.
    pub fn new(connector: &PeerConnector, purpose: PeerPurpose, connections_max: usize) -> Self {
        Self {
            connector: connector.clone(),
            clock: connector.env().clock.clone(),
            client_id: purpose.client_id(),
            connections_max,
            destinations: Mutex::default(),
        }
    }

    /// Sends `request` to `address` (`host:port`) once, and waits for the response. Dropping the
    /// future closes its connection, so that a late response cannot be taken for another's.
    ///
    /// # Errors
    /// [`PeerError`], which says whether the request may have taken effect.
    pub async fn call<R: PeerRequest>(
        &self,
        address: &str,
        request: &R,
        version: i16,
        deadline: Instant,
    ) -> Result<R::Response, PeerError> {
        let destination = self.destination(address);
        let exchange = async {
            // The semaphore is never closed.
            let _slot = destination.slots.acquire().await;
            let mut connection = match destination.take_idle(&self.clock) {
                Some(connection) => connection,
                None => self.connect(address, &destination).await?,
            };
            let response = connection.exchange(request, version, self.client_id).await;
            let response = response.map_err(|error| self.connector.explain(address, error))?;
            if destination.put_idle(connection) > 1 {
                self.schedule_trim(&destination);
            }
            Ok(response)
        };
        let result = self.clock.timeout_at(deadline, exchange).await;
        // A host that has vanished closes nothing, so each idle connection would cost a timeout.
        result.unwrap_or(Err(PeerError::TimedOut)).inspect_err(|_| lock(&destination.idle).clear())
    }

    /// Boxed, so that TLS and the logins are compiled once, and not in each crate that calls a peer.
    fn connect<'a>(
        &'a self,
        address: &'a str,
        destination: &'a Destination,
    ) -> BoxFuture<'a, Result<PeerConnection, PeerError>> {
        Box::pin(self.log_in(address, destination))
    }

    async fn log_in(
        &self,
        address: &str,
        destination: &Destination,
    ) -> Result<PeerConnection, PeerError> {
        let login = match destination.take_login(self.clock.now()) {
            Some(login) => login,
            None => {
                let (stream, address) = self.connector.open_socket(address).await?;
                let login = self.connector.clone().log_in(stream, address, self.client_id);
                let expires_at = self.clock.deadline_in(LOGIN_LIFETIME);
                UnfinishedLogin { progress: Box::pin(login), expires_at }
            }
        };
        let mut guard = LoginGuard { login: None, destination };
        let result = guard.login.insert(login).progress.as_mut().await;
        guard.login = None;
        result
    }

    /// Opens a connection outside the pool, and sends any `greeting` so that the peer knows it for
    /// a node's. Returns the response, and a future that holds the connection until it has ended.
    /// That says whether the peer closed it in order, as opposed to a reset or a timeout.
    ///
    /// # Errors
    /// [`PeerError`] if the greeting gets no response.
    pub async fn hold<R: PeerRequest>(
        &self,
        address: &str,
        greeting: Option<&R>,
        version: i16,
    ) -> Result<(Option<R::Response>, impl Future<Output = bool> + use<R>), PeerError> {
        let mut connection = self.connect(address, &self.destination(address)).await?;
        let mut response = None;
        if let Some(greeting) = greeting {
            let result = connection.exchange(greeting, version, self.client_id).await;
            response = Some(result.map_err(|error| self.connector.explain(address, error))?);
        }
        // A peer sends nothing unasked, so the read returns only at the end.
        Ok((response, async move {
            match connection.stream.read(&mut [0]).await {
                Ok(count) => count == 0,
                // This is how TLS reports a socket that was closed without its farewell.
                Err(error) => error.kind() == io::ErrorKind::UnexpectedEof,
            }
        }))
    }

    /// Tells the node's `Lockout` the error `code` of a controller's response to its own request.
    pub fn note_verdict(&self, address: &str, code: i16) {
        self.connector.note_verdict(address, code);
    }

    /// Closes the idle connections to `address`, so that the next request connects anew.
    pub fn disconnect(&self, address: &str) {
        if let Some(destination) = lock(&self.destinations).get(address) {
            lock(&destination.idle).clear();
        }
    }

    fn schedule_trim(&self, destination: &Arc<Destination>) {
        let mut trimmer = lock(&destination.trimmer);
        if trimmer.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        let (clock, destination) = (self.clock.clone(), Arc::downgrade(destination));
        let trimming = self.connector.env().tasks.spawn_control(async move {
            clock.sleep(SURPLUS_LIFETIME).await;
            if let Some(destination) = destination.upgrade() {
                lock(&destination.idle).truncate(1);
            }
        });
        *trimmer = Some(AbortOnDropHandle::new(trimming));
    }

    fn destination(&self, address: &str) -> Arc<Destination> {
        let mut destinations = lock(&self.destinations);
        if let Some(destination) = destinations.get(address) {
            return destination.clone();
        }
        // A new address often replaces an old one, whose connections nobody would look at again.
        destinations.retain(|_, destination| {
            let mut idle = lock(&destination.idle);
            idle.retain_mut(PeerConnection::is_open);
            let mut logins = lock(&destination.logins);
            logins.retain(|login| login.expires_at > self.clock.now());
            !idle.is_empty() || !logins.is_empty() || Arc::strong_count(destination) > 1
        });
        let slots = Semaphore::new(self.connections_max);
        let (idle, logins, trimmer) = Default::default();
        let destination = Arc::new(Destination { slots, idle, logins, trimmer });
        destinations.insert(address.to_owned(), destination.clone());
        destination
    }
}

impl Destination {
    /// Returns how many connections are idle now.
    fn put_idle(&self, connection: PeerConnection) -> usize {
        let mut idle = lock(&self.idle);
        idle.push(connection);
        idle.len()
    }

    fn take_login(&self, now: Instant) -> Option<UnfinishedLogin> {
        let mut logins = lock(&self.logins);
        std::iter::from_fn(|| logins.pop()).find(|login| login.expires_at > now)
    }

    fn take_idle(&self, clock: &Clock) -> Option<PeerConnection> {
        let mut idle = lock(&self.idle);
        std::iter::from_fn(|| idle.pop())
            .filter(|connection| connection.retires_at.is_none_or(|time| clock.now() < time))
            .find_map(|mut connection| connection.is_open().then_some(connection))
    }
}

impl PeerConnection {
    pub fn new(stream: Stream) -> Self {
        Self { stream, retires_at: None, correlation_id: 0, first_read_bytes: FIRST_READ_BYTES }
    }

    /// An idle connection has something to read only if the peer has closed it.
    fn is_open(&mut self) -> bool {
        let mut cx = Context::from_waker(Waker::noop());
        Pin::new(&mut self.stream).poll_read(&mut cx, &mut ReadBuf::new(&mut [0])).is_pending()
    }

    pub async fn exchange<R: PeerRequest>(
        &mut self,
        request: &R,
        version: i16,
        client_id: &str,
    ) -> Result<R::Response, PeerError> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let mut frame = BytesMut::with_capacity(256);
        frame.put_u32(0); // The size is filled in below.
        write_request(request, version, self.correlation_id, client_id, &mut frame)?;
        let size = (frame.len() - 4) as u32;
        frame[..4].copy_from_slice(&size.to_be_bytes());
        self.stream.write_all(&frame).await.map_err(PeerError::Disconnected)?;
        drop(frame);
        self.stream.flush().await.map_err(PeerError::Disconnected)?;

        match read_response::<R>(self.read_frame().await?, version)? {
            (correlation_id, response) if correlation_id == self.correlation_id => Ok(response),
            _ => Err(PeerError::ForeignProtocol),
        }
    }

    /// A peer sends nothing unasked, so one read can take the size and a small response together.
    async fn read_frame(&mut self) -> Result<Bytes, PeerError> {
        let mut frame = Vec::with_capacity(self.first_read_bytes);
        let mut end = usize::MAX;
        while frame.len() < end {
            if frame.len() == frame.capacity() {
                frame.reserve_exact((end - frame.len()).min(frame.len().max(READ_STEP_BYTES)));
            }
            if self.stream.read_buf(&mut frame).await.map_err(PeerError::Disconnected)? == 0 {
                return Err(PeerError::Disconnected(io::ErrorKind::UnexpectedEof.into()));
            }
            let Some(size) = frame.first_chunk() else { continue };
            end = 4 + u32::from_be_bytes(*size) as usize;
            if end > RESPONSE_BYTES_MAX || frame.len() > end {
                return Err(PeerError::ForeignProtocol);
            }
        }
        self.first_read_bytes =
            if end > FIRST_READ_BYTES { LARGE_READ_BYTES } else { FIRST_READ_BYTES };
        Ok(Bytes::from(frame).slice(4..))
    }
}

#[cfg(test)]
#[path = "peers_tests.rs"]
mod tests;

//! The connections that this node opens to other nodes.
//!
//! A connection serves its requests in order, so one that waits, such as a parked Fetch, would hold
//! up all behind it. Each request in flight therefore has a connection to itself.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::io::AsyncReadExt;
use tokio::sync::Semaphore;

use super::peer_connection::{
    PeerConnection, PeerError, RequestWriter, Succession, request_writer,
};
use super::{PeerConnector, PeerPurpose};
use ottla_base::common::lock;
use ottla_base::env::{AbortOnDropHandle, Clock, Instant, spawn_from_library};
use ottla_protocol::peer::PeerRequest;

/// How long the connections of a burst stay open. They occupy the other node's reserve.
const SURPLUS_LIFETIME: Duration = Duration::from_secs(10);
/// A request with this much time left is sent, however long its dial took.
pub const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// The connections of one purpose, such as heartbeats or forwarded requests, to any number of
/// nodes. Purposes have separate pools so that a busy one cannot delay another.
pub struct PeerPool {
    connector: PeerConnector,
    clock: Clock,
    client_id: &'static str,
    connections_max: usize,
    destinations: Mutex<BTreeMap<String, Arc<Destination>>>,
}

/// A request that the peer may hold back, or answer more than once.
pub struct LongPoll<'a, R> {
    pub request: &'a R,
    pub version: i16,
    pub succession: Succession,
    /// It fails only after this long without a byte.
    pub silence_max: Duration,
}

struct Destination {
    /// One permit for each request in flight.
    slots: Semaphore,
    idle: Mutex<Vec<PeerConnection>>,
    /// The dials whose requests have given up. If each request began anew, those with a short
    /// deadline, such as the quorum's, could never get a connection over a slow network.
    dials: Mutex<Vec<Dial>>,
    /// The task that closes all idle connections but one.
    trimmer: Mutex<Option<AbortOnDropHandle<()>>>,
}

/// A connection that is being opened.
struct Dial {
    task: AbortOnDropHandle<Result<PeerConnection, PeerError>>,
    started_at: Instant,
}

/// Leaves its dial to the destination's next request if it is dropped early.
struct DialGuard<'a> {
    dial: Option<Dial>,
    destination: &'a Destination,
}

impl Drop for DialGuard<'_> {
    fn drop(&mut self) {
        lock(&self.destination.dials).extend(self.dial.take());
    }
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
        let write = request_writer(request, version, self.client_id);
        let frame = self.exchange_frames(address, &write, deadline).await?;
        PeerConnection::decode::<R>(frame, version)
    }

    fn exchange_frames<'a>(
        &'a self,
        address: &'a str,
        write: &'a RequestWriter<'a>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Bytes, PeerError>> {
        Box::pin(async move {
            let destination = self.destination(address);
            let mut is_sent = false;
            let exchange = async {
                // The semaphore is never closed.
                let _slot = destination.slots.acquire().await;
                let mut connection = self.take_connection(address, &destination, deadline).await?;
                is_sent = true;
                let response = connection.exchange_frames(write).await;
                let response = response.map_err(|error| self.connector.explain(address, error))?;
                self.put_idle(&destination, connection);
                Ok(response)
            };
            let result = self.within(deadline, exchange).await;
            if is_sent && result.is_err() {
                // A host that has vanished closes nothing, so each idle connection would cost a timeout.
                lock(&destination.idle).clear();
            }
            result
        })
    }

    /// Like [`Self::call`], in a pool with one caller. Returns the first response, or none if
    /// `interruption` comes before it. A poll that continues others gets all that have arrived, or
    /// none if their connection has ended.
    ///
    /// # Errors
    /// The same as [`Self::call`].
    pub async fn long_poll<R: PeerRequest>(
        &self,
        address: &str,
        LongPoll { request, version, succession, silence_max }: LongPoll<'_, R>,
        interruption: impl Future<Output = ()>,
    ) -> Result<Vec<R::Response>, PeerError> {
        let destination = self.destination(address);
        let explain = |error| self.connector.explain(address, error);
        let mut deadline = self.clock.deadline_in(silence_max);
        let connection = match succession {
            Succession::Replaces => {
                let taking = self.take_connection(address, &destination, deadline);
                Some(self.within(deadline, taking).await?)
            }
            Succession::Continues => {
                destination.take_idle(&self.clock).filter(PeerConnection::has_open_request)
            }
        };
        let Some(mut connection) = connection else { return Ok(Vec::new()) };
        let write = request_writer(request, version, self.client_id);
        self.within(deadline, connection.send(&write, succession)).await.map_err(explain)?;
        let mut interruption = std::pin::pin!(interruption);
        let mut responses = Vec::new();
        loop {
            if let Some(frame) = connection.take_response().map_err(explain)? {
                responses.push(PeerConnection::decode::<R>(frame, version)?);
                match succession {
                    Succession::Replaces => break,
                    Succession::Continues => continue,
                }
            }
            let may_interrupt = !connection.is_within_frame();
            tokio::select! {
                biased;
                read = self.within(deadline, connection.read_some()) => read.map_err(explain)?,
                () = std::future::ready(()), if !responses.is_empty() => break,
                () = &mut interruption, if may_interrupt => break,
            };
            deadline = self.clock.deadline_in(silence_max);
        }
        self.put_idle(&destination, connection);
        Ok(responses)
    }

    async fn within<T>(
        &self,
        deadline: Instant,
        work: impl Future<Output = Result<T, PeerError>>,
    ) -> Result<T, PeerError> {
        self.clock.timeout_at(deadline, work).await.unwrap_or(Err(PeerError::TimedOut))
    }

    async fn take_connection(
        &self,
        address: &str,
        destination: &Arc<Destination>,
        deadline: Instant,
    ) -> Result<PeerConnection, PeerError> {
        match destination.take_idle(&self.clock) {
            Some(connection) => Ok(connection),
            None => self.dial(address, destination, deadline).await,
        }
    }

    /// Waits for the oldest dial that has no request, or for a new one.
    fn dial<'a>(
        &'a self,
        address: &'a str,
        destination: &'a Arc<Destination>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<PeerConnection, PeerError>> {
        Box::pin(async move {
            let dial = destination.take_dial().unwrap_or_else(|| {
                // A socket belongs to the runtime that opens it, which must be the caller's.
                let task = spawn_from_library(self.connector.connect(address, self.client_id));
                Dial { task: AbortOnDropHandle::new(task), started_at: self.clock.now() }
            });
            let started_at = dial.started_at;
            let mut guard = DialGuard { dial: None, destination };
            let outcome = (&mut guard.dial.insert(dial).task).await;
            guard.dial = None;
            let connection =
                outcome.map_err(|error| PeerError::Connect(io::Error::other(error)))??;
            // A request that times out costs its connection. The dial took at least a round trip.
            let now = self.clock.now();
            if deadline - now < (now - started_at).min(ROUND_TRIP_MAX) {
                self.put_idle(destination, connection);
                return Err(PeerError::TimedOut);
            }
            Ok(connection)
        })
    }

    fn put_idle(&self, destination: &Arc<Destination>, connection: PeerConnection) {
        if destination.put_idle(connection) > 1 {
            self.schedule_trim(destination);
        }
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
        let mut connection = self.connector.connect(address, self.client_id).await?;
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
            let is_dialing = destination.collect_dials();
            let mut idle = lock(&destination.idle);
            idle.retain_mut(PeerConnection::is_open);
            !idle.is_empty() || is_dialing || Arc::strong_count(destination) > 1
        });
        let slots = Semaphore::new(self.connections_max);
        let (idle, dials, trimmer) = Default::default();
        let destination = Arc::new(Destination { slots, idle, dials, trimmer });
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

    /// Makes idle connections of the finished dials. Returns whether any dial goes on.
    fn collect_dials(&self) -> bool {
        let mut dials = lock(&self.dials);
        for dial in dials.extract_if(.., |dial| dial.task.is_finished()) {
            // An old failure says nothing about the present.
            if let Some(Ok(Ok(connection))) = tokio::task::unconstrained(dial.task).now_or_never() {
                self.put_idle(connection);
            }
        }
        !dials.is_empty()
    }

    fn take_dial(&self) -> Option<Dial> {
        let mut dials = lock(&self.dials);
        let oldest = (0..dials.len()).min_by_key(|index| dials[*index].started_at)?;
        Some(dials.swap_remove(oldest))
    }

    fn take_idle(&self, clock: &Clock) -> Option<PeerConnection> {
        self.collect_dials();
        let mut idle = lock(&self.idle);
        std::iter::from_fn(|| idle.pop())
            .filter(|connection| connection.retires_at.is_none_or(|time| clock.now() < time))
            .filter(|connection| connection.route.is_current())
            .find_map(|mut connection| connection.is_open().then_some(connection))
    }
}

#[cfg(test)]
#[path = "peers_tests.rs"]
mod tests;

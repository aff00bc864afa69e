//! Limits the number of HTTP connections. They use file descriptors that are reserved for the node
//! itself, and monitoring systems often leave connections open.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::Future;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

use ottla_base::common::lock;
use ottla_base::env::{Clock, Instant, Stream};

/// At this limit a new connection evicts the oldest one, so that new clients are always served.
const CONNECTIONS_MAX: usize = 16;
/// A response holds its memory until it is read, so a peer that reads nothing for this long must go.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct HttpConnections {
    /// Oldest first.
    open: VecDeque<OpenConnection>,
    /// A port for programs has a limit of its own, and a connection that awaits a response yields last.
    clients_max: Option<usize>,
    grace: Duration,
    is_full: Arc<AtomicBool>,
}

struct OpenConnection {
    /// Dropping it evicts the connection.
    eviction: oneshot::Sender<Infallible>,
    state: Arc<ConnectionState>,
}

/// What decides whether a connection yields to a new one.
#[derive(Debug, Default)]
pub struct ConnectionState {
    /// `None` while it is protected.
    grace_start: Mutex<Option<Instant>>,
    /// Whether bytes were read since the last write.
    awaits_response: AtomicBool,
    is_port_full: Arc<AtomicBool>,
}

impl ConnectionState {
    /// Rules out its eviction. The caller sees to it that not all connections are protected for long.
    pub fn protect(&self) {
        *lock(&self.grace_start) = None;
    }

    pub fn restart_grace(&self, now: Instant) {
        *lock(&self.grace_start) = Some(now);
    }

    /// Whether the newest connection has found the last free place, or none.
    pub fn is_port_full(&self) -> bool {
        self.is_port_full.load(Ordering::Relaxed)
    }
}

impl HttpConnections {
    pub fn for_clients(count_max: usize) -> Self {
        Self { clients_max: Some(count_max), ..Self::default() }
    }

    /// No connection is evicted in its first `grace`. A burst above the limit waits instead.
    pub fn with_grace(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }

    /// Evicts a connection if the limit asks for it. Returns `false` if none may go yet.
    pub fn make_room(&mut self, now: Instant) -> bool {
        self.open.retain(|connection| !connection.eviction.is_closed());
        let count_max = self.clients_max.unwrap_or(CONNECTIONS_MAX);
        self.is_full.store(self.open.len() + 1 >= count_max, Ordering::Relaxed);
        if self.open.len() < count_max {
            return true;
        }
        let is_spared = |it: &OpenConnection| {
            self.clients_max.is_some() && it.state.awaits_response.load(Ordering::Relaxed)
        };
        let may_go = |it: &OpenConnection| {
            lock(&it.state.grace_start).is_some_and(|start| now >= start + self.grace)
        };
        let candidates = self.open.iter().enumerate().filter(|(_, it)| may_go(it));
        let victim = candidates.min_by_key(|(_, it)| is_spared(it)).map(|(at, _)| at);
        victim.and_then(|at| self.open.remove(at)).is_some()
    }

    pub fn register(&mut self, stream: Stream, clock: &Clock) -> HttpConnection {
        let (sender, eviction) = oneshot::channel();
        let state =
            Arc::new(ConnectionState { is_port_full: self.is_full.clone(), ..Default::default() });
        state.restart_grace(clock.now());
        self.open.push_back(OpenConnection { eviction: sender, state: state.clone() });
        HttpConnection {
            stream,
            eviction: Some(eviction),
            state,
            clock: clock.clone(),
            write_timeout: None,
        }
    }
}

/// A connection whose reads and writes fail once it is evicted.
pub struct HttpConnection {
    stream: Stream,
    /// Completes on eviction, and is `None` afterwards.
    eviction: Option<oneshot::Receiver<Infallible>>,
    pub state: Arc<ConnectionState>,
    clock: Clock,
    /// It runs while a write is blocked.
    write_timeout: Option<BoxFuture<'static, ()>>,
}

impl HttpConnection {
    /// Returns the stream and arranges for the task to be woken on eviction.
    ///
    /// # Errors
    /// `ConnectionAborted` if the connection has been evicted.
    fn stream_unless_evicted(&mut self, cx: &mut Context<'_>) -> io::Result<&mut Stream> {
        if let Some(eviction) = &mut self.eviction
            && Pin::new(eviction).poll(cx).is_ready()
        {
            self.eviction = None;
        }
        match self.eviction {
            Some(_) => Ok(&mut self.stream),
            None => Err(io::ErrorKind::ConnectionAborted.into()),
        }
    }
}

impl AsyncRead for HttpConnection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let result = Pin::new(this.stream_unless_evicted(cx)?).poll_read(cx, buf);
        this.state.awaits_response.fetch_or(result.is_ready(), Ordering::Relaxed);
        result
    }
}

impl AsyncWrite for HttpConnection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.state.awaits_response.store(false, Ordering::Relaxed);
        let mut result = Pin::new(this.stream_unless_evicted(cx)?).poll_write_vectored(cx, slices);
        if result.is_pending() {
            let clock = this.clock.clone();
            let timeout = this
                .write_timeout
                .get_or_insert_with(|| Box::pin(async move { clock.sleep(WRITE_TIMEOUT).await }));
            result = timeout.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()));
        }
        if result.is_ready() {
            this.write_timeout = None;
        }
        result
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.get_mut().stream_unless_evicted(cx)?).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[test]
    fn a_new_connection_is_not_evicted_within_its_grace() {
        let (start, grace) = (Instant::default(), Duration::from_secs(2));
        let mut connections = HttpConnections::for_clients(1).with_grace(grace);
        let _open = connections.register(Stream::pair(100).0, &Clock::stopped());
        assert_eq!([grace / 2, grace].map(|age| connections.make_room(start + age)), [false, true]);
    }

    #[test]
    fn a_protected_connection_stays_and_then_has_its_grace_again() {
        let at = |seconds| Instant::default() + Duration::from_secs(seconds);
        let mut connections = HttpConnections::for_clients(1).with_grace(Duration::from_secs(2));
        let open = connections.register(Stream::pair(100).0, &Clock::stopped());
        open.state.protect();
        assert!(!connections.make_room(at(60)));
        assert!(open.state.is_port_full());
        open.state.restart_grace(at(60));
        assert_eq!([61, 62].map(|seconds| connections.make_room(at(seconds))), [false, true]);
    }

    #[tokio::test]
    async fn oldest_connection_is_evicted_at_the_limit() {
        let mut connections = HttpConnections::default();
        let mut connect = || {
            let (client, server) = Stream::pair(100);
            assert!(connections.make_room(Instant::default()));
            (client, connections.register(server, &Clock::stopped()))
        };
        let mut open: Vec<_> = (0..CONNECTIONS_MAX).map(|_| connect()).collect();
        // A closed connection frees its slot, so the next one evicts nothing.
        open.remove(3);
        let (_client, mut newest) = connect();
        let (client, oldest) = &mut open[0];
        client.write_all(b"?").await.expect("open");
        assert_eq!(oldest.read_u8().await.expect("not evicted"), b'?');
        let mut pending_read = std::pin::pin!(oldest.read_u8());
        let mut context = Context::from_waker(std::task::Waker::noop());
        assert!(pending_read.as_mut().poll(&mut context).is_pending());
        let _last = connect();
        assert_eq!(
            pending_read.await.expect_err("evicted").kind(),
            io::ErrorKind::ConnectionAborted
        );
        assert!(open[0].1.write_all(b"!").await.is_err());
        newest.write_all(b"!").await.expect("not evicted");
    }

    #[tokio::test]
    async fn a_clients_connection_that_awaits_its_response_outlasts_idle_ones() {
        let mut connections = HttpConnections::for_clients(20);
        let mut connect = || {
            let (client, server) = Stream::pair(100);
            assert!(connections.make_room(Instant::default()));
            (client, connections.register(server, &Clock::stopped()))
        };
        let (mut waiting, mut answered) = (connect(), connect());
        for (client, server) in [&mut waiting, &mut answered] {
            client.write_all(b"?").await.expect("open");
            server.read_u8().await.expect("open");
        }
        answered.1.write_all(b"!").await.expect("open");
        let _idle: Vec<_> = (0..40).map(|_| connect()).collect();
        assert!(answered.1.write_all(b"!").await.is_err());
        waiting.1.write_all(b"!").await.expect("not evicted");
    }
}

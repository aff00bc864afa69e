//! Limits the number of HTTP connections. They use file descriptors that are reserved for the node
//! itself, and monitoring systems often leave connections open.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

use ottla_base::env::Stream;

/// At this limit a new connection evicts the oldest one, so that new clients are always served.
const CONNECTIONS_MAX: usize = 16;
/// Parallel tests each have a call that waits for the journal.
const TEST_CONNECTIONS_MAX: usize = 256;

#[derive(Default)]
pub struct HttpConnections {
    /// Oldest first.
    open: VecDeque<OpenConnection>,
    /// With `--test` the limit is higher, and a connection that awaits a response yields last.
    is_test: bool,
}

struct OpenConnection {
    /// Dropping it evicts the connection.
    eviction: oneshot::Sender<Infallible>,
    awaits_response: Arc<AtomicBool>,
}

impl HttpConnections {
    pub fn new(is_test: bool) -> Self {
        Self { is_test, ..Self::default() }
    }

    pub fn register(&mut self, stream: Stream) -> HttpConnection {
        self.open.retain(|connection| !connection.eviction.is_closed());
        if self.open.len() >= if self.is_test { TEST_CONNECTIONS_MAX } else { CONNECTIONS_MAX } {
            let may_yield =
                |it: &OpenConnection| !(self.is_test && it.awaits_response.load(Ordering::Relaxed));
            self.open.remove(self.open.iter().position(may_yield).unwrap_or(0));
        }
        let (sender, eviction) = oneshot::channel();
        let awaits_response = Arc::<AtomicBool>::default();
        self.open.push_back(OpenConnection {
            eviction: sender,
            awaits_response: awaits_response.clone(),
        });
        HttpConnection { stream, eviction: Some(eviction), awaits_response }
    }
}

/// A connection whose reads and writes fail once it is evicted.
pub struct HttpConnection {
    stream: Stream,
    /// Completes on eviction, and is `None` afterwards.
    eviction: Option<oneshot::Receiver<Infallible>>,
    /// Whether bytes were read since the last write.
    awaits_response: Arc<AtomicBool>,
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
        this.awaits_response.fetch_or(result.is_ready(), Ordering::Relaxed);
        result
    }
}

impl AsyncWrite for HttpConnection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.awaits_response.store(false, Ordering::Relaxed);
        Pin::new(self.get_mut().stream_unless_evicted(cx)?).poll_write(cx, buf)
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

    #[tokio::test]
    async fn oldest_connection_is_evicted_at_the_limit() {
        let mut connections = HttpConnections::default();
        let mut connect = || {
            let (client, server) = Stream::pair(100);
            (client, connections.register(server))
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
    async fn under_test_a_connection_that_awaits_its_response_outlasts_idle_ones() {
        let mut connections = HttpConnections::new(true);
        let mut connect = || {
            let (client, server) = Stream::pair(100);
            (client, connections.register(server))
        };
        let (mut waiting, mut answered) = (connect(), connect());
        for (client, server) in [&mut waiting, &mut answered] {
            client.write_all(b"?").await.expect("open");
            server.read_u8().await.expect("open");
        }
        answered.1.write_all(b"!").await.expect("open");
        let _idle: Vec<_> = (0..2 * TEST_CONNECTIONS_MAX).map(|_| connect()).collect();
        assert!(answered.1.write_all(b"!").await.is_err());
        waiting.1.write_all(b"!").await.expect("not evicted");
    }
}

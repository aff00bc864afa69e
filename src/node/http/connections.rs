//! Limits the number of HTTP connections. They use file descriptors that are reserved for the node
//! itself, and monitoring systems often leave connections open.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

use ottla_base::env::Stream;

/// At this limit a new connection evicts the oldest one, so that new clients are always served.
const CONNECTIONS_MAX: usize = 16;

/// The open connections, oldest first. Dropping a sender evicts its connection.
#[derive(Default)]
pub struct HttpConnections(VecDeque<oneshot::Sender<Infallible>>);

impl HttpConnections {
    pub fn register(&mut self, stream: Stream) -> HttpConnection {
        self.0.retain(|connection| !connection.is_closed());
        while self.0.len() >= CONNECTIONS_MAX {
            self.0.pop_front();
        }
        let (sender, eviction) = oneshot::channel();
        self.0.push_back(sender);
        HttpConnection { stream, eviction: Some(eviction) }
    }
}

/// A connection whose reads and writes fail once it is evicted.
pub struct HttpConnection {
    stream: Stream,
    /// Completes on eviction, and is `None` afterwards.
    eviction: Option<oneshot::Receiver<Infallible>>,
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
        Pin::new(self.get_mut().stream_unless_evicted(cx)?).poll_read(cx, buf)
    }
}

impl AsyncWrite for HttpConnection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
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
}

//! How many HTTP connections there may be. They come out of the file descriptors that are kept for the
//! node itself, and those who watch it often leave their connections open.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

use crate::env::Stream;

/// Above this the oldest connection is closed for a new one, so that whoever asks is answered.
const CONNECTIONS_MAX: usize = 16;

/// The connections that are open, the oldest first.
#[derive(Default)]
pub struct HttpConnections(VecDeque<oneshot::Sender<Infallible>>);

impl HttpConnections {
    pub fn register(&mut self, stream: Stream) -> HttpConnection {
        self.0.retain(|guest| !guest.is_closed());
        while self.0.len() >= CONNECTIONS_MAX {
            self.0.pop_front();
        }
        let (stays, told) = oneshot::channel();
        self.0.push_back(stays);
        HttpConnection { stream, eviction: Some(told) }
    }
}

/// One connection; it ends when its place is needed.
pub struct HttpConnection {
    stream: Stream,
    /// Closed when it has to go; `None`: it was told.
    eviction: Option<oneshot::Receiver<Infallible>>,
}

impl HttpConnection {
    /// # Errors
    /// `ConnectionAborted` when the place is needed.
    fn stream_unless_evicted(&mut self, cx: &mut Context<'_>) -> io::Result<&mut Stream> {
        if let Some(told) = &mut self.eviction
            && Pin::new(told).poll(cx).is_ready()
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
        let mut guests = HttpConnections::default();
        let mut connect = || {
            let (near, far) = Stream::pair(100);
            (near, guests.register(far))
        };
        let mut open: Vec<_> = (0..CONNECTIONS_MAX).map(|_| connect()).collect();
        // Who has gone makes room first.
        open.remove(3);
        let (_near, mut newest) = connect();
        let (near, oldest) = &mut open[0];
        near.write_all(b"?").await.expect("open");
        assert_eq!(oldest.read_u8().await.expect("it stays"), b'?');
        let mut waits = std::pin::pin!(oldest.read_u8());
        let mut context = Context::from_waker(std::task::Waker::noop());
        assert!(waits.as_mut().poll(&mut context).is_pending());
        let _last = connect();
        assert_eq!(waits.await.expect_err("it has to go").kind(), io::ErrorKind::ConnectionAborted);
        assert!(open[0].1.write_all(b"!").await.is_err());
        newest.write_all(b"!").await.expect("it stays");
    }
}

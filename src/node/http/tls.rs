//! HTTPS. The handshake runs in the task of its connection, at the first read, so that one that
//! stalls keeps nobody from being accepted and is evicted like any other connection.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::{Accept, TlsAcceptor};

use super::connections::HttpConnection;

pub trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> ByteStream for S {}

/// Set by the handshake, if the client shows a certificate.
pub type PeerCertificates = Arc<OnceLock<Vec<CertificateDer<'static>>>>;

/// A connection with or without TLS.
pub enum HttpStream {
    Handshake(Box<Accept<HttpConnection>>, PeerCertificates),
    Open(Box<dyn ByteStream>),
    Failed,
}

impl HttpStream {
    pub fn new(connection: HttpConnection, tls: Option<Arc<rustls::ServerConfig>>) -> Self {
        let Some(tls) = tls else { return Self::Open(Box::new(connection)) };
        Self::Handshake(Box::new(TlsAcceptor::from(tls).accept(connection)), Arc::default())
    }

    /// Call this before the first read.
    pub fn peer_certificates(&self) -> PeerCertificates {
        if let Self::Handshake(_, certificates) = self {
            certificates.clone()
        } else {
            Arc::default()
        }
    }

    fn poll_open(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<&mut dyn ByteStream>> {
        if let Self::Handshake(handshake, certificates) = self {
            *self = match ready!(Pin::new(handshake).poll(cx)) {
                Ok(stream) => {
                    if let Some(chain) = stream.get_ref().1.peer_certificates() {
                        certificates.get_or_init(|| chain.to_vec());
                    }
                    Self::Open(Box::new(stream))
                }
                Err(error) => {
                    tracing::debug!(%error, "TLS handshake on the HTTP port failed");
                    Self::Failed
                }
            };
        }
        Poll::Ready(match self {
            Self::Open(stream) => Ok(&mut **stream),
            _ => Err(io::ErrorKind::ConnectionAborted.into()),
        })
    }
}

impl AsyncRead for HttpStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(ready!(self.get_mut().poll_open(cx))?).poll_read(cx, buf)
    }
}

impl AsyncWrite for HttpStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(ready!(self.get_mut().poll_open(cx))?).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(ready!(self.get_mut().poll_open(cx))?).poll_write_vectored(cx, slices)
    }

    /// Otherwise hyper copies each body into a buffer that nobody has reserved, and keeps that.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self::Open(stream) = self.get_mut() else { return Poll::Ready(Ok(())) };
        Pin::new(stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self::Open(stream) = self.get_mut() else { return Poll::Ready(Ok(())) };
        Pin::new(stream).poll_shutdown(cx)
    }
}

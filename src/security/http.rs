//! One HTTP request on a connection of its own, to an identity provider, a registry or a node.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{CONTENT_LENGTH, HOST, TRANSFER_ENCODING, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{HeaderMap, Request, Response, Uri};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use url::Url;

use crate::tls::server_name;
use ottla_base::env::Dialer;

/// Some firewalls refuse a request without a product's name.
const PRODUCT: &str = concat!("Ottla/", env!("CARGO_PKG_VERSION"));

pub(crate) type HttpRequest = Request<Full<Bytes>>;
pub type CallError = Box<dyn Error + Send + Sync>;
type CallResult = Result<Response<Vec<u8>>, CallError>;

#[derive(Clone, PartialEq, Eq)]
pub struct HttpUrl {
    pub is_https: bool,
    /// In lower case. An IPv6 address has its brackets.
    host: String,
    port: u16,
    pub path_and_query: String,
}

impl HttpUrl {
    pub fn parse(text: &str) -> Option<Self> {
        let uri: Uri = text.parse().ok()?;
        let authority = uri.authority().filter(|it| !it.as_str().contains('@'))?;
        let is_https = match uri.scheme_str()? {
            "http" => false,
            "https" => true,
            _ => return None,
        };
        // `Uri` takes a malformed port for none.
        let port = match authority.as_str().strip_prefix(authority.host())? {
            "" | ":" => default_port(is_https),
            _ => uri.port_u16()?,
        };
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        Some(Self {
            is_https,
            host: authority.host().to_ascii_lowercase(),
            port,
            path_and_query: format!("{}{query}", uri.path()),
        })
    }

    /// The `path` at `host:port`, without TLS. Unlike a URL, an address has no default port.
    pub fn at_address(address: &str, path: &str) -> Result<Self, CallError> {
        let (host, port) = address.rsplit_once(':').ok_or("the address is not HOST:PORT")?;
        Ok(Self {
            is_https: false,
            host: host.to_ascii_lowercase(),
            port: port.parse().map_err(|_| "a port is a number from 0 to 65535")?,
            path_and_query: path.to_owned(),
        })
    }

    /// Resolves the `Location` of a redirect from this URL.
    pub(crate) fn join(&self, location: &str) -> Option<Self> {
        let scheme = if self.is_https { "https" } else { "http" };
        let base = format!("{scheme}://{}{}", self.address(), self.path_and_query);
        let base = Url::parse(&base).ok()?;
        let target = base.join(location).ok()?;
        let mut url = Self::parse(target.as_str())?;
        // `Url` respells IP addresses, which would make this server look like another.
        if target.host() == base.host() {
            url.host.clone_from(&self.host);
        }
        Some(url)
    }

    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    pub fn request(&self) -> Builder {
        let has_default_port = self.port == default_port(self.is_https);
        Request::get(&self.path_and_query)
            .header(HOST, if has_default_port { self.host.clone() } else { self.address() })
            .header(USER_AGENT, PRODUCT)
    }

    /// `bytes_max` bounds the answer's body. The caller bounds the time.
    ///
    /// The future is boxed, so that hyper's client is compiled once, and not in each caller's crate.
    pub fn send<'a>(
        &'a self,
        request: HttpRequest,
        tls: Option<&'a Arc<ClientConfig>>,
        bytes_max: usize,
        dialer: &'a Dialer,
    ) -> Pin<Box<dyn Future<Output = CallResult> + Send + 'a>> {
        Box::pin(async move {
            let stream = dialer.connect(&self.address()).await?;
            let Some(config) = tls else { return send(stream, request, bytes_max).await };
            let name = server_name(self.host.trim_matches(['[', ']']))?;
            let stream = TlsConnector::from(config.clone()).connect(name, stream).await?;
            send(stream, request, bytes_max).await
        })
    }
}

fn default_port(is_https: bool) -> u16 {
    if is_https { 443 } else { 80 }
}

async fn send(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: HttpRequest,
    bytes_max: usize,
) -> CallResult {
    // Some gateways know the headers only as Java spells them.
    let mut builder = hyper::client::conn::http1::Builder::new();
    let (mut sender, connection) =
        builder.title_case_headers(true).handshake(TokioIo::new(stream)).await?;
    let response = async {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let (mut body, mut bytes) = (Limited::new(body, bytes_max), Vec::new());
        while let Some(frame) = body.frame().await {
            match frame {
                Ok(frame) => bytes.extend_from_slice(&frame.into_data().unwrap_or_default()),
                Err(error) if is_missing_tls_close(&head.headers, &*error) => break,
                Err(error) if head.status.is_success() => return Err(error),
                // The status of a refusal says more than the fault in its body.
                Err(_) => break,
            }
        }
        Ok(Response::from_parts(head, bytes))
    };
    // The connection moves the bytes only while it is polled. Its errors reach the response.
    let connection = async {
        drop(connection.await);
        std::future::pending().await
    };
    tokio::select! {
        biased;
        response = response => response,
        never = connection => never,
    }
}

/// Many servers end a body that has no stated length by closing the socket, but not TLS. Where a
/// length or chunks were announced, the same error means that the body is incomplete.
fn is_missing_tls_close(headers: &HeaderMap, error: &(dyn Error + 'static)) -> bool {
    let has_length =
        headers.contains_key(CONTENT_LENGTH) || headers.contains_key(TRANSFER_ENCODING);
    let cause = error.source().and_then(|it| it.downcast_ref::<io::Error>());
    !has_length && cause.is_some_and(|it| it.kind() == io::ErrorKind::UnexpectedEof)
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::{ConnectionReset, UnexpectedEof};
    use std::task::{Context, Poll};

    use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadBuf};

    use super::*;

    /// The end of a stream. rustls reports one without a close as `UnexpectedEof`.
    struct ReadFailure(io::ErrorKind);

    impl AsyncRead for ReadFailure {
        fn poll_read(
            self: Pin<&mut Self>,
            _: &mut Context,
            _: &mut ReadBuf,
        ) -> Poll<io::Result<()>> {
            Poll::Ready(Err(self.0.into()))
        }
    }

    #[tokio::test]
    async fn a_body_may_lack_the_close_of_tls_and_nothing_else() {
        #[rustfmt::skip]
        let table = [
            ("\r\n<a/>",                                     UnexpectedEof,   Some("<a/>")),
            ("Content-Length: 2\r\n\r\n{}",                  UnexpectedEof,   Some("{}")),
            ("Content-Length: 3\r\n\r\n12",                  UnexpectedEof,   None),
            ("Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n", UnexpectedEof,  None),
            ("\r\n{}",                                       ConnectionReset, None),
            ("\r\n[\"over the limit\"]",                     UnexpectedEof,   None),
        ];
        for (rest, end, expected) in table {
            let (client, mut server) = tokio::io::duplex(1000);
            let (reader, writer) = tokio::io::split(client);
            let stream = tokio::io::join(reader.chain(ReadFailure(end)), writer);
            let serve = async {
                server.read_u8().await.unwrap();
                server.write_all(format!("HTTP/1.1 200 OK\r\n{rest}").as_bytes()).await.unwrap();
                server.shutdown().await.unwrap();
            };
            let (response, ()) = tokio::join!(send(stream, HttpRequest::default(), 10), serve);
            let body = response.ok().map(Response::into_body);
            assert_eq!(body.as_deref(), expected.map(str::as_bytes), "{rest:?}");
        }
    }

    #[test]
    fn a_location_is_resolved_as_in_a_browser_and_the_host_keeps_its_spelling() {
        let base = HttpUrl::parse("http://[0:0::1]:8080/a/b/keys?x").unwrap();
        for (location, expected) in [
            ("../certs", "[0:0::1]:8080/a/certs"),
            ("/new keys#first", "[0:0::1]:8080/new%20keys"),
            ("/\\other/keys", "other:80/keys"),
        ] {
            let target = base.join(location).unwrap();
            assert_eq!(target.address() + &target.path_and_query, expected);
        }
    }
}

//! The HTTP proxy on the way to a store: its address, its login, and its tunnels.

use std::io;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::StatusCode;
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use url::{Position, Url};

use super::answer::Answer;
use super::transport::Cause;
use ottla_base::common::Secret;
use ottla_base::env::{Dialer, Stream};
use ottla_security::http::HttpUrl;

const HEAD_BYTES_MAX: u64 = 16 << 10;

pub(super) struct Proxy {
    /// `HOST:PORT`.
    address: String,
    /// The value of the header `Proxy-Authorization`.
    pub authorization: Option<Secret>,
}

impl Proxy {
    /// Takes `[http://][USER:PASSWORD@]HOST[:PORT]`.
    pub fn parse(text: &str) -> Option<Self> {
        let url = match text.contains("://") {
            true => Url::parse(text).ok()?,
            false => Url::parse(&format!("http://{text}")).ok()?,
        };
        // A raw `/`, `?` or `#` in a password would make its beginning a part of the address.
        if url.scheme() != "http" || &url[Position::BeforePath..] != "/" {
            return None;
        }
        let server = HttpUrl::parse(&format!("http://{}", &url[Position::BeforeHost..]))?;
        let login = format!("{}:{}", url.username(), url.password().unwrap_or_default());
        let login: Vec<u8> = percent_decode_str(&login).collect();
        let authorization = Secret::new(format!("Basic {}", BASE64_STANDARD.encode(&login)));
        let has_login = login != b":";
        Some(Self { address: server.address(), authorization: has_login.then_some(authorization) })
    }

    /// Returns a stream to the server of an `https` URL, and otherwise one to the proxy itself,
    /// since proxies allow no tunnels to ports without TLS.
    pub async fn connect(&self, dialer: &Dialer, url: &HttpUrl) -> Result<Stream, Cause> {
        let failure = |error| Cause::Proxy(format!("{}: {error}", self.address));
        let mut stream = dialer.connect(&self.address).await.map_err(failure)?;
        if url.is_https {
            let head = self.request_tunnel(&mut stream, &url.address()).await.map_err(failure)?;
            let (status, reason) = parse_status(&head).map_err(failure)?;
            if !status.is_success() {
                return Err(Cause::Tunnel(Answer::parse(status, reason)));
            }
        }
        Ok(stream)
    }

    /// Returns the head of the proxy's answer.
    async fn request_tunnel(&self, stream: &mut Stream, target: &str) -> io::Result<String> {
        let mut request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n");
        if let Some(authorization) = &self.authorization {
            request.push_str(&format!("Proxy-Authorization: {}\r\n", authorization.expose()));
        }
        request.push_str("\r\n");
        stream.write_all(request.as_bytes()).await?;
        // The buffer takes nothing from the tunnel, because in TLS the client speaks first.
        let mut reader = BufReader::new(stream.take(HEAD_BYTES_MAX));
        let mut head = Vec::new();
        while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
            if reader.read_until(b'\n', &mut head).await? == 0 {
                return Err(io::Error::other("it gives no whole answer to CONNECT"));
            }
        }
        Ok(String::from_utf8_lossy(&head).into_owned())
    }
}

/// Returns the status in the first line of `head`, and the words after it.
fn parse_status(head: &str) -> io::Result<(StatusCode, &str)> {
    let mut fields = head.lines().next().unwrap_or_default().splitn(3, ' ').skip(1);
    let status = fields.next().and_then(|it| it.parse().ok());
    let status = status.ok_or_else(|| io::Error::other("it speaks no HTTP"))?;
    Ok((status, fields.next().unwrap_or_default()))
}

//! HTTP for the library of the clouds' stores, on `env`, with connections that are used again.

use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::stream;
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Body, Frame, Incoming};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::header::{CONTENT_LENGTH, PROXY_AUTHORIZATION};
use hyper::http::request;
use hyper::{Method, Response, StatusCode};
use hyper_util::rt::TokioIo;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use rustls::ClientConfig;
use tokio::io::BufReader;
use tokio::sync::Notify;
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;

use super::answer::Answer;
use super::proxy::Proxy;
use super::retry;
use ottla_base::common::lock;
use ottla_base::env::{AbortOnDropHandle, Dialer, Env, Instant};
use ottla_security::http::HttpUrl;
use ottla_security::tls::server_name;

/// An upload shows its progress by its frames, so none should be larger.
pub(super) const FRAME_BYTES: usize = 128 << 10;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(20);
/// The end of an upload leaves the sockets' buffers unseen, so it gets the time for this rate.
const DRAIN_BYTES_PER_SECOND: u64 = 256 << 10;
/// Servers close idle connections from five seconds on, and a put that meets this is not repeated.
const IDLE_TIME_MAX: Duration = Duration::from_secs(4);
const IDLE_CONNECTIONS_MAX: usize = 16;
const ERROR_BYTES_MAX: usize = 16 << 10;
/// R2 and Google allow one change of a key per second, and answer 429 to the next.
const THROTTLE_PAUSES: [Duration; 3] = [Duration::from_millis(1_100); 3];

/// The library hides the status and body in its own errors, but passes this on as their source.
#[derive(Debug, thiserror::Error)]
#[error("{url}: {cause}")]
pub(super) struct Failure {
    /// Without the query, which may hold a token.
    pub url: String,
    pub cause: Cause,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Cause {
    #[error("it answers {0}")]
    Answer(Answer),
    #[error("the proxy answers {0}")]
    Tunnel(Answer),
    #[error("ottla.remote.proxy fails at {0}")]
    Proxy(String),
    #[error("it does not answer in time")]
    Timeout,
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("it gives no whole HTTP answer ({0})")]
    Http(#[from] hyper::Error),
}

impl Cause {
    /// Such a request had no effect, so even a conditional put may be repeated.
    fn is_throttling(&self) -> bool {
        matches!(self, Self::Answer(answer) if answer.status == StatusCode::TOO_MANY_REQUESTS)
    }

    fn at(self, url: &str) -> HttpError {
        let url = url.split('?').next().unwrap_or_default().to_owned();
        HttpError::new(HttpErrorKind::Unknown, Failure { url, cause: self })
    }
}

#[derive(Clone)]
pub(super) struct Transport {
    dialer: Dialer,
    tls: Arc<ClientConfig>,
    proxy: Option<Arc<Proxy>>,
    idle: Arc<Mutex<Vec<(Instant, Connection)>>>,
}

struct Connection {
    sender: SendRequest<BoxBody<Bytes, HttpError>>,
    _task: AbortOnDropHandle<hyper::Result<()>>,
}

/// A response's body, at whose end the connection is free again.
struct Download {
    transport: Transport,
    connection: Option<Connection>,
    body: Incoming,
}

impl Transport {
    pub fn new(tls: Arc<ClientConfig>, proxy: Option<Proxy>, env: &Env) -> Self {
        Self { dialer: Dialer::new(env), tls, proxy: proxy.map(Arc::new), idle: Arc::default() }
    }

    fn with_new_pool(&self) -> Self {
        Self { idle: Arc::default(), ..self.clone() }
    }

    async fn within<F: Future>(&self, time: Duration, work: F) -> Result<F::Output, Cause> {
        let clock = &self.dialer.env().clock;
        clock.timeout_at(clock.deadline_in(time), work).await.ok_or(Cause::Timeout)
    }

    fn take_idle(&self) -> Option<Connection> {
        let (now, mut idle) = (self.dialer.env().clock.now(), lock(&self.idle));
        idle.retain(|(since, it)| now - *since < IDLE_TIME_MAX && !it.sender.is_closed());
        idle.pop().map(|(_, connection)| connection)
    }

    async fn open(self, url: HttpUrl, host: String) -> Result<Connection, Cause> {
        let stream = match &self.proxy {
            Some(proxy) => proxy.connect(&self.dialer, &url).await?,
            None => self.dialer.connect(&url.address()).await?,
        };
        let stream = if url.is_https {
            let name = server_name(host.trim_matches(['[', ']'])).map_err(io::Error::other)?;
            // rustls would ask the socket for a few kilobytes at a time.
            let stream = BufReader::with_capacity(FRAME_BYTES, stream);
            Either::Left(TlsConnector::from(self.tls.clone()).connect(name, stream).await?)
        } else {
            Either::Right(stream)
        };
        let mut builder = Builder::new();
        builder.max_buf_size(FRAME_BYTES).writev(true);
        let (sender, connection) = builder.handshake(TokioIo::new(stream)).await?;
        let task = self.dialer.env().tasks.spawn_data(connection);
        Ok(Connection { sender, _task: AbortOnDropHandle::new(task) })
    }

    async fn send_and_check(
        &self,
        url: &str,
        request: &HttpRequest,
    ) -> Result<Response<Download>, Cause> {
        let response = self.send(url, request).await?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let body = response.into_body().read_error().await?;
        Err(Cause::Answer(Answer::parse(status, &body)))
    }

    async fn send(&self, url: &str, request: &HttpRequest) -> Result<Response<Download>, Cause> {
        let url = HttpUrl::parse(url).ok_or_else(|| io::Error::other("it is no HTTP URL"))?;
        if let Some(mut connection) = self.take_idle()
            && let Ok(Ok(())) = self.within(CONNECT_TIMEOUT, connection.sender.ready()).await
        {
            match self.exchange(connection, &url, request).await {
                // The server may have closed the connection just now.
                Err(Cause::Http(_)) if request.method() == Method::GET => {}
                result => return result,
            }
        }
        // A socket belongs to the runtime that opens it.
        let host = request.uri().host().unwrap_or_default().to_owned();
        let task = self.dialer.env().tasks.spawn_data(self.clone().open(url.clone(), host));
        let result = self.within(CONNECT_TIMEOUT, AbortOnDropHandle::new(task)).await?;
        let connection = result.map_err(io::Error::other)??;
        self.exchange(connection, &url, request).await
    }

    /// Without a tunnel, the proxy reads the request, and needs the whole URL and its login there.
    fn request_head(&self, url: &HttpUrl, request: &HttpRequest) -> request::Builder {
        let head = url.request().method(request.method().clone());
        let Some(proxy) = self.proxy.as_ref().filter(|_| !url.is_https) else { return head };
        let head = head.uri(request.uri().clone());
        match &proxy.authorization {
            Some(authorization) => head.header(PROXY_AUTHORIZATION, authorization.expose()),
            None => head,
        }
    }

    async fn exchange(
        &self,
        mut connection: Connection,
        url: &HttpUrl,
        request: &HttpRequest,
    ) -> Result<Response<Download>, Cause> {
        let progress = Arc::new(Notify::new());
        let reporter = progress.clone();
        let body = BoxBody::new(request.body().clone().map_frame(move |frame| {
            reporter.notify_one();
            frame
        }));
        let mut message = self.request_head(url, request).body(body).map_err(io::Error::other)?;
        message.headers_mut().extend(request.headers().clone());
        let size_bytes = request.body().content_length() as u64;
        if request.method() != Method::GET {
            message.headers_mut().insert(CONTENT_LENGTH, size_bytes.into());
        }
        let patience = PROGRESS_TIMEOUT + Duration::from_secs(size_bytes / DRAIN_BYTES_PER_SECOND);
        let stall = async { while self.within(patience, progress.notified()).await.is_ok() {} };
        let response = tokio::select! {
            biased;
            response = connection.sender.send_request(message) => response?,
            () = stall => return Err(Cause::Timeout),
        };
        // A refusal may interrupt an upload. That connection gets a pool which ends with the body.
        let is_reusable = size_bytes == 0 || response.status().is_success();
        let (head, body) = response.into_parts();
        let transport = if is_reusable { self.clone() } else { self.with_new_pool() };
        let mut download = Download { transport, connection: Some(connection), body };
        if download.body.is_end_stream() {
            download.release();
        }
        Ok(Response::from_parts(head, download))
    }
}

impl Download {
    async fn read(&mut self) -> Result<Option<Bytes>, Cause> {
        let frame =
            self.transport.within(PROGRESS_TIMEOUT, self.body.frame()).await?.transpose()?;
        if frame.is_none() {
            self.release();
        }
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }

    fn release(&mut self) {
        let mut idle = lock(&self.transport.idle);
        if idle.len() < IDLE_CONNECTIONS_MAX {
            idle.extend(
                self.connection.take().map(|it| (self.transport.dialer.env().clock.now(), it)),
            );
        }
    }

    async fn read_error(mut self) -> Result<String, Cause> {
        let mut text = String::new();
        while text.len() < ERROR_BYTES_MAX
            && let Some(bytes) = self.read().await?
        {
            text.push_str(&String::from_utf8_lossy(&bytes));
        }
        Ok(text)
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let url = request.uri().to_string();
        let (clock, attempt) = (&self.dialer.env().clock, || self.send_and_check(&url, &request));
        let result = retry(clock, &THROTTLE_PAUSES, Cause::is_throttling, attempt).await;
        let (head, download) = result.map_err(|cause| cause.at(&url))?.into_parts();
        let frames = stream::try_unfold((download, url), |(mut download, url)| async move {
            let bytes = download.read().await.map_err(|cause| cause.at(&url))?;
            Ok::<_, HttpError>(bytes.map(|bytes| (Frame::data(bytes), (download, url))))
        });
        Ok(Response::from_parts(head, HttpResponseBody::new(StreamBody::new(frames))))
    }
}

impl HttpConnector for Transport {
    /// The library takes a client for each server, so each gets a pool of its own.
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let mut transport = self.with_new_pool();
        // The library sets this option only for a metadata address. Through a proxy, that would
        // answer with the credentials of the proxy's machine.
        if options.get_config_value(&ClientConfigKey::AllowHttp).is_some_and(|it| it == "true") {
            transport.proxy = None;
        }
        Ok(HttpClient::new(transport))
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Transport")
    }
}

//! A URL of an identity provider that the node may fetch, and requests to it that are bounded in
//! size and time. Redirects are not followed, since their targets are not on the list.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::http::request::Builder;
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use crate::sasl::SaslConfigError;
use crate::sasl::jaas::LoginModule;
use crate::sasl::login_modules::file_url_path;
use crate::tls;
use ottla_base::common::Secret;
use ottla_base::env::Env;
use ottla_config::{BrokerConfig, SslKeys};

/// The Java property that lists the URLs which settings may name (CVE-2025-27817).
pub(super) const ALLOWED_URLS_PROPERTY: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
pub(super) const BODY_BYTES_MAX: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(10);

type HttpRequest = Request<Full<Bytes>>;

pub enum Endpoint {
    File(PathBuf),
    Http(HttpEndpoint),
}

pub struct HttpEndpoint {
    /// The host and port as the URL has them, and with the scheme's port if it has none.
    authority: String,
    address: String,
    path_and_query: String,
    tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
}

impl Endpoint {
    /// `url` is the value of the setting `key`. Nothing is opened for a URL that the `config` of a
    /// node does not allow. A tool has none, since whoever runs it also chooses its settings.
    pub fn new(
        key: &str,
        url: Option<&str>,
        module: &LoginModule,
        config: Option<&BrokerConfig>,
        env: &Env,
    ) -> Result<Self, SaslConfigError> {
        let error = |reason: String| SaslConfigError::new(key, reason);
        let url = url.filter(|url| !url.is_empty());
        let url = url.ok_or_else(|| error("the configured callback handler needs it".into()))?;
        let allowed_urls = config.map(|it| it.java_property(ALLOWED_URLS_PROPERTY).unwrap_or(""));
        if allowed_urls.is_some_and(|urls| urls.split(',').all(|allowed| allowed.trim() != url)) {
            return Err(error(format!(
                "The URL cannot be accessed due to restrictions; add it to \
                 -D{ALLOWED_URLS_PROPERTY} in KAFKA_OPTS"
            )));
        }
        match file_url_path(url) {
            Some(path) => Ok(Self::File(path.into())),
            None => HttpEndpoint::new(url, module, env).map(Self::Http).map_err(error),
        }
    }

    pub fn is_file(&self) -> bool {
        matches!(self, Self::File(_))
    }

    pub async fn get(&self, env: &Env) -> Result<Bytes, String> {
        let path = match self {
            Self::File(path) => path,
            Self::Http(http) => return http.call(Request::builder(), String::new(), env).await,
        };
        let (files, file) = (env.files.clone(), path.clone());
        let read =
            env.tasks.spawn_blocking(move || files.read_bounded(&file, BODY_BYTES_MAX as u64));
        let bytes = read.await.map_err(std::io::Error::other).and_then(|result| result);
        bytes.map(Bytes::from).map_err(|error| format!("{}: {error}", path.display()))
    }
}

impl HttpEndpoint {
    fn new(url: &str, module: &LoginModule, env: &Env) -> Result<Self, String> {
        let invalid = || "it must be an http, https or file URL without a user".to_owned();
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        let authority =
            uri.authority().filter(|it| !it.as_str().contains('@')).ok_or_else(invalid)?;
        let (default_port, tls) = match uri.scheme_str() {
            Some("http") => (80, None),
            Some("https") => {
                let config = tls::client_config(&ssl_keys(module), env);
                let name = tls::server_name(authority.host().trim_matches(['[', ']']));
                let tls = config.and_then(|config| Ok((config, name?)));
                (443, Some(tls.map_err(|error| error.to_string())?))
            }
            _ => return Err(invalid()),
        };
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Self {
            authority: authority.to_string(),
            address: format!("{}:{}", authority.host(), uri.port_u16().unwrap_or(default_port)),
            path_and_query: format!("{}{query}", uri.path()),
            tls,
        })
    }

    pub async fn post_form(
        &self,
        authorization: &Secret,
        form: &str,
        env: &Env,
    ) -> Result<Bytes, String> {
        let request = Request::post("/")
            .header(AUTHORIZATION, authorization.expose())
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        self.call(request, form.to_owned(), env).await
    }

    /// An error names the host but not the rest of the URL or the body, which may hold secrets.
    async fn call(&self, request: Builder, body: String, env: &Env) -> Result<Bytes, String> {
        let request = request.uri(&self.path_and_query).header(HOST, &self.authority);
        let request = request.header(ACCEPT, "application/json").body(Full::from(body));
        let call = async { self.connect_and_send(request?, env).await };
        match env.clock.timeout_at(env.clock.deadline_in(TIMEOUT), call).await {
            Some(result) => result.map_err(|error| format!("{}: {error}", self.address)),
            None => Err(format!("{}: no answer within {TIMEOUT:?}", self.address)),
        }
    }

    async fn connect_and_send(&self, request: HttpRequest, env: &Env) -> Result<Bytes, CallError> {
        let stream = env.net.connect_with(&env.tasks, &self.address).await?;
        let Some((config, name)) = &self.tls else { return send(stream, request).await };
        send(TlsConnector::from(config.clone()).connect(name.clone(), stream).await?, request).await
    }
}

type CallError = Box<dyn std::error::Error + Send + Sync>;

async fn send(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: HttpRequest,
) -> Result<Bytes, CallError> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let response = async {
        let response = sender.send_request(request).await?;
        if !response.status().is_success() {
            return Err(format!("the answer is {}", response.status()).into());
        }
        Ok(Limited::new(response.into_body(), BODY_BYTES_MAX).collect().await?.to_bytes())
    };
    // The connection moves the bytes only while it is polled. Its errors reach the response.
    let connection = async {
        drop(connection.await);
        std::future::pending().await
    };
    tokio::select! {
        biased;
        body = response => body,
        never = connection => never,
    }
}

/// Kafka takes the TLS settings for a provider from the options of the login module, and not from
/// the listener, whose trust store is meant for its clients.
fn ssl_keys(module: &LoginModule) -> SslKeys {
    let text = |key: &str| module.option(key).map(str::to_owned);
    let secret = |key: &str| module.option(key).map(Secret::new);
    let defaults = SslKeys::default();
    SslKeys {
        keystore_type: text("ssl.keystore.type").unwrap_or(defaults.keystore_type),
        keystore_location: text("ssl.keystore.location"),
        keystore_password: secret("ssl.keystore.password"),
        key_password: secret("ssl.key.password"),
        keystore_key: secret("ssl.keystore.key"),
        keystore_certificate_chain: secret("ssl.keystore.certificate.chain"),
        truststore_type: text("ssl.truststore.type").unwrap_or(defaults.truststore_type),
        truststore_location: text("ssl.truststore.location"),
        truststore_password: secret("ssl.truststore.password"),
        truststore_certificates: secret("ssl.truststore.certificates"),
        ..defaults
    }
}

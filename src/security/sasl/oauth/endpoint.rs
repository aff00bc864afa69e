//! A URL of an identity provider that the node may fetch, and requests to it that are bounded in
//! size and time. A redirect must stay on its server, or lead to another allowed URL.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::StatusCode;
use hyper::header::{ACCEPT, AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, LOCATION};
use rustls::ClientConfig;
use serde_json::Value;

use crate::http::{CallError, HttpRequest, HttpUrl};
use crate::sasl::SaslConfigError;
use crate::sasl::jaas::LoginModule;
use crate::sasl::login_modules::file_url_path;
use crate::tls;
use ottla_base::common::{Secret, decode_text};
use ottla_base::env::{Dialer, Env};
use ottla_config::{BrokerConfig, SslKeys};

/// The Java property that lists the URLs which settings may name (CVE-2025-27817).
pub(super) const ALLOWED_URLS_PROPERTY: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
pub(super) const BODY_BYTES_MAX: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(10);
const REDIRECTS_MAX: usize = 5;
/// Kubernetes serves only the first type. As in Kafka, the answer's own type is not looked at.
const KEY_SET_TYPES: &str = "application/jwk-set+json, application/json, */*;q=0.2";

pub enum Endpoint {
    File(PathBuf),
    Http(HttpEndpoint),
}

pub struct HttpEndpoint {
    url: HttpUrl,
    allowed_urls: Vec<HttpUrl>,
    tls: Option<Arc<ClientConfig>>,
    dialer: Arc<Dialer>,
}

/// The body of a POST, with its `Authorization` header.
#[derive(Clone, Copy)]
struct Form<'a> {
    authorization: &'a Secret,
    text: &'a str,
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
        let list = config.and_then(|it| it.java_property(ALLOWED_URLS_PROPERTY)).unwrap_or("");
        let allowed_urls = list.split(',').map(str::trim);
        if config.is_some() && allowed_urls.clone().all(|allowed| allowed != url) {
            return Err(error(format!(
                "The URL cannot be accessed due to restrictions; add it to \
                 -D{ALLOWED_URLS_PROPERTY} in KAFKA_OPTS"
            )));
        }
        if let Some(path) = file_url_path(url) {
            return Ok(Self::File(path.into()));
        }
        let invalid = || error("it must be an http, https or file URL without a user".into());
        let url = HttpUrl::parse(url).ok_or_else(invalid)?;
        let mut keys = ssl_keys(module);
        config.inspect(|config| config.apply_jvm_to_provider(&mut keys));
        let tls = url.is_https.then(|| tls::client_config(&keys, env));
        let tls = tls.transpose().map_err(|it| error(it.to_string()))?;
        let allowed_urls = allowed_urls.filter_map(HttpUrl::parse).collect();
        Ok(Self::Http(HttpEndpoint { url, allowed_urls, tls, dialer: Dialer::new(env).into() }))
    }

    pub fn is_file(&self) -> bool {
        matches!(self, Self::File(_))
    }

    pub async fn get(&self, env: &Env) -> Result<Secret, String> {
        let path = match self {
            Self::File(path) => path,
            Self::Http(http) => return http.call(None, env).await,
        };
        let (files, file) = (env.files.clone(), path.clone());
        let read =
            env.tasks.spawn_blocking(move || files.read_bounded(&file, BODY_BYTES_MAX as u64));
        let bytes = read.await.map_err(std::io::Error::other).and_then(|result| result);
        let text = bytes.map_err(CallError::from).and_then(|bytes| to_text(&bytes));
        text.map_err(|error| format!("{}: {error}", path.display()))
    }
}

fn request(url: &HttpUrl, form: Option<Form<'_>>) -> Result<HttpRequest, CallError> {
    let request = url
        .request()
        // A cache on the way would go on serving a key set without the newest key.
        .header(CACHE_CONTROL, "no-cache");
    Ok(match form {
        None => request.header(ACCEPT, KEY_SET_TYPES).body(Full::default())?,
        Some(Form { authorization, text }) => request
            .method("POST")
            .header(ACCEPT, "application/json")
            .header(AUTHORIZATION, authorization.expose())
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(Full::from(text.to_owned()))?,
    })
}

impl HttpEndpoint {
    pub async fn post_form(
        &self,
        authorization: &Secret,
        text: &str,
        env: &Env,
    ) -> Result<Secret, String> {
        self.call(Some(Form { authorization, text }), env).await
    }

    /// An error names the host but not the rest of the URL or the body, which may hold secrets.
    async fn call(&self, form: Option<Form<'_>>, env: &Env) -> Result<Secret, String> {
        let (address, call) = (self.url.address(), self.follow_redirects(form));
        match env.clock.timeout_at(env.clock.deadline_in(TIMEOUT), call).await {
            Some(result) => result.map_err(|error| format!("{address}: {error}")),
            None => Err(format!("{address}: no answer within {TIMEOUT:?}")),
        }
    }

    async fn follow_redirects(&self, mut form: Option<Form<'_>>) -> Result<Secret, CallError> {
        let mut url = self.url.clone();
        for _ in 0..=REDIRECTS_MAX {
            let response = url
                .send(request(&url, form)?, self.tls.as_ref(), BODY_BYTES_MAX, &self.dialer)
                .await?;
            match response.status().as_u16() {
                200..=299 => return to_text(response.body()),
                301..=303 => form = None,
                307 | 308 => {}
                _ => return Err(describe_refusal(response.status(), response.body()).into()),
            }
            let location = response.headers().get(LOCATION).and_then(|it| it.to_str().ok());
            let target = location.and_then(|location| url.join(location));
            url = target.ok_or("it redirects without a usable Location")?;
            self.check_redirect(&url, form.is_some())?;
        }
        Err(format!("it redirects more than {REDIRECTS_MAX} times").into())
    }

    /// Java too keeps to the scheme, but goes to any server.
    fn check_redirect(&self, target: &HttpUrl, has_secret: bool) -> Result<(), String> {
        let address = target.address();
        let remedy = if target.is_https != self.url.is_https {
            " with another scheme; configure that URL instead".to_owned()
        } else if address == self.url.address() {
            return Ok(());
        } else if has_secret {
            ", which is not to get the client's secret; configure that URL instead".to_owned()
        } else if self.allowed_urls.contains(target) {
            return Ok(());
        } else {
            format!("; add that URL to -D{ALLOWED_URLS_PROPERTY} in KAFKA_OPTS")
        };
        Err(format!("it redirects to {address}{remedy}"))
    }
}

fn to_text(bytes: &[u8]) -> Result<Secret, CallError> {
    Ok(Secret::new(decode_text(bytes)?))
}

/// Adds the error's code (RFC 6749, section 5.2). Its description may repeat the request.
fn describe_refusal(status: StatusCode, body: &[u8]) -> String {
    const CODES: [&str; 6] = [
        "invalid_request",
        "invalid_client",
        "invalid_grant",
        "unauthorized_client",
        "unsupported_grant_type",
        "invalid_scope",
    ];
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    match CODES.iter().find(|code| body["error"] == **code) {
        Some(code) => format!("the answer is {status} ({code})"),
        None => format!("the answer is {status}"),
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

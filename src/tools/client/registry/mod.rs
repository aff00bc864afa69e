//! A blocking client of a schema registry, which turns to the next URL when one fails.
//!
//! `security` reads the properties for logins and TLS. What is asked belongs in the tools.

mod security;
#[cfg(test)]
pub mod tests;

use std::sync::Arc;
use std::time::Duration;

use ottla_base::env::{Dialer, Env, Net, Tasks};
use ottla_security::http::{CallError, HttpUrl};
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

use super::ClientError;
use super::properties::ClientProperties;
use crate::{Exception, ToolError};

const PREFIX: &str = "schema.registry.";
pub const URL_KEY: &str = "schema.registry.url";
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// Escapes make a schema longer.
const ANSWER_BYTES_MAX: usize = 4 * ottla_schema::TEXT_BYTES_MAX;
const EXCEPTION: &str =
    "io.confluent.kafka.schemaregistry.client.rest.exceptions.RestClientException";

/// Each of these may also have the prefix, which those of TLS must have.
#[rustfmt::skip]
const KEYS: &[&str] = &[
    "basic.auth.credentials.source", "basic.auth.user.info", "bearer.auth.credentials.source",
    "bearer.auth.token", "http.read.timeout.ms", "max.retries", "retries.wait.ms",
    "sasl.jaas.config",
];

#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    #[error("{}", Exception::new(EXCEPTION, format!("{message}; error code: {code}")))]
    Refusal { code: u64, message: String },
    #[error("No schema registry serves the request: {0}")]
    Outage(String),
}

/// Only a missing schema is the fault of a record. After any other error, a consumer must neither
/// skip nor commit the record, which is what it does after an exception.
impl From<RegistryError> for ToolError {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::Refusal { code: code @ 40401..=40403, message } => {
                Self::exception(EXCEPTION, format!("{message}; error code: {code}"))
            }
            _ => Self::message(error),
        }
    }
}

pub struct RegistryClient {
    /// The one that answered last comes first.
    servers: Vec<Server>,
    tls: Option<Arc<ClientConfig>>,
    /// The time for one attempt at one URL.
    pub timeout: Duration,
    retries: i32,
    retry_pause: Duration,
    dialer: Dialer,
    runtime: Runtime,
}

struct Server {
    url: HttpUrl,
    authorization: Option<String>,
}

impl Server {
    fn new(text: &str, properties: &ClientProperties) -> Result<Self, ClientError> {
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let (login, place) = rest.rsplit_once('@').unwrap_or(("", rest));
        // The text is not repeated, since it may be a part of a password.
        let invalid = || {
            ClientError::Config(format!("{URL_KEY} must list URLs such as http://localhost:8081"))
        };
        let url = HttpUrl::parse(&format!("{scheme}://{place}")).ok_or_else(invalid)?;
        let login = percent_decode_str(login).decode_utf8_lossy();
        Ok(Self { url, authorization: security::authorization(properties, &login)? })
    }
}

/// The keys of `all` that a registry's client reads. It shares `sasl.jaas.config` with Kafka's.
pub fn own_keys(all: &ClientProperties) -> Vec<String> {
    let is_own = |key: &&str| {
        let name = key.strip_prefix(PREFIX).unwrap_or(key);
        *key == URL_KEY || KEYS.contains(&name) || (name != *key && name.starts_with("ssl."))
    };
    all.iter().map(|it| it.0).filter(is_own).map(str::to_owned).collect()
}

impl RegistryClient {
    /// Takes its own properties out of `all`, so that the caller can warn of the unknown ones.
    pub fn new(all: &mut ClientProperties) -> Result<Self, ClientError> {
        let urls = all.remove(URL_KEY).unwrap_or_else(|| "http://localhost:8081".to_owned());
        let mut properties = ClientProperties::default();
        for key in own_keys(all) {
            let name = key.strip_prefix(PREFIX).unwrap_or(&key);
            properties.set(name, all.remove(&key).unwrap_or_default());
        }
        properties.warn_of_unknown_keys("registry", &[KEYS, super::keys::KEYS].concat());
        let urls = urls.trim_end_matches([',', ' ']).split(',');
        let servers = urls.map(|url| Server::new(url.trim(), &properties));
        let servers: Vec<Server> = servers.collect::<Result<_, _>>()?;
        let has_tls = servers.iter().any(|server| server.url.is_https);
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok(Self {
            servers,
            timeout: match properties.millis("http.read.timeout.ms", 60_000)? {
                Duration::ZERO => Duration::MAX,
                timeout => timeout,
            },
            retries: properties.int("max.retries", 3)?,
            retry_pause: properties.millis("retries.wait.ms", 1000)?,
            tls: has_tls.then(|| security::tls_config(properties)).transpose()?,
            dialer: runtime
                .block_on(async { Dialer::new(&Env::real(Net::default(), Tasks::current())) }),
            runtime,
        })
    }

    pub fn trust_any_certificate(&mut self) {
        self.tls.iter_mut().map(Arc::make_mut).for_each(security::trust_any_certificate);
    }

    /// Sends a GET, or a POST if there is a `body`. The registry's POSTs are safe to repeat.
    pub fn call(&mut self, path: &str, body: Option<&Value>) -> Result<Value, RegistryError> {
        self.send(if body.is_some() { "POST" } else { "GET" }, path, body)
    }

    /// The request must be safe to repeat.
    pub fn send(
        &mut self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, RegistryError> {
        let mut causes = Vec::new();
        for round in 0..=self.retries {
            if round > 0 {
                std::thread::sleep(self.retry_pause);
            }
            causes.clear();
            for _ in 0..self.servers.len() {
                match self.runtime.block_on(self.attempt(method, path, body)) {
                    Ok(result) => return result,
                    Err(cause) => {
                        causes.push(format!("{}: {cause}", self.servers[0].url.address()))
                    }
                }
                self.servers.rotate_left(1);
            }
        }
        Err(RegistryError::Outage(causes.join("; ")))
    }

    /// The outer error is one that another attempt may not have.
    async fn attempt(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Result<Value, RegistryError>, CallError> {
        let Server { url, authorization } = &self.servers[0];
        let path = format!("{}{path}", url.path_and_query.trim_end_matches('/'));
        let mut request = url.request().method(method).uri(path).header("Accept", MEDIA_TYPE);
        if let Some(authorization) = authorization {
            request = request.header("Authorization", authorization);
        }
        if body.is_some() {
            request = request.header("Content-Type", MEDIA_TYPE);
        }
        let request = request.body(body.map(Value::to_string).unwrap_or_default().into())?;
        let tls = self.tls.as_ref().filter(|_| url.is_https);
        let exchange = url.send(request, tls, ANSWER_BYTES_MAX, &self.dialer);
        let response = tokio::time::timeout(self.timeout, exchange).await;
        let response =
            response.map_err(|_| format!("no answer within {} ms", self.timeout.as_millis()))?;
        let response = response.map_err(describe_failure)?;
        let (status, answer) = (response.status(), serde_json::from_slice(response.body()));
        if status.is_success() {
            return Ok(Ok(answer.map_err(|_| "the answer is not JSON")?));
        }
        let answer: Value = answer.unwrap_or_default();
        let fallback = || format!("{} answers {status}", url.address());
        let message = answer["message"].as_str().map_or_else(fallback, str::to_owned);
        let code = answer["error_code"].as_u64().unwrap_or(status.as_u16().into());
        let refusal = RegistryError::Refusal { code, message };
        match status.as_u16() {
            408 | 429 | 500.. => Err(refusal.into()),
            _ => Ok(Err(refusal)),
        }
    }
}

/// hyper leaves the cause, such as an alert of TLS, out of its own text.
fn describe_failure(error: CallError) -> String {
    let cause = error.source().unwrap_or(&*error);
    match cause.downcast_ref::<std::io::Error>() {
        Some(it) if it.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()) => {
            ClientError::from_handshake(it).to_string()
        }
        _ => cause.to_string(),
    }
}

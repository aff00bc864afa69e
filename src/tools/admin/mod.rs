//! A blocking admin client. Tools write the requests of the kafka-protocol crate; the client finds
//! the node, agrees on a version, and tries again until `default.api.timeout.ms` as Java's does.

mod bootstrap;
mod configs;
mod connection;
mod offsets;
mod registration;
mod routing;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::{HashMap, HashSet};
use std::fmt::Display;
use std::time::{Duration, Instant};

use kafka_protocol::messages::{ApiVersionsResponse, TopicName};
use kafka_protocol::protocol::{Request, StrBytes};

pub use bootstrap::{Bootstrap, address, await_resolution};
pub use configs::{ConfigEntry, ResourceType};
use connection::{Connection, api_name};
pub use offsets::{EARLIEST, LATEST};
pub use routing::{Cluster, Node, Target};
pub use topics::{Topics, check_topic_name, refuse_empty_name};

use super::client::properties::ClientProperties;
use super::options::Options;
use super::output::warn;
use super::{Exception, ToolResult};
use crate::protocol::error::ErrorCode;

const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(250);
/// A silent address must leave time for the next one of the list.
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);
/// The least time for an attempt, so that a distant node is not taken for a lost one at a deadline.
const LAST_ATTEMPT: Duration = Duration::from_millis(500);

pub struct Admin {
    properties: ClientProperties,
    /// The address that answered last comes first.
    bootstrap: Vec<String>,
    is_for_controllers: bool,
    reconnects: bool,
    api_timeout: Duration,
    request_timeout: Duration,
    /// When the current call gives up.
    deadline: Instant,
    /// Tools make a call for each of thousands of groups or partitions, and must not wait for a
    /// lost node every time. After one timeout, calls get one attempt and avoid the `outages`.
    has_timed_out: bool,
    /// The addresses that failed when they were last used, with the cause.
    outages: HashMap<String, String>,
    /// By address.
    connections: HashMap<String, Connection>,
    cluster: Option<Cluster>,
    /// By the type of the key and the key. Like `cluster`, they are forgotten at each failure.
    coordinators: HashMap<(i8, String), Node>,
    /// Each trouble with the network is reported once, however long it lasts.
    warnings: HashSet<String>,
}

/// Why one attempt at a call failed.
enum Failure {
    /// The node is not there, or not yet.
    Network(String),
    /// The cluster is changing: a leader moves or a coordinator loads.
    Transient(Exception),
    Final(Exception),
}

impl From<Exception> for Failure {
    fn from(exception: Exception) -> Self {
        Self::Final(exception)
    }
}

impl Admin {
    /// Connects to nothing before the first call.
    pub fn new(bootstrap: Bootstrap<'_>, properties: ClientProperties) -> ToolResult<Self> {
        let request_timeout = duration(&properties, "request.timeout.ms")?;
        let request_timeout = request_timeout.unwrap_or(Duration::from_secs(30));
        let api_timeout = duration(&properties, "default.api.timeout.ms")?;
        let resolve_timeout = duration(&properties, "bootstrap.resolve.timeout.ms")?;
        let addresses = bootstrap.addresses()?;
        bootstrap::await_resolution(&addresses, resolve_timeout.unwrap_or_default())?;
        Ok(Self {
            properties,
            bootstrap: addresses,
            is_for_controllers: matches!(bootstrap, Bootstrap::Controllers(_)),
            reconnects: true,
            api_timeout: api_timeout.unwrap_or(request_timeout.max(Duration::from_secs(60))),
            request_timeout,
            deadline: Instant::now(),
            has_timed_out: false,
            outages: HashMap::new(),
            connections: HashMap::new(),
            cluster: None,
            coordinators: HashMap::new(),
            warnings: HashSet::new(),
        })
    }

    /// With the properties in the file of `--command-config`, if there is one.
    pub fn with_file(bootstrap: Bootstrap<'_>, path: Option<&str>) -> ToolResult<Self> {
        Self::new(bootstrap, path.map(ClientProperties::from_file).transpose()?.unwrap_or_default())
    }

    /// From `--bootstrap-server` or `--bootstrap-controller`, and `--command-config`.
    pub fn from_options(options: &Options) -> ToolResult<Self> {
        let bootstrap = match options.value("bootstrap-controller")? {
            None => Bootstrap::Brokers(options.required("bootstrap-server")?),
            controllers => Bootstrap::either(options.value("bootstrap-server")?, controllers)?,
        };
        Self::with_file(bootstrap, options.value("command-config")?)
    }

    /// Makes a call fail with `NetworkException` as soon as its node cannot be reached.
    pub fn without_reconnecting(self) -> Self {
        Self { reconnects: false, ..self }
    }

    /// How long each call may take from now on, for tools that have a `--timeout`.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.api_timeout = timeout;
    }

    /// For the field `timeout_ms` of requests.
    pub fn timeout_ms(&self) -> i32 {
        i32::try_from(self.request_timeout.min(self.api_timeout).as_millis()).unwrap_or(i32::MAX)
    }

    /// Sends a request until it is answered. Error codes in the response are the caller's.
    pub fn call<R: Request>(
        &mut self,
        target: Target<'_>,
        request: &R,
    ) -> Result<R::Response, Exception> {
        self.call_until_settled(target, request, |_| None)
    }

    /// As [`Self::call`], but also tries again while one of the response's `error_codes` says that
    /// the leader, coordinator or controller has moved or is not ready.
    pub fn call_until_settled<R: Request, Codes: IntoIterator<Item = i16>>(
        &mut self,
        target: Target<'_>,
        request: &R,
        error_codes: impl Fn(&R::Response) -> Codes,
    ) -> Result<R::Response, Exception> {
        self.call_up_to_version(target, request, i16::MAX, error_codes)
    }

    /// As [`Self::call_until_settled`], for a request that has another layout after `newest`.
    pub fn call_up_to_version<R: Request, Codes: IntoIterator<Item = i16>>(
        &mut self,
        target: Target<'_>,
        request: &R,
        newest: i16,
        error_codes: impl Fn(&R::Response) -> Codes,
    ) -> Result<R::Response, Exception> {
        self.retry(api_name::<R>(), |admin| {
            let address = admin.address_of(target)?;
            let response = admin
                .on_connection(&address, |it| it.send(request, it.version::<R>()?.min(newest)))?;
            error_codes(&response).into_iter().try_for_each(check_settled)?;
            Ok(response)
        })
    }

    /// The version in which `R` will be sent, for requests whose fields depend on it. Fails with
    /// `UnsupportedVersion` and the name of the API if the node does not serve it.
    pub fn version<R: Request>(&mut self, target: Target<'_>) -> Result<i16, Exception> {
        self.retry(api_name::<R>(), |admin| {
            let address = admin.address_of(target)?;
            admin.on_connection(&address, |connection| Ok(connection.version::<R>()?))
        })
    }

    /// What the node answered when the connection was opened: its APIs and features.
    pub fn api_versions(&mut self, target: Target<'_>) -> Result<ApiVersionsResponse, Exception> {
        self.retry("ApiVersions", |admin| {
            let address = admin.address_of(target)?;
            admin.on_connection(&address, |connection| Ok(connection.versions.clone()))
        })
    }

    fn retry<T>(
        &mut self,
        call: &str,
        mut attempt: impl FnMut(&mut Self) -> Result<T, Failure>,
    ) -> Result<T, Exception> {
        self.deadline = Instant::now() + self.api_timeout;
        let mut backoff = BACKOFF_MIN;
        loop {
            let message = match attempt(self) {
                Ok(answer) => return Ok(answer),
                Err(Failure::Final(exception)) => return Err(exception),
                Err(Failure::Transient(cause)) => format!("Call {call} timed out: {cause}"),
                Err(Failure::Network(cause)) if !self.reconnects => {
                    return Err(Exception::of(ErrorCode::NetworkException, Some(&cause)));
                }
                Err(Failure::Network(cause)) => {
                    if !self.has_timed_out && self.warnings.insert(cause.clone()) {
                        let ms = self.api_timeout.as_millis();
                        warn(format!("Warning: {cause}; trying again for up to {ms} ms."));
                    }
                    let (initial, rest) = call.split_at(1);
                    let initial = initial.to_lowercase();
                    format!("Timed out waiting for a node assignment. Call: {initial}{rest}")
                }
            };
            self.cluster = None;
            self.coordinators.clear();
            if !self.has_timed_out {
                std::thread::sleep(backoff.min(self.time_left()));
                self.has_timed_out = self.time_left().is_zero();
            }
            if self.has_timed_out {
                return Err(Exception::of(ErrorCode::RequestTimedOut, Some(&message)));
            }
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// One attempt.
    fn send<R: Request>(
        &mut self,
        target: Target<'_>,
        request: &R,
    ) -> Result<R::Response, Failure> {
        let address = self.address_of(target)?;
        self.on_connection(&address, |it| it.send(request, it.version::<R>()?))
    }

    fn on_connection<T>(
        &mut self,
        address: &str,
        action: impl FnOnce(&mut Connection) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let outcome = match self.outages.remove(address) {
            Some(cause) if self.has_timed_out => Err(Failure::Network(cause)),
            _ => self.use_connection(address, action),
        };
        if let Err(Failure::Network(cause)) = &outcome {
            self.outages.insert(address.to_owned(), cause.clone());
        }
        outcome
    }

    /// A connection on which something failed is not used again.
    fn use_connection<T>(
        &mut self,
        address: &str,
        action: impl FnOnce(&mut Connection) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let timeout = self.request_timeout.min(self.time_left().max(LAST_ATTEMPT)).max(BACKOFF_MIN);
        let mut connection = match self.connections.remove(address) {
            Some(connection) => connection,
            None => Connection::open(address, &self.properties, timeout.min(SETUP_TIMEOUT))?,
        };
        connection.set_timeout(timeout)?;
        let answer = action(&mut connection)?;
        self.connections.insert(address.to_owned(), connection);
        Ok(answer)
    }
}

fn check_settled(code: i16) -> Result<(), Failure> {
    const TRANSIENT: &[ErrorCode] = &[
        ErrorCode::LeaderNotAvailable,
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::OffsetNotAvailable,
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotCoordinator,
        ErrorCode::NotController,
        ErrorCode::ConcurrentTransactions,
    ];
    match TRANSIENT.iter().find(|transient| **transient as i16 == code) {
        Some(code) => Err(Failure::Transient(Exception::of(*code, None))),
        None => Ok(()),
    }
}

fn duration(properties: &ClientProperties, key: &str) -> Result<Option<Duration>, Exception> {
    let Some(value) = properties.get(key) else { return Ok(None) };
    let reason = match value.trim().parse::<i32>().map(u64::try_from) {
        Ok(Ok(ms)) => return Ok(Some(Duration::from_millis(ms))),
        Ok(Err(_)) => "Value must be at least 0",
        Err(_) => "Not a number of type INT",
    };
    Err(config_exception(format!("Invalid value {value} for configuration {key}: {reason}")))
}

pub fn config_exception(message: impl Display) -> Exception {
    Exception::new("org.apache.kafka.common.config.ConfigException", message)
}

/// The result in the response to a request that asked about one thing.
pub fn only_result<T>(results: impl IntoIterator<Item = T>) -> Result<T, Exception> {
    let message = "The response has no result for what was asked.";
    results
        .into_iter()
        .next()
        .ok_or_else(|| Exception::of(ErrorCode::UnknownServerError, Some(message)))
}

/// A string as requests hold it.
pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

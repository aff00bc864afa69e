//! A blocking admin client. Tools build kafka-protocol requests; the client routes them, negotiates
//! the version and, like Java's, retries until `default.api.timeout.ms`.
//!
//! This file has the retry loop. `bootstrap`, `routing` and `connection` reach a node; the other
//! files hold calls that several tools share. The console tools have loops of their own around the
//! single attempts, which are the functions that return an [`AttemptError`]. Output formatting belongs
//! in the tools.

mod bootstrap;
mod commits;
mod configs;
mod connection;
mod offsets;
mod registration;
mod replicas;
mod routing;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::{HashMap, HashSet};
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::{ApiVersionsResponse, TopicName};
use kafka_protocol::protocol::{Request, StrBytes};
use ottla_base::common::{CompactSort, TopicPartition, doubled_delay};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::peer::PeerRequest;
use ottla_protocol::schema::HasMessageSchema;

pub use bootstrap::{Bootstrap, address, await_resolution};
pub use commits::{Commit, Commits, GroupResults, Position, Positions};
pub use configs::{ConfigEntry, config_target, delete_config, set_config};
use connection::api_name;
pub use connection::{NodeConnection, RESPONSE_BYTES_MAX};
pub use offsets::{DEBUGGER_ID, EARLIEST, LATEST, OffsetQuery, OffsetResults};
pub use ottla_metadata::ConfigResourceType as ResourceType;
pub use replicas::{ElectionType, Reassignments, Replica};
pub use routing::{Cluster, Node, RequestTarget};
pub use topics::{Topics, check_topic_name, partition_of, partitions_in, reject_empty_name};

use super::client::ClientError;
use super::client::properties::ClientProperties;
use super::client::transport::{ConnectionTuning, Connector};
use super::options::Options;
use super::output::warn;
use super::{Exception, ToolResult};

const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(250);
/// An attempt gets this long even near the deadline, so that a slow node is not marked as down.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_millis(500);

pub struct Admin {
    /// Bad security settings fail the first call, where each tool has its way to report errors.
    connector: Result<Arc<Connector>, Exception>,
    /// The bootstrap addresses. The one that responded most recently comes first.
    bootstrap: Vec<String>,
    /// If this is set, `bootstrap` becomes these addresses and those of the live brokers.
    seeds: Option<Vec<String>>,
    /// If this is set, each new connection is checked against it.
    cluster_id: Option<String>,
    is_for_controllers: bool,
    reconnects: bool,
    api_timeout: Duration,
    request_timeout: Duration,
    /// The deadline of the current call.
    pub deadline: Option<Instant>,
    /// Tools make a call for each of thousands of groups or partitions, and must not wait for a
    /// lost node every time. After one timeout, calls get one attempt and avoid the `outages`.
    has_timed_out: bool,
    /// The addresses that failed when they were last used, with the cause.
    outages: HashMap<String, String>,
    /// Open connections, keyed by address.
    connections: HashMap<String, NodeConnection>,
    cluster: Option<Cluster>,
    /// Coordinators by key type and key. Like `cluster`, this cache is cleared before each retry.
    coordinators: HashMap<(i8, String), Node>,
    /// Network errors that were already reported, so that retries do not repeat the warning.
    warnings: HashSet<String>,
}

/// The error code and the error message of one result in a response.
type ErrorFields = (i16, Option<StrBytes>);

type Action<'a> = Box<dyn FnOnce(&mut NodeConnection) -> Result<(), AttemptError> + 'a>;

/// Why one attempt at a call failed.
pub enum AttemptError {
    /// The node is unreachable; it may still be starting.
    Network(String),
    /// The cluster is in transition, such as a leader change or a coordinator load.
    Retriable(Exception),
    Fatal(Exception),
}

impl From<Exception> for AttemptError {
    fn from(exception: Exception) -> Self {
        Self::Fatal(exception)
    }
}

impl From<ClientError> for AttemptError {
    fn from(error: ClientError) -> Self {
        Self::Fatal(error.into())
    }
}

impl AttemptError {
    /// Retries what Java's producer and consumer retry.
    pub fn by_code(exception: Exception) -> Self {
        match exception.code {
            Some(code) if code.is_retriable() => Self::Retriable(exception),
            _ => Self::Fatal(exception),
        }
    }
}

impl Admin {
    /// Creates a client, which connects on its first call.
    pub fn new(bootstrap: Bootstrap<'_>, properties: ClientProperties) -> ToolResult<Self> {
        let request_timeout = parse_duration(&properties, "request.timeout.ms")?;
        let request_timeout = request_timeout.unwrap_or(Duration::from_secs(30));
        let api_timeout = parse_duration(&properties, "default.api.timeout.ms")?;
        let resolve_timeout = parse_duration(&properties, "bootstrap.resolve.timeout.ms")?;
        let addresses = bootstrap.addresses()?;
        bootstrap::await_resolution(&addresses, resolve_timeout.unwrap_or_default())?;
        let connector = Connector::new(&properties, ConnectionTuning::default());
        Ok(Self {
            is_for_controllers: matches!(bootstrap, Bootstrap::Controllers(_)),
            api_timeout: api_timeout.unwrap_or(request_timeout.max(Duration::from_secs(60))),
            ..Self::for_brokers(
                addresses,
                connector.map(Arc::new).map_err(Into::into),
                request_timeout,
            )
        })
    }

    fn for_brokers(
        bootstrap: Vec<String>,
        connector: Result<Arc<Connector>, Exception>,
        request_timeout: Duration,
    ) -> Self {
        Self {
            connector,
            bootstrap,
            seeds: None,
            cluster_id: None,
            is_for_controllers: false,
            reconnects: true,
            api_timeout: request_timeout,
            request_timeout,
            deadline: None,
            has_timed_out: false,
            outages: HashMap::new(),
            connections: HashMap::new(),
            cluster: None,
            coordinators: HashMap::new(),
            warnings: HashSet::new(),
        }
    }

    /// Creates a client that outlives its bootstrap brokers, by asking the others and the `seeds`.
    pub fn for_console(
        bootstrap: Vec<String>,
        seeds: Vec<String>,
        connector: Connector,
        request_timeout: Duration,
    ) -> Self {
        let connector = Ok(Arc::new(connector));
        Self { seeds: Some(seeds), ..Self::for_brokers(bootstrap, connector, request_timeout) }
    }

    /// Creates a client for the same brokers, with connections of its own.
    pub fn duplicate(&self) -> Self {
        let (bootstrap, connector) = (self.bootstrap.clone(), self.connector.clone());
        let admin = Self::for_brokers(bootstrap, connector, self.request_timeout);
        Self { seeds: self.seeds.clone(), cluster_id: self.cluster_id.clone(), ..admin }
    }

    /// Makes the client outlive its bootstrap brokers, and refuse an address that comes to lead to
    /// another cluster. Returns the cluster's id.
    pub fn bind_to_cluster(&mut self) -> Result<String, Exception> {
        self.seeds = Some(self.bootstrap.clone());
        self.cluster_id = self.cluster()?.id;
        Ok(self.cluster_id.clone().unwrap_or_default())
    }

    /// Gives the nodes that have timed out another chance, in a tool that runs for long.
    pub fn forget_outages(&mut self) {
        self.has_timed_out = false;
        self.outages.clear();
    }

    /// Creates a client with the properties from an optional `--command-config` file.
    pub fn from_config_file(bootstrap: Bootstrap<'_>, path: Option<&str>) -> ToolResult<Self> {
        Self::new(bootstrap, path.map(ClientProperties::from_file).transpose()?.unwrap_or_default())
    }

    /// Creates a client from the `--bootstrap-*` and `--command-config` options.
    pub fn from_options(options: &Options) -> ToolResult<Self> {
        let bootstrap = match options.value("bootstrap-controller")? {
            None => Bootstrap::Brokers(options.required("bootstrap-server")?),
            controllers => Bootstrap::from_either(options.value("bootstrap-server")?, controllers)?,
        };
        Self::from_config_file(bootstrap, options.value("command-config")?)
    }

    /// Fails now for bad security settings, instead of at the first call.
    pub fn with_valid_security(self) -> ToolResult<Self> {
        Ok(self.connector.clone().map(|_| self)?)
    }

    /// Makes a call fail with `NetworkException` as soon as its node cannot be reached.
    pub fn without_reconnecting(self) -> Self {
        Self { reconnects: false, ..self }
    }

    /// Overrides `default.api.timeout.ms` for subsequent calls.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.api_timeout = timeout;
    }

    /// The value for a request's `timeout_ms` field.
    pub fn timeout_ms(&self) -> i32 {
        i32::try_from(self.request_timeout.min(self.api_timeout).as_millis()).unwrap_or(i32::MAX)
    }

    /// Sends a request, retrying until a response arrives. The caller must check its error codes.
    pub fn call<R: Request>(
        &mut self,
        target: RequestTarget<'_>,
        request: &R,
    ) -> Result<R::Response, Exception> {
        self.call_with_retries(target, request, |_| None)
    }

    /// Like [`Self::call`], but also retries while one of the response's `error_codes` indicates
    /// that the leader, coordinator or controller has moved or is not ready.
    pub fn call_with_retries<R: Request, Codes: IntoIterator<Item = i16>>(
        &mut self,
        target: RequestTarget<'_>,
        request: &R,
        error_codes: impl Fn(&R::Response) -> Codes,
    ) -> Result<R::Response, Exception> {
        self.retry(api_name(R::KEY), |admin| {
            let response = admin.send(target, request)?;
            error_codes(&response).into_iter().try_for_each(check_retriable)?;
            Ok(response)
        })
    }

    /// Sends a request whose results are only errors, and fails with the first. The first result
    /// decides whether to retry, because a moved controller shows in all of them.
    pub fn change<R: Request>(
        &mut self,
        target: RequestTarget<'_>,
        request: &R,
        results: fn(R::Response) -> Vec<ErrorFields>,
    ) -> Result<(), Exception> {
        self.retry(api_name(R::KEY), |admin| {
            let results = results(admin.send(target, request)?);
            results.iter().take(1).try_for_each(|(code, _)| check_retriable(*code))?;
            let check = |(code, text): &ErrorFields| Exception::check(*code, text.as_deref());
            Ok(results.iter().try_for_each(check)?)
        })
    }

    /// The version in which `R` will be sent, for requests whose fields depend on it. Fails with
    /// `UnsupportedVersion` and the name of the API if the node does not serve it.
    pub fn version<R: Request>(&mut self, target: RequestTarget<'_>) -> Result<i16, Exception> {
        self.retry(api_name(R::KEY), |admin| admin.on_node(target, |it| Ok(it.version::<R>()?)))
    }

    /// Returns the APIs and features that the node reported when the connection was opened.
    pub fn api_versions(
        &mut self,
        target: RequestTarget<'_>,
    ) -> Result<ApiVersionsResponse, Exception> {
        self.retry("ApiVersions", |admin| admin.on_node(target, |it| Ok(it.versions.clone())))
    }

    pub fn retry<T>(
        &mut self,
        call: &str,
        mut attempt: impl FnMut(&mut Self) -> Result<T, AttemptError>,
    ) -> Result<T, Exception> {
        self.deadline = Some(Instant::now() + self.api_timeout);
        let mut backoff = BACKOFF_MIN;
        loop {
            match attempt(self) {
                Ok(value) => return Ok(value),
                Err(error) => self.prepare_retry(call, error, backoff)?,
            }
            backoff = doubled_delay(backoff, BACKOFF_MIN, BACKOFF_MAX);
        }
    }

    /// Pauses after a failed attempt, or gives up. It is not generic, so that all calls share it.
    fn prepare_retry(
        &mut self,
        call: &str,
        error: AttemptError,
        backoff: Duration,
    ) -> Result<(), Exception> {
        let message = match error {
            AttemptError::Fatal(exception) => return Err(exception),
            AttemptError::Retriable(cause) => format!("Call {call} timed out: {cause}"),
            AttemptError::Network(cause) if !self.reconnects => {
                return Err(Exception::from_code(ErrorCode::NetworkException, Some(&cause)));
            }
            AttemptError::Network(cause) => {
                if !self.has_timed_out && self.warnings.insert(cause.clone()) {
                    let ms = self.api_timeout.as_millis();
                    warn(format!("Warning: {cause}; trying again for up to {ms} ms."));
                }
                let (initial, rest) = call.split_at(1);
                let initial = initial.to_lowercase();
                format!("Timed out waiting for a node assignment. Call: {initial}{rest}")
            }
        };
        self.forget_routes();
        if !self.has_timed_out {
            std::thread::sleep(backoff.min(self.remaining_time()));
            self.has_timed_out = self.remaining_time().is_zero();
        }
        if self.has_timed_out {
            return Err(Exception::from_code(ErrorCode::RequestTimedOut, Some(&message)));
        }
        Ok(())
    }

    fn remaining_time(&self) -> Duration {
        self.deadline.map_or(Duration::MAX, |it| it.saturating_duration_since(Instant::now()))
    }

    /// Makes the next attempt look for brokers and coordinators again.
    pub fn forget_routes(&mut self) {
        self.cluster = None;
        self.coordinators.clear();
    }

    /// Sends a request once, without retrying.
    pub fn send<R: Request>(
        &mut self,
        target: RequestTarget<'_>,
        request: &R,
    ) -> Result<R::Response, AttemptError> {
        self.on_node(target, |connection| connection.send(request, i16::MAX))
    }

    /// Like [`Self::send`], for a request with Ottla's own codec.
    pub fn ask<R: PeerRequest>(
        &mut self,
        target: RequestTarget<'_>,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<R::Response, AttemptError> {
        self.on_node(target, |it| it.write(request, versions).and_then(|()| it.read::<R>()))
    }

    /// Like [`Self::call_with_retries`], for a request with Ottla's own codec to a group's coordinator.
    pub fn ask_coordinator<R: PeerRequest>(
        &mut self,
        group: &str,
        request: &R,
        error_code: fn(&R::Response) -> Option<i16>,
    ) -> Result<R::Response, Exception> {
        let versions = R::Response::MESSAGE.versions;
        self.retry(R::KEY.name(), |admin| {
            let target = RequestTarget::GroupCoordinator(group);
            let response = admin.ask(target, request, versions.first..=versions.last)?;
            check_retriable(error_code(&response).unwrap_or(0)).map(|()| response)
        })
    }

    pub fn on_node<T>(
        &mut self,
        target: RequestTarget<'_>,
        action: impl FnOnce(&mut NodeConnection) -> Result<T, AttemptError>,
    ) -> Result<T, AttemptError> {
        let address = self.address_of(target)?;
        self.on_connection(&address, action)
    }

    /// Runs `action` on a cached or new connection, and discards the connection if it fails.
    fn on_connection<T>(
        &mut self,
        address: &str,
        action: impl FnOnce(&mut NodeConnection) -> Result<T, AttemptError>,
    ) -> Result<T, AttemptError> {
        let mut output = None;
        self.run_action(address, Box::new(|it| action(it).map(|value| output = Some(value))))?;
        Ok(output.expect("the action has succeeded"))
    }

    /// It is not generic, so that all calls share it.
    fn run_action(&mut self, address: &str, action: Action<'_>) -> Result<(), AttemptError> {
        let result = match self.outages.remove(address) {
            Some(cause) if self.has_timed_out => Err(AttemptError::Network(cause)),
            _ => self.connect(address).and_then(|mut connection| {
                action(&mut connection).map(|()| self.return_connection(connection))
            }),
        };
        if let Err(AttemptError::Network(cause)) = &result {
            self.outages.insert(address.to_owned(), cause.clone());
            self.ask_last(address);
        }
        result
    }

    /// A node that hangs would cost another timeout if the next attempt asked it for the cluster.
    pub fn ask_last(&mut self, address: &str) {
        self.bootstrap.compact_sort_by_key(|other| other == address);
    }

    /// Lends a connection to a caller that talks to several nodes at once.
    pub fn take_connection(
        &mut self,
        target: RequestTarget<'_>,
    ) -> Result<NodeConnection, AttemptError> {
        let address = self.address_of(target)?;
        self.connect(&address).inspect_err(|_| self.ask_last(&address))
    }

    /// Drops a connection in use that its node has closed, and returns the node's address.
    pub fn take_closed_address(&mut self) -> Option<String> {
        let address =
            self.connections.values().find(|it| !it.is_idle() && it.is_closed())?.address.clone();
        self.connections.remove(&address);
        Some(address)
    }

    /// Keeps a connection that has no request in flight.
    pub fn return_connection(&mut self, connection: NodeConnection) {
        self.connections.insert(connection.address.clone(), connection);
    }

    fn connect(&mut self, address: &str) -> Result<NodeConnection, AttemptError> {
        let timeout = self
            .request_timeout
            .min(self.remaining_time().max(ATTEMPT_TIMEOUT_MIN))
            .max(BACKOFF_MIN);
        let connection = match self.connections.remove(address).and_then(NodeConnection::reuse) {
            Some(connection) => connection,
            None => {
                let connection = NodeConnection::open(address, self.connector.clone()?, timeout)?;
                self.check_cluster_id(connection)?
            }
        };
        connection.set_timeout(timeout).map(|()| connection)
    }
}

/// Turns an error code into the failure of an attempt.
fn check_attempt(code: i16, message: Option<&str>) -> Result<(), AttemptError> {
    check_retriable(code)?;
    Ok(Exception::check(code, message)?)
}

fn check_retriable(code: i16) -> Result<(), AttemptError> {
    const RETRIABLE: &[ErrorCode] = &[
        ErrorCode::LeaderNotAvailable,
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::OffsetNotAvailable,
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotCoordinator,
        ErrorCode::NotController,
        ErrorCode::ConcurrentTransactions,
    ];
    match RETRIABLE.iter().find(|retriable| **retriable as i16 == code) {
        Some(code) => Err(AttemptError::Retriable(Exception::from_code(*code, None))),
        None => Ok(()),
    }
}

fn parse_duration(properties: &ClientProperties, key: &str) -> Result<Option<Duration>, Exception> {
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

/// Extracts the result from the response to a single-item request.
pub fn single_result<T>(results: impl IntoIterator<Item = T>) -> Result<T, Exception> {
    let message = "The response has no result for what was asked.";
    results
        .into_iter()
        .next()
        .ok_or_else(|| Exception::from_code(ErrorCode::UnknownServerError, Some(message)))
}

/// Groups neighbouring partitions of a topic, as requests list them.
pub fn by_topic<'a, T>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    row: impl Fn(&TopicPartition) -> T,
) -> std::vec::IntoIter<(TopicName, Vec<T>)> {
    let partitions = Vec::from_iter(partitions);
    let chunks = partitions.chunk_by(|a, b| a.topic == b.topic);
    let topics = chunks.map(|it| (topic_name(&it[0].topic), it.iter().map(|it| row(it)).collect()));
    Vec::from_iter(topics).into_iter()
}

pub fn str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub fn topic_name(name: &str) -> TopicName {
    TopicName(str_bytes(name))
}

//! The admin client as the console tools use it. They make single attempts and never give up on a
//! broker, so they back off and warn here.

use std::net::{SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_base::common::doubled_delay;
use ottla_protocol::error::ErrorCode;

use crate::admin::{Admin, AttemptError, Bootstrap, address, await_resolution};
use crate::client::ClientError;
use crate::client::metrics::ClientMetrics;
use crate::client::properties::ClientProperties;
use crate::client::transport::{ConnectionTuning, Connector};
use crate::output::log;
use crate::{Exception, ToolResult};

const WARNING_INTERVAL: Duration = Duration::from_secs(1);
/// A new topic or coordinator is briefly unavailable, so the first retries do not warn.
const SILENT_RETRIES: u32 = 5;

pub struct Client {
    pub admin: Admin,
    pub metrics: ClientMetrics,
    pub metadata_max_age: Duration,
    reconnect_backoff: Backoff,
    retry_backoff: Backoff,
    /// The attempts that have failed in a row. The caller resets this when it makes progress.
    pub failures: u32,
    last_pause: Duration,
    next_warning: Instant,
}

#[derive(Clone, Copy)]
struct Backoff {
    first: Duration,
    max: Duration,
}

impl Backoff {
    fn read(properties: &ClientProperties, prefix: &str) -> Result<Self, ClientError> {
        let read = |name, default| properties.millis(&format!("{prefix}.{name}"), default);
        let first = read("backoff.ms", 20)?.max(Duration::from_millis(1));
        Ok(Self { first, max: read("backoff.max.ms", 1000)?.max(first) })
    }
}

impl Client {
    pub fn new(
        bootstrap: &str,
        properties: &ClientProperties,
        request_timeout: Duration,
    ) -> ToolResult<Self> {
        let mut addresses = Bootstrap::Brokers(bootstrap).addresses()?;
        await_resolution(&addresses, properties.millis("bootstrap.resolve.timeout.ms", 0)?)?;
        let lookups = ["use_all_dns_ips", "resolve_canonical_bootstrap_servers_only"];
        if properties.choice("client.dns.lookup", &lookups)? == lookups[1] {
            addresses = addresses.into_iter().flat_map(canonical_addresses).collect();
        }
        properties.reject_classes(&["interceptor.classes"])?;
        let connector = Connector::new(properties, tuning(properties)?)?;
        let recovery = properties.choice("metadata.recovery.strategy", &["rebootstrap", "none"])?;
        let seeds = if recovery == "none" { Vec::new() } else { addresses.clone() };
        let max_age = properties.millis("metadata.max.age.ms", 300_000)?;
        Ok(Self {
            metrics: connector.tuning.metrics.clone(),
            admin: Admin::for_console(addresses, seeds, connector, request_timeout),
            metadata_max_age: max_age.max(Duration::from_millis(20)),
            reconnect_backoff: Backoff::read(properties, "reconnect")?,
            retry_backoff: Backoff::read(properties, "retry")?,
            failures: 0,
            last_pause: Duration::ZERO,
            next_warning: Instant::now(),
        })
    }

    /// Creates a client with connections of its own, for another thread.
    pub fn duplicate(&self) -> Self {
        Self { admin: self.admin.duplicate(), metrics: self.metrics.clone(), ..*self }
    }

    /// Returns how long to wait before the next attempt, or the exception that rules one out.
    pub fn recover(&mut self, error: AttemptError) -> Result<Duration, Exception> {
        self.admin.forget_routes();
        let (backoff, warning) = match error {
            AttemptError::Fatal(exception) => return Err(exception),
            AttemptError::Network(cause) => (self.reconnect_backoff, Some(cause)),
            AttemptError::Retriable(cause) => {
                (self.retry_backoff, (self.failures >= SILENT_RETRIES).then(|| cause.to_string()))
            }
        };
        if let Some(warning) = warning.filter(|_| Instant::now() >= self.next_warning) {
            self.next_warning = Instant::now() + WARNING_INTERVAL;
            log("WARN", warning);
        }
        Ok(self.count_failure(backoff))
    }

    /// Like [`Self::recover`], for calls to a coordinator. Consumers retry more of its errors than
    /// the admin client does.
    pub fn recover_as_member(&mut self, error: AttemptError) -> Result<Duration, Exception> {
        match error {
            AttemptError::Fatal(cause) => self.recover(AttemptError::by_code(cause)),
            error => self.recover(error),
        }
    }

    /// The pause before a retry for which there is no error to tell.
    pub fn next_backoff(&mut self) -> Duration {
        self.count_failure(self.retry_backoff)
    }

    /// Returns the pause after this failure.
    fn count_failure(&mut self, backoff: Backoff) -> Duration {
        let previous = if self.failures == 0 { Duration::ZERO } else { self.last_pause };
        self.failures = self.failures.saturating_add(1);
        self.last_pause = doubled_delay(previous, backoff.first, backoff.max);
        self.last_pause
    }

    /// Describes a topic. The error is retriable while the topic does not exist.
    pub fn describe_topic(
        &mut self,
        name: &str,
        allows_creation: bool,
    ) -> Result<MetadataResponseTopic, AttemptError> {
        let mut topics = self.admin.query_topics(Some(&[name]), allows_creation)?;
        let topic = topics.remove(name).unwrap_or_default();
        let code = ErrorCode::try_from(topic.error_code).unwrap_or(ErrorCode::UnknownServerError);
        let error = |code, text| Exception::from_code(code, Some(&format!("{text}: [{name}]")));
        Err(match code {
            ErrorCode::InvalidTopicException => error(code, "Invalid topics").into(),
            ErrorCode::TopicAuthorizationFailed => {
                error(code, "Not authorized to access topics").into()
            }
            _ if !topic.partitions.is_empty() => return Ok(topic),
            _ => AttemptError::Retriable(error(code, "Waiting for the topic")),
        })
    }
}

fn tuning(properties: &ClientProperties) -> Result<ConnectionTuning, ClientError> {
    // Java uses -1 for "no limit" and "system default".
    let optional = |key, default| {
        properties.at_least(key, -1, default).map(|it| u64::try_from(it).ok().filter(|it| *it > 0))
    };
    let bytes = |key| Ok::<_, ClientError>(optional(key, -1)?.map(|it| it.min(1 << 30) as usize));
    Ok(ConnectionTuning {
        setup_timeout: properties.millis("socket.connection.setup.timeout.ms", 10_000)?,
        idle_max: optional("connections.max.idle.ms", 540_000)?
            .map_or(Duration::MAX, Duration::from_millis),
        send_buffer_bytes: bytes("send.buffer.bytes")?,
        receive_buffer_bytes: bytes("receive.buffer.bytes")?,
        address_filter: match properties.choice("broker.address.family", &["any", "v4", "v6"])? {
            "v4" => SocketAddr::is_ipv4,
            "v6" => SocketAddr::is_ipv6,
            _ => |_| true,
        },
        logs_requests: properties.get("debug").is_some(),
        metrics: ClientMetrics::new(properties.flag("enable.metrics.push").unwrap_or(false)),
    })
}

/// The names that the addresses of a host have in DNS, which are those in the brokers' certificates.
fn canonical_addresses(alias: String) -> Vec<String> {
    let Ok(sockets) = alias.to_socket_addrs() else { return vec![alias] };
    let name = |ip| dns_lookup::lookup_addr(&ip).unwrap_or_else(|_| ip.to_string());
    sockets.map(|socket| address(&name(socket.ip()), socket.port().into())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_until_the_caller_makes_progress() {
        let properties = ClientProperties::default();
        let mut client = Client::new("127.0.0.1:0", &properties, Duration::ZERO).unwrap();
        let pauses = [(); 8].map(|()| client.next_backoff().as_millis());
        assert_eq!(pauses, [20, 40, 80, 160, 320, 640, 1000, 1000]);
        client.failures = 0;
        assert_eq!(client.next_backoff().as_millis(), 20);
    }
}

//! Translates Java client properties into a librdkafka configuration, using Java's defaults where
//! the two libraries differ.

use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

use openssl::x509::X509;
use rdkafka::ClientConfig;
use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;

use super::properties::ClientProperties;
use super::sasl::SaslLogin;
use super::security::{SecuritySettings, reject_classes};
use super::transport::open_socket;
use super::{ClientError, oauth};

const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// Properties with the same name and meaning in both libraries, and two of librdkafka's own.
#[rustfmt::skip]
const COMMON_KEYS: &[&str] = &[
    "bootstrap.servers", "client.dns.lookup", "client.id", "client.rack",
    "enable.metrics.push", "metadata.recovery.rebootstrap.trigger.ms", "metadata.recovery.strategy",
    "broker.address.family", "debug",
];
#[rustfmt::skip]
const PRODUCER_KEYS: &[&str] = &[
    "acks", "compression.type", "delivery.timeout.ms", "enable.idempotence", "linger.ms", "retries",
];
#[rustfmt::skip]
const CONSUMER_KEYS: &[&str] = &[
    "allow.auto.create.topics", "check.crcs", "enable.auto.commit", "group.id", "group.instance.id",
    "group.protocol", "group.remote.assignor", "heartbeat.interval.ms", "isolation.level",
    "session.timeout.ms",
];

/// Java's name, librdkafka's name, and the narrower range that librdkafka takes.
struct NumericProperty(&'static str, &'static str, std::ops::RangeInclusive<i64>);

const INT_MAX: i64 = i32::MAX as i64;
const MESSAGE_BYTES_MAX: i64 = 1_000_000_000;
const DAY_MS: i64 = 86_400_000;

#[rustfmt::skip]
const COMMON_NUMBERS: &[NumericProperty] = &[
    NumericProperty("connections.max.idle.ms", "connections.max.idle.ms", 0..=INT_MAX),
    NumericProperty("metadata.max.age.ms", "topic.metadata.refresh.interval.ms", 100..=3_600_000),
    NumericProperty("receive.buffer.bytes", "socket.receive.buffer.bytes", 0..=100_000_000),
    NumericProperty("reconnect.backoff.max.ms", "reconnect.backoff.max.ms", 1..=3_600_000),
    NumericProperty("reconnect.backoff.ms", "reconnect.backoff.ms", 1..=3_600_000),
    NumericProperty("retry.backoff.max.ms", "retry.backoff.max.ms", 1..=300_000),
    NumericProperty("retry.backoff.ms", "retry.backoff.ms", 1..=300_000),
    NumericProperty("send.buffer.bytes", "socket.send.buffer.bytes", 0..=100_000_000),
    NumericProperty("socket.connection.setup.timeout.ms", "socket.connection.setup.timeout.ms", 1000..=INT_MAX),
];
const PRODUCER_NUMBERS: &[NumericProperty] = &[
    NumericProperty("batch.size", "batch.size", 1..=INT_MAX),
    NumericProperty("max.in.flight.requests.per.connection", "max.in.flight", 1..=1_000_000),
    NumericProperty("max.request.size", "message.max.bytes", 1000..=MESSAGE_BYTES_MAX),
    NumericProperty("request.timeout.ms", "request.timeout.ms", 1..=900_000),
];
const CONSUMER_NUMBERS: &[NumericProperty] = &[
    NumericProperty("auto.commit.interval.ms", "auto.commit.interval.ms", 1..=DAY_MS),
    NumericProperty("fetch.max.bytes", "fetch.max.bytes", 1000..=MESSAGE_BYTES_MAX),
    NumericProperty("fetch.max.wait.ms", "fetch.wait.max.ms", 0..=300_000),
    NumericProperty("fetch.min.bytes", "fetch.min.bytes", 1..=100_000_000),
    NumericProperty(
        "max.partition.fetch.bytes",
        "max.partition.fetch.bytes",
        1..=MESSAGE_BYTES_MAX,
    ),
    NumericProperty("max.poll.interval.ms", "max.poll.interval.ms", 1..=DAY_MS),
    NumericProperty("request.timeout.ms", "socket.timeout.ms", 10..=300_000),
];

/// Properties that are handled in code rather than by the tables above. Records are polled one at a
/// time, which satisfies any `max.poll.records`.
#[rustfmt::skip]
const OTHER_KEYS: &[&str] = &[
    "auto.offset.reset", "bootstrap.resolve.timeout.ms", "buffer.memory", "compression.gzip.level",
    "compression.lz4.level", "compression.zstd.level", "exclude.internal.topics", "max.block.ms",
    "max.poll.records", "partition.assignment.strategy", "partitioner.class",
    "partitioner.ignore.keys", "sasl.jaas.config", "sasl.mechanism", "security.protocol",
    "ssl.endpoint.identification.algorithm", "ssl.key.password",
];

/// Returns the properties that neither the producer nor the consumer uses. One file often serves
/// both, so the other role's properties do not warrant a warning.
pub fn unused_keys(properties: &ClientProperties) -> Vec<&str> {
    let numbers = || [COMMON_NUMBERS, PRODUCER_NUMBERS, CONSUMER_NUMBERS].into_iter().flatten();
    let is_used = |key: &str| {
        [COMMON_KEYS, PRODUCER_KEYS, CONSUMER_KEYS, OTHER_KEYS].iter().any(|it| it.contains(&key))
            || oauth::KEYS.contains(&key)
            || numbers().any(|number| number.0 == key)
            || key.starts_with("ssl.keystore.")
            || key.starts_with("ssl.truststore.")
    };
    properties.iter().map(|(key, _)| key).filter(|key| !is_used(key)).collect()
}

pub fn producer_config(properties: &ClientProperties) -> Result<ClientConfig, ClientError> {
    if let Some(id) = properties.get("transactional.id") {
        let reason = "the console producer begins no transactions";
        return Err(ClientError::invalid_value("transactional.id", id, reason));
    }
    if let Some(acks) = properties.get("acks").filter(|it| !["all", "-1", "0", "1"].contains(it)) {
        return Err(ClientError::invalid_value(
            "acks",
            acks,
            "String must be one of: all, -1, 0, 1",
        ));
    }
    let mut config = common_config(properties)?;
    // Java disables idempotence on conflicting settings, unless it is explicitly enabled.
    let is_idempotent = matches!(properties.get("acks"), None | Some("all" | "-1"))
        && properties.get("retries") != Some("0");
    config
        .set("enable.idempotence", is_idempotent.to_string())
        .set("partitioner", "murmur2_random")
        .set("delivery.timeout.ms", "120000")
        .set("delivery.report.only.error", "true");
    copy_properties(properties, PRODUCER_KEYS, PRODUCER_NUMBERS, &mut config)?;
    if let Some(bytes) = properties.number::<u64>("buffer.memory")? {
        let kilobytes = bytes.div_ceil(1024).clamp(1, INT_MAX as u64);
        config.set("queue.buffering.max.kbytes", kilobytes.to_string());
    }
    let codec = properties.get("compression.type").unwrap_or("none");
    if let Some(level) = properties.get(&format!("compression.{codec}.level")) {
        config.set("compression.level", level);
    }
    Ok(config)
}

pub fn consumer_config(properties: &ClientProperties) -> Result<ClientConfig, ClientError> {
    let mut config = common_config(properties)?;
    let reset = match properties.get("auto.offset.reset") {
        None | Some("latest") => "latest",
        Some("none") => "error",
        Some(_) => "earliest",
    };
    config
        .set("auto.offset.reset", reset)
        .set("allow.auto.create.topics", "true")
        .set("check.crcs", "true")
        .set("isolation.level", "read_uncommitted")
        .set("enable.auto.offset.store", "false")
        // Even a tiny fetched record occupies a few hundred bytes, so prefetching is limited.
        .set("queued.min.messages", "10000")
        .set("queued.max.messages.kbytes", "4096")
        .set("fetch.max.bytes", "1048576")
        .set("fetch.queue.backoff.ms", "5")
        // For a consumer this is only the lowest `fetch.max.bytes` that is accepted.
        .set("message.max.bytes", "1000")
        // The first fetch may leave before all partitions are ready, and the others wait for it.
        .set("fetch.wait.max.ms", "100")
        .set("fetch.error.backoff.ms", "100");
    copy_properties(properties, CONSUMER_KEYS, CONSUMER_NUMBERS, &mut config)?;
    let session_ms = number(&config, "session.timeout.ms").unwrap_or(45_000);
    // Unlike Java, librdkafka rejects a session timeout above the maximum poll interval.
    let poll_ms = number(&config, "max.poll.interval.ms").unwrap_or(300_000);
    config.set("max.poll.interval.ms", poll_ms.max(session_ms).to_string());
    if let Some(classes) = properties.non_empty("partition.assignment.strategy") {
        config.set("partition.assignment.strategy", assignors(classes)?);
    }
    Ok(config)
}

fn common_config(properties: &ClientProperties) -> Result<ClientConfig, ClientError> {
    reject_classes(properties, &["interceptor.classes"])?;
    // librdkafka's threads take random numbers from OpenSSL even without TLS. If they were the first
    // to use it, it would be torn down under them when the process ends.
    openssl::init();
    let mut config = ClientConfig::new();
    let is_debug = properties.get("debug").is_some();
    config
        .set_log_level(if is_debug { RDKafkaLogLevel::Debug } else { RDKafkaLogLevel::Info })
        .set("broker.address.family", address_family(properties))
        .set("log.thread.name", "false")
        .set("enable.metrics.push", "false")
        // This backoff also applies between two addresses of a host, such as ::1 and 127.0.0.1.
        .set("reconnect.backoff.ms", "2");
    copy_properties(properties, COMMON_KEYS, COMMON_NUMBERS, &mut config)?;
    let backoff_ms = number(&config, "reconnect.backoff.ms").unwrap_or(0);
    let backoff_max_ms = number(&config, "reconnect.backoff.max.ms").unwrap_or(1000);
    config.set("reconnect.backoff.max.ms", backoff_max_ms.max(backoff_ms).to_string());
    add_security(properties, &mut config)?;
    Ok(config)
}

/// Restricts the client to IPv4 if the bootstrap servers are reached over it. Java prefers IPv4,
/// whereas librdkafka picks one of a host's addresses at random and loses up to a second whenever
/// the broker does not listen there.
fn address_family(properties: &ClientProperties) -> &'static str {
    let is_ipv4 = |address: &str| {
        let candidates: Vec<SocketAddr> = address.to_socket_addrs().into_iter().flatten().collect();
        let peer = || open_socket(address, PROBE_TIMEOUT).and_then(|socket| socket.peer_addr());
        candidates.iter().all(SocketAddr::is_ipv4)
            || (candidates.iter().any(SocketAddr::is_ipv4) && peer().is_ok_and(|it| it.is_ipv4()))
    };
    let addresses = properties.get("bootstrap.servers").unwrap_or_default();
    if addresses.split(',').all(is_ipv4) { "v4" } else { "any" }
}

fn number(config: &ClientConfig, name: &str) -> Option<i64> {
    config.get(name)?.parse().ok()
}

fn copy_properties(
    properties: &ClientProperties,
    keys: &[&str],
    numbers: &[NumericProperty],
    config: &mut ClientConfig,
) -> Result<(), ClientError> {
    for (key, value) in properties.iter().filter(|(key, _)| keys.contains(key)) {
        config.set(key, value.trim());
    }
    for NumericProperty(key, name, range) in numbers {
        let Some(value) = properties.number::<i64>(key)? else { continue };
        // Java uses -1 for "no limit" and "system default", where librdkafka uses 0.
        let lowest = if *range.start() == 0 { -1 } else { 0 };
        if value < lowest {
            let reason = format!("Value must be at least {lowest}");
            return Err(ClientError::invalid_value(key, &value.to_string(), &reason));
        }
        config.set(*name, value.clamp(*range.start(), *range.end()).to_string());
    }
    Ok(())
}

fn add_security(
    properties: &ClientProperties,
    config: &mut ClientConfig,
) -> Result<(), ClientError> {
    let security = SecuritySettings::from_properties(properties)?;
    config.set("security.protocol", properties.get("security.protocol").unwrap_or("PLAINTEXT"));
    if let Some(login) = security.login {
        for (key, value) in login.librdkafka_properties()? {
            config.set(key, value);
        }
    }
    if let Some(tls) = security.tls {
        let algorithm = if tls.verifies_host { "https" } else { "none" };
        config
            .set("ssl.ca.pem", pem(&tls.authorities)?)
            .set("ssl.endpoint.identification.algorithm", algorithm);
        if let Some(key) = tls.identity.key {
            config
                .set("ssl.key.pem", String::from_utf8_lossy(&key.private_key_to_pem_pkcs8()?))
                .set("ssl.certificate.pem", pem(&tls.identity.certificates)?);
        }
    }
    Ok(())
}

/// Answers librdkafka's request for a token, which it repeats before that expires.
pub fn oauth_token(properties: &ClientProperties) -> Result<OAuthToken, ClientError> {
    let login = SaslLogin::from_properties(properties)?;
    let no_source = || ClientError::Config("sasl.mechanism is not OAUTHBEARER".to_owned());
    let (token, lifetime_ms) = login.token_source().ok_or_else(no_source)?.token_and_expiry_ms()?;
    // librdkafka does not send the name.
    Ok(OAuthToken { token: token.expose().to_owned(), principal_name: String::new(), lifetime_ms })
}

fn pem(certificates: &[X509]) -> Result<String, ClientError> {
    let blocks: Result<Vec<_>, _> = certificates.iter().map(|it| it.to_pem()).collect();
    Ok(String::from_utf8_lossy(&blocks?.concat()).into_owned())
}

/// librdkafka cannot offer eager and cooperative assignors together, so the first class decides.
fn assignors(classes: &str) -> Result<String, ClientError> {
    const COOPERATIVE: &str = "cooperative-sticky";
    let translate = |class: &str| match class.strip_prefix("org.apache.kafka.clients.consumer.") {
        Some("RangeAssignor") => Ok("range"),
        Some("RoundRobinAssignor") => Ok("roundrobin"),
        Some("CooperativeStickyAssignor") => Ok(COOPERATIVE),
        _ => Err(ClientError::invalid_value(
            "partition.assignment.strategy",
            class,
            "the tools have Kafka's RangeAssignor, RoundRobinAssignor and CooperativeStickyAssignor",
        )),
    };
    let mut names: Vec<_> =
        classes.split(',').map(str::trim).map(translate).collect::<Result<_, _>>()?;
    let is_cooperative = names.first() == Some(&COOPERATIVE);
    names.retain(|name| (*name == COOPERATIVE) == is_cooperative);
    Ok(names.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv4_only_bootstrap_servers_restrict_the_client_to_ipv4() {
        for [addresses, family] in [["127.0.0.1:1", "v4"], ["127.0.0.1:1,[::1]:1", "any"]] {
            let mut properties = ClientProperties::default();
            properties.set("bootstrap.servers", addresses);
            let config = consumer_config(&properties).unwrap();
            assert_eq!(config.get("broker.address.family"), Some(family));
        }
    }
}

//! The client properties that the tools know, and the warnings about the others.

use super::ClientError;
use super::properties::ClientProperties;
use crate::java;
use crate::output::warn;

/// One file often serves all tools, so a property that any of them reads warrants no warning.
#[rustfmt::skip]
pub const KEYS: &[&str] = &[
    "acks", "allow.auto.create.topics", "auto.commit.interval.ms", "auto.offset.reset",
    "batch.size", "bootstrap.resolve.timeout.ms", "bootstrap.servers", "broker.address.family",
    "buffer.memory", "check.crcs", "client.dns.lookup", "client.id", "client.rack",
    "compression.gzip.level", "compression.lz4.level", "compression.type", "compression.zstd.level",
    "connections.max.idle.ms", "debug", "default.api.timeout.ms", "delivery.timeout.ms",
    "enable.auto.commit", "enable.idempotence", "enable.metrics.push", "exclude.internal.topics",
    "fetch.max.bytes", "fetch.max.wait.ms", "fetch.min.bytes", "group.id", "group.instance.id",
    "group.protocol", "group.remote.assignor", "heartbeat.interval.ms", "isolation.level",
    "linger.ms", "max.block.ms", "max.in.flight.requests.per.connection",
    "max.partition.fetch.bytes", "max.poll.interval.ms", "max.poll.records", "max.request.size",
    "metadata.max.age.ms", "metadata.recovery.rebootstrap.trigger.ms", "metadata.recovery.strategy",
    "ottla.aws.credentials",
    "partition.assignment.strategy", "partitioner.class", "partitioner.ignore.keys",
    "receive.buffer.bytes", "reconnect.backoff.max.ms", "reconnect.backoff.ms",
    "request.timeout.ms", "retries", "retry.backoff.max.ms", "retry.backoff.ms", "sasl.jaas.config",
    "sasl.client.callback.handler.class", "sasl.login.callback.handler.class", "sasl.mechanism",
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.jwt.retriever.class",
    "sasl.oauthbearer.scope", "sasl.oauthbearer.token.endpoint.url", "security.protocol",
    "send.buffer.bytes", "session.timeout.ms", "share.acquire.mode",
    "socket.connection.setup.timeout.ms",
    "ssl.cipher.suites", "ssl.enabled.protocols", "ssl.endpoint.identification.algorithm",
    "ssl.key.password", "ssl.keymanager.algorithm", "ssl.keystore.certificate.chain",
    "ssl.keystore.key", "ssl.keystore.location", "ssl.keystore.password", "ssl.keystore.type",
    "ssl.protocol", "ssl.provider", "ssl.trustmanager.algorithm", "ssl.truststore.certificates",
    "ssl.truststore.location", "ssl.truststore.password", "ssl.truststore.type",
];

/// librdkafka's keys for a login and for TLS, each with the key that has its place in Java's dialect.
const LIBRDKAFKA_KEYS: [(&str, &str); 8] = [
    ("sasl.mechanisms", "sasl.mechanism"),
    ("sasl.username", "sasl.jaas.config"),
    ("sasl.oauthbearer.client.id", "sasl.oauthbearer.client.credentials.client.id"),
    ("ssl.ca.location", "ssl.truststore.location"),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.location", "ssl.keystore.location"),
    ("ssl.certificate.pem", "ssl.keystore.certificate.chain"),
    ("ssl.key.pem", "ssl.keystore.key"),
];

/// Says what to write instead of each such key, unless the file has that too.
fn advise_on_librdkafka_keys(properties: &ClientProperties, prefix: &str) -> Option<String> {
    let is_set = |key| properties.non_empty(key).is_some();
    let keys = LIBRDKAFKA_KEYS
        .iter()
        .filter(|it| it.0.starts_with(prefix) && is_set(it.0) && !is_set(it.1));
    let advice = java::join(keys.map(|(own, java)| format!("{java} for {own}")), ", ");
    let dialect = "the properties are librdkafka's, and the tools take those of Java's clients";
    (!advice.is_empty()).then(|| format!("{dialect}: write {advice}"))
}

/// A login cannot work with these keys. TLS may, by the system's certificates, so that is only a warning.
pub fn reject_librdkafka_security(
    properties: &ClientProperties,
    protocol: &str,
) -> Result<(), ClientError> {
    if let Some(advice) =
        advise_on_librdkafka_keys(properties, "ssl.").filter(|_| protocol.ends_with("SSL"))
    {
        warn(format!("Warning: {advice}. A store of PEM files needs its type set to PEM."));
    }
    let is_unusable = protocol.starts_with("SASL")
        && ["sasl.mechanism", "sasl.jaas.config"]
            .iter()
            .any(|key| properties.non_empty(key).is_none());
    match advise_on_librdkafka_keys(properties, "sasl.").filter(|_| is_unusable) {
        Some(advice) => Err(ClientError::Config(format!(
            "{advice}. A password goes there as org.apache.kafka.common.security.plain.PlainLoginModule \
             required username=\"NAME\" password=\"PASSWORD\"; or with scram.ScramLoginModule"
        ))),
        None => Ok(()),
    }
}

/// `protocol` is the value of `security.protocol`.
pub fn warn_of_unused(properties: &ClientProperties, protocol: &str) {
    // `metadata-quorum add-controller` takes the settings of a node.
    if properties.get("process.roles").is_some() {
        return;
    }
    properties.warn_of_unknown_keys("client", KEYS);
    let keys = java::join(keys_of_other_protocols(properties, protocol), ", ");
    if !keys.is_empty() {
        warn(format!("Warning: with security.protocol={protocol}, these have no effect: {keys}."));
    }
}

fn keys_of_other_protocols(properties: &ClientProperties, protocol: &str) -> Vec<&'static str> {
    let is_unused = |key: &&str| match key.split('.').next() {
        Some("ssl") => !protocol.ends_with("SSL"),
        Some("sasl") => !protocol.starts_with("SASL"),
        _ => false,
    };
    KEYS.iter()
        .copied()
        .filter(is_unused)
        .filter(|key| properties.non_empty(key).is_some())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_in_librdkafkas_dialect_is_refused_with_javas_keys() {
        let mut properties = ClientProperties::default();
        properties.set("sasl.mechanisms", "PLAIN");
        properties.set("sasl.username", "ann");
        let error = reject_librdkafka_security(&properties, "SASL_SSL").unwrap_err().to_string();
        assert!(error.contains("sasl.jaas.config for sasl.username"), "{error}");
        assert!(reject_librdkafka_security(&properties, "PLAINTEXT").is_ok());
        properties.set("sasl.mechanism", "PLAIN");
        properties.set("sasl.jaas.config", "a file may serve both");
        assert!(reject_librdkafka_security(&properties, "SASL_SSL").is_ok());
    }

    #[test]
    fn security_settings_that_the_protocol_leaves_unused_are_found() {
        let (mut properties, keys) =
            (ClientProperties::default(), ["sasl.mechanism", "ssl.protocol"]);
        keys.iter().chain(&["acks"]).for_each(|key| properties.set(*key, "x"));
        properties.set("ssl.keystore.location", "");
        for (protocol, unused) in
            [("PLAINTEXT", 0..2), ("SSL", 0..1), ("SASL_PLAINTEXT", 1..2), ("SASL_SSL", 0..0)]
        {
            assert_eq!(keys_of_other_protocols(&properties, protocol), keys[unused]);
        }
    }
}

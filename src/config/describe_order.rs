//! The order of a resource's keys in DescribeConfigs. Kafka lists them from a hash table that always
//! holds all public keys, so the order never changes, and some clients rely on it.

use ottla_base::common::{java_bucket, java_hash};

/// Keys that share a bucket come in the order in which Kafka defines them. That is the order of
/// their names, except that these come first.
#[rustfmt::skip]
const FIRST_IN_BUCKET: &[&str] = &[
    "segment.bytes", "retention.ms", "flush.messages", "max.compaction.lag.ms", "retention.bytes",
    "remote.log.metadata.manager.listener.name", "group.consumer.max.session.timeout.ms",
    "num.recovery.threads.per.data.dir", "ssl.keystore.type", "metadata.log.segment.bytes",
    "fetch.purgatory.purge.interval.requests", "group.streams.num.standby.replicas",
    "remote.log.manager.fetch.max.bytes.per.second",
    "remote.log.manager.copy.quota.window.size.seconds", "sasl.oauthbearer.scope",
    "group.consumer.max.size", "max.connections", "remote.fetch.max.wait.ms",
    "transaction.partition.verification.enable", "replica.fetch.response.max.bytes",
    "group.max.session.timeout.ms", "early.start.listeners", "log.message.timestamp.before.max.ms",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms",
    "log.cleaner.min.cleanable.ratio", "ssl.keystore.key", "remote.log.storage.manager.class.name",
    "socket.receive.buffer.bytes", "replica.fetch.min.bytes",
    "producer.purgatory.purge.interval.requests", "group.share.max.assignment.interval.ms",
    "log.remote.copy.lag.bytes", "num.io.threads", "sasl.mechanism.controller.protocol",
    "share.fetch.purgatory.purge.interval.requests", "log.cleaner.enable",
    "transaction.state.log.min.isr", "remote.log.metadata.manager.impl.prefix",
    "replica.fetch.backoff.ms", "socket.connection.setup.timeout.ms",
    "remote.log.manager.expiration.thread.pool.size", "ssl.keymanager.algorithm",
    "share.coordinator.threads", "metadata.log.max.snapshot.interval.ms", "compression.lz4.level",
    "log.roll.hours", "remote.log.metadata.manager.class.path", "group.share.max.size",
    "metadata.log.dir", "process.roles", "broker.id", "max.request.partition.size.limit",
    "offsets.topic.compression.codec", "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
];

/// The number of buckets that Kafka's table has for each type of resource.
pub const TOPIC_BUCKETS: usize = 64;
pub const GROUP_BUCKETS: usize = 32;
pub const SUBSCRIPTION_BUCKETS: usize = 4;
pub const BROKER_BUCKETS: usize = 512;

/// What to sort the key `name` by. A key that is not public is listed only if it is set, and first.
pub fn position(name: &str, is_public: bool, buckets: usize) -> (Option<usize>, usize, &str) {
    let bucket = is_public.then(|| java_bucket(java_hash(name), buckets));
    let rank = FIRST_IN_BUCKET.iter().position(|first| *first == name);
    (bucket, rank.unwrap_or(usize::MAX), name)
}

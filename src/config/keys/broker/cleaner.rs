//! Broker keys of the log cleaner. Topic keys control when and how far each log is compacted.

use crate::keys::table::config_keys;

config_keys! {
    /// The log cleaner's threads, memory and throttle.
    CleanerKeys;

    /// Whether the log cleaner runs. Without it, no topic is compacted.
    enable: bool = "true", Any;
        key "log.cleaner.enable", dynamic ReadOnly;
    /// Number of logs that are compacted concurrently.
    threads: i32 = "1", AtLeast(0);
        key "log.cleaner.threads", dynamic ClusterWide;
    /// Total memory of all cleaners for deduplicating keys, in bytes.
    dedupe_buffer_size: i64 = "134217728", Any;
        key "log.cleaner.dedupe.buffer.size", dynamic ClusterWide;
    /// Maximum load factor of the deduplication buffer, from 0 to 1.
    io_buffer_load_factor: f64 = "0.9", Any;
        key "log.cleaner.io.buffer.load.factor", dynamic ClusterWide;
    /// Total memory of all cleaners for I/O buffers, in bytes.
    io_buffer_size: i32 = "524288", AtLeast(0);
        key "log.cleaner.io.buffer.size", dynamic ClusterWide;
    /// Limit on the combined read and write rate of all cleaners.
    io_max_bytes_per_second: f64 = "1.7976931348623157E308", Any;
        key "log.cleaner.io.max.bytes.per.second", dynamic ClusterWide;
    /// How long a cleaner pauses when no log needs cleaning, in milliseconds.
    backoff_ms: i64 = "15000", AtLeast(0);
        key "log.cleaner.backoff.ms", dynamic ClusterWide;
    /// Whether a log within `segment.bytes` is compacted only once the broker has run for its
    /// `segment.ms` or `max.compaction.lag.ms`. `ottla.test` turns it on, unless
    /// `log.cleaner.backoff.ms` is set.
    counts_from_startup: bool = "false", Any;
        key "ottla.log.cleaner.from.startup", dynamic ReadOnly;
}

//! Broker keys of sockets, connections and requests.

use crate::ConfigError;
use crate::keys::table::config_keys;

config_keys! {
    /// Limits of listeners and connections.
    NetworkKeys;

    /// Idle time after which a connection without pending requests is closed.
    connections_max_idle_ms: i64 = "600000", Any;
        key "connections.max.idle.ms", dynamic ReadOnly;
    /// Maximum number of open connections.
    max_connections: i32 = "2147483647", AtLeast(0);
        key "max.connections", dynamic ClusterWide;
    /// Maximum number of open connections from one address.
    max_connections_per_ip: i32 = "2147483647", AtLeast(0);
        key "max.connections.per.ip", dynamic ClusterWide;
    /// Comma-separated `host:number` overrides of `max.connections.per.ip`.
    max_connections_per_ip_overrides: String = "", Any;
        key "max.connections.per.ip.overrides", dynamic ClusterWide;
    /// Largest request in bytes; a larger one closes the connection.
    socket_request_max_bytes: i32 = "104857600", AtLeast(1);
        key "socket.request.max.bytes", dynamic ReadOnly;
    /// Total size of requests in memory at which reading pauses. -1 means 256 MiB.
    queued_max_request_bytes: i64 = "-1", Any;
        key "queued.max.request.bytes", dynamic ReadOnly;
    /// Length of each listener's accept queue.
    socket_listen_backlog_size: i32 = "50", AtLeast(1);
        key "socket.listen.backlog.size", dynamic ReadOnly;
    /// How long a request may wait for another node.
    request_timeout_ms: i32 = "30000", Any;
        key "request.timeout.ms", dynamic ReadOnly;
    /// Maximum size of the records in a Fetch response, regardless of the client's limit.
    fetch_max_bytes: i32 = "57671680", AtLeast(1024);
        key "fetch.max.bytes", dynamic ReadOnly;
    /// Maximum number of cached fetch sessions.
    max_incremental_fetch_session_cache_slots: i32 = "1000", AtLeast(0);
        key "max.incremental.fetch.session.cache.slots", dynamic ReadOnly;
    /// Maximum number of partitions in a DescribeTopicPartitions response.
    max_request_partition_size_limit: i32 = "2000", AtLeast(1);
        key "max.request.partition.size.limit", dynamic ReadOnly;
    /// Maximum size of the metrics in one push of a client, before and after decompression.
    telemetry_max_bytes: i32 = "1048576", AtLeast(1);
        key "telemetry.max.bytes", dynamic ReadOnly;
}

impl NetworkKeys {
    /// Parses `max.connections.per.ip.overrides` into pairs of host and limit.
    ///
    /// # Errors
    /// Fails on an entry that is not of the form `host:number`.
    pub fn connection_overrides(&self) -> Result<Vec<(String, i32)>, ConfigError> {
        let text = &self.max_connections_per_ip_overrides;
        let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        entries
            .map(|entry| {
                let (host, number) = entry.rsplit_once(':')?;
                Some((host.trim().to_owned(), number.trim().parse().ok()?))
            })
            .collect::<Option<_>>()
            .ok_or_else(|| {
                let name = "max.connections.per.ip.overrides";
                ConfigError::invalid_value(name, text, "Each entry must be in the form host:number")
            })
    }
}

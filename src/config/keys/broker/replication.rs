//! Broker keys of replication between brokers.

use std::time::Duration;

use crate::keys::table::config_keys;

config_keys! {
    /// How followers fetch, when they count as in sync, and where leaders should be.
    ReplicationKeys;

    /// How long a follower may stay behind its leader before it leaves the ISR.
    replica_lag_time_max_ms: i64 = "30000", Any;
        key "replica.lag.time.max.ms", dynamic ReadOnly;
    /// Number of connections on which a broker fetches from each leader.
    num_replica_fetchers: i32 = "1", AtLeast(1);
        key "num.replica.fetchers", dynamic ClusterWide;
    /// Longest pause of a follower after a failed fetch.
    replica_fetch_backoff: Duration = "1000", AtLeast(0);
        key "replica.fetch.backoff.ms", dynamic ReadOnly;
    /// Bytes that a follower fetches of one partition at a time. A larger batch is fetched whole.
    replica_fetch_max_bytes: i32 = "1048576", AtLeast(0);
        key "replica.fetch.max.bytes", dynamic ReadOnly;
    /// Bytes for which a follower's fetch waits.
    replica_fetch_min_bytes: i32 = "1", Any;
        key "replica.fetch.min.bytes", dynamic ReadOnly;
    /// Bytes that a follower fetches of all partitions at a time.
    replica_fetch_response_max_bytes: i32 = "10485760", AtLeast(0);
        key "replica.fetch.response.max.bytes", dynamic ReadOnly;
    /// How long a follower's fetch waits for records.
    replica_fetch_wait_max_ms: i32 = "500", Any;
        key "replica.fetch.wait.max.ms", dynamic ReadOnly;
    /// How much longer a follower waits for its leader's response before it reconnects.
    replica_socket_timeout: Duration = "30000", Any;
        key "replica.socket.timeout.ms", dynamic ReadOnly;
    /// `org.apache.kafka.common.replica.RackAwareReplicaSelector` sends a consumer to a follower in
    /// its `client.rack`. With any other value, consumers read from leaders.
    replica_selector_class: Option<String> = null, Any;
        key "replica.selector.class", dynamic ReadOnly;
    /// Bytes per second that a broker sends of throttled replicas to followers outside the ISR.
    leader_throttled_rate: i64 = "9223372036854775807", AtLeast(0);
        key "leader.replication.throttled.rate", dynamic ClusterWide, internal;
    /// Bytes per second that a broker fetches of its throttled replicas outside the ISR.
    follower_throttled_rate: i64 = "9223372036854775807", AtLeast(0);
        key "follower.replication.throttled.rate", dynamic ClusterWide, internal;
    /// Whether the controller hands partitions back to their preferred leaders.
    auto_leader_rebalance_enable: bool = "true", Any;
        key "auto.leader.rebalance.enable", dynamic ReadOnly;
    /// Longest time until a preferred leader that is in sync leads again.
    leader_imbalance_check_interval_seconds: i64 = "300", AtLeast(1);
        key "leader.imbalance.check.interval.seconds", dynamic ReadOnly;
}

impl ReplicationKeys {
    /// Whether consumers are sent to followers in their rack (KIP-392).
    pub fn is_rack_aware(&self) -> bool {
        let class = self.replica_selector_class.as_deref();
        class == Some("org.apache.kafka.common.replica.RackAwareReplicaSelector")
    }
}

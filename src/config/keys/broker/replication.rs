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
    /// How much longer a leader may send no byte before its follower reconnects. It is 10 s unless set.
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
    /// Longest time until a preferred leader that is in sync leads again. Without this setting and
    /// `auto.leader.rebalance.enable`, a broker gets back sooner what it has lost.
    leader_imbalance_check_interval_seconds: i64 = "300", AtLeast(1);
        key "leader.imbalance.check.interval.seconds", dynamic ReadOnly;
    /// Whether the cluster fills new brokers, relieves full disks and replaces the replicas of dead brokers by itself.
    balancer_enable: bool = "false", Any;
        key "ottla.balancer.enable", dynamic ClusterWide;
    /// How long a broker or a log directory must be down before the balancer replaces its replicas.
    balancer_dead_broker_timeout_ms: i64 = "900000", AtLeast(1000);
        key "ottla.balancer.dead.broker.timeout.ms", dynamic ClusterWide;
    /// How long the balancer waits after brokers or operators have changed something, and between plans.
    balancer_delay_ms: i64 = "60000", Between(1000, 86_400_000);
        key "ottla.balancer.delay.ms", dynamic ClusterWide;
    /// With the balancer on, the bytes per second that a broker fetches for its new replicas.
    /// `follower.replication.throttled.rate` takes precedence.
    balancer_throttled_rate: i64 = "52428800", AtLeast(1);
        key "ottla.balancer.throttled.rate", dynamic ClusterWide;
    /// The share of a disk that the balancer leaves free.
    balancer_disk_free_percent: i32 = "15", Between(0, 100);
        key "ottla.balancer.disk.free.percent", dynamic ClusterWide;
    /// Topics that the balancer moves only off dead and retired brokers.
    balancer_excluded_topics: Vec<String> = "", Any;
        key "ottla.balancer.excluded.topics", dynamic ClusterWide;
    /// The nodes that `ottla tools maintenance` has marked. Only the cluster's dynamic default counts.
    maintenance_nodes: Vec<String> = "", NodeIds;
        key "ottla.maintenance.nodes", dynamic ClusterWide;
    /// The nodes that `ottla tools retire` has marked. Only the cluster's dynamic default counts.
    retired_nodes: Vec<String> = "", NodeIds;
        key "ottla.retired.nodes", dynamic ClusterWide;
}

impl ReplicationKeys {
    /// Whether consumers are sent to followers in their rack (KIP-392).
    pub fn is_rack_aware(&self) -> bool {
        let class = self.replica_selector_class.as_deref();
        class == Some("org.apache.kafka.common.replica.RackAwareReplicaSelector")
    }
}

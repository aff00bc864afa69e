//! Ottla's own keys. DescribeConfigs lists them only when they are set.

use crate::keys::table::config_keys;
use ottla_base::common::Secret;

config_keys! {
    /// Settings that have no equivalent in Kafka.
    OttlaKeys;

    /// Number of nodes of a local cluster in this process. If it is not set, the process is one
    /// node.
    brokers: Option<i32> = null, Between(1, 32);
        key "ottla.brokers", dynamic ReadOnly;
    /// Id of a local cluster's first node. The others get the ids that follow it.
    brokers_first_id: i32 = "1", Between(0, 1_000_000);
        key "ottla.brokers.first.id", dynamic ReadOnly;
    /// The client ports of a local cluster's nodes, separated by commas, if they are not to follow
    /// that of `listeners`. 0 picks a free port.
    brokers_ports: Option<String> = null, NotEmpty;
        key "ottla.brokers.ports", dynamic ReadOnly;
    /// Whether tests may control the broker, and so delete all its records. It also shortens waits.
    test: bool = "false", Any;
        key "ottla.test", dynamic ReadOnly;
    /// With `ottla.test`, the path of a snapshot to start from.
    test_from: Option<String> = null, NotEmpty;
        key "ottla.test.from", dynamic ReadOnly;
    /// With `ottla.test`, a JSON Lines file of records to start with.
    test_seed: Option<String> = null, NotEmpty;
        key "ottla.test.seed", dynamic ReadOnly;
    /// With `ottla.test`, a `user:password` for the calls of a test, whatever SASL and the ACLs say.
    /// Kafka's clients, the console and the registry do not know it.
    test_login: Option<Secret> = null, NotEmpty;
        key "ottla.test.login", dynamic ReadOnly;
    /// With `ottla.test`, an older release of Kafka, such as 3.9, whose APIs and features to offer.
    test_as_kafka: Option<String> = null, NotEmpty;
        key "ottla.test.as.kafka", dynamic ReadOnly;
    /// Host of the HTTP listener, and by default of the registry. Beyond loopback, the console is off unless it is asked for.
    http_host: String = "localhost", NotEmpty;
        key "ottla.http.host", dynamic ReadOnly;
    /// Host names, besides those of loopback, to which the HTTP listener answers while it listens
    /// on loopback. The console checks names on every address. `*` allows all.
    http_allowed_hosts: Vec<String> = "", Any;
        key "ottla.http.allowed.hosts", dynamic ReadOnly;
    /// Port of the HTTP listener. 0 picks a free port, and -1 disables HTTP.
    http_port: i32 = "9664", Between(-1, 65_535);
        key "ottla.http.port", dynamic ReadOnly;
    /// Whether the routes below `/nodes` and `/test/` answer other addresses than loopback.
    http_remote_control: bool = "false", Any;
        key "ottla.http.remote.control", dynamic ReadOnly;
    /// Whether the HTTP listener speaks TLS. It uses the `ssl.*` keys, which
    /// `listener.name.http.ssl.*` overrides.
    http_tls: bool = "false", Any;
        key "ottla.http.tls", dynamic ReadOnly;
    /// Whether `/health` and `/metrics` need a login too, like the routes that change something.
    http_login_required: bool = "false", Any;
        key "ottla.http.login.required", dynamic ReadOnly;
    /// The SASL listener whose users may log in over HTTP. Defaults to the first one.
    http_login_listener: Option<String> = null, NotEmpty;
        key "ottla.http.login.listener", dynamic ReadOnly;
    /// Whether the HTTP port has the console: `true`, `false` or `read-only`. If it is not set, the
    /// console is on where that port listens on loopback, and with `ottla.test`.
    console: Option<String> = null, OneOf(&["true", "false", "read-only"]);
        key "ottla.console", dynamic ReadOnly;
    /// Whether this broker serves the schema registry. `ottla.test` turns it on unless it is set.
    registry: bool = "false", Any;
        key "ottla.registry", dynamic ReadOnly;
    /// Host of the schema registry's port. Defaults to `ottla.http.host`.
    registry_host: Option<String> = null, NotEmpty;
        key "ottla.registry.host", dynamic ReadOnly;
    /// Port of the schema registry. 0 picks a free port, and -1 opens none.
    registry_port: i32 = "8081", Between(-1, 65_535);
        key "ottla.registry.port", dynamic ReadOnly;
    /// The client listener whose TLS and authentication the schema registry uses. Defaults to the
    /// one with the strictest security.
    registry_listener: Option<String> = null, NotEmpty;
        key "ottla.registry.listener", dynamic ReadOnly;
    /// The origins, such as `https://tools.example.com`, whose pages may call the schema registry.
    registry_allowed_origins: Vec<String> = "", Any;
        key "ottla.registry.allowed.origins", dynamic ReadOnly;
    /// Whether the topic `_schemas` may be deleted once the schema registry uses it. On a throwaway
    /// broker the default is `true`.
    registry_delete_topic_enable: bool = "false", Any;
        key "ottla.registry.delete.topic.enable", dynamic ReadOnly;
    /// `user:password` pairs, separated by commas. Turns on PLAIN and SCRAM with these users on
    /// every listener. The first user is the node's own, and a super user.
    sasl: Option<Secret> = null, NotEmpty;
        key "ottla.sasl", dynamic ReadOnly;
    /// `user:password` pairs, separated by commas, that may log in with SCRAM unless the metadata
    /// log has a credential for the user.
    scram_users: Option<Secret> = null, NotEmpty;
        key "ottla.scram.users", dynamic ReadOnly;
    /// `auto` turns on TLS on every listener, with certificates that the node makes.
    tls: Option<String> = null, OneOf(&["auto"]);
        key "ottla.tls", dynamic ReadOnly;
    /// Cluster id, 22 characters of base64url. By default a random id is generated at first
    /// startup.
    cluster_id: Option<String> = null, NotEmpty;
        key "ottla.cluster.id", dynamic ReadOnly;
    /// Free disk space below which Produce requests are rejected, so that offsets, indexes and
    /// metadata can still be written. 0 disables the reserve. Defaults to 32 MB, at most a tenth of
    /// the disk.
    disk_reserve_bytes: Option<i64> = null, AtLeast(0);
        key "ottla.disk.reserve.bytes", dynamic ReadOnly;
    /// How long a write, a read or a small sync may take before its log directory counts as
    /// stalled. Other replicas then take over where they can.
    disk_stall_timeout_ms: i32 = "6000", AtLeast(1000);
        key "ottla.disk.stall.timeout.ms", dynamic ReadOnly;
    /// Whether records expire only once the broker has run for their topic's `retention.ms`.
    /// `ottla.test` turns it on, unless `log.retention.check.interval.ms` is set.
    log_retention_from_startup: bool = "false", Any;
        key "ottla.log.retention.from.startup", dynamic ReadOnly;
    /// Whether to serve the API versions that Kafka 4 has removed, except those of Produce and
    /// Fetch. `ottla.test.as.kafka` with a release before 4.0 turns it on.
    removed_api_versions: bool = "false", Any;
        key "ottla.removed.api.versions", dynamic ReadOnly;
    /// Rate at which the background scan checks the logs for corruption. 0 disables the scan.
    log_scan_bytes_per_second: i64 = "4194304", AtLeast(0);
        key "ottla.log.scan.bytes.per.second", dynamic ReadOnly;
    /// Minimum time between the starts of two background scans for corruption. The first begins
    /// this long after startup, but after a minute at the latest.
    log_scan_interval_ms: i64 = "86400000", AtLeast(1);
        key "ottla.log.scan.interval.ms", dynamic ReadOnly;
    /// The broker's memory ceiling. A lower container limit takes precedence. -1 disables the
    /// ceiling, regardless of the container's limit.
    memory_max_bytes: Option<i64> = null, AtLeast(-1);
        key "ottla.memory.max.bytes", dynamic ReadOnly;
    /// Whether a listener without an advertised host gives each client an address that it can
    /// reach, instead of the machine's host name.
    advertise_per_client: bool = "false", Any;
        key "ottla.advertise.per.client", dynamic ReadOnly;
    /// Maximum number of series on `/metrics` that clients have pushed. One client gets a tenth.
    client_metrics_max_series: i32 = "20000", AtLeast(0);
        key "ottla.client.metrics.max.series", dynamic ReadOnly;
    /// Log level, or targets with levels, such as `warn,ottla::broker=debug`.
    log_filter: String = "info", NotEmpty;
        key "ottla.log.filter", dynamic ReadOnly;
}

//! Ottla's own keys. DescribeConfigs lists them only when they are set.

use crate::config::table::config_keys;

config_keys! {
    /// Settings that have no equivalent in Kafka.
    OttlaKeys;

    /// Host of the HTTP listener for `/health` and `/metrics`.
    http_host: String = "localhost", NotEmpty;
        key "ottla.http.host", dynamic ReadOnly;
    /// Port of the HTTP listener; 0: a free one, -1: none.
    http_port: i32 = "9664", Between(-1, 65_535);
        key "ottla.http.port", dynamic ReadOnly;
    /// Id of the cluster, 22 characters of base64url; not set: a random one, made on the first
    /// start.
    cluster_id: Option<String> = null, NotEmpty;
        key "ottla.cluster.id", dynamic ReadOnly;
    /// Room on a disk of logs that clients' records may not take, in bytes: below it produce is
    /// refused, so that offsets, indexes and metadata can still be written; 0: none is kept; not
    /// set: 32 MB, of a small disk a tenth.
    disk_reserve_bytes: Option<i64> = null, AtLeast(0);
        key "ottla.disk.reserve.bytes", dynamic ReadOnly;
    /// The memory that the broker stays within, in bytes. A lower limit of its container counts
    /// instead; -1: no ceiling, whatever the container's limit.
    memory_max_bytes: Option<i64> = null, AtLeast(-1);
        key "ottla.memory.max.bytes", dynamic ReadOnly;
    /// Whether a listener without an advertised host tells each client an address that this client
    /// can reach, instead of the machine's name.
    advertise_per_client: bool = "false", Any;
        key "ottla.advertise.per.client", dynamic ReadOnly;
    /// What is logged: a level, or targets with levels, such as `warn,ottla::broker=debug`.
    log_filter: String = "info", NotEmpty;
        key "ottla.log.filter", dynamic ReadOnly;
}

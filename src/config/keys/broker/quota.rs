//! Broker keys of quotas. The quotas of users, clients and addresses are in the metadata log.

use crate::keys::table::config_keys;

config_keys! {
    /// How rates are measured, and the broker's own limit on new connections.
    QuotaKeys;

    /// Number of windows over which the rates of clients and of new connections are measured.
    quota_window_num: i32 = "11", AtLeast(1);
        key "quota.window.num", dynamic ReadOnly;
    /// Length of each window for the rates of clients and of new connections.
    quota_window_size_seconds: i32 = "1", AtLeast(1);
        key "quota.window.size.seconds", dynamic ReadOnly;
    /// Number of windows whose partition creations and deletions a client may use up at once.
    controller_quota_window_num: i32 = "11", AtLeast(1);
        key "controller.quota.window.num", dynamic ReadOnly;
    /// Length of each window for partition creations and deletions.
    controller_quota_window_size_seconds: i32 = "1", AtLeast(1);
        key "controller.quota.window.size.seconds", dynamic ReadOnly;
    /// Maximum number of new connections per second. Further ones are delayed.
    max_connection_creation_rate: i32 = "2147483647", AtLeast(0);
        key "max.connection.creation.rate", dynamic ClusterWide;
}

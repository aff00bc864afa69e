//! Broker keys of the node's identity and listeners.

use std::time::Duration;

use crate::keys::table::config_keys;

config_keys! {
    /// The node's identity, roles, listeners and quorum. `Listeners` holds the parsed listeners.
    NodeKeys;

    /// Id of this node. It must not change between restarts.
    node_id: i32 = required, AtLeast(0);
        key "node.id", dynamic ReadOnly;
    /// Old name of `node.id`; the two must not differ.
    broker_id: i32 = "-1", Any;
        key "broker.id", dynamic ReadOnly;
    /// Roles of this node: `broker`, `controller` or both.
    process_roles: Vec<String> = required, SomeOf(&["broker", "controller"]);
        key "process.roles", dynamic ReadOnly;
    /// Rack of this broker, which lets consumers prefer replicas in their own rack.
    rack: Option<String> = null, Any;
        key "broker.rack", dynamic ReadOnly;
    /// Comma-separated `NAME://host:port` addresses to listen on. An empty host binds every
    /// address, and port 0 picks a free port.
    listeners: Vec<String> = "PLAINTEXT://:9092", NotEmptyList;
        key "listeners", dynamic PerBroker;
    /// Addresses that are advertised to clients. Defaults to `listeners`.
    advertised_listeners: Option<Vec<String>> = null, NotEmptyList;
        key "advertised.listeners", dynamic ReadOnly;
    /// Security protocol of each listener name.
    listener_security_protocol_map: String =
        "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", Any;
        key "listener.security.protocol.map", dynamic PerBroker;
    /// Listener that other brokers use. Defaults to `security.inter.broker.protocol`.
    inter_broker_listener_name: Option<String> = null, Any;
        key "inter.broker.listener.name", dynamic ReadOnly;
    /// Security protocol between brokers, when `inter.broker.listener.name` is not set.
    security_inter_broker_protocol: String =
        "PLAINTEXT", OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]);
        key "security.inter.broker.protocol", dynamic ReadOnly;
    /// Listeners of the controller.
    controller_listener_names: Vec<String> = required, NotEmptyList;
        key "controller.listener.names", dynamic ReadOnly;
    /// Controllers of the quorum, `id@host:port` separated by commas.
    controller_quorum_voters: Vec<String> = "", Any;
        key "controller.quorum.voters", dynamic ReadOnly;
    /// Controllers to ask for the quorum when `controller.quorum.voters` is empty, `host:port`
    /// separated by commas.
    controller_quorum_bootstrap_servers: Vec<String> = "", Any;
        key "controller.quorum.bootstrap.servers", dynamic ReadOnly;
    /// First voters of a new quorum when `controller.quorum.voters` is empty, as
    /// `kafka-storage format --initial-controllers` takes them. The directory ids may be left out.
    initial_controllers: Vec<String> = "", Any;
        key "ottla.initial.controllers", dynamic ReadOnly;
    /// Whether a controller that finds a quorum through the bootstrap servers makes itself a voter.
    controller_quorum_auto_join_enable: bool = "false", Any;
        key "controller.quorum.auto.join.enable", dynamic ReadOnly;
    /// If set, the least time that a candidate waits for votes. Slow disks lengthen that by themselves.
    controller_quorum_election_timeout: Duration = "1000", AtLeast(0);
        key "controller.quorum.election.timeout.ms", dynamic ReadOnly;
    /// If set, how long controllers bear each other's silence before an election. It is at least 1 s.
    controller_quorum_fetch_timeout: Duration = "2000", AtLeast(0);
        key "controller.quorum.fetch.timeout.ms", dynamic ReadOnly;
    /// If set, the least time that a controller waits for another's answer.
    controller_quorum_request_timeout: Duration = "2000", AtLeast(0);
        key "controller.quorum.request.timeout.ms", dynamic ReadOnly;
    /// Directory of the metadata log. Defaults to the first of `log.dirs`.
    metadata_log_dir: Option<String> = null, Any;
        key "metadata.log.dir", dynamic ReadOnly;
    /// How long a broker may go without a heartbeat before it is fenced.
    broker_session_timeout: Duration = "9000", Any;
        key "broker.session.timeout.ms", dynamic ReadOnly;
    /// Time between a broker's heartbeats to the active controller.
    broker_heartbeat_interval: Duration = "2000", Any;
        key "broker.heartbeat.interval.ms", dynamic ReadOnly;
    /// Whether a broker hands its leaderships over before it shuts down.
    controlled_shutdown_enable: bool = "true", Any;
        key "controlled.shutdown.enable", dynamic ReadOnly;
    /// How long a starting broker tries to register before it gives up.
    initial_broker_registration_timeout: Duration = "60000", Any;
        key "initial.broker.registration.timeout.ms", dynamic ReadOnly;
}

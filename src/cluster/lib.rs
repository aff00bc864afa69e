//! A node's life in a cluster: how it reaches the active controller, follows the metadata log,
//! registers, stays alive, replicates and leaves.
//!
//! - `client.rs`: the [`ControllerClient`], which finds the active controller in this process or on
//!   another node. `requests.rs`: the wire form of a node's own requests.
//! - `local_feed.rs`, `observer.rs`: the first hands a broker the metadata that its node knows to be
//!   committed. A combined node has that from its controller; on any other, the second fetches it.
//! - `lifecycle.rs`: a broker's registration, heartbeats and controlled shutdown.
//!   `metadata_stall.rs`: what a broker does when it no longer follows the metadata.
//!   `pause_watch.rs`: how it notices that it was frozen.
//! - `controller_registration.rs`: a controller's registration.
//! - `producer_ids.rs`: a broker's block of producer ids.
//! - `replica_fetcher/`: a broker's fetches from the leaders that it follows. `isr_reports.rs`: its
//!   changes of the ISRs that it leads. `broker_peers.rs`: its connections to other brokers.
//! - `log_reporter.rs`: how far a broker's logs go, for the elections that depend on it.
//! - `health_reporter.rs`: its stalled disks and unreachable leaders, so that a leader gives way.
//!   `disk_survey.rs`: how full its directories are, for the balancer.
//! - `broker_watch.rs`: how a controller notices that a broker's process is gone.
//! - `release_check.rs`: how a node notices that a running broker's release is too old.
//! - `raft_transport.rs`: carries the quorum's messages in Kafka frames.
//!
//! # Invariants
//! - A request whose response was lost is sent again, so each must be safe to repeat.
//! - A broker's metadata subscribers run on the blocking pool, never on the quorum's thread.
//!
//! The controller's rules and the serving of these requests do not belong here; see `controller`
//! and `broker/handlers/`.

mod broker_peers;
mod broker_watch;
mod client;
mod controller_registration;
mod disk_survey;
mod health_reporter;
mod isr_reports;
mod lifecycle;
mod local_feed;
mod log_reporter;
mod metadata_stall;
mod observer;
mod pause_watch;
mod producer_ids;
mod raft_transport;
mod release_check;
mod replica_fetcher;
mod requests;

use ottla_protocol::error::ErrorCode;

pub use broker_peers::BrokerPeers;
pub use broker_watch::watch_brokers;
pub use client::{ControllerClient, ControllerClientError, LocalController};
pub use controller_registration::register_controller;
pub use health_reporter::HealthReporter;
pub use isr_reports::isr_reporter;
pub use lifecycle::{BrokerLifecycle, StartMode, register_broker};
pub use local_feed::apply_committed;
pub use log_reporter::LogReporter;
pub use observer::{MetadataObserver, discover_cluster_id};
pub use producer_ids::ProducerIdAllocator;
pub use raft_transport::RaftTransport;
pub use release_check::ReleaseCheck;
pub use replica_fetcher::ReplicaFetchers;

/// The longest pause before a controller is asked again, which a failover takes longer at worst.
const RETRY_DELAY_MAX: std::time::Duration = std::time::Duration::from_millis(100);
/// What CLUSTER_AUTHORIZATION_FAILED means in the response to a node's own request.
const NO_CLUSTER_ACTION: &str = "this node's principal lacks CLUSTER_ACTION on the cluster; add it \
    to `super.users` on all nodes";

/// Names the error code of another node, and says what to do if that is clear.
fn describe_code(code: ErrorCode) -> String {
    match code {
        // A leader denies a follower's Fetch for each topic.
        ErrorCode::ClusterAuthorizationFailed | ErrorCode::TopicAuthorizationFailed => {
            format!("{}: {NO_CLUSTER_ACTION}", code.name())
        }
        ErrorCode::UnsupportedVersion => {
            format!(
                "{}: compare the releases of the two nodes, and see the other's log",
                code.name()
            )
        }
        _ => code.name().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use ottla_base::telemetry::loggers::{Loggers, module_filter};

    #[test]
    fn the_logger_of_this_crate_is_ottla_cluster() {
        assert!(Loggers::detached("info").levels().contains_key("ottla::cluster"));
        for (logger, is_shown) in [("ottla::cluster", true), ("ottla::broker", false)] {
            let filter = module_filter(&format!("info,{logger}=debug").parse().unwrap());
            assert_eq!(filter.would_enable(module_path!(), &tracing::Level::DEBUG), is_shown);
        }
    }
}

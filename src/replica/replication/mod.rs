//! The work of replication that spans partitions.
//!
//! - `isr_manager.rs`: a leader's changes of ISRs, on their way to the controller.
//! - `follower.rs`: applies a leader's responses to the local replicas. They are fetched by
//!   `cluster/replica_fetcher/`.
//! - `throttle.rs`: the quota of replicas that are catching up.

mod clocks;
#[cfg(test)]
mod election_tests;
mod follower;
#[cfg(test)]
mod full_disk_tests;
#[cfg(test)]
mod handover_tests;
mod isr_manager;
#[cfg(test)]
mod tests;
mod throttle;

pub(super) use clocks::BrokerClocks;
pub use follower::{PendingTruncation, ReplicaFollower};
pub use isr_manager::{AlterPartitionCallback, IsrManager};
pub use throttle::ReplicationThrottle;

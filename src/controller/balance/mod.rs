//! Where replicas should be (D50).
//!
//! - `plan.rs`: the planner, a pure function that the tools share. `replicas.rs` and `leaders.rs` are its
//!   two halves, and `loads.rs` and `fills.rs` say what counts as more even.
//! - `balancer.rs`: when the controller plans by itself, and which moves it starts. It runs beside the
//!   machine, which only sees the requests of `requests.rs`. `capacities.rs` has what its moves leave of
//!   each broker.

mod balancer;
mod capacities;
mod fills;
mod leaders;
mod loads;
mod plan;
mod replicas;
mod requests;
#[cfg(test)]
mod tests;

pub use balancer::{Balancer, BalancerInput, BalancerStatus};
pub use plan::{PlanBroker, PlanPartition, PlanScope, PlanSpace, plan_replicas};
pub use requests::{DiskReport, DiskReports, LogSize, ReadDiskReportsParams};

//! What runs a node outside the simulation: its `runtimes`, the `control_thread` that owns them, and
//! the `lifecycle` that reacts to signals. `local_cluster` runs several nodes in one process.

pub(crate) mod control_thread;
pub(crate) mod lifecycle;
pub(crate) mod local_cluster;
pub(crate) mod runtimes;

//! The tests that run the binary. They share one executable, which is linked only once.
#![expect(clippy::disallowed_methods, reason = "a user of the binary has no `env` module")]

mod common;
mod local_cluster;
mod rebalance;
mod recover_quorum;
mod secured;
mod test_calls;
mod test_mode;
mod threads;
mod zookeeper;

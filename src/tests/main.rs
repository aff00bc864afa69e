//! The tests of the binary and the library. They share one executable, which is linked only once.
#![expect(clippy::disallowed_methods, reason = "a user of the binary has no `env` module")]

mod build_name;
mod command_docs;
mod common;
mod crash;
// It reads /proc.
#[cfg(target_os = "linux")]
mod embedded;
mod first_use;
mod local_cluster;
mod loggers;
mod rebalance;
mod recover_quorum;
mod secured;
mod test_calls;
mod test_mode;
mod threads;
mod zookeeper;

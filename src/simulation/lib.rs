//! The tests that need a whole node or cluster, and the rules of the repository. Nothing is built
//! from this crate but its tests.
//!
//! - `sim/`: random runs of one node and of clusters, on the simulated `env`. They take minutes, so
//!   they need the feature `sim`.
//! - `*_tests`: scenarios on whole nodes, started by `testing.rs` and asked through `test_client.rs`.
//! - `fuzz_targets.rs`: the table of fuzz targets, which the fuzzer includes too.
//! - `tidy/`: sizes, imports, exports, file names in comments, and that each setting has a reader.
#![cfg(test)]

mod api_tests;
mod authorization_tests;
mod dirs_tests;
mod fault_tests;
mod fuzz_targets;
mod fuzz_tests;
mod lock_tests;
mod memory_tests;
mod metrics_tests;
mod producer_id_tests;
mod quota_tests;
mod replaced_cluster_tests;
mod security_tests;
mod seeding_tests;
mod settings_tests;
#[cfg(feature = "sim")]
mod sim;
mod split_role_tests;
mod test_client;
mod testing;
mod tidy;

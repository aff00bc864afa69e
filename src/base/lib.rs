//! What every other crate builds on. None of it knows Kafka's protocol or settings.
//!
//! - `common`: ids, varints and other small types, and the macro [`invariant!`].
//! - `env`: clock, randomness, files, network and tasks, each real or simulated.
//! - `telemetry`: metrics and logging.
//! - `machine`: the framework for replicated state machines.

pub mod common;
pub mod env;
pub mod machine;
pub mod telemetry;

/// The checkout that this crate was built from, where tests find pages and fixtures.
#[cfg(any(test, feature = "testing"))]
pub fn repository_root() -> &'static std::path::Path {
    std::path::Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

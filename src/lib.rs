//! Ottla is a broker that speaks the Kafka wire protocol. This library runs one inside your
//! program, typically a test.
//!
//! ```
//! use ottla::EmbeddedBroker;
//!
//! let broker = EmbeddedBroker::builder()
//!     .set("group.initial.rebalance.delay.ms", "0")
//!     .topic("orders", 3)
//!     .start()?;
//!
//! // Any Kafka client takes this as its `bootstrap.servers`.
//! let bootstrap_servers = broker.address().to_string();
//! # std::net::TcpStream::connect(bootstrap_servers).unwrap();
//!
//! broker.stop()?;
//! # Ok::<(), ottla::Error>(())
//! ```
//!
//! [`Builder::start_cluster`] starts an [`EmbeddedCluster`] of several nodes instead.
//!
//! # Features
//!
//! - `tools` (default) adds Kafka's command-line tools to the binary. It compiles librdkafka and
//!   OpenSSL, so turn default features off if you only need the library.
//! - `internals` is for Ottla's own benchmarks, compatibility tests and fuzzer. What it exposes may
//!   change in any release.

#![cfg_attr(not(feature = "internals"), warn(missing_docs))]
// Some decoders and re-exports serve only the tools. The default build reports what is really unused.
#![cfg_attr(
    not(feature = "tools"),
    allow(dead_code, unused_imports, unfulfilled_lint_expectations)
)]

// These modules are private, so `pub` inside them reaches no further than this crate and the
// compiler reports what is unused. ARCHITECTURE.md is their map.
mod broker;
mod cli;
mod cluster;
mod common;
mod config;
mod controller;
mod coordinator;
mod embedded;
mod env;
#[cfg(any(test, feature = "internals"))]
mod fuzz;
mod http;
mod machine;
mod metadata;
mod net;
mod node;
mod program;
mod protocol;
mod quorum;
mod quota;
mod replica;
mod security;
mod storage;
mod telemetry;
#[cfg(test)]
mod tidy;
#[cfg(feature = "tools")]
mod tools;

#[cfg(feature = "internals")]
#[doc(hidden)]
pub mod internals;

pub(crate) use common::invariant;
pub use embedded::{Builder, EmbeddedBroker, EmbeddedCluster, Error};
#[doc(hidden)]
pub use program::run_program;

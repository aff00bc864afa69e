//! Ottla is a broker that speaks the Kafka wire protocol. This library runs one inside your
//! program, typically a test.
//!
//! ```
//! use ottla::EmbeddedBroker;
//!
//! let broker = EmbeddedBroker::builder()
//!     .set("num.partitions", "2")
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
//! [`Builder::start_cluster`] starts an [`EmbeddedCluster`] of several nodes instead. After
//! [`Builder::test`], both can be reset, forked and made to fail: see [`TestCalls`].
//!
//! # Features
//!
//! `tools` (default) adds Kafka's command-line tools to the binary. Turn default features off if
//! you only need the library.

#![warn(missing_docs)]

mod cli;
mod embedded;
mod program;

pub use embedded::{Builder, EmbeddedBroker, EmbeddedCluster, Error, TestCalls};
pub use ottla_node::{
    AdvanceResult, Fault, FaultCount, JournalEntry, JournalItem, JournalQuery, ReadQuery, Record,
    RequestMatch, SeedOptions, StoredRecord,
};
#[doc(hidden)]
pub use program::run_program;

/// The release, and what `build.rs` has found to tell this build from others.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("BUILD_NAME"), ")");

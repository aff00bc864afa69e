//! TLS on rustls, with the stores and the rules that Kafka's users know from Java.
//!
//! - `stores/`: the formats JKS, PKCS12 and PEM. `sources.rs` finds the stores in the settings.
//! - `identity.rs`: a node's key and chain. `trust/`: whether a peer's chain is trusted.
//! - `names.rs`, `hosts.rs`: the names in a certificate, and the hosts that they stand for.
//! - `mapping.rs`, `java_regex.rs`: the principal that they give.
//! - `adapters.rs`, `context.rs`: these as rustls configurations, and which may replace which.
//! - `provider.rs`, `signatures.rs`: the cryptographic algorithms.
//! - `listener.rs`: the current configurations of one listener.
//! - `generate.rs`: the authority and the certificates of `--tls auto`.
//!
//! Sockets do not belong here, nor does the watch on the files (`node/security/certificates.rs`).

mod adapters;
mod context;
mod error;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
mod generate;
mod hosts;
mod identity;
pub(crate) mod java_regex;
mod listener;
mod mapping;
mod names;
mod provider;
mod signatures;
mod sources;
mod stores;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod trust;

pub use context::{client_config, client_config_with_stores, unsupported_algorithms};
pub use error::{StoreError, TlsError};
pub use generate::generate;
pub use hosts::server_name;
pub use identity::Identity;
pub use listener::ListenerTls;
pub use sources::{RevocationFile, StoreDigest, StoreFiles};
pub use stores::KeyStore;
pub use trust::TrustStore;

//! TLS on rustls, with the stores and the rules that Kafka's users know from Java.
//!
//! - `stores/`: the formats JKS, PKCS12 and PEM. `sources.rs` finds the stores in the settings.
//! - `identity.rs`: a node's key and chain. `trust.rs`: whether a peer's chain is trusted.
//! - `names.rs`, `mapping.rs`: the names in a certificate, and the principal that they give.
//! - `adapters.rs`, `context.rs`: these as rustls configurations, and which may replace which.
//! - `provider.rs`: the cryptographic algorithms.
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
mod identity;
mod listener;
mod mapping;
mod names;
mod provider;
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
pub use identity::Identity;
pub use listener::ListenerTls;
pub use names::server_name;
pub use sources::{StoreDigest, StoreFiles};
pub use stores::KeyStore;
pub use trust::TrustStore;

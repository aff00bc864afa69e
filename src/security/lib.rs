//! Authentication and authorization of clients and nodes, and the clients' quotas and metrics.
//!
//! - `tls/`: key stores, rustls configurations, and the principal of a certificate.
//! - `sasl/`: JAAS, and both sides of each mechanism, as exchanges of bytes.
//! - `http.rs`: the HTTP client that fetches tokens and keys, which the tools share.
//! - `session.rs`: who a connection's requests come from.
//! - `software.rs`: which library a client is.
//! - `authorizer.rs`: the [`Authorizer`] trait with its resources and operations.
//! - `acl/`: ACLs, their filters, and the authorizer that decides by them.
//! - `quota/`: which quota applies to a client, its usage, and the throttle time.
//! - `client_metrics/`: which metrics a client should push, and what it has pushed.
//!
//! The order of a connection's requests (`net`), Kafka's error codes and the storage of rules
//! (`metadata`) do not belong here. Neither do the permissions that each API requires, which are in
//! `broker::authorization`.

pub mod acl;
mod authorizer;
pub mod client_metrics;
pub mod http;
pub mod quota;
pub mod sasl;
mod session;
mod software;
pub mod tls;

pub use authorizer::{AclOperation, Authorizer, ClientIdentity, Resource};
pub use session::{Principal, Session};
pub use software::ClientLibrary;

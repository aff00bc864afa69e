//! Authentication and authorization of clients.
//!
//! - `session.rs`: the authentication state of one connection, without I/O.
//! - `authorizer.rs`: the [`Authorizer`] trait with its resources and operations.
//!
//! TLS, SASL and ACLs are not implemented: every session is anonymous, and a node runs without an
//! authorizer, which allows everything.
//!
//! Sockets, Kafka error codes and the storage of rules do not belong here. Neither do the
//! permissions that each API requires, which are in `broker::authorization`.

mod authorizer;
mod session;

pub use authorizer::{AclOperation, Authorizer, ClientIdentity, Resource};
pub use session::{Principal, Session};

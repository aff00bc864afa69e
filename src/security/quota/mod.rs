//! Client quotas: which one applies to a client, how much of it is used, and how long to wait.
//!
//! - `table.rs`: the quotas that are set, and Kafka's eight levels of precedence.
//! - `rate.rs`: Kafka's sampled rate, from which a throttle time follows.
//! - `clients.rs`: the usage of bytes and request time. `mutations.rs`: that of partitions created
//!   and deleted. `connections.rs`: that of new connections, by address.
//! - `recent.rs`: the bounded map that holds all usage. `gauges.rs`: its metrics.
//!
//! Invariants: nothing is measured unless a quota applies. Usage does not remember the quota that
//! it was measured against, so a changed quota applies to the next request.
//!
//! How quotas are stored (`metadata`), which requests are exempt (`broker`) and how a connection
//! waits (`net`) do not belong here.

mod clients;
mod connections;
mod gauges;
mod mutations;
mod rate;
mod recent;
mod table;
#[cfg(test)]
mod tests;

pub use clients::{Client, ClientQuotas, QuotaSettings};
pub use connections::{AddressQuotas, ConnectionRates};
pub use mutations::{MutationQuota, QuotaExceeded};
pub use rate::Windows;
pub use table::{EntityName, EntityType, QuotaEntity, QuotaKey, QuotaTable, QuotaValues};

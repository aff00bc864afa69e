//! Schemas of the requests and responses that use kafka-protocol's codec, one file per API family.
//! They serve the guard and the comparison with Kafka's schema files.
//!
//! Each struct must have the same name as in the library, because the guard charges the size of the
//! library's type. A wrong name does not compile. Messages with Ottla's own codec belong in
//! `messages/`.

mod acls;
mod client_quotas;
mod cluster;
mod configs;
mod consumer_groups;
mod delegation_tokens;
mod features;
mod groups;
mod log_dirs;
mod producers;
mod sasl;
mod scram_credentials;
mod topics;
mod transactions;

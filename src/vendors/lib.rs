//! What lets Ottla's container image stand in for those of other vendors.
//!
//! `image.rs` has the files, variables and log lines of Kafka's images. `zookeeper.rs` asks who is
//! at `zookeeper.connect`, which the settings depend on. `redpanda/` and `registry_service/` stand in
//! for the images of Redpanda and of Confluent's registry, with the ports of `relay.rs`.
//!
//! Nothing that a broker needs outside the image belongs here. The variables of Kafka's images
//! become settings in `config`. Redpanda's command lines are tested whole, in `cli/redpanda_tests.rs`.
//!
//! The image's start scripts only `exec` the binary, so this logic is tested as Rust and works on a
//! read-only root. No Cargo feature removes it, because builds with `--no-default-features` have
//! always included it.

pub mod image;
pub mod redpanda;
pub mod registry_service;
mod relay;
pub mod zookeeper;

//! Tests of the group coordinator. They use virtual time and no sockets. Most drive the machine
//! directly (`fixture.rs`); `coordinator.rs` and `sim/` use runtimes (`coordinator_fixture.rs`).

mod bench;
mod cluster;
mod consumers;
mod coordinator;
mod offsets;
mod others;
mod reasons;
mod rebalance;
mod sim;
mod states;
mod statics;
mod transactions;

//! Behaviours of the group coordinator, asked of the machine without sockets and sleeps.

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

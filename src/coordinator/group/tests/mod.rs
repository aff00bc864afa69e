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

// The test files import these with `use super::*`.
use super::GroupCoordinator;
use super::consumer::*;
use super::delete::{DeleteGroup, DeleteTopicOffsets};
use super::describe::{DescribeClassicGroup, ListShardGroups};
use super::error::*;
use super::events::{RebalanceReason, RebalanceStart};
use super::join::JoinTicket;
use super::machine::{DeletionProgress, GroupConfig, GroupEffect, GroupInputs, GroupSoftState};
use super::record::GroupRecord;
use super::state::{GroupMachine, GroupMetadata};
use super::sync::SyncTicket;
use super::types::*;

//! Tests of the group coordinator. They use virtual time and no sockets. Most drive the machine
//! directly (`fixture.rs`); `coordinator.rs` and `sim/` use runtimes (`coordinator_fixture.rs`).
//! "Probe C051" and the like refer to the matching case in `compat-tests/protocol/probes`.

mod ahead;
mod consumer_groups;
mod coordinator;
mod coordinator_fixture;
mod events;
mod fixture;
mod offsets;
mod pacing;
mod rebalance;
mod rebalance_properties;
mod share_groups;
mod sim;
mod states;
mod static_members;
mod streams;
mod transactions;

// The test files import these with `use super::*`.
use super::classic::{JoinTicket, SyncTicket};
use super::consumer::*;
use super::decider::DeletionProgress;
use super::delete::DeleteGroup;
use super::describe::DescribeClassicGroup;
use super::error::*;
use super::events::{RebalanceReason, RebalanceStart};
use super::machine::{GroupEffect, GroupInputs, GroupSoftState};
use super::membership::*;
use super::offsets::DeleteTopicOffsets;
use super::record::GroupRecord;
use super::state::{GroupMachine, GroupMetadata};
use super::types::*;
use super::{GroupCoordinator, KafkaReplay};
use ottla_config::GroupKeys;

/// Whatever the coordinator writes, Kafka must be able to load after an export.
fn assert_kafka_accepts(kafka: &mut KafkaReplay, record: &ottla_base::machine::JournalRecord) {
    let key = record.key.as_ref().expect("every record has a key");
    assert!(kafka.accepts(key, record.value.is_some()), "Kafka rejects {record:?}");
}

//! Transactions in the simulated broker: clients write to a topic and commit offsets in
//! transactions, lose answers, are fenced by themselves and send late what they once sent; readers
//! of committed records must see each transaction whole or not at all.

mod client;
mod look;
mod model;
mod read;

pub use client::SimTxnProducer;
pub use look::{end_all_and_verify, verify_committed};
pub use model::TxnModel;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, FindCoordinatorRequest};
use kafka_protocol::messages::{GroupId, TopicName, TransactionalId};
use kafka_protocol::protocol::StrBytes;

use super::SimContext;
use super::wire::SimConnection;
use crate::env::Random;

pub const PRODUCER_COUNT: usize = 2;
const PARTITION_COUNT: i32 = 2;
/// Codes that say: later.
const RETRIABLE_ERRORS: [i16; 5] = [14, 15, 16, 19, 51];
/// Codes that say: another has the transactional id, or the transaction is over.
const TXN_ENDED_ERRORS: [i16; 5] = [47, 48, 49, 90, 120];
/// Tries until a coordinator is loaded, or the transaction before is complete.
const ATTEMPTS_MAX: usize = 100;
const TRANSACTION_KEY_TYPE: i8 = 1;
const TOPIC_ALREADY_EXISTS: i16 = 36;

pub fn new_producers(random: &Random) -> [SimTxnProducer; PRODUCER_COUNT] {
    [0, 1].map(|id| SimTxnProducer::new(id, random.next_u64()))
}

fn topic_name(generation: u64) -> TopicName {
    TopicName(StrBytes::from_string(format!("transactional-{generation}")))
}

fn transactional_id(generation: u64, writer: usize) -> TransactionalId {
    TransactionalId(StrBytes::from_string(format!("writer-{generation}-{writer}")))
}

fn group_id(generation: u64, writer: usize) -> GroupId {
    GroupId(StrBytes::from_string(format!("group-{generation}-{writer}")))
}

/// Makes the topic, and those of the coordinators. The inner value: whether they are there.
async fn ensure_topics(
    lab: &SimContext,
    wire: &mut SimConnection,
    generation: u64,
) -> Option<bool> {
    let topic = CreatableTopic::default()
        .with_name(topic_name(generation))
        .with_num_partitions(PARTITION_COUNT)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let code = wire.call(&request, 7).await?.topics[0].error_code;
    if code != 0 && code != TOPIC_ALREADY_EXISTS {
        lab.assert_error_allowed("create a topic", code);
        return Some(false);
    }
    for writer in 0..PRODUCER_COUNT {
        let keys = [
            (TRANSACTION_KEY_TYPE, transactional_id(generation, writer).0),
            (0, group_id(generation, writer).0),
        ];
        for (kind, key) in keys {
            let request = FindCoordinatorRequest::default()
                .with_key_type(kind)
                .with_coordinator_keys(vec![key]);
            let code = wire.call(&request, 4).await?.coordinators[0].error_code;
            if code != 0 {
                lab.assert_error_allowed("find a coordinator", code);
                return Some(false);
            }
        }
    }
    Some(true)
}

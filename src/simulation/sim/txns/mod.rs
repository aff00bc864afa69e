//! Transactions in the simulation. Producers write records and commit offsets transactionally, lose
//! responses, fence their earlier instances and send zombie requests. A `read_committed` consumer
//! must see each transaction completely or not at all.
//!
//! `client.rs` has the producer, `read.rs` the consumer, `model.rs` the expected state, and
//! `verify.rs` the checks after startup.

mod client;
mod model;
mod read;
mod verify;

pub use client::SimTxnProducer;
pub use model::TxnModel;
pub use read::{READ_COMMITTED, visit_committed, visit_committed_records};
pub use verify::{end_all_and_verify, verify_committed};

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, FindCoordinatorRequest};
use kafka_protocol::messages::{GroupId, TopicName, TransactionalId};
use kafka_protocol::protocol::StrBytes;

use super::SimContext;
use super::connection::SimConnection;
use ottla_base::env::Random;

pub const PRODUCER_COUNT: usize = 2;
const PARTITION_COUNT: i32 = 2;
/// The three coordinator availability errors, NOT_ENOUGH_REPLICAS and CONCURRENT_TRANSACTIONS.
const RETRIABLE_ERRORS: [i16; 5] = [14, 15, 16, 19, 51];
/// The error codes which mean that the producer was fenced or its transaction is over.
pub const TXN_ENDED_ERRORS: [i16; 5] = [47, 48, 49, 90, 120];
/// The number of attempts while a coordinator loads or the previous transaction completes.
const ATTEMPTS_MAX: usize = 100;
const TRANSACTION_KEY_TYPE: i8 = 1;
const TOPIC_ALREADY_EXISTS: i16 = 36;

pub fn new_producers(random: &Random) -> [SimTxnProducer; PRODUCER_COUNT] {
    [0, 1].map(|id| SimTxnProducer::new(id, random.next_u64()))
}

fn topic_name(generation: u64) -> TopicName {
    TopicName(StrBytes::from_string(format!("transactional-{generation}")))
}

fn transactional_id(generation: u64, producer: usize) -> TransactionalId {
    TransactionalId(StrBytes::from_string(format!("writer-{generation}-{producer}")))
}

fn group_id(generation: u64, producer: usize) -> GroupId {
    GroupId(StrBytes::from_string(format!("group-{generation}-{producer}")))
}

/// Creates the data topic and the coordinators' internal topics. Returns whether they all exist.
async fn ensure_topics(
    context: &SimContext,
    connection: &mut SimConnection,
    generation: u64,
) -> Option<bool> {
    let topic = CreatableTopic::default()
        .with_name(topic_name(generation))
        .with_num_partitions(PARTITION_COUNT)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let code = connection.call(&request, 7).await?.topics[0].error_code;
    if code != 0 && code != TOPIC_ALREADY_EXISTS {
        context.assert_error_allowed("CreateTopics", code);
        return Some(false);
    }
    for producer in 0..PRODUCER_COUNT {
        let keys = [
            (TRANSACTION_KEY_TYPE, transactional_id(generation, producer).0),
            (0, group_id(generation, producer).0),
        ];
        for (key_type, key) in keys {
            let request = FindCoordinatorRequest::default()
                .with_key_type(key_type)
                .with_coordinator_keys(vec![key]);
            let code = connection.call(&request, 4).await?.coordinators[0].error_code;
            if code != 0 {
                context.assert_error_allowed("FindCoordinator", code);
                return Some(false);
            }
        }
    }
    Some(true)
}

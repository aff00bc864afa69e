//! Checks the broker against the transaction model, both with open transactions and after ending
//! them all.

use std::time::Duration;

use kafka_protocol::messages::OffsetFetchRequest;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};

use super::super::SimContext;
use super::super::connection::SimConnection;
use super::client::SimTxnProducer;
use super::read::read_committed;
use super::{
    ATTEMPTS_MAX, PARTITION_COUNT, PRODUCER_COUNT, RETRIABLE_ERRORS, ensure_topics, group_id,
    topic_name,
};
use ottla_base::common::Offset;

/// Reads all committed records and checks each against the model.
pub async fn verify_committed(context: &SimContext) -> Option<()> {
    let mut connection = SimConnection::open(context).await?;
    let generation = context.model().txns.generation;
    if ensure_topics(context, &mut connection, generation).await? {
        read_all_partitions(context, &mut connection).await?;
    }
    Some(())
}

/// Returns whether every read reached the high watermark, meaning that no transaction is open.
async fn read_all_partitions(context: &SimContext, connection: &mut SimConnection) -> Option<bool> {
    let mut reached_end = true;
    for partition in 0..PARTITION_COUNT {
        let mut from = 0;
        loop {
            let Some((next, end)) =
                read_committed(context, connection, partition, from, 700).await?
            else {
                return Some(false);
            };
            if next == from {
                reached_end &= next == end;
                break;
            }
            from = next;
        }
    }
    Some(reached_end)
}

/// Ends all transactions by reinitialising their producers. Then asserts that none is open and that
/// the records and committed offsets match the model.
pub async fn end_all_and_verify(
    context: &SimContext,
    producers: &mut [SimTxnProducer; PRODUCER_COUNT],
) -> Option<()> {
    let mut connection = SimConnection::open(context).await?;
    let generation = context.model().txns.generation;
    if !ensure_topics(context, &mut connection, generation).await? {
        return Some(());
    }
    for producer in &mut *producers {
        if !producer.init_producer_id(context, &mut connection).await? {
            return Some(());
        }
    }
    let reached_end = read_all_partitions(context, &mut connection).await?;
    let mut committed_offsets = Vec::new();
    for producer in 0..PRODUCER_COUNT {
        let Some(offset) =
            fetch_committed_offset(context, &mut connection, generation, producer).await?
        else {
            return Some(());
        };
        committed_offsets.push(offset);
    }
    // A full or failed disk can delay the markers, so leave the check to the next boot.
    if context.disk.faults_hit() > 0 {
        return Some(());
    }
    assert!(reached_end, "a transaction is still open after InitProducerId");
    context.model().txns.verify_final_state(&committed_offsets);
    Some(())
}

/// Fetches the committed offset of a producer's group. Returns `Some(None)` if the broker responds
/// with an error, and `Some(Some(None))` if nothing is committed.
async fn fetch_committed_offset(
    context: &SimContext,
    connection: &mut SimConnection,
    generation: u64,
    producer: usize,
) -> Option<Option<Option<Offset>>> {
    let topic = OffsetFetchRequestTopics::default()
        .with_name(topic_name(generation))
        .with_partition_indexes(vec![0]);
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(group_id(generation, producer))
        .with_topics(Some(vec![topic]));
    let request = OffsetFetchRequest::default().with_groups(vec![group]).with_require_stable(true);
    for _ in 0..ATTEMPTS_MAX {
        let response = connection.call(&request, 8).await?;
        let group = &response.groups[0];
        let code = match group.error_code {
            0 => group.topics[0].partitions[0].error_code,
            code => code,
        };
        match code {
            0 => {
                let offset = group.topics[0].partitions[0].committed_offset;
                return Some(Some(Some(offset).filter(|offset| *offset >= 0)));
            }
            code if RETRIABLE_ERRORS.contains(&code) => {
                context.env.clock.sleep(Duration::from_millis(100)).await;
            }
            code => {
                context.assert_error_allowed("OffsetFetch", code);
                return Some(None);
            }
        }
    }
    context.assert_error_allowed("OffsetFetch retries exhausted", 14);
    Some(None)
}

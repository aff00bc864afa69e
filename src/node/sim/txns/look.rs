//! Looks at transactions: in between, and once all of them have ended.

use std::time::Duration;

use kafka_protocol::messages::OffsetFetchRequest;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};

use super::super::SimContext;
use super::super::wire::SimConnection;
use super::client::SimTxnProducer;
use super::read::read_committed;
use super::{
    ATTEMPTS_MAX, PARTITION_COUNT, PRODUCER_COUNT, RETRIABLE_ERRORS, ensure_topics, group_id,
    topic_name,
};
use crate::common::Offset;

/// Reads all that is committed. `None`: the node is gone.
pub async fn verify_committed(lab: &SimContext) -> Option<()> {
    let mut wire = SimConnection::open(lab).await?;
    let generation = lab.model().txns.generation;
    if ensure_topics(lab, &mut wire, generation).await? {
        read_all_partitions(lab, &mut wire).await?;
    }
    Some(())
}

/// Whether all was read to the end: nothing is open.
async fn read_all_partitions(lab: &SimContext, wire: &mut SimConnection) -> Option<bool> {
    let mut is_all = true;
    for part in 0..PARTITION_COUNT {
        let mut from = 0;
        loop {
            let Some((next, end)) = read_committed(lab, wire, (part, from), 700).await? else {
                return Some(false);
            };
            if next == from {
                is_all &= next == end;
                break;
            }
            from = next;
        }
    }
    Some(is_all)
}

/// Ends all transactions by taking their ids over: then no partition has anything open, and what
/// is there is what was promised.
pub async fn end_all_and_verify(
    lab: &SimContext,
    writers: &mut [SimTxnProducer; PRODUCER_COUNT],
) -> Option<()> {
    let mut wire = SimConnection::open(lab).await?;
    let generation = lab.model().txns.generation;
    if !ensure_topics(lab, &mut wire, generation).await? {
        return Some(());
    }
    for writer in &mut *writers {
        if !writer.init_producer_id(lab, &mut wire).await? {
            return Some(());
        }
    }
    let is_all = read_all_partitions(lab, &mut wire).await?;
    let mut positions = Vec::new();
    for writer in 0..PRODUCER_COUNT {
        let Some(position) = fetch_committed_offset(lab, &mut wire, (generation, writer)).await?
        else {
            return Some(());
        };
        positions.push(position);
    }
    // What a full or broken disk keeps up is looked at in the next life.
    if lab.disk.faults_hit() > 0 {
        return Some(());
    }
    assert!(is_all, "a transaction is open though its id was taken over");
    lab.model().txns.verify_final_state(&positions);
    Some(())
}

/// The position of a writer's group. The outer inner `None`: it cannot be had now.
async fn fetch_committed_offset(
    lab: &SimContext,
    wire: &mut SimConnection,
    (generation, writer): (u64, usize),
) -> Option<Option<Option<Offset>>> {
    let topic = OffsetFetchRequestTopics::default()
        .with_name(topic_name(generation))
        .with_partition_indexes(vec![0]);
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(group_id(generation, writer))
        .with_topics(Some(vec![topic]));
    let request = OffsetFetchRequest::default().with_groups(vec![group]).with_require_stable(true);
    for _ in 0..ATTEMPTS_MAX {
        let response = wire.call(&request, 8).await?;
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
                lab.env().clock.sleep(Duration::from_millis(100)).await;
            }
            code => {
                lab.assert_error_allowed("a position", code);
                return Some(None);
            }
        }
    }
    lab.assert_error_allowed("a position in time", 14);
    Some(None)
}

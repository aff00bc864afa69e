//! Reading committed records, as consumers do: transactional records count unless the answer's list
//! says that their transaction was aborted.

use std::collections::BTreeSet;

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;

use super::super::SimContext;
use super::super::model::RecordValue;
use super::super::wire::SimConnection;
use super::topic_name;
use crate::common::Offset;
use crate::protocol::batch::{EndTxnMarker, batches, records};

const READ_COMMITTED: i8 = 1;

/// Reads a partition from `from` on and tells the model what it sees. The inner `None`: it cannot
/// be read now; else the offset to go on from, and the high watermark.
pub async fn read_committed(
    lab: &SimContext,
    wire: &mut SimConnection,
    (part, from): (i32, Offset),
    bytes_max: i32,
) -> Option<Option<(Offset, Offset)>> {
    let generation = lab.model().txns.generation;
    let partition = FetchPartition::default()
        .with_partition(part)
        .with_fetch_offset(from)
        .with_partition_max_bytes(bytes_max);
    let topic =
        FetchTopic::default().with_topic(topic_name(generation)).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_replica_id((-1).into())
        .with_max_wait_ms(0)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_isolation_level(READ_COMMITTED)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    let response = wire.call(&request, 12).await?;
    let found = &response.responses[0].partitions[0];
    if found.error_code != 0 {
        lab.assert_error_allowed("read committed records", found.error_code);
        return Some(None);
    }
    assert!(found.last_stable_offset <= found.high_watermark);
    let mut model = lab.model();
    let next = visit_committed_records(found, from, |at, value| {
        model.txns.observe_record(part, at, value)
    });
    assert!(next <= found.last_stable_offset.max(from), "read past the last stable offset");
    Some(Some((next, found.high_watermark)))
}

/// Shows what counts; the offset after the last batch.
fn visit_committed_records(
    found: &PartitionData,
    from: Offset,
    mut sees: impl FnMut(Offset, RecordValue),
) -> Offset {
    let mut aborted: Vec<_> = found.aborted_transactions.iter().flatten().collect();
    aborted.sort_by_key(|txn| std::cmp::Reverse(txn.first_offset));
    let (mut skipped, mut next) = (BTreeSet::new(), from);
    let bytes = found.records.clone().unwrap_or_default();
    for batch in batches(&bytes) {
        let (header, batch) = batch.expect("a whole batch");
        next = header.next_offset();
        while aborted.last().is_some_and(|txn| txn.first_offset <= header.last_offset()) {
            skipped.extend(aborted.pop().map(|txn| txn.producer_id.0));
        }
        let producer = header.producer_id.0;
        for record in records(&batch) {
            let record = record.expect("a record");
            if header.is_control() {
                let (key, value) = (record.key.expect("a key"), record.value.expect("a value"));
                let marker = EndTxnMarker::parse(&key, &value).expect("a marker");
                if !marker.commit {
                    skipped.remove(&producer);
                }
            } else if record.offset >= from && !skipped.contains(&producer) {
                let value = record.value.expect("a value");
                sees(
                    record.offset,
                    RecordValue::from_be_bytes(value[..].try_into().expect("8 bytes")),
                );
            }
        }
    }
    next
}

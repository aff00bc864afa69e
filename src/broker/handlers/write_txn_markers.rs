//! WriteTxnMarkers (key 27): ends transactions in partitions. It is sent by a transaction
//! coordinator, or by an operator who aborts a hanging transaction (KIP-664). v2 adds the
//! transaction version (KIP-1228).

use std::collections::BTreeMap;

use super::{Call, Handler};
use crate::Broker;
use crate::convert::{arc_str, wire_str};
use ottla_base::common::{
    IntoBTree, NO_OFFSET, ProducerEpoch, ProducerId, TopicName, TopicPartition, TxnEnd,
};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::transactions::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult,
};
use ottla_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

impl Handler for WriteTxnMarkersRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let markers = &call.request.markers;
        let codes =
            broker.markers.write(markers.iter().flat_map(partition_markers).collect()).await;
        let mut response = to_response(markers, codes);
        for topic in response.markers.iter_mut().flat_map(|it| &mut it.topics) {
            for result in topic.partitions.iter_mut().filter(|it| it.error_code == 0) {
                let end_offset = broker.markers.marker_end(&topic.name, result.partition_index);
                result.end_offset = end_offset.unwrap_or(NO_OFFSET);
            }
        }
        response
    }
}

/// `codes` has one entry per partition of `markers`, in order.
pub fn to_response(
    markers: &[WritableTxnMarker],
    codes: impl IntoIterator<Item = ErrorCode>,
) -> WriteTxnMarkersResponse {
    // Kafka groups the results by producer. For a duplicate partition the last result wins.
    let named = markers.iter().filter(|marker| !marker.topics.is_empty());
    let empty_results = named.map(|marker| (marker.producer_id, CodesByTopic::new()));
    let mut results = empty_results.into_btree_map();
    for ((partition, end), code) in markers.iter().flat_map(partition_markers).zip(codes) {
        let topics = results.entry(end.producer_id.0).or_default();
        topics.entry(partition.topic).or_default().insert(partition.partition, code);
    }
    let results =
        results.into_iter().map(|(producer_id, topics)| marker_result(producer_id, topics));
    WriteTxnMarkersResponse::default().with_markers(results.collect())
}

/// The error codes of one producer's markers, by topic and partition.
type CodesByTopic = BTreeMap<TopicName, BTreeMap<i32, ErrorCode>>;

fn partition_markers(
    marker: &WritableTxnMarker,
) -> impl Iterator<Item = (TopicPartition, TxnEnd)> + '_ {
    let end = TxnEnd {
        producer_id: ProducerId(marker.producer_id),
        producer_epoch: ProducerEpoch(marker.producer_epoch),
        commit: marker.transaction_result,
        coordinator_epoch: marker.coordinator_epoch,
        transaction_version: marker.transaction_version.into(),
        expected_last_offset: None,
    };
    let partitions = marker.topics.iter().flat_map(|topic| {
        let name = arc_str(&topic.name);
        let all = topic.partition_indexes.iter();
        all.map(move |index| TopicPartition::new(name.clone(), *index))
    });
    partitions.map(move |partition| (partition, end))
}

fn marker_result(producer_id: i64, topics: CodesByTopic) -> WritableTxnMarkerResult {
    let partition = |(partition_index, code)| {
        WritableTxnMarkerPartitionResult::default()
            .with_partition_index(partition_index)
            .with_error_code(code as i16)
    };
    let topics = topics.into_iter().map(|(name, partitions)| {
        WritableTxnMarkerTopicResult::default()
            .with_name(wire_str(&name))
            .with_partitions(partitions.into_iter().map(partition).collect())
    });
    WritableTxnMarkerResult::default().with_producer_id(producer_id).with_topics(topics.collect())
}

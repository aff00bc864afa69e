//! ListOffsets (key 2): looks up offsets by timestamp or by a marker such as earliest or latest. v4
//! adds leader epochs, v7 the largest timestamp (KIP-734), and v8, v9 and v11 tiered storage.

use std::collections::HashSet;

use super::{Call, Handler};
use crate::Broker;
use crate::convert::current_epoch;
use crate::duplicates::merge_partitions;
use crate::error_mapping;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsTopic, ListOffsetsTopicResponse,
};
use ottla_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use ottla_replica::{IsolationLevel, ListOffsetParams, ListedOffset, OffsetRequester, OffsetSpec};

impl Handler for ListOffsetsRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let version = call.header.version;
        let isolation = IsolationLevel::from_wire(request.isolation_level);
        let requester = isolation.map(|isolation| match request.replica_id {
            -1 => OffsetRequester::Consumer(isolation),
            -2 => OffsetRequester::Debugger,
            _ => OffsetRequester::Replica,
        });
        let duplicates = duplicate_partitions(request);
        let mut lookups = Vec::new();
        let merged = merge_partitions(
            request.topics.clone(),
            |it| it.name.clone(),
            |it| &mut it.partitions,
            |it| it.partition_index,
        );
        let topics = merged.iter().map(|ListOffsetsTopic { name, partitions }| {
            let partitions = partitions.iter().map(|requested| {
                let outcome = match requester {
                    // As in Fetch, an unknown isolation level fails every partition.
                    None => Err(ErrorCode::UnknownServerError),
                    Some(_) if duplicates.contains(&(name.as_str(), requested.partition_index)) => {
                        Err(ErrorCode::InvalidRequest)
                    }
                    Some(requester) => to_params(broker, name, requested, requester, version),
                };
                let outcome = outcome.map(|params| lookups.push(params));
                partition_response(requested.partition_index, outcome.map(|()| ListedOffset::NONE))
            });
            ListOffsetsTopicResponse::default()
                .with_name(name.clone())
                .with_partitions(partitions.collect())
        });
        let mut topics: Vec<_> = topics.collect();
        let timeout =
            (request.timeout_ms > 0).then(|| ottla_base::common::millis(request.timeout_ms));
        let results = broker.replicas.reader.list_offsets_within(lookups, timeout).await;
        // The partitions without an error so far are those that were looked up, in the same order.
        let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        let requested =
            partitions.filter(|partition| partition.error_code == ErrorCode::None as i16);
        for (partition, result) in requested.zip(results) {
            let outcome = result.map_err(|error| error_mapping::list_offsets_code(&error, version));
            *partition = partition_response(partition.partition_index, outcome);
        }
        ListOffsetsResponse::default().with_topics(topics)
    }
}

fn duplicate_partitions(request: &ListOffsetsRequest) -> HashSet<(&str, i32)> {
    let mut seen = HashSet::new();
    let names = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (&*topic.name, partition.partition_index))
    });
    names.filter(|name| !seen.insert(*name)).collect()
}

fn to_params(
    broker: &Broker,
    topic: &str,
    requested: &ListOffsetsPartition,
    requester: OffsetRequester,
    version: i16,
) -> Result<ListOffsetParams, ErrorCode> {
    let spec = OffsetSpec::from_wire(requested.timestamp)
        .ok()
        .filter(|spec| version >= first_version(*spec))
        .ok_or(ErrorCode::UnsupportedVersion)?;
    let epoch = current_epoch(requested.current_leader_epoch);
    let partition = broker.replica(topic, requested.partition_index);
    let partition = partition.map_err(|error| error_mapping::list_offsets_code(&error, version))?;
    Ok(ListOffsetParams { partition, spec, requester, current_leader_epoch: epoch })
}

fn first_version(spec: OffsetSpec) -> i16 {
    match spec {
        OffsetSpec::Latest | OffsetSpec::Earliest | OffsetSpec::AtOrAfter(_) => 1,
        OffsetSpec::MaxTimestamp => 7,
        OffsetSpec::EarliestLocal => 8,
        OffsetSpec::LatestTiered => 9,
        OffsetSpec::EarliestPendingUpload => 11,
    }
}

fn partition_response(
    partition_index: i32,
    outcome: Result<ListedOffset, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let (code, result) = match outcome {
        Ok(result) => (ErrorCode::None, result),
        Err(code) => (code, ListedOffset::NONE),
    };
    ListOffsetsPartitionResponse::default()
        .with_partition_index(partition_index)
        .with_error_code(code as i16)
        .with_timestamp(result.timestamp)
        .with_offset(result.offset)
        .with_leader_epoch(result.leader_epoch.0)
}

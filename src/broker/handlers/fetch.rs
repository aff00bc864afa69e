//! Fetch (key 1): returns record batches as they are stored. v7 adds sessions (KIP-227), v12
//! divergence detection (KIP-595), v13 topic ids (KIP-516), v16 leader hints (KIP-951).
//!
//! An incremental request names only the partitions that changed. The dispatcher therefore calls
//! [`begin`] to get the full list from the session, authorizes and reads it, and calls [`finish`],
//! or [`withhold`] if the client has exceeded a quota.

use std::time::Duration;

use super::Call;
use crate::convert::wire_str;
use crate::error_mapping;
use crate::fetch_memory::FetchPermit;
use crate::leader_hints::LeaderHints;
use crate::{Broker, FetchMemoryLimit};
use ottla_base::common::{BrokerId, LeaderEpoch, TopicId, millis};
use ottla_base::env::Instant;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::fetch::{
    AbortedTransaction, EpochEndOffset, EpochStart, FetchTopic, FetchableTopicResponse,
    LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::wire::ResponseRecords;
use ottla_replica::{
    CompactedAgainst, FetchParams, FetchPartition, FetchReader, FetchResult, FetchSessionParams,
    FetchedPartition, FollowerFetch, FollowerWindow, IsolationLevel, LAST_RESPONSE, LogReadInfo,
    ParkingLimits, ParkingTerms, Receipt, ReplicaClientError, ReplicaError, SessionTicket,
    TopicRef, Turn, encode_compacted_against,
};

/// The least that a partition with records adds to a response besides them, in any version.
const PARTITION_BYTES_MIN: usize = 26;
/// A follower's lag counts from when its partition was last read, so a parking takes a small part of
/// `replica.lag.time.max.ms`.
const PARKINGS_PER_LAG_LIMIT: u32 = 8;

/// The state that a Fetch holds while its partitions are read.
pub struct PendingFetch<'a> {
    ticket: SessionTicket,
    /// The partitions of a new session, including those that authorization removes from the read.
    requested: Vec<FetchPartition>,
    begun_at: Instant,
    window: Option<FollowerWindow>,
    _permit: Option<FetchPermit<'a>>,
}

impl PendingFetch<'_> {
    #[inline]
    pub fn turn(&self, params: &FetchParams) -> Turn {
        match &self.window {
            Some(window) => window.turn(params.max_bytes, self.begun_at),
            None => Turn::Now { bytes_max: params.max_bytes },
        }
    }
}

#[inline]
pub fn receipt_of(request: &FetchRequest) -> Receipt {
    match request.applied_response {
        number @ 0.. if is_follower(request) => Receipt::Until(number),
        _ => Receipt::Absent,
    }
}

/// Leaves of a follower's request what still holds when the leader goes on with it.
pub fn repeat(request: &mut FetchRequest) {
    request.topics = Vec::new();
    request.forgotten_topics_data = Vec::new();
    // Without its epoch, a fetch proves nothing about the follower.
    request.replica_state.replica_epoch = -1;
}

/// Resolves the request's topics and merges it into its fetch session. Without an
/// `access_revision`, the result has the session's idle partitions too.
///
/// # Errors
/// Returns the response to a request with an invalid isolation level or session.
pub async fn begin<'a>(
    broker: &'a Broker,
    call: &Call<FetchRequest>,
    access_revision: Option<u64>,
    receipt: Receipt,
) -> Result<(FetchParams, PendingFetch<'a>), FetchResponse> {
    let request = &call.request;
    let version = call.header.version;
    let Some(isolation) = IsolationLevel::from_wire(request.isolation_level) else {
        return Err(invalid_isolation_response(request, version));
    };
    let clock = &broker.env.clock;
    let permit = match &broker.fetch_memory {
        Some(memory_limit) if partition_count(request) > FetchMemoryLimit::FREE_PARTITIONS => Some(
            Box::pin(memory_limit.acquire(partition_count(request), max_wait(request), clock))
                .await,
        ),
        _ => None,
    };
    let begun_at = clock.now();
    let parking = access_revision.and_then(|it| parking_terms(broker, request, isolation, it));
    let context = broker
        .replicas
        .fetch_sessions
        .begin_fetch(session_params(broker, call, parking, receipt), begun_at)
        .map_err(|error| error_response(error_mapping::fetch_session_code(&error)))?;
    let requested =
        if context.ticket.creates_session() { context.partitions.clone() } else { Vec::new() };
    let reader = to_reader(broker, request, version);
    let mut params = fetch_params(request, version, reader, isolation, context.partitions);
    params.parked = context.parked;
    if permit.as_ref().is_some_and(|permit| !permit.may_wait) {
        params.max_wait = Duration::ZERO;
    }
    let ticket = context.ticket;
    let window = if receipt == Receipt::Absent { None } else { ticket.window() };
    Ok((params, PendingFetch { ticket, requested, begun_at, window, _permit: permit }))
}

/// Updates the session and builds the response.
pub async fn finish(
    broker: &Broker,
    call: &Call<FetchRequest>,
    pending: PendingFetch<'_>,
    mut result: FetchResult,
) -> FetchResponse {
    let sessions = &broker.replicas.fetch_sessions;
    match sessions.finish_fetch(pending.ticket, &mut result, pending.requested, pending.begun_at) {
        Ok(session_id) => {
            let records = broker.replicas.reader.prepare_records(&mut result).await;
            if !is_follower(&call.request) {
                result.count_as_sent();
            }
            let number = match &pending.window {
                Some(window) => window.note_response(&result, broker.env.clock.now()),
                None => LAST_RESPONSE,
            };
            let mut response = to_response(broker, call, result, records, session_id);
            response.number = number;
            response
        }
        Err(error) => error_response(error_mapping::fetch_session_code(&error)),
    }
}

/// A lower bound on the size of the response, before the session has left out what is unchanged.
pub fn size_bytes_min(result: &FetchResult) -> usize {
    let reads = result.partitions.iter().filter_map(|fetched| fetched.result.as_ref().ok());
    let sizes = reads.map(LogReadInfo::size_bytes).filter(|size_bytes| *size_bytes > 0);
    sizes.map(|size_bytes| PARTITION_BYTES_MIN + size_bytes).sum()
}

/// The empty response to a throttled fetch.
pub fn withhold(pending: PendingFetch<'_>) -> FetchResponse {
    FetchResponse { session_id: pending.ticket.abandon(), ..FetchResponse::default() }
}

fn error_response(code: ErrorCode) -> FetchResponse {
    FetchResponse { error_code: code as i16, ..FetchResponse::default() }
}

/// Kafka fails the request and each named partition when the isolation level is unknown.
fn invalid_isolation_response(request: &FetchRequest, version: i16) -> FetchResponse {
    let code = ErrorCode::UnknownServerError;
    let topics = request.topics.iter().filter(|_| version < 13);
    let responses = topics.map(|topic| FetchableTopicResponse {
        topic: topic.topic.clone(),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|p| partition_error(p.partition, code, Some(Vec::new())))
            .collect(),
    });
    FetchResponse { responses: responses.collect(), ..error_response(code) }
}

pub fn is_follower(request: &FetchRequest) -> bool {
    request.replica_id >= 0 || request.replica_state.replica_id >= 0
}

#[inline]
fn to_reader(broker: &Broker, request: &FetchRequest, version: i16) -> FetchReader {
    if is_follower(request) {
        if request.is_repair {
            return FetchReader::Repair;
        }
        let id = BrokerId(request.replica_id.max(request.replica_state.replica_id));
        let registration = broker.applied_metadata.borrow_image().broker(id).cloned();
        let registration =
            registration.filter(|it| it.epoch == request.replica_state.replica_epoch);
        let now = broker.env.clock.now();
        return FetchReader::Follower(Box::new(FollowerFetch {
            id,
            registration,
            now,
            is_over_quota: false,
        }));
    }
    match version {
        ..11 => FetchReader::LeaderOnly,
        _ if request.rack_id.is_empty() => FetchReader::Consumer { rack_brokers: Vec::new() },
        _ => {
            FetchReader::Consumer { rack_brokers: other_brokers_in_rack(broker, &request.rack_id) }
        }
    }
}

/// The brokers that a consumer in `rack` should prefer to this one (KIP-392).
#[cold]
fn other_brokers_in_rack(broker: &Broker, rack: &str) -> Vec<BrokerId> {
    if !broker.config.load().replication.is_rack_aware() {
        return Vec::new();
    }
    let image = broker.applied_metadata.borrow_image();
    let in_rack = image.alive_brokers().filter(|node| node.rack.as_deref() == Some(rack));
    let ids: Vec<BrokerId> = in_rack.map(|node| node.id).collect();
    if ids.contains(&broker.id) { Vec::new() } else { ids }
}

#[inline]
fn session_params<'a>(
    broker: &Broker,
    call: &'a Call<FetchRequest>,
    parking: Option<ParkingTerms>,
    receipt: Receipt,
) -> FetchSessionParams<'a> {
    let request = &call.request;
    let by_topic_id = call.header.version >= 13;
    let topic = |name: &str, id: uuid::Uuid| {
        if by_topic_id {
            broker.replicas.topics.resolve_id(TopicId(id))
        } else {
            broker.replicas.topics.resolve_name(name)
        }
    };
    let mut requested = Vec::with_capacity(partition_count(request));
    for FetchTopic { topic: name, topic_id, partitions } in &request.topics {
        let topic: TopicRef = topic(name, *topic_id);
        let numbered = partitions.iter().zip(requested.len() as u64..);
        requested.extend(numbered.map(|(partition, position)| FetchPartition {
            position,
            topic: topic.clone(),
            partition: partition.partition,
            fetch_offset: partition.fetch_offset,
            partition_max_bytes: partition.partition_max_bytes,
            current_leader_epoch: known_epoch(partition.current_leader_epoch),
            last_fetched_epoch: known_epoch(partition.last_fetched_epoch),
            compacted_against: CompactedAgainst {
                until: partition.compacted_against.end_offset,
                epoch: known_epoch(partition.compacted_against.epoch),
            },
            log_start_offset: partition.log_start_offset,
            high_watermark: partition.high_watermark,
            reported: None,
        }));
    }
    let forgotten = request.forgotten_topics_data.iter().flat_map(|forgotten| {
        let topic = topic(&forgotten.topic, forgotten.topic_id);
        forgotten.partitions.iter().map(move |partition| (topic.clone(), *partition))
    });
    FetchSessionParams {
        id: request.session_id,
        epoch: request.session_epoch,
        owner: &call.session.principal().name,
        by_topic_id,
        privileged: is_follower(request),
        parking,
        parking_limits: is_follower(request).then(|| parking_limits(broker, request)),
        receipt,
        partitions: requested,
        forgotten: forgotten.collect(),
    }
}

#[inline]
fn parking_terms(
    broker: &Broker,
    request: &FetchRequest,
    isolation: IsolationLevel,
    access_revision: u64,
) -> Option<ParkingTerms> {
    let may_park = if is_follower(request) {
        // Unparking a follower's partition ends the wait, however few bytes there are.
        request.max_wait_ms > 0 && request.min_bytes <= 1 && request.replica_state.replica_id >= 0
    } else {
        !broker.replicas.reader.has_refusing_disk()
    };
    may_park.then_some(ParkingTerms { isolation, access_revision })
}

fn parking_limits(broker: &Broker, request: &FetchRequest) -> ParkingLimits {
    let uncommitted = max_wait(request);
    let committed = uncommitted.max(broker.replica_lag_max() / PARKINGS_PER_LAG_LIMIT);
    ParkingLimits { uncommitted, committed }
}

fn known_epoch(wire_epoch: i32) -> Option<LeaderEpoch> {
    Some(LeaderEpoch(wire_epoch)).filter(|epoch| epoch.0 >= 0)
}

#[inline]
fn partition_count(request: &FetchRequest) -> usize {
    request.topics.iter().map(|topic| topic.partitions.len()).sum()
}

fn max_wait(request: &FetchRequest) -> Duration {
    millis(request.max_wait_ms)
}

#[inline]
fn fetch_params(
    request: &FetchRequest,
    version: i16,
    reader: FetchReader,
    isolation: IsolationLevel,
    requested: Vec<FetchPartition>,
) -> FetchParams {
    FetchParams {
        isolation: if is_follower(request) { IsolationLevel::ReadUncommitted } else { isolation },
        reader,
        max_wait: max_wait(request),
        min_bytes: request.min_bytes,
        max_bytes: request.max_bytes,
        by_topic_id: version >= 13,
        partitions: requested,
        parked: None,
    }
}

#[inline]
fn to_response(
    broker: &Broker,
    call: &Call<FetchRequest>,
    result: FetchResult,
    records: Vec<ResponseRecords>,
    session_id: i32,
) -> FetchResponse {
    let mut leaders = LeaderHints::new(broker, &call.listener);
    let mut responses: Vec<FetchableTopicResponse> =
        Vec::with_capacity(call.request.topics.len().min(result.partitions.len()));
    let mut last: Option<TopicRef> = None;
    let mut has_errors = false;
    let mut unsent = result.partitions.into_iter();
    for records in records {
        let Some(FetchedPartition { topic, partition, result, .. }) = unsent.next() else { break };
        if !last.as_ref().is_some_and(|last| last.is_same(&topic)) {
            let count =
                1 + unsent.as_slice().iter().take_while(|it| it.topic.is_same(&topic)).count();
            responses.push(FetchableTopicResponse {
                topic: wire_str(topic.name()),
                topic_id: topic.id().0,
                partitions: Vec::with_capacity(count),
            });
            last = Some(topic);
        }
        let data = match result {
            Ok(read) => partition_data(partition, read, records),
            Err(error) => {
                has_errors = true;
                if let Some(topic) = last.as_ref().filter(|_| !is_follower(&call.request)) {
                    broker.explain_error(call, &|| topic.name().to_string(), partition, &error);
                }
                failed_partition(partition, &error, call, &mut leaders)
            }
        };
        if let Some(topic) = responses.last_mut() {
            topic.partitions.push(data);
        }
    }
    if has_errors {
        move_unread_to_end(&mut responses);
    }
    let node_endpoints = leaders.endpoints().into_iter().map(|node| NodeEndpoint {
        node_id: node.id,
        host: node.host,
        port: node.port,
        rack: node.rack,
        ..NodeEndpoint::default()
    });
    let mut node_endpoints: Vec<NodeEndpoint> = node_endpoints.collect();
    if is_follower(&call.request) {
        // Followers learn the leaders from the metadata log.
        node_endpoints.clear();
    }
    FetchResponse { session_id, responses, node_endpoints, ..FetchResponse::default() }
}

/// Whether Kafka refuses a partition with this error code before it tries to read it.
fn is_unread(code: i16) -> bool {
    use ErrorCode::{TopicAuthorizationFailed, UnknownTopicId, UnknownTopicOrPartition};
    [UnknownTopicOrPartition, UnknownTopicId, TopicAuthorizationFailed]
        .map(|it| it as i16)
        .contains(&code)
}

/// Kafka lists those partitions last, beginning with unknown topic ids. A topic may appear twice.
#[cold]
fn move_unread_to_end(responses: &mut Vec<FetchableTopicResponse>) {
    let mut unread = Vec::new();
    for has_unknown_id in [true, false] {
        let is_next = |data: &mut PartitionData| {
            is_unread(data.error_code)
                && (data.error_code == ErrorCode::UnknownTopicId as i16) == has_unknown_id
        };
        unread.extend(responses.iter_mut().map(|it| FetchableTopicResponse {
            topic: it.topic.clone(),
            topic_id: it.topic_id,
            partitions: it.partitions.extract_if(.., is_next).collect(),
        }));
    }
    responses.append(&mut unread);
    responses.retain(|topic| !topic.partitions.is_empty());
    responses.dedup_by(|next, first| {
        let is_same = (&next.topic, next.topic_id) == (&first.topic, first.topic_id);
        if is_same {
            first.partitions.append(&mut next.partitions);
        }
        is_same
    });
}

#[cold]
fn failed_partition(
    partition: i32,
    error: &ReplicaError,
    call: &Call<FetchRequest>,
    leaders: &mut LeaderHints<'_>,
) -> PartitionData {
    let code = error_mapping::fetch_code(error, call.header.version);
    // Kafka sends null aborted transactions for a failed read, and an empty list for a partition
    // that it did not try to read.
    let mut response = partition_error(partition, code, is_unread(code as i16).then(Vec::new));
    // Kafka's followers ask for these in a second request.
    if let ReplicaError::Client(ReplicaClientError::OffsetOutOfRange { start, end, .. }) = *error
        && (call.request.replica_state.replica_epoch >= 0 || call.request.is_repair)
    {
        (response.log_start_offset, response.high_watermark) = (start, end);
    }
    // A field of its own would make every other partition of every response larger in memory.
    if let ReplicaError::MovedToTieredStorage(base) = error {
        response.records = Some(ResponseRecords::InMemory((**base).clone()));
    }
    if call.header.version >= 16
        && let Some((leader_id, leader_epoch)) = leaders.record_leader(error)
    {
        response.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
    }
    response
}

fn partition_error(
    partition_index: i32,
    code: ErrorCode,
    aborted_transactions: Option<Vec<AbortedTransaction>>,
) -> PartitionData {
    PartitionData {
        partition_index,
        error_code: code as i16,
        high_watermark: -1,
        aborted_transactions,
        records: Some(ResponseRecords::default()),
        ..PartitionData::default()
    }
}

#[inline]
fn partition_data(
    partition_index: i32,
    read: LogReadInfo,
    records: ResponseRecords,
) -> PartitionData {
    let aborted = read.aborted_transactions.map(|aborted| {
        let transactions = aborted.iter().map(|txn| AbortedTransaction {
            producer_id: txn.producer_id.0,
            first_offset: txn.first_offset,
        });
        transactions.collect()
    });
    let compaction = read.compaction.map(|marks| *marks).unwrap_or_default();
    let diverging = read
        .diverging_epoch
        .map(|(epoch, end_offset)| EpochEndOffset { epoch: epoch.0, end_offset });
    PartitionData {
        partition_index,
        high_watermark: read.high_watermark,
        last_stable_offset: read.last_stable_offset,
        log_start_offset: read.log_start_offset,
        diverging_epoch: diverging.unwrap_or_default(),
        purged_below: compaction.purged_below,
        compacted_against: encode_compacted_against(compaction.gaps.compacted_against),
        epoch_starts: EpochStart::list_of(&compaction.gaps.epoch_starts),
        aborted_transactions: aborted,
        preferred_read_replica: read.preferred_replica.map_or(-1, |id| id.0),
        records: Some(records),
        ..PartitionData::default()
    }
}

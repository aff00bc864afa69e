//! OttlaMirror (private), which `ottla tools mirror` sends. The controller declares and opens topics,
//! and the broker that is asked does the rest.

use std::time::Duration;

use futures_util::future::join_all;

use super::{Call, Handler};
use crate::error_mapping::{self, Outcome};
use crate::forwarding::{ForwardedHandler, forward};
use crate::partition_memory::PartitionMemoryError;
use crate::{Broker, ControllerApis};
use ottla_base::common::{LeaderEpoch, NO_OFFSET, TopicId, truncate_chars};
use ottla_controller::{
    CutMirrorsParams, MirrorChange, MirrorTopicsParams, NewPartitions, NewTopic,
};
use ottla_coordinator::txn::{AdoptTxnParams, ProducerIdAndEpoch, TxnState};
use ottla_metadata::{PartitionRegistration, SCHEMAS_TOPIC, TXN_TOPIC, TopicImage};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::fetch::EpochStart;
use ottla_protocol::messages::ottla_mirror::*;
use ottla_replica::{
    CopyPosition, MirrorAppendParams, PendingTruncation, ReplicaClientError, ReplicaError,
    Truncation,
};

/// A partition with a slow follower holds up the others of its request no longer than this.
const REPLICATION_WAIT: Duration = Duration::from_secs(1);
/// A cut that takes longer goes on after the response.
const CUT_WAIT: Duration = Duration::from_secs(5);
const CUT_POLL: Duration = Duration::from_millis(10);
const FAILURE_CHARS_MAX: usize = 500;
const ADOPTIONS_IN_FLIGHT: usize = 500;

impl Handler<ControllerApis> for OttlaMirrorRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let change = match MirrorOperation::from_number(call.request.operation) {
            Some(MirrorOperation::Declare) => MirrorChange::Declare,
            Some(MirrorOperation::DeclareSample) => MirrorChange::DeclareSample,
            Some(MirrorOperation::Close) => MirrorChange::Close,
            Some(MirrorOperation::CutOver) => MirrorChange::CutOver,
            Some(MirrorOperation::FailOver) => MirrorChange::FailOver,
            _ => return Self::error_response(call, ErrorCode::InvalidRequest),
        };
        let Self { source_cluster_id, topics, .. } = call.request.clone();
        let params = MirrorTopicsParams { change, source_cluster_id, topics };
        match error_mapping::response_or_failure(controller.submit(params).await) {
            Ok(results) => respond(results.iter().flatten().map(|it| to_result(Outcome::of(it)))),
            Err(failure) => refuse(failure),
        }
    }
}

impl ForwardedHandler for OttlaMirrorRequest {
    fn error_response(_: &Call<Self>, code: ErrorCode) -> Self::Response {
        refuse(Outcome::bare(code))
    }

    async fn handle_on_broker(broker: &Broker, call: &Call<Self>) -> Self::Response {
        match MirrorOperation::from_number(call.request.operation) {
            Some(MirrorOperation::Describe) => describe(broker)
                .with_principal(call.session.identity(call.peer).principal.to_string().into()),
            Some(MirrorOperation::Append) => append(broker, &call.request.appends).await,
            Some(MirrorOperation::Adopt) => adopt(broker, &call.request.transactions).await,
            operation => {
                let response = change_topics(broker, call).await.unwrap_or_else(|it| {
                    refuse(Outcome::new(PartitionMemoryError::CODE, &it.to_string()))
                });
                if operation == Some(MirrorOperation::Declare) {
                    record_refusals(broker, &call.request.topics, &response);
                }
                response
            }
        }
    }
}

fn respond(results: impl IntoIterator<Item = MirrorResult>) -> OttlaMirrorResponse {
    OttlaMirrorResponse::default().with_results(results.into_iter().collect())
}

fn refuse(failure: Outcome) -> OttlaMirrorResponse {
    OttlaMirrorResponse::default().with_error_code(failure.code).with_error_message(failure.message)
}

fn to_result(outcome: Outcome) -> MirrorResult {
    MirrorResult::default().with_error_code(outcome.code).with_error_message(outcome.message)
}

async fn change_topics(
    broker: &Broker,
    call: &Call<OttlaMirrorRequest>,
) -> Result<OttlaMirrorResponse, PartitionMemoryError> {
    let sizes =
        || call.request.topics.iter().map(|it| (it.name.clone(), it.partitions.len() as i32));
    let new =
        sizes().map(|(name, partitions)| NewTopic { partitions, ..NewTopic::with_defaults(name) });
    let _for_topics = broker.reserve_topics(&Vec::from_iter(new))?;
    let grown = sizes().map(|(name, count)| NewPartitions { name, count, assignments: None });
    let _for_partitions = broker.reserve_partitions(&Vec::from_iter(grown))?;
    Ok(forward(broker, call).await)
}

fn record_refusals(broker: &Broker, topics: &[SourceTopic], response: &OttlaMirrorResponse) {
    let shorten = |text: &str| truncate_chars(text, FAILURE_CHARS_MAX).into();
    let record = |topic: &SourceTopic, code: i16, message: Option<&str>| {
        let reason = ErrorCode::check(code).err().map(|it| shorten(message.unwrap_or(it.name())));
        broker.replicas.refused_mirrors.record(
            shorten(&topic.name),
            reason,
            broker.env.clock.now(),
        );
    };
    for (topic, result) in topics.iter().zip(&response.results) {
        record(topic, result.error_code, result.error_message.as_deref());
    }
    // The tool splits a request that is too large, until one topic is to blame.
    if topics.len() == 1 && response.error_code == ErrorCode::PolicyViolation as i16 {
        record(&topics[0], response.error_code, response.error_message.as_deref());
    }
}

fn describe(broker: &Broker) -> OttlaMirrorResponse {
    let image = broker.image();
    let topics = image.topics().iter().filter_map(|topic| {
        let mirror = topic.mirror()?;
        let partitions = topic.partitions.iter();
        let partitions =
            partitions.filter_map(|(index, it)| describe_partition(broker, topic, *index, it));
        Some(MirroredTopic {
            name: topic.name.clone(),
            topic_id: topic.id.0,
            source_cluster_id: mirror.source_cluster_id.clone(),
            is_sample: mirror.is_sample,
            partitions: partitions.collect(),
        })
    });
    let skipped = image.skipped_producer_ids();
    OttlaMirrorResponse {
        is_test: broker.test_hooks.is_some(),
        has_earlier_producers: skipped.start > 0
            || (skipped.end == 0 && image.next_producer_id() > 0),
        request_bytes_max: broker.config.load().network.socket_request_max_bytes,
        topics: topics.collect(),
        allows_everyone_without_acl: broker.config.load().security.allow_everyone_if_no_acl_found,
        ..OttlaMirrorResponse::default()
    }
}

fn describe_partition(
    broker: &Broker,
    topic: &TopicImage,
    index: i32,
    registration: &PartitionRegistration,
) -> Option<MirroredPartition> {
    let row = MirroredPartition {
        index,
        is_closed: registration.is_closed(),
        leader: registration.leader.map_or(-1, |id| id.0),
        leader_epoch: registration.leader_epoch.0,
        synced_ms: registration.mirror.as_ref()?.synced_ms,
        ..MirroredPartition::default()
    };
    let Ok(replica) = broker.replica(&topic.name, index) else { return Some(row) };
    let Some(status) = replica.mirror_status(broker.env.clock.now()) else { return Some(row) };
    let open = status.open_transactions.into_iter();
    let open = open.map(|(id, first_offset)| CopiedTransaction { producer_id: id.0, first_offset });
    Some(MirroredPartition {
        copied_end: status.copied_end,
        is_writable: replica.is_writable(),
        source_end: status.source_end.unwrap_or(NO_OFFSET),
        lag: status.lag.unwrap_or(-1),
        age_ms: status.contact_age.map_or(-1, |age| age.as_millis() as i64),
        failure: status.failure,
        open_transactions: open.collect(),
        ..row
    })
}

async fn append(broker: &Broker, requests: &[MirrorAppend]) -> OttlaMirrorResponse {
    let (mut appends, mut truncations) = (Vec::new(), Vec::new());
    let plan = |request: &MirrorAppend| {
        let params = accept_report(broker, request)?;
        let (partition, position) = (params.partition.clone(), params.position);
        let cut = truncation_of(request);
        truncations.extend(cut.map(|truncation| PendingTruncation {
            partition,
            position,
            truncation,
        }));
        appends.push(params);
        Ok(())
    };
    let plans: Vec<Result<(), ReplicaError>> = requests.iter().map(plan).collect();
    if !truncations.is_empty() {
        let cuts_schemas = truncations.iter().any(|it| *it.partition.topic == *SCHEMAS_TOPIC);
        // The tool sees from the log's end whether it has to ask again.
        cut(broker, truncations).await;
        if cuts_schemas {
            broker.registry.unload();
        }
    }
    let results = broker.replicas.writer.append_mirrored(&appends, REPLICATION_WAIT).await;
    let mut positions = results
        .into_iter()
        .zip(&appends)
        .map(|(appended, params)| appended.result.and_then(|()| params.partition.copy_position()));
    let positions = plans.into_iter().filter_map(|plan| match plan {
        Ok(()) => positions.next(),
        Err(error) => Some(Err(error)),
    });
    respond(positions.map(position_result))
}

/// A divergence is committed in the metadata first, and the replicas make the cut when they hear of it.
async fn cut(broker: &Broker, mut truncations: Vec<PendingTruncation>) {
    let (follower, clock) = (&broker.replicas.follower, &broker.env.clock);
    let skips = truncations.extract_if(.., |it| matches!(it.truncation, Truncation::Skip(_)));
    follower.truncate(skips.collect()).await;
    let positions =
        Vec::from_iter(truncations.iter().map(|it| (it.partition.clone(), it.position)));
    let cuts = follower.plan_mirror_cuts(truncations).await;
    if cuts.is_empty() {
        return;
    }
    let broker_epoch = broker.image().broker(broker.id).map_or(-1, |it| it.epoch);
    let request = CutMirrorsParams { broker: broker.id, broker_epoch, cuts };
    let deadline = clock.deadline_in(CUT_WAIT);
    if let Err(error) = broker.controller.submit(request, deadline).await {
        return tracing::warn!(%error, "a mirror's cut waits for the controller");
    }
    for (partition, before) in positions {
        while clock.now() < deadline && !partition.copy_position().is_ok_and(|it| it.end != before)
        {
            clock.sleep(CUT_POLL).await;
        }
    }
}

/// Notes what the tool says about the source, and returns the append that it asks for.
fn accept_report(
    broker: &Broker,
    request: &MirrorAppend,
) -> Result<MirrorAppendParams, ReplicaError> {
    let topic = broker.replicas.topics.by_id(TopicId(request.topic_id));
    let partition = topic.ok_or(ReplicaClientError::UnknownTopicId)?.partition(request.index)?;
    let mut position = partition.copy_position()?.end;
    position.end_offset = request.end_offset;
    position.last_epoch = (request.last_epoch >= 0).then_some(LeaderEpoch(request.last_epoch));
    let source_end = (request.source_end >= 0).then_some(request.source_end);
    let failure = request.failure.as_deref().map(|it| truncate_chars(it, FAILURE_CHARS_MAX).into());
    if source_end.is_some() || failure.is_some() {
        partition.record_mirror_report(source_end, failure, broker.env.clock.now());
    }
    let (batches, source_start) = (request.batches.clone(), request.source_start);
    let epoch_starts = EpochStart::table_of(&request.epoch_starts);
    Ok(MirrorAppendParams { partition, position, batches, epoch_starts, source_start, source_end })
}

fn truncation_of(request: &MirrorAppend) -> Option<Truncation> {
    let MirrorAppend { restart_offset, cut_offset, cut_epoch, end_offset, .. } = *request;
    if end_offset < restart_offset && restart_offset < COPIED_OFFSET_MAX {
        Some(Truncation::skip_to_start(restart_offset))
    } else if cut_offset >= 0 && cut_epoch >= 0 {
        Some(Truncation::Diverged { epoch: LeaderEpoch(cut_epoch), end_offset: cut_offset })
    } else {
        (0..end_offset).contains(&cut_offset).then_some(Truncation::DivergedAt(cut_offset))
    }
}

fn position_result(position: Result<CopyPosition, ReplicaError>) -> MirrorResult {
    match position {
        Ok(CopyPosition { start_offset, high_watermark, end }) => MirrorResult {
            start_offset,
            high_watermark,
            end_offset: end.end_offset,
            last_epoch: end.last_epoch.map_or(-1, |epoch| epoch.0),
            ..MirrorResult::default()
        },
        Err(error) => {
            to_result(Outcome::new(error_mapping::replica_code(&error), &error.to_string()))
        }
    }
}

async fn adopt(broker: &Broker, transactions: &[AdoptedTransaction]) -> OttlaMirrorResponse {
    broker.ensure_internal_topic(TXN_TOPIC).await;
    let mut codes = Vec::new();
    for chunk in transactions.chunks(ADOPTIONS_IN_FLIGHT) {
        if broker.headroom.is_exhausted() {
            let message = "The broker has reached its memory ceiling, ottla.memory.max.bytes.";
            return refuse(Outcome::new(ErrorCode::PolicyViolation, message));
        }
        codes.extend(join_all(chunk.iter().map(|txn| adopt_one(broker, txn))).await);
    }
    respond(codes.into_iter().map(|code| to_result(Outcome::bare(code))))
}

async fn adopt_one(broker: &Broker, txn: &AdoptedTransaction) -> ErrorCode {
    let Some(state) = TxnState::from_number(txn.state) else { return ErrorCode::InvalidRequest };
    let adoption = broker.txns.adopt(AdoptTxnParams {
        transactional_id: txn.transactional_id.clone(),
        producer: ProducerIdAndEpoch::new(txn.producer_id, txn.producer_epoch),
        timeout_ms: txn.timeout_ms,
        state,
        replaces_before_ms: txn.replaces_before_ms,
    });
    adoption.await.map_or_else(|error| error_mapping::txn_code(&error), |()| ErrorCode::None)
}

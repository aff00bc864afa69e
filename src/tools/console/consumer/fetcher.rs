//! Fetches the assigned partitions. The router finds each one's first offset and its broker, and
//! every broker has a fetcher on a thread of its own, so that a silent one delays no other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use ottla_base::common::{TopicPartition, millis};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use ottla_protocol::wire::ResponseRecords;

use super::Consumer;
use super::assignment::{Claim, Route, Start};
use super::delivery::Delivery;
use crate::Exception;
use crate::admin::{
    AttemptError, LATEST, OffsetQuery, OffsetResults, Position, RequestTarget, Topics, by_topic,
    partition_of, str_bytes,
};
use crate::console::client::Client;
use crate::output::log;

/// After this long without work, the router's backoff starts anew.
const CALM_PERIOD: Duration = Duration::from_secs(1);

type Claims = BTreeMap<TopicPartition, Claim>;

pub fn run_router(consumer: &Arc<Consumer>, mut client: Client) -> Result<(), Exception> {
    let mut brokers = BTreeSet::new();
    loop {
        let start = Instant::now();
        let claims = consumer.assignment.await_claims(|claim| claim.route.is_none());
        if start.elapsed() > CALM_PERIOD {
            client.failures = 0;
        }
        let lookups = look_up_offsets(consumer, &mut client, &claims);
        let result = lookups.and(route(consumer, &mut client, &claims));
        let routes = Vec::from_iter(consumer.assignment.lock().claims.values().map(|it| it.route));
        for broker in routes.into_iter().flatten().map(|route| route.broker) {
            if brokers.insert(broker) {
                let client = client.duplicate();
                consumer.spawn(move |consumer| run_fetcher(consumer, client, broker))?;
            }
        }
        // It pauses after a success too, because the fetcher may find that the metadata was stale.
        sleep(match result {
            Ok(()) => client.next_backoff(),
            Err(error) => client.recover(error)?,
        });
    }
}

fn look_up_offsets(
    consumer: &Consumer,
    client: &mut Client,
    claims: &Claims,
) -> Result<(), AttemptError> {
    let mut queries: BTreeMap<i64, BTreeSet<&TopicPartition>> = BTreeMap::new();
    for (partition, claim) in claims {
        if let Start::Lookup(timestamp) = claim.next_fetch {
            queries.entry(timestamp).or_default().insert(partition);
        }
    }
    let (mut offsets, mut result) = (OffsetResults::new(), Ok(()));
    for (timestamp, partitions) in queries {
        let query = OffsetQuery { timestamp, isolation_level: consumer.settings.isolation_level };
        result = result.and(client.admin.query_leaders(&partitions, query, &mut offsets));
    }
    for (partition, offset) in offsets {
        let Some(id) = claims.get(&partition).map(|claim| claim.id) else { continue };
        let start = match offset.map_err(lookup_error) {
            // No record is as young as the timestamp.
            Ok(..0) => Start::Lookup(LATEST),
            Ok(offset) => Start::Position(offset.into()),
            Err(error @ AttemptError::Fatal(_)) => return Err(error),
            Err(error) => {
                result = Err(error);
                continue;
            }
        };
        if let Some(claim) = consumer.assignment.lock().claim(&partition, id) {
            claim.next_fetch = start;
        }
        // The position is committed even if no record comes, or the next run would start anew.
        if let Start::Position(position) = start {
            consumer.deliver(Delivery::new(partition, id, position));
        }
    }
    result
}

/// As in Java, nearly every error of ListOffsets and Metadata is worth another attempt.
fn lookup_error(cause: Exception) -> AttemptError {
    match cause.code {
        None
        | Some(
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::InvalidTopicException
            | ErrorCode::UnsupportedForMessageFormat
            | ErrorCode::UnsupportedVersion,
        ) => AttemptError::Fatal(cause),
        Some(_) => AttemptError::Retriable(cause),
    }
}

fn route(consumer: &Consumer, client: &mut Client, claims: &Claims) -> Result<(), AttemptError> {
    let mut names: Vec<&str> = claims.keys().map(|it| &*it.topic).collect();
    names.dedup();
    let topics = client.admin.query_topics(Some(&names), consumer.settings.creates_topics)?;
    let expiry = Instant::now() + client.metadata_max_age;
    consumer.assignment.update(|state| {
        let mut result = Ok(());
        for (partition, old) in claims {
            let Some(claim) = state.claim(partition, old.id) else { continue };
            let topic = topics.get(&*partition.topic);
            let is_new = topic.is_some_and(|topic| claim.set_topic_id(topic.topic_id));
            let outcome = route_claim(claim, partition, &topics, expiry);
            state.has_new_topic |= is_new;
            match outcome {
                Err(AttemptError::Fatal(cause)) => match lookup_error(cause) {
                    error @ AttemptError::Fatal(_) => return Err(error),
                    error => result = Err(error),
                },
                other => result = result.and(other),
            }
        }
        result
    })
}

fn route_claim(
    claim: &mut Claim,
    partition: &TopicPartition,
    topics: &Topics,
    expiry: Instant,
) -> Result<(), AttemptError> {
    let Start::Position(position) = claim.next_fetch else { return Ok(()) };
    let metadata = partition_of(topics, partition)?;
    // A deposed leader would take the position for out of range.
    if (0..position.leader_epoch).contains(&metadata.leader_epoch) {
        return Err(Exception::from_code(ErrorCode::FencedLeaderEpoch, None).into());
    }
    let (leader, leader_epoch) = (metadata.leader_id.0, metadata.leader_epoch);
    let broker = claim.preferred_replica.take().unwrap_or(leader);
    claim.route = Some(Route { broker, is_leader: broker == leader, leader_epoch, expiry });
    Ok(())
}

fn run_fetcher(consumer: &Consumer, mut client: Client, broker: i32) -> Result<(), Exception> {
    for round in 0_usize.. {
        let is_mine = |claim: &Claim| claim.route.is_some_and(|route| route.broker == broker);
        let claims = consumer.assignment.await_claims(is_mine);
        let request = fetch_request(consumer, &claims, round);
        let wait = millis(request.max_wait_ms);
        let response = client.admin.on_node(RequestTarget::Node(broker), |connection| {
            connection.set_timeout(consumer.settings.request_timeout.saturating_add(wait))?;
            // The later versions name topics by their id.
            connection.write(&request, 4..=12)?;
            let response = connection.read::<FetchRequest>()?;
            Exception::check(response.error_code, None).map_err(AttemptError::Retriable)?;
            Ok(response)
        });
        let mut results = BTreeMap::new();
        match response {
            Ok(response) => {
                client.failures = 0;
                for topic in response.responses {
                    let key = |index| TopicPartition::new(topic.topic.as_str(), index);
                    results.extend(
                        topic.partitions.into_iter().map(|it| (key(it.partition_index), it)),
                    );
                }
                // The broker reads no further request for this long (KIP-219).
                sleep(millis(response.throttle_time_ms));
            }
            Err(error) => sleep(client.recover(error)?),
        }
        for (partition, mut claim) in claims {
            match results.remove(&partition) {
                Some(data) => accept(consumer, &partition, &mut claim, data)?,
                None => claim.route = None,
            }
            claim.route.take_if(|route| route.expiry < Instant::now());
            consumer.assignment.update(|state| {
                if let Some(shared) = state.claim(&partition, claim.id) {
                    *shared =
                        Claim { printed: shared.printed, is_revoked: shared.is_revoked, ..claim };
                }
            });
        }
    }
    Ok(())
}

fn fetch_request(consumer: &Consumer, claims: &Claims, round: usize) -> FetchRequest {
    let settings = &consumer.settings;
    // The first partitions may fill the response, so they take turns.
    let mut partitions = Vec::from_iter(claims.keys());
    partitions.rotate_left(round % claims.len());
    let topics = by_topic(partitions, |partition| {
        let claim = &claims[partition];
        FetchPartition {
            partition: partition.partition,
            current_leader_epoch: claim.route.map_or(-1, |route| route.leader_epoch),
            fetch_offset: claim.position().offset,
            last_fetched_epoch: claim.position().leader_epoch,
            partition_max_bytes: settings.partition_bytes_max,
            ..Default::default()
        }
    });
    let topics = topics.map(|(name, partitions)| FetchTopic {
        topic: name.0,
        partitions,
        ..Default::default()
    });
    FetchRequest {
        max_wait_ms: settings.fetch_wait_ms_max,
        min_bytes: settings.fetch_bytes_min,
        max_bytes: settings.fetch_bytes_max,
        isolation_level: settings.isolation_level,
        topics: topics.collect(),
        rack_id: str_bytes(settings.rack.as_deref().unwrap_or_default()),
        ..Default::default()
    }
}

/// Delivers the records of one partition, and decides where and from whom to fetch next.
fn accept(
    consumer: &Consumer,
    partition: &TopicPartition,
    claim: &mut Claim,
    data: PartitionData,
) -> Result<(), Exception> {
    let start = claim.position();
    if let Err(cause) = Exception::check(data.error_code, None) {
        let was_leader = claim.route.take().is_some_and(|route| route.is_leader);
        return match cause.code {
            // A follower may only be behind, so the leader decides.
            Some(ErrorCode::OffsetOutOfRange) if !was_leader => Ok(()),
            Some(ErrorCode::OffsetOutOfRange) => {
                let class = "org.apache.kafka.clients.consumer.OffsetOutOfRangeException";
                let text =
                    format!("Fetch position {} is out of range for {partition}", start.offset);
                let timestamp = consumer.settings.reset_timestamp;
                claim.next_fetch = Start::Lookup(timestamp.ok_or(Exception::new(class, text))?);
                Ok(())
            }
            Some(ErrorCode::TopicAuthorizationFailed) => {
                let message = format!("Not authorized to access topics: [{}]", partition.topic);
                Err(Exception { message, ..cause })
            }
            Some(ErrorCode::UnknownServerError) => {
                log(
                    "WARN",
                    format!("Cannot fetch offset {} of {partition}: {cause}", start.offset),
                );
                Ok(())
            }
            Some(code) if code.is_retriable() && code != ErrorCode::CorruptMessage => Ok(()),
            _ => Err(cause),
        };
    }
    let mut delivery = Delivery::new(partition.clone(), claim.id, start);
    let mut result = Ok(());
    if data.preferred_read_replica >= 0 {
        (claim.route, claim.preferred_replica) = (None, Some(data.preferred_read_replica));
    } else if data.diverging_epoch.end_offset >= 0 {
        if claim.route.take().is_some_and(|route| route.is_leader) {
            let offset = data.diverging_epoch.end_offset.min(start.offset);
            log("WARN", format!("{partition} was truncated; reading on at offset {offset}."));
            delivery.end = Position::from(offset);
        }
    } else if let Some(ResponseRecords::InMemory(bytes)) = &data.records {
        let aborted = data.aborted_transactions.unwrap_or_default();
        result = delivery.add_batches(bytes, aborted, consumer.settings.checks_crcs);
    }
    claim.next_fetch = Start::Position(delivery.end);
    if delivery.end != start {
        consumer.deliver(delivery);
    }
    result
}

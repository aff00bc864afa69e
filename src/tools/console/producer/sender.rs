//! Takes the batches of one topic to their leaders, on the thread that reads the input.
//!
//! It works in rounds: it writes several requests to every leader, and then reads all responses. So
//! nothing is in flight between two calls.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::InitProducerIdRequest;
use ottla_base::common::{Offset, ProducerEpoch, ProducerId, millis};
use ottla_protocol::batch::BatchProducer;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};

use super::options::ProducerSettings;
use super::queue::{PartitionQueue, Rejection};
use super::reader::ParsedRecord;
use crate::Exception;
use crate::admin::{AttemptError, NodeConnection, RequestTarget, single_result, str_bytes};
use crate::client::metrics::Timing;
use crate::console::client::Client;
use crate::console::timeout_exception;

/// After this many refusals in a row, a record no longer waits for an attempt of its own. A long
/// input would otherwise take hours to fail.
const PATIENT_REFUSALS_MAX: u32 = 6;

pub struct Sender {
    pub client: Client,
    pub settings: ProducerSettings,
    pub topic: String,
    /// By partition; empty until the topic's metadata arrives.
    pub queues: Vec<PartitionQueue>,
    /// A topic that was created anew may have fewer partitions than there are queues.
    pub partition_count: usize,
    /// The partitions that had a leader in the last metadata, or all if none had.
    pub available_partitions: Vec<usize>,
    pub buffered_bytes: usize,
    /// The batches that have failed, for the caller to report.
    pub rejections: Vec<Rejection>,
    /// The batches that were acknowledged, if the caller reports them.
    pub receipts: Option<Vec<Receipt>>,
    /// The error with which the last [`Self::send_ready`] gave up, such as a refused login. It fails
    /// the records that were waiting, and later ones try again.
    failure: Option<Exception>,
    /// The last such error, until the topic's metadata arrives again.
    pub refusal: Option<Exception>,
    refusal_count: u32,
    producer: Option<BatchProducer>,
    /// A failure moves this forward to the end of its backoff.
    next_metadata: Instant,
}

pub struct Receipt {
    pub partition: i32,
    pub batch: Bytes,
    /// It is unknown with `acks=0`.
    pub base_offset: Option<Offset>,
}

/// The requests of one round that have been written to one leader.
struct Flight {
    connection: NodeConnection,
    requests: Vec<ProduceRequest>,
}

type PartitionResults = BTreeMap<usize, Vec<Result<(), Exception>>>;

impl Sender {
    pub fn new(client: Client, settings: ProducerSettings, topic: String) -> Self {
        Self {
            client,
            settings,
            topic,
            queues: Vec::new(),
            partition_count: 0,
            available_partitions: Vec::new(),
            buffered_bytes: 0,
            rejections: Vec::new(),
            receipts: None,
            failure: None,
            refusal: None,
            refusal_count: 0,
            producer: None,
            next_metadata: Instant::now(),
        }
    }

    pub fn append(&mut self, partition: usize, record: &ParsedRecord<'_>, field_bytes: usize) {
        let queue = &mut self.queues[partition];
        let old_size_bytes = queue.size_bytes;
        queue.append(record, field_bytes, &self.settings);
        self.buffered_bytes += queue.size_bytes - old_size_bytes;
    }

    /// Sends the batches that are full or as old as `linger`, until each is acknowledged, has failed
    /// or waits for a retry.
    pub fn send_ready(&mut self, linger: Duration) {
        self.queues.iter_mut().for_each(|queue| queue.close_batch(linger));
        self.failure = None;
        loop {
            self.give_up_batches();
            if self.failure.is_some() {
                break;
            }
            let readiness = self.check_connections().and_then(|()| self.refresh_metadata());
            match readiness.and_then(|()| self.send_round()) {
                Ok(0) => break,
                Ok(_) => {}
                Err(error) => self.back_off(error),
            }
        }
        self.buffered_bytes = self.queues.iter().map(|queue| queue.size_bytes).sum();
    }

    /// The error for a record that is waiting for the metadata or for room, if it should give up.
    pub fn take_failure(&mut self) -> Option<Exception> {
        let is_lasting = self.refusal_count > PATIENT_REFUSALS_MAX;
        self.failure.take().or_else(|| self.refusal.clone().filter(|_| is_lasting))
    }

    fn give_up_batches(&mut self) {
        let timeout = self.settings.delivery_timeout;
        let age = if self.failure.is_some() { Duration::ZERO } else { timeout };
        for (partition, queue) in self.queues.iter_mut().enumerate() {
            while let Some(batch) = queue.pop_older_than(age) {
                let (topic, ms) = (&self.topic, timeout.as_millis());
                let cause = self.failure.clone().unwrap_or_else(|| {
                    timeout_exception(&format!(
                        "Expiring records for {topic}-{partition}: {ms} ms have passed since batch \
                         creation"
                    ))
                });
                self.rejections.push(Rejection { batch, cause });
            }
        }
    }

    fn back_off(&mut self, error: AttemptError) {
        let pause = self.client.recover(error).unwrap_or_else(|exception| {
            self.refusal = Some(exception.clone());
            self.refusal_count += 1;
            self.failure = Some(exception);
            self.available_partitions.clear();
            self.client.next_backoff()
        });
        self.next_metadata = Instant::now() + pause;
    }

    /// With `acks=0`, a broker can refuse a batch only by closing the connection.
    fn check_connections(&mut self) -> Result<(), AttemptError> {
        if self.settings.acks != 0 {
            return Ok(());
        }
        let Some(address) = self.client.admin.take_closed_address() else { return Ok(()) };
        self.queues.iter_mut().for_each(|queue| queue.leader = None);
        self.available_partitions.clear();
        Err(AttemptError::Network(format!(
            "{address} has closed the connection; with acks=0, the last records may be lost."
        )))
    }

    /// Also gets the producer id, so that no partition has a leader before it has one.
    fn refresh_metadata(&mut self) -> Result<(), AttemptError> {
        if Instant::now() < self.next_metadata {
            return Ok(());
        }
        let partitions = self.client.describe_topic(&self.topic, true)?.partitions;
        // A queue that has used up its epochs needs another producer id.
        let is_exhausted = self.queues.iter().any(|queue| queue.producer.is_none());
        if self.settings.is_idempotent && (self.producer.is_none() || is_exhausted) {
            self.producer = Some(self.init_producer()?);
        }
        self.next_metadata = Instant::now() + self.client.metadata_max_age;
        self.set_leaders(&Vec::from_iter(partitions.iter().map(|it| it.leader_id.0)))
    }

    /// Fails, so that the metadata is asked for again, while a partition lacks a leader or a batch
    /// lacks its partition.
    fn set_leaders(&mut self, leaders: &[i32]) -> Result<(), AttemptError> {
        let count = leaders.len();
        self.partition_count = count;
        self.refusal = None;
        self.refusal_count = 0;
        self.queues.resize_with(self.queues.len().max(count), PartitionQueue::default);
        for (index, queue) in self.queues.iter_mut().enumerate() {
            queue.leader = leaders.get(index).copied().filter(|id| *id >= 0);
            queue.producer = queue.producer.or(self.producer);
        }
        self.available_partitions = (0..count).filter(|index| leaders[*index] >= 0).collect();
        let code = if self.available_partitions.len() < count {
            ErrorCode::LeaderNotAvailable
        } else if self.queues[count..].iter().any(|queue| queue.size_bytes > 0) {
            ErrorCode::UnknownTopicOrPartition
        } else {
            return Ok(());
        };
        if self.available_partitions.is_empty() {
            self.available_partitions.extend(0..count);
        }
        Err(AttemptError::Retriable(Exception::from_code(code, None)))
    }

    fn init_producer(&mut self) -> Result<BatchProducer, AttemptError> {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let response = self.client.admin.send(RequestTarget::Any, &request)?;
        Exception::check(response.error_code, None).map_err(AttemptError::by_code)?;
        Ok(BatchProducer {
            id: ProducerId(response.producer_id.0),
            epoch: ProducerEpoch(response.producer_epoch),
            base_sequence: 0,
            transactional: false,
        })
    }

    /// Returns the number of partitions that it has sent to.
    fn send_round(&mut self) -> Result<usize, AttemptError> {
        let mut results = PartitionResults::new();
        let mut outcome = Ok(());
        let mut flights = Vec::new();
        for (leader, requests) in self.plan_requests() {
            match self.client.admin.take_connection(RequestTarget::Node(leader)) {
                Ok(connection) => flights.push(Flight { connection, requests }),
                Err(error) => {
                    let queues = self.queues.iter_mut();
                    queues.for_each(|queue| _ = queue.leader.take_if(|id| *id == leader));
                    outcome = Err(error);
                }
            }
        }
        // The later versions name topics by their id.
        let writes = flights.iter_mut().map(|Flight { connection, requests }| {
            requests.iter().try_for_each(|request| connection.write(request, 3..=12))
        });
        for (write, flight) in writes.collect::<Vec<_>>().into_iter().zip(flights) {
            outcome = outcome.and(self.land(flight, write, &mut results));
        }
        let count = results.len();
        for (partition, results) in results {
            let queue = &mut self.queues[partition];
            let failure_count = results.iter().filter(|result| result.is_err()).count();
            let cause = results.iter().find_map(|result| result.clone().err());
            let rejections = queue.complete(results, self.settings.retries);
            // The next batch needs the new leader even if this one has no retry left.
            let is_retried = rejections.len() < failure_count;
            if let Some(cause) =
                cause.filter(|it| is_retried || it.code.is_some_and(ErrorCode::is_retriable))
            {
                queue.leader = None;
                outcome = outcome.and(Err(AttemptError::Retriable(cause)));
            }
            self.rejections.extend(rejections);
        }
        let has_leaders = self.queues[..self.partition_count].iter().all(|it| it.leader.is_some());
        if count > 0 && outcome.is_ok() && has_leaders {
            self.client.failures = 0;
        }
        outcome.map(|()| count)
    }

    /// A request has at most one batch of each partition.
    fn plan_requests(&mut self) -> BTreeMap<i32, Vec<ProduceRequest>> {
        let mut plan: BTreeMap<i32, Vec<ProduceRequest>> = BTreeMap::new();
        let settings = &self.settings;
        let request = || ProduceRequest {
            transactional_id: None,
            acks: settings.acks,
            timeout_ms: settings.request_timeout_ms,
            topic_data: vec![TopicProduceData {
                name: str_bytes(&self.topic),
                ..Default::default()
            }],
        };
        let mut sizes: BTreeMap<(i32, usize), usize> = BTreeMap::new();
        for (partition, queue) in self.queues.iter_mut().enumerate() {
            let Some(leader) = queue.leader else { continue };
            for index in 0..queue.ready_count(settings.in_flight_max) {
                let batch = queue.ready_batch(index);
                let size_bytes = sizes.entry((leader, index)).or_default();
                if *size_bytes > 0 && *size_bytes + batch.len() > settings.request_bytes_max {
                    break;
                }
                *size_bytes += batch.len();
                self.client.metrics.record(Timing::Queue, queue.ready_batch_age(index));
                let requests = plan.entry(leader).or_default();
                requests.resize_with(requests.len().max(index + 1), request);
                let data = PartitionProduceData { index: partition as i32, records: Some(batch) };
                requests[index].topic_data[0].partition_data.push(data);
            }
        }
        plan
    }

    /// Gives every batch of the flight a result, also if the connection fails.
    fn land(
        &mut self,
        mut flight: Flight,
        mut outcome: Result<(), AttemptError>,
        results: &mut PartitionResults,
    ) -> Result<(), AttemptError> {
        for request in &flight.requests {
            let mut response = None;
            if outcome.is_ok() && self.settings.acks != 0 {
                outcome = flight.connection.read::<ProduceRequest>().map(|it| response = Some(it));
            }
            // The leader reads no further request for this long (KIP-219).
            let throttle_ms = response.as_ref().map_or(0, |it| it.throttle_time_ms);
            self.client.metrics.record(Timing::Throttle, millis(throttle_ms));
            std::thread::sleep(millis(throttle_ms));
            for data in &request.topic_data[0].partition_data {
                let result = match (&outcome, &response) {
                    (Err(AttemptError::Fatal(cause)), _) => Err(cause.clone()),
                    (Err(_), _) => Err(Exception::from_code(ErrorCode::NetworkException, None)),
                    (Ok(()), Some(response)) => partition_result(response, data.index).map(Some),
                    (Ok(()), None) => Ok(None),
                };
                if let (Some(receipts), &Ok(base_offset)) = (&mut self.receipts, &result) {
                    let batch = data.records.clone().unwrap_or_default();
                    receipts.push(Receipt { partition: data.index, batch, base_offset });
                }
                results.entry(data.index as usize).or_default().push(result.map(drop));
            }
        }
        flight.connection.expect_no_response();
        if outcome.is_err() {
            self.client.admin.ask_last(&flight.connection.address);
        }
        outcome.map(|()| self.client.admin.return_connection(flight.connection))
    }
}

fn partition_result(response: &ProduceResponse, partition: i32) -> Result<Offset, Exception> {
    let rows = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let row = single_result(rows.filter(|row| row.index == partition))?;
    Exception::check(row.error_code, row.error_message.as_deref()).map(|()| row.base_offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::properties::ClientProperties;

    fn sender() -> Sender {
        let properties = ClientProperties::default();
        let client = Client::new("127.0.0.1:0", &properties, Duration::ZERO).unwrap();
        Sender::new(client, ProducerSettings::new(&properties).unwrap(), "t".to_owned())
    }

    #[test]
    fn one_refusal_after_an_outage_fails_one_record() {
        let mut sender = sender();
        sender.client.failures = 100;
        sender.back_off(Exception::from_code(ErrorCode::TopicAuthorizationFailed, None).into());
        assert!(sender.take_failure().is_some());
        assert!(sender.take_failure().is_none());
    }

    #[test]
    fn a_topic_may_come_back_with_fewer_partitions() {
        let mut sender = sender();
        assert!(sender.set_leaders(&[1, 1, 1]).is_ok());
        sender.append(1, &ParsedRecord { headers: Vec::new(), key: None, value: Some(b"v") }, 3);

        assert!(sender.set_leaders(&[1]).is_err(), "a batch waits for its partition");
        assert_eq!((sender.partition_count, &sender.available_partitions[..]), (1, &[0][..]));
        assert!(sender.set_leaders(&[1, 2]).is_ok());
        assert_eq!(sender.queues[1].leader, Some(2));
    }
}

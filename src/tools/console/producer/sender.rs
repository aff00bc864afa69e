//! Takes the batches of one topic to their leaders, on the thread that reads the input.
//!
//! [`Sender::send_ready`] works in rounds: it writes several requests to every leader, and then reads
//! all responses. [`Sender::poll`] waits for none, and replaces each request that has its response.
//!
//! Leaders change only while nothing is in flight, so a partition's results arrive in order.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::InitProducerIdRequest;
use ottla_base::common::{Offset, ProducerEpoch, ProducerId, millis};
use ottla_protocol::batch::BatchProducer;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};

use super::options::{ProducerSettings, RESPONSE_MARGIN};
use super::queue::{PartitionQueue, Rejection, Stamp};
use super::reader::ParsedRecord;
use super::transaction::Transaction;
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
    pub transaction: Option<Transaction>,
    /// The error with which the last [`Self::send_ready`] gave up, such as a refused login. It fails
    /// the records that were waiting, and later ones try again.
    failure: Option<Exception>,
    /// The last such error, until the topic's metadata arrives again.
    pub refusal: Option<Exception>,
    refusal_count: u32,
    producer: Option<BatchProducer>,
    /// A failure moves this forward to the end of its backoff.
    next_metadata: Instant,
    /// By leader. A flight ends with its last response, and gives its connection back.
    flights: BTreeMap<i32, Flight>,
    /// By leader, the partition that did not fit into the last request, and so leads the next.
    first_partitions: BTreeMap<i32, usize>,
}

pub struct Receipt {
    pub partition: i32,
    pub batch: Bytes,
    /// It is unknown with `acks=0`.
    pub base_offset: Option<Offset>,
    pub stamps: Vec<Stamp>,
    pub arrival: Instant,
}

/// The requests that have been written to one leader.
struct Flight {
    connection: NodeConnection,
    requests: VecDeque<ProduceRequest>,
    /// From when the leader reads requests. That is in the future while it throttles (KIP-219).
    resumption: Instant,
}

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
            transaction: None,
            failure: None,
            refusal: None,
            refusal_count: 0,
            producer: None,
            next_metadata: Instant::now(),
            flights: BTreeMap::new(),
            first_partitions: BTreeMap::new(),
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
                Ok(false) => break,
                Ok(true) => {}
                Err(error) => self.back_off(error),
            }
        }
        self.buffered_bytes = self.queues.iter().map(|queue| queue.size_bytes).sum();
    }

    /// Takes the responses that have arrived, and sends what is due.
    pub fn poll(&mut self, linger: Duration) {
        self.failure = None;
        if let Err(error) = self.advance(linger) {
            self.back_off(error);
        }
        if self.failure.is_some() {
            let _ = self.land_all();
            self.queues.iter_mut().for_each(|queue| queue.close_batch(Duration::ZERO));
        }
        self.give_up_batches();
        self.buffered_bytes = self.queues.iter().map(|queue| queue.size_bytes).sum();
    }

    fn advance(&mut self, linger: Duration) -> Result<(), AttemptError> {
        for leader in Vec::from_iter(self.flights.keys().copied()) {
            while self.can_land(leader) {
                self.land(leader, Ok(()))?;
            }
        }
        self.check_connections().and_then(|()| self.refresh_metadata())?;
        // As in Java, a batch fills until it can be sent, and one that is due takes the others along.
        for leader in self.leaders(|queue| queue.has_room() && queue.is_due(linger)) {
            if leader.is_none_or(|id| self.has_room(id)) {
                let queues = self.queues.iter_mut().filter(|it| it.leader == leader);
                let queues = queues.filter(|it| it.has_room() && !it.has_unsent_batch());
                queues.for_each(|queue| queue.close_batch(Duration::ZERO));
            }
        }
        if let Some(transaction) = &mut self.transaction {
            transaction.add_partitions(&self.topic, &self.queues)?;
        }
        self.launch_all()
    }

    /// Sleeps for `timeout`, or until [`Self::poll`] has something to land.
    pub fn await_response(&self, timeout: Duration) {
        let flights = self.flights.values().filter(|it| !it.requests.is_empty());
        match Vec::from_iter(flights.map(|it| &it.connection)) {
            connections if connections.is_empty() => std::thread::sleep(timeout),
            _ if self.settings.acks == 0 => {}
            connections => _ = NodeConnection::await_response(&connections, timeout),
        }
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
        self.land_all()?;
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
        if let Some(transaction) = &self.transaction {
            return Ok(transaction.producer);
        }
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

    /// Returns whether there was anything to send.
    fn send_round(&mut self) -> Result<bool, AttemptError> {
        let launch = self.launch_all();
        let has_sent = !self.flights.is_empty();
        launch.and(self.land_all()).map(|()| has_sent)
    }

    /// The leaders of the queues that `filter` selects, each once.
    fn leaders(&self, filter: impl Fn(&PartitionQueue) -> bool) -> Vec<Option<i32>> {
        let mut leaders = Vec::new();
        for queue in &self.queues {
            if !leaders.contains(&queue.leader) && filter(queue) {
                leaders.push(queue.leader);
            }
        }
        leaders
    }

    /// A flight must end before its connection can log in again.
    fn has_room(&self, leader: i32) -> bool {
        self.flights.get(&leader).is_none_or(|flight| {
            flight.requests.len() < self.settings.in_flight_max
                && flight.resumption <= Instant::now()
                && (flight.requests.is_empty() || !flight.connection.is_login_due())
        })
    }

    fn launch_all(&mut self) -> Result<(), AttemptError> {
        let mut outcome = Ok(());
        for leader in self.leaders(|it| it.next_batch_bytes().is_some()).into_iter().flatten() {
            outcome = outcome.and(self.launch(leader));
        }
        outcome
    }

    /// Writes requests until the flight is full or the leader has no batch left.
    fn launch(&mut self, leader: i32) -> Result<(), AttemptError> {
        if !self.flights.contains_key(&leader) {
            let connection = self.client.admin.take_connection(RequestTarget::Node(leader));
            let connection = connection.inspect_err(|_| {
                self.queues.iter_mut().for_each(|it| _ = it.leader.take_if(|id| *id == leader));
            })?;
            let flight =
                Flight { connection, requests: VecDeque::new(), resumption: Instant::now() };
            self.flights.insert(leader, flight);
        }
        // Version 12 means the second protocol of transactions, and later ones name topics by their id.
        let version_max = if self.transaction.is_some() { 11 } else { 12 };
        while self.has_room(leader)
            && let Some(request) = self.next_request(leader)
            && let Some(flight) = self.flights.get_mut(&leader)
        {
            let write = flight.connection.write(&request, 3..=version_max);
            flight.requests.push_back(request);
            if write.is_err() {
                return self.land(leader, write);
            }
        }
        Ok(())
    }

    /// A request has at most one batch of each partition.
    fn next_request(&mut self, leader: i32) -> Option<ProduceRequest> {
        let first = self.first_partitions.remove(&leader).unwrap_or(0);
        let (mut partition_data, mut size_bytes) = (Vec::new(), 0);
        for partition in (first..self.queues.len()).chain(0..first) {
            let queue = &mut self.queues[partition];
            let batch_bytes = queue.next_batch_bytes().filter(|_| queue.leader == Some(leader));
            let Some(batch_bytes) = batch_bytes else { continue };
            if size_bytes > 0 && size_bytes + batch_bytes > self.settings.request_bytes_max {
                self.first_partitions.insert(leader, partition);
                break;
            }
            size_bytes += batch_bytes;
            let (batch, age) = queue.send_batch();
            self.client.metrics.record(Timing::Queue, age);
            partition_data
                .push(PartitionProduceData { index: partition as i32, records: Some(batch) });
        }
        (size_bytes > 0).then(|| ProduceRequest {
            transactional_id: self.transaction.as_ref().map(|it| it.id.clone()),
            acks: self.settings.acks,
            timeout_ms: self.settings.request_timeout_ms,
            topic_data: vec![TopicProduceData {
                name: str_bytes(&self.topic),
                partition_data,
                ..Default::default()
            }],
        })
    }

    /// Whether [`Self::land`] would return without waiting for the leader.
    fn can_land(&self, leader: i32) -> bool {
        let Some(flight) = self.flights.get(&leader) else { return false };
        if flight.requests.is_empty() {
            return flight.resumption <= Instant::now();
        }
        let has_response = self.settings.acks == 0
            || NodeConnection::await_response(&[&flight.connection], Duration::ZERO);
        let timeout = millis(self.settings.request_timeout_ms) + RESPONSE_MARGIN;
        let is_overdue = !has_response && flight.resumption.elapsed() >= timeout;
        if is_overdue {
            // The read then fails at once.
            let _ = flight.connection.set_timeout(Duration::ZERO);
        }
        has_response || is_overdue
    }

    pub fn land_all(&mut self) -> Result<(), AttemptError> {
        let mut outcome = Ok(());
        while let Some((&leader, flight)) = self.flights.first_key_value() {
            std::thread::sleep(flight.resumption.saturating_duration_since(Instant::now()));
            outcome = outcome.and(self.land(leader, Ok(())));
        }
        outcome
    }

    /// Gives the batches of the oldest request their results, or all batches if the connection fails.
    fn land(
        &mut self,
        leader: i32,
        mut link: Result<(), AttemptError>,
    ) -> Result<(), AttemptError> {
        let Some(mut flight) = self.flights.remove(&leader) else { return link };
        let mut outcome = Ok(());
        while let Some(request) = flight.requests.pop_front() {
            let mut response = None;
            if link.is_ok() && self.settings.acks != 0 {
                link = flight.connection.read::<ProduceRequest>().map(|it| response = Some(it));
            }
            let throttle = millis(response.as_ref().map_or(0, |it| it.throttle_time_ms));
            self.client.metrics.record(Timing::Throttle, throttle);
            flight.resumption = Instant::now() + throttle;
            for data in &request.topic_data[0].partition_data {
                let result = match (&link, &response) {
                    (Err(AttemptError::Fatal(cause)), _) => Err(cause.clone()),
                    (Err(_), _) => Err(Exception::from_code(ErrorCode::NetworkException, None)),
                    (Ok(()), Some(response)) => partition_result(response, data.index),
                    (Ok(()), None) => Ok(None),
                };
                outcome = outcome.and(self.settle(data, result));
            }
            if response.is_some() {
                break;
            }
        }
        if link.is_err() {
            self.client.admin.ask_last(&flight.connection.address);
        } else if flight.requests.is_empty() && flight.resumption <= Instant::now() {
            flight.connection.expect_no_response();
            self.client.admin.return_connection(flight.connection);
        } else {
            self.flights.insert(leader, flight);
        }
        let outcome = link.and(outcome);
        if outcome.is_ok()
            && self.queues[..self.partition_count].iter().all(PartitionQueue::is_healthy)
        {
            self.client.failures = 0;
        }
        outcome
    }

    /// Fails if the partition needs new metadata.
    fn settle(
        &mut self,
        data: &PartitionProduceData,
        result: Result<Option<Offset>, Exception>,
    ) -> Result<(), AttemptError> {
        let queue = &mut self.queues[data.index as usize];
        if let (Some(receipts), &Ok(base_offset)) = (&mut self.receipts, &result) {
            let (partition, batch) = (data.index, data.records.clone().unwrap_or_default());
            let (stamps, arrival) = (queue.take_stamps(), Instant::now());
            receipts.push(Receipt { partition, batch, base_offset, stamps, arrival });
        }
        let Some(results) = queue.land(result.map(drop)) else { return Ok(()) };
        let failure_count = results.iter().filter(|result| result.is_err()).count();
        let cause = results.iter().find_map(|result| result.clone().err());
        let rejections = queue.complete(results, self.settings.retries);
        // The next batch needs the new leader even if this one has no retry left.
        let is_retried = rejections.len() < failure_count;
        self.rejections.extend(rejections);
        let cause = cause.filter(|it| is_retried || it.code.is_some_and(ErrorCode::is_retriable));
        let Some(cause) = cause else { return Ok(()) };
        queue.leader = None;
        Err(AttemptError::Retriable(cause))
    }
}

/// Returns the batch's offset, which a leader may have forgotten if the batch is a duplicate.
fn partition_result(
    response: &ProduceResponse,
    partition: i32,
) -> Result<Option<Offset>, Exception> {
    let rows = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let row = single_result(rows.filter(|row| row.index == partition))?;
    match Exception::check(row.error_code, row.error_message.as_deref()) {
        Err(cause) if cause.is(ErrorCode::DuplicateSequenceNumber) => Ok(None),
        result => result.map(|()| Some(row.base_offset)),
    }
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
    fn partitions_take_turns_when_a_request_cannot_hold_them_all() {
        let mut sender = sender();
        sender.settings.request_bytes_max = 150;
        assert!(sender.set_leaders(&[1, 2, 1, 1]).is_ok());
        let record = ParsedRecord { headers: Vec::new(), key: None, value: Some(b"v") };
        let requests = [(); 2].map(|()| {
            for partition in 0..4 {
                sender.append(partition, &record, 3);
                sender.queues[partition].close_batch(Duration::ZERO);
            }
            let batches = sender.next_request(1).unwrap().topic_data.remove(0).partition_data;
            assert!(batches.iter().all(|batch| sender.settle(batch, Ok(None)).is_ok()));
            Vec::from_iter(batches.iter().map(|batch| batch.index))
        });
        assert_eq!(requests, [[0, 2], [3, 0]]);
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

//! Transactional producers, as clients of transaction version 2 are (KIP-890): no AddPartitionsToTxn,
//! and each EndTxn gives the producer its next epoch.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    EndTxnRequest, InitProducerIdRequest, ProduceRequest, TopicName, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;
use ottla::internals::common::{ProducerEpoch, ProducerId};
use ottla::internals::env::Clock;
use ottla::internals::protocol::batch::{BatchBuilder, BatchProducer as Written};
use ottla::internals::protocol::error::ErrorCode;
use tokio::task::JoinSet;

use super::client::{BenchResult, Client, error_text, is_coordinator_unavailable};
use super::{MeasurementWindow, TOPIC, run_concurrently, run_for};

const RECORD: [u8; 100] = [b'x'; 100];
/// Of the topic. The records of a transaction go to one after the other.
pub const PARTITIONS: usize = 10;
/// The Java producer's default.
const TRANSACTION_TIMEOUT_MS: i32 = 60_000;
/// The Java producer's default, where the transaction before is not complete.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// Before what is counted.
const WARM_UP: Duration = Duration::from_secs(1);
/// Producers that do something at the same time where time does not matter.
const SETUP_CONCURRENCY: usize = 100;

/// A client that has a transactional id.
struct Producer {
    client: Client,
    id: TransactionalId,
    producer_id: i64,
    epoch: i16,
    /// Where its next transaction begins.
    next_partition: usize,
}

impl Producer {
    async fn new(mut client: Client, number: usize) -> BenchResult<Self> {
        let id = TransactionalId(format!("producer-{number}").into());
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS)
            .with_producer_id((-1).into())
            .with_producer_epoch(-1);
        loop {
            let answer = client.call(5, &request).await?;
            if !back_off_if_retriable("InitProducerId", answer.error_code).await? {
                let (producer_id, epoch) = (*answer.producer_id, answer.producer_epoch);
                return Ok(Self { client, id, producer_id, epoch, next_partition: number });
            }
        }
    }

    /// One transaction; returns how long its end took to be answered.
    async fn transact(&mut self, records: usize, commit: bool) -> BenchResult<Duration> {
        self.write(records).await?;
        let clock = Clock::real();
        let began = clock.now();
        self.end_transaction(commit).await?;
        Ok(clock.now() - began)
    }

    async fn write(&mut self, records: usize) -> BenchResult<()> {
        let data = (0..records.min(PARTITIONS)).map(|at| {
            let count = (records - at).div_ceil(PARTITIONS);
            PartitionProduceData::default()
                .with_index(((self.next_partition + at) % PARTITIONS) as i32)
                .with_records(Some(self.build_batch(count)))
        });
        let topic = TopicProduceData::default()
            .with_name(TopicName(StrBytes::from_static_str(TOPIC)))
            .with_partition_data(data.collect());
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic]);
        self.next_partition += records;
        loop {
            let answer = self.client.call(12, &request).await?;
            let parts = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
            let code = parts.map(|part| part.error_code).find(|code| *code != 0);
            if !back_off_if_retriable("Produce", code.unwrap_or(0)).await? {
                return Ok(());
            }
        }
    }

    /// Each epoch begins with the sequence 0, and each transaction has its own.
    fn build_batch(&self, records: usize) -> Bytes {
        let mut builder = BatchBuilder::new(0).producer(Written {
            id: ProducerId(self.producer_id),
            epoch: ProducerEpoch(self.epoch),
            base_sequence: 0,
            transactional: true,
        });
        let now_ms = Clock::real().wall_ms();
        (0..records).for_each(|_| builder.push(now_ms, None, Some(&RECORD), &[]));
        builder.build()
    }

    async fn end_transaction(&mut self, commit: bool) -> BenchResult<()> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer_id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(commit);
        loop {
            let answer = self.client.call(5, &request).await?;
            if !back_off_if_retriable("EndTxn", answer.error_code).await? {
                (self.producer_id, self.epoch) = (*answer.producer_id, answer.producer_epoch);
                return Ok(());
            }
        }
    }
}

/// What ends by itself: a topic just made has no leader yet, the transaction before is not complete.
const RETRIABLE_ERRORS: [ErrorCode; 3] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::ConcurrentTransactions,
];

/// Waits before a request that is to be sent again.
async fn back_off_if_retriable(api: &str, code: i16) -> BenchResult<bool> {
    match code {
        0 => Ok(false),
        code if is_coordinator_unavailable(code)
            || RETRIABLE_ERRORS.iter().any(|passing| code == *passing as i16) =>
        {
            Clock::real().sleep(RETRY_BACKOFF).await;
            Ok(true)
        }
        code => Err(format!("{api}: error {code}")),
    }
}

async fn create_producers(port: u16, count: usize) -> BenchResult<Vec<Producer>> {
    let begin = |number| async move { Producer::new(Client::connect(port).await?, number).await };
    run_concurrently(0..count, begin).await
}

/// What all producers have done by now, and whether they go on.
#[derive(Default)]
struct RunProgress {
    /// How long the ends of transactions took.
    latencies: Mutex<Vec<Duration>>,
    stop_requested: AtomicBool,
}

impl RunProgress {
    fn latencies(&self) -> MutexGuard<'_, Vec<Duration>> {
        self.latencies.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Each producer commits one transaction after the other.
/// - `rate`: transactions per second of all together; 0: as many as there can be.
/// - `time`: longer if they need more for one each.
pub async fn run(
    port: u16,
    count: usize,
    records: usize,
    rate: usize,
    time: Duration,
) -> BenchResult<()> {
    let work = Arc::new(RunProgress::default());
    let mut tasks = JoinSet::new();
    let interval = |at: usize| Duration::from_secs_f64(at as f64 / rate.max(1) as f64);
    for (at, producer) in create_producers(port, count).await?.into_iter().enumerate() {
        let pace = (rate > 0).then(|| (interval(at), interval(count)));
        tasks.spawn(run_commit_loop(producer, records, pace, work.clone()));
    }
    run_for(&mut tasks, WARM_UP).await?;
    let window = MeasurementWindow::begin()?;
    work.latencies().clear();
    run_for(&mut tasks, time).await?;
    while work.latencies().len() < count {
        run_for(&mut tasks, WARM_UP).await?;
    }
    let mut ends = std::mem::take(&mut *work.latencies());
    ends.sort_unstable();
    let percentile = |percent: usize| ends[ends.len() * percent / 100].as_secs_f64();
    window.end_with(ends.len() as u64, &[percentile(50), percentile(99)])?;
    // Nobody leaves a transaction open, which the next producer of this id would have to wait for.
    work.stop_requested.store(true, Ordering::Relaxed);
    while let Some(done) = tasks.join_next().await {
        done.map_err(error_text)??;
    }
    Ok(())
}

/// - `pace`: when to begin, and the time between two transactions.
async fn run_commit_loop(
    mut producer: Producer,
    records: usize,
    pace: Option<(Duration, Duration)>,
    work: Arc<RunProgress>,
) -> BenchResult<()> {
    let clock = Clock::real();
    let mut next = clock.deadline_in(pace.map_or(Duration::ZERO, |(first, _)| first));
    while !work.stop_requested.load(Ordering::Relaxed) {
        if let Some((_, interval)) = pace {
            clock.sleep_until(next).await;
            next = next + interval;
        }
        let took = producer.transact(records, true).await?;
        work.latencies().push(took);
    }
    Ok(())
}

/// Transactional ids, each with one committed record behind it and nobody who uses it.
pub async fn create_unused_ids(port: u16, count: usize) -> BenchResult<()> {
    let window = MeasurementWindow::begin()?;
    let commit_some = |first: usize| async move {
        let mut client = Client::connect(port).await?;
        for number in (first..count).step_by(SETUP_CONCURRENCY) {
            let mut producer = Producer::new(client, number).await?;
            producer.transact(1, true).await?;
            client = producer.client;
        }
        Ok(())
    };
    run_concurrently(0..SETUP_CONCURRENCY, commit_some).await?;
    window.end(count as u64)
}

/// Fills the topic: of ten transactions one is aborted.
/// - `records`: in each partition, of each transaction.
pub async fn fill_topic(port: u16, transactions: usize, records: usize) -> BenchResult<()> {
    let each = transactions.div_ceil(SETUP_CONCURRENCY);
    let fill = |mut producer: Producer| async move {
        for at in 0..each {
            producer.transact(records * PARTITIONS, at % 10 != 9).await?;
        }
        Ok(producer)
    };
    run_concurrently(create_producers(port, SETUP_CONCURRENCY).await?, fill).await.map(drop)
}

//! Producers that use transaction version 2 (KIP-890): they send no AddPartitionsToTxn, and each
//! EndTxn bumps their epoch.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    EndTxnRequest, InitProducerIdRequest, ProduceRequest, TopicName, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;
use ottla_base::common::{ProducerEpoch, ProducerId};
use ottla_base::env::Clock;
use ottla_protocol::batch::{BatchBuilder, BatchProducer};
use ottla_protocol::error::ErrorCode;
use tokio::task::JoinSet;

use super::client::{BenchResult, Client, error_text, is_coordinator_unavailable};
use super::{MeasurementWindow, TOPIC, run_concurrently, run_for};

const RECORD: [u8; 100] = [b'x'; 100];
/// The topic's partition count. A transaction's records are spread round-robin.
pub const PARTITIONS: usize = 10;
/// The Java producer's default.
const TRANSACTION_TIMEOUT_MS: i32 = 60_000;
/// The Java producer's default `retry.backoff.ms`.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const WARM_UP: Duration = Duration::from_secs(1);
/// The number of concurrent producers in workloads whose speed is not measured.
const SETUP_CONCURRENCY: usize = 100;

/// A connection with an initialized transactional id.
struct Producer {
    client: Client,
    id: TransactionalId,
    producer_id: i64,
    epoch: i16,
    /// The round-robin position at which the next transaction starts.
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
            let response = client.call(5, &request).await?;
            if !back_off_if_retriable("InitProducerId", response.error_code).await? {
                let producer_id = *response.producer_id;
                let epoch = response.producer_epoch;
                return Ok(Self { client, id, producer_id, epoch, next_partition: number });
            }
        }
    }

    /// Runs one transaction and returns the latency of its EndTxn.
    async fn transact(&mut self, records: usize, commit: bool) -> BenchResult<Duration> {
        self.write(records).await?;
        let clock = Clock::real();
        let start = clock.now();
        self.end_transaction(commit).await?;
        Ok(clock.now() - start)
    }

    async fn write(&mut self, records: usize) -> BenchResult<()> {
        let data = (0..records.min(PARTITIONS)).map(|index| {
            let count = (records - index).div_ceil(PARTITIONS);
            PartitionProduceData::default()
                .with_index(((self.next_partition + index) % PARTITIONS) as i32)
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
            let response = self.client.call(12, &request).await?;
            let parts = response.responses.iter().flat_map(|topic| &topic.partition_responses);
            let code = parts.map(|part| part.error_code).find(|code| *code != 0);
            if !back_off_if_retriable("Produce", code.unwrap_or(0)).await? {
                return Ok(());
            }
        }
    }

    /// The base sequence is always 0, because every transaction has a new epoch.
    fn build_batch(&self, records: usize) -> Bytes {
        let mut builder = BatchBuilder::new(0).producer(BatchProducer {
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
            let response = self.client.call(5, &request).await?;
            if !back_off_if_retriable("EndTxn", response.error_code).await? {
                (self.producer_id, self.epoch) = (*response.producer_id, response.producer_epoch);
                return Ok(());
            }
        }
    }
}

/// These occur while a new topic has no leader or the previous transaction is still completing.
const RETRIABLE_ERRORS: [ErrorCode; 3] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::ConcurrentTransactions,
];

/// Returns false on success. For a retriable error, sleeps and returns true.
async fn back_off_if_retriable(api: &str, code: i16) -> BenchResult<bool> {
    match code {
        0 => Ok(false),
        code if is_coordinator_unavailable(code)
            || RETRIABLE_ERRORS.iter().any(|retriable| code == *retriable as i16) =>
        {
            Clock::real().sleep(RETRY_BACKOFF).await;
            Ok(true)
        }
        code => Err(format!("{api}: error {code}")),
    }
}

async fn create_producers(port: u16, count: usize) -> BenchResult<Vec<Producer>> {
    let create = |number| async move { Producer::new(Client::connect(port).await?, number).await };
    run_concurrently(0..count, create).await
}

/// State shared by all producers of a run.
#[derive(Default)]
struct RunProgress {
    /// The latency of each EndTxn.
    latencies: Mutex<Vec<Duration>>,
    stop_requested: AtomicBool,
}

impl RunProgress {
    fn latencies(&self) -> MutexGuard<'_, Vec<Duration>> {
        self.latencies.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs `count` producers that commit at a total of `rate` transactions per second (0 is
/// unlimited). The run is extended beyond `duration` until at least `count` transactions have
/// committed.
pub async fn run(
    port: u16,
    count: usize,
    records: usize,
    rate: usize,
    duration: Duration,
) -> BenchResult<()> {
    let progress = Arc::new(RunProgress::default());
    let mut tasks = JoinSet::new();
    let interval = |index: usize| Duration::from_secs_f64(index as f64 / rate.max(1) as f64);
    for (index, producer) in create_producers(port, count).await?.into_iter().enumerate() {
        let pace =
            (rate > 0).then(|| Pace { initial_delay: interval(index), interval: interval(count) });
        tasks.spawn(run_commit_loop(producer, records, pace, progress.clone()));
    }
    run_for(&mut tasks, WARM_UP).await?;
    let window = MeasurementWindow::begin()?;
    progress.latencies().clear();
    run_for(&mut tasks, duration).await?;
    while progress.latencies().len() < count {
        run_for(&mut tasks, WARM_UP).await?;
    }
    let mut latencies = std::mem::take(&mut *progress.latencies());
    latencies.sort_unstable();
    let percentile = |percent: usize| latencies[latencies.len() * percent / 100].as_secs_f64();
    window.end_with(latencies.len() as u64, &[percentile(50), percentile(99)])?;
    // Let the producers finish: an open transaction would delay the next user of its id.
    progress.stop_requested.store(true, Ordering::Relaxed);
    while let Some(result) = tasks.join_next().await {
        result.map_err(error_text)??;
    }
    Ok(())
}

/// The schedule of a rate-limited producer.
#[derive(Clone, Copy)]
struct Pace {
    initial_delay: Duration,
    interval: Duration,
}

/// Commits until stopped, back to back unless a `pace` is given.
async fn run_commit_loop(
    mut producer: Producer,
    records: usize,
    pace: Option<Pace>,
    progress: Arc<RunProgress>,
) -> BenchResult<()> {
    let clock = Clock::real();
    let mut next = clock.deadline_in(pace.map_or(Duration::ZERO, |pace| pace.initial_delay));
    while !progress.stop_requested.load(Ordering::Relaxed) {
        if let Some(Pace { interval, .. }) = pace {
            clock.sleep_until(next).await;
            next = next + interval;
        }
        let latency = producer.transact(records, true).await?;
        progress.latencies().push(latency);
    }
    Ok(())
}

/// Creates transactional ids that each commit one record and then go idle.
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

/// Writes transactions of `records` records per partition, aborting one in ten.
pub async fn fill_topic(port: u16, transactions: usize, records: usize) -> BenchResult<()> {
    let per_producer = transactions.div_ceil(SETUP_CONCURRENCY);
    let fill = |mut producer: Producer| async move {
        for index in 0..per_producer {
            producer.transact(records * PARTITIONS, index % 10 != 9).await?;
        }
        Ok(producer)
    };
    run_concurrently(create_producers(port, SETUP_CONCURRENCY).await?, fill).await.map(drop)
}

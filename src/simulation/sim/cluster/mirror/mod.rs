//! A mirror among random faults. One or two tools copy a source, the topic is opened and written to,
//! and in some runs it is closed again. The cluster's own producers have ids of the source's.

mod closed;
mod source;
mod tool;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::produce_request::TopicProduceData;
use uuid::Uuid;

use super::client::{ClusterClient, Destination};
use super::hosts::SimCluster;
use super::model::PartitionKey;
use super::topology::{Topology, ip};
use super::workload::Consumer;
use super::{RECOVERY_TIME, operator, pick, tiering, topics};
use ottla_base::common::{Offset, ProducerEpoch, ProducerId, TopicId, lock};
use ottla_base::env::{Env, JoinHandle, LinkState};
use ottla_metadata::PartitionRegistration;
use ottla_protocol::batch::{BatchProducer, HEADER_BYTES, batches, records};
use ottla_protocol::messages::ottla_mirror::MirrorAppend;
use ottla_protocol::messages::ottla_mirror::MirrorOperation::{self, *};
use ottla_remote::StoreFaults;
use ottla_storage::Log;
use source::{Batch, FOREIGN_ID, SHARED_IDS, Source, random_batch};

const TOPIC: &str = "copy";
const TOPIC_ID: Uuid = Uuid::from_u128(7 << 64);
const LEADER: Destination = Destination::Leader { topic_id: TOPIC_ID, index: 0 };
const KEY: PartitionKey = PartitionKey { topic_id: TOPIC_ID, index: 0 };
const FREQUENT_RETENTION: [(&str, &str); 2] =
    [("log.initial.task.delay.ms", "0"), ("log.retention.check.interval.ms", "2000")];
const TIERED: [(&str, &str); 3] =
    [(tiering::SWITCH, "true"), ("internal.segment.bytes", "400"), ("local.retention.bytes", "1")];

fn registration(client: &ClusterClient) -> Arc<PartitionRegistration> {
    client.observer.lock().newest_image().topic(TOPIC).expect("declared").partitions[&0].clone()
}

/// Repeats `batch` until it is acknowledged, and returns its offset.
async fn produce(client: &mut ClusterClient, batch: Bytes) -> Offset {
    let topic = TopicProduceData::default().with_topic_id(TOPIC_ID);
    let request = topics::produce_request(topic, 0, batch);
    loop {
        let response = client
            .request(LEADER, &request, 13, |it| it.responses[0].partition_responses[0].error_code);
        let Some(response) = response.await else { continue };
        let result = &response.responses[0].partition_responses[0];
        assert!(
            result.error_code == 0 || client.observer.lock().records.has_lost(KEY),
            "a copy refuses a record\n  {result:?}"
        );
        assert!(!registration(client).is_closed(), "a closed topic has taken a record");
        return result.base_offset;
    }
}

/// Returns the offset and the records of each batch.
async fn write_own(mut client: ClusterClient, id: i64, count: i32) -> Vec<(Offset, Bytes)> {
    let (id, epoch, mut written) = (ProducerId(id), ProducerEpoch(0), Vec::new());
    for base_sequence in 0..count {
        let producer = BatchProducer { id, epoch, base_sequence, transactional: false };
        let batch = random_batch(&client.env, 0, 1).producer(producer).build();
        written.push((produce(&mut client, batch.clone()).await, batch.slice(HEADER_BYTES..)));
        client.think().await;
    }
    written
}

async fn change_source_and_open(
    client: ClusterClient,
    source: Arc<Mutex<Source>>,
    opening: MirrorOperation,
) {
    let has_cuts = client.below(3) > 0;
    for _ in 0..client.below(30) {
        client.think().await;
        (0..client.below(8)).for_each(|_| lock(&source).change(&client.env, has_cuts));
    }
    open(client, source, opening).await;
}

async fn open(client: ClusterClient, source: Arc<Mutex<Source>>, opening: MirrorOperation) {
    if opening == CutOver {
        lock(&source).is_copied = false;
        client.env.clock.sleep(Duration::from_secs(2)).await;
        while !lock(&source).is_copied {
            client.think().await;
        }
    }
    tool::change_topic(&client, opening, 0).await;
}

/// The source, and the tasks of one round.
pub struct Mirror {
    source: Arc<Mutex<Source>>,
    round: Option<Round>,
}

struct Round {
    opening: MirrorOperation,
    /// The index of the shared id whose producer already waits while the topic is closed.
    early: usize,
    tools: Vec<JoinHandle<()>>,
    opener: JoinHandle<()>,
    writer: JoinHandle<Vec<(Offset, Bytes)>>,
}

impl Mirror {
    pub fn new(is_tiered: bool) -> Self {
        let mut source = Source::default();
        source.is_tiered = is_tiered;
        Self { source: Arc::new(Mutex::new(source)), round: None }
    }

    /// Declares the topic, or closes it again.
    pub async fn start(&mut self, cluster: &SimCluster) {
        let SimCluster { random, client_env: Env { tasks, .. }, .. } = cluster;
        topics::allocate_producer_id(&mut cluster.insisting_client()).await;
        let operation = if cluster.image().topic(TOPIC).is_some() { Close } else { Declare };
        let epoch = lock(&self.source).epoch;
        tool::change_topic(&cluster.client(), operation, epoch).await;
        if lock(&self.source).is_tiered {
            tiering::configure(&mut cluster.insisting_client(), TOPIC, &TIERED).await;
        }
        cluster.wait_until_complete(RECOVERY_TIME).await;
        let opening = pick(random, &[CutOver, FailOver]);
        let early = random.below(2) as usize;
        let start_tool = |_| tasks.spawn_data(tool::follow(cluster.client(), self.source.clone()));
        self.round = Some(Round {
            opening,
            early,
            tools: (0..=random.below(2)).map(start_tool).collect(),
            opener: tasks.spawn_data(change_source_and_open(
                cluster.client(),
                self.source.clone(),
                opening,
            )),
            writer: tasks.spawn_data(write_own(cluster.client(), SHARED_IDS[early], 12)),
        });
    }

    /// Compares the opened topic with its source. Returns `None` if a fault has cost it records.
    pub async fn verify(mut self, cluster: &mut SimCluster) -> Option<Self> {
        let Round { opening, early, tools, opener, writer } = self.round.take().expect("started");
        let is_done = |_: &SimCluster| opener.is_finished() && writer.is_finished();
        cluster.wait_until(Duration::from_secs(60), "the copy takes writes", is_done).await;
        tools.iter().for_each(JoinHandle::abort);
        let mut written = writer.await.expect("finished");
        if cluster.observer().records.has_lost(KEY) {
            return None;
        }
        // The other producers first meet a leader that has read their state from its disk.
        let brokers = cluster.topology.brokers.clone();
        match cluster.random.below(2) {
            0 => cluster.kill(&brokers).await,
            _ => cluster.stop(&brokers).await,
        }
        cluster.start_complete().await;
        written.extend(write_own(cluster.client(), SHARED_IDS[1 - early], 2).await);
        // A tiered log that is cut among its evicted records forgets its producers.
        let is_forgotten = {
            let partition = &cluster.observer().records[KEY];
            partition.is_in_bucket() && partition.may_have_forgotten(ProducerId(FOREIGN_ID))
        };
        let last = lock(&self.source).last_batch_of(FOREIGN_ID).filter(|_| !is_forgotten).cloned();
        if opening == FailOver {
            written.extend(write_own(cluster.client(), FOREIGN_ID, 2).await);
        } else if let Some((header, batch)) =
            last.filter(|it| it.0.base_offset >= lock(&self.source).start)
        {
            let offset =
                produce(&mut cluster.client(), [&[0; 8], &batch[8..]].concat().into()).await;
            assert_eq!(offset, header.base_offset, "a retry is stored twice");
        }
        settle(cluster).await;
        if cluster.observer().records[KEY].is_in_bucket() {
            tiering::wait_for_uploads(cluster, &[KEY]).await;
            Consumer::new(&mut cluster.client(), KEY, None).verify_log().await;
        }
        verify(cluster, &mut lock(&self.source), opening, &written);
        Some(self)
    }
}

async fn settle(cluster: &mut SimCluster) {
    cluster.heal().await;
    cluster.start_complete().await;
    // A leader may still be asking to shrink its ISR because of an earlier fault.
    cluster.clock.sleep(Duration::from_secs(1)).await;
    cluster.start_complete().await;
}

fn read_log(log: &Log, mut offset: Offset) -> Vec<Batch> {
    let mut all: Vec<Batch> = Vec::new();
    while offset < log.end_offset() {
        let slices = log.read(offset, log.end_offset(), 1 << 20, true).expect("located");
        all.extend(batches(&slices.read().expect("read")).flatten());
        offset = all.last().map_or(0, |it| it.0.next_offset()).max(offset + 1);
    }
    all
}

/// Asserts that the replicas are equal, and returns the start and the batches that all of them have, or have evicted.
fn read_replicas(cluster: &SimCluster) -> (Offset, Vec<Batch>) {
    let partition = registration(&cluster.client());
    let replica = |id| cluster.observer().replica(id, TopicId(TOPIC_ID), 0).unwrap();
    let replicas = || partition.replicas.iter().map(|id| replica(id.0));
    let start = replicas().map(|it| it.with_log(Log::start_offset).unwrap()).max().unwrap();
    let local = replicas().map(|it| it.with_log(Log::local_start_offset).unwrap()).max().unwrap();
    let mut logs =
        Vec::from_iter(replicas().map(|it| it.with_log(|log| read_log(log, local)).unwrap()));
    logs.dedup();
    assert_eq!(logs.len(), 1, "the replicas differ");
    let is_stable = |log: &Log| log.producers().iter().all(|it| it.1.txn_first_offset.is_none());
    let leader = replica(partition.leader.unwrap().0);
    assert!(leader.with_log(is_stable).unwrap(), "a transaction stays open");
    let bucket = cluster.observer().records[KEY].bucket.clone().unwrap_or_default();
    let evicted = bucket.batches().filter(|it| (start + 1..=local).contains(&it.offsets().end));
    (start, evicted.map(|it| (it.header, it.bytes.clone())).chain(logs.remove(0)).collect())
}

fn verify(
    cluster: &SimCluster,
    source: &mut Source,
    opening: MirrorOperation,
    written: &[(Offset, Bytes)],
) {
    let (start, log) = read_replicas(cluster);
    let (copied, own) =
        log.split_at(log.iter().take_while(|it| source.history.contains(&it.1)).count());
    assert!(start <= source.start, "the copy starts at {start}, after its source");
    for batch in source.batches_from(source.start) {
        let is_acknowledged = batch.0.last_offset() < source.acknowledged_end;
        assert!(!is_acknowledged || copied.contains(batch), "lost: {:?}", batch.0);
    }
    if opening == CutOver {
        let own_start = own.first().map(|it| it.0.base_offset);
        assert_eq!(own_start, Some(source.end()), "the copy ends elsewhere than its source");
    }
    assert!(log.is_sorted_by_key(|it| it.0.leader_epoch) && own[0].0.leader_epoch.0 > source.epoch);

    let (markers, data): (Vec<_>, Vec<_>) = own.iter().partition(|it| it.0.is_control());
    let stored =
        Vec::from_iter(data.iter().map(|it| (it.0.base_offset, it.1.slice(HEADER_BYTES..))));
    assert_eq!(stored, written, "own records are lost or doubled");
    let states =
        copied.iter().map(|(it, _)| (it.producer_id, it.is_transactional() && !it.is_control()));
    let mut is_open = BTreeMap::from_iter(states);
    for (header, marker) in markers {
        assert_eq!(records(marker).next().unwrap().unwrap().key.unwrap()[..], [0; 4], "no abort");
        // A transaction may lie wholly below the start.
        let was_open = is_open.insert(header.producer_id, false).unwrap_or(start > 0);
        assert!(was_open, "a needless marker: {header:?}");
    }
    assert!(!is_open.values().any(|it| *it), "a marker is missing: {is_open:?}");
    source.history.extend(log.into_iter().map(|it| it.1));
}

enum Sequel {
    LeaderDies,
    LinkReturns,
}

/// The only follower is in the ISR, and hears nothing of the source's last `change`.
fn cut_over_unheard(batch_count: usize, sequel: Sequel, change: fn(&mut Source, &Env)) {
    let mut topology = Topology::new(&[1], &[2, 3]);
    topology.settings.push(("default.replication.factor", "2"));
    SimCluster::run(0, topology, async |cluster| {
        let (env, source) = (cluster.client_env.clone(), Arc::new(Mutex::new(Source::default())));
        cluster.start_complete().await;
        tool::change_topic(&cluster.client(), Declare, 0).await;
        (0..batch_count).for_each(|_| lock(&source).write(&env));
        env.tasks.spawn_data(tool::follow(cluster.client(), source.clone()));
        cluster.wait_until(RECOVERY_TIME, "the copy", |_| lock(&source).is_copied).await;
        let [leader, follower] = [0, 1].map(|it| registration(&cluster.client()).replicas[it].0);
        cluster.network.set_link(ip(leader), ip(follower), LinkState::Cut);
        change(&mut lock(&source), &env);
        env.tasks.spawn_data(open(cluster.client(), source.clone(), CutOver));
        cluster.clock.sleep(Duration::from_secs(4)).await;
        match sequel {
            Sequel::LeaderDies => cluster.kill(&[leader]).await,
            Sequel::LinkReturns => cluster.heal().await,
        }
        let written = write_own(cluster.client(), 2, 1).await;
        settle(cluster).await;
        verify(cluster, &mut lock(&source), CutOver, &written);
    });
}

#[test]
fn records_that_were_cut_do_not_return_after_the_cut_over() {
    cut_over_unheard(6, Sequel::LeaderDies, |source, _| source.truncate(2));
}

#[test]
fn a_gap_after_a_cut_does_not_hide_the_cut_from_a_follower() {
    cut_over_unheard(6, Sequel::LinkReturns, |source, env| {
        source.truncate(2);
        source.write_after_gap(env, &[20]);
    });
}

#[test]
fn offsets_that_were_skipped_are_not_used_after_the_cut_over() {
    cut_over_unheard(0, Sequel::LeaderDies, |source, env| {
        source.write(env);
        source.start = source.end();
    });
}

#[test]
fn a_leader_that_skipped_offsets_alone_gets_what_its_successor_wrote_there() {
    let mut topology = Topology::new(&[1], &[2, 3]);
    topology.settings.push(("default.replication.factor", "2"));
    SimCluster::run(0, topology, async |cluster| {
        cluster.start_complete().await;
        let client = cluster.client();
        tool::change_topic(&client, Declare, 0).await;
        cluster.start_complete().await;
        let [leader, follower] = [0, 1].map(|it| registration(&client).replicas[it].0);
        cluster.network.set_link(ip(leader), ip(follower), LinkState::Cut);
        let skip = MirrorAppend { end_offset: 0, restart_offset: 2, ..MirrorAppend::default() };
        assert_eq!(tool::append(&client, leader, skip).await.expect("skipped").start_offset, 2);
        cluster.kill(&[leader]).await;
        tool::change_topic(&client, FailOver, 0).await;
        let written = write_own(client, 2, 4).await;
        settle(cluster).await;
        verify(cluster, &mut Source::default(), FailOver, &written);
    });
}

#[test]
fn the_backup_of_a_copy_with_gaps_drops_the_records_that_were_cut() {
    let mut topology = Topology::new(&[1], &[1]);
    topology.settings =
        [&tiering::STORE_SETTINGS[..], &[tiering::BACKUP, ("log.roll.ms", "1")]].concat();
    SimCluster::run(0, topology, async |cluster| {
        tiering::add_store(cluster);
        cluster.start_complete().await;
        let source = Arc::new(Mutex::new(Source::default()));
        for operation in [Declare, Close] {
            for gap in [0, 0, 0, 0, 3] {
                lock(&source).write_after_gap(&cluster.client_env, &[gap]);
                cluster.clock.sleep(Duration::from_millis(10)).await;
            }
            tool::change_topic(&cluster.client(), operation, 0).await;
            // The first upload finds a record of the new epoch in the log.
            tiering::set_outage(cluster, true);
            let tool =
                cluster.client_env.tasks.spawn_data(tool::follow(cluster.client(), source.clone()));
            open(cluster.client(), source.clone(), CutOver).await;
            tool.abort();
            write_own(cluster.client(), 2, 3).await;
            // With a slow store, the model sees every manifest.
            let slow =
                StoreFaults { latency_max: Duration::from_millis(200), ..StoreFaults::default() };
            cluster.store.as_ref().expect("a store").set_faults(slow);
            for _ in 0..500 {
                cluster.clock.sleep(Duration::from_millis(10)).await;
                cluster.observer().records.check_uploads();
            }
            tiering::wait_for_uploads(cluster, &[KEY]).await;
        }
    });
}

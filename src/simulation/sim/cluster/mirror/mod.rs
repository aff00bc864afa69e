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
use super::topology::{ReplicationSettings, Topology, ip};
use super::{RECOVERY_TIME, faults, operator, topics};
use ottla_base::common::{Offset, ProducerEpoch, ProducerId, TopicId, lock};
use ottla_base::env::{Env, LinkState, Random, seeds};
use ottla_metadata::{Image, PartitionRegistration};
use ottla_protocol::batch::{BatchProducer, HEADER_BYTES, batches, records};
use ottla_protocol::messages::ottla_mirror::MirrorAppend;
use ottla_protocol::messages::ottla_mirror::MirrorOperation::{self, *};
use ottla_storage::Log;
use source::{Batch, FOREIGN_ID, SHARED_IDS, Source, random_batch};

const TOPIC: &str = "copy";
const TOPIC_ID: Uuid = Uuid::from_u128(7 << 64);
const LEADER: Destination = Destination::Leader { topic_id: TOPIC_ID, index: 0 };
const SEED_COUNT: u64 = 33;
const FREQUENT_RETENTION: [(&str, &str); 2] =
    [("log.initial.task.delay.ms", "0"), ("log.retention.check.interval.ms", "2000")];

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
        assert_eq!(result.error_code, 0, "{result:?}");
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
    let has_cuts = client.observer.lock().partitions.expects_cuts;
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

async fn run_round(cluster: &mut SimCluster, source: &Arc<Mutex<Source>>) {
    let (tasks, random) = (cluster.client_env.tasks.clone(), cluster.random.clone());
    let opening = faults::pick(&random, &[CutOver, FailOver]);
    let start_tool = |_| tasks.spawn_data(tool::follow(cluster.client(), source.clone()));
    let mut helpers = Vec::from_iter((0..=random.below(2)).map(start_tool));
    if random.below(2) == 0 {
        helpers.push(tasks.spawn_data(operator::run(cluster.client())));
    }
    let early = random.below(2) as usize;
    let writer = tasks.spawn_data(write_own(cluster.client(), SHARED_IDS[early], 12));
    let opener =
        tasks.spawn_data(change_source_and_open(cluster.client(), source.clone(), opening));
    for _ in 0..2 {
        faults::inject_series(cluster).await;
    }
    cluster.heal().await;
    let is_done = |_: &SimCluster| opener.is_finished() && writer.is_finished();
    cluster.wait_until(Duration::from_secs(60), "the topic takes writes", is_done).await;
    helpers.iter().for_each(|task| task.abort());
    let mut written = writer.await.expect("finished");

    // The other producers first meet a leader that has read their state from its disk.
    match random.below(2) {
        0 => cluster.kill(&[1, 2, 3]).await,
        _ => cluster.stop(&[1, 2, 3]).await,
    }
    cluster.start_complete().await;
    written.extend(write_own(cluster.client(), SHARED_IDS[1 - early], 2).await);
    let last = lock(source).last_batch_of(FOREIGN_ID).cloned();
    if opening == FailOver {
        written.extend(write_own(cluster.client(), FOREIGN_ID, 2).await);
    } else if let Some((header, batch)) = last.filter(|it| it.0.base_offset >= lock(source).start) {
        let offset = produce(&mut cluster.client(), [&[0; 8], &batch[8..]].concat().into()).await;
        assert_eq!(offset, header.base_offset, "a retry is stored twice");
    }
    faults::settle_with_second_copies(cluster).await;
    verify(cluster, &mut lock(source), opening, &written);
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

/// Asserts that the replicas are equal, and returns the start and the batches that all of them have.
fn read_replicas(cluster: &SimCluster) -> (Offset, Vec<Batch>) {
    let partition = registration(&cluster.client());
    let replica = |id| cluster.observer().partitions.replica(id, TopicId(TOPIC_ID), 0).unwrap();
    let replicas = || partition.replicas.iter().map(|id| replica(id.0));
    let start = replicas().map(|it| it.with_log(Log::start_offset).unwrap()).max().unwrap();
    let mut logs =
        Vec::from_iter(replicas().map(|it| it.with_log(|log| read_log(log, start)).unwrap()));
    logs.dedup();
    assert_eq!(logs.len(), 1, "the replicas differ");
    let is_stable = |log: &Log| log.producers().iter().all(|it| it.1.txn_first_offset.is_none());
    let leader = replica(partition.leader.unwrap().0);
    assert!(leader.with_log(is_stable).unwrap(), "a transaction stays open");
    (start, logs.remove(0))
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

fn run_seed(seed: u64) {
    let random = Random::seeded(seed);
    let mut topology = Topology::combined();
    topology.replication =
        ReplicationSettings { factor: 3, ..ReplicationSettings::pick(&random, 3) };
    topology.session_timeout = Duration::from_secs(4);
    topology.settings = vec![("default.replication.factor", "3"), ("log.roll.ms", "3000")];
    topology.settings.extend(FREQUENT_RETENTION);
    SimCluster::run(random.next_u64(), topology, async |cluster| {
        cluster.start_complete().await;
        while topics::allocate_producer_id(&mut cluster.client()).await.is_none() {}
        let source = Arc::new(Mutex::new(Source::default()));
        for operation in [Declare, Close].into_iter().take(faults::pick(&random, &[1, 1, 2])) {
            cluster.observer().partitions.expects_cuts = operation == Close || random.below(3) > 0;
            let epoch = lock(&source).epoch;
            tool::change_topic(&cluster.client(), operation, epoch).await;
            cluster.start_complete().await;
            run_round(cluster, &source).await;
        }
        let images = cluster.observer().images_since(&Image::default());
        let epochs =
            images.iter().filter_map(|it| Some(it.topic(TOPIC)?.partition(0)?.leader_epoch));
        assert!(epochs.is_sorted(), "a leader epoch has fallen");
    });
}

#[test]
fn a_copy_keeps_its_records_through_faults_and_openings() {
    seeds::run_each(0..SEED_COUNT / u64::from(seeds::stride()), run_seed).for_each(drop);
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
        cluster.observer().partitions.expects_cuts = true;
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
        faults::settle_with_second_copies(cluster).await;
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
        cluster.observer().partitions.expects_cuts = true;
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
        faults::settle_with_second_copies(cluster).await;
        verify(cluster, &mut Source::default(), FailOver, &written);
    });
}

#[test]
#[ignore = "for long runs: OTTLA_SIM_SEEDS=FIRST..END"]
fn simulation_of_many_mirrors() {
    seeds::run_each(seeds::from_env(), run_seed).for_each(drop);
}

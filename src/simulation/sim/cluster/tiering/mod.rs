//! A tiered or backed-up partition with tiny segments, among the faults of the cluster and of its store.
//!
//! - `model.rs`: the audit of the bucket and the replicas, which runs beside every test.
//! - `keys.rs`: a compacted topic beside it. `restore.rs`: the loss of all disks.
//! - `clients.rs`: producers, and consumers of the history.
//! - `seeds.rs`: random runs. `scenarios.rs`: owners of the bucket, outages and elections.
//!   `restore_scenarios.rs`: restores and `--open`.

mod clients;
mod keys;
mod model;
mod restore;
mod restore_scenarios;
mod scenarios;
mod seeds;

use std::sync::Arc;
use std::time::Duration;

use super::super::client::topic_name;
use super::client::{ClusterClient, Destination};
use super::hosts::{NodeStatus, SimCluster};
use super::replication_scenarios::watched_partition;
use super::scenarios::SECOND;
use super::topology::{NodeId, Topology};
use super::{RECOVERY_TIME, operator, topics};
use keys::{KEYS_CONFIGS, KEYS_TOPIC};
pub use model::TieringModel;
use ottla_base::common::{BrokerId, Offset, TopicId};
use ottla_base::env::Random;
use ottla_remote::{SimStore, StoreFaults};
use ottla_replica::Partition;
use ottla_storage::Log;
pub use restore::GENERATION_KEY;

const TOPIC: &str = "t";
const SWITCH: &str = "remote.storage.enable";
const BACKUP: (&str, &str) = ("ottla.remote.backup", "true");
const URL: (&str, &str) = ("ottla.remote.url", "file:///bucket");

fn add_store(cluster: &mut SimCluster) {
    let random = Random::seeded(cluster.random.next_u64());
    cluster.store = Some(SimStore::new(cluster.clock.clone(), random));
    cluster.expects_storage_errors = true;
    cluster.topology.session_timeout = 4 * SECOND;
    cluster.topology.settings.extend([
        URL,
        ("ottla.remote.upload.interval.ms", "1000"),
        ("remote.log.manager.task.interval.ms", "400"),
        ("remote.log.manager.task.retry.backoff.max.ms", "1000"),
        ("log.cleaner.backoff.ms", "500"),
        ("log.cleaner.dedupe.buffer.size", "2097152"),
        ("log.initial.task.delay.ms", "0"),
        ("log.retention.check.interval.ms", "2000"),
        ("log.segment.delete.delay.ms", "1000"),
    ]);
}

/// Runs `test` under the audit, on a complete cluster whose topic has these further `configs`.
fn run<T>(
    seed: u64,
    topology: Topology,
    configs: &[(&'static str, &'static str)],
    test: impl AsyncFnOnce(&mut SimCluster) -> T,
) -> T {
    SimCluster::run(seed, topology, async |cluster| {
        add_store(cluster);
        cluster.start_complete().await;
        let mut all = vec![("remote.log.delete.on.disable", "true")];
        all.extend([("internal.segment.bytes", "500")].iter().chain(configs));
        let id = topics::create_unmodelled(&mut cluster.insisting_client(), TOPIC, 1, &all).await;
        cluster.model().tiering.topic_id = TopicId(id);
        if cluster.topology.settings.contains(&BACKUP) {
            let mut client = cluster.insisting_client();
            let id = topics::create_unmodelled(&mut client, KEYS_TOPIC, 1, &KEYS_CONFIGS).await;
            cluster.model().tiering.keys.topic_id = Some(TopicId(id));
        }
        audited(cluster, test).await
    })
}

async fn audited<T>(cluster: &mut SimCluster, test: impl AsyncFnOnce(&mut SimCluster) -> T) -> T {
    tokio::select! {
        biased;
        () = model::audit(cluster.client(), store(cluster)) => unreachable!(),
        output = Box::pin(test(cluster)) => output,
    }
}

fn store(cluster: &SimCluster) -> SimStore {
    cluster.store.clone().expect("a store")
}

fn leader(client: &ClusterClient) -> Destination {
    Destination::Leader { topic_id: client.model().tiering.topic_id.0, index: 0 }
}

fn replicas(client: &ClusterClient) -> Vec<(NodeId, Arc<Partition>)> {
    let (topic_id, observer) = (client.model().tiering.topic_id, client.observer.lock());
    client
        .brokers
        .iter()
        .filter_map(|it| Some((*it, observer.replica(*it, topic_id, 0)?)))
        .collect()
}

fn leader_of(cluster: &SimCluster, topic: &str) -> Option<Arc<Partition>> {
    let topic = cluster.image().topic(topic)?.clone();
    cluster.observer().replica(topic.partition(0)?.leader?.0, topic.id, 0)
}

fn leading_replica(cluster: &SimCluster) -> Arc<Partition> {
    leader_of(cluster, TOPIC).expect("a running leader")
}

async fn write(cluster: &SimCluster, batch_count: usize) {
    let (mut client, topic_id) = (cluster.insisting_client(), cluster.model().tiering.topic_id);
    for _ in 0..batch_count {
        let records = topics::write_values(&mut client, topic_id.0, 0).await.expect("served");
        records.into_iter().for_each(|it| cluster.model().tiering.observe_record(it.0, it.1));
    }
}

/// Starts `heir`, and has it elected whatever it lacks.
async fn elect(cluster: &mut SimCluster, heir: NodeId) {
    cluster.excuse_lost_records();
    cluster.model().tiering.excuse_loss();
    cluster.start_and_wait(heir).await;
    let mut client = cluster.client();
    client.brokers = vec![heir];
    let deadline = cluster.clock.deadline_in(2 * RECOVERY_TIME);
    while watched_partition(&cluster.image()).leader != Some(BrokerId(heir)) {
        assert!(cluster.clock.now() < deadline, "broker {heir} is not elected");
        cluster.clock.sleep(SECOND).await;
        operator::elect_unclean_in(&mut client, topic_name(TOPIC), 0).await;
    }
    if cluster.topology.settings.contains(&BACKUP) {
        operator::elect_unclean_in(&mut client, topic_name(KEYS_TOPIC), 0).await;
    }
}

/// Describes a replica whose uploads, evictions or deletions are not done.
fn find_backlog(client: &ClusterClient) -> Option<String> {
    let manifest = client.model().tiering.manifest.clone();
    replicas(client).into_iter().find_map(|(node, replica)| {
        let (config, snapshot) = (replica.config(), replica.snapshot()?);
        let segments = replica.with_log(Log::segments).ok()?;
        let slack = |limit: i64| (limit as u64).saturating_add(config.segment_size_bytes() as u64);
        // A follower may have applied a deletion that the leader has missed, as a deposed leader or by
        // its own retention. The audit bounds its start.
        let has_own_start = !snapshot.is_leader;
        let is_done = if config.is_in_bucket() {
            manifest.end_offset.max(snapshot.start_offset) == snapshot.end_offset
                && (manifest.is_empty()
                    || has_own_start
                    || manifest.start_offset >= snapshot.start_offset)
                && manifest.size_bytes() <= slack(config.retention_bytes)
                && (config.is_backed_up()
                    || replica.with_log(Log::size_bytes).ok()?
                        <= slack(config.local_retention_bytes))
        } else {
            manifest.is_empty()
        };
        (!is_done).then(|| format!("broker {node}: {snapshot:?}\n{segments:?}\n{manifest:?}"))
    })
}

/// Asserts that uploads and evictions catch up, and that everything reads back.
async fn verify(cluster: &SimCluster) {
    let (client, deadline) = (cluster.client(), cluster.clock.deadline_in(2 * RECOVERY_TIME));
    while let Some(backlog) = find_backlog(&client) {
        assert!(cluster.clock.now() < deadline, "the work does not catch up on {backlog}");
        cluster.clock.sleep(SECOND / 5).await;
    }
    verify_records(cluster).await;
    if cluster.topology.settings.contains(&BACKUP) {
        keys::verify_keys(cluster).await;
    }
}

async fn verify_records(cluster: &SimCluster) {
    let (mut client, deadline) = (cluster.client(), cluster.clock.deadline_in(2 * RECOVERY_TIME));
    let log = leading_replica(cluster).snapshot().expect("a log");
    assert_eq!(cluster.model().tiering.visible.range(log.end_offset..).next(), None, "lost");
    let mut offset = log.start_offset;
    while offset < log.end_offset {
        assert!(cluster.clock.now() < deadline, "offset {offset} is not served: {log:?}");
        match clients::fetch(&mut client, offset).await {
            Some(next) => offset = next,
            None => cluster.clock.sleep(SECOND / 5).await,
        }
    }
}

async fn wait_for_sweep(cluster: &SimCluster) {
    let (client, deadline) = (cluster.client(), cluster.clock.deadline_in(RECOVERY_TIME));
    while let count @ 1.. = model::count_orphans(&client, &store(cluster).objects()).await {
        let objects = store(cluster).objects();
        assert!(cluster.clock.now() < deadline, "{count} orphans stay among {:?}", objects.keys());
        cluster.clock.sleep(SECOND).await;
    }
}

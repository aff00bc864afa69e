//! Random runs: rounds of faults, with a loss of records or of all disks between them.

use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, IncrementalAlterConfigsRequest};
use tokio::task::JoinHandle;

use super::super::faults::{self, pick};
use super::super::topology::ReplicationSettings;
use super::clients::{Producer, commit_position, end_clients, start_clients};
use super::*;
use ottla_base::env::seeds;
use ottla_metadata::ConfigResourceType;

const SEED_COUNT: u64 = 1;
const LATENESS_MAX: Duration = Duration::from_secs(3);

/// What may raise the start in a run.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Deletion {
    Nothing,
    Retention,
    DeleteRecords,
    Disabling,
}

/// What is lost between two rounds.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Loss {
    Records,
    Cluster,
}

pub async fn disturb_store(client: ClusterClient, store: SimStore) {
    let (random, calm) = (&client.env.random, StoreFaults::default());
    loop {
        let percent = || pick(random, &[0, 10, 30]);
        let faults = StoreFaults {
            is_down: random.below(4) == 0,
            latency_max: Duration::from_millis(pick(random, &[5, 50, 400])),
            failure_percent: percent(),
            lost_reply_percent: percent(),
            late_percent: percent(),
            lateness_max: LATENESS_MAX,
            broken_body_percent: percent(),
            ..calm
        };
        for faults in [StoreFaults { latency_max: SECOND / 30, ..calm }, faults] {
            tracing::info!(?faults);
            store.set_faults(faults);
            client.env.clock.sleep(SECOND + Duration::from_millis(random.below(3_000))).await;
        }
    }
}

pub async fn set_tiering(client: &mut ClusterClient, value: &'static str) {
    tracing::info!(value, "set tiering");
    let edit = AlterableConfig::default().with_name(SWITCH.into()).with_value(Some(value.into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(ConfigResourceType::Topic as i8)
        .with_resource_name(TOPIC.into())
        .with_configs(vec![edit]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response =
        client.request(Destination::AnyBroker, &request, 1, |it| it.responses[0].error_code);
    assert!(response.await.is_none_or(|it| it.responses[0].error_code == 0));
}

async fn operate(mut client: ClusterClient, deletion: Deletion) {
    let (client, name) = (&mut client, || topic_name(TOPIC));
    while client.think().await {
        let random = client.env.random.clone();
        let broker = pick(&random, &client.brokers);
        match (random.below(16), deletion) {
            (0, _) => {
                let count = if client.factor == 1 { 1 } else { 2 + client.below(2) };
                let ids = client.brokers.iter().cycle().skip(client.below(3)).take(count);
                let ids = ids.map(|id| (*id).into()).collect();
                operator::reassign(client, name(), 0, Some(ids)).await;
            }
            (1, _) => _ = operator::elect_preferred(client, name(), 0).await,
            (2, _) => {
                let topic = AlterReplicaLogDirTopic::default().with_name(name());
                let dir = AlterReplicaLogDir::default()
                    .with_path(pick(&random, &["/data", "/more"]).into())
                    .with_topics(vec![topic.with_partitions(vec![0])]);
                let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
                client.call_broker(broker, &request, 2).await;
            }
            (3, Deletion::DeleteRecords) => {
                let offset = {
                    let model = &mut client.model().tiering;
                    let last = model.visible.keys().next_back().copied().unwrap_or(0);
                    model.start_max = model.start_max.max(last - random.below(60) as Offset);
                    model.start_max
                };
                tracing::info!(offset, "delete records");
                operator::delete_records(client, leader(client), name(), 0, offset).await;
            }
            (3 | 4, Deletion::Disabling) => {
                client.model().tiering.allow_disabling();
                set_tiering(client, pick(&random, &["false", "true"])).await;
            }
            _ => {}
        }
    }
}

async fn run_round(cluster: &mut SimCluster, deletion: Deletion) {
    let (tasks, random) = (cluster.client_env.tasks.clone(), cluster.random.clone());
    let mut clients = start_clients(cluster);
    clients.push(tasks.spawn_data(operate(cluster.client(), deletion)));
    let disturber = tasks.spawn_data(disturb_store(cluster.client(), store(cluster)));
    cluster.clock.sleep(2 * SECOND).await;
    let node = pick(&random, &cluster.topology.brokers);
    match random.below(4) {
        0 => cluster.fill_disk(node),
        1 => cluster.disk(node).set_free_bytes(20 << 20),
        _ => {}
    }
    cluster.clock.sleep(2 * SECOND).await;
    cluster.free_disk(node);
    cluster.disk(node).set_free_bytes(1 << 39);
    faults::inject_series(cluster).await;
    disturber.abort();
    store(cluster).set_faults(StoreFaults::default());
    cluster.heal().await;
    cluster.model().is_workload_over = true;
    cluster.clock.sleep(LATENESS_MAX).await;
    cluster.start_complete().await;
    end_clients(cluster, clients).await;
    verify(cluster).await;
}

/// A replica that has fallen behind is elected, or the only one loses power or its disk.
async fn lose_records(cluster: &mut SimCluster) {
    let (tasks, random) = (cluster.client_env.tasks.clone(), cluster.random.clone());
    let clients = start_clients(cluster);
    let disturber = tasks.spawn_data(disturb_store(cluster.client(), store(cluster)));
    let mut others = Vec::from_iter(watched_partition(&cluster.image()).isr.iter().map(|id| id.0));
    let heir = others.remove(random.below(others.len() as u64) as usize);
    cluster.clock.sleep(2 * SECOND).await;
    if !others.is_empty() {
        cluster.stop(&[heir]).await;
    }
    cluster.clock.sleep(Duration::from_millis(random.below(5_000))).await;
    clients.iter().for_each(JoinHandle::abort);
    // A commit marker that is still on its way could end an earlier transaction.
    cluster.clock.sleep(SECOND / 4).await;
    let (is_wiped, are_paused) = (random.below(3) == 0, random.below(2) == 0);
    tracing::info!(heir, is_wiped, ?others, are_paused, "lose records");
    if is_wiped {
        cluster.wipe(heir).await
    } else {
        cluster.cut_power(&[heir]).await
    }
    if are_paused {
        cluster.set_paused(&others, true)
    } else {
        cluster.kill(&others).await
    }
    elect(cluster, heir).await;
    if random.below(2) == 0 {
        cluster.disk(heir).lose_power_after(random.below(40));
        cluster.clock.sleep(2 * SECOND).await;
        cluster.cut_power(&[heir]).await;
        elect(cluster, heir).await;
    }
    let mut client = cluster.client();
    client.brokers = vec![heir];
    let producer = tasks.spawn_data(Producer::run(client, TOPIC, None));
    cluster.clock.sleep(Duration::from_millis(random.below(3_000))).await;
    cluster.heal().await;
    // The heir leads only when it has seen the bucket, which a failing store can put off for any time.
    cluster.holds_within(10 * SECOND, |it| it.find_defect().is_none()).await;
    disturber.abort();
    store(cluster).set_faults(StoreFaults::default());
    cluster.start_complete().await;
    producer.abort();
}

fn run_seed(seed: u64) -> (u64, u64) {
    use Deletion::*;
    let random = Random::seeded(seed);
    let losses: &[Loss] = match seed % 4 {
        0 => &[Loss::Cluster],
        1 => &[Loss::Records],
        2 => &[Loss::Cluster, Loss::Cluster],
        _ => &[Loss::Cluster, Loss::Records],
    };
    let deletion = pick(&random, &[Nothing, Nothing, Retention, DeleteRecords, Disabling]);
    let factor = pick(&random, &[1, 3, 3]);
    let mut topology = match factor {
        _ if losses.contains(&Loss::Records) => Topology::new(&[4], &[1, 2, 3]),
        1 if random.below(2) == 0 => scenarios::single(),
        _ => Topology::combined(),
    };
    let replication = ReplicationSettings::pick(&random, factor as usize);
    let flushes_every_append = random.below(2) == 0;
    topology.replication = ReplicationSettings { factor, flushes_every_append, ..replication };
    topology.settings = vec![
        ("log.dirs", pick(&random, &["/data", "/data,/more"])),
        ("follower.fetch.last.tiered.offset.enable", pick(&random, &["false", "true"])),
    ];
    let (backup, switch) =
        [(Some(BACKUP), "false"), (None, "true"), (Some(BACKUP), "true")][seed as usize % 3];
    topology.settings.extend(backup);
    let configs = [
        (SWITCH, switch),
        ("local.retention.bytes", pick(&random, &["1", "600", "1500"])),
        ("local.retention.ms", pick(&random, &["-2", "1500"])),
        ("retention.bytes", if deletion == Retention { "3000" } else { "-1" }),
    ];
    run(random.next_u64(), topology, &configs, async |cluster| {
        tracing::info!(?deletion, ?configs);
        run_round(cluster, deletion).await;
        set_tiering(
            &mut cluster.insisting_client(),
            if deletion == Disabling { "true" } else { switch },
        )
        .await;
        cluster.model().tiering.may_be_disabled = false;
        for loss in losses {
            match loss {
                Loss::Records => lose_records(cluster).await,
                Loss::Cluster => restore::lose_cluster(cluster).await,
            }
            run_round(cluster, if deletion == Disabling { Nothing } else { deletion }).await;
        }
        // What has landed after the last sweep waits a day, or for a leader's first upload.
        cluster.stop(&cluster.topology.nodes()).await;
        cluster.start_complete().await;
        commit_position(&mut cluster.insisting_client()).await;
        write(cluster, 1).await;
        if backup.is_some() {
            Producer::run(cluster.insisting_client(), KEYS_TOPIC, None).await;
        }
        verify(cluster).await;
        wait_for_sweep(cluster).await;
        cluster.trace()
    })
}

#[test]
fn a_tiered_log_keeps_its_records_through_faults() {
    seeds::run_each(0..SEED_COUNT, run_seed).for_each(drop);
}

#[test]
fn a_seed_replays_byte_for_byte() {
    assert_eq!(run_seed(20), run_seed(20));
}

#[test]
#[ignore = "for long runs: OTTLA_SIM_SEEDS=FIRST..END"]
fn simulation_of_many_tiered_logs() {
    seeds::run_each(seeds::from_env(), run_seed).for_each(drop);
}

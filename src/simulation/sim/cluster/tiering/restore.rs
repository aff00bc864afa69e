//! The loss of all disks, and the restore from the bucket.

use std::ops::Range;

use tokio::task::JoinHandle;

use super::super::faults::pick;
use super::clients::{Producer, consume, group_offset, start_clients};
use super::seeds::disturb_store;
use super::*;

pub const GENERATION_KEY: &str = "ottla.remote.restore.generation";
/// The time for an upload itself, and for the audit to see it.
const UPLOAD_TIME: Duration = Duration::from_millis(100);

pub fn set_generation(cluster: &mut SimCluster, generation: i64) {
    cluster.topology.settings.retain(|it| it.0 != GENERATION_KEY);
    cluster.topology.settings.push((GENERATION_KEY, ["1", "2"][generation as usize - 1]));
}

pub fn restored_end(cluster: &SimCluster, topic: &str) -> Option<Offset> {
    Some(cluster.image().topic(topic)?.partition(0)?.restore_point.as_ref()?.end_offset)
}

/// The next start restores the cluster. Returns the generation that it had.
pub async fn lose_all_disks(cluster: &mut SimCluster) -> i64 {
    let generation = cluster.image().remote().generation;
    tracing::info!(generation, "lose all disks");
    cluster.replace_all_hosts().await;
    cluster.model().tiering.excuse_loss();
    set_generation(cluster, generation);
    generation
}

/// The offsets from the last stable one to the high watermark.
fn unstable_offsets(cluster: &SimCluster, topic: &str) -> Range<Offset> {
    let Some(leader) = leader_of(cluster, topic) else { return 0..0 };
    let end = leader.snapshot().expect("a log").high_watermark;
    leader.with_log_mut(|log| log.first_unstable_offset(end)).unwrap_or(end).min(end)..end
}

/// Asserts that the bucket gets all stable records within an interval. The replacement of a cleaned
/// log may also wait for the transactions that are open meanwhile.
pub async fn verify_upload_interval(cluster: &SimCluster) {
    let [stable, stable_keys] = [TOPIC, KEYS_TOPIC].map(|it| unstable_offsets(cluster, it).start);
    cluster.clock.sleep(SECOND + UPLOAD_TIME).await;
    let end = cluster.model().tiering.manifest.end_offset;
    assert!(end >= stable, "more than an upload interval would be lost: {end}..{stable}");
    let keys_end = unstable_offsets(cluster, KEYS_TOPIC).end;
    let has_keys = |it: &SimCluster| it.model().tiering.keys.bucket.end_offset >= stable_keys;
    let is_due =
        |it: &SimCluster| has_keys(it) || unstable_offsets(it, KEYS_TOPIC).start >= keys_end;
    cluster.wait_until(RECOVERY_TIME, "the transactions end", is_due).await;
    cluster.wait_until(SECOND + UPLOAD_TIME, "the stable keys are uploaded", has_keys).await;
}

fn is_downloading(cluster: &SimCluster, topic: &str) -> bool {
    let log = leader_of(cluster, topic).and_then(|it| it.snapshot());
    log.is_some_and(|it| it.end_offset > 0 && Some(it.end_offset) < restored_end(cluster, topic))
}

/// Ends the process of the first node that `victim` names, or after a while that of any.
async fn interrupt(cluster: &mut SimCluster, victim: impl Fn(&SimCluster) -> Option<NodeId>) {
    let (random, clock, nodes) =
        (cluster.random.clone(), cluster.clock.clone(), cluster.topology.nodes());
    let deadline = clock.deadline_in(Duration::from_millis(random.below(8_000)));
    while victim(cluster).is_none() && clock.now() < deadline {
        clock.sleep(SECOND / 50).await;
    }
    let aim = victim(cluster);
    let victims =
        if random.below(4) == 0 { nodes } else { vec![aim.unwrap_or(pick(&random, &nodes))] };
    let loses_power = random.below(2) == 0;
    tracing::info!(?aim, ?victims, loses_power, "interrupt the restore");
    if loses_power {
        cluster.excuse_lost_records();
        victims.iter().for_each(|it| cluster.disk(*it).lose_power_after(random.below(80)));
    }
    clock.sleep(Duration::from_millis(random.below(400))).await;
    if loses_power {
        cluster.cut_power(&victims).await
    } else {
        cluster.kill(&victims).await
    }
    clock.sleep(pick(&random, &[0, 0, 1, 5]) * SECOND).await;
    cluster.start_all().await;
}

/// All disks are lost under load, and the restore meets faults of the store and of the nodes.
pub async fn lose_cluster(cluster: &mut SimCluster) {
    let (tasks, random) = (cluster.client_env.tasks.clone(), cluster.random.clone());
    let mut clients = start_clients(cluster);
    cluster.clock.sleep(3 * SECOND).await;
    let group_offset_min = group_offset(cluster).await;
    verify_upload_interval(cluster).await;
    let disturber = tasks.spawn_data(disturb_store(cluster.client(), store(cluster)));
    cluster.clock.sleep(Duration::from_millis(random.below(2) * random.below(8_000))).await;
    clients.drain(..).for_each(|it| it.abort());
    let generation = lose_all_disks(cluster).await;

    clients.push(tasks.spawn_data(consume(cluster.client())));
    if cluster.topology.replication.flushes_every_append {
        clients.push(tasks.spawn_data(Producer::run(cluster.client(), TOPIC, None)));
    }
    cluster.start_all().await;
    for _ in 0..random.below(3) {
        let version = cluster.model().tiering.manifest.version;
        let has_stamped = |it: &SimCluster| it.model().tiering.manifest.version > version;
        interrupt(cluster, |it| has_stamped(it).then(|| it.observer().active_controller())?).await;
    }
    let is_restored = |it: &SimCluster| it.image().remote().generation > generation;
    cluster.wait_until(12 * RECOVERY_TIME, "the metadata is restored", is_restored).await;
    for _ in 0..random.below(3) {
        let downloader = |it: &SimCluster| {
            let topic = [TOPIC, KEYS_TOPIC].into_iter().find(|topic| is_downloading(it, topic))?;
            Some(it.image().topic(topic)?.partition(0)?.leader?.0)
        };
        interrupt(cluster, downloader).await;
    }
    cluster.clock.sleep(Duration::from_millis(random.below(4_000))).await;
    disturber.abort();
    store(cluster).set_faults(StoreFaults::default());
    cluster.start_complete().await;
    clients.iter().for_each(JoinHandle::abort);
    verify(cluster).await;
    let (offset, end) = (group_offset(cluster).await, restored_end(cluster, TOPIC).expect("noted"));
    let range = group_offset_min.min(end)..=end;
    assert!(range.contains(&offset), "the group's offset {offset} is not in {range:?}");
}

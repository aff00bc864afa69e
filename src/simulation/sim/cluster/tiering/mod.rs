//! The bucket of a simulated cluster, and what its uploads must achieve. `../model/bucket.rs` judges
//! its content.
//!
//! - `scenarios.rs`: owners of the bucket, outages and elections.
//! - `restore_scenarios.rs`: restores and `--open`.
//! - `stop_scenarios.rs`: the last uploads of a cluster that stops.
//! - `copy_scenarios.rs`: copies of the disks that know the bucket's token.
//! - `points.rs`, `point_scenarios.rs`: mistakes, and restores to the time before them.

mod copy_scenarios;
mod point_scenarios;
pub mod points;
mod restore_scenarios;
mod scenarios;
mod stop_scenarios;

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{EndTxnRequest, IncrementalAlterConfigsRequest, TransactionalId};

use super::RECOVERY_TIME;
use super::client::{ClusterClient, Destination};
use super::hosts::SimCluster;
use super::model::{BucketCopy, PartitionKey};
use super::scenarios::SECOND;
use ottla_base::common::{Offset, TopicId, millis};
use ottla_base::env::Random;
use ottla_metadata::ConfigResourceType;
use ottla_remote::{Bucket, Manifest, SimStore, SnapshotFolder, StoreFaults};
use ottla_storage::Log;

pub const SWITCH: &str = "remote.storage.enable";
pub const BACKUP: (&str, &str) = ("ottla.remote.backup", "true");
pub const GENERATION_KEY: &str = "ottla.remote.restore.generation";
const URL: (&str, &str) = ("ottla.remote.url", "file:///bucket");
pub const STORE_SETTINGS: [(&str, &str); 5] = [
    URL,
    ("ottla.remote.shutdown.timeout.ms", "2500"),
    ("ottla.remote.upload.interval.ms", "1000"),
    ("remote.log.manager.task.interval.ms", "400"),
    ("remote.log.manager.task.retry.backoff.max.ms", "1000"),
];
const UPLOAD_INTERVAL: Duration = SECOND;

/// The nodes also need the [`STORE_SETTINGS`].
pub fn add_store(cluster: &mut SimCluster) {
    let random = Random::seeded(cluster.random.next_u64());
    cluster.store = Some(SimStore::new(cluster.clock.clone(), random));
    cluster.observer().records.watch_bucket(cluster.store.clone());
    cluster.expects_storage_errors = true;
}

fn store(cluster: &SimCluster) -> SimStore {
    cluster.store.clone().expect("a store")
}

/// Its reads meet no faults.
fn bucket(cluster: &SimCluster) -> Bucket {
    Bucket(Arc::new(store(cluster).view()))
}

pub fn set_outage(cluster: &SimCluster, is_down: bool) {
    store(cluster).set_faults(StoreFaults { is_down, ..StoreFaults::default() });
}

/// Also asserts that the objects that it names are intact.
fn manifest(cluster: &SimCluster, key: PartitionKey) -> Manifest {
    let folder = cluster.observer().records.folder_of(key);
    BucketCopy::read(&store(cluster), folder, &BucketCopy::default()).manifest
}

pub async fn set_tiering(
    client: &mut ClusterClient,
    topic: &'static str,
    value: &'static str,
) -> Option<()> {
    tracing::info!(value, "set tiering");
    if value == "false" {
        let records = &mut client.observer.lock().records;
        records.check_uploads();
        records.keys_of(topic).into_iter().for_each(|key| records[key].excuse_leaving_bucket());
    }
    configure(client, topic, &[(SWITCH, value)]).await
}

pub async fn configure(
    client: &mut ClusterClient,
    topic: &'static str,
    settings: &[(&'static str, &'static str)],
) -> Option<()> {
    let edits = settings.iter().map(|&(key, value)| {
        AlterableConfig::default().with_name(key.into()).with_value(Some(value.into()))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(ConfigResourceType::Topic as i8)
        .with_resource_name(topic.into())
        .with_configs(edits.collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response =
        client.request(Destination::AnyBroker, &request, 1, |it| it.responses[0].error_code);
    assert_eq!(response.await?.responses[0].error_code, 0, "{settings:?}");
    Some(())
}

/// Describes a replica whose uploads, evictions or deletions are not done.
fn find_backlog(cluster: &SimCluster, key: PartitionKey) -> Option<String> {
    let manifest = manifest(cluster, key);
    cluster.observer().records.check_uploads();
    let retained_bytes = cluster.observer().records[key]
        .bucket
        .as_ref()
        .map_or(manifest.size_bytes(), |it| it.retained_bytes());
    cluster.topology.brokers.iter().find_map(|node| {
        let replica = cluster.observer().records.replica(*node, key)?;
        let config = replica.config();
        let snapshot = replica.snapshot()?;
        let slack = |limit: i64| (limit as u64).saturating_add(config.segment_size_bytes() as u64);
        // An eviction cannot end at a segment whose producer snapshot was removed.
        let spared_bytes = match cluster.observer().records[key].has_been_damaged() {
            true => config.segment_size_bytes() as u64,
            false => 0,
        };
        let local_bytes_max = slack(config.local_retention_bytes).saturating_add(spared_bytes);
        let task = if !config.bucket_mode().has_copy() {
            (!manifest.is_empty()).then_some("deletions")?
        } else if manifest.end_offset.max(snapshot.start_offset) != snapshot.end_offset {
            "uploads"
        } else if snapshot.is_leader
            && !manifest.is_empty()
            && manifest.start_offset < snapshot.start_offset
            || retained_bytes > slack(config.retention_bytes)
        {
            "deletions"
        } else if config.bucket_mode().is_tiered()
            && replica.peek_log(Log::size_bytes)? > local_bytes_max
        {
            "evictions"
        } else {
            return None;
        };
        let partition = &cluster.observer().records[key];
        let log = replica.peek_log(|log| describe_segments(log, &manifest))?;
        Some(format!("the {task} of broker {node} do not catch up\n{partition}\n{log}"))
    })
}

/// What decides whether each segment can be evicted.
fn describe_segments(log: &Log, manifest: &Manifest) -> String {
    let lines = log.segments().into_iter().map(|segment| {
        let end = segment.next_base_offset;
        let epochs = (log.epoch_for_offset(end - 1), manifest.epoch_for_offset(end - 1));
        let is_flushed = log.has_flushed_segments_below(end);
        format!("  {segment:?}, own and bucket's last epoch {epochs:?}, flushed {is_flushed}\n")
    });
    format!("{}  {:?}", String::from_iter(lines), log.history())
}

/// Asserts that uploads, evictions and deletions catch up.
pub async fn wait_for_uploads(cluster: &SimCluster, keys: &[PartitionKey]) {
    let deadline = cluster.clock.deadline_in(2 * RECOVERY_TIME);
    for key in keys {
        while let Some(backlog) = find_backlog(cluster, *key) {
            assert!(cluster.clock.now() < deadline, "{backlog}");
            cluster.clock.sleep(SECOND / 2).await;
        }
    }
    cluster.observer().records.check_uploads();
}

/// Asserts that the bucket gets all stable records within two intervals. A compacted log may also wait
/// for the cleaner, and for the transactions that are open meanwhile.
pub async fn verify_upload_interval(cluster: &SimCluster, keys: &[PartitionKey]) {
    let stable = Vec::from_iter(
        keys.iter().map(|key| cluster.observer().records[*key].history.stable_offset()),
    );
    cluster.clock.sleep(2 * UPLOAD_INTERVAL).await;
    for (key, offset) in keys.iter().zip(stable) {
        let is_uploaded = |cluster: &SimCluster| {
            let records = &mut cluster.observer().records;
            records.check_uploads();
            !records[*key].is_in_bucket()
                || records[*key].backed_up_end().max(records[*key].start_max) >= offset
        };
        let grace = if cluster.observer().records[*key].is_compacted() {
            2 * RECOVERY_TIME
        } else {
            Duration::ZERO
        };
        let is_timely = cluster.holds_within(grace, is_uploaded).await;
        assert!(
            is_timely,
            "more than an upload interval would be lost, after {grace:?} more\n{}",
            cluster.observer().records[*key]
        );
    }
}

/// Counts the objects that nothing names, apart from those of other partitions than `keys`.
async fn count_orphans(cluster: &SimCluster, keys: &[PartitionKey]) -> usize {
    let mut objects = store(cluster).objects();
    // The operator removes what a mirror's cuts have set aside.
    objects.retain(|name, _| !name.starts_with("cut/"));
    let all = cluster.observer().records.keys();
    for other in all.iter().filter(|key| !keys.contains(key)) {
        let other = cluster.observer().records.folder_of(*other);
        let folder = format!("topics/{}/{}/", other.topic_id.simple(), other.index);
        objects.retain(|name, _| !name.starts_with(&folder));
    }
    let copy = SimStore::new(cluster.clock.clone(), Random::seeded(0));
    copy.with_objects(|it| it.clone_from(&objects));
    let bucket = Bucket(Arc::new(copy.clone()));
    let owner = bucket.owner().await.expect("intact").0.expect("an owner");
    for folder in [SnapshotFolder::Metadata, SnapshotFolder::Secrets] {
        bucket.read_snapshot(&owner.snapshot, folder).await.expect("intact");
    }
    let mut absent_manifests = 0;
    for key in keys {
        let folder = bucket.partition(TopicId(key.topic_id), key.index);
        let manifest = folder.manifest().await.expect("intact");
        absent_manifests += usize::from(manifest.version == 0);
        let mut offset = 0;
        while let Some(chunk) =
            folder.find_chunk(&manifest, offset, i64::MIN).await.expect("intact")
        {
            folder.read(&manifest, &chunk).await.expect("intact");
            offset = chunk.end_offset;
        }
    }
    // Each named object has been read once.
    objects.len() + absent_manifests - copy.counts().gets as usize
}

/// A fault that interrupts a founding or a restore may leave a probe, which the operator deletes.
pub fn delete_probes(cluster: &SimCluster) {
    if let Some(store) = &cluster.store {
        store.with_objects(|objects| objects.retain(|name, _| !name.starts_with("probe-")));
    }
}

/// A restore leaves the folders of topics that were created or deleted just before the loss, and
/// the operator deletes them.
pub fn delete_unknown_folders(cluster: &SimCluster) {
    let image = cluster.image();
    let is_known = |name: &str| {
        image.topics().iter().any(|it| name.contains(&it.folder_id.0.simple().to_string()))
    };
    store(cluster).with_objects(|objects| {
        objects.retain(|name, _| !name.starts_with("topics/") || is_known(name))
    });
}

/// Once these objects are gone, the sweeps must find all that only the earlier generations had.
pub fn forget_generations(cluster: &SimCluster) {
    store(cluster).with_objects(|objects| objects.retain(|name, _| !name.ends_with(".generation")));
}

/// The sum of the offsets up to which the bucket's copies are compacted.
fn count_cleaned_offsets(cluster: &SimCluster, keys: &[PartitionKey]) -> i64 {
    let observer = cluster.observer();
    let copies = keys.iter().filter_map(|key| observer.records[*key].bucket.as_ref());
    copies.map(|it| it.manifest.compaction.first_dirty_offset).sum()
}

/// Waits until the points have expired, and asserts that nothing is left but the newest state.
pub async fn wait_for_sweep(cluster: &SimCluster, keys: &[PartitionKey]) {
    let retention_ms = points::owner(cluster).await.points.map_or(0, |it| it.retention_ms);
    // Retention goes on making points for a while, and a slow cleaner for as long as it advances.
    let patience = RECOVERY_TIME + 6 * millis(retention_ms);
    let (mut deadline, mut cleaned_max) = (cluster.clock.deadline_in(patience), 0);
    while let count @ 1.. = count_orphans(cluster, keys).await {
        let cleaned = count_cleaned_offsets(cluster, keys);
        if cleaned > cleaned_max {
            (deadline, cleaned_max) = (cluster.clock.deadline_in(patience), cleaned);
        }
        let names = Vec::from_iter(store(cluster).objects().into_keys());
        let probe_count = names.iter().filter(|it| it.starts_with("probe-")).count();
        assert!(
            cluster.clock.now() < deadline,
            "{} orphans and {probe_count} probes stay in the bucket\n  {names:?}",
            count - probe_count
        );
        cluster.clock.sleep(SECOND).await;
    }
}

fn set_generation(cluster: &mut SimCluster, generation: i64) {
    cluster.topology.settings.retain(|it| it.0 != GENERATION_KEY);
    cluster.topology.settings.push((GENERATION_KEY, ["1", "2", "3"][generation as usize - 1]));
}

pub fn restored_end(cluster: &SimCluster, topic: &str) -> Option<Offset> {
    Some(cluster.image().topic(topic)?.partition(0)?.restore_point.as_ref()?.end_offset)
}

/// The next start restores the cluster. Returns the generation that it had.
pub async fn lose_all_disks(cluster: &mut SimCluster) -> i64 {
    let generation = cluster.image().remote().generation;
    tracing::info!(generation, "lose all disks");
    cluster.replace_all_hosts().await;
    set_generation(cluster, generation);
    generation
}

/// Repeats each commit from before a restore, as Flink does, and asserts that only whole ones let it go on.
/// Returns how many of them do.
pub async fn repeat_commits(cluster: &SimCluster) -> usize {
    const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
    let commits = cluster.observer().records.repeatable_commits();
    let (mut client, mut confirmed_count) = (cluster.insisting_client(), 0);
    for (txn, is_whole) in commits {
        let request = EndTxnRequest::default()
            .with_transactional_id(TransactionalId(txn.id.into()))
            .with_producer_id(txn.producer_id.into())
            .with_producer_epoch(txn.producer_epoch)
            .with_committed(true);
        let response =
            client.request(Destination::TxnCoordinator(txn.id), &request, 4, |it| it.error_code);
        let code = response.await.expect("an answer").error_code;
        let is_confirmed = code != INVALID_PRODUCER_ID_MAPPING;
        assert!(
            is_whole || !is_confirmed,
            "a restore answers {code} to the commit of the torn {txn:?}"
        );
        confirmed_count += usize::from(is_confirmed);
    }
    confirmed_count
}

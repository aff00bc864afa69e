//! Restoring a cluster from its bucket (D49). Each step can be repeated.
//!
//! 1. Read the snapshot, and refuse what cannot be restored.
//! 2. Raise the generation in `cluster`, and stamp every manifest. The old cluster can add nothing then.
//! 3. Abort the transactions that are open at the ends, and lower the groups' positions to those ends.
//! 4. Write the metadata. Each partition's record has its end, which no leader may lack.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};

use super::plan::{RestoreKind, RestorePlan, check_authorizer};
use super::{BucketError, RETRY_PAUSE};
use ottla_base::common::{CompactSort, LeaderEpoch, TopicName};
use ottla_base::machine::JournalRecord;
use ottla_broker::ControllerApis;
use ottla_controller::{EPOCH_MARGIN, PARTITIONS_MAX, ReadImageParams, RestoreMetadataParams};
use ottla_coordinator::PositionRewind;
use ottla_metadata::{Image, SCHEMAS_TOPIC, TopicImage};
use ottla_protocol::batch::{BatchBuilder, batches, records};
use ottla_protocol::records::metadata::{MetadataRecord, RestorePoint};
use ottla_remote::{
    Bucket, Chunk, Cleanup, Manifest, ManifestChange, Owner, PartitionFolder, Precondition,
    RemoteError, SnapshotFolder, Stamp, StoreError, retry,
};

const REQUESTS_MAX: usize = 32;
/// Each of these holds a chunk in memory.
const REWINDS_MAX: usize = 2;
/// One of many thousand requests is bound to fail, which must not begin the restore anew.
const PAUSES: [Duration; 7] = [RETRY_PAUSE; 7];

#[derive(Clone, Copy)]
pub(super) struct Restore<'a> {
    pub apis: &'a ControllerApis,
    pub bucket: &'a Bucket,
}

/// One partition's part in a restore.
struct PartitionRestore<'a> {
    plan: &'a RestorePlan<'a>,
    topic: &'a TopicImage,
    index: i32,
    has_folder: bool,
    owner: &'a Owner,
    rewinds: &'a tokio::sync::Semaphore,
}

struct PartitionEnd {
    point: RestorePoint,
    cleanup: Option<Cleanup>,
    /// The time of the newest record before the restore.
    newest_ms: i64,
}

impl Restore<'_> {
    pub async fn open(self) -> Result<(), BucketError> {
        let (owner, precondition) = self.bucket.owner().await?;
        let owner = owner.ok_or(RemoteError::NoOwner)?;
        let result = self.run(owner.clone(), precondition).await;
        // The cluster that owns the bucket may have replaced its snapshot just now.
        if matches!(result, Err(BucketError::Remote(RemoteError::Missing(_))))
            && self.bucket.owner().await?.0.is_some_and(|it| it.snapshot != owner.snapshot)
        {
            return Err(StoreError::Conflict.into());
        }
        result
    }

    pub async fn run(
        self,
        mut owner: Owner,
        precondition: Precondition,
    ) -> Result<(), BucketError> {
        let ControllerApis { env, handle, cluster_id, .. } = self.apis;
        let (config, current) =
            (&*self.apis.config.load_full(), &handle.submit(ReadImageParams).await?);
        let is_same_cluster = owner.cluster_id == **cluster_id;
        let kind = match current.remote().generation {
            _ if config.remote.read_only => RestoreKind::Open,
            1.. if is_same_cluster => RestoreKind::Regain,
            _ => RestoreKind::Rebuild,
        };
        // Only a single node has registered its broker by now.
        let is_alone = current.broker(self.apis.id).is_some() && !current.has_several_brokers();
        let brokers =
            (is_alone || config.ottla.brokers.is_some()).then(|| config.process_node_ids());
        let mut plan =
            RestorePlan { kind, config, current, target: Image::default(), brokers, newest_ms: 0 };
        plan.add_snapshot(self.read_snapshot(&owner, kind).await?);
        if let Some(topic) = plan.surplus_topics().next().filter(|_| !is_same_cluster) {
            return Err(BucketError::ForeignTopic(topic.name.to_string()));
        }
        check_authorizer(&plan.target, config)?;
        if let Some(generation) = config.remote.restore_generation {
            plan.warn_about_fewer_replicas();
            owner = self.take_over(Owner { generation, ..owner }, precondition).await?;
        }
        // The positions of groups need the ends of all other topics.
        let (internal, others): (Vec<_>, _) =
            plan.target.topics().iter().cloned().partition(|it| it.is_internal());
        let cleanups = self.add_partitions(&mut plan, &others, &owner).await?;
        self.add_partitions(&mut plan, &internal, &owner).await?;
        if kind != RestoreKind::Open {
            if !config.remote.backup
                && cleanups
                    .iter()
                    .any(|(it, _)| !plan.target.is_tiered(it) && **it != *SCHEMAS_TOPIC)
            {
                tracing::warn!(
                    "topics were backed up, which goes on only if the brokers have ottla.remote.backup=true"
                );
            }
            plan.keep_cleanups(cleanups);
        }
        plan.log_summary(env.clock.wall_ms());
        let all_records = plan.into_records(&owner, env.clock.wall_ms());
        let mut records = &all_records[..];
        while !records.is_empty() {
            records = &records[handle.submit(RestoreMetadataParams { records }).await?..];
        }
        Ok(())
    }

    async fn take_over(self, old: Owner, precondition: Precondition) -> Result<Owner, BucketError> {
        let ControllerApis { env, cluster_id, .. } = self.apis;
        self.bucket.probe(env.random.uuid()).await?;
        tracing::info!(generation = old.generation, "restoring from the bucket");
        if old.cluster_id != **cluster_id {
            tracing::warn!(old = old.cluster_id, new = %cluster_id, "the restored cluster keeps the id that its directories or settings have");
        }
        let owner = Owner {
            generation: old.generation + 1,
            token: env.random.uuid().into(),
            token_offset: 0,
            version: old.version + 1,
            is_restoring: true,
            ..old
        };
        self.bucket.swap_owner(&owner, precondition).await?;
        Ok(owner)
    }

    async fn read_snapshot(
        self,
        owner: &Owner,
        kind: RestoreKind,
    ) -> Result<Vec<MetadataRecord>, BucketError> {
        let mut records =
            self.bucket.read_snapshot(&owner.snapshot, SnapshotFolder::Metadata).await?;
        if records.is_empty() && kind != RestoreKind::Regain {
            return Err(BucketError::NoSnapshot);
        }
        if kind == RestoreKind::Rebuild {
            records
                .extend(self.bucket.read_snapshot(&owner.snapshot, SnapshotFolder::Secrets).await?);
        }
        Ok(records)
    }

    /// Does `step` for each item, several at a time, and returns the results in order.
    async fn for_each<'a, I: Sync, T: Send>(
        self,
        items: &'a [I],
        step: impl Fn(&'a I) -> BoxFuture<'a, Result<T, BucketError>> + Sync,
    ) -> Result<Vec<T>, BucketError> {
        let step = &step;
        let clock = &self.apis.env.clock;
        let attempts = |index: usize| {
            retry(clock, &PAUSES, BucketError::is_transient, move || step(&items[index]))
        };
        stream::iter(0..items.len()).map(attempts).buffered(REQUESTS_MAX).try_collect().await
    }

    /// Returns what was in force for the partitions with records.
    async fn add_partitions(
        self,
        plan: &mut RestorePlan<'_>,
        topics: &[Arc<TopicImage>],
        owner: &Owner,
    ) -> Result<Vec<(TopicName, Cleanup)>, BucketError> {
        let folders = self.for_each(topics, |topic| self.list_folders(topic).boxed()).await?;
        let mut partitions = Vec::new();
        for (topic, folders) in topics.iter().zip(folders) {
            // Partitions may have been added and uploaded since the snapshot.
            let count = folders.last().map_or(0, |it| it + 1).max(topic.partition_count());
            partitions.extend((0..count).map(|index| (&**topic, index, folders.contains(&index))));
        }
        let (shared, rewinds) = (&*plan, &tokio::sync::Semaphore::new(REWINDS_MAX));
        let ends = self.for_each(&partitions, |&(topic, index, has_folder)| {
            self.take_partition(PartitionRestore {
                plan: shared,
                topic,
                index,
                has_folder,
                owner,
                rewinds,
            })
            .boxed()
        });
        let (ends, mut cleanups) = (ends.await?, Vec::new());
        for ((topic, index, _), end) in partitions.into_iter().zip(ends) {
            plan.add_partition(topic, index, end.point);
            plan.newest_ms = plan.newest_ms.max(end.newest_ms);
            cleanups.extend(end.cleanup.map(|it| (topic.name.clone(), it)));
        }
        cleanups.dedup();
        Ok(cleanups)
    }

    /// The indexes of the topic's partitions that have a folder.
    async fn list_folders(self, topic: &TopicImage) -> Result<BTreeSet<i32>, BucketError> {
        let count_max = i64::from(topic.partition_count()) + PARTITIONS_MAX;
        let indexes = self.bucket.partitions(topic.id).await?.into_iter();
        Ok(indexes.filter(|it| i64::from(*it) < count_max).collect())
    }

    async fn take_partition(
        self,
        partition: PartitionRestore<'_>,
    ) -> Result<PartitionEnd, BucketError> {
        let PartitionRestore { plan, topic, index, has_folder, owner, rewinds } = partition;
        let folder = self.bucket.partition(topic.id, index);
        let (manifest, precondition) = match has_folder {
            true => folder.manifest_unless_lost().await?,
            false => folder.manifest_to_swap().await?,
        };
        let newest_ms = manifest.newest_ms();
        let current = plan.current.topics().by_id(topic.id).and_then(|it| it.partition(index));
        let known_epochs =
            current.into_iter().chain(topic.partition(index)).map(|it| it.leader_epoch.0);
        let leader_epoch = known_epochs.fold(manifest.stamp.leader_epoch, i32::max) + EPOCH_MARGIN;
        let describe = |manifest: &Manifest| {
            let last_epoch = manifest.last_epoch().unwrap_or(LeaderEpoch::NONE).0;
            let point = RestorePoint {
                end_offset: manifest.end_offset,
                last_epoch,
                next_epoch: leader_epoch + 1,
            };
            PartitionEnd { point, cleanup: manifest.cleanup, newest_ms }
        };
        if plan.kind == RestoreKind::Open {
            return Ok(describe(&manifest));
        }
        let stamp = Stamp { generation: owner.generation, leader_epoch };
        let mut change =
            ManifestChange::new(&folder, &self.apis.env, stamp, manifest, precondition)?;
        // Another attempt at this restore may have won, whose leaders a higher stamp would lock out.
        if change.manifest().stamp.generation == owner.generation
            && self.bucket.owner().await?.0.as_ref() != Some(owner)
        {
            return Err(StoreError::Conflict.into());
        }
        // Otherwise a disk may have more than the bucket, and only the leader can tell.
        let is_lost = plan.kind == RestoreKind::Rebuild && current.is_none();
        if is_lost {
            change.abort_open_txns(|_| true).await?;
        }
        change.swap().await?;
        if let Some(rewind) = PositionRewind::new(&topic.name, &plan.target).filter(|_| is_lost) {
            let _permit = rewinds.acquire().await;
            let batches = self.lower_positions(&folder, change.manifest(), rewind).await?;
            change.append(batches).await?;
            change.commit().await?;
        }
        Ok(describe(change.manifest()))
    }

    /// Returns the batches that continue `manifest`.
    async fn lower_positions(
        self,
        folder: &PartitionFolder,
        manifest: &Manifest,
        mut rewind: PositionRewind<'_>,
    ) -> Result<Bytes, RemoteError> {
        let mut offset = manifest.start_offset;
        while let Some(entry) = folder.find_chunk(manifest, offset, i64::MIN).await? {
            replay_chunk(folder.read(manifest, &entry).await?, &mut rewind);
            offset = entry.end_offset;
        }
        let now_ms = self.apis.env.clock.wall_ms();
        let lowered = rewind.into_records(now_ms).into_iter().zip(manifest.end_offset..);
        let batches = lowered.flat_map(|(JournalRecord { key, value }, offset)| {
            let mut batch =
                BatchBuilder::new(offset).leader_epoch(LeaderEpoch(manifest.stamp.leader_epoch));
            batch.push(now_ms, key.as_deref(), value.as_deref(), &[]);
            batch.build()
        });
        Ok(batches.collect())
    }
}

fn replay_chunk(chunk: Chunk, rewind: &mut PositionRewind<'_>) {
    let mut aborts = chunk.aborted_txns;
    aborts.compact_sort_by_key(|it| (it.producer_id, it.marker_offset));
    for (header, batch) in batches(&chunk.batches).flatten() {
        let (id, offset) = (header.producer_id.0, header.base_offset);
        let next_abort = aborts
            .get(aborts.partition_point(|it| (it.producer_id, it.marker_offset) < (id, offset)));
        let is_aborted =
            next_abort.is_some_and(|it| it.producer_id == id && it.first_offset <= offset);
        if !header.is_control() && !is_aborted {
            for record in records(&batch).map_while(Result::ok) {
                rewind.replay(&JournalRecord { key: record.key, value: record.value });
            }
        }
    }
}

//! Restoring a cluster from its bucket (D49). Each step can be repeated.
//!
//! 1. Read the snapshot, and refuse what cannot be restored.
//! 2. Raise the generation in `cluster`, and stamp every manifest. The old cluster can add nothing then.
//! 3. Abort the transactions that are open at the ends, and take the coordinators back to those ends (`rewind.rs`).
//! 4. Write the metadata. Each partition's record has its end, which no leader may lack.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};

use super::plan::{RestoreKind, RestorePlan, check_authorizer};
use super::rewind::{ShardRewind, UploadedEnds};
use super::{BucketError, RETRY_PAUSE};
use ottla_base::common::{
    LeaderEpoch, Offset, ProducerId, TopicName, TopicPartition, TransactionalId,
};
use ottla_broker::ControllerApis;
use ottla_controller::{EPOCH_MARGIN, PARTITIONS_MAX, ReadImageParams, RestoreMetadataParams};
use ottla_metadata::{Image, SCHEMAS_TOPIC, TXN_TOPIC, TopicImage};
use ottla_protocol::records::metadata::{MetadataRecord, RestorePoint};
use ottla_remote::{
    Bucket, Cleanup, Compaction, Manifest, ManifestChange, Owner, Precondition, RemoteError,
    SnapshotFolder, Stamp, StoreError, Transaction, retry,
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
    /// Without what the restore has added.
    uploaded_end: Offset,
    aborted_txns: Vec<Transaction>,
    /// The ids in this partition of `__transaction_state` whose transactions were aborted.
    txn_ids: Vec<(ProducerId, TransactionalId)>,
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
        let mut plan = RestorePlan {
            kind,
            config,
            current,
            target: Image::default(),
            brokers,
            newest_ms: 0,
            ends: UploadedEnds::default(),
        };
        plan.add_snapshot(self.read_snapshot(&owner, kind).await?);
        if let Some(topic) = plan.surplus_topics().next().filter(|_| !is_same_cluster) {
            return Err(BucketError::ForeignTopic(topic.name.to_string()));
        }
        check_authorizer(&plan.target, config)?;
        if let Some(generation) = config.remote.restore_generation {
            plan.warn_about_fewer_replicas();
            owner = self.take_over(Owner { generation, ..owner }, precondition).await?;
        }
        // The groups need the ends of all other topics, and the transactions those of the groups too.
        let (internal, others): (Vec<_>, _) =
            plan.target.topics().iter().cloned().partition(|it| it.is_internal());
        let (txns, groups): (Vec<_>, _) =
            internal.into_iter().partition(|it| *it.name == *TXN_TOPIC);
        let cleanups = self.add_partitions(&mut plan, &others, &owner).await?;
        self.add_partitions(&mut plan, &groups, &owner).await?;
        self.add_partitions(&mut plan, &txns, &owner).await?;
        plan.ends.log_aborted_txns();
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
            let name = TopicPartition::new(topic.name.clone(), index);
            plan.ends.add_partition(name, end.uploaded_end, &end.aborted_txns);
            plan.ends.add_txn_ids(end.txn_ids);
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
            PartitionEnd {
                point,
                cleanup: manifest.cleanup,
                newest_ms,
                uploaded_end: manifest.inherited_end.unwrap_or(manifest.end_offset),
                aborted_txns: Vec::new(),
                txn_ids: Vec::new(),
            }
        };
        // Only a rebuild takes this state back. As it is, it would confirm commits that are lost.
        let is_txn_state = *topic.name == *TXN_TOPIC;
        let is_left_out = is_txn_state && plan.kind != RestoreKind::Rebuild;
        if plan.kind == RestoreKind::Open {
            return Ok(describe(&if is_left_out { Manifest::default() } else { manifest }));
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
        change.note_takeover();
        if is_lost {
            change.abort_open_txns(|_| true).await?;
        } else if is_left_out {
            change.begin_anew(0, Compaction::default()).await?;
        }
        change.swap().await?;
        let mut txn_ids = Vec::new();
        if (is_lost && topic.is_internal()) || (is_txn_state && !is_left_out) {
            let _permit = rewinds.acquire().await;
            let shard =
                ShardRewind { plan, folder: &folder, now_ms: self.apis.env.clock.wall_ms() };
            txn_ids = shard.run(&topic.name, &mut change).await?;
        }
        let aborted_txns = change.manifest().aborts_since_restore().copied().collect();
        Ok(PartitionEnd { aborted_txns, txn_ids, ..describe(change.manifest()) })
    }
}

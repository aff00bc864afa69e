//! Restoring a cluster from its bucket (D49). Each step can be repeated.
//!
//! 1. Read the snapshot, look for lost objects, and refuse what cannot be restored.
//! 2. Raise the generation in `cluster`, and stamp every manifest. The old cluster can add nothing then.
//!    Each keeps its earlier generation, and goes back to the restore point if there is one (`takeover.rs`).
//! 3. Abort the transactions that are open at the ends, and take the coordinators back to those ends (`rewind.rs`).
//! 4. Write the metadata. Each partition's record has its end, which no leader may lack.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};

use super::plan::{RestoreKind, RestorePlan, can_reopen, check_authorizer};
use super::rewind::UploadedEnds;
use super::takeover::{Source, Takeover};
use super::{BucketError, RETRY_PAUSE};
use ottla_base::common::{Offset, TopicName, TopicPartition};
use ottla_broker::ControllerApis;
use ottla_config::Moment;
use ottla_controller::{PARTITIONS_MAX, ReadImageParams, RestoreMetadataParams};
use ottla_metadata::{Image, SCHEMAS_TOPIC, TXN_TOPIC, TopicImage};
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_remote::{
    Bucket, Cleanup, Owner, Precondition, RemoteError, SnapshotFolder, StoreError, retry, swap_time,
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

impl<'r> Restore<'r> {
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
            1.. if is_same_cluster => RestoreKind::OlderDisks,
            _ => RestoreKind::Rebuild,
        };
        // Only a single node has registered its broker by now.
        let is_alone = current.broker(self.apis.id).is_some() && !current.has_several_brokers();
        let brokers =
            (is_alone || config.ottla.brokers.is_some()).then(|| config.process_node_ids());
        self.check_moment(&owner, kind, current)?;
        let mut plan = RestorePlan {
            kind,
            config,
            current,
            target: Image::default(),
            brokers,
            newest_ms: 0,
            ends: UploadedEnds::default(),
            kept_generations: Vec::new(),
        };
        plan.add_snapshot(self.read_snapshot(&owner, kind).await?);
        if let Some(topic) = plan.surplus_topics().next().filter(|_| !is_same_cluster) {
            return Err(BucketError::ForeignTopic(topic.name.to_string()));
        }
        check_authorizer(&plan.target, config)?;
        let topics = Vec::from_iter(plan.target.topics().iter().cloned());
        let sources = self.list_sources(&topics).await?;
        let losses = self.check_losses(&plan, &sources).await?;
        if let Some(generation) = config.remote.restore_generation {
            plan.warn_about_fewer_replicas();
            owner = self.take_over(owner, generation, precondition).await?;
            self.keep_other_topics(&mut plan, &owner).await?;
        }
        let cleanups = self.add_all_partitions(&mut plan, sources, &owner, losses).await?;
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

    fn moment_text(self) -> String {
        self.apis.config.load().remote.moment().map(|it| it.to_string()).unwrap_or_default()
    }

    fn check_moment(
        self,
        owner: &Owner,
        kind: RestoreKind,
        current: &Image,
    ) -> Result<(), BucketError> {
        let keys = &self.apis.config.load().remote;
        owner.check_moment(keys.moment(), self.apis.env.clock.wall_ms())?;
        let is_repeated = keys.restore_generation.is_some_and(|it| it < owner.generation);
        if is_repeated && owner.restored_moment != self.moment_text() {
            return Err(BucketError::OtherMoment(owner.generation));
        }
        let is_other_moment = !can_reopen(current.remote().pending_ms, keys.moment(), owner);
        // No log goes back by itself.
        match (kind, keys.moment()) {
            (RestoreKind::OlderDisks, Some(Moment::Generation(it)))
                if it >= current.remote().generation =>
            {
                Ok(())
            }
            (RestoreKind::OlderDisks, Some(moment)) => Err(BucketError::MomentWithDisks(moment)),
            (RestoreKind::Open, _) if current.is_read_only() && is_other_moment => {
                Err(BucketError::OpenedMoment)
            }
            _ => Ok(()),
        }
    }

    /// Returns the first lost offset of each partition that has one, if the operator does without them.
    async fn check_losses(
        self,
        plan: &RestorePlan<'_>,
        sources: &[Source<'_>],
    ) -> Result<BTreeMap<TopicPartition, Offset>, BucketError> {
        let losses = self.for_each(sources, |source| {
            Takeover { restore: self, plan, source }.find_loss().boxed()
        });
        let losses = sources.iter().zip(losses.await?);
        let losses = Vec::from_iter(losses.filter_map(|(it, loss)| Some((it.name(), loss?))));
        if let Some((name, loss)) =
            losses.first().filter(|_| !plan.config.remote.skips_lost_records)
        {
            let first = format!("{name} from offset {}: {}", loss.offset, loss.cause);
            return Err(BucketError::LostRecords { count: losses.len(), first });
        }
        let mut offsets = BTreeMap::new();
        for (partition, loss) in losses {
            tracing::error!(%partition, from = loss.offset, cause = %loss.cause, "lost records are skipped");
            offsets.insert(partition, loss.offset);
        }
        Ok(offsets)
    }

    async fn take_over(
        self,
        old: Owner,
        generation: i64,
        precondition: Precondition,
    ) -> Result<Owner, BucketError> {
        let ControllerApis { env, cluster_id, .. } = self.apis;
        self.bucket.probe(env.random.uuid()).await?;
        let point = Some(self.moment_text()).filter(|it| !it.is_empty());
        tracing::info!(generation, point, "restoring from the bucket");
        if old.cluster_id != **cluster_id {
            tracing::warn!(old = old.cluster_id, new = %cluster_id, "the restored cluster keeps the id that its directories or settings have");
        }
        let (mut kept_version, mut since_ms) = (old.kept_version, old.since_ms);
        if old.generation == generation && !old.is_half_restored() {
            self.bucket.keep_generation(&old).await?;
            kept_version = old.version;
            if point.is_some() {
                since_ms = swap_time(old.written_ms, env.clock.wall_ms());
                self.bucket.keep_point(&old, since_ms).await?;
            }
        }
        let owner = Owner {
            generation: generation + 1,
            since_ms,
            kept_version,
            restored_version: old.version + 1,
            restored_moment: self.moment_text(),
            rewound_generation: point.map_or(old.rewound_generation, |_| generation + 1),
            token: env.random.uuid().into(),
            token_offset: 0,
            snapshot_offset: 0,
            version: old.version + 1,
            is_restoring: true,
            ..old
        };
        self.bucket.swap_owner(&owner, precondition).await?;
        Ok(owner)
    }

    /// The earlier generation also has topics that are not restored, and that the new one may purge.
    async fn keep_other_topics(
        self,
        plan: &mut RestorePlan<'_>,
        owner: &Owner,
    ) -> Result<(), BucketError> {
        plan.kept_generations = self.bucket.generation_numbers().await?;
        let records =
            match self.bucket.read_snapshot(&owner.snapshot, SnapshotFolder::Metadata).await {
                Err(error) if error.is_loss() => Vec::new(),
                records => records?,
            };
        let mut outgoing = Image::default();
        records.iter().for_each(|it| outgoing.apply_record(it));
        let restored = plan.target.folder_ids();
        let others = outgoing.topics().iter().filter(|it| !restored.contains(&it.folder_id));
        let others = Vec::from_iter(others.cloned());
        let (plan, sources) = (&*plan, self.list_sources(&others).await?);
        let keeping = self.for_each(&sources, |source| {
            Takeover { restore: self, plan, source }.keep(owner).boxed()
        });
        keeping.await.map(drop)
    }

    async fn read_snapshot(
        self,
        owner: &Owner,
        kind: RestoreKind,
    ) -> Result<Vec<MetadataRecord>, BucketError> {
        let keys = &self.apis.config.load_full().remote;
        let read = |folder| {
            self.bucket.read_snapshot_at(owner, folder, keys.moment(), keys.restore_access)
        };
        let mut records = read(SnapshotFolder::Metadata).await?;
        if records.is_empty() && kind != RestoreKind::OlderDisks {
            return Err(BucketError::NoSnapshot);
        }
        if kind == RestoreKind::Rebuild {
            records.extend(read(SnapshotFolder::Secrets).await?);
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

    async fn list_sources(
        self,
        topics: &'r [Arc<TopicImage>],
    ) -> Result<Vec<Source<'r>>, BucketError> {
        let sources = self.for_each(topics, |topic| self.list_partitions(topic).boxed()).await?;
        Ok(sources.into_iter().flatten().collect())
    }

    /// Returns what was in force for the partitions with records, apart from the internal ones.
    async fn add_all_partitions(
        self,
        plan: &mut RestorePlan<'_>,
        sources: Vec<Source<'_>>,
        owner: &Owner,
        losses: BTreeMap<TopicPartition, Offset>,
    ) -> Result<Vec<(TopicName, Cleanup)>, BucketError> {
        // The groups need the ends of all other topics, and the transactions those of the groups too.
        let (internal, others): (Vec<_>, _) =
            sources.into_iter().partition(|it| it.topic.is_internal());
        let (txns, groups): (Vec<_>, _) =
            internal.into_iter().partition(|it| *it.topic.name == *TXN_TOPIC);
        let cleanups = self.add_partitions(plan, &others, owner).await?;
        self.add_partitions(plan, &groups, owner).await?;
        plan.ends.note_losses(losses);
        self.add_partitions(plan, &txns, owner).await?;
        Ok(cleanups)
    }

    async fn add_partitions(
        self,
        plan: &mut RestorePlan<'_>,
        sources: &[Source<'_>],
        owner: &Owner,
    ) -> Result<Vec<(TopicName, Cleanup)>, BucketError> {
        let (shared, rewinds) = (&*plan, &tokio::sync::Semaphore::new(REWINDS_MAX));
        let ends = self.for_each(sources, |source| {
            Takeover { restore: self, plan: shared, source }.run(owner, rewinds).boxed()
        });
        let (ends, mut cleanups) = (ends.await?, Vec::new());
        for (source, end) in sources.iter().zip(ends) {
            if !source.is_surplus {
                plan.add_partition(source.topic, source.index, end.point);
            }
            plan.ends.add_partition(source.name(), end.uploaded_end, &end.aborted_txns);
            plan.ends.add_txn_ids(end.txn_ids);
            plan.newest_ms = plan.newest_ms.max(end.newest_ms);
            cleanups.extend(end.cleanup.map(|it| (source.topic.name.clone(), it)));
        }
        cleanups.dedup();
        Ok(cleanups)
    }

    async fn list_partitions(self, topic: &TopicImage) -> Result<Vec<Source<'_>>, BucketError> {
        let count_max = i64::from(topic.partition_count()) + PARTITIONS_MAX;
        let indexes = self.bucket.partitions(topic.folder_id).await?.into_iter();
        let folders = BTreeSet::from_iter(indexes.filter(|it| i64::from(*it) < count_max));
        let (mut count, moment) =
            (topic.partition_count(), self.apis.config.load().remote.moment());
        // Partitions may have been added and uploaded since the snapshot.
        for &index in folders.range(count..).rev() {
            let has_records =
                match self.bucket.partition(topic.folder_id, index).manifest_at(moment).await {
                    Err(error) if error.is_loss() => true,
                    state => state?.end_offset > 0,
                };
            if has_records {
                count = index + 1;
                break;
            }
        }
        let source = |index| Source {
            topic,
            index,
            has_folder: folders.contains(&index),
            is_surplus: index >= count,
        };
        Ok((0..count).chain(folders.range(count..).copied()).map(source).collect())
    }
}

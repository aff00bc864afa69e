//! One partition's part in a restore.

use tokio::sync::Semaphore;

use super::BucketError;
use super::plan::{RestoreKind, RestorePlan};
use super::restore::Restore;
use super::rewind::ShardRewind;
use ottla_base::common::{LeaderEpoch, Offset, ProducerId, TopicPartition, TransactionalId};
use ottla_controller::EPOCH_MARGIN;
use ottla_metadata::{TXN_TOPIC, TopicImage};
use ottla_protocol::records::metadata::RestorePoint;
use ottla_remote::{
    Cleanup, Compaction, Manifest, ManifestChange, Owner, PartitionFolder, Precondition,
    RemoteError, Scrutiny, Stamp, StoreError, SurveyParams, Transaction,
};

/// A partition that is to be restored.
pub(super) struct Source<'a> {
    pub topic: &'a TopicImage,
    pub index: i32,
    pub has_folder: bool,
    /// It was added after the restore's moment, so only its folder goes back.
    pub is_surplus: bool,
}

impl Source<'_> {
    pub fn name(&self) -> TopicPartition {
        TopicPartition::new(self.topic.name.clone(), self.index)
    }
}

/// The first object that a partition has lost.
pub(super) struct FirstLoss {
    pub offset: Offset,
    pub cause: RemoteError,
}

pub(super) struct PartitionEnd {
    pub point: RestorePoint,
    pub cleanup: Option<Cleanup>,
    /// The time of the newest record before the restore.
    pub newest_ms: i64,
    /// Without what the restore has added.
    pub uploaded_end: Offset,
    pub aborted_txns: Vec<Transaction>,
    /// The ids in this partition of `__transaction_state` whose transactions were aborted.
    pub txn_ids: Vec<(ProducerId, TransactionalId)>,
}

impl PartitionEnd {
    /// `leader_epoch` is that of the restore itself.
    fn of(manifest: &Manifest, leader_epoch: i32) -> Self {
        let point = RestorePoint {
            end_offset: manifest.end_offset,
            last_epoch: manifest.last_epoch().unwrap_or(LeaderEpoch::NONE).0,
            next_epoch: leader_epoch + 1,
        };
        Self {
            point,
            cleanup: manifest.cleanup,
            newest_ms: manifest.newest_ms(),
            uploaded_end: manifest.inherited_end.unwrap_or(manifest.end_offset),
            aborted_txns: Vec::new(),
            txn_ids: Vec::new(),
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Takeover<'a> {
    pub restore: Restore<'a>,
    pub plan: &'a RestorePlan<'a>,
    pub source: &'a Source<'a>,
}

impl Takeover<'_> {
    fn folder(self) -> PartitionFolder {
        self.restore.bucket.partition(self.source.topic.folder_id, self.source.index)
    }

    /// Looks for lost objects, and changes nothing. Older disks may have the records of lost chunks, and
    /// `--open` needs them only when they are read.
    pub async fn find_loss(self) -> Result<Option<FirstLoss>, BucketError> {
        let (folder, moment) = (self.folder(), self.plan.config.remote.moment());
        let (clock, scrutiny) = (&self.restore.apis.env.clock, Scrutiny::Names);
        let result = match self.plan.kind {
            _ if !self.source.has_folder => return Ok(None),
            RestoreKind::Rebuild => {
                let params = SurveyParams { moment, scrutiny, clock, on_progress: &drop };
                folder.survey(params).await.map(|it| it.losses.into_iter().next())
            }
            RestoreKind::OlderDisks | RestoreKind::Open => {
                folder.manifest_at(moment).await.map(|_| None)
            }
        };
        match result {
            Err(cause) if cause.is_loss() => Ok(Some(FirstLoss { offset: 0, cause })),
            loss => Ok(loss?.map(|it| FirstLoss { offset: it.offsets.start, cause: it.cause })),
        }
    }

    /// The manifest at the restore's moment, or an empty one if that is lost and may be skipped.
    async fn read_state(self, folder: &PartitionFolder) -> Result<Manifest, RemoteError> {
        let keys = &self.plan.config.remote;
        match folder.manifest_at(keys.moment()).await {
            Err(error) if error.is_loss() && keys.skips_lost_records => Ok(Manifest::default()),
            result => result,
        }
    }

    /// Higher than any that the old cluster can have used.
    fn leader_epoch(self, manifest: &Manifest) -> i32 {
        let Source { topic, index, is_surplus, .. } = *self.source;
        // Its leaders begin anew if it is added again.
        if is_surplus {
            return 0;
        }
        let current = self.plan.current.topics().by_id(topic.id).and_then(|it| it.partition(index));
        let known = current.into_iter().chain(topic.partition(index)).map(|it| it.leader_epoch.0);
        known.fold(manifest.stamp.leader_epoch, i32::max) + EPOCH_MARGIN
    }

    /// Only a rebuild takes this state back. As it is, it would confirm commits that are lost.
    fn is_left_out(self) -> bool {
        *self.source.topic.name == *TXN_TOPIC && self.plan.kind != RestoreKind::Rebuild
    }

    pub async fn run(
        self,
        owner: &Owner,
        rewinds: &Semaphore,
    ) -> Result<PartitionEnd, BucketError> {
        let (Self { restore, plan, source }, folder) = (self, self.folder());
        if plan.kind == RestoreKind::Open {
            let has_state = source.has_folder && !self.is_left_out();
            let state =
                if has_state { self.read_state(&folder).await? } else { Manifest::default() };
            let end = PartitionEnd::of(&state, self.leader_epoch(&state));
            return Ok(PartitionEnd { aborted_txns: state.open_txns().to_vec(), ..end });
        }
        let mut change = self.begin(&folder, owner).await?;
        let (topic, newest_ms) = (source.topic, change.manifest().newest_ms());
        let current =
            plan.current.topics().by_id(topic.id).and_then(|it| it.partition(source.index));
        // Otherwise a disk may have more than the bucket, and only the leader can tell.
        let is_lost = plan.kind == RestoreKind::Rebuild && current.is_none();
        let keeps_local_records = plan.kind == RestoreKind::OlderDisks
            && !plan.config.remote.restore_discards_local_records;
        change.note_takeover(keeps_local_records && !topic.is_internal());
        if is_lost {
            // The source of a closed mirror sends the markers, or else its opening writes them.
            change.abort_open_txns(if topic.is_closed() { |_| false } else { |_| true }).await?;
        } else if self.is_left_out() {
            change.begin_anew(0, Compaction::default()).await?;
        }
        change.swap().await?;
        let mut txn_ids = Vec::new();
        if (is_lost && topic.is_internal()) || (*topic.name == *TXN_TOPIC && !self.is_left_out()) {
            let _permit = rewinds.acquire().await;
            let now_ms = restore.apis.env.clock.wall_ms();
            let shard = ShardRewind { plan, folder: &folder, now_ms };
            txn_ids = shard.run(&topic.name, &mut change).await?;
        }
        let manifest = change.manifest();
        let aborted_txns = manifest.aborts_since_restore().copied().collect();
        let mut end = PartitionEnd::of(manifest, manifest.stamp.leader_epoch);
        // The first leader makes the cuts that the bucket has missed.
        let cut_epoch = manifest.cut_epoch();
        if let Some(cut) = topic.partition(source.index).and_then(|it| it.cut_after(cut_epoch)) {
            end.point = end.point.cut_at(manifest.cut_offset_for(cut.offset));
        }
        Ok(PartitionEnd { aborted_txns, txn_ids, newest_ms, ..end })
    }

    /// Only keeps the earlier generation, of a partition that is not restored.
    pub async fn keep(self, owner: &Owner) -> Result<(), BucketError> {
        let folder = self.folder();
        let (manifest, precondition) = match folder.manifest_to_swap().await {
            Err(error) if error.is_loss() => return Ok(()),
            result => result?,
        };
        if manifest.version > 0 && manifest.stamp.generation < owner.generation {
            let stamp = Stamp { generation: owner.generation, ..manifest.stamp };
            let change = ManifestChange::new(
                &folder,
                &self.restore.apis.env,
                stamp,
                manifest,
                precondition,
            )?;
            let mut change = change.with_points(owner.points);
            change.keep_generations(&self.plan.kept_generations).await?;
            change.swap().await?;
        }
        Ok(())
    }

    /// Keeps the earlier generation and goes back to the moment, unless an earlier attempt has done so.
    async fn begin<'a>(
        &'a self,
        folder: &'a PartitionFolder,
        owner: &Owner,
    ) -> Result<ManifestChange<'a>, BucketError> {
        let (manifest, precondition) = match folder.manifest_to_swap().await {
            // `find_loss` has already accepted this missing manifest, so start with an empty one.
            Err(error) if error.is_loss() => (Manifest::default(), Precondition::None),
            result => result?,
        };
        let is_repeated = manifest.stamp.generation == owner.generation;
        let goes_back = self.plan.config.remote.moment().is_some() && !is_repeated;
        let earlier = if goes_back { Some(self.read_state(folder).await?) } else { None };
        // A restore that took the partition away has lowered its stamp.
        let epochs = earlier.iter().map(|it| self.leader_epoch(it));
        let leader_epoch = epochs.fold(self.leader_epoch(&manifest), i32::max);
        let stamp = Stamp { generation: owner.generation, leader_epoch };
        let change =
            ManifestChange::new(folder, &self.restore.apis.env, stamp, manifest, precondition)?;
        let mut change = change.with_points(owner.points);
        if is_repeated {
            // Another attempt at this restore may have won, whose leaders a higher stamp would lock out.
            let is_owner = self.restore.bucket.owner().await?.0.as_ref() == Some(owner);
            return if is_owner { Ok(change) } else { Err(StoreError::Conflict.into()) };
        }
        change.keep_generations(&self.plan.kept_generations).await?;
        if let Some(earlier) = earlier {
            change.roll_back(earlier);
        }
        Ok(change)
    }
}

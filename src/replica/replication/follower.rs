//! Applies a leader's responses to this broker's followers, and does what must not run under their
//! locks: flushes, checkpoints and the handling of disk errors.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::throttle::ReplicationThrottle;
use crate::log_dirs::LogDirectories;
use crate::partition::{
    FetchPosition, FlushScope, FollowerStep, LeaderRecords, Partition, Truncation,
    TruncationProgress,
};
use ottla_base::common::Offset;
use ottla_base::env::{Env, JobThread, PoolThread};
use ottla_base::reached;
use ottla_base::telemetry::Metrics;
use ottla_protocol::messages::registration::RequestedCut;

/// A log and the copy of its move may each need a checkpoint, and a flush that was already queued can
/// undo either.
const TRUNCATION_ROUNDS_MAX: usize = 5;

/// A truncation that the leader's response to the fetch at `position` requires.
pub struct PendingTruncation {
    pub partition: Arc<Partition>,
    pub position: FetchPosition,
    pub truncation: Truncation,
}

pub struct ReplicaFollower {
    env: Env,
    metrics: Arc<Metrics>,
    pub(crate) log_dirs: Arc<LogDirectories>,
    pub throttle: ReplicationThrottle,
    /// The memory for the responses of all leaders, if it is limited.
    pub response_bytes_max: Option<usize>,
}

impl ReplicaFollower {
    pub(crate) fn new(
        env: &Env,
        metrics: &Arc<Metrics>,
        log_dirs: &Arc<LogDirectories>,
        response_bytes_max: Option<usize>,
    ) -> Self {
        let throttle = ReplicationThrottle::new(&env.clock);
        Self {
            env: env.clone(),
            metrics: metrics.clone(),
            log_dirs: log_dirs.clone(),
            throttle,
            response_bytes_max,
        }
    }

    /// For [`FollowerStep::Flush`] this also starts the flush.
    pub fn next_step(&self, partition: &Arc<Partition>) -> FollowerStep {
        let step = partition.next_follower_step();
        if step == FollowerStep::Flush {
            self.log_dirs.schedule_flush(partition, FlushScope::WholeLog);
        }
        step
    }

    /// Completes when the flush that [`Self::next_step`] has started is done or no longer needed.
    pub async fn wait_for_flush(&self, partition: &Arc<Partition>) {
        partition.wait_for_flush().await;
    }

    /// Appends `records`, unless the replica has left `position`, and moves that past them. Returns `false`
    /// after a failure, which has been logged. A full disk counts as a failure, but leaves the directory online.
    pub fn append(
        &self,
        partition: &Arc<Partition>,
        position: &mut FetchPosition,
        records: &LeaderRecords<'_>,
    ) -> bool {
        let result = partition.append_replicated(*position, records, self.env.clock.wall_ms());
        let Ok(appended) = result.inspect_err(|it| self.log_dirs.handle_copy_error(partition, it))
        else {
            return false;
        };
        *position = appended.position.unwrap_or(*position);
        self.metrics.replication_bytes_in.inc_by(records.batches.len() as u64);
        if let Some(scope) = appended.due_flush {
            self.log_dirs.schedule_flush(partition, scope);
        }
        if appended.is_repaired {
            tracing::info!(partition = %partition.name(), "a damaged replica has caught up");
            self.log_dirs.notify_placement_changed();
        }
        true
    }

    /// Whether the replica may go on from `position`, although its leader has removed tombstones or
    /// markers below `purged_below`. If not, its next steps replace the log.
    pub fn check_leader_purges(
        &self,
        partition: &Partition,
        position: FetchPosition,
        purged_below: Offset,
    ) -> bool {
        let is_usable = partition.check_leader_purges(position, purged_below);
        if !is_usable {
            self.log_dirs.notify_placement_changed();
        }
        is_usable
    }

    /// Cuts the logs on the blocking pool. Returns `false` if that has to be tried again later.
    pub async fn truncate(self: &Arc<Self>, truncations: Vec<PendingTruncation>) -> bool {
        let follower = self.clone();
        let truncating =
            self.env.tasks.spawn_job(move |thread| follower.truncate_now(truncations, thread));
        truncating.await.unwrap_or(false)
    }

    /// What the leaders of mirrors ask the controller for, when their sources have other records.
    pub async fn plan_mirror_cuts(
        self: &Arc<Self>,
        cuts: Vec<PendingTruncation>,
    ) -> Vec<RequestedCut> {
        let log_dirs = self.log_dirs.clone();
        let plan = move |PendingTruncation { partition, position, truncation }| {
            let search = partition.find_divergence(position, &truncation);
            let search =
                search.inspect_err(|it| log_dirs.handle_dir_error(partition.dir_index(), it));
            Some(RequestedCut {
                topic_id: partition.topic_id.0,
                partition: partition.index,
                leader_epoch: position.leader_epoch.0,
                offset: search.ok()??,
            })
        };
        let planning =
            self.env.tasks.spawn_blocking(|| cuts.into_iter().filter_map(plan).collect());
        planning.await.unwrap_or_default()
    }

    /// Like [`Self::cut_mirrors`], on the blocking pool.
    pub(crate) fn start_cutting_mirrors(self: &Arc<Self>, partitions: Vec<Arc<Partition>>) {
        if !partitions.is_empty() {
            let follower = self.clone();
            drop(self.env.tasks.spawn_blocking(move || follower.cut_mirrors(partitions)));
        }
    }

    /// Makes the cuts of [`Partition::find_own_cut`], which no fetcher asks for. Blocks on the disk.
    pub(crate) fn cut_mirrors(&self, partitions: impl IntoIterator<Item = Arc<Partition>>) {
        let mirrors = partitions.into_iter().filter(|it| it.has_mirror() && it.is_responsive());
        let truncations = Vec::from_iter(mirrors.filter_map(|partition| {
            let (position, truncation) = partition.find_own_cut()?;
            Some(PendingTruncation { partition, position, truncation })
        }));
        if !truncations.is_empty() && !self.truncate_now(truncations, &PoolThread) {
            tracing::error!("a mirror's copy is not served until its disk has room to cut it");
        }
    }

    /// Each round writes a directory's checkpoints once, however many of its logs need that.
    fn truncate_now(
        &self,
        mut truncations: Vec<PendingTruncation>,
        thread: &dyn JobThread,
    ) -> bool {
        for _round in 0..TRUNCATION_ROUNDS_MAX {
            let mut stale_dirs = BTreeSet::new();
            truncations.retain(|pending| {
                let progress = self.cut(pending);
                stale_dirs.extend(progress.stale_dirs);
                !progress.is_done
            });
            reached!("cut that needs a second checkpoint", _round > 0 && !truncations.is_empty());
            stale_dirs.retain(|dir| self.log_dirs.write_checkpoints_in(*dir));
            // A damaged replica may have been cut, which changes what is stored about it.
            self.log_dirs.notify_placement_changed();
            if truncations.is_empty() || stale_dirs.is_empty() {
                break;
            }
            thread.give_way();
        }
        truncations.is_empty()
    }

    fn cut(&self, pending: &PendingTruncation) -> TruncationProgress {
        let PendingTruncation { partition, position, truncation } = pending;
        let result = partition.truncate(*position, truncation, self.env.clock.wall_ms());
        result.unwrap_or_else(|error| {
            // Whatever the cause, only a startup can tell how far the cut got.
            self.log_dirs.take_offline(error.dir_index, &error.source.to_string());
            TruncationProgress { is_done: true, stale_dirs: Vec::new() }
        })
    }
}

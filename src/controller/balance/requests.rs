//! What the balancer asks of the controller.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::plan::PlanSpace;
use crate::brokers::ControllerSoftState;
use crate::election::LeaderElection;
use crate::machine::{ControllerContext, ControllerRequest, ControllerResult};
use crate::partition_change::PartitionChangeBuilder;
use crate::reassign_partitions::{cancel, set_target};
use ottla_base::common::{BrokerId, TopicId};
use ottla_metadata::Image;

/// What a broker says of its disks while the balancer is on.
#[derive(Debug, Clone, Default)]
pub struct DiskReport {
    /// That of the directories which take new replicas. The broker chooses among them.
    pub space: PlanSpace,
    /// What stray logs take there.
    pub stray_bytes: u64,
    /// The largest logs.
    pub log_sizes: BTreeMap<(TopicId, i32), LogSize>,
    /// No other log is larger.
    pub other_log_bytes: u64,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct LogSize {
    pub size_bytes: u64,
    /// The part that a crowded disk leaves to the bucket.
    pub evictable_bytes: u64,
}

impl LogSize {
    /// The space that a replica needs.
    pub fn kept_bytes(self) -> u64 {
        self.size_bytes.saturating_sub(self.evictable_bytes)
    }
}

impl DiskReport {
    pub const LOGS_MAX: usize = 1_000;
}

pub type DiskReports = BTreeMap<BrokerId, Arc<DiskReport>>;

/// Returns the image, and the last report of each broker that is still reporting.
pub struct ReadDiskReportsParams;

impl ControllerRequest for ReadDiskReportsParams {
    type Response = (Image, DiskReports);

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        _: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        ControllerResult::without_records((image.clone(), soft.health.disk_reports()))
    }
}

pub(super) struct Move {
    pub topic_id: TopicId,
    pub index: i32,
    /// The move is left out if the partition has changed since.
    pub partition_epoch: i32,
    /// `None` cancels the move under way.
    pub replicas: Option<Vec<BrokerId>>,
}

#[derive(Default)]
pub struct AlterMovesParams {
    pub(super) moves: Vec<Move>,
    /// New partitions avoid these.
    pub(super) dead_brokers: BTreeSet<BrokerId>,
}

impl AlterMovesParams {
    pub fn cancellation_count(&self) -> usize {
        self.moves.iter().filter(|it| it.replicas.is_none()).count()
    }
}

impl ControllerRequest for AlterMovesParams {
    type Response = ();

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<()> {
        soft.dead_brokers.clone_from(&self.dead_brokers);
        let election = LeaderElection::new(image, soft, cx);
        let records = self.moves.iter().filter_map(|next| {
            let topic = image.topics().by_id(next.topic_id)?;
            let partition = topic
                .partition(next.index)
                .filter(|it| it.partition_epoch == next.partition_epoch)?;
            let mut change = PartitionChangeBuilder::new(topic.id, next.index, partition);
            match &next.replicas {
                Some(replicas) => set_target(image, &mut change, replicas),
                None => cancel(&election, &mut change, topic, next.index).ok()?,
            }
            election.finish_reassignment(&mut change, topic);
            change.build().map(Into::into)
        });
        let mut plan = ControllerResult { records: records.collect(), response: () };
        plan.keep_first_batch(cx);
        self.moves
            .iter()
            .flat_map(|it| &it.replicas)
            .for_each(|ids| soft.returns.note_claim(ids[0], cx));
        plan
    }
}

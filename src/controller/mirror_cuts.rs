//! Commits the cuts that a mirror's source asks for, before any copy makes them (D47).
//!
//! A cut begins a leader epoch, so a replica knows of it before it can fetch what follows it. Each log and
//! each manifest stores the epoch of the last cut that it has made, and so makes later ones whenever it returns.

use std::sync::Arc;

use super::brokers::ControllerSoftState;
use super::error::{ControllerError, MirrorError};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::min_isr::find_old_node;
use super::mirror::restate;
use ottla_base::common::{BrokerId, CompactSort, Offset, TopicId};
use ottla_metadata::{Image, PartitionRegistration};
use ottla_protocol::messages::registration::RequestedCut;
use ottla_protocol::records::metadata::{MetadataRecord, MirrorCut};

/// A copy that has missed more cuts than these gives up more records than it has to.
const CUTS_MAX: usize = 64;

/// Submitting it again changes nothing. Source: BrokerHeartbeat (key 63).
#[derive(Debug, Clone)]
pub struct CutMirrorsParams {
    pub broker: BrokerId,
    pub broker_epoch: i64,
    pub cuts: Vec<RequestedCut>,
}

impl ControllerRequest for CutMirrorsParams {
    const IS_FROM_NODE: bool = true;
    /// Whether no cut is left for another batch.
    type Response = Result<bool, ControllerError>;

    fn plan(
        &self,
        image: &Image,
        _soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        // 0.5.0 would make the cut without noting it, and then again after its upgrade.
        if let Some(id) = find_old_node(image, cx) {
            return ControllerResult::from_error(MirrorError::OldNode(id));
        }
        let mut cuts = self.cuts.clone();
        cuts.compact_sort_by_key(|it| (it.topic_id, it.partition, it.offset));
        cuts.dedup_by_key(|it| (it.topic_id, it.partition));
        let records = cuts.iter().filter_map(|cut| self.record_for(image, cut)).collect();
        let mut plan = ControllerResult { records, response: Ok(true) };
        plan.response = Ok(plan.keep_first_batch(cx));
        plan
    }

    fn is_in_progress(response: &Self::Response) -> bool {
        matches!(response, Ok(false))
    }
}

impl CutMirrorsParams {
    /// Returns `None` unless the broker still leads the closed partition in that epoch.
    fn record_for(&self, image: &Image, cut: &RequestedCut) -> Option<MetadataRecord> {
        let topic_id = TopicId(cut.topic_id);
        let current = image.topics().by_id(topic_id)?.partition(cut.partition)?;
        let is_current = current.is_closed()
            && current.leader == Some(self.broker)
            && current.leader_epoch.0 == cut.leader_epoch;
        is_current.then(|| restate(topic_id, cut.partition, with_cut(current, cut.offset.max(0))))
    }
}

fn with_cut(current: &PartitionRegistration, offset: Offset) -> PartitionRegistration {
    let mut next = current.clone();
    next.leader_epoch.0 += 1;
    let cuts = &mut Arc::make_mut(next.mirror.as_mut().expect("a closed partition")).cuts;
    // Whoever has missed a cut at a higher offset makes it with this one.
    cuts.retain(|it| it.offset < offset);
    cuts.push(MirrorCut { leader_epoch: next.leader_epoch.0, offset });
    if cuts.len() > CUTS_MAX {
        let oldest = cuts.remove(0);
        cuts[0].offset = oldest.offset;
    }
    next.restore_point = next.restore_point.map(|point| Arc::new(point.cut_at(offset)));
    next
}

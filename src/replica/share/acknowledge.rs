//! The acknowledgements of a ShareFetch or a ShareAcknowledge.

use std::collections::BTreeMap;
use std::ops::Range;

use super::error::{AcknowledgementError, ShareError};
use super::manager::{ShareCall, ShareManager, TopicIdPartition};
use super::partition::PendingRound;
use ottla_base::common::Offset;

/// The numbers are those on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AcknowledgeType {
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

/// A range of offsets as the client has sent it, with one type for all or one for each.
#[derive(Debug, Clone, Copy)]
pub struct Acknowledgement<'a> {
    pub first_offset: Offset,
    pub last_offset: Offset,
    pub types: &'a [i8],
}

/// The partitions that a request names, each with its acknowledgements, if any.
pub type Acknowledgements<'a> = BTreeMap<TopicIdPartition, Vec<Acknowledgement<'a>>>;

impl Acknowledgement<'_> {
    /// The runs of offsets that have the same type. It must be well-formed.
    pub(super) fn runs(&self) -> impl Iterator<Item = (Range<Offset>, AcknowledgeType)> {
        use AcknowledgeType::{Accept, Gap, Reject, Release, Renew};
        let mut end = self.first_offset;
        self.types.chunk_by(PartialEq::eq).map(move |run| {
            let first = end;
            end = if self.types.len() == 1 { self.last_offset + 1 } else { end + run.len() as i64 };
            (first..end, [Gap, Accept, Release, Reject, Renew][run[0] as usize])
        })
    }
}

fn is_well_formed(acknowledgements: &[Acknowledgement<'_>], may_renew: bool) -> bool {
    let type_max = if may_renew { AcknowledgeType::Renew } else { AcknowledgeType::Reject };
    let mut previous = -1;
    acknowledgements.iter().all(|&Acknowledgement { first_offset, last_offset, types }| {
        (std::mem::replace(&mut previous, last_offset)..=last_offset).contains(&first_offset)
            && (types.len() == 1 || last_offset.abs_diff(first_offset) + 1 == types.len() as u64)
            && types.iter().all(|kind| (0..=type_max as i8).contains(kind))
    })
}

impl ShareManager {
    /// Applies the acknowledgements in its first poll, and completes when they are stored.
    pub async fn acknowledge(
        &self,
        call: &ShareCall,
        partitions: &Acknowledgements<'_>,
        may_renew: bool,
    ) -> Vec<(TopicIdPartition, Result<(), ShareError>)> {
        let mut rounds = Vec::with_capacity(partitions.len());
        for (id, acknowledgements) in partitions {
            rounds.push(self.apply(call, *id, acknowledgements, may_renew));
        }
        let mut results = Vec::with_capacity(rounds.len());
        for ((id, acknowledgements), round) in partitions.iter().zip(rounds) {
            let result = match round {
                Ok(Some(round)) => round.wait().await,
                other => other.map(drop),
            };
            if result.is_ok() {
                self.count_records(acknowledgements);
            }
            results.push((*id, result));
        }
        let metrics = &self.context.metrics;
        self.count_topics(&metrics.share_acknowledgements, partitions.keys().copied());
        let failed = results.iter().filter(|(_, result)| result.is_err()).map(|(id, _)| *id);
        self.count_topics(&metrics.failed_share_acknowledgements, failed);
        results
    }

    fn apply(
        &self,
        call: &ShareCall,
        id: TopicIdPartition,
        acknowledgements: &[Acknowledgement<'_>],
        may_renew: bool,
    ) -> Result<Option<PendingRound>, ShareError> {
        let topic = self.topic(id.topic_id)?;
        if !is_well_formed(acknowledgements, may_renew) {
            return Err(AcknowledgementError::Malformed.into());
        }
        call.check_access(&topic, id.index)?;
        let replica = topic.partition(id.index)?;
        if acknowledgements.is_empty() {
            return Ok(None);
        }
        let Some(share) = self.table.get(&call.key_of(id)) else {
            return Err(replica
                .leader_offsets()
                .map_or_else(Into::into, |_| ShareError::NotLoaded));
        };
        share.log_offsets()?;
        let lock = self.lock_params(call);
        share.change(&call.settings, |it| Ok(it.acknowledge(acknowledgements, lock)?)).map(Some)
    }

    fn count_records(&self, acknowledgements: &[Acknowledgement<'_>]) {
        for (offsets, kind) in acknowledgements.iter().flat_map(Acknowledgement::runs) {
            if let Some(index) = (kind as usize).checked_sub(1) {
                self.acknowledged_records[index].inc_by(offsets.end.abs_diff(offsets.start));
            }
        }
    }
}

//! The last rebalances of a coordinator's groups, in a ring of fixed size. It is only in memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;

use serde::{Deserialize, Serialize};

use super::decider::GroupDecider;
use super::events::{RebalanceCause, RebalanceReason, RebalanceStart, truncate_for_log};
use super::overview::stored_member;
use super::state::OffsetKey;
use super::types::GroupId;
use ottla_base::common::lock;

const GROUP_REBALANCES_MAX: usize = 20;
const RING_BYTES_MAX: usize = 192 << 10;

/// A text that is not known is empty.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Rebalance {
    pub time_ms: i64,
    pub epoch: i32,
    pub reason: RebalanceReason,
    pub member_id: String,
    pub client_reason: String,
    pub former_member: Option<FormerMember>,
}

/// What was known of a member before the rebalance that it caused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerMember {
    pub client_id: String,
    pub poll_interval_ms: i32,
    /// The time of the last commit for any of its partitions.
    pub commit_ms: Option<i64>,
}

impl GroupDecider<'_> {
    pub fn with_former_member(&self, group_id: &GroupId, cause: RebalanceCause) -> RebalanceCause {
        let member = cause
            .member_id
            .as_ref()
            .and_then(|id| stored_member(self.state, &self.image, group_id, id));
        let former_member = member.map(|member| {
            let keys = member.assignment.iter().flat_map(|(topic, indexes)| {
                indexes
                    .iter()
                    .map(|index| OffsetKey::new(group_id.clone(), topic.as_str().into(), *index))
            });
            let commits = keys.filter_map(|key| self.state.committed_offset(&key));
            let commit_ms = commits.map(|it| it.commit_timestamp_ms).max();
            FormerMember {
                client_id: member.client_id,
                poll_interval_ms: member.poll_interval_ms,
                commit_ms,
            }
        });
        RebalanceCause { former_member, ..cause }
    }
}

/// The newest entry is the first.
#[derive(Default)]
pub struct RebalanceHistory(Mutex<VecDeque<(GroupId, Rebalance)>>);

impl RebalanceHistory {
    pub fn record(&self, start: &RebalanceStart, time_ms: i64) {
        let RebalanceStart { group_id, epoch, cause, .. } = start;
        let [member_id, client_reason] = [&cause.member_id, &cause.client_reason]
            .map(|text| truncate_for_log(text.as_deref().unwrap_or_default()).to_owned());
        let (reason, former_member) = (cause.reason, cause.former_member.clone());
        let rebalance =
            Rebalance { time_ms, epoch: *epoch, reason, member_id, client_reason, former_member };
        let (mut ring, mut count, mut bytes) = (lock(&self.0), 0, 0);
        ring.push_front((group_id.clone(), rebalance));
        ring.retain(|(id, it)| {
            if id == group_id {
                count += 1;
                if count > GROUP_REBALANCES_MAX {
                    return false;
                }
            }
            bytes += size_of_val(it) + id.len() + it.member_id.len() + it.client_reason.len();
            bytes += it.former_member.as_ref().map_or(0, |member| member.client_id.len());
            bytes <= RING_BYTES_MAX
        });
    }

    pub fn forget(&self, group_id: &GroupId) {
        lock(&self.0).retain(|(id, _)| id != group_id);
    }

    pub fn by_group(&self) -> BTreeMap<GroupId, Vec<Rebalance>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (id, rebalance) in lock(&self.0).iter() {
            groups.entry(id.clone()).or_default().push(rebalance.clone());
        }
        groups
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(history: &RebalanceHistory, id: &str, epoch: i32) {
        let cause = RebalanceReason::Join.into();
        history
            .record(&RebalanceStart { group_id: id.into(), protocol: "classic", epoch, cause }, 0);
    }

    #[test]
    fn a_restless_group_keeps_its_last_rebalances_and_displaces_no_other() {
        let history = RebalanceHistory::default();
        record(&history, "calm", 1);
        (0..5000).for_each(|epoch| record(&history, "restless", epoch));
        let groups = history.by_group();
        assert_eq!(groups["calm"].len(), 1);
        assert!(groups["restless"].iter().map(|it| it.epoch).eq((4980..5000).rev()));
    }

    #[test]
    fn long_names_do_not_grow_the_ring() {
        let history = RebalanceHistory::default();
        (0..100).for_each(|number| record(&history, &format!("{number:30000}"), 1));
        assert_eq!(history.by_group().len(), RING_BYTES_MAX / 30_000);
    }
}

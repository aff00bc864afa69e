//! The leader's steps of changing its ISR, which `replication/isr_manager.rs` calls.

use std::sync::Arc;
use std::time::Duration;

use super::Partition;
use super::followers::IsrStep;
use super::handover::immediate_successor;
use super::slot::LogSlot;
use ottla_base::common::{BrokerId, LeaderEpoch, TopicId};
use ottla_base::env::Instant;
use ottla_metadata::is_internal_topic;

/// How long a leader that has resigned for lack of space does not fetch. It must do so in the end,
/// because DeleteRecords reaches it in no other way.
const RESIGNATION_PAUSE: Duration = Duration::from_secs(300);

/// An ISR for the controller, to replace that of one partition epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrProposal {
    pub topic_id: TopicId,
    pub index: i32,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// Each member with the broker epoch that it must still have, or -1 for any.
    pub isr: Vec<(BrokerId, i64)>,
    /// Ends a handover, instead of changing the ISR. A leader that names itself stays.
    pub next_leader: Option<BrokerId>,
}

/// The controller's response to an [`IsrProposal`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProposalOutcome {
    Accepted,
    /// A member is fenced, is leaving or has restarted.
    Ineligible,
    /// There was no response, or one that the next change of the image will explain.
    Unknown,
}

impl Partition {
    pub(crate) fn next_isr_step(&self, now: Instant) -> IsrStep<IsrProposal> {
        self.with_state(|state, wakeups| {
            let partition = state.role().partition.clone();
            let propose = |isr, next_leader| {
                IsrStep::Propose(IsrProposal {
                    topic_id: self.topic_id,
                    index: self.index,
                    leader_epoch: partition.leader_epoch,
                    partition_epoch: partition.partition_epoch,
                    isr,
                    next_leader,
                })
            };
            if let Some(successor) = immediate_successor(state) {
                return propose(Vec::new(), Some(successor));
            }
            self.advance_handover(state, wakeups);
            let Some(followers) = state.followers_mut() else { return IsrStep::Settled };
            let step = followers.next_step(now);
            // A follower may have run out of time to join.
            self.advance_high_watermark(state, wakeups);
            match step {
                IsrStep::Propose(proposal) => propose(proposal.isr, proposal.next_leader),
                IsrStep::Settled if partition.successors.is_empty() => IsrStep::Settled,
                IsrStep::Wait | IsrStep::Settled => IsrStep::Wait,
            }
        })
    }

    pub(crate) fn complete_proposal(
        self: &Arc<Self>,
        partition_epoch: i32,
        outcome: ProposalOutcome,
    ) {
        self.change_state(move |_, state, _| {
            let followers = state.followers_mut();
            match (followers.filter(|it| it.partition_epoch() == partition_epoch), outcome) {
                (Some(followers), ProposalOutcome::Accepted) => followers.on_proposal_accepted(),
                (Some(followers), ProposalOutcome::Ineligible) => followers.on_member_ineligible(),
                _ => {}
            }
        });
    }

    /// Proposes an ISR without the members that have lagged since before `cutoff`. Returns those.
    pub(crate) fn shrink_isr(&self, cutoff: Instant, now: Instant) -> Vec<BrokerId> {
        self.with_state(|state, _| {
            let end_offset = state.log().map(|log| log.end_offset());
            let leader = state.followers_mut().zip(end_offset);
            leader.map_or(Vec::new(), |(followers, end)| followers.shrink_isr(end, cutoff, now))
        })
    }

    /// Proposes to hand the partition to another member if the disk is full (decision D8), and returns
    /// whether it did. The others must have every record, and be enough to commit on their own.
    /// Internal topics stay as long as they may use the reserve, and a log that could not be created
    /// counts as full. This also ends the pause after an earlier resignation.
    pub(crate) fn resign_if_disk_full(&self, now: Instant) -> bool {
        let config = self.config();
        self.with_state(|state, _| {
            state.resigned_for_space_at.take_if(|at| *at + RESIGNATION_PAUSE <= now);
            let in_sync = state.role().isr().len();
            let is_due = state.followers().is_some()
                && match state.log() {
                    Some(log) => {
                        in_sync > state.role().min_isr_for_handover(&config)
                            && log.end_offset() == state.high_watermark()
                            && log.is_disk_full()
                            && !(is_internal_topic(&self.topic) && log.has_room_for_journal())
                    }
                    // Nobody can join the ISR of such a leader, so any other member is better.
                    None => matches!(state.slot, LogSlot::Wanted { .. }) && in_sync > 1,
                };
            let has_proposed = is_due
                && state
                    .followers_mut()
                    .is_some_and(|it| it.propose_resignation(self.broker_id, now));
            if has_proposed {
                state.resigned_for_space_at = Some(now);
            }
            has_proposed
        })
    }

    /// Any proposal tells the controller that an unclean leader serves, and may complete a reassignment.
    pub(crate) fn report_recovery(&self, now: Instant) -> bool {
        self.with_state(|state, _| {
            state.role().partition.is_recovering
                && state.followers_mut().is_some_and(|it| it.propose_unchanged(now))
        })
    }

    pub(crate) fn reset_lag_timers(&self, now: Instant) {
        self.with_state(|state, _| state.followers_mut().map(|it| it.reset_lag_timers(now)));
    }
}

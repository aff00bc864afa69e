//! When a leader may acknowledge `acks=1` by itself, and how it hands over (D59).
//!
//! A leader that may be replaced at any moment treats `acks=1` like `acks=all`. That alone loses nothing.
//! A handover also holds writes back, so that none is appended, refused and then written again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::Notify;

use super::Partition;
use super::followers::Followers;
use super::state::PartitionState;
use super::waiters::{PendingWakeups, WaitCondition, WaiterRegistration};
use ottla_base::common::{BrokerId, Offset};
use ottla_base::env::Instant;
use ottla_base::reached;

/// How long writes wait for a successor to catch up.
pub const CATCH_UP_MAX: Duration = Duration::from_secs(1);
/// After this, any successor will do.
const FIRST_SUCCESSOR_WAIT: Duration = Duration::from_millis(200);
/// How long writes go on after a handover that has failed.
const RETRY_DELAY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Handover {
    /// It begins anew with each partition epoch.
    pub phase: HandoverPhase,
    next_attempt: Instant,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum HandoverPhase {
    /// The controller has named no successor, or the last attempt is too recent.
    #[default]
    Idle,
    /// A successor needs the records below `end_offset`.
    CatchingUp {
        since: Instant,
        end_offset: Offset,
    },
    /// The controller may elect the successor at any time until the partition epoch has ended.
    Proposed {
        since: Instant,
    },
    Declined,
}

impl HandoverPhase {
    /// Since when writes are held back.
    fn paused_at(self) -> Option<Instant> {
        match self {
            Self::CatchingUp { since, .. } | Self::Proposed { since } => Some(since),
            Self::Idle | Self::Declined => None,
        }
    }
}

fn paused_at(state: &PartitionState) -> Option<Instant> {
    state.followers()?.handover.phase.paused_at()
}

/// The successor of an elected replica that serves nobody, and so has nothing to wait for.
pub(super) fn immediate_successor(state: &PartitionState) -> Option<BrokerId> {
    let is_serving = state.followers().is_some() && state.log().is_some();
    let is_asked = state.role.is_elected && !state.slot.is_final();
    state.role.partition.successors.first().copied().filter(|_| is_asked && !is_serving)
}

impl Partition {
    /// Takes the next step of a handover. Call it after each change of the role too.
    pub(super) fn advance_handover(
        &self,
        state: &mut PartitionState,
        wakeups: &mut PendingWakeups,
    ) {
        if !state.role.partition.successors.is_empty()
            && let Some(end_offset) = state.log().map(|log| log.end_offset())
        {
            let registration = state.role.partition.clone();
            if let Some(followers) = state.followers_mut() {
                self.step_handover(followers, &registration.successors, end_offset);
            }
        }
        let is_handing_over = paused_at(state).is_some();
        if self.is_handing_over.swap(is_handing_over, Ordering::Relaxed) && !is_handing_over {
            state.waiters.wake_all(wakeups);
        }
    }

    fn step_handover(&self, followers: &mut Followers, successors: &[BrokerId], log_end: Offset) {
        let now = self.disks.clock.now();
        // A stop cannot be tried later.
        let is_stopping = self.disks.is_broker_stopping.load(Ordering::Relaxed);
        let handover = &mut followers.handover;
        if handover.phase == HandoverPhase::Idle && (is_stopping || handover.next_attempt <= now) {
            handover.phase = HandoverPhase::CatchingUp { since: now, end_offset: log_end };
        }
        let HandoverPhase::CatchingUp { since, end_offset } = handover.phase else { return };
        let count = if now < since + FIRST_SUCCESSOR_WAIT { 1 } else { successors.len() };
        let has_caught_up =
            |id: &&BrokerId| followers.get(**id).is_some_and(|it| it.end_offset >= end_offset);
        if let Some(successor) = successors[..count].iter().find(has_caught_up) {
            reached!("handover");
            followers.propose_leader(*successor, now);
            followers.handover.phase = HandoverPhase::Proposed { since };
        } else if now >= since + CATCH_UP_MAX && !is_stopping {
            tracing::info!(partition = %self.name(), ?successors, "no successor has caught up, so this broker leads on for now");
            followers.propose_leader(self.broker_id, now);
            followers.handover =
                Handover { phase: HandoverPhase::Declined, next_attempt: now + RETRY_DELAY };
        }
    }

    /// Whether a client's write should first [`Self::wait_for_handover`]. This does not take the lock.
    #[inline]
    pub(crate) fn is_handing_over(&self) -> bool {
        self.is_handing_over.load(Ordering::Relaxed)
    }

    /// Completes when another broker leads, or when writes go on here.
    pub(crate) async fn wait_for_handover(self: &Arc<Self>) {
        if !self.is_handing_over() || !self.is_responsive() {
            return;
        }
        let notify = Arc::new(Notify::new());
        let waiting = self.with_state(|state, _| {
            let never = WaitCondition::HighWatermark { above: Offset::MAX };
            let deadline = paused_at(state)? + CATCH_UP_MAX;
            Some((deadline, WaiterRegistration::new(self, state, never, notify.clone())))
        });
        if let Some((deadline, _registration)) = waiting {
            self.disks.clock.timeout_at(deadline, notify.notified()).await;
        }
    }

    /// Whether another replica may be about to lead without the record at `offset`.
    #[inline]
    pub(super) fn is_unconfirmed(&self, state: &PartitionState, offset: Offset) -> bool {
        let Some(followers) = state.followers() else { return false };
        if !self.is_handing_over() && self.disks.are_leaderships_certain() {
            return false;
        }
        // Eligible replicas fetch nothing, so then only the controller can confirm.
        let partition = &state.role.partition;
        let has_no_witness = partition.isr.len() == 1 && !partition.elr.is_empty();
        has_no_witness || followers.replicated_offset() <= offset
    }

    /// The leader's log end, if a member of the ISR lacks records below it.
    pub(crate) fn unreplicated_end(&self) -> Option<Offset> {
        self.with_state(|state, _| {
            let end_offset = state.log()?.end_offset();
            (state.followers()?.replicated_offset() < end_offset).then_some(end_offset)
        })
    }

    /// Whether this replica leads, and a member of the ISR lacks records below `offset`.
    pub(crate) fn awaits_followers(&self, offset: Offset) -> bool {
        self.with_state(|state, _| {
            state.followers().is_some_and(|it| it.replicated_offset() < offset)
        })
    }
}

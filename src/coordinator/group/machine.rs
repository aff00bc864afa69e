//! The [`Machine`] implementation for one partition of `__consumer_offsets`, with its inputs, soft
//! state and effects.

use std::sync::atomic::AtomicI64;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;

use super::classic::{ClassicGroup, ClassicGroups};
use super::decider::GroupDecider;
use super::events::{RebalanceReason, RebalanceStart};
use super::membership::GroupWatches;
use super::record::GroupRecord;
use super::state::{GroupMachine, StoredGroup};
use super::timers::{GroupTimer, GroupTimers, TimerFired};
use super::types::GroupId;
use ottla_base::env::{Headroom, Instant};
use ottla_base::machine::{Context, Decision, Machine, Position, ReplayEntry};
use ottla_config::{GroupKeys, GroupType};
use ottla_metadata::Image;
use ottla_security::ClientIdentity;

/// The maximum number of expired timers handled in one round; the next round follows immediately.
const EXPIRED_TIMERS_MAX: usize = 256;

/// How long a topic keeps its records, in milliseconds, if it exists.
pub type RecordRetention = Box<dyn Fn(&str) -> Option<i64> + Send + Sync>;

/// The inputs of a decision other than the machine's own state. They are updated concurrently.
pub struct GroupInputs {
    pub config: Arc<ArcSwap<GroupKeys>>,
    pub image: ArcSwap<Image>,
    /// The end offset of the latest image that created a topic or changed the ACLs.
    pub regex_refresh_offset: AtomicI64,
    /// Present if nobody has set `offsets.retention.minutes`.
    pub record_retention: OnceLock<RecordRetention>,
    pub headroom: Headroom,
}

impl GroupInputs {
    pub fn new(config: Arc<ArcSwap<GroupKeys>>, headroom: Headroom) -> Self {
        let image = ArcSwap::default();
        let regex_refresh_offset = AtomicI64::new(0);
        Self { config, image, regex_refresh_offset, record_retention: OnceLock::new(), headroom }
    }
}

/// A side effect of a decision, delivered after the commit: telemetry or background work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupEffect {
    RebalanceStarted(RebalanceStart),
    /// A classic group has lost a member during a rebalance that something else had started.
    MemberLost(RebalanceStart),
    RebalanceCompleted,
    /// A group's epoch was bumped. As in Kafka, bumps for removed members are not counted.
    EpochBumped(GroupType),
    OffsetsCommitted {
        count: usize,
    },
    OffsetsDeleted {
        count: usize,
    },
    OffsetsExpired {
        count: usize,
    },
    /// The share coordinator must initialize or delete what this share group has marked for it.
    SyncShareState(GroupId),
    /// The coordinator must resolve these regular expressions and submit the result to the group.
    ResolveRegexes {
        group_id: GroupId,
        regexes: Vec<Arc<str>>,
        /// Only topics that this member may describe match.
        client: ClientIdentity,
    },
}

/// The state that a failover loses: rebalances in progress, parked requests and all timers.
#[derive(Debug, Default)]
pub struct GroupSoftState {
    pub(super) classic_groups: ClassicGroups,
    pub(super) timers: GroupTimers,
    pub(super) watches: GroupWatches,
    /// The group at which the current expiry scan resumes.
    pub(super) expiry_cursor: Option<GroupId>,
}

pub type GroupContext<'a> = Context<'a, GroupInputs>;

impl Machine for GroupMachine {
    type Inputs = GroupInputs;
    type Timer = TimerFired;
    type Record = GroupRecord;
    type Effect = GroupEffect;
    type SoftState = GroupSoftState;

    /// Rebuilds the soft state. Every stored member gets a full session timeout to reach the new
    /// coordinator.
    fn on_elected(&self, cx: &GroupContext<'_>) -> (GroupSoftState, Decision<Self>) {
        let mut soft = GroupSoftState::default();
        let mut decider = GroupDecider::new(self, &mut soft.timers, &mut soft.watches, cx);
        decider.arm_expiry_timer();
        decider.resume_share_syncs();
        for (id, stored) in self.groups_from(GroupId::default()) {
            let metadata = match stored {
                StoredGroup::Classic(metadata) => metadata,
                StoredGroup::Modern(group) => {
                    group.arm_timers(&mut decider, id);
                    continue;
                }
            };
            if metadata.members.is_empty() {
                continue;
            }
            let mut group = Box::new(ClassicGroup::from_metadata(id.clone(), metadata));
            decider.renew_all_sessions(&group);
            if group.members.len() > decider.classic_size_max() {
                // `group.max.size` was lowered. The members that rejoin first stay.
                decider.prepare_rebalance(&mut group, RebalanceReason::GroupTooLarge.into());
            }
            soft.classic_groups.insert(id.clone(), group);
        }
        if decider.image.is_read_only() {
            decider.rewind_offsets();
        }
        let decision = decider.decision;
        (soft, decision)
    }

    fn on_timer(
        &self,
        soft: &mut GroupSoftState,
        fired: TimerFired,
        cx: &GroupContext<'_>,
    ) -> Decision<Self> {
        let mut decider = GroupDecider::new(self, &mut soft.timers, &mut soft.watches, cx);
        let groups = &mut soft.classic_groups;
        if decider.timers.fire(&fired.timer, fired.deadline) {
            match fired.timer {
                GroupTimer::OffsetExpiry => decider.expire_offsets(groups, &mut soft.expiry_cursor),
                GroupTimer::OffsetRewind => decider.rewind_offsets(),
                timer => decider.handle_group_timer(groups, timer),
            }
        }
        decider.decision
    }

    fn replay(&mut self, entry: ReplayEntry<&GroupRecord>, position: Position) {
        self.apply(entry, position);
    }

    fn expired_timers(&self, soft: &mut GroupSoftState, cx: &GroupContext<'_>) -> Vec<TimerFired> {
        let expired = soft.timers.expired(cx.now, EXPIRED_TIMERS_MAX).into_iter();
        expired.map(|(timer, deadline)| TimerFired { timer, deadline }).collect()
    }

    fn next_deadline(&self, soft: &GroupSoftState) -> Option<Instant> {
        soft.timers.next_deadline()
    }
}

//! Decides when the cluster moves replicas by itself. Nothing of this is replicated: a new active
//! controller counts all times anew, and takes the moves under way for an operator's.
//!
//! A plan is carried out to its end, a few moves at a time, unless a broker or a setting changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::capacities::Capacities;
use super::plan::{PlanBroker, PlanPartition, PlanScope, PlanSpace, plan_replicas};
use super::requests::{AlterMovesParams, DiskReports, LogSize, Move};
use crate::partition_change::target_of;
use crate::placement::is_active;
use ottla_base::common::{BrokerId, IntoBTree, TopicId, millis};
use ottla_base::env::Instant;
use ottla_config::ReplicationKeys;
use ottla_metadata::{BrokerRegistration, Image, PartitionRegistration};

const MOVES_PER_STEP_MAX: usize = 1_000;
/// Beyond twice the time that the throttle needs for them.
const MOVE_PATIENCE: Duration = Duration::from_secs(600);
/// For this long, a broker's report may be from before the end of a copy.
const REPORT_AGE_MAX: Duration = Duration::from_secs(10);
/// A smaller move does not change how full a disk is.
const NOTABLE_MOVE_BYTES: u64 = 1 << 20;
const PLAN_INTERVAL_MAX: Duration = Duration::from_secs(60);

type PartitionKey = (TopicId, i32);

pub struct BalancerInput<'a> {
    pub image: &'a Image,
    pub reports: &'a DiskReports,
    pub keys: &'a ReplicationKeys,
    /// The default of `min.insync.replicas`.
    pub min_isr: usize,
    pub now: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, thiserror::Error)]
pub enum BalancerStatus {
    #[default]
    #[error("the balancer has nothing to move")]
    Idle,
    #[error("the balancer moves replicas")]
    Moving,
    #[error("the balancer waits for ottla.balancer.delay.ms after a change")]
    Settling,
    #[error("the balancer waits for other reassignments")]
    Yielding,
    #[error("the balancer waits for broker {0}, which is down or in maintenance")]
    Awaiting(BrokerId),
    #[error("the balancer waits for the failed directory of broker {0}")]
    AwaitingDirectory(BrokerId),
    #[error("the balancer gives broker {0} nothing, because its disks are too full")]
    NoRoom(BrokerId),
    #[error(
        "the balancer does nothing while {down} of {all} brokers are down; start or retire them"
    )]
    Halted { down: usize, all: usize },
    #[error(
        "the balancer cannot empty broker {0}: a partition has no leader, or no other broker with room"
    )]
    Stranded(BrokerId),
    #[error(
        "the balancer cannot replace the replicas in the failed directory of broker {0}: a partition has no leader, or no other broker with room"
    )]
    StrandedDirectory(BrokerId),
    #[error(
        "the balancer cannot fill broker {0}, because stray logs take its room; delete its `*-stray` folders if their records are not needed"
    )]
    Strays(BrokerId),
    #[error("the balancer sees no move end; check `reassign-partitions --list` and the throttle")]
    Stuck,
    #[error("the balancer only replaces dead brokers, because some brokers lack broker.rack")]
    MixedRacks,
}

impl BalancerStatus {
    pub fn needs_operator(self) -> bool {
        matches!(
            self,
            Self::Halted { .. }
                | Self::Stranded(_)
                | Self::StrandedDirectory(_)
                | Self::Strays(_)
                | Self::Stuck
                | Self::MixedRacks
        )
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BrokerState {
    Open,
    Cordoned,
    /// It is expected back.
    Away,
    /// It is dead or retired.
    Leaving,
}

struct PlannedMove {
    key: PartitionKey,
    from: Vec<BrokerId>,
    to: Vec<BrokerId>,
    size: LogSize,
    scope: PlanScope,
}

impl PlannedMove {
    fn new_brokers(&self) -> impl Iterator<Item = BrokerId> {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }
}

/// Since when each of some brokers has had a trouble.
#[derive(Default)]
struct Outages(BTreeMap<BrokerId, Instant>);

impl Outages {
    fn update(&mut self, ids: impl Iterator<Item = BrokerId>, now: Instant) {
        self.0 = ids.map(|id| (id, self.0.get(&id).copied().unwrap_or(now))).into_btree_map();
    }

    fn is_final(&self, id: BrokerId, input: &BalancerInput<'_>) -> bool {
        let timeout = millis(input.keys.balancer_dead_broker_timeout_ms);
        self.0.get(&id).is_some_and(|since| input.now - *since >= timeout)
    }
}

#[derive(Default)]
pub struct Balancer {
    /// The brokers that are down and not retired.
    down_brokers: Outages,
    /// The running brokers that have replicas in a failed directory.
    failed_dirs: Outages,
    states: BTreeMap<BrokerId, BrokerState>,
    /// Those that new partitions should avoid.
    dead_brokers: BTreeSet<BrokerId>,
    /// The brokers whose failed directories are no longer expected back.
    lost_dirs: BTreeSet<BrokerId>,
    /// The last plan has no move, and would have one to this broker if its strays were deleted.
    blocked_by_strays: Option<BrokerId>,
    keys: Option<ReplicationKeys>,
    calm_since: Instant,
    next_plan: Instant,
    /// How many brokers had reported their disks at the last plan.
    report_count: usize,
    queue: Vec<PlannedMove>,
    /// The moves that this balancer has started.
    own_moves: BTreeMap<PartitionKey, PlannedMove>,
    /// Those that the reports may not show yet, each with the time of its end.
    ended_moves: Vec<(Instant, PlannedMove)>,
    /// When one of them last began or ended.
    last_progress: Instant,
    pub status: BalancerStatus,
}

/// Only a replica that has to go is moved while another one is missing.
fn may_move(partition: &PartitionRegistration, scope: PlanScope) -> bool {
    scope == PlanScope::Necessary
        || (partition.isr.len() == partition.replicas.len() && !partition.is_reassigning())
}

impl BalancerInput<'_> {
    fn partition(&self, key: PartitionKey) -> Option<&PartitionRegistration> {
        Some(self.image.topics().by_id(key.0)?.partition(key.1)?)
    }

    /// Returns `None` without a leader that has reported.
    fn size(&self, key: PartitionKey, partition: &PartitionRegistration) -> Option<LogSize> {
        let report = self.reports.get(&partition.leader?)?;
        let other = LogSize { size_bytes: report.other_log_bytes, evictable_bytes: 0 };
        Some(report.log_sizes.get(&key).copied().unwrap_or(other))
    }

    fn is_full(&self, id: BrokerId) -> bool {
        self.reports.get(&id).is_some_and(|it| it.space.replica_bytes_max == 0)
    }

    fn is_in_failed_dir(&self, partition: &PartitionRegistration, id: BrokerId) -> bool {
        let broker = self.image.broker(id).filter(|it| it.is_active());
        broker.is_some_and(|it| !partition.is_in_online_directory(id, &it.log_dirs))
    }

    fn active_brokers(&self) -> impl Iterator<Item = &BrokerRegistration> {
        self.image.brokers().filter(|it| it.is_active()).map(|it| &**it)
    }

    /// The brokers without a rack would count as one, and get a replica of every partition.
    fn has_mixed_racks(&self) -> bool {
        self.active_brokers().map(|it| it.rack.is_some()).into_btree_set().len() > 1
    }
}

impl Balancer {
    /// The moves that are planned or under way.
    pub fn move_count(&self) -> usize {
        self.queue.len() + self.own_moves.len()
    }

    /// Whether a step would change anything although the balancer is off.
    pub fn has_effects(&self) -> bool {
        self.move_count() > 0 || !self.dead_brokers.is_empty()
    }

    /// Returns the moves to start or cancel now. Call it about once a second. It may take as long as a plan.
    pub fn step(&mut self, input: &BalancerInput<'_>) -> AlterMovesParams {
        self.note_ended_moves(input);
        let used = self.survey_brokers(input);
        // One without replicas may have been replaced under an earlier controller.
        let is_dead =
            |id: &BrokerId| self.states.get(id).is_none_or(|it| *it == BrokerState::Leaving);
        let down = self.down_brokers.0.keys().copied();
        self.dead_brokers = down.filter(|id| input.keys.balancer_enable && is_dead(id)).collect();
        let moves = self.next_moves(input, &used);
        AlterMovesParams { moves, dead_brokers: self.dead_brokers.clone() }
    }

    /// `used` has the brokers with replicas.
    fn next_moves(&mut self, input: &BalancerInput<'_>, used: &BTreeSet<BrokerId>) -> Vec<Move> {
        let cancellations = Vec::from_iter(
            self.own_moves.values().filter_map(|it| self.cancel_if_harmful(input, it)),
        );
        if !cancellations.is_empty() || self.keys.as_ref() != Some(input.keys) {
            self.keys = Some(input.keys.clone());
            self.drop_plan(input.now);
        }
        if !cancellations.is_empty() || !input.keys.balancer_enable {
            return cancellations;
        }
        let down = self.down_brokers.0.keys().filter(|id| used.contains(id)).count();
        let all = down + input.active_brokers().count();
        // A rack that is cut off returns, and its replicas might fill the others' disks.
        if down > 1 && 3 * down >= all {
            self.status = BalancerStatus::Halted { down, all };
            return Vec::new();
        }
        let find = |state| used.iter().copied().find(|id| self.states.get(id) == Some(&state));
        let duty = find(BrokerState::Leaving).map(BalancerStatus::Stranded);
        let duty = duty.or(self.lost_dirs.first().copied().map(BalancerStatus::StrandedDirectory));
        let obstacle = self.find_obstacle(input, find(BrokerState::Away));
        if obstacle.is_some() {
            self.calm_since = input.now;
            self.queue.retain(|it| it.scope == PlanScope::Necessary);
        }
        let is_calm = self.calm_since + millis(input.keys.balancer_delay_ms) <= input.now
            && self.ended_moves.iter().all(|(_, it)| it.size.kept_bytes() < NOTABLE_MOVE_BYTES);
        let mut capacities = self.capacities(input);
        if self.queue.is_empty()
            && (self.next_plan <= input.now || input.reports.len() > self.report_count)
        {
            self.blocked_by_strays = None;
            if duty.is_some() {
                self.plan(input, &capacities, PlanScope::Necessary);
            }
            if is_calm && self.move_count() == 0 {
                self.plan(input, &capacities, PlanScope::Even);
            }
        }
        let moves = self.take_moves(input, &mut capacities);
        let wait = obstacle.or((!is_calm).then_some(BalancerStatus::Settling));
        self.status = self.find_status(input, duty, wait);
        moves
    }

    /// `duty` is the status if necessary moves are left, and `wait` what holds up the others.
    fn find_status(
        &self,
        input: &BalancerInput<'_>,
        duty: Option<BalancerStatus>,
        wait: Option<BalancerStatus>,
    ) -> BalancerStatus {
        if self.is_stuck(input) {
            return BalancerStatus::Stuck;
        }
        if self.move_count() > 0 {
            return BalancerStatus::Moving;
        }
        let mut open = self.states.iter().filter(|(_, state)| **state == BrokerState::Open);
        let full = open.find(|(id, _)| input.is_full(**id));
        wait.filter(|it| *it == BalancerStatus::Yielding)
            .or(self.blocked_by_strays.map(BalancerStatus::Strays))
            .or(duty)
            .or(wait)
            .or(full.map(|(id, _)| BalancerStatus::NoRoom(*id)))
            .unwrap_or(BalancerStatus::Idle)
    }

    fn note_ended_moves(&mut self, input: &BalancerInput<'_>) {
        self.ended_moves.retain(|(time, _)| input.now < *time + REPORT_AGE_MAX);
        if self.own_moves.is_empty() {
            self.last_progress = input.now;
        }
        for (key, own) in std::mem::take(&mut self.own_moves) {
            if input.partition(key).is_some_and(|it| it.is_reassigning() && target_of(it) == own.to)
            {
                self.own_moves.insert(key, own);
            } else {
                self.ended_moves.push((input.now, own));
                self.last_progress = input.now;
            }
        }
    }

    fn cancel_if_harmful(&self, input: &BalancerInput<'_>, own: &PlannedMove) -> Option<Move> {
        let partition = input.partition(own.key)?;
        let is_new = |id: &BrokerId| partition.adding_replicas.contains(id);
        let is_obstacle = |id: &BrokerId| {
            if is_new(id) {
                input.is_full(*id) || self.states.get(id) == Some(&BrokerState::Leaving)
            } else {
                // The move would end by dropping a copy that is needed now.
                own.scope == PlanScope::Even
                    && (!is_active(input.image, *id) || input.is_in_failed_dir(partition, *id))
            }
        };
        let mut absent = own.to.iter().filter(|id| !partition.isr.contains(id));
        // The throttle ends with the balancer.
        let is_harmful = !input.keys.balancer_enable || absent.any(is_obstacle);
        // Only an old replica that leads is sure to have all records.
        let can_revert = partition.leader.is_some_and(|id| !is_new(&id));
        let ((topic_id, index), partition_epoch) = (own.key, partition.partition_epoch);
        (is_harmful && can_revert).then_some(Move {
            topic_id,
            index,
            partition_epoch,
            replicas: None,
        })
    }

    /// What keeps the balancer from all moves but the necessary ones.
    fn find_obstacle(
        &self,
        input: &BalancerInput<'_>,
        away: Option<BrokerId>,
    ) -> Option<BalancerStatus> {
        let ongoing = input.image.topics().partitions().filter(|it| it.2.is_reassigning());
        if ongoing.count() > self.own_moves.len() {
            Some(BalancerStatus::Yielding)
        } else if input.has_mixed_racks() {
            Some(BalancerStatus::MixedRacks)
        } else {
            let failed = self.failed_dirs.0.keys().find(|id| !self.lost_dirs.contains(id));
            away.map(BalancerStatus::Awaiting)
                .or(failed.copied().map(BalancerStatus::AwaitingDirectory))
        }
    }

    fn is_stuck(&self, input: &BalancerInput<'_>) -> bool {
        let sizes =
            self.own_moves.keys().filter_map(|key| input.size(*key, input.partition(*key)?));
        let seconds = sizes.map(|it| it.size_bytes).fold(0, u64::saturating_add)
            / input.keys.balancer_throttled_rate.unsigned_abs();
        (input.now - self.last_progress).saturating_sub(MOVE_PATIENCE).as_secs() / 2 > seconds
    }

    /// An operator's moves take room, but a slow one must not keep a dead broker from being replaced.
    fn capacities(&self, input: &BalancerInput<'_>) -> Capacities {
        let rate = input.keys.balancer_throttled_rate.unsigned_abs();
        let mut capacities = Capacities::new(input.reports, rate);
        for (_, ended) in &self.ended_moves {
            ended.new_brokers().for_each(|id| capacities.take_room(id, ended.size));
        }
        for (topic, index, partition) in input.image.topics().partitions() {
            let is_copying =
                |id: &BrokerId| is_active(input.image, *id) && !partition.isr.contains(id);
            for id in partition.adding_replicas.iter().copied().filter(is_copying) {
                let size = input.size((topic.id, index), partition).unwrap_or_default();
                capacities.take_room(id, size);
                if let Some(leader) =
                    partition.leader.filter(|_| self.own_moves.contains_key(&(topic.id, index)))
                {
                    capacities.count_copy(leader, id, size);
                }
            }
        }
        capacities
    }

    /// Drops the plan if any broker has changed. Returns those that have replicas.
    fn survey_brokers(&mut self, input: &BalancerInput<'_>) -> BTreeSet<BrokerId> {
        let BalancerInput { image, now, .. } = *input;
        let (marks, mut used, mut failed) = (image.node_marks(), BTreeSet::new(), BTreeSet::new());
        for (.., partition) in image.topics().partitions() {
            used.extend(&partition.replicas);
            let absent = partition.replicas.iter().filter(|id| !partition.isr.contains(id));
            failed.extend(absent.filter(|id| input.is_in_failed_dir(partition, **id)));
        }
        self.failed_dirs.update(failed.iter().copied(), now);
        let known = image.brokers().map(|it| it.id).chain(used.iter().copied());
        self.down_brokers
            .update(known.filter(|id| !is_active(image, *id) && !marks.is_retired(*id)), now);
        let state_of = |id| match self.down_brokers.0.get(&id) {
            _ if marks.is_retired(id) => BrokerState::Leaving,
            _ if marks.is_in_maintenance(id) => BrokerState::Away,
            Some(_) if self.down_brokers.is_final(id, input) => BrokerState::Leaving,
            Some(_) => BrokerState::Away,
            None if image.broker(id).is_some_and(|it| it.is_cordoned()) => BrokerState::Cordoned,
            None => BrokerState::Open,
        };
        let ids = input.active_brokers().map(|it| it.id).chain(used.iter().copied());
        let states = ids.map(|id| (id, state_of(id))).into_btree_map();
        failed.retain(|id| self.failed_dirs.is_final(*id, input) && !marks.is_in_maintenance(*id));
        if states != self.states || failed != self.lost_dirs {
            self.states = states;
            self.lost_dirs = failed;
            self.calm_since = now;
            self.drop_plan(now);
        }
        used
    }

    fn drop_plan(&mut self, now: Instant) {
        self.queue.clear();
        self.blocked_by_strays = None;
        self.next_plan = now;
    }

    fn plan(&mut self, input: &BalancerInput<'_>, capacities: &Capacities, scope: PlanScope) {
        self.queue = self.find_moves(input, |id| capacities.space(id), scope);
        self.report_count = input.reports.len();
        self.next_plan = input.now + millis(input.keys.balancer_delay_ms).min(PLAN_INTERVAL_MAX);
        let stray_bytes = |id| input.reports.get(&id).map_or(0, |it| it.stray_bytes);
        if self.move_count() > 0 || self.states.keys().all(|id| stray_bytes(*id) == 0) {
            return;
        }
        let without_strays = |id| capacities.space(id).enlarged(stray_bytes(id));
        let moves = self.find_moves(input, without_strays, scope);
        let blocked =
            moves.iter().flat_map(PlannedMove::new_brokers).find(|id| stray_bytes(*id) > 0);
        self.blocked_by_strays = self.blocked_by_strays.or(blocked);
    }

    fn find_moves(
        &self,
        input: &BalancerInput<'_>,
        space_of: impl Fn(BrokerId) -> PlanSpace,
        scope: PlanScope,
    ) -> Vec<PlannedMove> {
        let BalancerInput { image, keys, .. } = *input;
        let has_racks = !input.has_mixed_racks();
        let staying = self.states.iter().filter(|(_, state)| **state != BrokerState::Leaving);
        let brokers = Vec::from_iter(staying.map(|(&id, state)| PlanBroker {
            id,
            rack: image.broker(id).and_then(|it| it.rack.as_deref()).filter(|_| has_racks),
            space: (*state == BrokerState::Open).then(|| space_of(id)),
        }));
        let excluded =
            BTreeSet::from_iter(keys.balancer_excluded_topics.iter().map(String::as_str));
        let partitions =
            Vec::from_iter(image.topics().partitions().map(|(topic, index, partition)| {
                let (replicas, size) =
                    (target_of(partition), input.size((topic.id, index), partition));
                // With fewer replicas than its minimum, a partition commits nothing while it moves.
                let is_excluded = scope == PlanScope::Even
                    && (excluded.contains(&*topic.name)
                        || replicas.len() < image.min_isr(&topic.name, partition, input.min_isr));
                let lost = replicas.iter().copied().filter(|id| self.lost_dirs.contains(id));
                PlanPartition {
                    topic: &topic.name,
                    factor: replicas.len(),
                    offline: lost.filter(|id| input.is_in_failed_dir(partition, *id)).collect(),
                    replicas,
                    size_bytes: size.unwrap_or_default().kept_bytes(),
                    is_pinned: size.is_none() || is_excluded || !may_move(partition, scope),
                }
            }));
        let planned = plan_replicas(&brokers, &partitions, scope);
        let moves = image.topics().partitions().zip(partitions).zip(planned);
        let moves = moves.filter(|((_, old), to)| old.replicas != *to);
        let moves = moves.map(|(((topic, index, partition), old), to)| PlannedMove {
            key: (topic.id, index),
            from: old.replicas,
            to,
            size: input.size((topic.id, index), partition).unwrap_or_default(),
            scope,
        });
        moves.collect()
    }

    /// A move that no longer fits is left to the next plan.
    fn take_moves(&mut self, input: &BalancerInput<'_>, capacities: &mut Capacities) -> Vec<Move> {
        let mut moves = Vec::new();
        for next in std::mem::take(&mut self.queue) {
            let is_current = |it: &&PartitionRegistration| {
                may_move(it, next.scope) && target_of(it) == next.from
            };
            let Some(partition) = input.partition(next.key).filter(is_current) else { continue };
            let Some((leader, size)) = partition.leader.zip(input.size(next.key, partition)) else {
                continue;
            };
            let new = || next.to.iter().copied().filter(|id| !partition.replicas.contains(id));
            let is_busy = |id| capacities.is_busy(id, size);
            if moves.len() >= MOVES_PER_STEP_MAX || new().any(|id| is_busy(id) || is_busy(leader)) {
                self.queue.push(next);
            } else if new().all(|id| capacities.fits(id, size)) {
                for id in new() {
                    capacities.take_room(id, size);
                    capacities.count_copy(leader, id, size);
                }
                let (topic_id, index) = next.key;
                moves.push(Move {
                    topic_id,
                    index,
                    partition_epoch: partition.partition_epoch,
                    replicas: Some(next.to.clone()),
                });
                self.own_moves.insert(next.key, PlannedMove { size, ..next });
            }
        }
        moves
    }
}

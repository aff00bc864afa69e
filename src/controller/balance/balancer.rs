//! Decides when the cluster moves replicas by itself. Nothing of this is replicated: a new active
//! controller counts all times anew, and takes the moves under way for an operator's.
//!
//! A plan is carried out to its end, a few moves at a time, unless a broker or a setting changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::plan::{PlanBroker, PlanPartition, PlanScope, plan_replicas};
use super::requests::{AlterMovesParams, DiskReports, Move};
use crate::partition_change::target_of;
use crate::placement::is_active;
use ottla_base::common::{BrokerId, IntoBTree, TopicId, millis};
use ottla_base::env::Instant;
use ottla_config::ReplicationKeys;
use ottla_metadata::{BrokerRegistration, Image, PartitionRegistration};

/// How many copies a broker sends and receives at once.
const COPIES_MAX: usize = 8;
const MOVES_PER_STEP_MAX: usize = 1_000;
/// Beyond twice the time that the throttle needs for them.
const MOVE_PATIENCE: Duration = Duration::from_secs(600);
/// For this long, a broker's report may be from before the end of a copy.
const REPORT_AGE_MAX: Duration = Duration::from_secs(10);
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
    #[error("the balancer gives broker {0} nothing, because one of its disks is too full")]
    NoRoom(BrokerId),
    #[error(
        "the balancer does nothing while {down} of {all} brokers are down; start or retire them"
    )]
    Halted { down: usize, all: usize },
    #[error(
        "the balancer cannot empty broker {0}: a partition has no leader, or no other broker with room"
    )]
    Stranded(BrokerId),
    #[error("the balancer sees no move end; check `reassign-partitions --list` and the throttle")]
    Stuck,
    #[error("the balancer only replaces dead brokers, because some brokers lack broker.rack")]
    MixedRacks,
}

impl BalancerStatus {
    pub fn needs_operator(self) -> bool {
        matches!(self, Self::Halted { .. } | Self::Stranded(_) | Self::Stuck | Self::MixedRacks)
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
    size_bytes: u64,
    scope: PlanScope,
}

/// What the moves under way leave of a broker.
#[derive(Clone, Copy, Default)]
struct Capacity {
    room_bytes: u64,
    copy_count: usize,
}

struct Capacities(BTreeMap<BrokerId, Capacity>);

impl Capacities {
    fn of(&self, id: BrokerId) -> Capacity {
        self.0.get(&id).copied().unwrap_or_default()
    }

    fn take_room(&mut self, id: BrokerId, size_bytes: u64) {
        let capacity = self.0.entry(id).or_default();
        capacity.room_bytes = capacity.room_bytes.saturating_sub(size_bytes);
    }

    fn count_copy(&mut self, leader: BrokerId, new: BrokerId) {
        self.0.entry(leader).or_default().copy_count += 1;
        self.0.entry(new).or_default().copy_count += 1;
    }
}

#[derive(Default)]
pub struct Balancer {
    /// The brokers that are down, have replicas, and are not retired.
    down_since: BTreeMap<BrokerId, Instant>,
    states: BTreeMap<BrokerId, BrokerState>,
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
    fn size_bytes(&self, key: PartitionKey, partition: &PartitionRegistration) -> Option<u64> {
        let report = self.reports.get(&partition.leader?)?;
        Some(report.log_bytes.get(&key).copied().unwrap_or(report.other_log_bytes))
    }

    fn is_full(&self, id: BrokerId) -> bool {
        self.reports.get(&id).is_some_and(|it| it.room_bytes == 0)
    }

    fn active_brokers(&self) -> impl Iterator<Item = &BrokerRegistration> {
        self.image.brokers().filter(|it| it.is_active()).map(|it| &**it)
    }

    /// The brokers without a rack would count as one, and get a replica of every partition.
    fn has_mixed_racks(&self) -> bool {
        self.active_brokers().map(|it| it.rack.is_some()).into_btree_set().len() > 1
    }

    fn min_isr_of(&self, topic: &str) -> usize {
        let own = self.image.topic_configs(topic).and_then(|it| it.get("min.insync.replicas"));
        own.and_then(|it| it.trim().parse().ok()).unwrap_or(self.min_isr)
    }
}

impl Balancer {
    /// The moves that are planned or under way.
    pub fn move_count(&self) -> usize {
        self.queue.len() + self.own_moves.len()
    }

    /// Returns the moves to start or cancel now. Call it about once a second. It may take as long as a plan.
    pub fn step(&mut self, input: &BalancerInput<'_>) -> AlterMovesParams {
        self.note_ended_moves(input);
        let used = self.survey_brokers(input);
        let cancellations = Vec::from_iter(
            self.own_moves.values().filter_map(|it| self.cancel_if_harmful(input, it)),
        );
        if !cancellations.is_empty() || self.keys.as_ref() != Some(input.keys) {
            self.keys = Some(input.keys.clone());
            self.drop_plan(input.now);
        }
        if !cancellations.is_empty() || !input.keys.balancer_enable {
            return AlterMovesParams { moves: cancellations };
        }
        let down = self.down_since.len();
        let all = down + input.active_brokers().count();
        // A rack that is cut off returns, and its replicas might fill the others' disks.
        if down > 1 && 3 * down >= all {
            self.status = BalancerStatus::Halted { down, all };
            return AlterMovesParams::default();
        }
        let find = |state| used.iter().copied().find(|id| self.states.get(id) == Some(&state));
        let (leaving, obstacle) =
            (find(BrokerState::Leaving), self.find_obstacle(input, find(BrokerState::Away)));
        if obstacle.is_some() {
            self.calm_since = input.now;
            self.queue.retain(|it| it.scope == PlanScope::Necessary);
        }
        let is_calm = self.calm_since + millis(input.keys.balancer_delay_ms) <= input.now;
        let mut capacities = self.capacities(input);
        if self.queue.is_empty()
            && (self.next_plan <= input.now || input.reports.len() > self.report_count)
        {
            if leaving.is_some() {
                self.plan(input, &capacities, PlanScope::Necessary);
            }
            if is_calm && self.move_count() == 0 {
                self.plan(input, &capacities, PlanScope::Even);
            }
        }
        let moves = self.take_moves(input, &mut capacities);
        let full = self
            .states
            .iter()
            .find(|(id, state)| **state == BrokerState::Open && input.is_full(**id));
        self.status = match (obstacle, leaving) {
            _ if self.is_stuck(input) => BalancerStatus::Stuck,
            _ if self.move_count() > 0 => BalancerStatus::Moving,
            (Some(BalancerStatus::Yielding), _) => BalancerStatus::Yielding,
            (_, Some(id)) => BalancerStatus::Stranded(id),
            (Some(status), None) => status,
            (None, None) if is_calm => {
                full.map_or(BalancerStatus::Idle, |(id, _)| BalancerStatus::NoRoom(*id))
            }
            (None, None) => BalancerStatus::Settling,
        };
        AlterMovesParams { moves }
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
                own.scope == PlanScope::Even && !is_active(input.image, *id)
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
            away.map(BalancerStatus::Awaiting)
        }
    }

    fn is_stuck(&self, input: &BalancerInput<'_>) -> bool {
        let sizes =
            self.own_moves.keys().filter_map(|key| input.size_bytes(*key, input.partition(*key)?));
        let seconds =
            sizes.fold(0, u64::saturating_add) / input.keys.balancer_throttled_rate.unsigned_abs();
        (input.now - self.last_progress).saturating_sub(MOVE_PATIENCE).as_secs() / 2 > seconds
    }

    /// An operator's moves take room, but a slow one must not keep a dead broker from being replaced.
    fn capacities(&self, input: &BalancerInput<'_>) -> Capacities {
        let rooms = input
            .reports
            .iter()
            .map(|(id, it)| (*id, Capacity { room_bytes: it.room_bytes, copy_count: 0 }));
        let mut capacities = Capacities(rooms.into_btree_map());
        for (_, PlannedMove { from, to, size_bytes, .. }) in &self.ended_moves {
            for id in to.iter().filter(|id| !from.contains(id)) {
                capacities.take_room(*id, *size_bytes);
            }
        }
        for (topic, index, partition) in input.image.topics().partitions() {
            let is_copying =
                |id: &BrokerId| is_active(input.image, *id) && !partition.isr.contains(id);
            for id in partition.adding_replicas.iter().copied().filter(is_copying) {
                capacities
                    .take_room(id, input.size_bytes((topic.id, index), partition).unwrap_or(0));
                if let Some(leader) =
                    partition.leader.filter(|_| self.own_moves.contains_key(&(topic.id, index)))
                {
                    capacities.count_copy(leader, id);
                }
            }
        }
        capacities
    }

    /// Drops the plan if any broker has changed. Returns those that have replicas.
    fn survey_brokers(&mut self, input: &BalancerInput<'_>) -> BTreeSet<BrokerId> {
        let BalancerInput { image, keys, now, .. } = *input;
        let (marks, mut used) = (image.node_marks(), BTreeSet::new());
        used.extend(image.topics().partitions().flat_map(|it| it.2.replicas.iter().copied()));
        let down = used.iter().filter(|id| !is_active(image, **id) && !marks.is_retired(**id));
        self.down_since =
            down.map(|id| (*id, self.down_since.get(id).copied().unwrap_or(now))).into_btree_map();
        let state_of = |id| match self.down_since.get(&id) {
            _ if marks.is_retired(id) => BrokerState::Leaving,
            _ if marks.is_in_maintenance(id) => BrokerState::Away,
            Some(since) if now - *since >= millis(keys.balancer_dead_broker_timeout_ms) => {
                BrokerState::Leaving
            }
            Some(_) => BrokerState::Away,
            None if image.broker(id).is_some_and(|it| it.is_cordoned()) => BrokerState::Cordoned,
            None => BrokerState::Open,
        };
        let ids = input.active_brokers().map(|it| it.id).chain(used.iter().copied());
        let states = ids.map(|id| (id, state_of(id))).into_btree_map();
        if states != self.states {
            self.states = states;
            self.calm_since = now;
            self.drop_plan(now);
        }
        used
    }

    fn drop_plan(&mut self, now: Instant) {
        self.queue.clear();
        self.next_plan = now;
    }

    fn plan(&mut self, input: &BalancerInput<'_>, capacities: &Capacities, scope: PlanScope) {
        let BalancerInput { image, keys, now, .. } = *input;
        let has_racks = !input.has_mixed_racks();
        let staying = self.states.iter().filter(|(_, state)| **state != BrokerState::Leaving);
        let brokers = Vec::from_iter(staying.map(|(&id, state)| PlanBroker {
            id,
            rack: image.broker(id).and_then(|it| it.rack.as_deref()).filter(|_| has_racks),
            room_bytes: (*state == BrokerState::Open).then(|| capacities.of(id).room_bytes),
        }));
        let excluded =
            BTreeSet::from_iter(keys.balancer_excluded_topics.iter().map(String::as_str));
        let partitions =
            Vec::from_iter(image.topics().partitions().map(|(topic, index, partition)| {
                let (replicas, size_bytes) =
                    (target_of(partition), input.size_bytes((topic.id, index), partition));
                // With fewer replicas than its minimum, a partition commits nothing while it moves.
                let is_excluded = scope == PlanScope::Even
                    && (excluded.contains(&*topic.name)
                        || replicas.len() < input.min_isr_of(&topic.name));
                PlanPartition {
                    topic: &topic.name,
                    factor: replicas.len(),
                    replicas,
                    size_bytes: size_bytes.unwrap_or(0),
                    is_pinned: size_bytes.is_none() || is_excluded || !may_move(partition, scope),
                }
            }));
        let planned = plan_replicas(&brokers, &partitions, scope);
        let moves = image.topics().partitions().zip(partitions).zip(planned);
        let moves = moves.map(|(((topic, index, _), old), to)| PlannedMove {
            key: (topic.id, index),
            from: old.replicas,
            to,
            size_bytes: old.size_bytes,
            scope,
        });
        self.queue = moves.filter(|it| it.from != it.to).collect();
        self.report_count = input.reports.len();
        self.next_plan = now + millis(keys.balancer_delay_ms).min(PLAN_INTERVAL_MAX);
    }

    /// A move that no longer fits is left to the next plan.
    fn take_moves(&mut self, input: &BalancerInput<'_>, capacities: &mut Capacities) -> Vec<Move> {
        let mut moves = Vec::new();
        for next in std::mem::take(&mut self.queue) {
            let is_current = |it: &&PartitionRegistration| {
                may_move(it, next.scope) && target_of(it) == next.from
            };
            let Some(partition) = input.partition(next.key).filter(is_current) else { continue };
            let Some((leader, size_bytes)) =
                partition.leader.zip(input.size_bytes(next.key, partition))
            else {
                continue;
            };
            let new = || next.to.iter().copied().filter(|id| !partition.replicas.contains(id));
            let is_busy = |id| capacities.of(id).copy_count >= COPIES_MAX;
            if moves.len() >= MOVES_PER_STEP_MAX || new().any(|id| is_busy(id) || is_busy(leader)) {
                self.queue.push(next);
            } else if new().all(|id| size_bytes < capacities.of(id).room_bytes) {
                for id in new() {
                    capacities.take_room(id, size_bytes);
                    capacities.count_copy(leader, id);
                }
                let (topic_id, index) = next.key;
                moves.push(Move {
                    topic_id,
                    index,
                    partition_epoch: partition.partition_epoch,
                    replicas: Some(next.to.clone()),
                });
                self.own_moves.insert(next.key, PlannedMove { size_bytes, ..next });
            }
        }
        moves
    }
}

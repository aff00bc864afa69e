//! A leader that cannot write, read or be reached gives way (decision D41).
//!
//! Each broker reports its health every second, and none of it is replicated. A leadership moves
//! only to a member of the ISR. If a disk is the cause, that member must also have shown that its
//! own disk works, so that a stall of all disks moves nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use uuid::Uuid;

use super::balance::DiskReports;
use super::brokers::{ChangeBatch, ControllerSoftState, check_broker_epoch};
use super::election::LeaderElection;
use super::error::ControllerError;
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::partition_change::PartitionChangeBuilder;
use super::request::{ReportHealthParams, ReportHealthResult};
use ottla_base::common::{BrokerId, IntoBTree};
use ottla_base::env::Instant;
use ottla_metadata::{Image, PartitionRegistration, TopicImage};
use ottla_protocol::records::metadata::MetadataRecord;

const REPORT_LIFETIME: Duration = Duration::from_secs(3);
/// How long a successor's disk must have worked. Disks that stall together return moments apart.
const PROOF_AGE_MIN: Duration = Duration::from_secs(1);
/// A stalled broker that learns nothing of what others know for this long has its metadata log on
/// that disk.
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);
/// Beyond this many brokers, their clocks take turns, or the traffic would grow with the square.
const CLOCKS_PER_RESULT_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct HealthReports {
    by_broker: BTreeMap<BrokerId, BrokerHealth>,
    /// Until then, the brokers probe their disks.
    handover_open_until: Instant,
}

#[derive(Debug)]
struct BrokerHealth {
    report: ReportHealthParams,
    reported_at: Instant,
    /// How many reports came before this one without a gap.
    turn: usize,
    /// Since when each directory has been among the proven ones.
    proven_since: BTreeMap<Uuid, Instant>,
    /// Since when the broker's metadata has stood still behind that of another.
    behind_since: Option<Instant>,
    /// Its disk or its metadata has stalled, and it has not been active without that since.
    has_stalled: bool,
}

impl HealthReports {
    fn insert(
        &mut self,
        report: &ReportHealthParams,
        image: &Image,
        now: Instant,
    ) -> &BrokerHealth {
        self.by_broker.retain(|id, it| it.is_current(*id, image, now));
        let previous = self.by_broker.remove(&report.broker);
        let since = |dir: &Uuid| previous.as_ref()?.proven_since.get(dir).copied();
        let proven_since =
            report.proven_dirs.iter().map(|dir| (*dir, since(dir).unwrap_or(now))).into_btree_map();
        let is_behind =
            self.by_broker.values().any(|it| it.report.committed_offset > report.committed_offset);
        let is_fenced = image.broker(report.broker).is_some_and(|it| it.is_fenced);
        let is_returning = is_fenced && previous.as_ref().is_some_and(|it| it.has_stalled);
        let turn = previous.as_ref().map_or(0, |it| it.turn + 1);
        let disks = report.disks.clone().or_else(|| previous.as_ref()?.report.disks.clone());
        let unchanged = previous.filter(|it| it.report.committed_offset == report.committed_offset);
        let behind_since =
            is_behind.then(|| unchanged.and_then(|it| it.behind_since).unwrap_or(now));
        let is_stuck = behind_since.is_some_and(|since| since + METADATA_TIMEOUT <= now);
        let health = BrokerHealth {
            report: ReportHealthParams { disks, ..report.clone() },
            reported_at: now,
            turn,
            proven_since,
            behind_since,
            has_stalled: is_returning || is_stuck || !report.stalled_dirs.is_empty(),
        };
        self.by_broker.entry(report.broker).or_insert(health)
    }

    fn result_for(&self, broker: BrokerId, is_fenced: bool, now: Instant) -> ReportHealthResult {
        let reports = || self.by_broker.values().map(|it| &it.report);
        let cut_off = reports().filter(|it| it.unreachable_brokers.contains(&broker));
        let turn = self.by_broker.get(&broker).map_or(0, |it| it.turn);
        let turn_count = self.by_broker.len().div_ceil(CLOCKS_PER_RESULT_MAX).max(1);
        let in_turn = self.by_broker.iter().skip(turn % turn_count).step_by(turn_count);
        let clocks = in_turn.map(|(id, it)| {
            (*id, it.report.wall_ms.saturating_add((now - it.reported_at).as_millis() as i64))
        });
        ReportHealthResult {
            is_handover_open: now < self.handover_open_until,
            is_fenced,
            unreachable_from: cut_off.map(|it| it.broker).collect(),
            clocks: clocks.collect(),
        }
    }

    /// A broker with a troubled disk should neither get replicas nor have to send them.
    pub fn disk_reports(&self) -> DiskReports {
        let sound =
            self.by_broker.values().map(|it| &it.report).filter(|it| !it.has_disk_trouble());
        sound.filter_map(|it| Some((it.broker, it.disks.clone()?))).into_btree_map()
    }

    pub fn has_trouble(&self) -> bool {
        let mut reports = self.by_broker.values().map(|it| &it.report);
        reports.any(|it| it.has_disk_trouble() || !it.unreachable_brokers.is_empty())
    }
}

impl BrokerHealth {
    fn is_current(&self, id: BrokerId, image: &Image, now: Instant) -> bool {
        now < self.reported_at + REPORT_LIFETIME
            && check_broker_epoch(image, id, self.report.broker_epoch).is_ok()
    }
}

impl ReportHealthParams {
    fn has_disk_trouble(&self) -> bool {
        !self.stalled_dirs.is_empty() || !self.unreadable_dirs.is_empty()
    }

    /// Only a report of the troubled broker itself moves its partitions, so the trouble is current.
    fn give_way(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> Vec<MetadataRecord> {
        let election = LeaderElection::new(image, soft, cx);
        let mut is_open = false;
        let changes = image.topics().partitions().filter(|it| it.2.isr.contains(&self.broker));
        let changes = changes.filter_map(|(topic, index, partition)| {
            let successors = election.successors(topic, partition, self.broker);
            is_open |= !successors.is_empty();
            let leader = successors.into_iter().find(|id| election.is_proven(partition, *id))?;
            let mut change = PartitionChangeBuilder::new(topic.id, index, partition);
            change.set_leader(leader);
            if election.leaves_isr(topic, partition, self.broker) {
                election.set_isr(&mut change, topic, others_in_sync(partition, self.broker));
            }
            election.resume_reassignment(&mut change, topic);
            change.build()
        });
        let records = ChangeBatch::take_from(changes).records;
        if is_open {
            soft.health.handover_open_until = cx.now + REPORT_LIFETIME;
        }
        if !records.is_empty() {
            tracing::warn!(
                broker = self.broker.0,
                partitions = records.len(),
                "taking partitions from a broker whose disk is stalled or cannot be read"
            );
            soft.returns.note_loss(self.broker, cx);
            soft.schedule_rebalance(cx);
        }
        records
    }
}

impl ControllerRequest for ReportHealthParams {
    const IS_FROM_NODE: bool = true;
    type Response = Result<ReportHealthResult, ControllerError>;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        let broker = match check_broker_epoch(image, self.broker, self.broker_epoch) {
            Ok(broker) => broker,
            Err(error) => return ControllerResult::from_error(error),
        };
        let behind_since = soft.health.insert(self, image, cx.now).behind_since;
        let is_stalled = !self.stalled_dirs.is_empty();
        if is_stalled && behind_since.is_some() && broker.is_active() {
            soft.health.handover_open_until = cx.now + REPORT_LIFETIME;
        }
        let is_behind = behind_since.is_some_and(|since| since + METADATA_TIMEOUT <= cx.now);
        // Such a broker would go on naming itself to its clients as their leader.
        let is_cut_off = is_stalled && is_behind;
        let records = match broker.is_active() {
            true if is_cut_off => soft.fence_stalled_broker(image, broker, cx),
            true if self.has_disk_trouble() => self.give_way(image, soft, cx),
            _ => Vec::new(),
        };
        let mut result =
            soft.health.result_for(self.broker, broker.is_fenced || is_cut_off, cx.now);
        // A sync of its metadata log may hang, which its probes then show.
        result.is_handover_open |= is_behind && broker.is_active();
        ControllerResult { records, response: Ok(result) }
    }
}

pub(super) fn others_in_sync(partition: &PartitionRegistration, broker: BrokerId) -> Vec<BrokerId> {
    partition.isr.iter().copied().filter(|id| *id != broker).collect()
}

impl LeaderElection<'_> {
    fn health(&self, id: BrokerId) -> Option<&BrokerHealth> {
        self.soft.health.by_broker.get(&id).filter(|it| it.is_current(id, self.image, self.now))
    }

    /// Whether the replica's directory `matches`. If that is not known, all of the broker's must.
    fn is_in_dir(
        &self,
        partition: &PartitionRegistration,
        id: BrokerId,
        matches: impl Fn(&BrokerHealth, &Uuid) -> bool,
    ) -> bool {
        let Some((health, broker)) = self.health(id).zip(self.image.broker(id)) else {
            return false;
        };
        match partition.replica_directory(id) {
            dir if broker.log_dirs.is_empty() || broker.log_dirs.contains(&dir) => {
                matches(health, &dir)
            }
            _ => broker.log_dirs.iter().all(|dir| matches(health, dir)),
        }
    }

    pub fn has_disk_trouble(&self, partition: &PartitionRegistration, id: BrokerId) -> bool {
        self.is_in_dir(partition, id, |it, dir| {
            it.report.stalled_dirs.contains(dir) || it.report.unreadable_dirs.contains(dir)
        })
    }

    pub fn is_stalled(&self, partition: &PartitionRegistration, id: BrokerId) -> bool {
        self.is_in_dir(partition, id, |it, dir| it.report.stalled_dirs.contains(dir))
    }

    /// Whether a replica with all committed records runs, and only waits for a disk.
    pub fn awaits_disk(&self, partition: &PartitionRegistration) -> bool {
        let eligible = partition.isr.iter().chain(&partition.elr);
        let brokers = eligible.filter_map(|id| self.image.broker(*id));
        let mut online = brokers.filter(|it| partition.is_in_online_directory(it.id, &it.log_dirs));
        online.any(|broker| self.health(broker.id).is_some_and(|it| it.has_stalled))
    }

    fn is_proven(&self, partition: &PartitionRegistration, id: BrokerId) -> bool {
        self.is_in_dir(partition, id, |it, dir| {
            it.proven_since.get(dir).is_some_and(|since| *since + PROOF_AGE_MIN <= self.now)
        })
    }

    /// Whether `from` cannot reach `to`, if it has reported at all.
    fn is_cut(&self, from: BrokerId, to: BrokerId) -> Option<bool> {
        self.health(from).map(|it| it.report.unreachable_brokers.contains(&to))
    }

    /// Whether a leadership that moves to `id` would be worse off there.
    pub fn is_in_trouble(&self, partition: &PartitionRegistration, id: BrokerId) -> bool {
        self.has_disk_trouble(partition, id)
            || partition.isr.iter().any(|from| self.is_cut(*from, id) == Some(true))
    }

    /// A stalled member holds up all commits. But too small an ISR commits nothing either.
    fn leaves_isr(
        &self,
        topic: &TopicImage,
        partition: &PartitionRegistration,
        id: BrokerId,
    ) -> bool {
        self.is_stalled(partition, id) && partition.isr.len() > self.min_isr(topic, partition)
    }

    /// Who may lead once `broker` has given way, in order of preference. It is nobody if it need not.
    fn successors(
        &self,
        topic: &TopicImage,
        partition: &PartitionRegistration,
        broker: BrokerId,
    ) -> Vec<BrokerId> {
        let candidates = match &partition.leader {
            Some(id) if *id == broker && self.has_disk_trouble(partition, broker) => {
                &partition.replicas[..]
            }
            leader if self.leaves_isr(topic, partition, broker) => leader.as_slice(),
            _ => &[],
        };
        candidates.iter().copied().filter(|id| self.can_take_over(partition, *id)).collect()
    }

    fn can_take_over(&self, partition: &PartitionRegistration, id: BrokerId) -> bool {
        partition.isr.contains(&id)
            && self.is_acceptable_leader(partition, id)
            && self.health(id).is_some()
            && !self.has_disk_trouble(partition, id)
    }

    /// The member that takes over from a leader which no other replica can reach.
    pub fn successor_after_cut(
        &self,
        partition: &PartitionRegistration,
        leader: BrokerId,
    ) -> Option<BrokerId> {
        let others = || partition.replicas.iter().copied().filter(|id| *id != leader);
        // A replica outside the ISR that reports nothing is down.
        let is_cut = |id| self.is_cut(id, leader).unwrap_or(!partition.isr.contains(&id));
        if !others().all(is_cut) {
            return None;
        }
        // A follower that is itself cut off from everybody cannot reach its leader either.
        let leader_cuts = self.count_cuts(leader);
        others().find(|id| self.can_take_over(partition, *id) && self.count_cuts(*id) < leader_cuts)
    }

    /// How many brokers are cut off from `id` in either direction, and how many cannot reach it.
    fn count_cuts(&self, id: BrokerId) -> (usize, usize) {
        let peers = || self.soft.health.by_broker.keys().copied();
        let is_cut = |from, to| self.is_cut(from, to) == Some(true);
        let either_way = peers().filter(|peer| is_cut(*peer, id) || is_cut(id, *peer));
        (either_way.count(), peers().filter(|peer| is_cut(*peer, id)).count())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn health(broker: BrokerId, turn: usize) -> BrokerHealth {
        let report = ReportHealthParams {
            broker,
            broker_epoch: 0,
            wall_ms: 0,
            committed_offset: 0,
            stalled_dirs: Vec::new(),
            unreadable_dirs: Vec::new(),
            proven_dirs: Vec::new(),
            unreachable_brokers: Vec::new(),
            disks: None,
        };
        let reported_at = Instant::default();
        BrokerHealth {
            report,
            reported_at,
            turn,
            proven_since: BTreeMap::new(),
            behind_since: None,
            has_stalled: false,
        }
    }

    #[test]
    fn seven_short_results_carry_the_clocks_of_a_hundred_brokers() {
        let brokers = Vec::from_iter((0..100).map(BrokerId));
        let mut known = Vec::new();
        for turn in 5..12 {
            let by_broker = brokers.iter().map(|id| (*id, health(*id, turn))).collect();
            let reports = HealthReports { by_broker, ..HealthReports::default() };
            let clocks = reports.result_for(BrokerId(3), false, Instant::default()).clocks;
            assert!(clocks.len() <= CLOCKS_PER_RESULT_MAX);
            known.extend(clocks.into_iter().map(|(id, _)| id));
        }
        known.sort();
        assert_eq!(known, brokers);
    }
}

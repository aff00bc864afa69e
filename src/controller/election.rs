//! The rules for ISRs and leaders, and what follows from them when a broker or a log directory goes
//! offline or comes back. Eligible leader replicas (ELR, KIP-966) are tracked if that feature is on.

use uuid::Uuid;

use super::best_log::{LogAnswer, LogSurvey};
use super::bootstrap::ELR_FEATURE;
use super::brokers::ControllerSoftState;
use super::config::ConfigRules;
use super::machine::ControllerContext;
use super::partition_change::{PartitionChangeBuilder, is_reassignment_ready, target_of};
use super::placement::is_active;
use ottla_base::common::{BrokerId, CompactSort, TopicId, TopicPartition};
use ottla_base::env::Instant;
use ottla_metadata::{
    Configs, Image, LOST_DIRECTORY_ID, NodeMarks, PartitionRegistration, TopicImage,
};
use ottla_protocol::records::metadata::PartitionChangeRecord;

/// Computes the partition changes that an event causes in `image`.
#[derive(Clone, Copy)]
pub(super) struct LeaderElection<'a> {
    pub image: &'a Image,
    pub soft: &'a ControllerSoftState,
    pub now: Instant,
    rules: &'a dyn ConfigRules,
    marks: NodeMarks<'a>,
    /// A broker whose process has ended, though `image` may still show it as active.
    pub ended: Option<BrokerId>,
}

impl<'a> LeaderElection<'a> {
    pub fn new(
        image: &'a Image,
        soft: &'a ControllerSoftState,
        cx: &'a ControllerContext<'_>,
    ) -> Self {
        Self {
            image,
            soft,
            now: cx.now,
            rules: &*cx.inputs.rules,
            marks: image.node_marks(),
            ended: None,
        }
    }

    /// The changes that bring the partitions in line with the registrations: replicas that are
    /// offline or leaving drop out of the ISRs, and leaderless partitions get a leader if they can.
    /// There is at most one change per partition, computed lazily.
    ///
    /// A partition depends only on the brokers of its replicas, so those without a broker that
    /// `is_affected` are skipped. When a rack fails, this runs once for each of its brokers.
    pub fn pending_changes(
        &self,
        is_affected: impl Fn(&BrokerId) -> bool,
    ) -> impl Iterator<Item = PartitionChangeRecord> {
        self.image.topics().partitions().filter_map(move |(topic, index, partition)| {
            if !partition.replicas.iter().any(&is_affected) {
                return None;
            }
            // A leader that shuts down stays until it has handed over.
            let is_offline = |id| {
                !self.is_acceptable_leader(partition, id)
                    && (partition.leader != Some(id)
                        || self.successors_of_leaving(topic, partition).is_empty())
            };
            // A damaged replica counts as repaired at a high watermark that may lag, so it has to
            // earn its eligibility anew, in the ISR.
            let is_unclean = |id| {
                let is_lost = partition.replica_directory(id) == LOST_DIRECTORY_ID;
                (is_lost && partition.replicas.len() > 1) || self.image.broker(id).is_none()
            };
            let change = self.take_offline(topic, index, partition, is_offline, is_unclean);
            let has_leader = partition.leader.is_some_and(|id| self.is_up(id));
            if change.is_some() || has_leader {
                return change;
            }
            let mut change = PartitionChangeBuilder::new(topic.id, index, partition);
            self.ensure_leader(&mut change, topic);
            change.build()
        })
    }

    /// Removes `broker` from ISRs and moves its leaderships. The changes are ordered by topic name
    /// and partition, and are computed lazily so that the caller can take a prefix.
    /// - `is_unclean`: the broker may have lost records of the topic, so it leaves those ELRs too.
    pub fn on_broker_down(
        &self,
        broker: BrokerId,
        is_unclean: impl Fn(TopicId) -> bool,
    ) -> impl Iterator<Item = PartitionChangeRecord> {
        self.image.topics().partitions().filter_map(move |(topic, index, partition)| {
            self.end_process(topic, index, partition, broker, is_unclean(topic.id))
        })
    }

    /// If this controller has heard from no other member of the ISR, the whole cluster may be
    /// starting. They then all leave it with `broker`, so that whichever returns is eligible.
    fn end_process(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
        broker: BrokerId,
        is_unclean: bool,
    ) -> Option<PartitionChangeRecord> {
        let election = Self { ended: Some(broker), ..*self };
        let can_take_over = |id: &BrokerId| {
            election.is_acceptable_leader(partition, *id) && self.soft.sessions.has_heard_from(*id)
        };
        let ends_isr = partition.isr.contains(&broker)
            && !partition.isr.iter().any(can_take_over)
            && self.image.feature_level(ELR_FEATURE) > 0;
        let leaves = |id| id == broker || ends_isr;
        election.take_offline(topic, index, partition, leaves, |id| id == broker && is_unclean)
    }

    /// Removes members from the ISR in one step, so that all stay eligible if too few are left.
    fn take_offline(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
        leaves: impl Fn(BrokerId) -> bool,
        is_unclean: impl Fn(BrokerId) -> bool,
    ) -> Option<PartitionChangeRecord> {
        let PartitionRegistration { isr, elr, leader, .. } = partition;
        if !isr.iter().chain(leader).any(|id| leaves(*id)) && !elr.iter().any(|id| is_unclean(*id))
        {
            return None;
        }
        let mut change = PartitionChangeBuilder::new(topic.id, index, partition);
        self.set_isr(&mut change, topic, isr.iter().copied().filter(|id| !leaves(*id)).collect());
        for id in isr.iter().chain(elr).filter(|id| is_unclean(**id)) {
            change.disqualify(*id);
            // Without an ELR the last member stays in the ISR, where its log would not be compared.
            if change.target.isr.contains(id) && partition.replicas.len() > 1 {
                change.target.isr.retain(|member| member != id);
                change.target.last_known_elr.push(*id);
            }
        }
        self.resume_reassignment(&mut change, topic);
        self.ensure_leader(&mut change, topic);
        change.build()
    }

    /// Handles a broker that restarts with `online_dirs` and is unfenced immediately. The
    /// partitions that only it holds get a new leader epoch, as after any return, so that consumers
    /// can detect records lost in an unclean shutdown (KIP-320).
    /// - `last_done`: the partition up to which this has been done.
    pub fn on_broker_restarted(
        &self,
        broker: BrokerId,
        online_dirs: &[Uuid],
        last_done: Option<&TopicPartition>,
        is_unclean: impl Fn(TopicId) -> bool,
    ) -> impl Iterator<Item = PartitionChangeRecord> {
        let remaining = self.image.topics().partitions().skip_while(move |(topic, index, _)| {
            last_done.is_some_and(|last| (&topic.name, *index) <= (&last.topic, last.partition))
        });
        remaining.filter_map(move |(topic, index, partition)| {
            if partition.replicas != [broker] {
                return self.end_process(topic, index, partition, broker, is_unclean(topic.id));
            }
            if !partition.is_in_online_directory(broker, online_dirs) {
                return self.end_process(topic, index, partition, broker, false);
            }
            let mut change = PartitionChangeBuilder::new(topic.id, index, partition);
            change.set_leader(broker);
            Some(PartitionChangeRecord { leader: broker.0, ..change.build_even_if_empty() })
        })
    }

    /// The changes that hand partitions back to their first replica, where that is in sync.
    pub fn preferred_elections(&self) -> impl Iterator<Item = PartitionChangeRecord> {
        self.image.topics().partitions().filter_map(move |(topic, index, partition)| {
            self.elect_preferred_if_due(topic, index, partition)
        })
    }

    pub fn elect_preferred_if_due(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
    ) -> Option<PartitionChangeRecord> {
        let preferred = *partition.replicas.first()?;
        let is_due = partition.leader != Some(preferred)
            && self.soft.returns.is_ready(preferred, self.now)
            && !self.is_in_trouble(partition, preferred);
        is_due.then(|| self.elect_preferred(topic, index, partition))??.build()
    }

    /// Replaces a leader that is in maintenance or retired. It stays in the ISR.
    pub fn relieve_marked_leader(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
    ) -> Option<PartitionChangeRecord> {
        partition.leader.filter(|id| self.marks.is_marked(*id))?;
        let mut successors = partition.replicas.clone();
        successors
            .retain(|id| self.is_willing(partition, *id) && !self.is_in_trouble(partition, *id));
        if successors.is_empty() {
            return None;
        }
        let mut change = PartitionChangeBuilder::new(topic.id, index, partition);
        self.hand_over(&mut change, topic, successors);
        change.build()
    }

    /// Whether `id` may take over from a leader that could also stay.
    fn is_willing(&self, partition: &PartitionRegistration, id: BrokerId) -> bool {
        partition.isr.contains(&id)
            && self.is_acceptable_leader(partition, id)
            && !self.marks.is_marked(id)
    }

    /// Returns `None` if the first replica cannot take over.
    pub fn elect_preferred<'p>(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &'p PartitionRegistration,
    ) -> Option<PartitionChangeBuilder<'p>> {
        let preferred = partition.replicas.first().filter(|id| self.is_willing(partition, **id))?;
        let mut change = PartitionChangeBuilder::new(topic.id, index, partition);
        self.hand_over(&mut change, topic, vec![*preferred]);
        Some(change)
    }

    /// Whether `broker` leads any partition.
    pub fn has_leaderships(&self, broker: BrokerId) -> bool {
        self.image.topics().partitions().any(|(_, _, partition)| partition.leader == Some(broker))
    }

    pub fn is_acceptable_leader(
        &self,
        partition: &PartitionRegistration,
        broker: BrokerId,
    ) -> bool {
        self.is_up(broker) && self.image.has_online_replica(partition, broker)
    }

    pub fn is_up(&self, broker: BrokerId) -> bool {
        is_active(self.image, broker) && self.ended != Some(broker)
    }

    pub fn allows_unclean_election(&self, topic: &TopicImage) -> bool {
        self.rules.is_unclean_election_enabled(self.image, self.overrides(topic))
    }

    pub fn min_isr(&self, topic: &TopicImage, partition: &PartitionRegistration) -> usize {
        self.image.min_isr(&topic.name, partition, self.rules.min_insync_replicas(self.image))
    }

    fn overrides(&self, topic: &TopicImage) -> Option<&Configs> {
        self.image.topic_configs(&topic.name).map(|overrides| &**overrides)
    }

    /// Replaces the ISR. While that is below its minimum size the high watermark stands still, so
    /// the replicas that leave it keep all committed records and stay eligible.
    pub fn set_isr(
        &self,
        change: &mut PartitionChangeBuilder<'_>,
        topic: &TopicImage,
        isr: Vec<BrokerId>,
    ) {
        let target = &mut change.target;
        target.successors.retain(|id| isr.contains(id));
        if self.image.feature_level(ELR_FEATURE) == 0 {
            target.elr.clear();
            // The last ISR member stays, because no other replica has all the data.
            if !isr.is_empty() {
                target.isr = isr;
            }
            return;
        }
        for id in &target.isr {
            if !target.elr.contains(id) {
                target.elr.push(*id);
            }
        }
        if isr.is_empty()
            && let Some(last_leader) = target.leader.or(target.isr.first().copied())
        {
            target.last_known_elr.retain(|id| *id != last_leader);
            target.last_known_elr.insert(0, last_leader);
        }
        target.isr = isr;
        self.update_elr(change, topic);
        self.disqualify_stopped_replicas(change, topic);
    }

    /// Removes the ISR's members from the ELR, and empties it once the ISR is large enough to commit.
    fn update_elr(&self, change: &mut PartitionChangeBuilder<'_>, topic: &TopicImage) {
        let min_isr = self.min_isr(topic, &change.target).min(change.target.min_isr_max());
        let PartitionRegistration { isr, elr, last_known_elr, .. } = &mut change.target;
        if self.image.feature_level(ELR_FEATURE) == 0 {
            return elr.clear();
        }

        if isr.len() >= min_isr {
            elr.clear();
            last_known_elr.clear();
        } else {
            elr.retain(|id| !isr.contains(id));
        }
    }

    /// Completes the target's reassignment if it is ready, and finds a leader among the replicas
    /// that are left. A leader that is to be removed hands over first.
    pub fn finish_reassignment(&self, change: &mut PartitionChangeBuilder<'_>, topic: &TopicImage) {
        let target = &change.target;
        if is_reassignment_ready(target) {
            let is_removed = |id: &BrokerId| target.removing_replicas.contains(id);
            let mut successors = match target.leader.filter(is_removed) {
                Some(_) => self.successors_of_leaving(topic, target),
                None => Vec::new(),
            };
            successors.retain(|id| !is_removed(id));
            match successors.is_empty() {
                true => change.end_reassignment(target_of(target)),
                false => change.target.successors = successors,
            }
        }
        // The minimum size of the ISR depends on the number of replicas.
        self.update_elr(change, topic);
        self.ensure_leader(change, topic);
    }

    /// Goes on with a reassignment that only waits for a handover, whose leader may have been replaced.
    pub fn resume_reassignment(&self, change: &mut PartitionChangeBuilder<'_>, topic: &TopicImage) {
        if is_reassignment_ready(&change.target) {
            self.finish_reassignment(change, topic);
        }
    }

    /// The members of the ISR that may lead, in order of preference.
    pub fn candidates_in_sync(&self, partition: &PartitionRegistration) -> Vec<BrokerId> {
        let mut candidates = partition.replicas.clone();
        candidates
            .retain(|id| partition.isr.contains(id) && self.is_acceptable_leader(partition, *id));
        candidates.compact_sort_by_key(|id| {
            (self.has_disk_trouble(partition, *id), self.marks.is_marked(*id))
        });
        candidates
    }

    /// Unless the target's leader can stay or hand over, elects the first acceptable replica from the ISR, then
    /// the ELR, and then the most complete log: once all have answered that may have more, or
    /// sooner if the topic allows unclean elections.
    pub fn ensure_leader(&self, change: &mut PartitionChangeBuilder<'_>, topic: &TopicImage) {
        let PartitionRegistration { replicas, isr, elr, leader, .. } = &change.target;
        let is_acceptable = |id| self.is_acceptable_leader(&change.target, id);
        if leader.is_some_and(|id| isr.contains(&id) && is_acceptable(id)) {
            return;
        }
        let successors = self.successors_of_leaving(topic, &change.target);
        if !successors.is_empty() {
            change.target.successors = successors;
            return;
        }
        let acceptable = || replicas.iter().copied().filter(|id| is_acceptable(*id));
        // A sole replica has all the records that are left, whatever happened to it.
        let sole = || acceptable().next().filter(|_| replicas.len() == 1);
        let eligible = || self.eligible_leader(change);
        let in_sync = self.candidates_in_sync(&change.target).first().copied();
        if let Some(leader) = in_sync.or_else(sole).or_else(eligible) {
            change.set_leader(leader);
            // The minimum may have been lowered meanwhile, so that this leader commits on its own.
            return self.update_elr(change, topic);
        }
        let survey = self.survey(change);
        let safe = survey.safe_leader().filter(|_| isr.is_empty() && elr.is_empty());
        let may_lose_records =
            || self.allows_unclean_election(topic) && !self.awaits_disk(&change.target);
        let unclean = || survey.unclean_leader().filter(|_| may_lose_records());
        // A recovering leader of an uploaded topic waits for the store, which a restart must not need.
        let skips_recovery = safe.is_some()
            && !change.target.is_recovering
            && survey.has_only_whole_replicas()
            && self.image.may_be_uploaded(&topic.name);
        match safe.or_else(unclean) {
            Some(leader) => {
                change.set_unclean_leader(leader);
                change.target.is_recovering = !skips_recovery;
            }
            None => {
                change.target.leader = None;
                change.target.successors.clear();
            }
        }
    }

    fn eligible_leader(&self, change: &PartitionChangeBuilder<'_>) -> Option<BrokerId> {
        let PartitionRegistration { replicas, isr, elr, .. } = &change.target;
        // A member of the ISR that is not acceptable leaves it in a later step, and only then is it
        // known whether it stays eligible.
        if !isr.is_empty() {
            return None;
        }
        let sessions = &self.soft.sessions;
        let is_member =
            |id: &BrokerId| elr.contains(id) && self.is_acceptable_leader(&change.target, *id);
        let members = || replicas.iter().copied().filter(is_member);
        // A dead leader would end the eligibility of the others.
        let alive = || members().filter(|id| self.is_alive(change, *id));
        // After a crash, even a flushed log cannot tell whether its end was damaged. So a member
        // that may have crashed alone waits until the others are heard from or fenced.
        let is_survivor = |id: &BrokerId| !sessions.has_crashed(*id);
        let may_have_crashed_alone = alive().count() == 1 && members().any(|id| is_survivor(&id));
        match alive().find(is_survivor) {
            None if !may_have_crashed_alone => alive().next(),
            survivor => survivor,
        }
    }

    /// Whether the broker has shown this controller that it runs, and knows of no damage.
    fn is_alive(&self, change: &PartitionChangeBuilder<'_>, id: BrokerId) -> bool {
        let log = self.image.broker(id).and_then(|broker| self.soft.logs.get(change, broker));
        log.map_or(self.soft.sessions.has_heard_from(id), |log| !log.is_damaged)
    }

    /// What is known of the logs of the target's replicas.
    pub fn survey<'c>(&'c self, change: &'c PartitionChangeBuilder<'_>) -> LogSurvey<'c> {
        let (partition, logs) = (&change.target, &self.soft.logs);
        LogSurvey::new(partition, |id| {
            let broker = self.image.broker(id)?;
            let is_lost = partition.replica_directory(id) == LOST_DIRECTORY_ID;
            let is_present = self.is_acceptable_leader(partition, id)
                || (is_lost && self.is_up(id) && partition.replicas.len() > 1);
            let log = logs.get(change, broker);
            if !is_present || log.is_some_and(|log| log.end_offset < 0) {
                let was_recent = self.ended == Some(id)
                    || !broker.is_active() && logs.may_have_failed_with(id, change);
                return Some(LogAnswer::Absent { was_recent });
            }
            // While the report and the directory disagree on damage, one of them is out of date.
            Some(match log.filter(|log| log.is_damaged == is_lost) {
                Some(log) => LogAnswer::Reported(log),
                None => LogAnswer::Pending,
            })
        })
    }
}

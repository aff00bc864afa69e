//! When a broker gets back the leaderships that it has lost (D51). Kafka's periodic check stays beside
//! this, for the preferred leaders that an operator has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::brokers::{ChangeBatch, ControllerSoftState};
use super::election::LeaderElection;
use super::machine::ControllerContext;
use super::placement::is_active;
use ottla_base::common::BrokerId;
use ottla_base::env::Instant;
use ottla_metadata::{BrokerRegistration, Image};
use ottla_protocol::records::metadata::MetadataRecord;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The waits after the first loss, and after those that follow it closely.
const WAIT_SECONDS: [u64; 5] = [5, 10, 60, 180, 600];
const LOSS_MEMORY: Duration = Duration::from_secs(900);
/// DNS and then a JVM each keep a pod's old address for 30 s.
const RESTART_WAIT: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct LeaderReturns {
    histories: BTreeMap<BrokerId, BrokerHistory>,
    /// The brokers that may not lead all partitions that prefer them.
    claimants: BTreeSet<BrokerId>,
    pub next_check: Option<Instant>,
}

#[derive(Debug, Default)]
struct BrokerHistory {
    /// The broker epoch in which it was last seen.
    epoch: Option<i64>,
    last_loss: Option<Instant>,
    /// How often it has lost leaderships again since a first time.
    relapse_count: usize,
    ready_at: Instant,
}

impl BrokerHistory {
    fn begin_wait(&mut self, wait_min: Duration, now: Instant) {
        let wait =
            Duration::from_secs(WAIT_SECONDS[self.relapse_count.min(WAIT_SECONDS.len() - 1)]);
        self.ready_at = self.ready_at.max(now + wait.max(wait_min));
    }
}

impl LeaderReturns {
    /// A broker that leads nothing which others could lead may have restarted just now.
    pub fn new(image: &Image, cx: &ControllerContext<'_>) -> Self {
        let mut returns = Self::default();
        if !image.has_replication() {
            return returns;
        }
        returns.schedule(image, cx);
        if !cx.inputs.returns_leaders_early {
            return returns;
        }
        let (mut leaders, mut preferred) = (BTreeSet::new(), BTreeSet::new());
        for (_, _, partition) in image.topics().partitions().filter(|it| it.2.replicas.len() > 1) {
            leaders.extend(partition.leader);
            preferred.insert(partition.replicas[0]);
        }
        for broker in image.brokers() {
            let history = returns.histories.entry(broker.id).or_default();
            history.epoch = Some(broker.epoch);
            if preferred.contains(&broker.id) && !leaders.contains(&broker.id) {
                history.begin_wait(RESTART_WAIT, cx.now);
            }
            returns.note_claim(broker.id, cx);
        }
        returns
    }

    pub fn is_ready(&self, id: BrokerId, now: Instant) -> bool {
        self.histories.get(&id).is_none_or(|it| it.ready_at <= now)
    }

    /// Call this when an ISR or a leader changes.
    pub fn schedule(&mut self, image: &Image, cx: &ControllerContext<'_>) {
        let marks = image.node_marks();
        if image.alive_brokers().any(|it| self.claimants.contains(&it.id) || marks.is_marked(it.id))
        {
            self.next_check.get_or_insert(cx.now + CHECK_INTERVAL);
        }
    }

    pub fn note_claim(&mut self, id: BrokerId, cx: &ControllerContext<'_>) {
        if cx.inputs.rebalance_interval.is_some() {
            self.claimants.insert(id);
            self.next_check.get_or_insert(cx.now + CHECK_INTERVAL);
        }
    }

    /// Any broker that is marked in the `old` image may be free now.
    pub fn note_new_marks(&mut self, old: &Image, cx: &ControllerContext<'_>) {
        let marks = old.node_marks();
        old.brokers().filter(|it| marks.is_marked(it.id)).for_each(|it| self.note_claim(it.id, cx));
        self.next_check = Some(cx.now);
    }

    /// One failure may take the leaderships in several steps.
    pub fn note_loss(&mut self, id: BrokerId, cx: &ControllerContext<'_>) {
        if !cx.inputs.returns_leaders_early {
            return;
        }
        let history = self.histories.entry(id).or_default();
        match history.last_loss.replace(cx.now).map(|last| cx.now - last) {
            Some(gap) if gap < Duration::from_secs(WAIT_SECONDS[0]) => {}
            Some(gap) if gap < LOSS_MEMORY => history.relapse_count += 1,
            _ => history.relapse_count = 0,
        }
        history.begin_wait(Duration::ZERO, cx.now);
        self.note_claim(id, cx);
    }

    pub fn note_brokers(&mut self, before: &Image, after: &Image, cx: &ControllerContext<'_>) {
        // A single node has no timer.
        if !cx.inputs.returns_leaders_early || !after.has_several_brokers() {
            return;
        }
        for broker in after.brokers() {
            let old = before.broker(broker.id).filter(|it| it.is_active());
            let is_unchanged = broker.is_active() && old.is_some_and(|it| it.epoch == broker.epoch);
            if let Some(old) = old.filter(|_| !is_unchanged) {
                self.histories.entry(old.id).or_default().epoch = Some(old.epoch);
                self.note_loss(old.id, cx);
            }
            if broker.is_active() && !is_unchanged {
                self.note_arrival(broker, cx);
            }
        }
    }

    fn note_arrival(&mut self, broker: &BrokerRegistration, cx: &ControllerContext<'_>) {
        let history = self.histories.entry(broker.id).or_default();
        if let Some(epoch) = history.epoch.replace(broker.epoch) {
            history.begin_wait(
                if epoch == broker.epoch { Duration::ZERO } else { RESTART_WAIT },
                cx.now,
            );
            self.note_claim(broker.id, cx);
        }
    }
}

impl ControllerSoftState {
    /// Takes leaderships from the marked brokers, and gives the claimants theirs.
    pub(super) fn return_leaders(
        &mut self,
        image: &Image,
        cx: &ControllerContext<'_>,
    ) -> Vec<MetadataRecord> {
        let marks = image.node_marks();
        self.returns.claimants.retain(|id| !marks.is_marked(*id));
        let election = LeaderElection::new(image, self, cx);
        let mut unserved = BTreeSet::new();
        let changes = image.topics().partitions().filter_map(|(topic, index, partition)| {
            let is_claiming = |id: &BrokerId| {
                partition.leader != Some(*id) && self.returns.claimants.contains(id)
            };
            let claimant = partition.replicas.first().copied().filter(is_claiming);
            unserved.extend(claimant);
            let election_change =
                claimant.and_then(|_| election.elect_preferred_if_due(topic, index, partition));
            election_change.or_else(|| election.relieve_marked_leader(topic, index, partition))
        });
        let ChangeBatch { records, has_more } = ChangeBatch::take_from(changes);
        if has_more {
            self.returns.next_check = Some(cx.now);
            return records;
        }
        self.returns.claimants = unserved;
        self.returns.histories.retain(|id, _| image.broker(*id).is_some());
        // The end of a wait or of a trouble changes no metadata.
        if self.health.has_trouble()
            || self.returns.claimants.iter().any(|id| is_active(image, *id))
        {
            self.returns.schedule(image, cx);
        }
        records
    }
}

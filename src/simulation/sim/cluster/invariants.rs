//! Looks into the nodes after each of their steps, and asserts the quorum's invariants:
//!
//! - There is one cluster id.
//! - A term has one leader, and no two leaders accept changes at the same time.
//! - An offset has the same committed record, and the same image, on every node at every time.
//! - No node publishes metadata that is not committed.
//! - Terms and broker epochs never fall, and neither do the offsets of a running process.
//!
//! The replicas that a step has changed go on to `model/`.
//!
//! A [`Rewind`] takes the whole cluster back in time. The checks that it breaks begin anew, from the
//! first record of every node, once the cluster looks complete.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use tokio::sync::{oneshot, watch};

use super::findings::count_branch;
use super::model::{Extent, PartitionKey, RecordModel};
use super::topology::{NodeId, Topology};
use ottla_base::common::{BrokerId, Offset, TopicId};
use ottla_base::env::{Branch, Instant, SimProcess};
use ottla_base::machine::{Journal, JournalEntry, Leadership};
use ottla_base::telemetry::Metrics;
use ottla_metadata::{Image, Publisher};
use ottla_node::testing::NodeProbe;
use ottla_quorum::{Quorum, QuorumLeader};
use ottla_replica::{Partition, ReplicaChange, Replicas};

#[derive(Clone, Default)]
pub struct SharedObserver(Arc<Mutex<ClusterObserver>>);

impl SharedObserver {
    pub fn lock(&self) -> MutexGuard<'_, ClusterObserver> {
        self.0.lock().expect("no check has failed")
    }
}

/// The running nodes, and what all nodes so far have shown.
#[derive(Default)]
pub struct ClusterObserver {
    processes: BTreeMap<NodeId, ProcessView>,
    history: History,
    pub records: RecordModel,
    pub(super) rewind: Option<Rewind>,
    /// The nodes that may exit with an error.
    pub excused_exits: BTreeSet<NodeId>,
    trap: Option<Trap>,
    /// When the last hang of each node's disk ends. A shutdown that meets the stall reports it.
    pub hang_ends: BTreeMap<NodeId, Instant>,
    strangers: BTreeSet<NodeId>,
}

/// Waits for a node to take one of the branches.
struct Trap {
    branches: &'static [&'static str],
    victim: oneshot::Sender<NodeId>,
}

/// What goes back to an earlier state, in all partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rewind {
    Records,
    /// Metadata, and records too.
    Metadata,
}

#[derive(Default)]
struct History {
    cluster_id: Option<Arc<str>>,
    leader_by_term: BTreeMap<i32, NodeId>,
    term_by_node: BTreeMap<NodeId, i32>,
    records: BTreeMap<Offset, JournalEntry>,
    committed_end: Offset,
    /// By end offset.
    images: BTreeMap<Offset, Arc<Image>>,
    keeps_only_newest_image: bool,
}

#[derive(Default)]
struct ProcessView {
    quorum: Option<QuorumView>,
    /// One for each of the node's roles.
    images: Vec<ImageView>,
    replicas: Weak<Replicas>,
    metrics: Weak<Metrics>,
}

struct QuorumView {
    quorum: Weak<Quorum>,
    leader: watch::Receiver<QuorumLeader>,
    leadership: watch::Receiver<Leadership>,
    checked_end: Offset,
}

struct ImageView {
    publisher: Weak<Publisher>,
    applied: watch::Receiver<Offset>,
    image: Arc<Image>,
}

/// Makes the first look at `receiver` count as a change.
fn unseen<T>(mut receiver: watch::Receiver<T>) -> watch::Receiver<T> {
    receiver.mark_changed();
    receiver
}

fn take_change<T: Clone>(receiver: &mut watch::Receiver<T>) -> Option<T> {
    receiver.has_changed().ok()?.then(|| receiver.borrow_and_update().clone())
}

impl ProcessView {
    fn replica(&self, topic_id: TopicId, index: i32) -> Option<Arc<Partition>> {
        self.replicas.upgrade()?.topics.by_id(topic_id)?.replica(index).ok()
    }

    fn add_side(&mut self, probe: NodeProbe) {
        self.metrics = probe.metrics;
        if probe.quorum.is_some() {
            // A node that has set its metadata aside starts again within its process.
            self.images.clear();
        }
        self.images.extend(ImageView::new(probe.publisher));
        if let Some(quorum) = probe.quorum.and_then(|quorum| quorum.upgrade()) {
            self.quorum = Some(QuorumView::new(&quorum));
        }
    }
}

impl QuorumView {
    fn new(quorum: &Arc<Quorum>) -> Self {
        Self {
            quorum: Arc::downgrade(quorum),
            leader: unseen(quorum.leader()),
            leadership: unseen(quorum.leadership()),
            checked_end: 0,
        }
    }

    fn accepts_changes(&self) -> bool {
        self.quorum.upgrade().is_some_and(|quorum| quorum.check_ready().is_ok())
    }
}

impl ImageView {
    fn new(publisher: Weak<Publisher>) -> Option<Self> {
        let applied = unseen(publisher.upgrade()?.applied_offset());
        Some(Self { publisher, applied, image: Arc::default() })
    }

    fn current(&self) -> Option<Arc<Image>> {
        Some(self.publisher.upgrade()?.image())
    }
}

impl ClusterObserver {
    /// Checks whatever the last step of `process` has changed.
    pub fn check_step(&mut self, node: NodeId, process: &SimProcess) {
        if self.strangers.contains(&node) {
            return;
        }
        let Self { processes, history, records, rewind, trap, .. } = self;
        let view = processes.entry(node).or_default();
        let mut changed = BTreeMap::new();
        for exposed in process.take_exposed() {
            if let Some(change) = exposed.downcast_ref::<ReplicaChange>() {
                let extent =
                    changed.entry((change.topic_id, change.index)).or_insert(Extent::NewRecords);
                if change.is_rewritten {
                    *extent = Extent::WholeLog;
                }
            } else if let Some(Branch(name)) = exposed.downcast_ref() {
                count_branch(name);
                if let Some(trap) = trap.take_if(|it| it.branches.contains(name)) {
                    _ = trap.victim.send(node);
                }
            } else if let Some(replicas) = exposed.downcast_ref::<Weak<Replicas>>() {
                view.replicas = replicas.clone();
            } else {
                let probe = *exposed.downcast::<NodeProbe>().expect("a probe");
                let first = history.cluster_id.get_or_insert_with(|| probe.cluster_id.clone());
                let is_member = *first == probe.cluster_id || *rewind == Some(Rewind::Metadata);
                assert!(is_member, "node {node} is in a second cluster");
                view.add_side(probe);
            }
        }
        let panics = view.metrics.upgrade().map_or(0, |metrics| metrics.handler_panics.get());
        assert_eq!(panics, 0, "a handler of node {node} panicked");
        if *rewind == Some(Rewind::Metadata) {
            return;
        }
        let mut has_begun_to_lead = false;
        if let Some(quorum) = &mut view.quorum {
            history.check_records(node, quorum);
            has_begun_to_lead = history.check_leader(node, quorum);
        }
        for image in &mut view.images {
            history.check_image(node, image);
        }
        if rewind.is_none() {
            for ((topic_id, index), extent) in changed {
                match view.replica(topic_id, index) {
                    Some(partition) => records.check_replica(node, &partition, extent),
                    None => {
                        records.forget_replica(node, PartitionKey { topic_id: topic_id.0, index })
                    }
                }
            }
            if let Some((_, newest)) = history.images.last_key_value() {
                records.check_image(newest);
            }
        }
        if has_begun_to_lead {
            let leaders: Vec<_> = self.active_controllers().collect();
            assert!(leaders.len() <= 1, "the leases of {leaders:?} overlap");
        }
    }

    /// Learns what a leader has committed in the step that ends its process.
    pub fn check_last_step(&mut self, node: NodeId, process: &SimProcess) {
        for change in
            process.take_exposed().iter().filter_map(|it| it.downcast_ref::<ReplicaChange>())
        {
            self.records.learn_last_step(
                node,
                PartitionKey { topic_id: change.topic_id.0, index: change.index },
            );
        }
    }

    pub fn forget_process(&mut self, node: NodeId) {
        self.processes.remove(&node);
        self.records.forget_process(node);
    }

    /// A node with an empty disk is a new member, whose term begins anew.
    pub fn forget_disk(&mut self, node: NodeId) {
        self.history.term_by_node.remove(&node);
    }

    /// Only the cluster's id and the partitions' histories stay.
    pub fn forget_all_disks(&mut self) {
        let old = std::mem::take(self);
        self.history.cluster_id = old.history.cluster_id;
        self.records = old.records;
        self.records.forget_all_disks();
    }

    pub fn set_stranger(&mut self, node: NodeId, is_stranger: bool) {
        match is_stranger {
            true => self.strangers.insert(node),
            false => self.strangers.remove(&node),
        };
    }

    pub fn is_stranger(&self, node: NodeId) -> bool {
        self.strangers.contains(&node)
    }

    pub fn has_lost_metadata(&self) -> bool {
        self.rewind == Some(Rewind::Metadata)
    }

    /// Yields the first node that takes one of the `branches`.
    pub fn await_branch(&mut self, branches: &'static [&'static str]) -> oneshot::Receiver<NodeId> {
        let (victim, receiver) = oneshot::channel();
        self.trap = Some(Trap { branches, victim });
        receiver
    }

    pub fn may_exit(&self, node: NodeId) -> bool {
        self.excused_exits.contains(&node)
    }

    /// Stops keeping and comparing each image, which costs as much as the cluster is large. The
    /// test must call [`Self::find_disagreement`] instead.
    pub fn keep_only_newest_image(&mut self) {
        self.history.keeps_only_newest_image = true;
    }

    /// Names a node with other metadata than the newest, or a partition that is not whole.
    pub fn find_disagreement(&self) -> Option<String> {
        let image = self.newest_image();
        for (node, view) in &self.processes {
            if view.images.iter().any(|side| side.current().as_ref() != Some(&image)) {
                return Some(format!("node {node} has other metadata than the active controller"));
            }
        }
        let mut partitions = image.topics().partitions();
        let (topic, index, partition) = partitions
            .find(|(_, _, it)| it.leader.is_none() || it.isr.len() < it.replicas.len())?;
        Some(format!("{}-{index} lacks a leader or a replica: {partition:?}", topic.name))
    }

    fn resume_checks(&mut self) {
        let image = self.newest_image();
        let has_lost_metadata = self.rewind.take() == Some(Rewind::Metadata);
        if has_lost_metadata {
            self.history = History::default();
            for (node, view) in &mut self.processes {
                let Some(quorum) = view.quorum.as_ref().and_then(|it| it.quorum.upgrade()) else {
                    continue;
                };
                let quorum = view.quorum.insert(QuorumView::new(&quorum));
                self.history.check_records(*node, quorum);
                self.history.check_leader(*node, quorum);
            }
            let sides = self.processes.values_mut().flat_map(|view| &mut view.images);
            sides.for_each(|side| side.image = image.clone());
            self.history.images.insert(image.end_offset, image.clone());
        }
        self.records.check_image(&image);
        let mut all = Vec::new();
        for (topic, index, _) in image.topics().partitions() {
            let views = self.processes.iter();
            let replicas = Vec::from_iter(
                views.filter_map(|(node, view)| Some((*node, view.replica(topic.id, index)?))),
            );
            self.records.adopt(&replicas);
            if has_lost_metadata {
                // A reassignment may give a broker back a log of the lost history.
                let model = &mut self.records[PartitionKey { topic_id: topic.id.0, index }];
                for node in
                    self.processes.keys().filter(|node| replicas.iter().all(|it| it.0 != **node))
                {
                    model.replicas.entry(*node).or_default().stale_from = Some(0);
                }
            }
            all.extend(replicas);
        }
        for (node, replica) in all {
            self.records.check_replica(node, &replica, Extent::WholeLog);
        }
    }

    pub fn quorum(&self, node: NodeId) -> Option<Arc<Quorum>> {
        self.processes.get(&node)?.quorum.as_ref()?.quorum.upgrade()
    }

    /// Also finds a replica while a rewind suspends the checks.
    pub fn replica(&self, node: NodeId, topic_id: TopicId, index: i32) -> Option<Arc<Partition>> {
        self.processes.get(&node)?.replica(topic_id, index)
    }

    pub fn term(&self) -> i32 {
        self.history.term_by_node.values().copied().max().unwrap_or(0)
    }

    pub fn newest_image(&self) -> Arc<Image> {
        if self.rewind == Some(Rewind::Metadata) {
            let active = self.active_controller().map(|node| &self.processes[&node].images[0]);
            return active.and_then(ImageView::current).unwrap_or_default();
        }
        self.history.images.values().next_back().cloned().unwrap_or_default()
    }

    /// The image of the first side of `node` that has started.
    pub fn image(&self, node: NodeId) -> Arc<Image> {
        self.processes[&node].images[0].image.clone()
    }

    /// The images that any node has had, from `since` on.
    pub fn images_since(&self, since: &Image) -> Vec<Arc<Image>> {
        self.history.images.range(since.end_offset..).map(|(_, image)| image.clone()).collect()
    }

    /// Whether any image since `since` has shown `node` fenced.
    pub fn was_fenced(&self, node: NodeId, since: &Image) -> bool {
        let mut images = self.history.images.range(since.end_offset..);
        images.any(|(_, image)| image.broker(BrokerId(node)).is_some_and(|it| it.is_fenced))
    }

    fn active_controllers(&self) -> impl Iterator<Item = NodeId> {
        let is_active = |view: &ProcessView| view.quorum.iter().any(QuorumView::accepts_changes);
        self.processes.iter().filter(move |(_, view)| is_active(view)).map(|(node, _)| *node)
    }

    pub fn active_controller(&self) -> Option<NodeId> {
        self.active_controllers().next()
    }

    /// Whether the voters are exactly the controllers of `topology`, each with its present disk.
    pub fn do_all_controllers_vote(&self, topology: &Topology) -> bool {
        let keys = topology.controllers.iter().map(|node| Some(self.quorum(*node)?.key()));
        let leader = self.active_controller().and_then(|node| self.quorum(node));
        leader.is_some_and(|leader| {
            leader.describe().voters.iter().map(|voter| Some(voter.key)).eq(keys)
        })
    }

    /// Says what keeps the running nodes from being a complete cluster.
    pub fn find_defect(&mut self, topology: &Topology) -> Option<String> {
        if self.active_controller().is_none() {
            return Some("no controller is active".to_owned());
        }
        if !self.do_all_controllers_vote(topology) {
            return Some("a controller is not a voter".to_owned());
        }
        if self.rewind.is_some() {
            match self.find_disagreement() {
                None => self.resume_checks(),
                disagreement => return disagreement,
            }
        }
        for (node, view) in &self.processes {
            for ImageView { image, .. } in &view.images {
                if image.end_offset < self.history.committed_end {
                    return Some(format!("node {node} is behind, at offset {}", image.end_offset));
                }
            }
        }
        let image = self.newest_image();
        let alive: Vec<_> = image.alive_brokers().map(|broker| broker.id.0).collect();
        if alive != topology.brokers {
            return Some(format!("only the brokers {alive:?} are unfenced"));
        }
        self.records.find_defect()
    }
}

impl History {
    /// Returns whether the node has begun to lead.
    fn check_leader(&mut self, node: NodeId, view: &mut QuorumView) -> bool {
        if let Some(QuorumLeader { epoch, node_id, .. }) = take_change(&mut view.leader) {
            // It may be a term that the node has only heard of, and is free to forget.
            let previous = self.term_by_node.get(&node).copied().unwrap_or(0);
            assert!(epoch >= previous, "the term of node {node} fell from {previous} to {epoch}");
            node_id.into_iter().for_each(|leader| self.record_leader(epoch, leader));
        }
        let Some(leadership) = take_change(&mut view.leadership) else { return false };
        let own_term = self.term_by_node.entry(node).or_default();
        *own_term = leadership.epoch.max(*own_term);
        if leadership.is_leader {
            self.record_leader(leadership.epoch, node);
        }
        leadership.is_leader
    }

    fn record_leader(&mut self, term: i32, leader: NodeId) {
        let first = *self.leader_by_term.entry(term).or_insert(leader);
        assert_eq!(first, leader, "term {term} has two leaders");
    }

    fn check_records(&mut self, node: NodeId, view: &mut QuorumView) {
        let Some(quorum) = view.quorum.upgrade() else { return };
        let end = quorum.high_watermark();
        if end == view.checked_end {
            return;
        }
        assert!(end > view.checked_end, "the committed offset of node {node} fell to {end}");
        let from = view.checked_end.max(quorum.start_offset());
        for entry in quorum.read(from, usize::MAX).expect("committed records") {
            let first = self.records.entry(entry.position.0).or_insert_with(|| entry.clone());
            assert_eq!(*first, entry, "node {node} committed another record");
        }
        view.checked_end = end;
        self.committed_end = self.committed_end.max(end);
    }

    fn check_image(&mut self, node: NodeId, view: &mut ImageView) {
        let publisher = take_change(&mut view.applied).and_then(|_| view.publisher.upgrade());
        let Some(image) = publisher.map(|publisher| publisher.image()) else { return };
        let before = std::mem::replace(&mut view.image, image.clone());
        let end = image.end_offset;
        assert!(end >= before.end_offset, "the image of node {node} went back to offset {end}");
        assert!(end <= self.committed_end, "node {node} published the uncommitted offset {end}");
        for broker in image.brokers() {
            let previous = before.broker(broker.id).map_or(0, |broker| broker.epoch);
            assert!(broker.epoch >= previous, "the epoch fell from {previous}: {broker:?}");
        }
        let first = self.images.entry(end).or_insert_with(|| image.clone());
        if !self.keeps_only_newest_image {
            assert_eq!(*first, image, "node {node} has another image");
        } else if self.images.len() > 1 {
            self.images.pop_first();
        }
    }
}

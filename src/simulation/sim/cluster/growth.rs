//! How the work of a cluster grows with its size. Clusters of several sizes take the same steps in
//! one term of the quorum, and no step's work may grow faster than what the step changes.
//!
//! Virtual time does not show how long a thread computes, so work is counted, not timed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use kafka_protocol::messages::TopicName;
use uuid::Uuid;

use super::client::Destination;
use super::hosts::SimCluster;
use super::topology::{BROKER_PORT, CONTROLLER_PORT, NodeId, Topology};
use super::{RECOVERY_TIME, topics};
use ottla_base::env::Traffic;
use ottla_metadata::{Image, MetadataDelta};

/// Each of the three racks has one controller, and one replica of each partition.
const CONTROLLERS: [NodeId; 3] = [1, 2, 3];
const TOPICS_PER_REQUEST: usize = 50;
/// One of this many topics has records, in all its partitions.
const WRITTEN_TOPIC_STRIDE: usize = 100;
/// Chance decides which changes share a message, so a count may exceed its proportion by this factor.
const TOLERANCE: f64 = 1.5;
/// What a follower and one of its leaders exchange each second while nothing changes.
const IDLE_PAIR_TRAFFIC: Traffic = Traffic { messages: 4, bytes: 250 };
/// The most traffic that one change causes at the brokers' ports, in a cluster of any size.
const CHANGE_TRAFFIC_MAX: Traffic = Traffic { messages: 16, bytes: 3_000 };
/// The most bytes for each partition of a new fetch session.
const SESSION_ENTRY_BYTES_MAX: u64 = 200;

#[derive(Debug, Clone, Copy)]
struct ClusterSize {
    brokers: i32,
    topics: usize,
    partitions_per_topic: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    EmptyStart,
    Creation,
    Idleness,
    NewTopic,
    RackLoss,
    RackReturn,
    Shutdown,
    FullStart,
}

const RACK_STEPS: &[Step] = {
    use Step::*;
    &[EmptyStart, Creation, Idleness, NewTopic, RackLoss, RackReturn]
};
/// These would double the time that the largest cluster takes.
const RESTART_STEPS: &[Step] = &[Step::Shutdown, Step::FullStart];

/// What a step has changed, and the work that it took.
#[derive(Debug)]
struct StepCounts {
    step: Step,
    nodes: usize,
    partitions: usize,
    /// The brokers and the partitions that differ afterwards.
    changes: usize,
    /// The pairs of a leader and a follower, before or after the step, whichever are more.
    pairs: usize,
    /// How long the traffic was counted.
    window: Duration,
    records: i64,
    controller_traffic: Traffic,
    broker_traffic: Traffic,
}

fn count_changes(delta: &MetadataDelta) -> usize {
    let brokers = delta.after.brokers().filter(|it| delta.before.broker(it.id) != Some(*it));
    brokers.count() + delta.changed_partitions().count()
}

fn count_pairs(image: &Image) -> usize {
    let mut pairs = BTreeSet::new();
    for (_, _, partition) in image.topics().partitions() {
        let Some(leader) = partition.leader else { continue };
        pairs.extend(partition.isr.iter().filter(|id| **id != leader).map(|id| (leader, *id)));
    }
    pairs.len()
}

impl SimCluster {
    async fn create_topics(&self, numbers: Range<usize>, partition_count: i32) -> Vec<Uuid> {
        let (mut client, mut ids) = (self.client(), Vec::new());
        client.insist();
        for numbers in Vec::from_iter(numbers).chunks(TOPICS_PER_REQUEST) {
            let mut request = topics::create_request("", partition_count, client.factor);
            let template = request.topics.remove(0);
            let names = numbers.iter().map(|number| TopicName(format!("topic-{number}").into()));
            request.topics.extend(names.map(|name| template.clone().with_name(name)));
            let response =
                client.request(Destination::AnyBroker, &request, 7, |it| it.topics[0].error_code);
            for result in response.await.expect("served").topics {
                assert_eq!(result.error_code, 0, "{result:?}");
                ids.push(result.topic_id);
            }
        }
        ids
    }

    async fn write_to_modelled_topics(&self, partition_count: i32) {
        let topic_ids = Vec::from_iter(self.model().topics.existing.keys().copied());
        let writers = topic_ids.into_iter().map(|topic_id| {
            let mut client = self.client();
            client.insist();
            client.learn_leaders();
            self.client_env.tasks.spawn_data(async move {
                for index in 0..partition_count {
                    topics::produce(&mut client, topic_id, index).await.expect("acknowledged");
                }
            })
        });
        for writer in Vec::from_iter(writers) {
            writer.await.expect("finished");
        }
    }

    /// Cuts the power of a rack whose controller is not the active one, and waits until the other
    /// racks lead all partitions.
    async fn lose_rack(&mut self) {
        let rack = self.topology.rack(self.active_controller() + 1);
        let mut nodes = self.topology.nodes();
        nodes.retain(|node| self.topology.rack(*node) == rack);
        self.cut_power(&nodes).await;
        let has_failed_over = |cluster: &Self| {
            let image = cluster.image();
            image.topics().partitions().all(|(_, _, it)| {
                it.isr.len() == 2 && it.leader.is_some_and(|id| !nodes.contains(&id.0))
            })
        };
        let limit = self.topology.session_timeout + RECOVERY_TIME;
        self.wait_until(limit, "the rack has left all ISRs", has_failed_over).await;
    }

    async fn take_step(&mut self, step: Step, size: ClusterSize) {
        match step {
            Step::EmptyStart | Step::RackReturn | Step::FullStart => self.start_all().await,
            Step::Creation => {
                let ids = self.create_topics(0..size.topics, size.partitions_per_topic).await;
                let partitions = vec![BTreeMap::new(); size.partitions_per_topic as usize];
                let written = ids.into_iter().step_by(WRITTEN_TOPIC_STRIDE);
                self.model().topics.existing.extend(written.map(|id| (id, partitions.clone())));
            }
            Step::Idleness => return,
            Step::NewTopic => _ = self.create_topics(size.topics..size.topics + 1, 1).await,
            Step::RackLoss => return self.lose_rack().await,
            Step::Shutdown => return self.stop(&self.topology.brokers.clone()).await,
        }
        self.wait_until_complete(RECOVERY_TIME).await;
        assert_eq!(self.observer().find_disagreement(), None);
    }

    /// Counts for whole heartbeat intervals, so that it does not matter when the timers are due.
    async fn count_step(&mut self, step: Step, size: ClusterSize) -> StepCounts {
        let take_traffic =
            |it: &Self| [CONTROLLER_PORT, BROKER_PORT].map(|port| it.network.take_traffic(port));
        let (before, started) = (self.image(), self.clock.now());
        take_traffic(self);
        self.take_step(step, size).await;
        let (duration, interval) = (self.clock.now() - started, self.topology.heartbeat_interval());
        let window = interval * (duration.div_duration_f64(interval) as u32 + 1);
        self.clock.sleep_until(started + window).await;
        let [controller_traffic, broker_traffic] = take_traffic(self);
        let delta = MetadataDelta::between(before, self.image());
        StepCounts {
            step,
            nodes: self.topology.nodes().len(),
            partitions: delta.after.topics().partitions().count(),
            changes: count_changes(&delta),
            pairs: count_pairs(&delta.before).max(count_pairs(&delta.after)),
            window,
            records: delta.after.end_offset - delta.before.end_offset,
            controller_traffic,
            broker_traffic,
        }
    }
}

/// Takes the steps, and asserts that they need no election and keep all acknowledged records.
fn count_steps(size: ClusterSize, steps: &[Step]) -> Vec<StepCounts> {
    let brokers = Vec::from_iter((1..=size.brokers).map(|number| CONTROLLERS[2] + number));
    let topology = Topology { rack_count: Some(3), ..Topology::new(&CONTROLLERS, &brokers) };
    let replicas = 3 * size.topics * size.partitions_per_topic as usize;
    println!("{} brokers with {replicas} replicas", size.brokers);
    SimCluster::run(0, topology.replicated(3, 2), async |cluster| {
        cluster.observer().keep_only_newest_image();
        for node in CONTROLLERS {
            cluster.start(node).await;
        }
        let is_founded = |it: &SimCluster| it.observer().do_all_controllers_vote(&it.topology);
        cluster.wait_until(RECOVERY_TIME, "the quorum is founded", is_founded).await;
        let (term, mut all_counts) = (cluster.term(), Vec::new());
        for &step in steps {
            if matches!(step, Step::RackLoss | Step::RackReturn) {
                cluster.write_to_modelled_topics(size.partitions_per_topic).await;
            }
            let counts = cluster.count_step(step, size).await;
            println!("  {counts:?}");
            assert_eq!(cluster.term(), term, "the quorum had an election during {step:?}");
            assert_broker_traffic(&counts);
            all_counts.push(counts);
        }
        let mut client = cluster.client();
        client.learn_leaders();
        topics::verify_all(&mut client).await;
        all_counts
    })
}

/// Changes share fewer messages the more brokers there are, so this is a bound and not a proportion.
fn assert_broker_traffic(counts: &StepCounts) {
    let (changes, pairs) = (counts.changes as u64, counts.pairs as u64);
    let pair_seconds = pairs * counts.window.as_secs();
    let messages_max =
        pair_seconds * IDLE_PAIR_TRAFFIC.messages + changes * CHANGE_TRAFFIC_MAX.messages;
    assert!(
        counts.broker_traffic.messages <= messages_max,
        "over {messages_max} messages: {counts:?}"
    );
    // Each of a partition's two followers begins a new fetch session for it, and so names again all
    // that it follows on that leader.
    let entries = (2 * changes).min(pairs) * (2 * counts.partitions as u64).div_ceil(pairs.max(1));
    let bytes_max = pair_seconds * IDLE_PAIR_TRAFFIC.bytes
        + changes * CHANGE_TRAFFIC_MAX.bytes
        + entries * SESSION_ENTRY_BYTES_MAX;
    assert!(counts.broker_traffic.bytes <= bytes_max, "over {bytes_max} bytes: {counts:?}");
}

fn assert_proportion(small: &StepCounts, large: &StepCounts) {
    let growth =
        |count: fn(&StepCounts) -> u64| count(large).max(1) as f64 / count(small).max(1) as f64;
    let check = |name: &str, count: fn(&StepCounts) -> u64, allowed: f64| {
        let (step, actual) = (large.step, growth(count));
        assert!(
            actual <= allowed * TOLERANCE,
            "{step:?}: {name} grew {actual:.1}-fold, and their cause {allowed:.1}-fold"
        );
    };
    let changes = growth(|it| it.changes as u64);
    check("records", |it| it.records as u64, changes);
    // A change is made to each node's copy of the metadata.
    let copies = changes * growth(|it| it.nodes as u64);
    check("messages of controllers", |it| it.controller_traffic.messages, copies);
    check("bytes of controllers", |it| it.controller_traffic.bytes, copies);
}

/// Compares each size with the one before it.
fn assert_proportions(sizes: [ClusterSize; 3], steps: &[Step]) {
    for pair in sizes.map(|size| count_steps(size, steps)).windows(2) {
        pair[0].iter().zip(&pair[1]).for_each(|(small, large)| assert_proportion(small, large));
    }
}

#[test]
fn work_grows_no_faster_than_what_a_step_changes() {
    let size = |brokers, topics| ClusterSize { brokers, topics, partitions_per_topic: 12 };
    assert_proportions(
        [size(3, 2), size(3, 8), size(6, 16)],
        &[RACK_STEPS, RESTART_STEPS].concat(),
    );
}

#[test]
#[ignore = "for long runs: it takes minutes, and 9 GB of memory"]
fn a_hundred_brokers_with_300_000_replicas_lose_a_rack_and_recover() {
    let size = |brokers, topics| ClusterSize { brokers, topics, partitions_per_topic: 100 };
    assert_proportions([size(12, 20), size(12, 100), size(100, 1_000)], RACK_STEPS);
}

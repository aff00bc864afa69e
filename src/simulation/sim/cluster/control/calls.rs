//! Random resets, snapshots and restores, which take turns with a test's work on topics of its own.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::super::client::Destination;
use super::super::hosts::SimCluster;
use super::super::pick;
use super::super::topics;
use super::actions::Actor;
use super::model::{ControlModel, TopicModel};
use super::named;
use ottla_base::env::Random;
use ottla_node::TestError;

pub const TOPICS: [&str; 3] = ["a", "b", "c"];
const SNAPSHOTS: [&str; 2] = ["first", "second"];
const ROUND_COUNT: usize = 3;

struct Run<'a> {
    cluster: &'a mut SimCluster,
    random: Random,
    model: &'a mut ControlModel,
}

#[derive(Default)]
pub struct TestCalls(ControlModel);

impl TestCalls {
    pub async fn run(&mut self, cluster: &mut SimCluster) {
        self.0.snapshots.insert("start", Default::default());
        let mut run = Run { random: cluster.random.clone(), cluster, model: &mut self.0 };
        for _ in 0..ROUND_COUNT {
            run.model.verify(run.cluster).await;
            run.work().await;
            run.control().await;
            run.cluster.start_complete().await;
        }
        // This also waits for the markers of the last commit, which an operator's abort would overtake.
        run.model.verify(run.cluster).await;
    }

    /// Asserts that the faults since the calls have changed nothing but what they were excused for.
    pub async fn verify(&mut self, cluster: &SimCluster) {
        self.0.verify(cluster).await;
    }
}

impl Run<'_> {
    async fn work(&mut self) {
        let mut actor = self.cluster.actor();
        for _ in 0..=self.random.below(12) {
            let name = pick(&self.random, &TOPICS);
            let Some(topic) = self.model.live.get_mut(name) else {
                let count = 1 + self.random.below(3) as usize;
                actor.create(name, count as i32).await;
                let partitions = vec![BTreeSet::new(); count];
                self.model.live.insert(name, TopicModel { partitions, committed: None });
                continue;
            };
            let index = self.random.below(topic.partitions.len() as u64) as usize;
            match self.random.below(12) {
                0 => {
                    let id = actor.topic_id(name);
                    actor.0.insist();
                    topics::delete(&mut actor.0, Destination::AnyBroker, id).await;
                    self.model.live.remove(name);
                    self.model.ids.remove(name);
                    // The topic's offsets are deleted in the background.
                    self.cluster.clock.sleep(std::time::Duration::from_millis(200)).await;
                }
                1 | 2 => {
                    let offset = self.random.below(100) as i64;
                    actor.commit(Actor::commit_request(name, offset, -1)).await;
                    topic.committed = Some(offset);
                    self.model.doubtful_offsets.remove(name);
                }
                _ => topic.partitions[index].append(&mut actor.write(name, index as i32).await),
            }
        }
    }

    /// Makes one call, perhaps while a transaction is open.
    async fn control(&mut self) {
        let mut actor = self.cluster.actor();
        let topic = self.model.live.keys().next().copied();
        let mut txn = None;
        if let Some(name) = topic.filter(|_| self.random.below(2) == 0) {
            let producer = actor.init_producer(true).await;
            txn = Some((name, producer, actor.write_as(name, producer).await));
        }
        // A cluster with a bucket refuses snapshots.
        let call_count = if self.cluster.store.is_some() { 2 } else { 7 };
        let call = self.random.below(call_count);
        tracing::info!(call, "test call");
        let has_aborted = match call {
            0 => self.reset_under_writes().await,
            1 => self.call_without_a_node().await,
            2 | 3 => self.snapshot().await.map(|()| false).expect("a snapshot"),
            _ => {
                let names = Vec::from_iter(self.model.snapshots.keys().copied());
                let name = pick(&self.random, &names);
                self.cluster.restore_snapshot(name).await.expect("restored");
                self.model.restore(name);
                true
            }
        };
        if let Some((name, producer, value)) = txn {
            actor.end_txn(producer, !has_aborted).await;
            if let Some(topic) = self.model.live.get_mut(name).filter(|_| !has_aborted) {
                topic.partitions[0].insert(value);
            }
        }
    }

    async fn snapshot(&mut self) -> Result<(), TestError> {
        let name = pick(&self.random, &SNAPSHOTS);
        self.cluster.control().snapshot(named(name)).await?;
        self.model.snapshot(name);
        Ok(())
    }

    async fn reset(&mut self) -> Result<(), TestError> {
        let names = self.model.live.keys().copied();
        let keep = Vec::from_iter(names.skip(1).filter(|_| self.random.below(2) == 0));
        self.cluster.reset(&keep).await?;
        self.model.reset(&keep);
        Ok(())
    }

    /// What was acknowledged before the reset is gone, and what was sent after it is there.
    async fn reset_under_writes(&mut self) -> bool {
        let Some(name) = self.model.live.keys().next().copied() else { return false };
        let is_over = Arc::new(AtomicBool::new(false));
        let (mut writer, is_told) = (self.cluster.actor(), is_over.clone());
        let before = writer.write(name, 0).await;
        let writing = self.cluster.client_env.tasks.spawn_data(async move {
            let mut written = BTreeSet::new();
            while !is_told.load(Ordering::Relaxed) {
                written.append(&mut writer.write(name, 0).await);
                writer.0.env.clock.sleep(std::time::Duration::from_millis(1)).await;
            }
            written
        });
        self.reset().await.expect("reset");
        let last_before_end = self.cluster.model().last_value;
        self.cluster.clock.sleep(std::time::Duration::from_millis(20)).await;
        is_over.store(true, Ordering::Relaxed);
        let mut written = writing.await.expect("finished");
        let found = self.cluster.actor().read(name, 0).await;
        assert!(found.is_subset(&written) && found.is_disjoint(&before), "{found:?}");
        assert!(found.is_superset(&written.split_off(&(last_before_end + 1))), "{found:?}");
        self.model.live.entry(name).and_modify(|topic| topic.partitions[0] = found);
        true
    }

    /// A call either does all its work without the node, or names it and changes nothing.
    async fn call_without_a_node(&mut self) -> bool {
        let others = self.cluster.topology.brokers[1..].to_vec();
        if others.is_empty() {
            return false;
        }
        let node = pick(&self.random, &others);
        self.cluster.kill(&[node]).await;
        let is_reset = self.random.below(2) == 0 || self.cluster.store.is_some();
        let result = if is_reset { self.reset().await } else { self.snapshot().await };
        match &result {
            Ok(()) => {}
            Err(TestError::Conflict(reason)) if reason.contains(&format!("node {node} ")) => {}
            Err(error) => panic!("without node {node}: {error:?}"),
        }
        self.cluster.start_complete().await;
        is_reset && result.is_ok()
    }
}

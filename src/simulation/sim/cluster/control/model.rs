//! What a cluster under test must have: its topics, their committed records and a group's offsets.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::super::super::model::RecordValue;
use super::super::hosts::SimCluster;
use super::super::model::PartitionKey;
use super::super::operator::abort_transactions;
use super::actions::GROUP;
use super::calls::TOPICS;
use ottla_base::common::{LeaderEpoch, Offset};
use ottla_metadata::GROUP_TOPIC;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicModel {
    pub partitions: Vec<BTreeSet<RecordValue>>,
    /// For the first partition.
    pub committed: Option<Offset>,
}

pub type Contents = BTreeMap<&'static str, TopicModel>;

#[derive(Clone, Default)]
pub struct SnapshotModel {
    contents: Contents,
    doubtful_offsets: BTreeSet<&'static str>,
}

#[derive(Default)]
pub struct ControlModel {
    pub live: Contents,
    pub snapshots: BTreeMap<&'static str, SnapshotModel>,
    /// The id that clients have last seen for each name. Only their own deletion frees them of it.
    pub ids: BTreeMap<&'static str, Uuid>,
    /// A fault has taken records of the group while these topics were gone, perhaps the deletion of their offsets.
    pub doubtful_offsets: BTreeSet<&'static str>,
    /// The last epoch that clients have seen, and whether there has been a restore since.
    epochs: BTreeMap<(Uuid, i32), (LeaderEpoch, bool)>,
}

impl ControlModel {
    pub fn reset(&mut self, keep: &[&str]) {
        for (name, topic) in &mut self.live {
            topic.committed = None;
            if !keep.contains(name) {
                topic.partitions.iter_mut().for_each(BTreeSet::clear);
            }
        }
    }

    pub fn snapshot(&mut self, name: &'static str) {
        let (contents, doubtful_offsets) = (self.live.clone(), self.doubtful_offsets.clone());
        self.snapshots.insert(name, SnapshotModel { contents, doubtful_offsets });
    }

    pub fn restore(&mut self, snapshot: &str) {
        let SnapshotModel { contents, doubtful_offsets } = self.snapshots[snapshot].clone();
        self.doubtful_offsets = doubtful_offsets;
        let before = std::mem::replace(&mut self.live, contents);
        for (name, topic) in &mut self.live {
            let count = before.get(name).map_or(0, |it| it.partitions.len());
            topic.partitions.resize(count.max(topic.partitions.len()), BTreeSet::new());
        }
        self.epochs.values_mut().for_each(|(_, is_restored)| *is_restored = true);
    }

    /// Asserts that a complete cluster has the live contents, and that no identity has gone back.
    pub async fn verify(&mut self, cluster: &SimCluster) {
        let (image, mut actor) = (cluster.image(), cluster.actor());
        let topics = image.topics().iter().filter(|topic| TOPICS.contains(&&*topic.name));
        let names = Vec::from_iter(topics.map(|topic| &*topic.name));
        assert_eq!(names, Vec::from_iter(self.live.keys().copied()));
        if cluster.observer().records.has_coordinator_lost(GROUP_TOPIC, GROUP) {
            self.doubtful_offsets.extend(TOPICS.iter().filter(|it| !self.live.contains_key(*it)));
        }
        for (name, expected) in &mut self.live {
            let topic = image.topic(name).expect("a topic");
            assert_eq!(*self.ids.entry(name).or_insert(topic.id.0), topic.id.0, "the id of {name}");
            let mut found = TopicModel::default();
            for (index, partition) in &topic.partitions {
                let now = (partition.leader_epoch, false);
                let seen = self.epochs.insert((topic.id.0, *index), now);
                assert!(seen <= Some(now), "{name}-{index} has {now:?} after {seen:?}");
                let key = PartitionKey { topic_id: topic.id.0, index: *index };
                if cluster.observer().records.has_lost(key) {
                    abort_transactions(&mut cluster.insisting_client(), key, &|_| true).await;
                }
                found.partitions.push(actor.read(name, *index).await);
            }
            found.committed = actor.committed(name).await;
            let records = &cluster.observer().records;
            for (index, key) in records.keys_of(name).into_iter().enumerate() {
                if records.has_lost(key) {
                    expected.partitions[index] = found.partitions[index].clone();
                }
            }
            if self.doubtful_offsets.remove(name)
                || records.has_coordinator_lost(GROUP_TOPIC, GROUP)
            {
                expected.committed = found.committed;
            }
            assert_eq!(found, *expected, "topic {name}");
        }
    }
}

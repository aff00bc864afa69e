//! A fixture that runs a [`GroupCoordinator`] on in-memory journals and publishes metadata to it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;

use super::fixture::default_config;
use super::*;
use ottla_base::common::BrokerId;
use ottla_base::env::Env;
use ottla_base::machine::testing::{MemoryJournal, simulated_env};
use ottla_base::machine::{Journal, Position};
use ottla_metadata::{GROUP_TOPIC, Image, MetadataDelta, MetadataSubscriber};
use ottla_protocol::records::metadata as records;
use records::MetadataRecord;

const LOCAL_BROKER: BrokerId = BrokerId(1);

type MemoryJournals = Arc<Mutex<BTreeMap<i32, Arc<MemoryJournal>>>>;

pub struct CoordinatorFixture {
    pub env: Env,
    pub coordinator: GroupCoordinator,
    config: GroupKeys,
    journals: MemoryJournals,
    image: Arc<Image>,
}

impl CoordinatorFixture {
    /// Starts with three partitions of `__consumer_offsets`, of which this broker leads 0 and 1,
    /// and a topic `t` with one partition.
    pub async fn start() -> Self {
        Self::start_with(simulated_env(1), default_config(), 1).await
    }

    /// Like [`Self::start`], with the given number of `partitions` in topic `t`.
    pub async fn start_with(env: Env, config: GroupKeys, partitions: usize) -> Self {
        let journals = MemoryJournals::default();
        let coordinator = new_coordinator(&env, &config, &journals);
        let mut fixture = Self { env, coordinator, config, journals, image: Arc::default() };
        fixture.add_topic(GROUP_TOPIC, 1, &[1, 1, 2]);
        fixture.add_topic("t", 2, &vec![1; partitions]);
        fixture.settle().await;
        fixture
    }

    /// Replaces the coordinator with a new one on the same journals, as after a crash.
    pub fn restart(&mut self) {
        self.coordinator.stop();
        self.coordinator = new_coordinator(&self.env, &self.config, &self.journals);
        self.coordinator
            .on_metadata_update(&MetadataDelta::between(Arc::default(), self.image.clone()));
    }

    /// Waits until all tasks are idle.
    pub async fn settle(&self) {
        self.env.clock.sleep(std::time::Duration::from_millis(1)).await;
    }

    pub fn publish(&mut self, changes: &[MetadataRecord]) {
        let mut after = Image::clone(&self.image);
        for record in changes {
            let position = Position(after.end_offset);
            after.apply(record, position);
        }
        let after = Arc::new(after);
        self.coordinator
            .on_metadata_update(&MetadataDelta::between(self.image.clone(), after.clone()));
        self.image = after;
    }

    /// Creates a topic with one partition on each of `brokers`.
    pub fn add_topic(&mut self, name: &str, id: u128, brokers: &[i32]) {
        self.publish(&topic_records(name, id, brokers));
    }

    pub fn journal(&self, partition: i32) -> Arc<MemoryJournal> {
        self.journals.lock().expect("the lock is not poisoned")[&partition].clone()
    }

    /// Finds a group id that hashes to `partition` of `__consumer_offsets`.
    pub fn group_id_for_partition(&self, partition: i32) -> GroupId {
        let mut ids = (0..).map(|n| GroupId::from(format!("g{n}")));
        let id = ids.find(|id| self.coordinator.coordinator_partition(id) == partition);
        id.expect("some group id hashes to every partition")
    }
}

/// The metadata records that create a topic with one partition on each of `brokers`.
pub fn topic_records(name: &str, id: u128, brokers: &[i32]) -> Vec<MetadataRecord> {
    let topic_id = uuid::Uuid::from_u128(id);
    let partitions = (0..).zip(brokers).map(|(partition_id, broker)| {
        let partition = records::PartitionRecord {
            partition_id,
            topic_id,
            replicas: vec![*broker],
            isr: vec![*broker],
            leader: *broker,
            directories: vec![uuid::Uuid::nil()],
            ..Default::default()
        };
        partition.into()
    });
    let topic = records::TopicRecord { name: name.into(), topic_id, ..Default::default() };
    std::iter::once(topic.into()).chain(partitions).collect()
}

fn new_coordinator(env: &Env, config: &GroupKeys, journals: &MemoryJournals) -> GroupCoordinator {
    let shared_journals = journals.clone();
    let open_journal = move |partition| {
        let mut shared_journals = shared_journals.lock().expect("the lock is not poisoned");
        let journal = shared_journals.entry(partition).or_insert_with(MemoryJournal::new).clone();
        Some(journal as Arc<dyn Journal>)
    };
    let config = Arc::new(ArcSwap::from_pointee(config.clone()));
    GroupCoordinator::new(
        env.clone(),
        LOCAL_BROKER,
        config,
        Box::new(open_journal),
        Arc::new(|_| {}),
        Default::default(),
    )
}

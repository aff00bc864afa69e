//! The share coordinator on an in-memory journal and virtual time.

use std::sync::Arc;
use std::time::Duration;

use super::ShareStateError::*;
use super::StateOperation::*;
use super::*;
use ottla_base::common::{BrokerId, TopicId};
use ottla_base::env::Env;
use ottla_base::machine::testing::{MemoryJournal, simulated_env};
use ottla_base::machine::{Journal, Position};
use ottla_config::BrokerConfig;
use ottla_metadata::{Image, MetadataDelta, MetadataSubscriber, SHARE_TOPIC};
use ottla_protocol::records::metadata::{PartitionRecord, TopicRecord};
use ottla_protocol::records::share_state::{SharePartitionKey, ShareState, StateBatch};

const TOPIC_ID: TopicId = TopicId(uuid::Uuid::from_u128(8));
const HOUR: Duration = Duration::from_secs(3_600);

struct ShareFixture {
    env: Env,
    journal: Arc<MemoryJournal>,
    coordinator: ShareCoordinator,
}

/// An image whose topics have one partition, in leader epoch 1.
fn image_with(names: &[&str]) -> Arc<Image> {
    let mut image = Image::default();
    for (topic_id, name) in (7..).map(uuid::Uuid::from_u128).zip(names) {
        let partition = PartitionRecord::default()
            .with_partition_id(0)
            .with_topic_id(topic_id)
            .with_replicas(vec![1])
            .with_directories(vec![uuid::Uuid::nil()])
            .with_isr(vec![1])
            .with_leader(1)
            .with_leader_epoch(1);
        for record in [
            TopicRecord { name: (*name).into(), topic_id, ..Default::default() }.into(),
            partition.into(),
        ] {
            image.apply(&record, Position(image.end_offset));
        }
    }
    Arc::new(image)
}

impl ShareFixture {
    /// Starts with the group `g` initialized at offset 0, in state epoch 2.
    async fn start() -> Self {
        let (env, journal) = (simulated_env(1), MemoryJournal::new());
        let (log, config) = (journal.clone(), BrokerConfig::default().share_coordinator);
        let journals = Box::new(move |_| Some(log.clone() as Arc<dyn Journal>));
        let coordinator =
            ShareCoordinator::new(env.clone(), BrokerId(1), config, journals, Default::default());
        let fixture = Self { env, journal, coordinator };
        fixture.publish(&[], &[SHARE_TOPIC, "t"]);
        fixture.fail_over(1).await;
        fixture.call("g", initialize(2, false)).await.unwrap();
        fixture
    }

    fn publish(&self, before: &[&str], after: &[&str]) {
        let delta = MetadataDelta::between(image_with(before), image_with(after));
        self.coordinator.on_metadata_update(&delta);
    }

    async fn fail_over(&self, epoch: i32) {
        self.journal.become_leader(epoch);
        self.env.clock.sleep(Duration::from_millis(1)).await;
    }

    async fn call(&self, group_id: &str, operation: StateOperation) -> ShareStateResult {
        let key = SharePartitionKey { group_id: group_id.into(), topic_id: TOPIC_ID, partition: 0 };
        self.coordinator.submit(0, &ShareStateParams { key, operation }).await
    }

    async fn states(&self) -> Vec<ShareState> {
        self.coordinator.list_states(0).await.unwrap().into_iter().map(|it| it.1).collect()
    }
}

fn initialize(state_epoch: i32, keeps_state: bool) -> StateOperation {
    Initialize { state_epoch, start_offset: 0, keeps_state }
}

fn accepted(start_offset: i64, offsets: &[i64]) -> ShareState {
    let batches = Vec::from_iter(offsets.iter().map(|&offset| StateBatch {
        first_offset: offset,
        last_offset: offset,
        delivery_state: 2,
        delivery_count: 1,
    }));
    let delivery_complete_count = offsets.len() as i32;
    ShareState { state_epoch: 2, start_offset, delivery_complete_count, batches }
}

fn write(start_offset: i64, offsets: &[i64]) -> StateOperation {
    Write { leader_epoch: 0, change: accepted(start_offset, offsets) }
}

#[tokio::test(start_paused = true)]
async fn a_read_fences_earlier_leaders_even_after_a_failover() {
    let fixture = ShareFixture::start().await;
    fixture.call("g", Read { leader_epoch: 1 }).await.unwrap();
    fixture.fail_over(2).await;
    assert_eq!(fixture.call("g", write(1, &[])).await, Err(FencedLeaderEpoch));
    assert_eq!(fixture.call("g", Read { leader_epoch: 0 }).await, Err(FencedLeaderEpoch));
}

#[tokio::test(start_paused = true)]
async fn late_copies_of_requests_take_nothing_back_but_a_reset_does() {
    let fixture = ShareFixture::start().await;
    for operation in [write(5, &[7]), write(1, &[2, 4]), initialize(2, true), initialize(1, true)] {
        fixture.call("g", operation).await.unwrap();
        assert_eq!(fixture.states().await, [accepted(5, &[7])]);
    }
    fixture.call("g", initialize(3, false)).await.unwrap();
    assert_eq!(fixture.call("g", write(9, &[])).await, Err(FencedStateEpoch));
    assert_eq!(fixture.states().await, [ShareState { state_epoch: 3, ..accepted(0, &[]) }]);
}

#[tokio::test(start_paused = true)]
async fn the_log_shrinks_to_one_snapshot_for_each_key_and_then_rests() {
    let fixture = ShareFixture::start().await;
    fixture.call("idle", initialize(2, false)).await.unwrap();
    for offset in 1..=1_200 {
        fixture.call("g", write(offset, &[2_000])).await.unwrap();
    }
    fixture.env.clock.sleep(HOUR).await;
    let entries = fixture.journal.entries();
    fixture.fail_over(2).await;
    fixture.env.clock.sleep(HOUR).await;
    assert_eq!((entries.len(), entries), (2, fixture.journal.entries()));
    assert_eq!(fixture.states().await, [accepted(1_200, &[2_000]), accepted(0, &[])]);
}

#[tokio::test(start_paused = true)]
async fn a_state_that_no_snapshot_could_hold_is_refused() {
    let fixture = ShareFixture::start().await;
    let offsets = Vec::from_iter((0..120_000).step_by(2));
    assert_eq!(fixture.call("g", write(0, &offsets)).await, Err(TooLarge));
    fixture.call("g", write(0, &offsets[..10_000])).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_missing_topic_loses_its_state_unless_the_image_is_older_than_the_leadership() {
    for (epoch, remaining) in [(1, 0), (2, 1)] {
        let fixture = ShareFixture::start().await;
        fixture.fail_over(epoch).await;
        fixture.publish(&[SHARE_TOPIC, "t"], &[SHARE_TOPIC]);
        tokio::task::yield_now().await;
        assert_eq!(fixture.states().await.len(), remaining);
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_state_can_be_written_again() {
    let fixture = ShareFixture::start().await;
    let offsets = Vec::from_iter((1..48_000).step_by(2));
    for _ in 0..2 {
        fixture.call("g", write(0, &offsets)).await.unwrap();
    }
}

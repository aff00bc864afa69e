//! Share groups: their members, the state of their partitions, and other types' requests for them.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::coordinator_fixture::CoordinatorFixture;
use super::fixture::*;
use super::*;
use crate::group::share::ShareHeartbeatParams;
use crate::share::{ShareStateError, ShareStateParams, StateOperation};
use ottla_protocol::records::metadata::{PartitionChangeRecord, RemoveTopicRecord};

fn share_heartbeat(group_id: &str, member_epoch: i32) -> ShareHeartbeatParams {
    ShareHeartbeatParams {
        group_id: group_id.into(),
        member_id: "m".into(),
        member_epoch,
        rack_id: None,
        topics: Some(["t".into()].into()),
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        pace: HeartbeatPace::Quick,
    }
}

/// A coordinator with one share group.
struct ShareFixture {
    base: CoordinatorFixture,
    id: GroupId,
    /// What the share coordinator has done, or `None` while it is away.
    operations: Arc<Mutex<Option<Vec<StateOperation>>>>,
}

impl ShareFixture {
    async fn start() -> Self {
        let mut base = CoordinatorFixture::start().await;
        // The image is to reach the journal's leader epoch.
        let election = PartitionChangeRecord::default().with_topic_id(uuid::Uuid::from_u128(1));
        base.publish(&vec![election.with_partition_id(0).with_leader(1).into(); 2]);
        let id = base.group_id_for_partition(0);
        let mut fixture = Self { base, id, operations: Arc::default() };
        fixture.restart().await;
        fixture
    }

    async fn restart(&mut self) {
        self.base.restart();
        let operations = self.operations.clone();
        self.base.coordinator.connect_share_state(Box::new(move |calls| {
            let results = Vec::from_iter(calls.into_iter().map(|call: ShareStateParams| {
                let mut operations = operations.lock().unwrap();
                operations.as_mut().ok_or(ShareStateError::NotAvailable)?.push(call.operation);
                Ok(Default::default())
            }));
            Box::pin(std::future::ready(results))
        }));
        self.base.settle().await;
    }

    /// Lets the share coordinator work for half a second, and returns what it has done.
    async fn serve_state(&self) -> Vec<StateOperation> {
        *self.operations.lock().unwrap() = Some(Vec::new());
        self.base.env.clock.sleep(Duration::from_millis(500)).await;
        self.operations.lock().unwrap().take().unwrap()
    }

    /// Returns the member's epoch and the number of its topics.
    async fn beat(&self, epoch: i32) -> (i32, usize) {
        let result = self.base.coordinator.share_heartbeat(share_heartbeat(&self.id, epoch)).await;
        result.map(|it| (it.member_epoch, it.assignment.unwrap_or_default().len())).unwrap()
    }

    async fn delete(&self) -> Result<(), GroupError> {
        self.base.coordinator.delete_group(&self.id).await
    }
}

fn initialize(state_epoch: i32) -> StateOperation {
    StateOperation::Initialize { state_epoch, start_offset: -1, keeps_state: true }
}

#[tokio::test(start_paused = true)]
async fn a_partition_is_assigned_as_soon_as_any_coordinator_has_had_it_initialized() {
    let mut fixture = ShareFixture::start().await;
    assert_eq!(fixture.beat(0).await, (2, 0));
    fixture.restart().await;
    assert_eq!(fixture.beat(2).await, (2, 0));
    assert_eq!(fixture.serve_state().await, [initialize(2)]);
    assert_eq!(fixture.beat(2).await, (3, 1));
    let entries = fixture.base.journal(0).entries();
    fixture.restart().await;
    assert_eq!((fixture.beat(2).await, fixture.serve_state().await), ((3, 1), vec![]));
    assert_eq!(fixture.base.journal(0).entries(), entries);
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_deletion_ends_before_the_topic_is_initialized_again() {
    let mut fixture = ShareFixture::start().await;
    fixture.beat(0).await;
    fixture.serve_state().await;
    assert_eq!(fixture.delete().await, Err(GroupClientError::GroupNotEmpty.into()));
    fixture.beat(-1).await;
    assert_eq!(fixture.delete().await, Err(RetriableGroupError::NotAvailable.into()));
    fixture.restart().await;
    assert_eq!(fixture.beat(0).await, (4, 0));
    assert_eq!(fixture.serve_state().await, [StateOperation::Delete]);
    assert_eq!((fixture.beat(4).await, fixture.serve_state().await), ((4, 0), vec![initialize(4)]));
    assert_eq!(fixture.beat(4).await, (5, 1));
}

#[tokio::test(start_paused = true)]
async fn a_group_forgets_a_deleted_topic_and_kafka_accepts_its_tombstones() {
    let mut fixture = ShareFixture::start().await;
    fixture.beat(0).await;
    fixture.serve_state().await;
    fixture.beat(2).await;
    fixture.base.publish(&[RemoveTopicRecord { topic_id: uuid::Uuid::from_u128(2) }.into()]);
    fixture.base.env.clock.sleep(Duration::from_secs(1)).await;
    let group = fixture.base.coordinator.read_share_group(&fixture.id).await.unwrap().unwrap();
    assert_eq!((group.state_topics().len(), fixture.beat(3).await), (0, (4, 0)));
    fixture.beat(-1).await;
    assert_eq!(fixture.delete().await, Ok(()));
    let (mut kafka, mut tombstones) = (KafkaReplay::default(), Vec::new());
    for record in fixture.base.journal(0).entries().into_iter().filter_map(|entry| entry.record) {
        assert_kafka_accepts(&mut kafka, &record);
        tombstones.extend(record.value.is_none().then(|| record.key.unwrap()[1]));
    }
    assert_eq!(tombstones, [14, 13, 10, 12, 15, 11]);
}

#[test]
fn an_empty_share_group_neither_expires_nor_serves_consumers() {
    let mut fixture = consumer_groups::fixture_with_topics(&[3]);
    let topics = Some(["t1".into()].into());
    fixture.call(ShareHeartbeatParams { topics, ..share_heartbeat("g", 0) }).unwrap();
    fixture.advance_ms(30 * 24 * 3_600_000);
    let listed = fixture.call(ListGroupsParams::default());
    assert_eq!((listed.len(), listed[0].group_type, listed[0].state), (1, "share", "Empty"));
    assert!(fixture.describe("g").unwrap_err().to_string().ends_with("is not a classic group."));
    assert_eq!(fixture.call(commit_as("", -1, 5)), Err(group_not_found(&"g".into())));
    let ticket = fixture.join(join_as(""));
    let error = fixture.expect_join_error(ticket).error;
    assert_eq!(error, GroupClientError::InconsistentProtocol.into());
}

#[test]
fn kafka_rejects_tombstones_that_are_early_or_missing() {
    let key = |kind: u8| [&[0, kind][..], b"\0\x01g"].concat();
    #[rustfmt::skip]
    let table: [(&[u8], &[u8], Option<u8>); 9] = [
        // values                   tombstones                  the first rejected
        (&[10, 11, 12, 13, 14, 15], &[14, 13, 12, 10, 15, 11], None),
        (&[17, 19, 20, 21, 22, 23], &[22, 21, 20, 19, 17, 23], None),
        (&[10, 11, 12, 13, 14],     &[10, 11, 12, 13, 14],     Some(10)),
        (&[11, 12, 15],             &[11, 12, 15],             Some(11)),
        (&[17],                     &[17],                     Some(17)),
        (&[17, 20, 21],             &[20, 21, 17],             Some(20)),
        (&[3, 5, 6],                &[8, 7, 6, 3],             Some(3)),
        // Compaction has removed the values, but not always a committed offset.
        (&[],                       &[17, 20, 23],             None),
        (&[1],                      &[17, 20, 23],             Some(17)),
    ];
    for (values, tombstones, expected) in table {
        let mut kafka = KafkaReplay::default();
        assert!(values.iter().all(|kind| kafka.accepts(&key(*kind), true)));
        let rejected = tombstones.iter().find(|kind| !kafka.accepts(&key(**kind), false));
        assert_eq!(rejected.copied(), expected, "{values:?}");
    }
}

//! The topics of a test's snapshot.

use super::*;
use ottla_base::common::{LeaderEpoch, TopicId};

fn restored(name: &str, id: u128, partitions: i32) -> RestoredTopic {
    RestoredTopic {
        name: name.into(),
        id: TopicId(Uuid::from_u128(id << 64)),
        replication_factor: 1,
        partitions,
        configs: Default::default(),
        leader_epoch: LeaderEpoch(7),
    }
}

#[test]
fn more_changes_than_fit_in_a_batch_are_all_made_and_not_repeated() {
    let mut fixture = ControllerFixture::new(1);
    fixture.create_topic("surplus", 1, 1);
    fixture.create_topic("t-1", 3, 1);
    let topics = Vec::from_iter((1..=5_001).map(|id| restored(&format!("t-{id}"), id, 1)));
    let request = RestoreTopicsParams { topics, next_producer_id: 5_000 };
    assert!(matches!(fixture.decide(&request).0, Ok(false)));
    assert!(fixture.image().topics().iter().all(|topic| topic.partition_count() > 0));
    assert!(matches!(fixture.submit(request.clone()), Ok(true)));
    assert_eq!(
        (fixture.image().topics().len(), fixture.image().next_producer_id()),
        (5_001, 5_000)
    );
    assert_eq!(fixture.partition_summary("t-1", 2), "isr 1 elr  leader 1 epoch 7");
    assert_eq!(fixture.decide(&request).1, []);
}

#[test]
fn an_id_that_another_topic_has_changes_nothing() {
    let mut fixture = ControllerFixture::new(1);
    fixture
        .submit(RestoreTopicsParams { topics: vec![restored("a", 1, 1)], next_producer_id: 0 })
        .unwrap();
    let request = RestoreTopicsParams { topics: vec![restored("b", 1, 1)], next_producer_id: 0 };
    let (response, records) = fixture.decide(&request);
    assert!(matches!(response, Err(ControllerError::TopicExists(_))) && records.is_empty());
}

/// Otherwise the next startup would take the snapshot's log for the one that was given up.
#[test]
fn a_partition_that_had_begun_anew_takes_a_log_of_before_that() {
    let mut fixture = ControllerFixture::new(1);
    fixture.create_topic("a", 1, 1);
    let topic = fixture.image().topic("a").unwrap().clone();
    let mut partition = ottla_metadata::PartitionRegistration::clone(topic.partition(0).unwrap());
    (partition.leader_epoch, partition.is_recovering) = (LeaderEpoch(1_000_000), true);
    fixture.replay(&[partition.to_record(topic.id.0, 0).into()]);
    let topics =
        vec![RestoredTopic { leader_epoch: LeaderEpoch(1_000_001), ..restored("a", 1, 1) }];
    fixture.submit(RestoreTopicsParams { topics, next_producer_id: 0 }).unwrap();
    assert_eq!(fixture.partition_summary("a", 0), "isr 1 elr  leader 1 epoch 1000001");
}

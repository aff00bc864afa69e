//! The coordinator on real runtimes: routing, leadership changes and topic resolution.

use super::coordinator_fixture::CoordinatorFixture;
use super::fixture::*;
use super::*;
use ottla_base::common::TopicId;
use ottla_base::machine::testing::on_virtual_time;
use ottla_base::machine::{NotReadyError, Record};
use ottla_protocol::records::metadata as records;
use records::MetadataRecord;

impl CoordinatorFixture {
    async fn commit(&self, params: OffsetCommitParams) -> Vec<String> {
        let results = self.coordinator.commit_offsets(params).await;
        results.iter().map(|topic| format!("{}: {}", topic.name, topic.summary())).collect()
    }
}

fn topic(id: TopicId, name: &str, partitions: &[i32]) -> OffsetCommitTopic {
    let to_commit = |partition: &i32| OffsetCommitPartition {
        partition: *partition,
        offset: 5,
        leader_epoch: -1,
        metadata: None,
    };
    OffsetCommitTopic {
        id,
        name: name.into(),
        partitions: partitions.iter().map(to_commit).collect(),
    }
}

/// Returns the number of classic groups and of committed offsets.
fn counts(coordinator: &GroupCoordinator) -> (usize, usize) {
    let totals = coordinator.count_groups();
    (totals.classic.values().sum(), totals.offsets)
}

#[test]
fn groups_on_another_broker_get_not_coordinator() {
    on_virtual_time(async {
        let fixture = CoordinatorFixture::start().await;
        for (partition, expected) in [(0, "ok"), (1, "ok"), (2, "not coordinator")] {
            let group_id = fixture.group_id_for_partition(partition);
            let params = OffsetCommitParams { group_id, ..commit_as("", -1, 1) };
            assert_eq!(fixture.commit(params).await, [format!("t: {expected}")]);
        }
        assert_eq!(counts(&fixture.coordinator), (2, 2));
        let listed = fixture.coordinator.list_groups(&ListGroupsParams::default()).await;
        assert_eq!(listed.map(|groups| groups.len()), Ok(2));
        fixture.coordinator.stop();
    });
}

#[test]
fn leadership_changes_produce_retriable_errors() {
    on_virtual_time(async {
        let fixture = CoordinatorFixture::start().await;
        let group_id = fixture.group_id_for_partition(0);
        let commit = || OffsetCommitParams { group_id: group_id.clone(), ..commit_as("", -1, 1) };
        assert_eq!(fixture.commit(commit()).await, ["t: ok"]);
        let join =
            JoinParams { group_id: group_id.clone(), requires_member_id: false, ..join_as("") };
        let coordinator = fixture.coordinator.clone();
        let waiting = fixture.env.tasks.spawn_data(async move {
            let joined = coordinator.join_group(join).await;
            joined.map(|joined| joined.generation_id).map_err(|rejection| rejection.error)
        });
        fixture.settle().await;
        let journal = fixture.journal(0);
        journal.resign(2);
        fixture.settle().await;
        assert_eq!(fixture.commit(commit()).await, ["t: not coordinator"]);
        assert_eq!(waiting.await.ok(), Some(Err(RetriableGroupError::NotCoordinator.into())));
        // Requests get `Loading` from the moment of the election until the shard has loaded.
        journal.become_leader(3);
        assert_eq!(fixture.commit(commit()).await, ["t: loading"]);
        let heartbeat = HeartbeatParams {
            group_id: group_id.clone(),
            generation_id: 1,
            member_id: "m".into(),
            group_instance_id: None,
        };
        assert_eq!(fixture.coordinator.heartbeat(heartbeat).await, Ok(()));
        fixture.settle().await;
        assert_eq!(fixture.commit(commit()).await, ["t: ok"]);
        journal.set_not_ready(Some(NotReadyError::NotEnoughReplicas));
        assert_eq!(fixture.commit(commit()).await, ["t: not available"]);
        fixture.coordinator.stop();
    });
}

/// Probe C051: unknown partitions are rejected individually, and the others are committed.
#[test]
fn commit_resolves_topics_before_it_validates_the_member() {
    on_virtual_time(async {
        let fixture = CoordinatorFixture::start().await;
        let group_id = fixture.group_id_for_partition(0);
        let none = TopicId::NONE;
        let t = TopicId(uuid::Uuid::from_u128(2));
        let other = TopicId(uuid::Uuid::from_u128(9));
        #[rustfmt::skip]
        let table: [(bool, Vec<OffsetCommitTopic>, &[&str]); 5] = [
            (false, vec![topic(none, "t", &[0, 9]), topic(none, "ghost", &[0])], &["t: no topic ok", "ghost: no topic"]),
            (false, vec![topic(none, "ghost", &[0]), topic(none, "t", &[0])],    &["ghost: no topic", "t: ok"]),
            (true,  vec![topic(t, "", &[0]), topic(other, "", &[0, 1])],         &[": no topic id no topic id", "t: ok"]),
            (true,  vec![topic(none, "t", &[0])],                                &["t: no topic id"]),
            (false, vec![topic(none, "t", &[9])],                                &["t: no topic"]),
        ];
        for (by_topic_id, topics, expected) in table {
            let params = OffsetCommitParams {
                group_id: group_id.clone(),
                by_topic_id,
                topics,
                ..commit_as("", -1, 1)
            };
            assert_eq!(fixture.commit(params).await, expected);
        }
        let last = fixture.journal(0).entries().pop().and_then(|entry| entry.record);
        let last = last.map(|record| GroupRecord::decode(&record));
        let Some(Ok(Some(GroupRecord::Offset { value: Some(value), .. }))) = last else {
            panic!("expected an offset record: {last:?}");
        };
        assert_eq!(value.topic_id, t, "the topic id is stored with the offset");
        // A group-level error applies only to the partitions that exist.
        let params = OffsetCommitParams {
            group_id: group_id.clone(),
            topics: vec![topic(none, "t", &[0, 9]), topic(none, "ghost", &[0])],
            ..commit_as("stranger", 1, 1)
        };
        assert_eq!(fixture.commit(params).await, ["t: no topic unknown member", "ghost: no topic"]);
        fixture.coordinator.stop();
    });
}

#[test]
fn offsets_are_fetched_by_name_and_by_id() {
    on_virtual_time(async {
        let fixture = CoordinatorFixture::start().await;
        let group_id = fixture.group_id_for_partition(0);
        fixture
            .commit(OffsetCommitParams { group_id: group_id.clone(), ..commit_as("", -1, 5) })
            .await;
        let t = TopicId(uuid::Uuid::from_u128(2));
        let other = TopicId(uuid::Uuid::from_u128(9));
        let requested =
            |id, name: &str| OffsetFetchTopic { id, name: name.into(), partitions: vec![0] };
        let by_id = vec![requested(other, ""), requested(t, "")];
        let by_name = vec![requested(TopicId::NONE, "ghost"), requested(TopicId::NONE, "t")];
        #[rustfmt::skip]
        let table = [
            // by id, requested, (id, name, offset, result is ok)
            (true,  Some(by_id),   vec![(t, "t", 5, true), (other, "", -1, false)]),
            (true,  None,          vec![(t, "t", 5, true)]),
            (false, Some(by_name), vec![(TopicId::NONE, "ghost", -1, true), (TopicId::NONE, "t", 5, true)]),
            (false, None,          vec![(TopicId::NONE, "t", 5, true)]),
        ];
        for (by_topic_id, topics, expected) in table {
            let params = OffsetFetchParams {
                group_id: group_id.clone(),
                topics,
                member_id: None,
                member_epoch: -1,
                require_stable: true,
                by_topic_id,
            };
            let fetched = fixture.coordinator.fetch_offsets(params).await.expect("offsets");
            let actual: Vec<_> = fetched
                .iter()
                .map(|t| (t.id, &*t.name, t.partitions[0].offset, t.partitions[0].result.is_ok()))
                .collect();
            assert_eq!(actual, expected, "by id: {by_topic_id}");
        }
        fixture.coordinator.stop();
    });
}

#[test]
fn invalid_requests_are_rejected_before_the_group_lookup() {
    on_virtual_time(async {
        let fixture = CoordinatorFixture::start().await;
        let join = |params: JoinParams| fixture.coordinator.join_group(params);
        let rejection = |error: GroupClientError| {
            Err(JoinGroupError { member_id: "m".into(), error: error.into() })
        };
        let no_group = JoinParams { group_id: "".into(), session_timeout_ms: 1, ..join_as("m") };
        assert_eq!(join(no_group).await, rejection(GroupClientError::InvalidGroupId));
        for sent_ms in [5_999, 1_800_001] {
            let params = JoinParams { session_timeout_ms: sent_ms, ..join_as("m") };
            let min_ms = 6_000;
            let max_ms = 1_800_000;
            let error = GroupClientError::InvalidSessionTimeout { sent_ms, min_ms, max_ms };
            assert_eq!(join(params).await, rejection(error));
        }
        // For compatibility with old clients, commits and describes may use an empty group id.
        let described = fixture.coordinator.describe_groups(vec!["".into()]).await;
        assert!(matches!(&described[..], [(_, Err(_))]));
        fixture.coordinator.stop();
    });
}

#[test]
fn deleting_a_topic_or_a_group_deletes_its_offsets() {
    on_virtual_time(async {
        let mut fixture = CoordinatorFixture::start().await;
        fixture.add_topic("u", 3, &[1]);
        for partition in [0, 1] {
            let params = OffsetCommitParams {
                group_id: fixture.group_id_for_partition(partition),
                topics: vec![topic(TopicId::NONE, "t", &[0]), topic(TopicId::NONE, "u", &[0])],
                ..commit_as("", -1, 1)
            };
            assert_eq!(fixture.commit(params).await, ["t: ok", "u: ok"]);
        }
        assert_eq!(counts(&fixture.coordinator), (2, 4));
        let topic_id = uuid::Uuid::from_u128(3);
        fixture.publish(&[MetadataRecord::RemoveTopic(records::RemoveTopicRecord { topic_id })]);
        fixture.settle().await;
        assert_eq!(counts(&fixture.coordinator), (2, 2));
        let delete = OffsetDeleteParams {
            group_id: fixture.group_id_for_partition(1),
            topics: vec![("u".into(), vec![0]), ("t".into(), vec![0, 4]), ("u".into(), vec![1])],
        };
        let deleted = fixture.coordinator.delete_offsets(delete).await;
        assert_eq!(deleted.as_ref().map(Vec::len), Ok(2), "one entry for each topic");
        assert_eq!(deleted.summary(), "no topic no topic no topic ok");
        let ids = vec![fixture.group_id_for_partition(0), "nobody".into()];
        let deleted = fixture.coordinator.delete_groups([ids.clone(), ids].concat()).await;
        assert_eq!(deleted.len(), 2, "a duplicate group id gets one result");
        assert_eq!(deleted[0].1, Ok(()));
        assert!(deleted[1].1.is_err());
        assert_eq!(counts(&fixture.coordinator), (1, 0));
        fixture.coordinator.stop();
    });
}

#[test]
fn offsets_do_not_pass_to_a_topic_that_was_recreated_while_the_coordinator_was_down() {
    on_virtual_time(async {
        let mut fixture = CoordinatorFixture::start().await;
        let group_id = fixture.group_id_for_partition(0);
        let commit = OffsetCommitParams { group_id: group_id.clone(), ..commit_as("", -1, 5) };
        assert_eq!(fixture.commit(commit).await, ["t: ok"]);
        fixture.coordinator.stop();
        let topic_id = uuid::Uuid::from_u128(2);
        fixture.publish(&[MetadataRecord::RemoveTopic(records::RemoveTopicRecord { topic_id })]);
        fixture.add_topic("t", 7, &[1]);
        fixture.restart();
        fixture.settle().await;
        assert_eq!(counts(&fixture.coordinator), (1, 1), "nobody deleted the offset");

        let by_name = OffsetFetchTopic { id: TopicId::NONE, name: "t".into(), partitions: vec![0] };
        for (topics, expected) in [(Some(vec![by_name]), &[-1][..]), (None, &[])] {
            let params = OffsetFetchParams {
                group_id: group_id.clone(),
                topics,
                member_id: None,
                member_epoch: -1,
                require_stable: true,
                by_topic_id: false,
            };
            let fetched = fixture.coordinator.fetch_offsets(params).await.expect("offsets");
            let offsets: Vec<_> = fetched.iter().map(|topic| topic.partitions[0].offset).collect();
            assert_eq!(offsets, expected);
        }
        fixture.coordinator.stop();
    });
}

#[test]
fn routing_uses_the_configured_partition_count_without_an_offsets_topic() {
    on_virtual_time(async {
        let mut fixture = CoordinatorFixture::start().await;
        assert_eq!(fixture.coordinator.coordinator_partition("my-group"), 1_906_497_762 % 3);
        let topic_id = uuid::Uuid::from_u128(1);
        fixture.publish(&[MetadataRecord::RemoveTopic(records::RemoveTopicRecord { topic_id })]);
        assert_eq!(fixture.coordinator.coordinator_partition("my-group"), 12);
        let params = OffsetCommitParams { group_id: "my-group".into(), ..commit_as("", -1, 1) };
        assert_eq!(fixture.commit(params).await, ["t: not coordinator"]);
    });
}

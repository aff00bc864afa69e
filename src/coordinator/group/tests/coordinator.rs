//! The coordinator over its runtimes: routing, loading, topics of the image.

use super::super::*;
use super::bench::*;
use super::cluster::CoordinatorFixture;
use crate::common::TopicId;
use crate::machine::testing::on_virtual_time;
use crate::machine::{NotReadyError, Record};
use crate::protocol::records::metadata as records;
use records::MetadataRecord;

impl CoordinatorFixture {
    async fn commit(&self, ask: OffsetCommitParams) -> Vec<String> {
        let outcomes = self.coordinator.commit_offsets(ask).await;
        let one =
            |topic: &OffsetTopicResult| summarize(&GroupAnswer::Commit(Ok(vec![topic.clone()])));
        outcomes.iter().map(|topic| format!("{}: {}", topic.name, one(topic))).collect()
    }
}

fn topic(id: TopicId, name: &str, partitions: &[i32]) -> OffsetCommitTopic {
    let one = |partition: &i32| OffsetCommitPartition {
        partition: *partition,
        offset: 5,
        leader_epoch: -1,
        metadata: None,
    };
    OffsetCommitTopic { id, name: name.into(), partitions: partitions.iter().map(one).collect() }
}

/// Classic groups and committed offsets.
fn counts(coordinator: &GroupCoordinator) -> (usize, usize) {
    let census = coordinator.count_groups();
    (census.classic.values().sum(), census.offsets)
}

#[test]
fn groups_on_another_broker_get_not_coordinator() {
    on_virtual_time(async {
        let cluster = CoordinatorFixture::start().await;
        for (partition, outcome) in [(0, "ok"), (1, "ok"), (2, "not coordinator")] {
            let group_id = cluster.group_id_for_partition(partition);
            let ask = OffsetCommitParams { group_id, ..commit_as("", -1, 1) };
            assert_eq!(cluster.commit(ask).await, [format!("t: {outcome}")]);
        }
        assert_eq!(counts(&cluster.coordinator), (2, 2));
        let listed = cluster.coordinator.list_groups(&ListGroupsParams::default()).await;
        assert_eq!(listed.map(|groups| groups.len()), Ok(2));
        cluster.coordinator.stop();
    });
}

#[test]
fn leadership_changes_produce_retriable_errors() {
    on_virtual_time(async {
        let cluster = CoordinatorFixture::start().await;
        let group_id = cluster.group_id_for_partition(0);
        let commit = || OffsetCommitParams { group_id: group_id.clone(), ..commit_as("", -1, 1) };
        assert_eq!(cluster.commit(commit()).await, ["t: ok"]);
        let join =
            JoinParams { group_id: group_id.clone(), requires_member_id: false, ..join_as("") };
        let coordinator = cluster.coordinator.clone();
        let waiting = cluster.env.tasks.spawn_data(async move {
            let joined = coordinator.join_group(join).await;
            joined.map(|joined| joined.generation_id).map_err(|refused| refused.error)
        });
        cluster.settle().await;
        let journal = cluster.journal(0);
        journal.resign(2);
        cluster.settle().await;
        assert_eq!(cluster.commit(commit()).await, ["t: not coordinator"]);
        assert_eq!(waiting.await.ok(), Some(Err(RetriableGroupError::NotCoordinator.into())));
        // Loading starts when the leadership is seen; until then, and during it, "wait".
        journal.become_leader(3);
        assert_eq!(cluster.commit(commit()).await, ["t: loading"]);
        let beat = HeartbeatParams {
            group_id: group_id.clone(),
            generation_id: 1,
            member_id: "m".into(),
            group_instance_id: None,
        };
        assert_eq!(cluster.coordinator.heartbeat(beat).await, Ok(()));
        cluster.settle().await;
        assert_eq!(cluster.commit(commit()).await, ["t: ok"]);
        journal.set_not_ready(Some(NotReadyError::NotEnoughReplicas));
        assert_eq!(cluster.commit(commit()).await, ["t: not available"]);
        cluster.coordinator.stop();
    });
}

/// C051: partitions that are not there are refused one by one, the others are kept.
#[test]
fn commit_resolves_topics_before_it_validates_the_member() {
    on_virtual_time(async {
        let cluster = CoordinatorFixture::start().await;
        let group_id = cluster.group_id_for_partition(0);
        let (none, t, other) =
            (TopicId::NONE, TopicId(uuid::Uuid::from_u128(2)), TopicId(uuid::Uuid::from_u128(9)));
        #[rustfmt::skip]
        let table: [(bool, Vec<OffsetCommitTopic>, &[&str]); 5] = [
            (false, vec![topic(none, "t", &[0, 9]), topic(none, "ghost", &[0])],  &["t: no topic ok", "ghost: no topic"]),
            (false, vec![topic(none, "ghost", &[0]), topic(none, "t", &[0])],     &["ghost: no topic", "t: ok"]),
            (true,  vec![topic(t, "", &[0]), topic(other, "", &[0, 1])],          &[": no topic id no topic id", "t: ok"]),
            (true,  vec![topic(none, "t", &[0])],                                 &["t: no topic id"]),
            (false, vec![topic(none, "t", &[9])],                                 &["t: no topic"]),
        ];
        for (by_topic_id, topics, expected) in table {
            let ask = OffsetCommitParams {
                group_id: group_id.clone(),
                by_topic_id,
                topics,
                ..commit_as("", -1, 1)
            };
            assert_eq!(cluster.commit(ask).await, expected);
        }
        let last = cluster.journal(0).entries().pop().and_then(|entry| entry.record);
        let last = last.map(|record| GroupRecord::decode(&record));
        let Some(Ok(Some(GroupRecord::Offset { value: Some(value), .. }))) = last else {
            panic!("an offset was written: {last:?}");
        };
        assert_eq!(value.topic_id, t, "kept with the offset, whether it came by name or by id");
        // What the group refuses, it refuses for what is there only.
        let ask = OffsetCommitParams {
            group_id: group_id.clone(),
            topics: vec![topic(none, "t", &[0, 9]), topic(none, "ghost", &[0])],
            ..commit_as("stranger", 1, 1)
        };
        assert_eq!(cluster.commit(ask).await, ["t: no topic unknown member", "ghost: no topic"]);
        cluster.coordinator.stop();
    });
}

#[test]
fn offsets_are_fetched_by_name_and_by_id() {
    on_virtual_time(async {
        let cluster = CoordinatorFixture::start().await;
        let group_id = cluster.group_id_for_partition(0);
        cluster
            .commit(OffsetCommitParams { group_id: group_id.clone(), ..commit_as("", -1, 5) })
            .await;
        let (t, other) = (TopicId(uuid::Uuid::from_u128(2)), TopicId(uuid::Uuid::from_u128(9)));
        let asked =
            |id, name: &str| OffsetFetchTopic { id, name: name.into(), partitions: vec![0] };
        let by_id = vec![asked(other, ""), asked(t, "")];
        let by_name = vec![asked(TopicId::NONE, "ghost"), asked(TopicId::NONE, "t")];
        #[rustfmt::skip]
        let table = [
            // by id, asked,          (id, name, offset, outcome is ok)
            (true,  Some(by_id),   vec![(t, "t", 5, true), (other, "", -1, false)]),
            (true,  None,          vec![(t, "t", 5, true)]),
            (false, Some(by_name), vec![(TopicId::NONE, "ghost", -1, true), (TopicId::NONE, "t", 5, true)]),
            (false, None,          vec![(TopicId::NONE, "t", 5, true)]),
        ];
        for (by_topic_id, topics, expected) in table {
            let ask = OffsetFetchParams {
                group_id: group_id.clone(),
                topics,
                member_id: None,
                member_epoch: -1,
                require_stable: true,
                by_topic_id,
            };
            let fetched = cluster.coordinator.fetch_offsets(ask).await.expect("offsets");
            let shown: Vec<_> = fetched
                .iter()
                .map(|t| (t.id, &*t.name, t.partitions[0].offset, t.partitions[0].result.is_ok()))
                .collect();
            assert_eq!(shown, expected, "by id: {by_topic_id}");
        }
        cluster.coordinator.stop();
    });
}

#[test]
fn invalid_requests_are_rejected_before_the_group_lookup() {
    on_virtual_time(async {
        let cluster = CoordinatorFixture::start().await;
        let join = |ask: JoinParams| cluster.coordinator.join_group(ask);
        let refused = |error: GroupClientError| {
            Err(JoinGroupError { member_id: "m".into(), error: error.into() })
        };
        let no_group = JoinParams { group_id: "".into(), session_timeout_ms: 1, ..join_as("m") };
        assert_eq!(join(no_group).await, refused(GroupClientError::InvalidGroupId));
        for sent_ms in [5_999, 1_800_001] {
            let ask = JoinParams { session_timeout_ms: sent_ms, ..join_as("m") };
            let (min_ms, max_ms) = (6_000, 1_800_000);
            let error = GroupClientError::InvalidSessionTimeout { sent_ms, min_ms, max_ms };
            assert_eq!(join(ask).await, refused(error));
        }
        // For old clients' sake offsets may be committed and described for the empty group id.
        let described = cluster.coordinator.describe_groups(vec!["".into()]).await;
        assert!(matches!(&described[..], [(_, Err(_))]));
        cluster.coordinator.stop();
    });
}

#[test]
fn deleting_a_topic_or_a_group_deletes_its_offsets() {
    on_virtual_time(async {
        let mut cluster = CoordinatorFixture::start().await;
        cluster.add_topic("u", 3, &[1]);
        for partition in [0, 1] {
            let ask = OffsetCommitParams {
                group_id: cluster.group_id_for_partition(partition),
                topics: vec![topic(TopicId::NONE, "t", &[0]), topic(TopicId::NONE, "u", &[0])],
                ..commit_as("", -1, 1)
            };
            assert_eq!(cluster.commit(ask).await, ["t: ok", "u: ok"]);
        }
        assert_eq!(counts(&cluster.coordinator), (2, 4));
        let topic_id = uuid::Uuid::from_u128(3);
        cluster.publish(&[MetadataRecord::RemoveTopic(records::RemoveTopicRecord { topic_id })]);
        cluster.settle().await;
        assert_eq!(counts(&cluster.coordinator), (2, 2));
        let delete = OffsetDeleteParams {
            group_id: cluster.group_id_for_partition(1),
            topics: vec![("u".into(), vec![0]), ("t".into(), vec![0, 4]), ("u".into(), vec![1])],
        };
        let deleted = cluster.coordinator.delete_offsets(delete).await;
        assert_eq!(deleted.as_ref().map(Vec::len), Ok(2), "one entry for each topic");
        assert_eq!(
            summarize(&GroupAnswer::DeleteOffsets(deleted)),
            "no topic no topic no topic ok"
        );
        let ids = vec![cluster.group_id_for_partition(0), "nobody".into()];
        let deleted = cluster.coordinator.delete_groups([ids.clone(), ids].concat()).await;
        assert_eq!(deleted.len(), 2, "a group that is named twice is answered once");
        assert_eq!(deleted[0].1, Ok(()));
        assert!(deleted[1].1.is_err());
        assert_eq!(counts(&cluster.coordinator), (1, 0));
        cluster.coordinator.stop();
    });
}

#[test]
fn routing_uses_the_configured_partition_count_without_an_offsets_topic() {
    on_virtual_time(async {
        let mut cluster = CoordinatorFixture::start().await;
        assert_eq!(cluster.coordinator.coordinator_partition("my-group"), 1_906_497_762 % 3);
        let topic_id = uuid::Uuid::from_u128(1);
        cluster.publish(&[MetadataRecord::RemoveTopic(records::RemoveTopicRecord { topic_id })]);
        assert_eq!(cluster.coordinator.coordinator_partition("my-group"), 12);
        let ask = OffsetCommitParams { group_id: "my-group".into(), ..commit_as("", -1, 1) };
        assert_eq!(cluster.commit(ask).await, ["t: not coordinator"]);
    });
}

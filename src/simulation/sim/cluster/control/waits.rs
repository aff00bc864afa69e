//! The calls that read a topic, wait for a group, and give it its records again.

use std::time::Duration;

use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::protocol::StrBytes;

use super::super::super::client::topic_name;
use super::super::client::Destination;
use super::super::hosts::SimCluster;
use super::super::offsets::group_id;
use super::super::scenarios::SECOND;
use super::actions::{Actor, GROUP};
use super::scenarios::{run, run_on, three_nodes};
use ottla_base::common::Offset;
use ottla_node::{
    AssignmentParams, Eviction, GroupParams, ReadQuery, Record, SeedOptions, TestError,
};
use ottla_protocol::error::ErrorCode;

const COORDINATOR: Destination = Destination::GroupCoordinator(GROUP);
const LATENESS_MAX: Duration = Duration::from_millis(20);

/// A member of the group that reads `t`.
struct Member {
    actor: Actor,
    epoch: i32,
}

impl Member {
    async fn join(cluster: &SimCluster) -> Self {
        Self::join_as(cluster, "member", "t").await
    }

    async fn join_as(cluster: &SimCluster, id: &'static str, topic: &'static str) -> Self {
        let mut actor = cluster.actor();
        let heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id(GROUP))
            .with_member_id(StrBytes::from_static_str(id))
            .with_rebalance_timeout_ms(30_000)
            .with_subscribed_topic_names(Some(vec![topic_name(topic)]))
            .with_topic_partitions(Some(Vec::new()));
        let epoch = actor.ask(COORDINATOR, &heartbeat, 1, |it| it.error_code).await.member_epoch;
        Self { actor, epoch }
    }

    /// Returns the error code.
    async fn commit(&mut self, offset: Offset) -> i16 {
        let request = Actor::commit_request("t", offset, -1)
            .with_member_id(StrBytes::from_static_str("member"))
            .with_generation_id_or_member_epoch(self.epoch);
        self.actor.0.insist();
        let response = self.actor.0.request(COORDINATOR, &request, 9, |_| 0).await;
        response.expect("served").topics[0].partitions[0].error_code
    }
}

fn group(wait_ms: u64) -> GroupParams {
    GroupParams { group: GROUP.to_owned(), wait_ms }
}

fn assert_timeout<T>(result: Result<T, TestError>, part: &str) {
    let error = result.err();
    assert!(matches!(&error, Some(TestError::Timeout(it)) if it.contains(part)), "{error:?}");
}

impl SimCluster {
    async fn seed(&self, count: usize, options: SeedOptions) {
        let records = vec![Record::new("t", "v"); count];
        self.control().seed_with(records, options).await.expect("seeded");
    }

    async fn read_offsets(&self, query: ReadQuery) -> Result<Vec<Offset>, TestError> {
        Ok(self.control().read(query).await?.records.iter().map(|it| it.offset).collect())
    }
}

#[test]
fn a_read_has_what_is_committed_as_soon_as_its_producer_knows() {
    run(async |cluster| {
        let mut actor = cluster.actor();
        for commits in [false, true] {
            let producer = actor.init_producer(true).await;
            actor.write_as("t", producer).await;
            let waiting = cluster.read_offsets(ReadQuery::new("t").wait_for(1, SECOND));
            assert_timeout(waiting.await, "t-0: 0, and an open transaction");
            actor.end_txn(producer, commits).await;
        }
        assert_eq!(cluster.read_offsets(ReadQuery::new("t")).await.unwrap(), [2]);
        assert_timeout(cluster.read_offsets(ReadQuery::new("typo")).await, "the topics are: t");
    });
}

#[test]
fn a_read_outlasts_the_death_of_its_leader() {
    run_on(&three_nodes(), &async |cluster| {
        cluster.seed(2, SeedOptions::default()).await;
        let leader = cluster.image().topic("t").and_then(|it| it.partition(0)?.leader);
        cluster.kill(&[leader.expect("a leader").0]).await;
        assert_eq!(cluster.read_offsets(ReadQuery::new("t").offset(1)).await.unwrap(), [1]);
    });
}

#[test]
fn a_group_has_caught_up_when_only_markers_follow_its_commit() {
    run(async |cluster| {
        let (control, mut member) = (cluster.control(), Member::join(cluster).await);
        cluster.seed(3, SeedOptions::default().gaps()).await;
        assert_eq!(cluster.read_offsets(ReadQuery::new("t")).await.unwrap(), [0, 2, 4]);
        assert_timeout(control.wait_until_caught_up(group(10)).await, "t-0: never committed");
        assert_eq!(member.commit(4).await, 0);
        let result = control.wait_until_caught_up(group(10)).await;
        assert_timeout(result, "t-0: committed 4 of 6, one record short");
        let waiting = async {
            control.wait_until_caught_up(group(10_000)).await.expect("caught up");
            cluster.clock.now()
        };
        let committing = async {
            // What comes after the call is not waited for.
            cluster.clock.sleep(SECOND).await;
            cluster.seed(1, SeedOptions::default()).await;
            assert_eq!(member.commit(5).await, 0);
            cluster.clock.now()
        };
        let (returned, committed) = tokio::join!(waiting, committing);
        assert!(returned <= committed + LATENESS_MAX && committed <= returned + LATENESS_MAX);
    });
}

#[test]
fn a_member_has_its_partition_once_it_knows_where_to_read() {
    run(async |cluster| {
        let control = cluster.control();
        let params = |members| AssignmentParams { group: GROUP.to_owned(), members, wait_ms: 100 };
        assert_timeout(control.wait_for_assignment(params(1)).await, "there is no group");
        let mut member = Member::join(cluster).await;
        assert_eq!(member.actor.committed("t").await, None);
        assert_timeout(control.wait_for_assignment(params(1)).await, "t-0: its member has not");
        member.actor.bounds("t", 0).await;
        control.wait_for_assignment(params(1)).await.expect("assigned");
        assert_timeout(control.wait_for_assignment(params(2)).await, "1 of 2 members");
    });
}

#[test]
fn a_redelivery_expels_the_members_and_goes_back_to_where_the_group_began() {
    run(async |cluster| {
        let control = cluster.control();
        cluster.seed(5, SeedOptions::default()).await;
        cluster.actor().commit(Actor::commit_request("t", 5, -1)).await;
        let refusal = control.redeliver(group(100)).await.unwrap_err().to_string();
        assert!(refusal.contains("has no members"), "{refusal}");
        let mut member = Member::join(cluster).await;
        assert_eq!(member.actor.committed("t").await, Some(5));
        cluster.seed(2, SeedOptions::default()).await;
        assert_eq!(member.commit(7).await, 0);
        assert_timeout(control.redeliver(group(100)).await, "once rewound");
        assert_eq!(member.commit(7).await, ErrorCode::UnknownMemberId as i16);
        assert_eq!(member.actor.committed("t").await, Some(5));
    });
}

#[test]
fn an_eviction_meets_the_next_commit_of_a_member_and_no_other() {
    run(async |cluster| {
        let eviction = Eviction { group: GROUP.to_owned(), ..Eviction::default() };
        cluster.control().evict(eviction).expect("a rule");
        cluster.actor().commit(Actor::commit_request("t", 0, -1)).await;
        let mut member = Member::join(cluster).await;
        assert_eq!(member.commit(0).await, ErrorCode::UnknownMemberId as i16);
        assert_eq!(Member::join(cluster).await.commit(0).await, 0);
    });
}

#[test]
fn a_read_that_outlasts_a_restore_has_only_the_new_records() {
    run(async |cluster| {
        cluster.take_snapshot().await;
        cluster.seed(2, SeedOptions::default()).await;
        let control = cluster.control();
        let reading = control.read(ReadQuery::new("t").wait_for(3, 30 * SECOND));
        let replacing = async {
            cluster.clock.sleep(SECOND).await;
            cluster.restore_snapshot("s").await.expect("restored");
            control.seed(vec![Record::new("t", "new"); 3]).await.expect("seeded");
        };
        let records = tokio::join!(reading, replacing).0.expect("read").records;
        assert!(records.iter().all(|it| it.value.as_deref() == Some(b"new")), "{records:?}");
    });
}

#[test]
fn a_topic_is_waited_for_after_its_member_has_lost_its_place() {
    run(async |cluster| {
        let (control, mut member) = (cluster.control(), Member::join(cluster).await);
        cluster.seed(2, SeedOptions::default()).await;
        assert_eq!(member.actor.committed("t").await, None);
        cluster.actor().create("idle", 1).await;
        let _neighbour = Member::join_as(cluster, "neighbour", "idle").await;
        control.evict(Eviction { group: GROUP.to_owned(), ..Eviction::default() }).expect("a rule");
        assert_eq!(member.commit(2).await, ErrorCode::UnknownMemberId as i16);
        assert_timeout(control.wait_until_caught_up(group(10)).await, "t-0: no member reads it");
    });
}

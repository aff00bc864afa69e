//! Offsets and members that expire early, because a test lets time pass.

use super::consumer_groups::first_heartbeat;
use super::coordinator_fixture::CoordinatorFixture;
use super::fixture::*;
use super::*;
use ottla_base::machine::testing::on_virtual_time;

const WEEK_MS: i64 = 7 * 86_400_000;

#[test]
fn offsets_expire_once_in_every_step_of_a_shard_that_is_still_loading() {
    on_virtual_time(async {
        let fixture = CoordinatorFixture::start().await;
        let groups = &fixture.coordinator;
        for number in 0..3300 {
            let group_id = format!("g{number}").into();
            groups.commit_offsets(OffsetCommitParams { group_id, ..commit_as("", -1, 1) }).await;
        }
        let committed = groups.count_groups().offsets;
        assert!(committed > 2000, "a shard needs more than one step");
        assert_eq!(groups.expire_offsets_ahead(WEEK_MS - 1000).await, Ok(0));
        assert_eq!(groups.expire_offsets_ahead(WEEK_MS - 1000).await, Ok(0));
        fixture.journal(0).become_leader(3);
        assert_eq!(groups.expire_offsets_ahead(WEEK_MS).await, Ok(committed));
        assert_eq!(groups.count_groups().offsets, 0);
        groups.stop();
    });
}

#[test]
fn members_of_both_protocols_expire_if_their_whole_timeout_is_below_the_time() {
    on_virtual_time(async {
        let fixture = CoordinatorFixture::start().await;
        let groups = &fixture.coordinator;
        let [classic, consumer] = [0, 1].map(|it| fixture.group_id_for_partition(it));
        let join = JoinParams {
            group_id: classic.clone(),
            session_timeout_ms: 20_000,
            requires_member_id: false,
            ..join_as("")
        };
        groups.join_group(join).await.unwrap();
        for member in ["a", "b"] {
            let join = ConsumerHeartbeatParams {
                group_id: consumer.clone(),
                ..first_heartbeat(member, &["t"])
            };
            groups.consumer_heartbeat(join).await.unwrap();
        }
        fixture.env.clock.sleep(std::time::Duration::from_secs(5)).await;
        for (ahead_ms, counts) in
            [(20_000, [1, 2]), (20_001, [0, 2]), (45_000, [0, 2]), (45_001, [0, 0])]
        {
            groups.expire_sessions_ahead(ahead_ms).await.unwrap();
            let classic = groups.describe_groups(vec![classic.clone()]).await.remove(0).1.unwrap();
            let consumer = groups.describe_consumer_group(consumer.clone()).await.unwrap();
            assert_eq!([classic.members.len(), consumer.members.len()], counts, "{ahead_ms}");
        }
        groups.stop();
    });
}

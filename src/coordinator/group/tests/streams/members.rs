//! Members of streams groups: their tasks, endpoints and offsets, and the other protocols.

use super::*;
use crate::group::tests::consumer_groups::first_heartbeat;
use ottla_base::machine::{EntryKind, Position, Record};
use ottla_metadata::STREAMS_FEATURE;
use ottla_protocol::messages::streams_group_heartbeat::TaskOffset;
use ottla_protocol::records::metadata::FeatureLevelRecord;

#[test]
fn a_task_changes_between_active_and_standby_without_a_gap() {
    let mut fixture = fixture(2, 1);
    assert_eq!(send(&mut fixture, join("a")), "2 [0, 1] []");
    assert_eq!(send(&mut fixture, join("b")), "3 [] [0]");
    assert_eq!(send(&mut fixture, beat("a", 2)), "2 [0] [1]");
    assert_eq!(send(&mut fixture, beat("b", 3)), "3");
    assert_eq!(send(&mut fixture, owning("a", 2, &[0], &[1])), "3");
    assert_eq!(send(&mut fixture, beat("b", 3)), "3 [1] [0]");
    send(&mut fixture, beat("a", -1));
    assert_eq!(send(&mut fixture, beat("b", 3)), "4 [0, 1] []");
    assert_eq!(send(&mut fixture, owning("b", 3, &[1], &[])), "4 [0, 1] []", "a lost response");
    assert_eq!(fixture.commit(commit_as("b", 3, 1)), "stale epoch");
    assert_eq!(fixture.commit(commit_as("b", 4, 1)), "ok");
}

#[test]
fn a_member_that_does_not_revoke_is_fenced() {
    let mut fixture = fixture(2, 0);
    for params in [join("a"), join("b"), beat("a", 2)] {
        send(&mut fixture, params);
    }
    fixture.advance_ms(10_000);
    assert_eq!(send(&mut fixture, beat("a", 2)), "unknown member");
    assert_eq!(send(&mut fixture, beat("b", 3)), "4 [0, 1] []");
}

#[test]
fn after_the_initial_delay_tasks_go_where_their_state_is() {
    let mut fixture = fixture(2, 0);
    fixture.config.streams_initial_rebalance_delay_ms = 3_000;
    for (id, offset) in [("a", 5), ("b", 9)] {
        let task_offsets =
            Some(vec![TaskOffset { subtopology_id: "0".into(), partition: 0, offset }]);
        let params = StreamsHeartbeatParams { task_offsets, ..join(id) };
        assert_eq!(send(&mut fixture, params), "1 [] [] !5");
        fixture.advance_ms(1_500);
    }
    assert_eq!(describe(&mut fixture).state, "Reconciling");
    assert_eq!(send(&mut fixture, beat("b", 1)), "3 [0] []");
}

#[test]
fn a_static_member_returns_without_a_rebalance() {
    let mut fixture = fixture(1, 0);
    let with_instance = |params| StreamsHeartbeatParams { instance_id: Some("i".into()), ..params };
    send(&mut fixture, with_instance(join("a1")));
    assert_eq!(send(&mut fixture, with_instance(join("a2"))), "unreleased");
    assert_eq!(send(&mut fixture, with_instance(beat("a1", -2))), "-2");
    let moved = StreamsHeartbeatParams { client_host: "/other".into(), ..join("a2") };
    assert_eq!(send(&mut fixture, with_instance(moved)), "2 [0] []");
    assert_eq!(send(&mut fixture, with_instance(beat("a1", 2))), "fenced");
}

#[test]
fn a_shutdown_request_holds_until_the_group_is_empty() {
    let mut fixture = fixture(1, 0);
    let leave = StreamsHeartbeatParams { shutdown_application: true, ..beat("b", -1) };
    for params in [join("a"), join("b"), leave] {
        send(&mut fixture, params);
    }
    assert_eq!(send(&mut fixture, beat("a", 2)), "4 !4");
    send(&mut fixture, beat("a", -1));
    assert_eq!(send(&mut fixture, join("a")), "6 [0] []");
}

#[test]
fn endpoints_are_sent_again_after_a_departure_and_a_failover() {
    let mut fixture = fixture(1, 0);
    for id in ["a", "b"] {
        let user_endpoint = Some(Default::default());
        send(&mut fixture, StreamsHeartbeatParams { user_endpoint, ..join(id) });
    }
    let count = |fixture: &mut GroupFixture, epoch, endpoint_epoch| {
        let result = fixture.call(StreamsHeartbeatParams { endpoint_epoch, ..beat("a", epoch) });
        result.unwrap().endpoints.map(|endpoints| endpoints.len())
    };
    assert_eq!([count(&mut fixture, 2, 0), count(&mut fixture, 3, 1)], [Some(2), None]);
    send(&mut fixture, beat("b", -1));
    assert_eq!(count(&mut fixture, 3, 1), Some(1));
    fixture.fail_over();
    assert_eq!([count(&mut fixture, 4, 0), count(&mut fixture, 4, 0)], [Some(1), None]);
}

#[test]
fn an_empty_group_changes_between_classic_and_streams_with_its_offsets() {
    let mut fixture = fixture(1, 0);
    fixture.commit(commit_as("", -1, 5));
    assert_eq!(send(&mut fixture, join("a")), "2 [0] []");
    assert_eq!(fixture.call(ListGroupsParams::default())[0].group_type, "streams");
    assert_eq!(fixture.call(join_as("")).summary(), "protocol");
    send(&mut fixture, beat("a", -1));
    assert_eq!(fixture.call(first_heartbeat("c", &["t"])).unwrap_err().summary(), "no group");
    fixture.create_stable_group(1);
    assert_eq!(send(&mut fixture, join("a")), "no group");
    assert_eq!(fixture.offsets(), ["t-0=5"]);
}

/// The fixture checks the tombstones against Kafka's conditions.
#[test]
fn a_group_loads_from_records_in_any_order_goes_on_and_expires() {
    let mut first = fixture(2, 0);
    send(&mut first, join("a"));
    first.commit(commit_as("a", 2, 5));
    for _ in 0..first.log.len() {
        first.log.rotate_left(1);
        let mut next = fixture(2, 0);
        for record in &first.log {
            next.replay(EntryKind::Plain, GroupRecord::decode(&record.encode()).unwrap());
        }
        next.fail_over();
        assert_eq!(describe(&mut next), describe(&mut first));
        assert_eq!(send(&mut next, beat("a", 2)), "2");
        assert_eq!(next.log.len(), first.log.len(), "a stable group writes nothing");
        next.advance_ms(8 * 24 * 3_600_000);
        assert_eq!(next.offsets(), ["t-0=5"], "nothing expires while the feature is off");
        let feature = FeatureLevelRecord { name: STREAMS_FEATURE.into(), feature_level: 1 };
        let image = Arc::make_mut(&mut next.image);
        image.apply(&feature.into(), Position(image.end_offset));
        next.advance_ms(3_600_000);
        assert_eq!((next.machine.group_count(), next.machine.offset_count()), (0, 0));
        assert!(next.soft.watches.is_empty());
    }
}

#[test]
fn tasks_are_sent_again_after_a_lost_response_that_kept_the_epoch() {
    let mut fixture = fixture(2, 0);
    for params in [join("a"), join("b"), beat("a", 2)] {
        send(&mut fixture, params);
    }
    assert_eq!(send(&mut fixture, owning("a", 2, &[0, 1], &[])), "2 [0] []");
    assert_eq!(send(&mut fixture, owning("a", 2, &[0], &[])), "3");
    assert_eq!(send(&mut fixture, beat("b", 3)), "3 [1] []");
    assert_eq!(send(&mut fixture, owning("b", 3, &[], &[])), "3 [1] []");
    assert_eq!(send(&mut fixture, owning("b", 3, &[1], &[])), "3");
}

#[test]
fn offsets_are_kept_only_for_tasks_that_exist() {
    let mut fixture = fixture(2, 0);
    let task = |partition| TaskOffset { subtopology_id: "0".into(), partition, offset: 1 };
    let task_offsets = Some(Vec::from_iter((-1..9).map(task)));
    send(&mut fixture, StreamsHeartbeatParams { task_offsets, ..join("a") });
    assert_eq!(describe(&mut fixture).members[0].task_offsets.len(), 2);
}

#[test]
fn offsets_are_kept_while_the_changelog_of_a_new_store_is_missing() {
    let mut fixture = fixture(2, 0);
    let task_offsets =
        Some(vec![TaskOffset { subtopology_id: "0".into(), partition: 1, offset: 1 }]);
    let topology = Some(topology("t +log +new"));
    send(&mut fixture, StreamsHeartbeatParams { task_offsets, topology, ..join("a") });
    assert_eq!(describe(&mut fixture).members[0].task_offsets.len(), 1);
}

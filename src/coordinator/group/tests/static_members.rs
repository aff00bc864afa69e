//! Static membership in classic groups (KIP-345, KIP-814).

use bytes::Bytes;

use super::fixture::*;
use super::*;

/// Creates a stable group of the static members `i` and `j` with distinct assignments. Returns them
/// with their instance ids, the leader first.
fn create_stable_static_group(fixture: &mut GroupFixture) -> Vec<(JoinResult, &'static str)> {
    let tickets = [fixture.join(static_join_as("", "i")), fixture.join(static_join_as("", "j"))];
    fixture.advance_ms(10_000);
    let names = ["i", "j"].into_iter();
    let mut members: Vec<(JoinResult, &str)> =
        tickets.into_iter().map(|ticket| fixture.expect_joined(ticket)).zip(names).collect();
    members.sort_by_key(|(member, _)| member.member_id != member.leader);
    let ids = [&members[0].0.member_id, &members[1].0.member_id];
    let leader_sync = fixture.sync(&members[0].0, &[(ids[0], b"first"), (ids[1], b"second")]);
    let other = fixture.sync(&members[1].0, &[]);
    assert_eq!(fixture.expect_synced(leader_sync), Bytes::from_static(b"first"));
    assert_eq!(fixture.expect_synced(other), Bytes::from_static(b"second"));
    members
}

#[test]
fn static_member_immediately_gets_an_id_prefixed_with_its_instance_id() {
    let mut fixture = GroupFixture::new();
    let ticket = fixture.join(static_join_as("", "i"));
    fixture.advance_ms(10_000);
    let joined = fixture.expect_joined(ticket);
    assert!(joined.member_id.starts_with("i-"), "{}", joined.member_id);
    assert_eq!(joined.member_id.len(), "i-".len() + 36);
    assert_eq!(joined.members[0].group_instance_id.as_deref(), Some("i"));
}

#[test]
fn a_returning_static_member_takes_its_assignment_over_without_a_rebalance() {
    #[rustfmt::skip]
    let table = [
        // is leader, v9, skip_assignment, members in the response
        (true,  true,  true,  2),
        (true,  false, false, 0),
        (false, true,  false, 0),
        (false, false, false, 0),
    ];
    for (is_leader, can_skip_assignment, skips, member_count) in table {
        let mut fixture = GroupFixture::new();
        let members = create_stable_static_group(&mut fixture);
        let (old, name) = &members[usize::from(!is_leader)];
        let params = JoinParams { can_skip_assignment, ..static_join_as("", name) };
        let ticket = fixture.join(params);
        let joined = fixture.expect_joined(ticket);
        assert_eq!((joined.generation_id, fixture.state()), (1, "Stable"));
        assert_ne!(joined.member_id, old.member_id);
        assert_eq!((joined.skip_assignment, joined.members.len()), (skips, member_count));
        // Before v9 the response names the leader's old id, so that it does not assign.
        let is_named_leader = joined.leader == joined.member_id;
        assert_eq!(
            is_named_leader,
            is_leader && can_skip_assignment,
            "{is_leader} {can_skip_assignment}"
        );
        let ticket = fixture.sync(&joined, &[]);
        let expected: &[u8] = if is_leader { b"first" } else { b"second" };
        assert_eq!(fixture.expect_synced(ticket), expected);
        // The group's record has the new id.
        let ids: Vec<_> =
            fixture.last_group_record().members.iter().map(|m| m.member_id.clone()).collect();
        assert!(ids.contains(&joined.member_id) && !ids.contains(&old.member_id));
        // The old member is fenced if it sends its instance id, and unknown otherwise.
        let heartbeat = HeartbeatParams {
            group_id: "g".into(),
            generation_id: 1,
            member_id: old.member_id.clone(),
            group_instance_id: Some((*name).into()),
        };
        assert_eq!(fixture.call(heartbeat).summary(), "fenced");
        assert_eq!(fixture.heartbeat(&old.member_id, 1), "unknown member");
    }
}

#[test]
fn a_static_member_that_changes_the_chosen_protocol_starts_a_rebalance() {
    let mut fixture = GroupFixture::new();
    let both = |id: &str, name: &str| JoinParams {
        protocols: vec![protocol("range"), protocol("sticky")],
        ..static_join_as(id, name)
    };
    let tickets = [fixture.join(both("", "i")), fixture.join(both("", "j"))];
    fixture.advance_ms(10_000);
    let members: Vec<JoinResult> =
        tickets.into_iter().map(|ticket| fixture.expect_joined(ticket)).collect();
    let leader = members.iter().find(|m| m.member_id == m.leader).expect("a leader").clone();
    let ticket = fixture.sync(&leader, &[]);
    fixture.expect_synced(ticket);
    let ticket =
        fixture.join(JoinParams { protocols: vec![protocol("sticky")], ..static_join_as("", "i") });
    assert_eq!((fixture.take_response(ticket), fixture.state()), (None, "PreparingRebalance"));
}

#[test]
fn a_member_replaced_while_it_waits_is_fenced() {
    let mut fixture = GroupFixture::new();
    let first = fixture.join(static_join_as("", "i"));
    let second = fixture.join(static_join_as("", "i"));
    let rejection = fixture.expect_join_error(first);
    assert_eq!(rejection.error, GroupClientError::FencedInstance.into());
    assert!(rejection.member_id.starts_with("i-"));
    fixture.advance_ms(10_000);
    assert_eq!(fixture.expect_joined(second).members.len(), 1);
}

#[test]
fn a_member_replaced_while_the_leader_assigns_starts_a_rebalance() {
    let mut fixture = GroupFixture::new();
    let tickets = [fixture.join(static_join_as("", "i")), fixture.join(static_join_as("", "j"))];
    fixture.advance_ms(10_000);
    let members: Vec<JoinResult> =
        tickets.into_iter().map(|ticket| fixture.expect_joined(ticket)).collect();
    let index = usize::from(members[0].member_id == members[0].leader);
    let follower = &members[index];
    let leader = &members[1 - index];
    let parked_sync = fixture.submit(SyncParams {
        group_instance_id: Some(["i", "j"][index].into()),
        ..sync_as(&follower.member_id, 1)
    });
    let ticket = fixture.join(static_join_as("", ["i", "j"][index]));
    assert_eq!(fixture.take_response(parked_sync).expect("a response").summary(), "fenced");
    assert_eq!((fixture.take_response(ticket), fixture.state()), (None, "PreparingRebalance"));
    assert_eq!(fixture.heartbeat(&leader.member_id, 1), "rebalance");
}

#[test]
fn static_members_are_kept_through_a_rebalance_until_their_session_ends() {
    let mut fixture = GroupFixture::new();
    let members = create_stable_static_group(&mut fixture);
    let (leader, name) = &members[0];
    let ticket = fixture.join(JoinParams {
        rebalance_timeout_ms: 20_000,
        ..static_join_as(&leader.member_id, name)
    });
    fixture.advance_ms(30_000);
    assert_eq!(fixture.heartbeat(&members[1].0.member_id, 1), "rebalance");
    assert_eq!(
        fixture.take_response(ticket),
        None,
        "the rebalance timeout is the longest of the members'"
    );
    fixture.advance_ms(30_000);
    let joined = fixture.expect_joined(ticket);
    assert_eq!((joined.generation_id, joined.members.len()), (2, 2), "no member was removed");
}

#[test]
fn rebalance_waits_for_session_expiry_if_no_static_member_rejoins() {
    let mut fixture = GroupFixture::new();
    let ticket =
        fixture.join(JoinParams { session_timeout_ms: 200_000, ..static_join_as("", "i") });
    let dynamic = fixture.join_with_id(join_as("")).1;
    fixture.advance_ms(10_000);
    let static_member = fixture.expect_joined(ticket);
    let dynamic = fixture.expect_joined(dynamic);
    let leader =
        if static_member.leader == static_member.member_id { &static_member } else { &dynamic };
    let ticket = fixture.sync(leader, &[]);
    fixture.expect_synced(ticket);
    fixture.call(leave_request(vec![leaving_member(&dynamic.member_id, None)]));
    fixture.advance_ms(60_000);
    assert_eq!(fixture.state(), "PreparingRebalance", "the generation waits for a member");
    fixture.advance_ms(140_000);
    assert_eq!(fixture.state(), "Empty");
}

#[test]
fn leave_by_instance_id_returns_a_result_per_member() {
    let mut fixture = GroupFixture::new();
    let members = create_stable_static_group(&mut fixture);
    let (leader, name) = &members[0];
    let other = members[1].1;
    let response = fixture.call(leave_request(vec![
        leaving_member("", Some(name)),
        leaving_member("wrong", Some(other)),
        leaving_member("", Some("k")),
        leaving_member(&leader.member_id, None),
    ]));
    assert_eq!(response.summary(), "ok fenced unknown member unknown member");
    assert_eq!(fixture.state(), "PreparingRebalance");
    let ticket = fixture.join(static_join_as(&members[1].0.member_id, other));
    assert_eq!(fixture.expect_joined(ticket).members.len(), 1);
}

#[test]
fn every_request_validates_the_instance_id_against_the_member_id() {
    let mut fixture = GroupFixture::new();
    let members = create_stable_static_group(&mut fixture);
    let (first, name) = &members[0];
    let wrong = members[1].1;
    let unknown = "k";
    #[rustfmt::skip]
    let table = [(*name, "ok"), (wrong, "fenced"), (unknown, "unknown member")];
    for (name, expected) in table {
        let group_instance_id = Some(InstanceId::from(name));
        let heartbeat = HeartbeatParams {
            group_id: "g".into(),
            generation_id: 1,
            member_id: first.member_id.clone(),
            group_instance_id: group_instance_id.clone(),
        };
        let sync = SyncParams {
            group_instance_id: group_instance_id.clone(),
            ..sync_as(&first.member_id, 1)
        };
        let commit = OffsetCommitParams { group_instance_id, ..commit_as(&first.member_id, 1, 5) };
        assert_eq!(fixture.call(heartbeat).summary(), expected);
        assert_eq!(fixture.call(sync).summary(), expected);
        assert_eq!(fixture.commit(commit), expected);
        if expected != "ok" {
            let ticket = fixture.join(static_join_as(&first.member_id, name));
            assert_eq!(fixture.take_response(ticket).expect("a response").summary(), expected);
        }
    }
}

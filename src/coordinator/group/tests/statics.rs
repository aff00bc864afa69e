//! Static members (KIP-345, KIP-814): they come back under their instance id.

use bytes::Bytes;

use super::super::*;
use super::bench::*;
use crate::machine::Ticket;

/// Static members `i` and `j`, stable, the leader first, with assignments of their own.
fn create_stable_static_group(bench: &mut GroupFixture) -> Vec<(JoinResult, &'static str)> {
    let tickets = [bench.join(static_join_as("", "i")), bench.join(static_join_as("", "j"))];
    bench.advance_ms(10_000);
    let names = ["i", "j"].into_iter();
    let mut members: Vec<(JoinResult, &str)> =
        tickets.into_iter().map(|ticket| bench.expect_joined(ticket)).zip(names).collect();
    members.sort_by_key(|(member, _)| member.member_id != member.leader);
    let ids = [&members[0].0.member_id, &members[1].0.member_id];
    let own = bench.sync(&members[0].0, &[(ids[0], b"first"), (ids[1], b"second")]);
    let other = bench.sync(&members[1].0, &[]);
    assert_eq!(bench.expect_synced(own), Bytes::from_static(b"first"));
    assert_eq!(bench.expect_synced(other), Bytes::from_static(b"second"));
    members
}

#[test]
fn static_member_immediately_gets_an_id_prefixed_with_its_instance_id() {
    let mut bench = GroupFixture::new();
    let ticket = bench.join(static_join_as("", "i"));
    bench.advance_ms(10_000);
    let joined = bench.expect_joined(ticket);
    assert!(joined.member_id.starts_with("i-"), "{}", joined.member_id);
    assert_eq!(joined.member_id.len(), "i-".len() + 36);
    assert_eq!(joined.members[0].group_instance_id.as_deref(), Some("i"));
}

#[test]
fn a_returning_static_member_takes_its_assignment_over_without_a_rebalance() {
    #[rustfmt::skip]
    let table = [
        // leads, v9,    is told to skip, sees members
        (true,    true,  true,  2),
        (true,    false, false, 0),
        (false,   true,  false, 0),
        (false,   false, false, 0),
    ];
    for (leads, can_skip_assignment, skips, sees) in table {
        let mut bench = GroupFixture::new();
        let members = create_stable_static_group(&mut bench);
        let (old, name) = &members[usize::from(!leads)];
        let ask = JoinParams { can_skip_assignment, ..static_join_as("", name) };
        let ticket = bench.join(ask);
        let joined = bench.expect_joined(ticket);
        assert_eq!((joined.generation_id, bench.state()), (1, "Stable"));
        assert_ne!(joined.member_id, old.member_id);
        assert_eq!((joined.skip_assignment, joined.members.len()), (skips, sees));
        // Before version 9 the leader is told of its own old id, so that it does not assign.
        let leads_by_answer = joined.leader == joined.member_id;
        assert_eq!(leads_by_answer, leads && can_skip_assignment, "{leads} {can_skip_assignment}");
        let ticket = bench.sync(&joined, &[]);
        let expected: &[u8] = if leads { b"first" } else { b"second" };
        assert_eq!(bench.expect_synced(ticket), expected);
        // The log knows the new id.
        let ids: Vec<_> =
            bench.last_group_record().members.iter().map(|m| m.member_id.clone()).collect();
        assert!(ids.contains(&joined.member_id) && !ids.contains(&old.member_id));
        // The old one learns by its instance id that it is replaced, else that it is unknown.
        let beat = HeartbeatParams {
            group_id: "g".into(),
            generation_id: 1,
            member_id: old.member_id.clone(),
            group_instance_id: Some((*name).into()),
        };
        assert_eq!(summarize(&bench.call(GroupRequest::Heartbeat(beat))), "fenced");
        assert_eq!(bench.heartbeat(&old.member_id, 1), "unknown member");
    }
}

#[test]
fn a_static_member_that_changes_the_chosen_protocol_starts_a_rebalance() {
    let mut bench = GroupFixture::new();
    let both = |id: &str, name: &str| JoinParams {
        protocols: vec![protocol("range"), protocol("sticky")],
        ..static_join_as(id, name)
    };
    let tickets = [bench.join(both("", "i")), bench.join(both("", "j"))];
    bench.advance_ms(10_000);
    let members: Vec<JoinResult> =
        tickets.into_iter().map(|ticket| bench.expect_joined(ticket)).collect();
    let leader = members.iter().find(|m| m.member_id == m.leader).expect("a leader").clone();
    let ticket = bench.sync(&leader, &[]);
    bench.expect_synced(ticket);
    let ticket =
        bench.join(JoinParams { protocols: vec![protocol("sticky")], ..static_join_as("", "i") });
    assert_eq!((bench.take_response(ticket), bench.state()), (None, "PreparingRebalance"));
}

#[test]
fn a_member_replaced_while_it_waits_is_fenced() {
    let mut bench = GroupFixture::new();
    let first = bench.join(static_join_as("", "i"));
    let second = bench.join(static_join_as("", "i"));
    let refused = bench.expect_join_error(first);
    assert_eq!(refused.error, GroupClientError::FencedInstance.into());
    assert!(refused.member_id.starts_with("i-"));
    bench.advance_ms(10_000);
    assert_eq!(bench.expect_joined(second).members.len(), 1);
}

#[test]
fn a_member_replaced_while_the_leader_assigns_starts_a_rebalance() {
    let mut bench = GroupFixture::new();
    let tickets = [bench.join(static_join_as("", "i")), bench.join(static_join_as("", "j"))];
    bench.advance_ms(10_000);
    let members: Vec<JoinResult> =
        tickets.into_iter().map(|ticket| bench.expect_joined(ticket)).collect();
    let at = usize::from(members[0].member_id == members[0].leader);
    let (follower, leader) = (&members[at], &members[1 - at]);
    let syncs = bench.submit(GroupRequest::Sync(SyncParams {
        group_instance_id: Some(["i", "j"][at].into()),
        ..sync_as(&follower.member_id, 1)
    }));
    let ticket = bench.join(static_join_as("", ["i", "j"][at]));
    assert_eq!(summarize(&bench.take_response(syncs).expect("an answer")), "fenced");
    assert_eq!((bench.take_response(ticket), bench.state()), (None, "PreparingRebalance"));
    assert_eq!(bench.heartbeat(&leader.member_id, 1), "rebalance");
}

#[test]
fn static_members_are_kept_through_a_rebalance_until_their_session_ends() {
    let mut bench = GroupFixture::new();
    let members = create_stable_static_group(&mut bench);
    let (leader, name) = &members[0];
    let ticket = bench.join(JoinParams {
        rebalance_timeout_ms: 20_000,
        ..static_join_as(&leader.member_id, name)
    });
    bench.advance_ms(30_000);
    assert_eq!(bench.heartbeat(&members[1].0.member_id, 1), "rebalance");
    assert_eq!(
        bench.take_response(ticket),
        None,
        "the rebalance timeout is the longest of the members'"
    );
    bench.advance_ms(30_000);
    let joined = bench.expect_joined(ticket);
    assert_eq!((joined.generation_id, joined.members.len()), (2, 2), "the silent one counts");
}

#[test]
fn rebalance_waits_for_session_expiry_if_no_static_member_rejoins() {
    let mut bench = GroupFixture::new();
    let ticket = bench.join(JoinParams { session_timeout_ms: 200_000, ..static_join_as("", "i") });
    let dynamic = bench.join_with_id(join_as("")).1;
    bench.advance_ms(10_000);
    let (fixed, dynamic) = (bench.expect_joined(ticket), bench.expect_joined(dynamic));
    let leader = if fixed.leader == fixed.member_id { &fixed } else { &dynamic };
    let ticket = bench.sync(leader, &[]);
    bench.expect_synced(ticket);
    bench.call(leave_request(vec![leaving_member(&dynamic.member_id, None)]));
    bench.advance_ms(60_000);
    assert_eq!(bench.state(), "PreparingRebalance", "the generation waits for a member");
    bench.advance_ms(140_000);
    assert_eq!(bench.state(), "Empty");
}

#[test]
fn leave_by_instance_id_returns_a_result_per_member() {
    let mut bench = GroupFixture::new();
    let members = create_stable_static_group(&mut bench);
    let (leader, name) = &members[0];
    let other = members[1].1;
    let answer = bench.call(leave_request(vec![
        leaving_member("", Some(name)),
        leaving_member("wrong", Some(other)),
        leaving_member("", Some("k")),
        leaving_member(&leader.member_id, None),
    ]));
    assert_eq!(summarize(&answer), "ok fenced unknown member unknown member");
    assert_eq!(bench.state(), "PreparingRebalance");
    let ticket = bench.join(static_join_as(&members[1].0.member_id, other));
    assert_eq!(bench.expect_joined(ticket).members.len(), 1);
}

#[test]
fn every_request_validates_the_instance_id_against_the_member_id() {
    let mut bench = GroupFixture::new();
    let members = create_stable_static_group(&mut bench);
    let (first, name) = &members[0];
    let (wrong, unknown) = (members[1].1, "k");
    #[rustfmt::skip]
    let table = [(*name, "ok"), (wrong, "fenced"), (unknown, "unknown member")];
    for (name, expected) in table {
        let group_instance_id = Some(InstanceId::from(name));
        let beat = HeartbeatParams {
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
        assert_eq!(summarize(&bench.call(GroupRequest::Heartbeat(beat))), expected);
        assert_eq!(summarize(&bench.call(GroupRequest::Sync(sync))), expected);
        assert_eq!(bench.commit(commit), expected);
        if expected != "ok" {
            let ticket: Ticket = bench.join(static_join_as(&first.member_id, name));
            assert_eq!(summarize(&bench.take_response(ticket).expect("an answer")), expected);
        }
    }
}

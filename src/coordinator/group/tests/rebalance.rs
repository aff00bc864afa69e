//! Classic rebalances: which members the group waits for, for how long, and their responses.

use bytes::Bytes;

use super::fixture::*;
use super::*;

/// Renews every member's session.
fn heartbeat_all(fixture: &mut GroupFixture, members: &[JoinResult]) {
    for member in members {
        fixture.heartbeat(&member.member_id, member.generation_id);
    }
}

#[test]
fn the_first_rebalance_waits_for_latecomers_up_to_the_rebalance_timeout() {
    // (join times in ms, expected start of the generation in ms)
    #[rustfmt::skip]
    let table: [(&[u64], u64); 5] = [
        (&[0],                      3_000),
        (&[0, 2_999],               6_000),
        (&[0, 1_000, 2_000],        6_000),
        (&[0, 2_000, 5_000, 8_000], 10_000), // the rebalance timeout is 10 s
        (&[0, 2_000, 7_000],        6_000), // too late for this generation
    ];
    for (times, start_ms) in table {
        let mut fixture = GroupFixture::new();
        let mut now = 0;
        let mut tickets = Vec::new();
        for time in times.iter().filter(|time| **time < start_ms) {
            fixture.advance_ms(time - now);
            now = *time;
            let params = JoinParams { rebalance_timeout_ms: 10_000, ..join_as("") };
            tickets.push(fixture.join_with_id(params).1);
        }
        fixture.advance_ms(start_ms - 1 - now);
        assert!(tickets.iter().all(|ticket| fixture.take_response(*ticket).is_none()), "{times:?}");
        fixture.advance_ms(1);
        for ticket in tickets {
            assert_eq!(fixture.expect_joined(ticket).generation_id, 1, "{times:?}");
        }
    }
}

#[test]
fn without_an_initial_delay_the_first_member_starts_at_once() {
    let config = GroupKeys { initial_rebalance_delay_ms: 0, ..default_config() };
    let mut fixture = GroupFixture::with_config(config);
    let ticket = fixture.join_with_id(join_as("")).1;
    fixture.advance_ms(0);
    assert_eq!(fixture.expect_joined(ticket).generation_id, 1);
}

/// Probe C039: v0 has a single timeout and no MEMBER_ID_REQUIRED round trip.
#[test]
fn join_v0_uses_its_session_timeout_for_the_rebalance_too() {
    let mut fixture = GroupFixture::new();
    let v0 = |member_id: &str| JoinParams {
        session_timeout_ms: 6_000,
        rebalance_timeout_ms: 6_000,
        requires_member_id: false,
        can_skip_assignment: false,
        ..join_as(member_id)
    };
    let first = fixture.join(v0(""));
    fixture.advance_ms(3_000);
    let first = fixture.expect_joined(first);
    let ticket = fixture.sync(&first, &[]);
    fixture.expect_synced(ticket);
    let second = fixture.join(v0(""));
    fixture.advance_ms(3_000);
    let again = fixture.join(v0(&first.member_id));
    let first = fixture.expect_joined(again);
    let second = fixture.expect_joined(second);
    assert_eq!((first.generation_id, second.generation_id), (2, 2));
    let ticket = fixture.sync(&first, &[]);
    fixture.expect_synced(ticket);
    // The first member stops heartbeating and is removed after 6 s.
    for _ in 0..7 {
        fixture.advance_ms(1_000);
        fixture.heartbeat(&second.member_id, 2);
    }
    let ticket = fixture.join(v0(&second.member_id));
    let alone = fixture.expect_joined(ticket);
    assert_eq!((alone.generation_id, alone.members.len()), (3, 1));
    assert_eq!(fixture.last_group_record().members[0].rebalance_timeout, 6_000);
}

/// Probe C040: assignments are opaque bytes, and a missing one is empty rather than null.
#[test]
fn assignments_reach_their_members_byte_for_byte() {
    static LARGE: [u8; 70_000] = [7; 70_000];
    let mut fixture = GroupFixture::new();
    let tickets: Vec<JoinTicket> = (0..3).map(|_| fixture.join_with_id(join_as("")).1).collect();
    fixture.advance_ms(10_000);
    let joined: Vec<JoinResult> =
        tickets.into_iter().map(|ticket| fixture.expect_joined(ticket)).collect();
    let (leaders, followers): (Vec<_>, Vec<_>) =
        joined.iter().partition(|member| member.member_id == member.leader);
    let leader = leaders[0];
    assert_eq!(leader.members.len(), 3);
    assert!(followers.iter().all(|member| member.members.is_empty()));
    let early = fixture.sync(followers[0], &[(&leader.member_id, b"not the leader's")]);
    assert_eq!(fixture.take_response(early), None, "a follower waits");
    let stranger = MemberId::from("stranger");
    let assignments: [(&MemberId, &[u8]); 3] =
        [(&followers[0].member_id, &LARGE), (&leader.member_id, b"\0"), (&stranger, b"x")];
    let leader_sync = fixture.sync(leader, &assignments);
    assert_eq!(fixture.expect_synced(early), Bytes::from_static(&LARGE));
    assert_eq!(fixture.expect_synced(leader_sync), Bytes::from_static(b"\0"));
    let late = fixture.sync(followers[1], &[]);
    assert_eq!(fixture.expect_synced(late), Bytes::new(), "omitted by the leader");
    let again = fixture.sync(followers[0], &[(&leader.member_id, b"ignored")]);
    assert_eq!(fixture.expect_synced(again), Bytes::from_static(&LARGE));
    assert!(matches!(
        fixture.effects[..],
        [GroupEffect::RebalanceStarted(_), GroupEffect::RebalanceCompleted]
    ));
}

#[test]
fn leader_that_does_not_rejoin_in_time_is_replaced() {
    let mut fixture = GroupFixture::new();
    let members = fixture.create_stable_group(2);
    let newcomer = fixture.join_with_id(join_as("")).1;
    fixture.advance_ms(30_000);
    heartbeat_all(&mut fixture, &members);
    let follower = fixture.join(join_as(&members[1].member_id));
    fixture.advance_ms(29_999);
    assert_eq!(fixture.state(), "PreparingRebalance");
    fixture.advance_ms(1);
    let newcomer = fixture.expect_joined(newcomer);
    let follower = fixture.expect_joined(follower);
    assert_eq!(newcomer.generation_id, 2);
    assert!([&newcomer, &follower].iter().any(|m| m.member_id == m.leader));
    assert_ne!(follower.leader, members[0].member_id);
    assert_eq!(fixture.heartbeat(&members[0].member_id, 1), "unknown member");
}

#[test]
fn member_that_does_not_sync_is_removed_after_the_rebalance_timeout() {
    let mut fixture = GroupFixture::new();
    let tickets: Vec<JoinTicket> = (0..2).map(|_| fixture.join_with_id(join_as("")).1).collect();
    fixture.advance_ms(10_000);
    let members: Vec<JoinResult> =
        tickets.into_iter().map(|ticket| fixture.expect_joined(ticket)).collect();
    let leader = members.iter().find(|m| m.member_id == m.leader).expect("a leader").clone();
    let ticket = fixture.sync(&leader, &[]);
    fixture.expect_synced(ticket);
    for _ in 0..10 {
        assert_eq!(fixture.state(), "Stable");
        fixture.advance_ms(5_999);
        heartbeat_all(&mut fixture, &members);
    }
    fixture.advance_ms(60_000 - 59_990);
    assert_eq!(fixture.state(), "PreparingRebalance");
    assert_eq!(fixture.describe("g").map(|group| group.members.len()), Ok(1));
    let ticket = fixture.join(join_as(&leader.member_id));
    assert_eq!(fixture.expect_joined(ticket).generation_id, 2);
}

#[test]
fn a_silent_member_expires_and_the_others_rebalance() {
    let mut fixture = GroupFixture::new();
    let members = fixture.create_stable_group(2);
    heartbeat_all(&mut fixture, &members);
    fixture.advance_ms(30_000);
    heartbeat_all(&mut fixture, &members[..1]);
    fixture.advance_ms(14_999);
    assert_eq!(fixture.state(), "Stable");
    fixture.advance_ms(1);
    assert_eq!(fixture.heartbeat(&members[0].member_id, 1), "rebalance");
    let ticket = fixture.join(join_as(&members[0].member_id));
    assert_eq!(fixture.expect_joined(ticket).members.len(), 1);
}

#[test]
fn removing_the_last_member_writes_an_empty_group() {
    for leaves in [true, false] {
        let mut fixture = GroupFixture::new();
        let member = fixture.create_stable_group(1).remove(0);
        if leaves {
            fixture.call(leave_request(vec![leaving_member(&member.member_id, None)]));
        } else {
            fixture.advance_ms(45_000);
        }
        assert_eq!(fixture.state(), "Empty", "leaves: {leaves}");
        let written = fixture.last_group_record();
        assert_eq!((written.generation_id, written.members.len()), (2, 0));
        assert_eq!(written.protocol_type.as_deref(), Some("consumer"));
        assert_eq!((&written.protocol_name, &written.leader), (&None, &None));
    }
}

#[test]
fn pending_member_expires_and_unblocks_the_rebalance() {
    let mut fixture = GroupFixture::new();
    let member = fixture.create_stable_group(1).remove(0);
    let pending = fixture.join(JoinParams { session_timeout_ms: 10_000, ..join_as("") });
    let pending = fixture.expect_join_error(pending).member_id;
    let ticket = fixture.join(join_as(&member.member_id));
    assert_eq!(fixture.take_response(ticket), None, "the group waits for the pending member");
    fixture.advance_ms(10_000);
    assert_eq!(fixture.expect_joined(ticket).generation_id, 2);
    let late = fixture.join(join_as(&pending));
    assert_eq!(fixture.expect_join_error(late).error, GroupClientError::UnknownMember.into());
}

#[test]
fn a_new_member_that_waits_forever_is_dropped_after_five_minutes() {
    let mut fixture = GroupFixture::new();
    let long = |member_id: &str| JoinParams {
        session_timeout_ms: 1_800_000,
        rebalance_timeout_ms: 1_800_000,
        ..join_as(member_id)
    };
    let first = fixture.join_with_id(long("")).1;
    fixture.advance_ms(10_000);
    let first = fixture.expect_joined(first);
    let ticket = fixture.sync(&first, &[]);
    fixture.expect_synced(ticket);
    let waiting = fixture.join_with_id(long("")).1;
    fixture.advance_ms(299_999);
    assert_eq!(fixture.take_response(waiting), None);
    fixture.advance_ms(1);
    assert_eq!(fixture.expect_join_error(waiting).error, GroupClientError::UnknownMember.into());
}

#[test]
fn rejoin_rebalances_only_for_changed_protocols_or_the_leader() {
    let other = || JoinParams { protocols: vec![protocol("range"), protocol("x")], ..join_as("") };
    #[rustfmt::skip]
    let table = [
        // member index, request, expected state
        (0, join_as(""), "CompletingRebalance"), // the only member has rejoined
        (1, join_as(""), "Stable"),
        (1, other(),     "PreparingRebalance"),
    ];
    for (index, params, state) in table {
        let mut fixture = GroupFixture::new();
        let members = if index == 0 {
            fixture.create_stable_group(1)
        } else {
            fixture.create_stable_group(2)
        };
        let member_id = members[index].member_id.clone();
        let ticket = fixture.join(JoinParams { member_id, ..params });
        assert_eq!(fixture.state(), state);
        if state == "Stable" {
            let joined = fixture.expect_joined(ticket);
            assert_eq!((joined.generation_id, joined.members.len()), (1, 0));
        }
    }
}

#[test]
fn join_repeated_while_completing_returns_the_same_generation() {
    let mut fixture = GroupFixture::new();
    let ticket = fixture.join_with_id(join_as("")).1;
    fixture.advance_ms(10_000);
    let joined = fixture.expect_joined(ticket);
    let ticket = fixture.join(join_as(&joined.member_id));
    assert_eq!(fixture.expect_joined(ticket), joined);
}

#[test]
fn second_join_of_a_member_supersedes_the_first() {
    let mut fixture = GroupFixture::new();
    let (member_id, first) = fixture.join_with_id(join_as(""));
    let second = fixture.join(join_as(&member_id));
    assert_eq!(
        fixture.expect_join_error(first).error,
        RetriableGroupError::RebalanceInProgress.into()
    );
    fixture.advance_ms(10_000);
    assert_eq!(fixture.expect_joined(second).generation_id, 1);
}

#[test]
fn members_vote_for_a_protocol_that_all_support() {
    #[rustfmt::skip]
    let table: [(&[&[&str]], &str); 5] = [
        (&[&["a", "b"], &["b", "a"], &["b", "a"]],              "b"),
        (&[&["a", "b"], &["b"]],                                "b"),
        (&[&["x", "a", "b"], &["b", "a"], &["a", "b"]],         "a"), // x is not common
        // Ties follow the iteration order of Java's HashMap.
        (&[&["range", "sticky"], &["sticky", "range"]],         "sticky"),
        (&[&["range", "roundrobin"], &["roundrobin", "range"]], "range"),
    ];
    for (members, chosen) in table {
        let mut fixture = GroupFixture::new();
        let mut tickets = Vec::new();
        for names in members {
            let protocols = names.iter().map(|name| protocol(name)).collect();
            tickets.push(fixture.join_with_id(JoinParams { protocols, ..join_as("") }).1);
        }
        fixture.advance_ms(10_000);
        for ticket in tickets {
            assert_eq!(
                fixture.expect_joined(ticket).protocol_name.as_deref(),
                Some(chosen),
                "{members:?}"
            );
        }
    }
}

#[test]
fn full_group_rejects_new_members_but_accepts_rejoins() {
    let full = GroupClientError::GroupFull { size_max: 2 };
    let config = GroupKeys { max_size: 2, ..default_config() };
    let mut fixture = GroupFixture::with_config(config);
    let (_, first) = fixture.join_with_id(join_as(""));
    let (second_id, second) = fixture.join_with_id(join_as(""));
    let third = fixture.join(join_as(""));
    assert_eq!(fixture.expect_join_error(third).error, full.clone().into());
    let again = fixture.join(join_as(&second_id));
    assert!(fixture.take_response(again).is_none(), "a member with a parked join may retry");
    fixture.expect_join_error(second);
    fixture.advance_ms(10_000);
    fixture.expect_joined(first);
    let second = fixture.expect_joined(again);
    let third = fixture.join(join_as(""));
    assert_eq!(fixture.expect_join_error(third).error, full.into(), "in CompletingRebalance");
    let again = fixture.join(join_as(&second.member_id));
    fixture.expect_joined(again);
}

#[test]
fn a_group_above_a_lowered_limit_rebalances_when_it_is_loaded() {
    let mut fixture = GroupFixture::new();
    let members = fixture.create_stable_group(3);
    fixture.config.max_size = 2;
    fixture.fail_over();
    assert_eq!(fixture.state(), "PreparingRebalance");
    let tickets: Vec<JoinTicket> =
        members.iter().map(|member| fixture.join(join_as(&member.member_id))).collect();
    let error = fixture.expect_join_error(tickets[2]).error;
    assert_eq!(error, GroupClientError::GroupFull { size_max: 2 }.into());
    fixture.advance_ms(60_000);
    assert_eq!(fixture.expect_joined(tickets[0]).generation_id, 2);
    fixture.expect_joined(tickets[1]);
}

/// Probe C099: a new coordinator restores the group from its record.
#[test]
fn stable_group_survives_failover_with_renewed_sessions() {
    let mut fixture = GroupFixture::new();
    let members = fixture.create_stable_group(2);
    fixture.advance_ms(40_000);
    fixture.fail_over();
    assert_eq!(fixture.state(), "Stable");
    fixture.advance_ms(44_999);
    assert_eq!(fixture.heartbeat(&members[0].member_id, 1), "ok");
    fixture.advance_ms(1);
    assert_eq!(fixture.state(), "PreparingRebalance", "the silent member expired");
}

#[test]
fn failover_discards_a_rebalance_in_progress() {
    let mut fixture = GroupFixture::new();
    let members = fixture.create_stable_group(1);
    let (newcomer, ticket) = fixture.join_with_id(join_as(""));
    fixture.fail_over();
    assert_eq!(fixture.state(), "Stable");
    assert_eq!(fixture.take_response(ticket), None, "failing parked joins is up to the runtime");
    assert_eq!(fixture.heartbeat(&members[0].member_id, 1), "ok");
    let again = fixture.join(join_as(&newcomer));
    assert_eq!(fixture.expect_join_error(again).error, GroupClientError::UnknownMember.into());
    // A failover during the first rebalance leaves an empty group.
    let mut fixture = GroupFixture::new();
    fixture.join_with_id(join_as(""));
    fixture.fail_over();
    assert_eq!(fixture.state(), "Empty");
}

#[test]
fn oversized_assignment_fails_the_sync_and_restarts_the_rebalance() {
    static LARGE: [u8; 4_000] = [0; 4_000];
    let mut fixture = GroupFixture::new();
    fixture.batch_bytes_max = 2_000;
    let ticket = fixture.join_with_id(join_as("")).1;
    fixture.advance_ms(10_000);
    let member = fixture.expect_joined(ticket);
    let ticket = fixture.sync(&member, &[(&member.member_id, &LARGE)]);
    assert_eq!(fixture.take_response(ticket).expect("a response").summary(), "too large");
    assert_eq!(fixture.state(), "PreparingRebalance");
    let ticket = fixture.join(join_as(&member.member_id));
    let member = fixture.expect_joined(ticket);
    let ticket = fixture.sync(&member, &[(&member.member_id, b"small")]);
    assert_eq!(fixture.expect_synced(ticket), Bytes::from_static(b"small"));
}

#[test]
fn names_too_long_for_a_record_are_rejected() {
    let long: std::sync::Arc<str> = "x".repeat(32_768).into();
    let requests = [
        JoinParams { group_id: long.clone(), ..join_as("") },
        JoinParams { client_id: long.clone(), ..join_as("") },
        JoinParams { protocol_type: long.clone(), ..join_as("") },
        JoinParams { protocols: vec![protocol(&long)], ..join_as("") },
        static_join_as("", &long),
    ];
    let mut fixture = GroupFixture::new();
    for params in requests {
        assert_eq!(fixture.call(params).summary(), "name");
    }
    let commit = OffsetCommitParams { group_id: long, ..commit_as("", -1, 1) };
    assert_eq!(fixture.commit(commit), "name");
    assert!(fixture.log.is_empty());
}

#[test]
fn a_protocol_that_a_member_names_twice_is_chosen_like_any_other() {
    for names in [&["range", "range"][..], &["range", "sticky", "range"]] {
        let mut fixture = GroupFixture::new();
        let protocols = names.iter().map(|name| protocol(name)).collect();
        let (_, ticket) = fixture.join_with_id(JoinParams { protocols, ..join_as("") });
        fixture.advance_ms(10_000);
        assert_eq!(
            fixture.expect_joined(ticket).protocol_name.as_deref(),
            Some("range"),
            "{names:?}"
        );
    }
}

//! Rebalances: who is waited for, how long, and what each member is told at the end.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::super::*;
use super::bench::*;
use crate::machine::Ticket;

/// Refreshes every member's session.
fn heartbeat_all(bench: &mut GroupFixture, members: &[JoinResult]) {
    for member in members {
        bench.heartbeat(&member.member_id, member.generation_id);
    }
}

#[test]
fn the_first_rebalance_waits_for_latecomers_up_to_the_rebalance_timeout() {
    // (comes at ms, …), the generation starts at ms
    #[rustfmt::skip]
    let table: [(&[u64], u64); 5] = [
        (&[0],                            3_000),
        (&[0, 2_999],                     6_000),
        (&[0, 1_000, 2_000],              6_000),
        (&[0, 2_000, 5_000, 8_000],       10_000), // the rebalance timeout is 10 s
        (&[0, 2_000, 7_000],              6_000),  // too late for this generation
    ];
    for (times, starts) in table {
        let mut bench = GroupFixture::new();
        let (mut now, mut tickets) = (0, Vec::new());
        for time in times.iter().filter(|time| **time < starts) {
            bench.advance_ms(time - now);
            now = *time;
            let ask = JoinParams { rebalance_timeout_ms: 10_000, ..join_as("") };
            tickets.push(bench.join_with_id(ask).1);
        }
        bench.advance_ms(starts - 1 - now);
        assert!(tickets.iter().all(|ticket| bench.take_response(*ticket).is_none()), "{times:?}");
        bench.advance_ms(1);
        for ticket in tickets {
            assert_eq!(bench.expect_joined(ticket).generation_id, 1, "{times:?}");
        }
    }
}

#[test]
fn without_an_initial_delay_the_first_member_starts_at_once() {
    let config = GroupConfig { initial_rebalance_delay_ms: 0, ..default_config() };
    let mut bench = GroupFixture::with_config(config);
    let ticket = bench.join_with_id(join_as("")).1;
    bench.advance_ms(0);
    assert_eq!(bench.expect_joined(ticket).generation_id, 1);
}

/// C039: version 0 has one timeout, and does not send a member back for its id.
#[test]
fn join_v0_uses_its_session_timeout_for_the_rebalance_too() {
    let mut bench = GroupFixture::new();
    let v0 = |member_id: &str| JoinParams {
        session_timeout_ms: 6_000,
        rebalance_timeout_ms: 6_000,
        requires_member_id: false,
        can_skip_assignment: false,
        ..join_as(member_id)
    };
    let first = bench.join(v0(""));
    bench.advance_ms(3_000);
    let first = bench.expect_joined(first);
    let ticket = bench.sync(&first, &[]);
    bench.expect_synced(ticket);
    let second = bench.join(v0(""));
    bench.advance_ms(3_000);
    let again = bench.join(v0(&first.member_id));
    let (first, second) = (bench.expect_joined(again), bench.expect_joined(second));
    assert_eq!((first.generation_id, second.generation_id), (2, 2));
    let ticket = bench.sync(&first, &[]);
    bench.expect_synced(ticket);
    // The first one is silent: after 6 s it is out, and the second alone.
    for _ in 0..7 {
        bench.advance_ms(1_000);
        bench.heartbeat(&second.member_id, 2);
    }
    let ticket = bench.join(v0(&second.member_id));
    let alone = bench.expect_joined(ticket);
    assert_eq!((alone.generation_id, alone.members.len()), (3, 1));
    assert_eq!(bench.last_group_record().members[0].rebalance_timeout_ms, 6_000);
}

/// C040: opaque bytes, each to its member; nothing is empty, not null.
#[test]
fn assignments_reach_their_members_byte_for_byte() {
    static LARGE: [u8; 70_000] = [7; 70_000];
    let mut bench = GroupFixture::new();
    let tickets: Vec<Ticket> = (0..3).map(|_| bench.join_with_id(join_as("")).1).collect();
    bench.advance_ms(10_000);
    let joined: Vec<JoinResult> =
        tickets.into_iter().map(|ticket| bench.expect_joined(ticket)).collect();
    let (leaders, followers): (Vec<_>, Vec<_>) =
        joined.iter().partition(|member| member.member_id == member.leader);
    let leader = leaders[0];
    assert_eq!(leader.members.len(), 3);
    assert!(followers.iter().all(|member| member.members.is_empty()));
    let early = bench.sync(followers[0], &[(&leader.member_id, b"not the leader's")]);
    assert_eq!(bench.take_response(early), None, "a follower waits");
    let stranger = MemberId::from("stranger");
    let assignments: [(&MemberId, &[u8]); 3] =
        [(&followers[0].member_id, &LARGE), (&leader.member_id, b"\0"), (&stranger, b"x")];
    let own = bench.sync(leader, &assignments);
    assert_eq!(bench.expect_synced(early), Bytes::from_static(&LARGE));
    assert_eq!(bench.expect_synced(own), Bytes::from_static(b"\0"));
    let late = bench.sync(followers[1], &[]);
    assert_eq!(bench.expect_synced(late), Bytes::new(), "omitted by the leader");
    let again = bench.sync(followers[0], &[(&leader.member_id, b"ignored")]);
    assert_eq!(bench.expect_synced(again), Bytes::from_static(&LARGE));
    assert!(matches!(
        bench.effects[..],
        [GroupEffect::RebalanceStarted(_), GroupEffect::RebalanceCompleted]
    ));
}

#[test]
fn leader_that_does_not_rejoin_in_time_is_replaced() {
    let mut bench = GroupFixture::new();
    let members = bench.create_stable_group(2);
    let newcomer = bench.join_with_id(join_as("")).1;
    bench.advance_ms(30_000);
    heartbeat_all(&mut bench, &members);
    let follower = bench.join(join_as(&members[1].member_id));
    bench.advance_ms(29_999);
    assert_eq!(bench.state(), "PreparingRebalance");
    bench.advance_ms(1);
    let (newcomer, follower) = (bench.expect_joined(newcomer), bench.expect_joined(follower));
    assert_eq!(newcomer.generation_id, 2);
    assert!([&newcomer, &follower].iter().any(|m| m.member_id == m.leader));
    assert_ne!(follower.leader, members[0].member_id);
    assert_eq!(bench.heartbeat(&members[0].member_id, 1), "unknown member");
}

#[test]
fn member_that_does_not_sync_is_removed_after_the_rebalance_timeout() {
    let mut bench = GroupFixture::new();
    let tickets: Vec<Ticket> = (0..2).map(|_| bench.join_with_id(join_as("")).1).collect();
    bench.advance_ms(10_000);
    let members: Vec<JoinResult> =
        tickets.into_iter().map(|ticket| bench.expect_joined(ticket)).collect();
    let leader = members.iter().find(|m| m.member_id == m.leader).expect("a leader").clone();
    let ticket = bench.sync(&leader, &[]);
    bench.expect_synced(ticket);
    for _ in 0..10 {
        assert_eq!(bench.state(), "Stable");
        bench.advance_ms(5_999);
        heartbeat_all(&mut bench, &members);
    }
    bench.advance_ms(60_000 - 59_990);
    assert_eq!(bench.state(), "PreparingRebalance");
    assert_eq!(bench.describe("g").map(|group| group.members.len()), Ok(1));
    let ticket = bench.join(join_as(&leader.member_id));
    assert_eq!(bench.expect_joined(ticket).generation_id, 2);
}

#[test]
fn a_silent_member_expires_and_the_others_rebalance() {
    let mut bench = GroupFixture::new();
    let members = bench.create_stable_group(2);
    heartbeat_all(&mut bench, &members);
    bench.advance_ms(30_000);
    heartbeat_all(&mut bench, &members[..1]);
    bench.advance_ms(14_999);
    assert_eq!(bench.state(), "Stable");
    bench.advance_ms(1);
    assert_eq!(bench.heartbeat(&members[0].member_id, 1), "rebalance");
    let ticket = bench.join(join_as(&members[0].member_id));
    assert_eq!(bench.expect_joined(ticket).members.len(), 1);
}

#[test]
fn removing_the_last_member_writes_an_empty_group() {
    for leaves in [true, false] {
        let mut bench = GroupFixture::new();
        let member = bench.create_stable_group(1).remove(0);
        if leaves {
            bench.call(leave_request(vec![leaving_member(&member.member_id, None)]));
        } else {
            bench.advance_ms(45_000);
        }
        assert_eq!(bench.state(), "Empty", "leaves: {leaves}");
        let written = bench.last_group_record();
        assert_eq!((written.generation_id, written.members.len()), (2, 0));
        assert_eq!(written.protocol_type.as_deref(), Some("consumer"));
        assert_eq!((&written.protocol_name, &written.leader), (&None, &None));
    }
}

#[test]
fn pending_member_expires_and_unblocks_the_rebalance() {
    let mut bench = GroupFixture::new();
    let member = bench.create_stable_group(1).remove(0);
    let pending = bench.join(JoinParams { session_timeout_ms: 10_000, ..join_as("") });
    let pending = bench.expect_join_error(pending).member_id;
    let ticket = bench.join(join_as(&member.member_id));
    assert_eq!(bench.take_response(ticket), None, "the pending one is waited for");
    bench.advance_ms(10_000);
    assert_eq!(bench.expect_joined(ticket).generation_id, 2);
    let late = bench.join(join_as(&pending));
    assert_eq!(bench.expect_join_error(late).error, GroupClientError::UnknownMember.into());
}

#[test]
fn a_new_member_that_waits_forever_is_dropped_after_five_minutes() {
    let mut bench = GroupFixture::new();
    let long = |member_id: &str| JoinParams {
        session_timeout_ms: 1_800_000,
        rebalance_timeout_ms: 1_800_000,
        ..join_as(member_id)
    };
    let first = bench.join_with_id(long("")).1;
    bench.advance_ms(10_000);
    let first = bench.expect_joined(first);
    let ticket = bench.sync(&first, &[]);
    bench.expect_synced(ticket);
    let waiting = bench.join_with_id(long("")).1;
    bench.advance_ms(299_999);
    assert_eq!(bench.take_response(waiting), None);
    bench.advance_ms(1);
    assert_eq!(bench.expect_join_error(waiting).error, GroupClientError::UnknownMember.into());
}

#[test]
fn rejoin_rebalances_only_for_changed_protocols_or_the_leader() {
    let other = || JoinParams { protocols: vec![protocol("range"), protocol("x")], ..join_as("") };
    #[rustfmt::skip]
    let table = [
        // who,  what,       state after
        (0,      join_as(""), "CompletingRebalance"), // alone it is complete at once
        (1,      join_as(""), "Stable"),
        (1,      other(),      "PreparingRebalance"),
    ];
    for (who, ask, state) in table {
        let mut bench = GroupFixture::new();
        let members =
            if who == 0 { bench.create_stable_group(1) } else { bench.create_stable_group(2) };
        let member_id = members[who].member_id.clone();
        let ticket = bench.join(JoinParams { member_id, ..ask });
        assert_eq!(bench.state(), state);
        if state == "Stable" {
            let joined = bench.expect_joined(ticket);
            assert_eq!((joined.generation_id, joined.members.len()), (1, 0));
        }
    }
}

#[test]
fn join_repeated_while_completing_returns_the_same_generation() {
    let mut bench = GroupFixture::new();
    let ticket = bench.join_with_id(join_as("")).1;
    bench.advance_ms(10_000);
    let joined = bench.expect_joined(ticket);
    let ticket = bench.join(join_as(&joined.member_id));
    assert_eq!(bench.expect_joined(ticket), joined);
}

#[test]
fn second_join_of_a_member_supersedes_the_first() {
    let mut bench = GroupFixture::new();
    let (member_id, first) = bench.join_with_id(join_as(""));
    let second = bench.join(join_as(&member_id));
    assert_eq!(
        bench.expect_join_error(first).error,
        RetriableGroupError::RebalanceInProgress.into()
    );
    bench.advance_ms(10_000);
    assert_eq!(bench.expect_joined(second).generation_id, 1);
}

#[test]
fn members_vote_for_a_protocol_that_all_support() {
    #[rustfmt::skip]
    let table: [(&[&[&str]], &str); 5] = [
        (&[&["a", "b"], &["b", "a"], &["b", "a"]], "b"),
        (&[&["a", "b"], &["b"]],                   "b"),
        (&[&["x", "a", "b"], &["b", "a"], &["a", "b"]], "a"), // x is not common
        // Equal votes: in the order of Java's HashMap.
        (&[&["range", "sticky"], &["sticky", "range"]],         "sticky"),
        (&[&["range", "roundrobin"], &["roundrobin", "range"]], "range"),
    ];
    for (members, chosen) in table {
        let mut bench = GroupFixture::new();
        let mut tickets = Vec::new();
        for names in members {
            let protocols = names.iter().map(|name| protocol(name)).collect();
            tickets.push(bench.join_with_id(JoinParams { protocols, ..join_as("") }).1);
        }
        bench.advance_ms(10_000);
        for ticket in tickets {
            assert_eq!(
                bench.expect_joined(ticket).protocol_name.as_deref(),
                Some(chosen),
                "{members:?}"
            );
        }
    }
}

#[test]
fn full_group_rejects_new_members_but_accepts_rejoins() {
    let full = GroupClientError::GroupFull { size_max: 2 };
    let config = GroupConfig { max_size: 2, ..default_config() };
    let mut bench = GroupFixture::with_config(config);
    let (_, first) = bench.join_with_id(join_as(""));
    let (second_id, second) = bench.join_with_id(join_as(""));
    let third = bench.join(join_as(""));
    assert_eq!(bench.expect_join_error(third).error, full.clone().into());
    let again = bench.join(join_as(&second_id));
    assert!(bench.take_response(again).is_none(), "who waits may ask again");
    bench.expect_join_error(second);
    bench.advance_ms(10_000);
    bench.expect_joined(first);
    let second = bench.expect_joined(again);
    let third = bench.join(join_as(""));
    assert_eq!(bench.expect_join_error(third).error, full.into(), "in CompletingRebalance");
    let again = bench.join(join_as(&second.member_id));
    bench.expect_joined(again);
}

#[test]
fn a_group_above_a_lowered_limit_rebalances_when_it_is_loaded() {
    let mut bench = GroupFixture::new();
    let members = bench.create_stable_group(3);
    bench.config.max_size = 2;
    bench.fail_over();
    assert_eq!(bench.state(), "PreparingRebalance");
    let tickets: Vec<Ticket> =
        members.iter().map(|member| bench.join(join_as(&member.member_id))).collect();
    let error = bench.expect_join_error(tickets[2]).error;
    assert_eq!(error, GroupClientError::GroupFull { size_max: 2 }.into());
    bench.advance_ms(60_000);
    assert_eq!(bench.expect_joined(tickets[0]).generation_id, 2);
    bench.expect_joined(tickets[1]);
}

/// C099: what a new coordinator finds.
#[test]
fn stable_group_survives_failover_with_renewed_sessions() {
    let mut bench = GroupFixture::new();
    let members = bench.create_stable_group(2);
    bench.advance_ms(40_000);
    bench.fail_over();
    assert_eq!(bench.state(), "Stable");
    bench.advance_ms(44_999);
    assert_eq!(bench.heartbeat(&members[0].member_id, 1), "ok");
    bench.advance_ms(1);
    assert_eq!(bench.state(), "PreparingRebalance", "the silent one expired");
}

#[test]
fn failover_discards_a_rebalance_in_progress() {
    let mut bench = GroupFixture::new();
    let members = bench.create_stable_group(1);
    let (newcomer, ticket) = bench.join_with_id(join_as(""));
    bench.fail_over();
    assert_eq!(bench.state(), "Stable");
    assert_eq!(bench.take_response(ticket), None, "the runtime tells who waited");
    assert_eq!(bench.heartbeat(&members[0].member_id, 1), "ok");
    let again = bench.join(join_as(&newcomer));
    assert_eq!(bench.expect_join_error(again).error, GroupClientError::UnknownMember.into());
    // A first rebalance leaves an empty group behind.
    let mut bench = GroupFixture::new();
    bench.join_with_id(join_as(""));
    bench.fail_over();
    assert_eq!(bench.state(), "Empty");
}

#[test]
fn oversized_assignment_fails_the_sync_and_restarts_the_rebalance() {
    static LARGE: [u8; 4_000] = [0; 4_000];
    let mut bench = GroupFixture::new();
    bench.batch_bytes_max = 2_000;
    let ticket = bench.join_with_id(join_as("")).1;
    bench.advance_ms(10_000);
    let member = bench.expect_joined(ticket);
    let ticket = bench.sync(&member, &[(&member.member_id, &LARGE)]);
    assert_eq!(summarize(&bench.take_response(ticket).expect("an answer")), "too large");
    assert_eq!(bench.state(), "PreparingRebalance");
    let ticket = bench.join(join_as(&member.member_id));
    let member = bench.expect_joined(ticket);
    let ticket = bench.sync(&member, &[(&member.member_id, b"small")]);
    assert_eq!(bench.expect_synced(ticket), Bytes::from_static(b"small"));
}

#[test]
fn names_too_long_for_a_record_are_rejected() {
    let long: std::sync::Arc<str> = "x".repeat(32_768).into();
    let asks = [
        JoinParams { group_id: long.clone(), ..join_as("") },
        JoinParams { client_id: long.clone(), ..join_as("") },
        JoinParams { protocol_type: long.clone(), ..join_as("") },
        JoinParams { protocols: vec![protocol(&long)], ..join_as("") },
        static_join_as("", &long),
    ];
    let mut bench = GroupFixture::new();
    for ask in asks {
        assert_eq!(summarize(&bench.call(GroupRequest::Join(ask))), "name");
    }
    let commit = OffsetCommitParams { group_id: long, ..commit_as("", -1, 1) };
    assert_eq!(bench.commit(commit), "name");
    assert!(bench.log.is_empty());
}

/// One step of a member or of time.
#[derive(Debug, Clone, Copy)]
enum RebalanceStep {
    Join(usize),
    JoinStatic(usize),
    Sync(usize),
    Heartbeat(usize),
    Leave(usize),
    AdvanceMs(u64),
    FailOver,
}

fn any_step() -> impl Strategy<Value = RebalanceStep> {
    prop_oneof![
        4 => (0..4usize).prop_map(RebalanceStep::Join),
        2 => (0..2usize).prop_map(RebalanceStep::JoinStatic),
        4 => (0..6usize).prop_map(RebalanceStep::Sync),
        2 => (0..6usize).prop_map(RebalanceStep::Heartbeat),
        1 => (0..6usize).prop_map(RebalanceStep::Leave),
        4 => prop_oneof![Just(0), Just(100), Just(3_000), Just(20_000), Just(60_000)]
            .prop_map(RebalanceStep::AdvanceMs),
        1 => Just(RebalanceStep::FailOver),
    ]
}

/// A client's view: its id, its generation, what it waits for.
#[derive(Default, Clone)]
struct ModelClient {
    member_id: MemberId,
    generation_id: i32,
    is_leader: bool,
    pending: Option<Ticket>,
}

impl ModelClient {
    fn poll_response(&mut self, bench: &mut GroupFixture) {
        let Some(answer) = self.pending.and_then(|ticket| bench.take_response(ticket)) else {
            return;
        };
        self.pending = None;
        match answer {
            GroupAnswer::Join(Ok(joined)) => {
                self.is_leader = joined.leader == joined.member_id;
                assert_eq!(joined.members.is_empty(), !self.is_leader, "only a leader sees all");
                (self.member_id, self.generation_id) = (joined.member_id, joined.generation_id);
            }
            GroupAnswer::Join(Err(refused)) => match refused.error {
                GroupError::Retriable(RetriableGroupError::MemberIdRequired) => {
                    self.member_id = refused.member_id
                }
                GroupError::Client(_) => *self = Self::default(),
                _ => {}
            },
            GroupAnswer::Sync(Err(GroupError::Client(GroupClientError::UnknownMember))) => {
                *self = Self::default();
            }
            _ => {}
        }
    }
}

fn run_steps(steps: &[RebalanceStep]) -> GroupFixture {
    let mut bench = GroupFixture::new();
    let mut clients = vec![ModelClient::default(); 6];
    let mut generation_id = 0;
    for step in steps {
        match *step {
            RebalanceStep::Join(at) if clients[at].pending.is_none() => {
                let ask = join_as(&clients[at].member_id.clone());
                clients[at].pending = Some(bench.join(ask));
            }
            RebalanceStep::JoinStatic(at) => {
                let name = ["i", "j"][at];
                clients[at + 4] = ModelClient {
                    pending: Some(bench.join(static_join_as("", name))),
                    ..ModelClient::default()
                };
            }
            RebalanceStep::Sync(at) if clients[at].pending.is_none() => {
                let client = &clients[at];
                let ask = sync_as(&client.member_id, client.generation_id);
                clients[at].pending = Some(bench.submit(GroupRequest::Sync(ask)));
            }
            RebalanceStep::Heartbeat(at) => {
                bench.heartbeat(&clients[at].member_id.clone(), clients[at].generation_id);
            }
            RebalanceStep::Leave(at) => {
                bench.call(leave_request(vec![leaving_member(
                    &clients[at].member_id.clone(),
                    None,
                )]));
            }
            RebalanceStep::AdvanceMs(ms) => bench.advance_ms(ms),
            RebalanceStep::FailOver => {
                bench.fail_over();
                generation_id =
                    bench.machine.classic_metadata("g").map_or(0, |group| group.generation_id);
                clients.iter_mut().for_each(|client| client.pending = None);
            }
            RebalanceStep::Join(_) | RebalanceStep::Sync(_) => {}
        }
        clients.iter_mut().for_each(|client| client.poll_response(&mut bench));
        if let Some(live) = bench.soft.classic_groups.get("g") {
            assert!(live.generation_id >= generation_id, "the generation goes back");
            generation_id = live.generation_id;
            let waiting = live.members.values().filter(|m| m.awaiting_join.is_some()).count();
            assert_eq!(live.awaiting_join_count(), waiting, "the count of those that wait");
            assert_eq!(live.members.is_empty(), live.leader.is_none(), "a group has one leader");
            assert!(live.leader.iter().all(|leader| live.members.contains_key(leader)));
        }
    }
    bench
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(256) })]
    /// Whatever members do, the group's counts hold, its generation never goes back, who asks
    /// is answered once, and in the end, left alone, it is empty or gone.
    #[test]
    fn group_stays_consistent_and_eventually_empties(steps in prop::collection::vec(any_step(), 0..60)) {
        let mut bench = run_steps(&steps);
        bench.advance_ms(2 * 1_800_000);
        prop_assert!(["Empty", "Dead"].contains(&bench.state()));
        prop_assert!(bench.soft.classic_groups.is_empty(), "nothing lingers in memory");
    }

    /// The same steps from the same seeds write the same log.
    #[test]
    fn the_same_steps_write_the_same_log(steps in prop::collection::vec(any_step(), 0..40)) {
        prop_assert_eq!(run_steps(&steps).log, run_steps(&steps).log);
    }
}

#[test]
fn a_protocol_that_a_member_names_twice_is_chosen_like_any_other() {
    for names in [&["range", "range"][..], &["range", "sticky", "range"]] {
        let mut bench = GroupFixture::new();
        let protocols = names.iter().map(|name| protocol(name)).collect();
        let (_, ticket) = bench.join_with_id(JoinParams { protocols, ..join_as("") });
        bench.advance_ms(10_000);
        assert_eq!(
            bench.expect_joined(ticket).protocol_name.as_deref(),
            Some("range"),
            "{names:?}"
        );
    }
}

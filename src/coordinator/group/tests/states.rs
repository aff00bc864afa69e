//! The response to each request in each state of a classic group.

use super::super::*;
use super::bench::*;

/// The states under test. Group `g` has a member in the last three; `Pending` is an empty group
/// that has issued a member id.
const STATES: [&str; 6] =
    ["Dead", "Empty", "Pending", "PreparingRebalance", "CompletingRebalance", "Stable"];

/// Returns a fixture with group `g` in `state`, and the id and generation of its member.
fn fixture_in_state(state: &str) -> (GroupFixture, MemberId, i32) {
    let mut fixture = GroupFixture::new();
    let unknown_id = MemberId::from("nobody");
    match state {
        "Dead" => (fixture, unknown_id, 0),
        "Empty" => {
            let member = fixture.create_stable_group(1).remove(0);
            fixture.call(leave_request(vec![leaving_member(&member.member_id, None)]));
            (fixture, unknown_id, 2)
        }
        "Pending" => {
            let ticket = fixture.join(join_as(""));
            let member_id = fixture.expect_join_error(ticket).member_id;
            (fixture, member_id, 0)
        }
        "PreparingRebalance" => {
            let member = fixture.create_stable_group(1).remove(0);
            fixture.join_with_id(join_as(""));
            (fixture, member.member_id, 1)
        }
        "CompletingRebalance" => {
            let ticket = fixture.join_with_id(join_as("")).1;
            fixture.advance_ms(10_000);
            let member = fixture.expect_joined(ticket);
            (fixture, member.member_id, 1)
        }
        _ => {
            let member = fixture.create_stable_group(1).remove(0);
            (fixture, member.member_id, 1)
        }
    }
}

#[test]
fn responses_match_kafka_in_every_state() {
    type Ask = fn(&str, i32) -> GroupRequest;
    fn other(_: &str, generation_id: i32) -> GroupRequest {
        GroupRequest::Heartbeat(beat("other", generation_id))
    }
    fn beat(member_id: &str, generation_id: i32) -> HeartbeatParams {
        let (group_id, member_id) = ("g".into(), member_id.into());
        HeartbeatParams { group_id, generation_id, member_id, group_instance_id: None }
    }
    fn old_clients_commit(member_id: &str, generation_id: i32) -> GroupRequest {
        let params = commit_as(member_id, generation_id, 1);
        GroupRequest::Commit(OffsetCommitParams { supports_group_not_found: false, ..params })
    }
    fn delete_offset(topic: &str) -> GroupRequest {
        let topics = vec![(topic.into(), vec![0])];
        GroupRequest::DeleteOffsets(OffsetDeleteParams { group_id: "g".into(), topics })
    }
    #[rustfmt::skip] // columns
    let table: [(&str, Ask, [&str; 6]); 19] = [
        //                                                                                  Dead              Empty             Pending           Preparing         Completing        Stable
        ("heartbeat",           |m, g| GroupRequest::Heartbeat(beat(m, g)),                 ["unknown member", "unknown member", "unknown member", "rebalance",      "ok",             "ok"]),
        ("old heartbeat",       |m, g| GroupRequest::Heartbeat(beat(m, g - 1)),             ["unknown member", "unknown member", "unknown member", "generation",     "generation",     "generation"]),
        ("other's heartbeat",   other,                                                      ["unknown member", "unknown member", "unknown member", "unknown member", "unknown member", "unknown member"]),
        ("sync",                |m, g| GroupRequest::Sync(sync_as(m, g)),                   ["unknown member", "unknown member", "unknown member", "rebalance",      "ok",             "ok"]),
        ("old sync",            |m, g| GroupRequest::Sync(sync_as(m, g - 1)),               ["unknown member", "unknown member", "unknown member", "generation",     "generation",     "generation"]),
        ("commit",              |m, g| GroupRequest::Commit(commit_as(m, g, 1)),            ["no group",       "unknown member", "unknown member", "ok",             "rebalance",      "ok"]),
        ("old client's commit", old_clients_commit,                                         ["generation",     "unknown member", "unknown member", "ok",             "rebalance",      "ok"]),
        ("old commit",          |m, g| GroupRequest::Commit(commit_as(m, g - 1, 1)),        ["ok",             "unknown member", "ok",             "generation",     "generation",     "generation"]),
        ("simple commit",       |_, _| GroupRequest::Commit(commit_as("", -1, 1)),          ["ok",             "ok",             "ok",             "unknown member", "unknown member", "unknown member"]),
        ("odd commit",          |m, _| GroupRequest::Commit(commit_as(m, -1, 1)),           ["ok",             "ok",             "ok",             "generation",     "generation",     "generation"]),
        ("leave",               |m, _| leave_request(vec![leaving_member(m, None)]),                       ["unknown member", "unknown member", "ok",             "ok",             "ok",             "ok"]),
        ("leave nobody",        |_, _| leave_request(vec![leaving_member("", None)]),                      ["unknown member", "unknown member", "unknown member", "unknown member", "unknown member", "unknown member"]),
        ("leave instance",      |_, _| leave_request(vec![leaving_member("", Some("i"))]),                 ["unknown member", "unknown member", "unknown member", "unknown member", "unknown member", "unknown member"]),
        ("delete",              |_, _| GroupRequest::Delete("g".into()),                    ["no group",       "ok",             "ok",             "not empty",      "not empty",      "not empty"]),
        ("delete offset of t",  |_, _| delete_offset("t"),                                  ["no group",       "ok",             "ok",             "subscribed",     "subscribed",     "subscribed"]),
        ("delete offset of u",  |_, _| delete_offset("u"),                                  ["no group",       "ok",             "ok",             "ok",             "ok",             "ok"]),
        ("unknown id joins",    |_, _| GroupRequest::Join(join_as("other")),               ["unknown member", "unknown member", "unknown member", "unknown member", "unknown member", "unknown member"]),
        ("instance unknown",    |m, _| GroupRequest::Join(static_join_as(m, "i")),                ["unknown member", "unknown member", "pending with instance", "unknown member", "unknown member", "unknown member"]),
        ("a new one joins",     |_, _| GroupRequest::Join(join_as("")),                    ["id required",    "id required",    "id required",    "id required",    "id required",    "id required"]),
    ];
    for (name, params, responses) in table {
        for (state, expected) in STATES.iter().zip(responses) {
            let (mut fixture, member_id, generation_id) = fixture_in_state(state);
            let described_state = if *state == "Pending" { "Empty" } else { state };
            assert_eq!(fixture.state(), described_state);
            let response = fixture.call(params(&member_id, generation_id));
            assert_eq!(summarize(&response), expected, "{name} in {state}");
        }
    }
}

#[test]
fn group_with_members_rejects_incompatible_protocols() {
    let other_type = || JoinParams { protocol_type: "connect".into(), ..join_as("") };
    let other_name = || JoinParams { protocols: vec![protocol("sticky")], ..join_as("") };
    let no_type = || JoinParams { protocol_type: "".into(), ..join_as("") };
    let no_protocol = || JoinParams { protocols: Vec::new(), ..join_as("") };
    for state in STATES {
        let is_empty = ["Dead", "Empty", "Pending"].contains(&state);
        let expected = if is_empty { "id required" } else { "protocol" };
        for (params, expected) in [
            (other_type(), expected),
            (other_name(), expected),
            (no_type(), "protocol"),
            (no_protocol(), "protocol"),
        ] {
            let mut fixture = fixture_in_state(state).0;
            assert_eq!(
                summarize(&fixture.call(GroupRequest::Join(params))),
                expected,
                "in {state}"
            );
        }
    }
}

#[test]
fn rejected_requests_write_only_the_first_record_of_a_new_group() {
    for state in STATES {
        let (mut fixture, member_id, generation_id) = fixture_in_state(state);
        let before = fixture.log.len();
        fixture.heartbeat("other", generation_id);
        fixture.call(GroupRequest::Sync(sync_as(&member_id, generation_id + 1)));
        fixture.call(GroupRequest::Join(join_as("other")));
        fixture.call(leave_request(vec![leaving_member("other", None)]));
        assert_eq!(fixture.log.len(), before, "{state}");
        let no_protocols = JoinParams { protocols: Vec::new(), ..join_as("") };
        fixture.call(GroupRequest::Join(no_protocols));
        let is_first = usize::from(state == "Dead");
        assert_eq!(fixture.log.len(), before + is_first, "{state}");
    }
}

#[test]
fn sync_validates_the_protocol_if_it_is_given() {
    #[rustfmt::skip]
    let table = [
        (None,             None,          "ok"),
        (Some("consumer"), Some("range"), "ok"),
        (Some("connect"),  Some("range"), "protocol"),
        (Some("consumer"), Some("other"), "protocol"),
    ];
    for (protocol_type, name, expected) in table {
        let (mut fixture, member_id, generation_id) = fixture_in_state("Stable");
        let response = fixture.call(GroupRequest::Sync(SyncParams {
            protocol_type: protocol_type.map(Into::into),
            protocol_name: name.map(Into::into),
            ..sync_as(&member_id, generation_id)
        }));
        assert_eq!(summarize(&response), expected, "{protocol_type:?} {name:?}");
    }
}

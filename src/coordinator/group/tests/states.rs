//! The response to each request in each state of a classic group.

use super::fixture::*;
use super::*;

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
    /// Sends a request as the given member and generation, and summarizes the response.
    type SendRequest = fn(&mut GroupFixture, &str, i32) -> String;
    fn commit_before_v9(member_id: &str, generation_id: i32) -> OffsetCommitParams {
        let params = commit_as(member_id, generation_id, 1);
        OffsetCommitParams { supports_group_not_found: false, ..params }
    }
    fn delete_offset(topic: &str) -> OffsetDeleteParams {
        let topics = vec![(topic.into(), vec![0])];
        OffsetDeleteParams { group_id: "g".into(), topics }
    }
    #[rustfmt::skip] // columns
    let table: [(&str, SendRequest, [&str; 6]); 19] = [
        //                                                                                                         Dead              Empty             Pending           Preparing         Completing        Stable
        ("heartbeat",             |f, m, g| f.call(heartbeat_as(m, g)).summary(),                                 ["unknown member", "unknown member", "unknown member", "rebalance",      "ok",             "ok"]),
        ("stale heartbeat",       |f, m, g| f.call(heartbeat_as(m, g - 1)).summary(),                             ["unknown member", "unknown member", "unknown member", "generation",     "generation",     "generation"]),
        ("unknown id heartbeats", |f, _, g| f.call(heartbeat_as("other", g)).summary(),                           ["unknown member", "unknown member", "unknown member", "unknown member", "unknown member", "unknown member"]),
        ("sync",                  |f, m, g| f.call(sync_as(m, g)).summary(),                                      ["unknown member", "unknown member", "unknown member", "rebalance",      "ok",             "ok"]),
        ("stale sync",            |f, m, g| f.call(sync_as(m, g - 1)).summary(),                                  ["unknown member", "unknown member", "unknown member", "generation",     "generation",     "generation"]),
        ("commit",                |f, m, g| f.call(commit_as(m, g, 1)).summary(),                                 ["no group",       "unknown member", "unknown member", "ok",             "rebalance",      "ok"]),
        ("commit before v9",      |f, m, g| f.call(commit_before_v9(m, g)).summary(),                             ["generation",     "unknown member", "unknown member", "ok",             "rebalance",      "ok"]),
        ("stale commit",          |f, m, g| f.call(commit_as(m, g - 1, 1)).summary(),                             ["ok",             "unknown member", "ok",             "generation",     "generation",     "generation"]),
        ("simple commit",         |f, _, _| f.call(commit_as("", -1, 1)).summary(),                               ["ok",             "ok",             "ok",             "unknown member", "unknown member", "unknown member"]),
        ("commit, no generation", |f, m, _| f.call(commit_as(m, -1, 1)).summary(),                                ["ok",             "ok",             "ok",             "generation",     "generation",     "generation"]),
        ("leave",                 |f, m, _| f.call(leave_request(vec![leaving_member(m, None)])).summary(),       ["unknown member", "unknown member", "ok",             "ok",             "ok",             "ok"]),
        ("leave without an id",   |f, _, _| f.call(leave_request(vec![leaving_member("", None)])).summary(),      ["unknown member", "unknown member", "unknown member", "unknown member", "unknown member", "unknown member"]),
        ("leave by instance id",  |f, _, _| f.call(leave_request(vec![leaving_member("", Some("i"))])).summary(), ["unknown member", "unknown member", "unknown member", "unknown member", "unknown member", "unknown member"]),
        ("delete",                |f, _, _| f.call(DeleteGroup { group_id: "g".into() }).summary(),               ["no group",       "ok",             "ok",             "not empty",      "not empty",      "not empty"]),
        ("delete offset of t",    |f, _, _| f.call(delete_offset("t")).summary(),                                 ["no group",       "ok",             "ok",             "subscribed",     "subscribed",     "subscribed"]),
        ("delete offset of u",    |f, _, _| f.call(delete_offset("u")).summary(),                                 ["no group",       "ok",             "ok",             "ok",             "ok",             "ok"]),
        ("unknown id joins",      |f, _, _| f.call(join_as("other")).summary(),                                   ["unknown member", "unknown member", "unknown member", "unknown member", "unknown member", "unknown member"]),
        ("unknown instance",      |f, m, _| f.call(static_join_as(m, "i")).summary(),                             ["unknown member", "unknown member", "pending with instance", "unknown member", "unknown member", "unknown member"]),
        ("new member joins",      |f, _, _| f.call(join_as("")).summary(),                                        ["id required",    "id required",    "id required",    "id required",    "id required",    "id required"]),
    ];
    for (name, send, responses) in table {
        for (state, expected) in STATES.iter().zip(responses) {
            let (mut fixture, member_id, generation_id) = fixture_in_state(state);
            let described_state = if *state == "Pending" { "Empty" } else { state };
            assert_eq!(fixture.state(), described_state);
            let response = send(&mut fixture, &member_id, generation_id);
            assert_eq!(response, expected, "{name} in {state}");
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
            assert_eq!(fixture.call(params).summary(), expected, "in {state}");
        }
    }
}

#[test]
fn rejected_requests_write_only_the_first_record_of_a_new_group() {
    for state in STATES {
        let (mut fixture, member_id, generation_id) = fixture_in_state(state);
        let before = fixture.log.len();
        fixture.heartbeat("other", generation_id);
        fixture.call(sync_as(&member_id, generation_id + 1)).unwrap_err();
        fixture.call(join_as("other")).unwrap_err();
        fixture.call(leave_request(vec![leaving_member("other", None)]));
        assert_eq!(fixture.log.len(), before, "{state}");
        let no_protocols = JoinParams { protocols: Vec::new(), ..join_as("") };
        fixture.call(no_protocols).unwrap_err();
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
        let response = fixture.call(SyncParams {
            protocol_type: protocol_type.map(Into::into),
            protocol_name: name.map(Into::into),
            ..sync_as(&member_id, generation_id)
        });
        assert_eq!(response.summary(), expected, "{protocol_type:?} {name:?}");
    }
}
